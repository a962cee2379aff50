//! Restarts services for another version.
//!
//! One group restarts at a time, from its first outdated service on. An instance of a clone first
//! hands its clients to another node.

use core::mem;

use kodo_engine::surface::{Command, ResourceReport, RunState};
use kodo_engine::{GroupId, NodeId, Now, ResourceId};
use kodo_resource::service::{ServiceIndex, State};

use crate::config::ResourceTarget;
use crate::hold::ServiceHold;
use crate::ids::ServiceId;
use crate::limits;
use crate::node::Node;
use crate::service_set::ServiceSet;

/// Time before each attempt to move a role. In it, a restart on another node becomes known.
const MOVE_PAUSE: Now = Now::from_secs(2);

/// Time between the restarts of a clone's instances, unless `kodo apply` takes them in turn.
const STAGGER: Now = Now::from_secs(20);

/// The restarts that are due, and the one in progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restarts {
    /// The services that must restart to get another version.
    outdated: ServiceSet,
    current: Option<Restart>,
}

/// The restart of some services of one group.
#[derive(Clone, Debug)]
struct Restart {
    /// Identifies the group by a member, because the group's id may change with the cluster file.
    member: ResourceId,
    /// The services to restart.
    hold: ServiceHold,
    phase: Phase,
    /// The operator's preferred node for the role. Moving the role overwrites that setting, so it
    /// is restored after the restart.
    preferred: Option<NodeId>,
}

/// The phase of a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The instances of a clone on other nodes go first.
    Queued {
        until: Now,
    },
    /// The group that promotes this instance moves away, if it can.
    HandOver {
        move_at: Now,
        until: Now,
    },
    /// The last requests are answered.
    Draining {
        until: Now,
    },
    Stopping,
    Starting,
    /// The services run. An instance is not promoted while a trial judges it.
    Running,
}

impl Restarts {
    pub(crate) fn handle_spawn(&mut self, service: ServiceIndex) {
        self.outdated.remove(service);
    }

    pub(crate) fn is_stopping(&self, service: ServiceIndex) -> bool {
        self.current.as_ref().is_some_and(|restart| restart.hold.includes(service))
    }
}

impl Node {
    /// Marks a service as outdated, so that it restarts as soon as that is allowed. Returns false,
    /// and does nothing, if the service is stopped. Drain [`Node::poll`] afterwards.
    pub fn mark_outdated(&mut self, service: ServiceId) -> bool {
        let runs = self.supervisor.state(ServiceIndex(service.0)) != State::Stopped;
        self.restarts.outdated.extend(runs.then_some(ServiceIndex(service.0)));
        runs
    }

    /// Whether a restart is under way or due.
    #[must_use]
    pub fn is_deploying(&self) -> bool {
        self.restarts.current.is_some() || !self.restarts.outdated.is_empty()
    }

    /// Whether a restart of this group would have to wait for another one.
    pub(crate) fn is_restart_blocked(&self, group: GroupId) -> bool {
        self.restarts.current.is_some() || self.has_hold(group)
    }

    /// Begins to restart the `outdated` services of a group, without waiting for other nodes.
    /// Returns all services that restart.
    pub(crate) fn restart_for_trial(&mut self, group: GroupId, outdated: ServiceSet) -> ServiceSet {
        self.restarts.outdated.extend(outdated.iter());
        let restart = self.restarts.current.insert(self.plan_restart(group));
        restart.hold.services().iter().copied().collect()
    }

    /// Whether the services of the present restart run again.
    pub(crate) fn are_services_restarted(&self) -> bool {
        self.restarts.current.as_ref().is_none_or(|restart| restart.phase == Phase::Running)
    }

    /// Cancels the restart of the `tried` services, or begins it again if one has `started`.
    pub(crate) fn reverse_restart(&mut self, tried: ServiceSet, started: ServiceSet) {
        let is_tried = |restart: &mut Restart| {
            restart.hold.services().iter().any(|service| tried.contains(*service))
        };
        let Some(mut restart) = self.restarts.current.take_if(is_tried) else { return };
        if matches!(restart.phase, Phase::HandOver { .. } | Phase::Draining { .. }) {
            tried.iter().for_each(|service| self.restarts.outdated.remove(service));
            return self.end_restart(restart);
        }
        if restart.hold.services().iter().any(|service| started.contains(*service)) {
            restart.phase = Phase::HandOver { move_at: Now::MAX, until: self.now };
        }
        self.restarts.current = Some(restart);
    }

