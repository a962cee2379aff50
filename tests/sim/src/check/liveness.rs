//! Promises 2 and 5: after the last fault the cluster settles within a stated time, the client is
//! served within one more second, and then nothing moves any more.
//!
//! Owns the calculation of that time.

use core::time::Duration;

use kodo_engine::config::Timing;
use kodo_engine::limits;

use crate::clock::At;
use crate::cluster::{self, LAN_PORT};

use crate::packet::Mac;
use crate::plan::{ClusterVariant, Fault, OperatorCommand, Plan, Policy};

/// How long after the cluster settled the client may still wait for the VIP: a second until its
/// next ARP request, and its first request after that.
const CLIENT_DELAY: Duration = Duration::from_millis(1200);
/// The same where the client's own LAN loses packets.
const LOSSY_CLIENT_DELAY: Duration = Duration::from_secs(6);

/// A BGP speaker that died is started again, and establishes its session.
const BGP_RESTART_DELAY: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub(crate) struct LivenessChecker {
    healed: At,
    bound: Duration,
    calm: Duration,
    /// By group: the machine where it must end, if the file determines it.
    home: Vec<Option<usize>>,
    placed: Option<(At, Vec<usize>)>,
    served: Option<At>,
    client_delay: Duration,
    promise: &'static str,
}

impl LivenessChecker {
    /// The stated time is the sum of everything that may still be under way when the last fault
    /// ends. A node boots and its links come up, or its watchdog has to fire first. It is held
    /// back. A member that did not answer proposals waits out its longest back-off. A move for
    /// reachability is damped. A service restarts after its longest pause, or a group waits until
    /// its failures expire. An address is checked once more, and a node waits for its holder to
    /// find it free. The service starts, and ends on the old node of a planned move.
    pub(crate) fn new(plan: &Plan, timing: &Timing) -> LivenessChecker {
        let deadtime = timing.deadtime;
        let machines = || plan.machines.iter().take(plan.cluster.nodes);
        let longest = |of: fn(&crate::plan::MachinePlan) -> Duration| {
            machines().map(of).max().unwrap_or_default()
        };
        let has_fault =
            |which: fn(&Fault) -> bool| plan.episodes.iter().any(|episode| which(&episode.fault));
        let stuck = has_fault(|fault| {
            matches!(
                fault,
                Fault::Stuck(_) | Fault::Stall(_) | Fault::Unkillable(_) | Fault::DeadNet(_)
            )
        });
        let service = has_fault(|fault| {
            matches!(
                fault,
                Fault::ServiceCrash(_)
                    | Fault::CrashLoop(..)
                    | Fault::ServiceHang(_)
                    | Fault::NoExec(_)
                    | Fault::HookHang(_)
                    | Fault::RefusedNet(_)
                    | Fault::Unkillable(_)
                    | Fault::IgnoreTerm(_)
                    | Fault::SlowNet(..)
                    | Fault::DeadNet(_)
                    | Fault::Operator(_, OperatorCommand::Drill)
            )
        });
        let mut bound = longest(|machine| machine.boot)
            + longest(|machine| machine.negotiation)
            + Duration::from_secs(1);
        bound += deadtime * (limits::BACKOFF + limits::DAMPING + 4);
        bound += longest(|machine| machine.startup) * 2 + kodo_node::limits::LINGER;
        if stuck {
            bound += plan.cluster.watchdog + Duration::from_secs(4);
        }
        if service {
            bound += plan.cluster.failure_timeout + Duration::from_secs(12);
        }
        if has_fault(|fault| matches!(fault, Fault::Stranger)) {
            bound += limits::ADDRESS_FREE * 2;
        }
        if has_fault(|fault| matches!(fault, Fault::NoServers(_))) {
            // A node that gave way several times waits longer.
            bound += limits::GIVE_WAY_FIRST * 8;
        }
        if has_fault(|fault| {
            use Fault::{WitnessDark, WitnessSnapshot, WitnessWiped, WitnessWithoutState};
            matches!(fault, WitnessDark | WitnessWiped | WitnessWithoutState | WitnessSnapshot)
        }) {
            bound += plan.cluster.hold_off;
        }
        if plan.cluster.volume {
            // A frozen node that has no proof resets itself, and the replicas are resynced.
            bound += limits::RECONNECT + limits::SWITCH_SETTLES;
        }
        if plan.cluster.policy == Policy::Fence {
            // A node that is starting may be switched off once more, because it is still silent.
            bound += longest(|machine| machine.boot) + Duration::from_secs(4);
        }
        if plan.changes_file() {
            // The groups that a change of the file affects are down until the change is withdrawn.
            bound += deadtime * limits::SWITCH + Duration::from_secs(40);
        }
        let same =
            !plan.changes_file() && machines().all(|machine| machine.file == ClusterVariant::Same);
        LivenessChecker {
            healed: plan.healed,
            bound,
            calm: plan.calm,
            home: (0..plan.cluster.group_count())
                .map(|group| {
                    let file = &plan.cluster;
                    let delayed = file.groups.get(group).is_some_and(|group| group.delay.is_some());
                    let free = file.rules.is_empty() && file.capacity.is_none() && !delayed;
                    let home = file.prefer(group)[0];
                    (file.auto_failback && same && free).then_some(home)
                })
                .collect(),
            placed: None,
            served: None,
            client_delay: if plan.wires.is_empty() { CLIENT_DELAY } else { LOSSY_CLIENT_DELAY }
                + plan.cluster.router.map_or(Duration::ZERO, |router| router.delay)
                + if has_fault(|fault| {
                    matches!(fault, Fault::Mishap(_, crate::plan::TransientFault::SpeakerDies))
                }) {
                    BGP_RESTART_DELAY
                } else {
                    Duration::ZERO
                },
            promise: "5",
        }
    }

