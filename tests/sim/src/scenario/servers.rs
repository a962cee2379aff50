//! Scenarios in which nodes lose the real servers of a routed group and an active-active one.

use core::time::Duration;

use kodo_engine::limits::SERVER_STATE_DELAY;

use super::draft::{PlanBuilder, ms, secs};
use super::routed::{
    expect_active_active_served, expect_outage_within, router_delay, use_routed_cluster,
};
use super::{Scenario, expect, first_fault_at, multi_node_takeover_bound};
use crate::clock::At;
use crate::facts::RunResults;
use crate::plan::{Fault, GroupPlan, OperatorCommand};
use crate::servers::{INTERVAL, POLL, TIMEOUT};

/// Makes a routed cluster with real servers. Returns a time by which it has settled.
fn with_servers(draft: &mut PlanBuilder, fall: u8) -> At {
    let at = use_routed_cluster(draft);
    draft.plan.cluster.servers = Some(fall);
    draft.plan.cluster.auto_failback = true;
    // A group with a proxy promotes it, as a hot standby.
    draft.plan.cluster.groups =
        vec![GroupPlan { promotable: draft.rng.chance(500), ..GroupPlan::default() }];
    at + secs(6) + draft.rng.time(ms(0), INTERVAL)
}

/// How often a node withdrew its route to the active-active VIP since this time.
fn withdrawals(facts: &RunResults, from: At) -> usize {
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
        draft.add_fault(at, secs(20), Fault::NoServers(0));
    },
    judge: |plan, facts, _| {
        let bound = INTERVAL + 2 * TIMEOUT + POLL + SERVER_STATE_DELAY + router_delay(plan);
        expect_outage_within(plan, facts, bound + multi_node_takeover_bound(plan))?;
        expect_active_active_served(facts, first_fault_at(plan) + bound, Duration::MAX)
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
                .for_each(|node| draft.add_fault(at, lasts, Fault::NoServers(node)));
            at += lasts + draft.rng.time(secs(6), secs(8));
        }
        draft.plan.healed = at;
    },
    judge: |plan, facts, _| {
        let from = first_fault_at(plan);
        let changes =
            (facts.tenures_begun(0, from, Duration::MAX).count(), withdrawals(facts, from));
        expect(changes == (0, 0), || format!("moves and withdrawals: {changes:?}"))
    },
};

/// The preferred node loses the servers again and again. It gives way once.
pub(super) const SERVERS_FLAP: Scenario = Scenario {
    name: "servers-flap",
    make: |draft| {
        let at = with_servers(draft, 2);
        (0..4)
            .for_each(|turn| draft.add_fault(at + secs(22) * turn, secs(12), Fault::NoServers(0)));
    },
    judge: |plan, facts, _| {
        let from = first_fault_at(plan);
        let changes = (facts.tenures_begun(0, from, plan.healed).count(), withdrawals(facts, from));
        expect(changes == (1, 1), || format!("moves and withdrawals: {changes:?}"))
    },
};

/// A node has given way, and all others are put on standby. It takes the clients, because no other
/// does.
pub(super) const SERVERS_LAST_RESORT: Scenario = Scenario {
    name: "servers-last-resort",
    make: |draft| {
        let at = with_servers(draft, 2);
        draft.add_fault(at, secs(24), Fault::NoServers(0));
        for node in 1..draft.plan.cluster.nodes {
            draft.add_command(at + secs(14), 0, OperatorCommand::Standby(node));
            draft.add_command(at + secs(23), 0, OperatorCommand::Online(node));
        }
    },
    judge: |plan, facts, _| {
        let at = first_fault_at(plan) + secs(22);
        expect(facts.holder(0, at) == Some(0), || "node1 should have the group".into())?;
        expect(facts.has_route(0, 1, at), || "node1 should announce the active-active VIP".into())
    },
};
