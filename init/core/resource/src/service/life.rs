//! The state machine of one service.
//!
//! The *phase* is the state of its processes. The *goal* is the state that it should reach, and the
//! event to report then. Commands change the goal, answers and time change the phase. Only a
//! confirmed kill leads back to `Down` or `Backoff` from a phase in which processes may exist: see
//! [`super`].

use super::backoff::Backoff;
use super::probe::{Probed, Prober, Verdict};
use super::{
    Action, ActionKind, Cause, Event, FailureCause, Finding, RestartRefusal, ServiceConfig,
    ServiceIndex, limits,
};
use crate::Now;
use crate::role::{Promotion, RoleEffect, WantedRole};
use crate::service::probe::RunPhase;

/// The state of a service, for the status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// No process of it runs.
    Stopped,
    /// It was ordered to start, and is not ready yet.
    Starting,
    /// Ready.
    Running,
    /// It failed and is being restarted: killed, waiting, or not ready yet.
    Recovering,
    /// It is being restarted on purpose, or is held down.
    Restarting,
    /// It is being stopped.
    Stopping,
    /// It could not be killed and may still act.
    StopFailed,
}

/// The state of the processes.
#[derive(Clone, Copy, Debug)]
enum Phase {
    /// There are none.
    Down,
    /// There are none, until the restart at this time.
    Backoff { until: Now },
    /// There are none, until the service is released.
    Held,
    /// A spawn is due, or in progress (`requested`).
    Spawning { requested: bool, until: Now },
    /// They run, but are not ready.
    Starting { until: Now, prober: Prober },
    /// They run and are ready.
    Ready { since: Now, prober: Option<Prober> },
    /// They get a TERM, and a KILL at `kill_at`.
    Terminating { term: TermProgress, kill_at: Now },
    /// They get a KILL. At `give_up_at` the failure is reported, and then it is `None`.
    Killing { progress: KillProgress, give_up_at: Option<Now> },
}

/// Progress of a TERM.
#[derive(Clone, Copy, Debug)]
enum TermProgress {
    /// It is due.
    Due,
    /// It was requested.
    Requested,
    /// It was delivered.
    Sent,
}

/// Progress of a KILL.
#[derive(Clone, Copy, Debug)]
enum KillProgress {
    /// It is due.
    Due,
    /// It was requested.
    Requested,
    /// It failed, and is repeated at this time.
    RetryAt(Now),
}

/// The state that the service should reach, and the event to report then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    /// Down: `Stopped`.
    Stop,
    /// Down, because its start failed: `StartFailed`.
    FailStart(FailureCause),
    /// Ready: `Started`.
    Start(u8),
    /// Ready again, after a kill and a wait: `Recovered`.
    Recover,
    /// Ready again, after a stop that is not a failure: no event.
    Restart,
}

/// Whether an operator's command may be repairing the service. If so, the group must stay on this
/// node even if the service fails to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Attendance {
    Nobody,
    /// A failure parks the service.
    Attended,
    /// It has failed, and its spawn waits for the end of the command.
    Parked,
}

/// One service: its configuration, phase, goal and role.
#[derive(Clone, Debug)]
pub(crate) struct Service {
    index: ServiceIndex,
    config: ServiceConfig,
    phase: Phase,
    goal: Goal,
    /// Role of the running instance.
    role: Promotion,
    /// Whether the reload signal is due.
    reload: bool,
    /// Whether spawns wait for [`Service::release`].
    held: bool,
    attendance: Attendance,
    backoff: Backoff,
    /// Until then, [`Verdict::Overdue`] does not end a busy service.
    kill_paused_until: Now,
    /// Whether the last [`Event::Busy`] had a finding.
    reported_busy: bool,
    event: Option<Event>,
    role_event: Option<Event>,
}

impl Service {
    pub(crate) fn new(index: ServiceIndex, config: ServiceConfig, seed: u64) -> Service {
        let seed = seed ^ (u64::from(index.0) << 56);
        let backoff = Backoff::new(config.backoff_min, config.backoff_max, seed);
        Service {
            index,
            config,
            phase: Phase::Down,
            goal: Goal::Stop,
            role: Promotion::default(),
            reload: false,
            held: false,
            attendance: Attendance::Nobody,
            backoff,
            kill_paused_until: Now::ZERO,
            reported_busy: false,
            event: None,
            role_event: None,
        }
    }