    /// Advances the current restart by one step, or begins the next. Returns whether it made
    /// progress.
    pub(crate) fn advance_restart(&mut self) -> bool {
        if self.is_restart_forbidden() {
            self.fail_restart_on_trial();
            // Outside a trial the services stay outdated, and restart once they are managed again.
            if let Some(restart) = self.restarts.current.take() {
                self.end_restart(restart);
            }
            return true;
        }
        let Some(mut restart) = self.restarts.current.take() else { return self.begin_restart() };
        let group = self.group_of(restart.member).filter(|_| !self.has_stopped_service(&restart));
        let Some(next) = group.and_then(|group| self.next_phase(&mut restart, group)) else {
            self.end_restart(restart);
            return true;
        };
        restart.hold.wanted = next == Phase::Stopping;
        let has_advanced = mem::replace(&mut restart.phase, next) != next
            || (restart
                .hold
                .next_stop(&self.supervisor)
                .is_none_or(|next| self.drain_before_stop(next))
                && restart.hold.advance(self.now, &mut self.supervisor));
        self.restarts.current = Some(restart);
        has_advanced
    }

    /// Cancels the current restart if it includes `service`, so that the engine or a volume's hold
    /// can control that service.
    pub(crate) fn abandon_restart_of(&mut self, service: ServiceIndex) {
        if let Some(restart) =
            self.restarts.current.take_if(|restart| restart.hold.services().contains(&service))
        {
            self.end_restart(restart);
        }
    }

    /// Whether new clients of a clone should go to other nodes, because the instance here restarts.
    pub(crate) fn is_draining_clone(&self, group: GroupId) -> bool {
        let restart = self.restarts.current.as_ref();
        let restart = restart.filter(|restart| !matches!(restart.phase, Phase::Queued { .. }));
        restart.is_some_and(|restart| self.group_of(restart.member) == Some(group))
            && self.runs_elsewhere(group)
    }

    /// Begins to restart the first group that has an outdated service and may restart now. Returns
    /// whether there was such a group.
    fn begin_restart(&mut self) -> bool {
        for service in self.restarts.outdated.iter() {
            let group = self.group_of(self.service_resource(ServiceId(service.0)));
            match group.filter(|_| self.supervisor.state(service) != State::Stopped) {
                None => self.restarts.outdated.remove(service),
                Some(group) if !self.is_managed(group) || self.has_hold(group) => {}
                Some(group) => {
                    let mut restart = self.plan_restart(group);
                    if self.has_stopped_service(&restart) {
                        continue;
                    }
                    // The instances of a clone restart in the order of their nodes.
                    let earlier_nodes = self
                        .engine
                        .runs_on(group)
                        .iter()
                        .filter(|node| node.0 < self.config.engine.me.0);
                    let wait: Now = earlier_nodes.map(|_| STAGGER).sum();
                    if self.promotion_of(group).is_none() && !wait.is_zero() {
                        restart.phase = Phase::Queued { until: self.now + wait };
                    }
                    self.restarts.current = Some(restart);
                    return true;
                }
            }
        }
        false
    }

    /// Whether the present restart has stopped no service yet, and its group is no longer managed.
    /// A rollback goes on.
    fn is_restart_forbidden(&self) -> bool {
        let Some(restart) = &self.restarts.current else { return false };
        !matches!(restart.phase, Phase::Stopping | Phase::Starting | Phase::Running)
            && !self.trial.is_undoing()
            && self.group_of(restart.member).is_some_and(|group| !self.is_managed(group))
    }

    /// Whether the engine stops a service of the restart, or has not started it.
    fn has_stopped_service(&self, restart: &Restart) -> bool {
        restart.hold.services().iter().any(|service| {
            let resource = self.service_resource(ServiceId(service.0));
            let state = self.supervisor.state(*service);
            self.engine.resource(resource) == RunState::Stopping
                || matches!(state, State::Stopping | State::Stopped | State::StopFailed)
        })
    }

    /// Plans the restart of a group's outdated services, and of the later ones that depend on them.
    fn plan_restart(&self, group: GroupId) -> Restart {
        let mut follows_outdated = false;
        let hold = ServiceHold::new(self.services_of(group).filter(|service| {
            let is_outdated = self.restarts.outdated.contains(*service);
            follows_outdated |= is_outdated && !self.config.is_backup(*service);
            is_outdated || (follows_outdated && !self.config.is_proxy(*service))
        }));
        // Another instance may have to restart first, and then the role has to move.
        let configs = self.services_of(group).map(|service| self.supervisor.config(service));
        let longest: Now = configs.map(|config| config.stop_bound() + config.start_bound()).sum();
        let phase = Phase::HandOver {
            move_at: self.now + MOVE_PAUSE,
            until: self.now + longest + limits::HAND_OVER,
        };
        Restart {
            member: self.config.engine.groups[group.index()].members[0],
            hold,
            phase,
            preferred: None,
        }
    }

