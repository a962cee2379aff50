//! A single fault never stops the service of a mirrored volume.
//!
//! Each fault lasts much longer than the bound, so a cluster that waits for its end fails.

use core::time::Duration;

use super::data::{cut, mirrored, unreplicated, with_volume};
use super::draft::{Draft, ms, secs, timing};
use super::{Judged, Scenario, expect, fence, first_from, many_bound, promises_suffice, witness};
use crate::clock::At;
use crate::facts::Facts;
use crate::plan::{Fault, On, Part, Plan, Policy, Way};

const LASTS: Duration = secs(30);

/// The longest time without service. Replication notices the fault, a deaf node's heartbeats become
/// stale, its vote expires, and the group fails over.
fn bound(plan: &Plan) -> Duration {
    let failover = match plan.cluster.policy {
        Policy::Fence => fence::fence_bound(plan),
        _ => many_bound(plan),
    };
    ms(1800) + timing(plan).deadtime * 2 + failover
}

/// Checks that writes never stop for longer than `bound` while the first fault lasts, and that the
/// client is served again as soon.
fn served_again(plan: &Plan, facts: &Facts, bound: Duration) -> Judged {
    let from = first_from(plan);
    let until = first_from(plan) + LASTS;
    let during = |start: At, end: At| end.min(until).saturating_sub(start.max(from));
    let late = facts.write_gaps.iter().find(|gap| during(gap.start, gap.end) > bound);
    expect(late.is_none(), || format!("no write in {late:?}, {bound:?} are allowed"))?;
    let late = facts.outages.iter().find(|outage| during(outage.from, outage.until) > bound);
    expect(late.is_none(), || format!("the client waited: {late:?}, {bound:?} are allowed"))
}

/// Cuts a node off from everything else. [`Way::In`] makes it deaf, [`Way::Out`] mute.
fn isolate(draft: &mut Draft, at: At, node: usize, way: Way) {
    let others: Part = (0..draft.plan.cluster.nodes).filter(|other| *other != node).collect();
    let those = Part(others.0 | Part::HOST.0 | Part::WITNESS.0);
    draft.fault(at, LASTS, Fault::Apart { these: Part::only(node), those, way, on: On::All });
    if draft.plan.cluster.policy == Policy::Fence {
        // Such a node cannot talk to the other one's BMC either.
        draft.fault(at, LASTS, Fault::NoFence(1 - node));
    }
}

/// Any one node, link, direction of a link, or arbiter fails.
pub(super) const VOLUME_SINGLE_FAULT: Scenario = Scenario {
    name: "volume-single-fault",
    make: |draft| {
        mirrored(draft);
        let at = draft.moment();
        let node = draft.rng.index(draft.plan.cluster.nodes);
        let way = draft.rng.pick(&[Way::In, Way::Out, Way::Both]);
        let on = draft.rng.pick(&[On::All, On::Heartbeats]);
        let policy = draft.plan.cluster.policy;
        let these = Part::only(node);
        let fault = match draft.rng.below(12) {
            0 => Fault::PowerCut(node),
            1 => draft.rng.pick(&[Fault::Stuck(node), Fault::Stall(node), Fault::Pause(node)]),
            2 => unreplicated(),
            3..6 => {
                let those = Part::only((node + 1) % draft.plan.cluster.nodes);
                Fault::Apart { these, those, way, on }
            }
            6 if policy == Policy::Witness => Fault::Apart { these, those: Part::WITNESS, way, on },
            7 if policy == Policy::Witness => {
                draft.rng.pick(&[Fault::WitnessDark, Fault::WitnessStall, Fault::WitnessPause])
            }
            _ => return isolate(draft, at, node, way),
        };
        draft.fault(at, LASTS, fault);
    },
    judge: |plan, facts, _| served_again(plan, facts, bound(plan)),
};

/// The active node can send but not receive. Its requests reach the witness, also if its heartbeats
/// no longer reach the standby.
pub(super) const VOLUME_DEAF_HOLDER: Scenario = Scenario {
    name: "volume-deaf-holder",
    make: |draft| {
        mirrored(draft);
        let at = draft.moment();
        isolate(draft, at, 0, Way::In);
        if draft.plan.cluster.policy == Policy::Witness && draft.rng.chance(400) {
            draft.fault(at, LASTS, cut());
        }
    },
    judge: |plan, facts, _| served_again(plan, facts, bound(plan)),
};

/// The active node dies while the witness stalls for longer than a right to promote lasts.
pub(super) const VOLUME_WITNESS_STALLS: Scenario = Scenario {
    name: "volume-witness-stalls",
    make: |draft| {
        witness::pair(draft);
        with_volume(draft);
        let at = draft.moment();
        let stall = draft.rng.pick(&[Fault::WitnessStall, Fault::WitnessPause]);
        let from = at + draft.rng.time(ms(0), ms(200));
        let lasts = draft.rng.time(secs(2), secs(9));
        draft.fault(at, LASTS, Fault::PowerCut(0));
        draft.fault(from, lasts, stall);
    },
    judge: |plan, facts, _| {
        let stall = plan.episodes.iter().find(|episode| episode.fault != Fault::PowerCut(0));
        let Some(stall) = stall else { return served_again(plan, facts, bound(plan)) };
        served_again(plan, facts, stall.until - stall.from + bound(plan))
    },
};

/// The nodes are cut apart, and the active one loses the witness about when the standby's right to
/// promote expires. Either it has written alone or the standby serves, never both.
pub(super) const VOLUME_LATE_WITNESS_LOSS: Scenario = Scenario {
    name: "volume-late-witness-loss",
    make: |draft| {
        witness::pair(draft);
        with_volume(draft);
        let at = draft.moment();
        let timing = timing(&draft.plan);
        let lost = at + timing.deadtime + draft.rng.time(ms(0), timing.deadtime * 3);
        let these = Part::only(0);
        let those = Part::WITNESS;
        draft.fault(at, secs(12), cut());
        draft.fault(lost, secs(8), Fault::Apart { these, those, way: Way::Both, on: On::All });
    },
    judge: promises_suffice,
};