    pub(crate) fn config(&self) -> &ServiceConfig {
        &self.config
    }

    /// Changes the configuration in any phase. Deadlines that are running are kept. Later steps use
    /// the new configuration.
    pub(crate) fn adopt(&mut self, now: Now, config: ServiceConfig) {
        self.backoff.adopt(config.backoff_min, config.backoff_max);
        let probe = config.probe;
        self.config = config;
        match (&mut self.phase, probe) {
            (Phase::Starting { prober, .. }, Some(probe))
            | (Phase::Ready { prober: Some(prober), .. }, Some(probe)) => prober.adopt(probe),
            (Phase::Ready { prober, .. }, probe) => {
                *prober = probe.map(|probe| Prober::new(probe, now));
            }
            // Without a probe, a successful exec is all that it needs to be ready.
            (Phase::Starting { .. }, None) => self.become_ready(now, None),
            _ => {}
        }
    }

    pub(crate) fn start(&mut self, now: Now, reason: u8) {
        self.backoff.reset();
        if self.attendance == Attendance::Parked {
            self.attendance = Attendance::Attended;
        }
        match self.phase {
            Phase::Down | Phase::Backoff { .. } | Phase::Held => {
                self.goal = Goal::Start(reason);
                self.spawn(now);
            }
            Phase::Ready { .. } => self.report(Event::Started(self.index)),
            Phase::Killing { progress, give_up_at: None } => {
                self.goal = Goal::Start(reason);
                self.phase =
                    Phase::Killing { progress, give_up_at: Some(after(now, limits::KILL_TIMEOUT)) };
            }
            Phase::Spawning { .. }
            | Phase::Starting { .. }
            | Phase::Terminating { .. }
            | Phase::Killing { .. } => self.goal = Goal::Start(reason),
        }
    }

    pub(crate) fn stop(&mut self, now: Now) {
        self.goal = Goal::Stop;
        match self.phase {
            Phase::Down
            | Phase::Backoff { .. }
            | Phase::Held
            | Phase::Spawning { requested: false, .. } => {
                self.phase = Phase::Down;
                self.report(Event::Stopped(self.index));
            }
            // It is not known yet whether there is a process that could get a TERM.
            Phase::Spawning { requested: true, .. } => self.kill(now),
            Phase::Starting { .. } | Phase::Ready { .. } => self.terminate(now),
            Phase::Killing { progress, give_up_at: None } => {
                self.phase =
                    Phase::Killing { progress, give_up_at: Some(after(now, limits::KILL_TIMEOUT)) };
            }
            Phase::Terminating { .. } | Phase::Killing { .. } => {}
        }
    }

    /// Ends the present run, and delays the next one. A start that is under way keeps its goal.
    pub(crate) fn hold(&mut self, now: Now) {
        self.held = true;
        match self.phase {
            Phase::Ready { .. } => {
                self.goal = Goal::Restart;
                self.terminate(now);
            }
            Phase::Starting { .. } => self.terminate(now),
            Phase::Spawning { requested: true, .. } => self.kill(now),
            Phase::Spawning { requested: false, .. } | Phase::Backoff { .. } => {
                self.phase = Phase::Held;
            }
            Phase::Down | Phase::Held | Phase::Terminating { .. } | Phase::Killing { .. } => {}
        }
    }

    pub(crate) fn release(&mut self, now: Now) {
        self.held = false;
        if matches!(self.phase, Phase::Held) {
            self.spawn(now);
        }
    }

    pub(crate) fn set_attended(&mut self, now: Now, is_attended: bool) {
        if !is_attended {
            self.attendance = Attendance::Nobody;
            if matches!(self.phase, Phase::Held) {
                self.spawn(now);
            }
        } else if self.attendance == Attendance::Nobody && self.state() != State::Running {
            self.attendance = Attendance::Attended;
        }
    }

