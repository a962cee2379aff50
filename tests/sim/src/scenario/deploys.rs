//! `kodo apply` with sound and flawed versions, interrupted at each of its steps.
//!
//! The world checks that one whole version remains. Any failure that the engine learns of is
//! unexplained.

use super::draft::{PlanBuilder, secs};
use super::{Scenario, data, expect};
use crate::clock::At;
use crate::plan::{DeployInterruption, DeployPlan, GroupPlan, VersionDefect};

/// More steps than any deploy has.
const STEPS: u64 = 36;

pub(super) const DEPLOY: Scenario = Scenario {
    name: "deploy",
    make: |draft| {
        match draft.rng.below(3) {
            0 => data::use_mirrored_cluster(draft),
            1 => {
                draft.plan.cluster.groups =
                    vec![GroupPlan { promotable: true, ..GroupPlan::default() }];
            }
            _ => {}
        }
        draft.plan.cluster.migration_threshold = 1;
        let flaws = [
            VersionDefect::Check,
            VersionDefect::Start,
            VersionDefect::Crash,
            VersionDefect::Unhealthy,
            VersionDefect::Late,
            VersionDefect::Peers,
        ];
        let flaw = draft.rng.chance(600).then(|| draft.rng.pick(&flaws));
        let step = u32::try_from(draft.rng.range(1, STEPS)).unwrap_or(1);
        let step = if flaw.is_some() { step.div_ceil(3) } else { step };
        let cut = draft.rng.pick(&[
            None,
            Some(DeployInterruption::Command),
            Some(DeployInterruption::Node),
            Some(DeployInterruption::Power),
        ]);
        let deploy = DeployPlan {
            at: synced_moment(draft),
            restarts: draft.rng.chance(500),
            has_settings: flaw == Some(VersionDefect::Peers) || draft.rng.chance(300),
            flaw,
            cut: cut.map(|cut| (step, cut)),
        };
        draft.plan.deploy = Some(deploy);
        draft.plan.healed = deploy.at + secs(180);
    },
    judge: |plan, facts, _| {
        let Some(deploy) = plan.deploy else { return Ok(()) };
        let may_move = plan.cluster.promotable(0)
            || matches!(
                deploy.cut,
                Some((_, DeployInterruption::Node | DeployInterruption::Power))
            );
        let moves = facts.tenures_begun(0, deploy.at, plan.healed).count();
        expect(may_move || moves == 0, || format!("the trial has moved the group {moves} times"))
    },
};

/// Adds a sound deploy that begins before `latest`. Other faults may keep it from succeeding.
pub(super) fn add_deploy(draft: &mut PlanBuilder, latest: At) {
    let step = u32::try_from(draft.rng.range(1, STEPS * 2)).unwrap_or(1);
    let deploy = DeployPlan {
        at: draft.rng.time(latest / 2, latest),
        restarts: draft.rng.chance(500),
        has_settings: draft.rng.chance(300),
        flaw: None,
        cut: Some((step, DeployInterruption::Command)),
    };
    draft.plan.deploy = Some(deploy);
    draft.plan.healed = deploy.at + secs(180);
}

/// A time at which the replicas are in sync too.
fn synced_moment(draft: &mut PlanBuilder) -> At {
    draft.draw_fault_time() + secs(15)
}
