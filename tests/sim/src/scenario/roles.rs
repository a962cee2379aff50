//! Promotable services: an instance runs on every node, and one of them is promoted.
//!
//! The `exclusive` check verifies in every run that two are never promoted at once.

use crate::facts::RunResults;
use crate::plan::{Fault, GroupPlan, OperatorCommand, Plan, Policy};

use super::draft::{PlanBuilder, ms, secs};
use super::{
    Scenario, Verdict, draft, expect, first_fault_at, multi_node_takeover_bound, view_settle_time,
};

/// Three to five nodes, each with an instance. Sometimes the group holds data.
fn use_promotable_service(draft: &mut PlanBuilder) {
    let nodes = draft.rng.pick(&[3, 3, 4, 5]);
    draft.set_cluster(nodes, Policy::Quorum);
    draft.plan.cluster.auto_failback = false;
    draft.plan.cluster.groups = vec![GroupPlan {
        promotable: true,
        guarded: draft.rng.chance(500),
        ..GroupPlan::default()
    }];
}

/// Time from a death to the promotion of another instance. That one runs already, so this includes
/// no start. For data it includes the watchdog's timeout.
fn promotion_bound(plan: &Plan) -> core::time::Duration {
    let timing = draft::timing(plan);
    let guard = if plan.cluster.guarded(0) { timing.guard + timing.lease } else { ms(0) };
    multi_node_takeover_bound(plan) + guard
}

/// Checks that another node than before has the VIP, and that its instance is promoted.
fn expect_role_moved(plan: &Plan, facts: &RunResults) -> Verdict {
    let from = first_fault_at(plan);
    let before = facts.holder(0, from.saturating_sub(ms(1)));
    expect(before.is_some(), || "nobody was promoted before".into())?;
    let within = promotion_bound(plan);
    let taken = facts.tenures_begun(0, from, from + within).next();
    expect(taken.is_some_and(|tenure| Some(tenure.machine) != before), || {
        format!("another one should be promoted within {within:?}: {taken:?}")
    })
}

/// The promoted node loses its power, or its kernel dies.
pub(super) const PROMOTED_DIES: Scenario = Scenario {
    name: "promoted-dies",
    make: |draft| {
        use_promotable_service(draft);
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(secs(8), secs(14));
        draft.add_fault(at, lasts, Fault::PowerCut(0));
    },
    judge: |plan, facts, _| {
        expect_role_moved(plan, facts)?;
        let back = facts.holder(0, facts.converged.unwrap_or(plan.healed));
        expect(back != Some(0), || "the role returned by itself".into())
    },
};

/// The promoted instance crashes. It is restarted as an ordinary one, and another one is promoted
/// at once.
pub(super) const ROLE_LOST: Scenario = Scenario {
    name: "role-lost",
    make: |draft| {
        use_promotable_service(draft);
        let at = draft.draw_fault_time();
        draft.add_fault(at, ms(0), Fault::ServiceCrash(0));
        draft.plan.healed = at + secs(6);
    },
    judge: |plan, facts, _| {
        expect_role_moved(plan, facts)?;
        let from = first_fault_at(plan);
        let until = plan.healed;
        let begun = facts.tenures_begun(0, from, until).count();
        expect(begun == 1, || format!("{begun} tenures began, one was due"))
    },
};

/// The role is ordered to move, but the demotion hangs. The instance is killed, which is as good.
/// If it cannot be killed either, its node resets itself. Only then another instance is promoted.
pub(super) const DEMOTE_HANGS: Scenario = Scenario {
    name: "demote-hangs",
    make: |draft| {
        use_promotable_service(draft);
        let at = draft.draw_fault_time();
        draft.add_fault(at, secs(14), Fault::HookHang(0));
        if draft.rng.chance(400) {
            draft.add_fault(at, secs(14), Fault::Unkillable(0));
        }
        let guarded = draft.plan.cluster.guarded(0);
        if !guarded && draft.rng.chance(300) {
            // Without a lease there is no time for the hook: the instance is killed at once.
            draft.split(at + ms(300), secs(10), [0].into_iter().collect());
        } else {
            let wish = draft.rng.pick(&[OperatorCommand::Move(1), OperatorCommand::Standby(0)]);
            draft.add_command(at + ms(300), 0, wish);
        }
    },
    judge: |plan, facts, _| {
        let from = first_fault_at(plan);
        let first = facts.tenures_begun(0, from, plan.healed).next();
        expect(first.is_some_and(|tenure| tenure.machine != 0), || {
            format!("another one should be promoted: {first:?}")
        })?;
        let reset = facts.ends.iter().any(|end| end.machine == 0);
        let faults = plan.episodes.iter();
        let unkillable = faults.filter(|episode| episode.fault == Fault::Unkillable(0)).count() > 0;
        expect(reset == unkillable, || {
            format!("node1 was reset: {reset}; its instance could not be killed: {unkillable}")
        })
    },
};

/// Nodes fail, instances crash and hooks hang, one after the other or at once.
pub(super) const ROLES: Scenario = Scenario {
    name: "roles",
    make: |draft| {
        use_promotable_service(draft);
        draft.plan.cluster.auto_failback = draft.rng.chance(300);
        let nodes = draft.plan.cluster.nodes;
        let guarded = draft.plan.cluster.guarded(0);
        let mut at = draft.draw_fault_time();
        for _ in 0..draft.rng.range(2, 5) {
            let who = draft.rng.index(nodes);
            let lasts = draft.rng.time(ms(400), secs(6));
            let light = [
                Fault::PowerCut(who),
                Fault::ServiceCrash(who),
                Fault::HookHang(who),
                Fault::ServiceHang(who),
            ];
            // No gate demotes an instance, and only a group with data waits for the reset of its
            // node. So only data allows these faults.
            let heavy = [Fault::Stall(who), Fault::Stuck(who), Fault::Unkillable(who)];
            let fault = if guarded && draft.rng.chance(500) {
                draft.rng.pick(&heavy)
            } else {
                draft.rng.pick(&light)
            };
            if draft.rng.chance(300) {
                draft.split(at, lasts, [who].into_iter().collect());
            } else {
                draft.add_fault(at, lasts, fault);
            }
            let wish = OperatorCommand::Move(draft.rng.index(nodes));
            if draft.rng.chance(300) {
                let later = at + draft.rng.time(ms(0), secs(2));
                draft.add_command(later, who, wish);
            }
            at += draft.rng.time(ms(0), secs(5));
        }
        draft.plan.patience = Some(secs(2));
    },
    judge: |plan, facts, _| {
        let late = plan.healed + view_settle_time(plan) * 4 + plan.cluster.failure_timeout;
        let end = facts.converged.unwrap_or(late);
        expect(facts.holder(0, end).is_some(), || "nobody is promoted in the end".into())
    },
};