    pub(crate) fn is_held_down(&self) -> bool {
        self.held && matches!(self.phase, Phase::Down | Phase::Held)
    }

    pub(crate) fn may_restart(&self) -> Result<(), RestartRefusal> {
        match self.phase {
            Phase::Ready { .. } if self.role != Promotion::Unpromoted => {
                Err(RestartRefusal::Promoted)
            }
            Phase::Ready { .. } => Ok(()),
            _ => Err(RestartRefusal::NotRunning),
        }
    }

    pub(crate) fn restart(&mut self, now: Now) -> Result<(), RestartRefusal> {
        self.may_restart()?;
        self.goal = Goal::Restart;
        self.terminate(now);
        Ok(())
    }

    pub(crate) fn promote(&mut self, now: Now, reason: u8) {
        let until = after(now, self.config.start_timeout);
        let ready = matches!(self.phase, Phase::Ready { .. });
        let effect = if self.config.told {
            self.role.promote(ready, until, reason)
        } else {
            self.role.set_without_hooks(WantedRole::Promoted, ready)
        };
        self.apply_role_effect(now, effect);
    }

    pub(crate) fn demote(&mut self, now: Now, at_once: bool) {
        let until = after(now, self.config.stop_timeout);
        let effect = if self.config.told {
            self.role.demote(until, at_once)
        } else {
            self.role.set_without_hooks(WantedRole::Demoted, true)
        };
        match (effect, self.phase) {
            (RoleEffect::Kill, Phase::Ready { .. }) => self.fail(now, FailureCause::Deposed),
            _ => self.apply_role_effect(now, effect),
        }
        if let Phase::Killing { give_up_at, .. } = &mut self.phase {
            // a failed kill was already reported: this command gets its own answer
            give_up_at.get_or_insert(after(now, limits::KILL_TIMEOUT));
        }
    }

    /// Makes the reload signal due. Returns false if the service is not ready or has no such
    /// signal.
    pub(crate) fn reload(&mut self) -> bool {
        self.reload = self.config.reloads && matches!(self.phase, Phase::Ready { .. });
        self.reload
    }

    /// Does what the role needs. An instance that is ending anyway is killed without more time for
    /// its TERM.
    fn apply_role_effect(&mut self, now: Now, effect: RoleEffect) {
        match (effect, self.phase) {
            (RoleEffect::Report(report), _) => self.role_event = Some(report.to_event(self.index)),
            (RoleEffect::Kill, Phase::Ready { .. }) => self.fail(now, FailureCause::Role),
            (RoleEffect::Kill, Phase::Terminating { .. }) => self.kill(now),
            (RoleEffect::Kill | RoleEffect::Nothing, _) => {}
        }
    }

    pub(crate) fn handle_action_result(
        &mut self,
        now: Now,
        action: ActionKind,
        result: Result<(), ()>,
    ) {
        match (self.phase, action, result) {
            (Phase::Spawning { requested: true, until }, ActionKind::Spawn, Ok(())) => {
                match self.config.probe {
                    Some(probe) => {
                        self.phase = Phase::Starting { until, prober: Prober::new(probe, now) };
                    }
                    None => self.become_ready(now, None),
                }
            }
            (Phase::Spawning { requested: true, .. }, ActionKind::Spawn, Err(())) => {
                self.fail(now, FailureCause::Spawn);
            }
            (
                Phase::Terminating { term: TermProgress::Requested, kill_at },
                ActionKind::Terminate,
                Ok(()),
            ) => {
                self.phase = Phase::Terminating { term: TermProgress::Sent, kill_at };
            }
            (
                Phase::Terminating { term: TermProgress::Requested, .. },
                ActionKind::Terminate,
                Err(()),
            ) => {
                self.kill(now);
            }
            (
                Phase::Killing { progress: KillProgress::Requested, .. },
                ActionKind::Kill,
                Ok(()),
            ) => self.handle_killed(now),
            (
                Phase::Killing { progress: KillProgress::Requested, give_up_at },
                ActionKind::Kill,
                Err(()),
            ) => {
                let progress = KillProgress::RetryAt(after(now, limits::KILL_RETRY));
                self.phase = Phase::Killing { progress, give_up_at };
            }
            (Phase::Ready { .. }, ActionKind::Promote | ActionKind::Demote, result) => {
                let promote_by = after(now, self.config.start_timeout);
                let effect = self.role.handle_action_result(action, result.is_ok(), promote_by);
                self.apply_role_effect(now, effect);
            }
            _ => {}
        }
    }

