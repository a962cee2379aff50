//! Scenarios in which the service misbehaves.

use kodo_engine::limits::RETRY_FIRST;

use super::draft::{ms, secs};
use super::{Scenario, expect, first_fault_at};
use crate::plan::{Fault, GroupPlan, OperatorCommand, Policy};

pub(super) const SERVICE_CRASH: Scenario = Scenario {
    name: "service-crash",
    make: |draft| {
        let at = draft.draw_fault_time();
        let crashes = draft.rng.range(1, 4);
        for n in 0..crashes {
            let wait = draft.rng.time(ms(0), ms(400));
            let from = at + secs(2) * u32::try_from(n).unwrap_or(0) + wait;
            draft.add_fault(from, ms(0), Fault::ServiceCrash(0));
        }
        draft.plan.cluster.failure_timeout = secs(12);
        draft.plan.cluster.migration_threshold = 3;
        draft.plan.healed = at + secs(12);
    },
    judge: |plan, facts, _| {
        let threshold = usize::from(plan.cluster.migration_threshold);
        let from = first_fault_at(plan);
        let crashes = plan.episodes.len();
        let left = facts.tenures_begun(0, from, plan.healed).any(|tenure| tenure.machine == 1);
        expect(left == (crashes >= threshold), || {
            format!("{crashes} crashes, threshold {threshold}; left node1: {left}")
        })
    },
};

pub(super) const SERVICE_HANGS: Scenario = Scenario {
    name: "service-hangs",
    make: |draft| {
        let at = draft.draw_fault_time();
        let lasts = draft.rng.time(ms(1000), ms(15_000));
        draft.add_fault(at, lasts, Fault::ServiceHang(0));
    },
    judge: |plan, facts, _| {
        let episode = &plan.episodes[0];
        // Two failed probes of a second each, a kill, and a restart that is not ready within its
        // start timeout (10 s). Then the group is banned from the node.
        let outage = facts.longest_outage(0, episode.from, plan.healed);
        let bound = secs(20);
        expect(outage <= bound, || format!("the client waited {outage:?}, the bound is {bound:?}"))
    },
};

/// The service cannot be started on any node for a while, so all are banned. Once it can be started
/// on one of them, a retry finds that node, long before the bans expire.
pub(super) const BANNED_EVERYWHERE: Scenario = Scenario {
    name: "banned-everywhere",
    make: |draft| {
        let promotable = draft.rng.chance(300);
        draft.plan.cluster.groups = vec![GroupPlan { promotable, ..GroupPlan::default() }];
        draft.plan.cluster.failure_timeout = secs(90);
        draft.plan.cluster.auto_failback = false;
        let repaired = draft.rng.index(2);
        let lasts = draft.rng.time(secs(8), secs(18));
        draft.add_fault(ms(0), lasts, Fault::NoExec(repaired));
        draft.add_fault(ms(0), secs(45), Fault::NoExec(1 - repaired));
    },
    judge: |plan, facts, _| {
        let repair = plan.episodes[0].until;
        // The back-off is at most as long as the outage so far, and the first one.
        let due = repair * 2 + RETRY_FIRST;
        let first = facts.tenures_of(0).next();
        expect(first.is_some_and(|tenure| (repair..due).contains(&tenure.from)), || {
            format!("repaired at {repair:?}, due by {due:?}: {first:?}")
        })
    },
};

pub(super) const STUCK_STOP: Scenario = Scenario {
    name: "stuck-stop",
    make: |draft| {
        let at = draft.draw_fault_time();
        let fault = draft.rng.pick(&[Fault::IgnoreTerm(0), Fault::Unkillable(0)]);
        draft.add_fault(at, secs(14), fault);
        let wish = draft.rng.pick(&[OperatorCommand::Move(1), OperatorCommand::Standby(0)]);
        draft.add_command(at + ms(300), 0, wish);
    },
    judge: |plan, facts, _| {
        let from = first_fault_at(plan);
        let first = facts.tenures_begun(0, from, plan.healed).find(|tenure| tenure.machine == 1);
        expect(first.is_some(), || "node2 never got the VIP".into())?;
        let reset = facts.ends.iter().any(|end| end.machine == 0);
        let unkillable = plan.episodes.iter().any(|e| e.fault == Fault::Unkillable(0));
        expect(reset == unkillable, || {
            format!("node1 was reset: {reset}; its service could not be killed: {unkillable}")
        })
    },
};

/// The holder of data is cut off and cannot stop the group. It resets itself before another node
/// takes over, even though its gate is closed.
pub(super) const GUARDED_SPLIT: Scenario = Scenario {
    name: "guarded-split",
    make: |draft| {
        draft.set_cluster(3, Policy::Quorum);
        draft.plan.cluster.groups =
            vec![GroupPlan { prefer: vec![0, 1], guarded: true, ..GroupPlan::default() }];
        let at = draft.draw_fault_time();
        draft.split(at, secs(9), [0].into_iter().collect());
        let fault = draft.rng.pick(&[
            Fault::Unkillable(0),
            Fault::DeadNet(0),
            Fault::Stuck(0),
            Fault::IgnoreTerm(0),
        ]);
        draft.add_fault(at, secs(9), fault);
    },
    judge: |plan, facts, _| {
        let late = plan.episodes[0].until - ms(20);
        let holder = facts.holder(0, late);
        expect(holder == Some(1), || format!("node2 should have the group: {holder:?}"))
    },
};
