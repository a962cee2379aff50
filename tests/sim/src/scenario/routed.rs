//! Scenarios of a routed VIP and an active-active one, behind a router that delays and loses
//! updates.

use core::time::Duration;

use super::draft::{PlanBuilder, ms, secs, timing};
use super::{
    Scenario, Verdict, expect, first_fault_at, multi_node_takeover_bound, no_extra_checks,
};
use crate::clock::At;
use crate::facts::RunResults;
use crate::plan::{ClusterVariant, Fault, OperatorCommand, Plan, Policy, RouterPlan, Wire};
use crate::router::BFD;

/// Makes a cluster of two or three nodes with both VIPs. Returns a time by which it has settled.
pub(super) fn use_routed_cluster(draft: &mut PlanBuilder) -> At {
    let (nodes, policy) = draft.rng.pick(&[(2, Policy::Witness), (3, Policy::Quorum)]);
    draft.set_cluster(usize::from(nodes), policy);
    let router =
        RouterPlan { delay: draft.rng.time(ms(20), ms(800)), compares_med: draft.rng.chance(600) };
    let file = &mut draft.plan.cluster;
    file.router = Some(router);
    file.agents = nodes;
    file.auto_failback = false;
    file.watchdog = secs(20);
    draft.draw_fault_time() + secs(4)
}

/// The longest time until the router has a change: behind an update that is under way.
pub(super) fn router_delay(plan: &Plan) -> Duration {
    plan.cluster.router.map_or(Duration::ZERO, |router| 2 * router.delay + ms(100))
}

/// Checks that the active-active VIP served all clients from this time on.
pub(super) fn expect_active_active_served(facts: &RunResults, from: At, until: At) -> Verdict {
    let failure = facts.shared_failures.iter().find(|at| (from..until).contains(at));
    expect(failure.is_none(), || format!("a client of the active-active VIP failed at {failure:?}"))
}

/// Checks that the router had a route to the VIP from the first fault on.
fn expect_always_routed(plan: &Plan, facts: &RunResults) -> Verdict {
    let gap = facts.unrouted.iter().find(|at| **at >= first_fault_at(plan));
    expect(gap.is_none(), || format!("the router had no route at {gap:?}"))
}

pub(super) fn expect_outage_within(plan: &Plan, facts: &RunResults, bound: Duration) -> Verdict {
    let outage = facts.longest_outage(0, first_fault_at(plan), plan.healed);
    expect(outage <= bound, || format!("the client waited {outage:?}, and may wait {bound:?}"))
}

/// Operators move the group around. The router always has a route, no client waits, and old nodes
/// keep nothing.
pub(super) const ROUTED_MOVES: Scenario = Scenario {
    name: "routed-moves",
    make: |draft| {
        let at = use_routed_cluster(draft);
        let nodes = draft.plan.cluster.nodes;
        for (turn, to) in (0..4).zip(1..) {
            draft.add_command(at + secs(8) * turn, 0, OperatorCommand::Move(to % nodes));
        }
        draft.plan.healed = at + secs(32);
    },
    judge: |plan, facts, _| {
        expect_always_routed(plan, facts)?;
        expect_outage_within(plan, facts, Duration::ZERO)?;
        expect(facts.move_count(0) == 4, || format!("{} moves", facts.move_count(0)))?;
        facts.tenures_of(0).filter_map(|tenure| Some((tenure.machine, tenure.until?))).try_for_each(
            |(machine, left)| {
                let is_reset = facts
                    .disconnected
                    .iter()
                    .any(|(at, on)| *on == machine && (left..left + secs(4)).contains(at));
                expect(is_reset, || {
                    format!("node{} kept its connections after {left:?}", machine + 1)
                })?;
                expect(!facts.has_route(machine, 0, left + secs(7)), || {
                    format!("node{} kept its route after {left:?}", machine + 1)
                })
            },
        )
    },
};

