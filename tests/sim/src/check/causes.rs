//! No harm without a cause: a reset, a failed member or an expired lease needs a fault that
//! explains it. This is promise 13 as far as the simulator has load.
//!
//! Owns which faults explain what, and for how long after their end. It judges by the faults of the
//! plan, not by what a node has noticed of them.

use core::time::Duration;

use kodo_engine::config::Timing;
use kodo_engine::surface::Fatal;

use crate::check::Found;
use crate::clock::At;
use crate::machine::Machine;
use crate::plan::{Fault, Machine as Name, Mishap, On, Plan, Policy, Wire, Wish};

/// A deadline that has passed is noticed within this time.
const AT_ONCE: Duration = Duration::from_millis(200);
/// The longest start, stop or fencing that a fault can have spoilt.
const UNDER_WAY: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct Causes {
    plan: Plan,
    timing: Timing,
}

fn halts(fault: &Fault) -> bool {
    matches!(fault, Fault::Pause(_) | Fault::Stall(_) | Fault::Stuck(_) | Fault::Sluggish(..))
}

fn delays_stop(fault: &Fault) -> bool {
    matches!(fault, Fault::Unkillable(_) | Fault::IgnoreTerm(_) | Fault::HookHang(_))
}

impl Causes {
    pub(crate) fn new(plan: &Plan, timing: &Timing) -> Causes {
        Causes { plan: plan.clone(), timing: *timing }
    }

    /// The faults that were active within this time.
    fn recent(&self, now: At, within: Duration) -> impl Iterator<Item = &Fault> {
        let episodes = self.plan.episodes.iter();
        episodes
            .filter(move |episode| (episode.from..=episode.until + within).contains(&now))
            .map(|episode| &episode.fault)
    }

    fn had(&self, now: At, id: usize, within: Duration, kind: fn(&Fault) -> bool) -> bool {
        self.recent(now, within).any(|fault| fault.is_about(id) && kind(fault))
    }

    pub(crate) fn resets_itself(
        &self,
        now: At,
        id: usize,
        fatal: Fatal,
        machine: &Machine,
    ) -> Found {
        let is_explained = fatal == Fatal::HelperLost
            || machine.is_net_busy(now, AT_ONCE)
            || self.had(now, id, AT_ONCE + self.timing.release, halts)
            || self.had(now, id, UNDER_WAY, delays_stop);
        (!is_explained)
            .then(|| ("reset", format!("{} resets itself ({fatal:?}) for no reason", Name(id))))
    }

    pub(crate) fn member_failed(
        &self,
        now: At,
        id: usize,
        member: &str,
        machine: &Machine,
    ) -> Found {
        let is_explained = if member == "data" {
            // A mount may be overdue because its machine stalled.
            self.had(now, id, AT_ONCE, halts)
        } else if member.starts_with("web") || member == "agent" {
            let at = machine.exit_due_at.filter(|_| member == "web").unwrap_or(now);
            self.had(at, id, UNDER_WAY, |fault| {
                delays_stop(fault)
                    || matches!(
                        fault,
                        Fault::ServiceCrash(_)
                            | Fault::CrashLoop(..)
                            | Fault::ServiceHang(_)
                            | Fault::NoExec(_)
                            | Fault::Operator(_, Wish::Drill)
                    )
            })
            // A demotion keeps its deadline while the machine stalls, and a kill follows.
            || machine.demoted_at.is_some_and(|at| {
                self.had(now, id, AT_ONCE, halts) && self.had(at + AT_ONCE, id, AT_ONCE, halts)
            })
        } else {
            machine.is_net_busy(now, AT_ONCE)
                || self.had(now, id, AT_ONCE, halts)
                || self.had(now, id, UNDER_WAY, |fault| {
                    matches!(fault, Fault::Mishap(_, Mishap::PortVanishes))
                })
        };
        (!is_explained).then(|| ("13", format!("{member} fails on {} for no reason", Name(id))))
    }

    /// With `ping`, a holder that reaches the ping group keeps its lease, whatever its peer does.
    pub(crate) fn lease_lapsed(&self, now: At, id: usize) -> Found {
        let is_harmless = |fault: &Fault| match *fault {
            Fault::Apart { on, .. } => on == On::Heartbeats || on == On::Private,
            Fault::Cut(wire) | Fault::Mute(wire, _) => wire != Wire::Host && wire != Wire::Lan(id),
            Fault::EatHeartbeats => true,
            Fault::PowerCut(other) | Fault::Crash(other, _) | Fault::Stall(other) => other != id,
            _ => false,
        };
        let is_needless = self.plan.cluster.policy == Policy::Ping
            && self.plan.wires.is_empty()
            && self.recent(now, UNDER_WAY).all(is_harmless);
        is_needless.then(|| {
            ("14", format!("the lease of {} expires although its pings are answered", Name(id)))
        })
    }

    /// Nodes fence at different times, unless one of them is delayed.
    pub(crate) fn fenced_each_other(&self, now: At) -> Found {
        (!self.recent(now, UNDER_WAY).any(halts))
            .then(|| ("14", "the nodes power each other off, and stay off".to_owned()))
    }
}