    pub(crate) fn handle_exited(&mut self, now: Now) {
        match self.phase {
            // The spawn was not confirmed yet, but a missed exit is worse than one restart too
            // many.
            Phase::Spawning { requested: true, .. }
            | Phase::Starting { .. }
            | Phase::Ready { .. } => {
                self.fail(now, FailureCause::Exited);
            }
            Phase::Terminating { .. } => self.kill(now),
            Phase::Down
            | Phase::Backoff { .. }
            | Phase::Held
            | Phase::Spawning { requested: false, .. }
            | Phase::Killing { .. } => {}
        }
    }

    /// Handles the result of a probe. Ignored unless the service is starting or ready.
    pub(crate) fn handle_probed(&mut self, now: Now, result: Probed) {
        let verdict = match &mut self.phase {
            Phase::Starting { prober, .. } => prober.handle_answer(now, result, RunPhase::Starting),
            Phase::Ready { prober: Some(prober), .. } => {
                prober.handle_answer(now, result, RunPhase::Ready)
            }
            _ => return,
        };
        self.apply_verdict(now, verdict);
    }

    /// Handles the result of an examination. Ignored unless the service is starting or ready.
    pub(crate) fn handle_examined(&mut self, now: Now, finding: Finding) {
        if let Phase::Starting { prober, .. } | Phase::Ready { prober: Some(prober), .. } =
            &mut self.phase
        {
            let verdict = prober.handle_examined(now, finding);
            self.apply_verdict(now, verdict);
        }
    }

    /// Why the service counts as busy. `None` if it does not, or is not ready.
    pub(crate) fn busy(&self) -> Option<Finding> {
        match &self.phase {
            Phase::Ready { prober, .. } => prober.as_ref()?.busy(),
            _ => None,
        }
    }

    /// Extends the deadlines of a start and of a promotion by `gap`.
    pub(crate) fn handle_stall(&mut self, gap: Now) {
        if let Phase::Spawning { until, .. } | Phase::Starting { until, .. } = &mut self.phase {
            *until = after(*until, gap);
        }
        if let Promotion::Promoting { until, .. } = &mut self.role {
            *until = after(*until, gap);
        }
    }

    /// Restarts the running timeout, because the service waits for its volume.
    pub(crate) fn extend_timeouts(&mut self, now: Now) {
        match &mut self.phase {
            Phase::Spawning { until, .. } => *until = after(now, self.config.start_timeout),
            Phase::Starting { until, prober } => {
                *until = after(now, self.config.start_timeout);
                prober.reset_start_time(now);
            }
            Phase::Ready { prober: Some(prober), .. } => prober.postpone(now),
            Phase::Terminating { kill_at, .. } if self.role == Promotion::Unpromoted => {
                *kill_at = after(now, self.config.stop_timeout);
            }
            Phase::Killing { give_up_at: Some(at), .. } => *at = after(now, limits::KILL_TIMEOUT),
            _ => {}
        }
    }

    pub(crate) fn handle_timer(&mut self, now: Now) {
        match &mut self.phase {
            Phase::Backoff { until } if *until <= now => self.spawn(now),
            Phase::Spawning { until, requested } if *until <= now => {
                if *requested {
                    self.fail(now, FailureCause::NotReady);
                } else {
                    // The caller never polled the spawn, so nothing has happened yet.
                    self.spawn(now);
                }
            }
            Phase::Starting { until, .. } if *until <= now => {
                self.fail(now, FailureCause::NotReady);
            }
            Phase::Ready { .. } if self.role.deadline().is_some_and(|until| until <= now) => {
                self.fail(now, FailureCause::Role);
            }
            Phase::Starting { prober, .. } => {
                let verdict = prober.handle_timer(now, RunPhase::Starting);
                self.apply_verdict(now, verdict);
            }
            Phase::Ready { prober: Some(prober), .. } => {
                let verdict = prober.handle_timer(now, RunPhase::Ready);
                self.apply_verdict(now, verdict);
            }
            Phase::Terminating { kill_at, .. } if *kill_at <= now => self.kill(now),
            Phase::Killing { progress, give_up_at } => {
                if matches!(progress, KillProgress::RetryAt(at) if *at <= now) {
                    *progress = KillProgress::Due;
                }
                if give_up_at.is_some_and(|at| at <= now) {
                    *give_up_at = None;
                    self.goal = Goal::Stop;
                    self.report(Event::StopFailed(self.index));
                }
            }
            _ => {}
        }
    }

