//! No harm without a cause: a reset, a failed member or an expired lease needs a fault that
//! explains it. This is promise 13 as far as the simulator has load.
//!
//! Owns which faults explain what, and for how long after their end. It judges by the faults of the
//! plan, not by what a node has noticed of them.

use core::time::Duration;

use kodo_engine::config::Timing;
use kodo_engine::surface::ResetReason;

use crate::check::Finding;
use crate::clock::At;
use crate::machine::Machine;
use crate::plan::{
    CutScope, Fault, Machine as Name, OperatorCommand, Plan, Policy, TransientFault, Wire,
};

/// A deadline that has passed is noticed within this time.
const NOTICE_DELAY: Duration = Duration::from_millis(200);
/// The longest start, stop or fencing that a fault can have spoilt.
const LONGEST_OPERATION: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct CauseChecker {
    plan: Plan,
    timing: Timing,
}

fn halts_pid1(fault: &Fault) -> bool {
    matches!(fault, Fault::Pause(_) | Fault::Stall(_) | Fault::Stuck(_) | Fault::Sluggish(..))
}

fn delays_stop(fault: &Fault) -> bool {
    matches!(fault, Fault::Unkillable(_) | Fault::IgnoreTerm(_) | Fault::HookHang(_))
}

impl CauseChecker {
    pub(crate) fn new(plan: &Plan, timing: &Timing) -> CauseChecker {
        CauseChecker { plan: plan.clone(), timing: *timing }
    }

    /// The faults that were active within this time.
    fn recent_faults(&self, now: At, within: Duration) -> impl Iterator<Item = &Fault> {
        let episodes = self.plan.episodes.iter();
        episodes
            .filter(move |episode| (episode.from..=episode.until + within).contains(&now))
            .map(|episode| &episode.fault)
    }

    /// Whether a fault of this kind was active on a machine within this time.
    fn had_fault(&self, now: At, id: usize, within: Duration, kind: fn(&Fault) -> bool) -> bool {
        self.recent_faults(now, within).any(|fault| fault.concerns(id) && kind(fault))
    }

    /// Reports a self-reset that no recent fault explains.
    pub(crate) fn check_self_reset(
        &self,
        now: At,
        id: usize,
        fatal: ResetReason,
        machine: &Machine,
    ) -> Finding {
        let is_explained = fatal == ResetReason::HelperLost
            || machine.is_net_busy(now, NOTICE_DELAY)
            || self.had_fault(now, id, NOTICE_DELAY + self.timing.release, halts_pid1)
            || self.had_fault(now, id, LONGEST_OPERATION, delays_stop);
        (!is_explained)
            .then(|| ("reset", format!("{} resets itself ({fatal:?}) for no reason", Name(id))))
    }

    /// Reports a failure of a volume, a service or a VIP that no recent fault explains.
    pub(crate) fn check_member_failure(
        &self,
        now: At,
        id: usize,
        member: &str,
        machine: &Machine,
    ) -> Finding {
        let is_explained = if member == "data" {
            // A mount may be overdue because its machine stalled.
            self.had_fault(now, id, NOTICE_DELAY, halts_pid1)
        } else if member.starts_with("web") || member == "agent" {
            let at = machine.exit_due_at.filter(|_| member == "web").unwrap_or(now);
            self.had_fault(at, id, LONGEST_OPERATION, |fault| {
                delays_stop(fault)
                    || matches!(
                        fault,
                        Fault::ServiceCrash(_)
                            | Fault::CrashLoop(..)
                            | Fault::ServiceHang(_)
                            | Fault::NoExec(_)
                            | Fault::Operator(_, OperatorCommand::Drill)
                    )
            })
            // A demotion keeps its deadline while the machine stalls, and a kill follows.
            || machine.demoted_at.is_some_and(|at| {
                self.had_fault(now, id, NOTICE_DELAY, halts_pid1)
                    && self.had_fault(at + NOTICE_DELAY, id, NOTICE_DELAY, halts_pid1)
            })
        } else {
            machine.is_net_busy(now, NOTICE_DELAY)
                || self.had_fault(now, id, NOTICE_DELAY, halts_pid1)
                || self.had_fault(now, id, LONGEST_OPERATION, |fault| {
                    matches!(fault, Fault::Mishap(_, TransientFault::PortVanishes))
                })
        };
        (!is_explained).then(|| ("13", format!("{member} fails on {} for no reason", Name(id))))
    }

    /// With `ping`, a holder that reaches the ping group keeps its lease, whatever its peer does.
    pub(crate) fn check_lapsed_lease(&self, now: At, id: usize) -> Finding {
        let is_harmless = |fault: &Fault| match *fault {
            Fault::Apart { on, .. } => on == CutScope::Heartbeats || on == CutScope::Private,
            Fault::Cut(wire) | Fault::Mute(wire, _) => wire != Wire::Host && wire != Wire::Lan(id),
            Fault::EatHeartbeats => true,
            Fault::PowerCut(other) | Fault::Crash(other, _) | Fault::Stall(other) => other != id,
            _ => false,
        };
        let is_needless = self.plan.cluster.policy == Policy::Ping
            && self.plan.wires.is_empty()
            && self.recent_faults(now, LONGEST_OPERATION).all(is_harmless);
        is_needless.then(|| {
            ("14", format!("the lease of {} expires although its pings are answered", Name(id)))
        })
    }

    /// Nodes fence at different times, unless one of them is delayed.
    pub(crate) fn check_mutual_fencing(&self, now: At) -> Finding {
        (!self.recent_faults(now, LONGEST_OPERATION).any(halts_pid1))
            .then(|| ("14", "the nodes power each other off, and stay off".to_owned()))
    }
}