    /// Does the work of the restart's current phase, and returns the phase to continue in, which
    /// may be the same. Returns `None` once the restart is over.
    fn next_phase(&mut self, restart: &mut Restart, group: GroupId) -> Option<Phase> {
        let now = self.now;
        let promoter = self.promotion_of(group);
        let role_here = promoter
            .map(|(_, id)| id)
            .filter(|id| self.engine.group(*id).state != RunState::Stopped);
        let is_starting = |service: &ServiceIndex| {
            matches!(self.supervisor.state(*service), State::Restarting | State::Recovering)
        };
        Some(match restart.phase {
            Phase::Queued { until } if now >= until => self.plan_restart(group).phase,
            Phase::HandOver { move_at, until } => match role_here {
                Some(role) if now < until && self.runs_elsewhere(group) => {
                    if now < move_at {
                        return Some(restart.phase);
                    }
                    restart.preferred = self.engine.lasting_preference(role).or(restart.preferred);
                    let is_move_accepted = self.engine.peers().any(|node| {
                        self.engine.handle_command(now, Command::Move(role, node, true)).is_ok()
                    });
                    Phase::HandOver {
                        move_at: if is_move_accepted { Now::MAX } else { now + MOVE_PAUSE },
                        until,
                    }
                }
                _ => {
                    // The engine does not promote a restarting instance, and ends its role.
                    if let Some((instance, _)) = promoter {
                        self.restarting &= !(1 << instance.0);
                        self.report(self.service_resource(instance), ResourceReport::Restarting);
                    }
                    // `Now::MAX` means that the move of the role was accepted.
                    let has_moved = move_at == Now::MAX;
                    let has_clients = now < until
                        && self.runs_elsewhere(group)
                        && (has_moved || promoter.is_none());
                    Phase::Draining {
                        until: if has_clients {
                            now + limits::ROUTERS + limits::LAST_REQUESTS
                        } else {
                            now
                        },
                    }
                }
            },
            Phase::Draining { until } if now >= until && role_here.is_none() => Phase::Stopping,
            Phase::Stopping
                if restart.hold.is_down(&self.supervisor) && !self.trial.is_undoing() =>
            {
                Phase::Starting
            }
            Phase::Starting
                if restart.hold.is_over() && !restart.hold.services().iter().any(is_starting) =>
            {
                Phase::Running
            }
            Phase::Running if !self.trial.is_judging() => return None,
            Phase::Running => {
                // If no node has the role, allow this instance to be promoted despite its trial.
                if let Some((instance, role)) = promoter
                    && role_here.is_none()
                    && self.engine.holder(role).is_none()
                {
                    self.restarting |= 1 << instance.0;
                }
                restart.phase
            }
            phase => phase,
        })
    }

    /// Releases the restart's services, lets its instance be promoted again, and restores the
    /// operator's preferred node.
    fn end_restart(&mut self, Restart { member, hold, preferred, .. }: Restart) {
        hold.abandon(self.now, &mut self.supervisor);
        let Some((instance, role)) =
            self.group_of(member).and_then(|group| self.promotion_of(group))
        else {
            return;
        };
        self.restarting |= 1 << instance.0;
        while self.report_restarted() {}
        if let Some(node) = preferred {
            // Restore the preferred node. This is refused if that node cannot run the group now.
            let _ = self.engine.handle_command(self.now, Command::Move(role, node, false));
        }
    }

    /// The promotable service of `clone`, and the group that promotes it.
    fn promotion_of(&self, clone: GroupId) -> Option<(ServiceId, GroupId)> {
        self.services_of(clone).find_map(|service| {
            let id = ServiceId(service.0);
            Some((id, self.group_of(self.resource_of(ResourceTarget::Role(id))?)?))
        })
    }

    pub(crate) fn runs_elsewhere(&self, group: GroupId) -> bool {
        !self.engine.runs_on(group).without(self.config.engine.me).is_empty()
    }

    /// Whether maintenance is off, and both the group and any group that promotes it are managed.
    pub(crate) fn is_managed(&self, group: GroupId) -> bool {
        let mut groups = self.promotion_of(group).map(|(_, role)| role).into_iter().chain([group]);
        !self.engine.maintenance() && groups.all(|group| self.engine.managed(group))
    }

    /// Whether a volume's hold includes a service of the group.
    fn has_hold(&self, group: GroupId) -> bool {
        let mut holds = self.holds.iter().filter(|hold| !hold.is_over());
        holds.any(|hold| self.services_of(group).any(|service| hold.services().contains(&service)))
    }
}