    pub(crate) fn deadline(&self) -> Option<Now> {
        let role = self.role.deadline();
        match &self.phase {
            Phase::Down | Phase::Held => None,
            Phase::Ready { prober: None, .. } => role,
            Phase::Backoff { until } | Phase::Spawning { until, .. } => Some(*until),
            Phase::Starting { until, prober } => Some(prober.deadline().min(*until)),
            Phase::Ready { prober: Some(prober), .. } => {
                role.into_iter().chain([prober.deadline()]).min()
            }
            Phase::Terminating { kill_at, .. } => Some(*kill_at),
            Phase::Killing { progress: KillProgress::RetryAt(at), give_up_at } => {
                Some(give_up_at.map_or(*at, |give_up_at| give_up_at.min(*at)))
            }
            Phase::Killing { give_up_at, .. } => *give_up_at,
        }
    }

    /// Returns the next action that is due, and marks it as requested.
    pub(crate) fn take_action(&mut self) -> Option<Action> {
        if matches!(self.phase, Phase::Ready { .. })
            && let Some(action) = self.role.take_action(self.index)
        {
            return Some(action);
        }
        if core::mem::take(&mut self.reload) && matches!(self.phase, Phase::Ready { .. }) {
            return Some(Action::Reload(self.index));
        }
        match &mut self.phase {
            Phase::Spawning { requested: requested @ false, .. } => {
                *requested = true;
                let cause = match self.goal {
                    Goal::Start(reason) => Cause::Commanded(reason),
                    Goal::Recover | Goal::Restart | Goal::Stop | Goal::FailStart(_) => {
                        Cause::Recover
                    }
                };
                Some(Action::Spawn(self.index, cause))
            }
            Phase::Terminating { term: term @ TermProgress::Due, .. } => {
                *term = TermProgress::Requested;
                Some(Action::Terminate(self.index))
            }
            Phase::Killing { progress: progress @ KillProgress::Due, .. } => {
                *progress = KillProgress::Requested;
                Some(Action::Kill(self.index))
            }
            Phase::Starting { prober, .. } | Phase::Ready { prober: Some(prober), .. } => {
                match prober.take_symptom() {
                    Some(symptom) => Some(Action::Examine(self.index, symptom)),
                    None => prober.take_due().then_some(Action::Probe(self.index)),
                }
            }
            _ => None,
        }
    }

    /// Returns the next event: of the role first, then of the service, then of its load.
    pub(crate) fn take_event(&mut self) -> Option<Event> {
        self.role_event.take().or_else(|| self.event.take()).or_else(|| {
            let busy = self.busy();
            let was_busy = core::mem::replace(&mut self.reported_busy, busy.is_some());
            (was_busy != busy.is_some()).then_some(Event::Busy(self.index, busy))
        })
    }

    pub(crate) fn state(&self) -> State {
        match (&self.phase, self.goal) {
            (Phase::Down, _) => State::Stopped,
            (Phase::Ready { .. }, _) => State::Running,
            (Phase::Killing { give_up_at: None, .. }, _) => State::StopFailed,
            (_, Goal::Stop | Goal::FailStart(_)) => State::Stopping,
            (_, Goal::Start(_)) => State::Starting,
            (_, Goal::Recover) => State::Recovering,
            (_, Goal::Restart) => State::Restarting,
        }
    }

