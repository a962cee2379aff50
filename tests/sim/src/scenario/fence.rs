//! A pair without a third machine, whose nodes switch each other off.

use super::draft::{PlanBuilder, ms, secs, timing};
use super::{Scenario, expect, expect_takeover, expect_undisturbed, first_fault_at};
use crate::plan::{CutScope, Direction, Fault, MachineSet, Plan, Policy};

/// Makes the cluster a pair with fencing.
pub(super) fn use_fenced_pair(draft: &mut PlanBuilder) {
    draft.set_cluster(2, Policy::Fence);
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
        use_fenced_pair(draft);
        let at = draft.draw_fault_time();
        draft.add_fault(at, secs(20), Fault::PowerCut(0));
    },
    judge: |plan, facts, _| expect_takeover(plan, facts, fence_bound(plan)),
};

/// Every cable between the nodes is cut, in one direction or both. The holder has the other one
/// switched off, and clients notice nothing.
pub(super) const FENCE_SPLIT: Scenario = Scenario {
    name: "fence-split",
    make: |draft| {
        use_fenced_pair(draft);
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(secs(5), secs(12));
        let these = MachineSet::only(0);
        let those = MachineSet::only(1);
        let way = draft.rng.pick(&[Direction::Both, Direction::Out, Direction::In]);
        let on = draft.rng.pick(&[CutScope::All, CutScope::Heartbeats]);
        draft.add_fault(at, lasts, Fault::Apart { these, those, way, on });
    },
    judge: |plan, facts, story| {
        expect_undisturbed(plan, facts, story)?;
        let ends = facts.ends.iter().filter(|end| end.at >= first_fault_at(plan));
        let who: Vec<usize> = ends.map(|end| end.machine).collect();
        expect(!who.is_empty() && !who.contains(&0), || format!("{who:?} were switched off"))
    },
};

/// The holder dies together with its controller. Nothing proves its death, so nobody takes over.
pub(super) const FENCE_POWERLESS: Scenario = Scenario {
    name: "fence-powerless",
    make: |draft| {
        use_fenced_pair(draft);
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(secs(8), secs(12));
        draft.add_fault(at, lasts, Fault::PowerCut(0));
        draft.add_fault(at, lasts, Fault::NoFence(0));
    },
    judge: |plan, facts, _| {
        let begun = facts.tenures_begun(0, first_fault_at(plan), plan.episodes[0].until).count();
        expect(begun == 0, || format!("{begun} takeovers from a node that may be alive"))
    },
};
