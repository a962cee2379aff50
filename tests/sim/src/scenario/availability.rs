//! A single fault never stops the service of a mirrored volume.
//!
//! Each fault lasts much longer than the bound, so a cluster that waits for its end fails.

use core::time::Duration;

use super::data::{pair_cut, replication_cut, use_mirrored_cluster, with_volume};
use super::draft::{PlanBuilder, ms, secs, timing};
use super::{
    Scenario, Verdict, expect, fence, first_fault_at, multi_node_takeover_bound, no_extra_checks,
    witness,
};
use crate::clock::At;
use crate::facts::RunResults;
use crate::plan::{CutScope, Direction, Fault, MachineSet, Plan, Policy};

const FAULT_DURATION: Duration = secs(30);

/// The longest time without service. Replication notices the fault, a deaf node's heartbeats become
/// stale, its vote expires, and the group fails over.
fn outage_bound(plan: &Plan) -> Duration {
    let failover = match plan.cluster.policy {
        Policy::Fence => fence::fence_bound(plan),
        _ => multi_node_takeover_bound(plan),
    };
    ms(1800) + timing(plan).deadtime * 2 + failover
}

/// Checks that writes never stop for longer than `bound` while the first fault lasts, and that the
/// client is served again as soon.
fn expect_served_again(plan: &Plan, facts: &RunResults, bound: Duration) -> Verdict {
    let from = first_fault_at(plan);
    let until = first_fault_at(plan) + FAULT_DURATION;
    let during = |start: At, end: At| end.min(until).saturating_sub(start.max(from));
    let late = facts.write_gaps.iter().find(|gap| during(gap.start, gap.end) > bound);
    expect(late.is_none(), || format!("no write in {late:?}, {bound:?} are allowed"))?;
    let late = facts.outages.iter().find(|outage| during(outage.from, outage.until) > bound);
    expect(late.is_none(), || format!("the client waited: {late:?}, {bound:?} are allowed"))
}

/// Cuts a node off from everything else. [`Direction::In`] makes it deaf, [`Direction::Out`] mute.
fn isolate(draft: &mut PlanBuilder, at: At, node: usize, way: Direction) {
    let others: MachineSet = (0..draft.plan.cluster.nodes).filter(|other| *other != node).collect();
    let those = MachineSet(others.0 | MachineSet::HOST.0 | MachineSet::WITNESS.0);
    draft.add_fault(
        at,
        FAULT_DURATION,
        Fault::Apart { these: MachineSet::only(node), those, way, on: CutScope::All },
    );
    if draft.plan.cluster.policy == Policy::Fence {
        // Such a node cannot talk to the other one's BMC either.
        draft.add_fault(at, FAULT_DURATION, Fault::NoFence(1 - node));
    }
}

/// Any one node, link, direction of a link, or arbiter fails.
pub(super) const VOLUME_SINGLE_FAULT: Scenario = Scenario {
    name: "volume-single-fault",
    make: |draft| {
        use_mirrored_cluster(draft);
        let at = draft.draw_fault_time();
        let node = draft.rng.index(draft.plan.cluster.nodes);
        let way = draft.rng.pick(&[Direction::In, Direction::Out, Direction::Both]);
        let on = draft.rng.pick(&[CutScope::All, CutScope::Heartbeats]);
        let policy = draft.plan.cluster.policy;
        let these = MachineSet::only(node);
        let fault = match draft.rng.below(12) {
            0 => Fault::PowerCut(node),
            1 => draft.rng.pick(&[Fault::Stuck(node), Fault::Stall(node), Fault::Pause(node)]),
            2 => replication_cut(),
            3..6 => {
                let those = MachineSet::only((node + 1) % draft.plan.cluster.nodes);
                Fault::Apart { these, those, way, on }
            }
            6 if policy == Policy::Witness => {
                Fault::Apart { these, those: MachineSet::WITNESS, way, on }
            }
            7 if policy == Policy::Witness => {
                draft.rng.pick(&[Fault::WitnessDark, Fault::WitnessStall, Fault::WitnessPause])
            }
            _ => return isolate(draft, at, node, way),
        };
        draft.add_fault(at, FAULT_DURATION, fault);
    },
    judge: |plan, facts, _| expect_served_again(plan, facts, outage_bound(plan)),
};

/// The active node can send but not receive. Its requests reach the witness, also if its heartbeats
/// no longer reach the standby.
pub(super) const VOLUME_DEAF_HOLDER: Scenario = Scenario {
    name: "volume-deaf-holder",
    make: |draft| {
        use_mirrored_cluster(draft);
        let at = draft.draw_fault_time();
        isolate(draft, at, 0, Direction::In);
        if draft.plan.cluster.policy == Policy::Witness && draft.rng.chance(400) {
            draft.add_fault(at, FAULT_DURATION, pair_cut());
        }
    },
    judge: |plan, facts, _| expect_served_again(plan, facts, outage_bound(plan)),
};

/// The active node dies while the witness stalls for longer than a right to promote lasts.
pub(super) const VOLUME_WITNESS_STALLS: Scenario = Scenario {
    name: "volume-witness-stalls",
    make: |draft| {
        witness::use_witness_pair(draft);
        with_volume(draft);
        let at = draft.draw_fault_time();
        let stall = draft.rng.pick(&[Fault::WitnessStall, Fault::WitnessPause]);
        let from = at + draft.rng.time(ms(0), ms(200));
        let lasts = draft.rng.time(secs(2), secs(9));
        draft.add_fault(at, FAULT_DURATION, Fault::PowerCut(0));
        draft.add_fault(from, lasts, stall);
    },
    judge: |plan, facts, _| {
        let stall = plan.episodes.iter().find(|episode| episode.fault != Fault::PowerCut(0));
        let Some(stall) = stall else {
            return expect_served_again(plan, facts, outage_bound(plan));
        };
        expect_served_again(plan, facts, stall.until - stall.from + outage_bound(plan))
    },
};

/// The nodes are cut apart, and the active one loses the witness about when the standby's right to
/// promote expires. Either it has written alone or the standby serves, never both.
pub(super) const VOLUME_LATE_WITNESS_LOSS: Scenario = Scenario {
    name: "volume-late-witness-loss",
    make: |draft| {
        witness::use_witness_pair(draft);
        with_volume(draft);
        let at = draft.draw_fault_time();
        let timing = timing(&draft.plan);
        let lost = at + timing.deadtime + draft.rng.time(ms(0), timing.deadtime * 3);
        let these = MachineSet::only(0);
        let those = MachineSet::WITNESS;
        draft.add_fault(at, secs(12), pair_cut());
        draft.add_fault(
            lost,
            secs(8),
            Fault::Apart { these, those, way: Direction::Both, on: CutScope::All },
        );
    },
    judge: no_extra_checks,
};