    /// Follows an accepted order. After a move, the file no longer determines where the group must
    /// end.
    pub(crate) fn handle_accepted_command(&mut self, wish: OperatorCommand) {
        match wish {
            OperatorCommand::Move(_) => self.home[0] = None,
            OperatorCommand::MoveOf(group, _) => self.home[group] = None,
            _ => {}
        }
    }

    pub(crate) fn handle_healed(&mut self, now: At) {
        self.healed = now;
    }

    pub(crate) fn promise(&self) -> &'static str {
        self.promise
    }

    /// When the groups reached their places, if the client has been served since.
    pub(crate) fn converged_at(&self) -> Option<At> {
        let placed = self.placed.as_ref().filter(|_| self.served.is_some());
        placed.map(|(at, _)| *at)
    }

    pub(crate) fn bound(&self) -> Duration {
        self.bound
    }

    /// Checks the settled cluster once. True if nothing has moved for long enough.
    pub(crate) fn check(
        &mut self,
        now: At,
        placement: &Result<Vec<usize>, String>,
        served_by: &[Option<Mac>],
    ) -> Result<bool, String> {
        let valid_placement = match placement {
            Ok(holders) => match self.misplaced_group(holders) {
                Some(group) => Err(format!("group {} is not on its preferred node", group + 1)),
                None => Ok(holders.clone()),
            },
            Err(why) => Err(why.clone()),
        };
        let after = now.saturating_sub(self.healed);
        let (Some((since, holders)), Some(_)) = (&self.placed, self.served) else {
            return self.check_unconverged(now, after, valid_placement, served_by);
        };
        match valid_placement {
            Ok(at) if at == *holders => Ok(now >= *since + self.calm),
            // Events that were under way when the last fault ended may still show.
            _ if after <= self.bound => {
                self.placed = None;
                self.served = None;
                Ok(false)
            }
            Ok(at) => {
                self.promise = "2";
                Err(format!("healed and converged, the groups moved to {at:?}"))
            }
            Err(why) => {
                self.promise = "2";
                Err(format!("healed and converged, and then: {why}"))
            }
        }
    }

    /// The first group that is not where it must be.
    fn misplaced_group(&self, holders: &[usize]) -> Option<usize> {
        let mut both = self.home.iter().zip(holders);
        both.position(|(home, holder)| home.is_some_and(|home| home != *holder))
    }

    /// Follows a cluster that has not converged yet, and fails if that takes too long.
    fn check_unconverged(
        &mut self,
        now: At,
        after: Duration,
        valid_placement: Result<Vec<usize>, String>,
        served_by: &[Option<Mac>],
    ) -> Result<bool, String> {
        match valid_placement {
            Ok(holders) => {
                let expected = |holder: &usize| Some(cluster::mac(*holder, LAN_PORT));
                let served = holders.iter().map(expected).eq(served_by.iter().copied());
                let before = self.placed.take().filter(|(_, before)| *before == holders);
                let since = before.map_or(now, |(since, _)| since);
                self.placed = Some((since, holders));
                if served {
                    self.served = Some(now);
                } else if now > since + self.client_delay {
                    return Err(format!(
                        "converged, but the client is not served for {:?}",
                        now - since
                    ));
                }
            }
            Err(why) => {
                self.placed = None;
                if after > self.bound {
                    return Err(format!("not converged {after:?} after the last fault: {why}"));
                }
            }
        }
        Ok(false)
    }
}
