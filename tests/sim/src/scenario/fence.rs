//! A pair without a third machine, whose nodes switch each other off.

use super::draft::{Draft, ms, secs, timing};
use super::{Scenario, expect, first_from, taken_over, undisturbed};
use crate::plan::{Fault, On, Part, Plan, Policy, Way};

pub(super) fn pair(draft: &mut Draft) {
    draft.cluster(2, Policy::Fence);
    draft.plan.cluster.auto_failback = false;
    draft.plan.patience = Some(ms(500));
}

/// Time from a death to the service of the other node: it waits, switches the dead one off, and
/// starts.
pub(super) fn fence_bound(plan: &Plan) -> core::time::Duration {
    super::takeover_bound(plan) + kodo_engine::limits::FENCE_WAIT + timing(plan).deadtime + secs(3)
}

/// The holder loses its power, and its controller confirms that to the other node, which then
/// serves.
pub(super) const FENCE_TAKEOVER: Scenario = Scenario {
    name: "fence-takeover",
    make: |draft| {
        pair(draft);
        let at = draft.moment();
        draft.fault(at, secs(20), Fault::PowerCut(0));
    },
    judge: |plan, facts, _| taken_over(plan, facts, fence_bound(plan)),
};

/// Every cable between the nodes is cut, in one direction or both. The holder has the other one
/// switched off, and clients notice nothing.
pub(super) const FENCE_SPLIT: Scenario = Scenario {
    name: "fence-split",
    make: |draft| {
        pair(draft);
        let at = draft.moment();
        let lasts = draft.rng.time(secs(5), secs(12));
        let these = Part::only(0);
        let those = Part::only(1);
        let way = draft.rng.pick(&[Way::Both, Way::Out, Way::In]);
        let on = draft.rng.pick(&[On::All, On::Heartbeats]);
        draft.fault(at, lasts, Fault::Apart { these, those, way, on });
    },
    judge: |plan, facts, story| {
        undisturbed(plan, facts, story)?;
        let ends = facts.ends.iter().filter(|end| end.at >= first_from(plan));
        let who: Vec<usize> = ends.map(|end| end.machine).collect();
        expect(!who.is_empty() && !who.contains(&0), || format!("{who:?} were switched off"))
    },
};

/// The holder dies together with its controller. Nothing proves its death, so nobody takes over.
pub(super) const FENCE_POWERLESS: Scenario = Scenario {
    name: "fence-powerless",
    make: |draft| {
        pair(draft);
        let at = draft.moment();
        let lasts = draft.rng.time(secs(8), secs(12));
        draft.fault(at, lasts, Fault::PowerCut(0));
        draft.fault(at, lasts, Fault::NoFence(0));
    },
    judge: |plan, facts, _| {
        let begun = facts.begun(0, first_from(plan), plan.episodes[0].until).count();
        expect(begun == 0, || format!("{begun} takeovers from a node that may be alive"))
    },
};