    /// Makes the service ready, or fails it, as the verdict of its probes requires.
    fn apply_verdict(&mut self, now: Now, verdict: Verdict) {
        match (self.phase, verdict) {
            (Phase::Starting { prober, .. }, Verdict::Healthy) => {
                self.become_ready(now, Some(prober));
            }
            // Failed probes do not count before the start timeout.
            (Phase::Ready { .. }, Verdict::Unhealthy) => self.fail(now, FailureCause::Probe),
            (Phase::Ready { .. }, Verdict::Overdue)
                if now >= self.kill_paused_until || self.busy().is_none() =>
            {
                self.kill_paused_until = after(now, limits::KILL_PAUSE);
                self.fail(now, FailureCause::Busy);
            }
            _ => {}
        }
    }

    /// Makes a spawn due, unless the service is held or parked.
    fn spawn(&mut self, now: Now) {
        let until = after(now, self.config.start_timeout);
        let waits = self.held || self.attendance == Attendance::Parked;
        self.phase = if waits { Phase::Held } else { Phase::Spawning { requested: false, until } };
    }

    fn terminate(&mut self, now: Now) {
        let timeout = after(now, self.config.stop_timeout);
        let kill_at = match self.role {
            // The end of the process answers the demotion, so the demotion's deadline still holds.
            Promotion::Demoting { until, .. } => until.min(timeout),
            _ => timeout,
        };
        self.phase = Phase::Terminating { term: TermProgress::Due, kill_at };
    }

    /// Enters the ready phase, and reports the event of the goal.
    fn become_ready(&mut self, now: Now, prober: Option<Prober>) {
        self.phase = Phase::Ready { since: now, prober };
        self.report(match self.goal {
            Goal::Restart => return,
            Goal::Recover => Event::Recovered(self.index),
            Goal::Start(_) | Goal::Stop | Goal::FailStart(_) => Event::Started(self.index),
        });
    }

    /// Handles a failure: kills this run, and then restarts the service or gives up its start.
    fn fail(&mut self, now: Now, why: FailureCause) {
        let uptime = match self.phase {
            Phase::Ready { since, .. } => Some(now.saturating_sub(since)),
            _ => None,
        };
        if let Some(uptime) = uptime {
            self.backoff.record_uptime(uptime);
            if uptime >= limits::PROVEN {
                self.attendance = Attendance::Nobody;
            }
        }
        if self.attendance != Attendance::Nobody && self.role == Promotion::Unpromoted {
            let was_starting = uptime.is_none() && matches!(self.goal, Goal::Start(_));
            self.report(Event::Parked { service: self.index, why, was_starting });
            self.attendance = Attendance::Parked;
            self.goal = Goal::Recover;
        } else if uptime.is_some() || matches!(self.goal, Goal::Recover | Goal::Restart) {
            self.goal = Goal::Recover;
            self.report(Event::Failed(self.index, why));
        } else {
            self.goal = Goal::FailStart(why);
        }
        self.kill(now);
    }

    fn kill(&mut self, now: Now) {
        let give_up_at = Some(after(now, limits::KILL_TIMEOUT));
        self.phase = Phase::Killing { progress: KillProgress::Due, give_up_at };
    }

    /// Handles a confirmed kill: no process is left, so the service goes on towards its goal.
    fn handle_killed(&mut self, now: Now) {
        if let Some(report) = self.role.handle_killed() {
            self.role_event = Some(report.to_event(self.index));
        }
        match self.goal {
            Goal::Stop => {
                self.phase = Phase::Down;
                self.report(Event::Stopped(self.index));
            }
            Goal::FailStart(why) => {
                self.goal = Goal::Stop;
                self.phase = Phase::Down;
                self.report(Event::StartFailed(self.index, why));
            }
            Goal::Start(_) | Goal::Restart => self.spawn(now),
            Goal::Recover => {
                let until = after(now, self.backoff.next());
                self.phase = Phase::Backoff { until };
            }
        }
    }

    fn report(&mut self, event: Event) {
        self.event = Some(event);
    }
}

fn after(now: Now, wait: Now) -> Now {
    now.saturating_add(wait)
}