/// The active node dies, hangs, or loses its cable or its session.
pub(super) const ROUTED_FAILURE: Scenario = Scenario {
    name: "routed-failure",
    make: |draft| {
        let at = use_routed_cluster(draft);
        let fault = draft.rng.pick(&[
            Fault::PowerCut(0),
            Fault::Stuck(0),
            Fault::NoSession(0),
            Fault::Cut(Wire::Lan(0)),
        ]);
        draft.plan.cluster.private = true;
        draft.add_fault(at, secs(10), fault);
    },
    judge: |plan, facts, _| {
        let from = first_fault_at(plan);
        let timing = timing(plan);
        let withdrawn = timing.deadtime + BFD + ms(100);
        let failover = multi_node_takeover_bound(plan) + router_delay(plan);
        let bound = match plan.episodes[0].fault {
            Fault::NoSession(_) => BFD + timing.warntime + failover,
            _ if plan.cluster.router.is_some_and(|router| router.compares_med) => failover,
            _ => failover.max(withdrawn + ms(200)),
        };
        expect_outage_within(plan, facts, bound)?;
        if plan.cluster.router.is_some_and(|router| router.compares_med) {
            // The new route wins as soon as the router has it.
            let mut added =
                facts.routes.iter().filter(|change| change.is_present && change.vip == 0);
            let new =
                added.find(|change| change.at > from).ok_or("no other node announced the VIP")?;
            expect_outage_within(plan, facts, new.at - from + ms(200))?;
        }
        expect(!facts.has_route(0, 1, from + withdrawn), || {
            "node1 still has its share of the clients".into()
        })
    },
};

/// The active node reboots as planned. No client of the active-active VIP fails, and nobody is
/// paged.
pub(super) const ROUTED_REBOOT: Scenario = Scenario {
    name: "routed-reboot",
    make: |draft| {
        let at = use_routed_cluster(draft);
        draft.add_command(at, 0, OperatorCommand::Reboot);
        draft.plan.healed = at + secs(12);
    },
    judge: |plan, facts, _| {
        let from = first_fault_at(plan);
        let off = facts.ends.first().ok_or("node1 did not reboot")?.at;
        // It is heard again only after its boot.
        let alarm = facts.alarms.iter().find(|at| (from..off + plan.machines[0].boot).contains(at));
        expect(alarm.is_none(), || format!("an alarm was logged at {alarm:?}"))?;
        expect_always_routed(plan, facts)?;
        expect_active_active_served(facts, from, Duration::MAX)
    },
};

/// A new file adds an address to the running VIP.
pub(super) const ROUTED_GROWS: Scenario = Scenario {
    name: "routed-grows",
    make: |draft| {
        let at = use_routed_cluster(draft);
        for node in 0..draft.plan.cluster.nodes {
            draft.add_command(at, node, OperatorCommand::Stage(ClusterVariant::Grown));
        }
        draft.add_command(at + secs(1), 0, OperatorCommand::Adopt(ClusterVariant::Grown));
        draft.plan.healed = at + secs(5);
    },
    judge: |plan, facts, _| {
        expect_outage_within(plan, facts, Duration::ZERO)?;
        expect(facts.addresses == 2, || format!("{} of two addresses are bound", facts.addresses))
    },
};

/// A node is put on standby while its speaker takes no changes. The router loses its routes all the
/// same.
pub(super) const SPEAKER_DEAF: Scenario = Scenario {
    name: "speaker-deaf",
    make: |draft| {
        let at = use_routed_cluster(draft);
        draft.add_fault(at, secs(10), Fault::DeafSpeaker(0));
        draft.add_command(at + ms(100), 0, OperatorCommand::Standby(0));
        draft.add_command(at + secs(9), 0, OperatorCommand::Online(0));
    },
    judge: |plan, facts, _| {
        let by = first_fault_at(plan) + secs(3) + timing(plan).deadtime + BFD;
        expect((0..2).all(|vip| !facts.has_route(0, vip, by)), || {
            format!("node1 still has a route at {by:?}")
        })
    },
};

/// Faults of nodes, sessions, speakers and servers overlap with moves.
pub(super) const ROUTED_AMID_FAULTS: Scenario = Scenario {
    name: "routed-amid-faults",
    make: |draft| {
        let at = use_routed_cluster(draft);
        let nodes = draft.plan.cluster.nodes;
        draft.plan.cluster.servers = Some(2);
        for _ in 0..6 {
            let node = draft.rng.index(nodes);
            let to = draft.rng.index(nodes);
            let faults = [
                Fault::PowerCut(node),
                Fault::Stuck(node),
                Fault::NoSession(node),
                Fault::DeafSpeaker(node),
                Fault::NoServers(node),
                Fault::Operator(node, OperatorCommand::Move(to)),
            ];
            let fault = draft.rng.pick(&faults);
            let from = draft.rng.time(ms(0), secs(15));
            let lasts = draft.rng.time(ms(100), secs(12));
            draft.add_fault(at + from, lasts, fault);
        }
    },
    judge: no_extra_checks,
};
