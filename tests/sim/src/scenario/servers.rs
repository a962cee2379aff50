//! Scenarios in which nodes lose the real servers of a routed group and an active-active one.

use core::time::Duration;

use kodo_engine::limits::SERVER_STATE_DELAY;

use super::draft::{Draft, ms, secs};
use super::routed::{routed, router_delay, shared_is_served, waited_at_most};
use super::{Scenario, expect, first_from, many_bound};
use crate::clock::At;
use crate::facts::Facts;
use crate::plan::{Fault, GroupPlan, Wish};
use crate::servers::{INTERVAL, POLL, TIMEOUT};

/// Returns a time by which the cluster has settled.
fn with_servers(draft: &mut Draft, fall: u8) -> At {
    let at = routed(draft);
    draft.plan.cluster.servers = Some(fall);
    draft.plan.cluster.auto_failback = true;
    // A group with a proxy promotes it, as a hot standby.
    draft.plan.cluster.groups =
        vec![GroupPlan { promotable: draft.rng.chance(500), ..GroupPlan::default() }];
    at + secs(6) + draft.rng.time(ms(0), INTERVAL)
}

/// How often a node withdrew its route to the active-active VIP since this time.
fn withdrawals(facts: &Facts, from: At) -> usize {
    facts
        .routes
        .iter()
        .filter(|change| change.vip == 1 && !change.is_present && change.at >= from)
        .count()
}

/// The active node is cut off from the servers. Clients wait for its health checks and one
/// failover.
pub(super) const SERVERS_CUT_OFF: Scenario = Scenario {
    name: "servers-cut-off",
    make: |draft| {
        let at = with_servers(draft, 2);
        draft.fault(at, secs(20), Fault::NoServers(0));
    },
    judge: |plan, facts, _| {
        let bound = INTERVAL + 2 * TIMEOUT + POLL + SERVER_STATE_DELAY + router_delay(plan);
        waited_at_most(plan, facts, bound + many_bound(plan))?;
        shared_is_served(facts, first_from(plan) + bound, Duration::MAX)
    },
};

/// The servers fail for all nodes and return, several times. Nothing moves.
pub(super) const SERVERS_DOWN: Scenario = Scenario {
    name: "servers-down",
    make: |draft| {
        let fall = draft.rng.pick(&[1, 2, 3]);
        let mut at = with_servers(draft, fall);
        for _ in 0..3 {
            let lasts = draft.rng.time(secs(1), secs(14));
            (0..draft.plan.cluster.nodes)
                .for_each(|node| draft.fault(at, lasts, Fault::NoServers(node)));
            at += lasts + draft.rng.time(secs(6), secs(8));
        }
        draft.plan.healed = at;
    },
    judge: |plan, facts, _| {
        let from = first_from(plan);
        let changes = (facts.begun(0, from, Duration::MAX).count(), withdrawals(facts, from));
        expect(changes == (0, 0), || format!("moves and withdrawals: {changes:?}"))
    },
};

/// The preferred node loses the servers again and again. It gives way once.
pub(super) const SERVERS_FLAP: Scenario = Scenario {
    name: "servers-flap",
    make: |draft| {
        let at = with_servers(draft, 2);
        (0..4).for_each(|turn| draft.fault(at + secs(22) * turn, secs(12), Fault::NoServers(0)));
    },
    judge: |plan, facts, _| {
        let from = first_from(plan);
        let changes = (facts.begun(0, from, plan.healed).count(), withdrawals(facts, from));
        expect(changes == (1, 1), || format!("moves and withdrawals: {changes:?}"))
    },
};

/// A node has given way, and all others are put on standby. It takes the clients, because no other
/// does.
pub(super) const SERVERS_LAST_RESORT: Scenario = Scenario {
    name: "servers-last-resort",
    make: |draft| {
        let at = with_servers(draft, 2);
        draft.fault(at, secs(24), Fault::NoServers(0));
        for node in 1..draft.plan.cluster.nodes {
            draft.ask(at + secs(14), 0, Wish::Standby(node));
            draft.ask(at + secs(23), 0, Wish::Online(node));
        }
    },
    judge: |plan, facts, _| {
        let at = first_from(plan) + secs(22);
        expect(facts.holder(0, at) == Some(0), || "node1 should have the group".into())?;
        expect(facts.has_route(0, 1, at), || "node1 should announce the active-active VIP".into())
    },
};
