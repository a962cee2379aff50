//! The state machine of one service.
//!
//! The *phase* is the state of its processes. The *goal* is the state that it should reach, and the
//! event to report then. Commands change the goal, answers and time change the phase. Only a
//! confirmed kill leads back to `Down` or `Backoff` from a phase in which processes may exist: see
//! [`super`].

use super::backoff::Backoff;
use super::probe::{ProbeOutcome, Prober, Verdict};
use super::{
    Action, ActionKind, Event, FailureCause, RestartRefusal, ServiceConfig, ServiceDiagnosis,
    ServiceIndex, SpawnCause, limits,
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
enum ProcessPhase {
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
enum DesiredState {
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
enum RepairActivity {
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
    phase: ProcessPhase,
    goal: DesiredState,
    /// Role of the running instance.
    role: Promotion,
    /// Whether the reload signal is due.
    reload: bool,
    /// Whether spawns wait for [`Service::release`].
    held: bool,
    attendance: RepairActivity,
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
            phase: ProcessPhase::Down,
            goal: DesiredState::Stop,
            role: Promotion::default(),
            reload: false,
            held: false,
            attendance: RepairActivity::Nobody,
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
            (ProcessPhase::Starting { prober, .. }, Some(probe))
            | (ProcessPhase::Ready { prober: Some(prober), .. }, Some(probe)) => {
                prober.adopt(probe);
            }
            (ProcessPhase::Ready { prober, .. }, probe) => {
                *prober = probe.map(|probe| Prober::new(probe, now));
            }
            // Without a probe, a successful exec is all that it needs to be ready.
            (ProcessPhase::Starting { .. }, None) => self.become_ready(now, None),
            _ => {}
        }
    }

    pub(crate) fn start(&mut self, now: Now, reason: u8) {
        self.backoff.reset();
        if self.attendance == RepairActivity::Parked {
            self.attendance = RepairActivity::Attended;
        }
        match self.phase {
            ProcessPhase::Down | ProcessPhase::Backoff { .. } | ProcessPhase::Held => {
                self.goal = DesiredState::Start(reason);
                self.spawn(now);
            }
            ProcessPhase::Ready { .. } => self.report(Event::Started(self.index)),
            ProcessPhase::Killing { progress, give_up_at: None } => {
                self.goal = DesiredState::Start(reason);
                self.phase = ProcessPhase::Killing {
                    progress,
                    give_up_at: Some(after(now, limits::KILL_TIMEOUT)),
                };
            }
            ProcessPhase::Spawning { .. }
            | ProcessPhase::Starting { .. }
            | ProcessPhase::Terminating { .. }
            | ProcessPhase::Killing { .. } => self.goal = DesiredState::Start(reason),
        }
    }

    pub(crate) fn stop(&mut self, now: Now) {
        self.goal = DesiredState::Stop;
        match self.phase {
            ProcessPhase::Down
            | ProcessPhase::Backoff { .. }
            | ProcessPhase::Held
            | ProcessPhase::Spawning { requested: false, .. } => {
                self.phase = ProcessPhase::Down;
                self.report(Event::Stopped(self.index));
            }
            // It is not known yet whether there is a process that could get a TERM.
            ProcessPhase::Spawning { requested: true, .. } => self.kill(now),
            ProcessPhase::Starting { .. } | ProcessPhase::Ready { .. } => self.terminate(now),
            ProcessPhase::Killing { progress, give_up_at: None } => {
                self.phase = ProcessPhase::Killing {
                    progress,
                    give_up_at: Some(after(now, limits::KILL_TIMEOUT)),
                };
            }
            ProcessPhase::Terminating { .. } | ProcessPhase::Killing { .. } => {}
        }
    }

    /// Ends the present run, and delays the next one. A start that is under way keeps its goal.
    pub(crate) fn hold(&mut self, now: Now) {
        self.held = true;
        match self.phase {
            ProcessPhase::Ready { .. } => {
                self.goal = DesiredState::Restart;
                self.terminate(now);
            }
            ProcessPhase::Starting { .. } => self.terminate(now),
            ProcessPhase::Spawning { requested: true, .. } => self.kill(now),
            ProcessPhase::Spawning { requested: false, .. } | ProcessPhase::Backoff { .. } => {
                self.phase = ProcessPhase::Held;
            }
            ProcessPhase::Down
            | ProcessPhase::Held
            | ProcessPhase::Terminating { .. }
            | ProcessPhase::Killing { .. } => {}
        }
    }

    pub(crate) fn release(&mut self, now: Now) {
        self.held = false;
        if matches!(self.phase, ProcessPhase::Held) {
            self.spawn(now);
        }
    }

    pub(crate) fn set_attended(&mut self, now: Now, is_attended: bool) {
        if !is_attended {
            self.attendance = RepairActivity::Nobody;
            if matches!(self.phase, ProcessPhase::Held) {
                self.spawn(now);
            }
        } else if self.attendance == RepairActivity::Nobody && self.state() != State::Running {
            self.attendance = RepairActivity::Attended;
        }
    }

    pub(crate) fn is_held_down(&self) -> bool {
        self.held && matches!(self.phase, ProcessPhase::Down | ProcessPhase::Held)
    }

    pub(crate) fn may_restart(&self) -> Result<(), RestartRefusal> {
        match self.phase {
            ProcessPhase::Ready { .. } if self.role != Promotion::Unpromoted => {
                Err(RestartRefusal::Promoted)
            }
            ProcessPhase::Ready { .. } => Ok(()),
            _ => Err(RestartRefusal::NotRunning),
        }
    }

    pub(crate) fn restart(&mut self, now: Now) -> Result<(), RestartRefusal> {
        self.may_restart()?;
        self.goal = DesiredState::Restart;
        self.terminate(now);
        Ok(())
    }

    pub(crate) fn promote(&mut self, now: Now, reason: u8) {
        let until = after(now, self.config.start_timeout);
        let ready = matches!(self.phase, ProcessPhase::Ready { .. });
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
            (RoleEffect::Kill, ProcessPhase::Ready { .. }) => self.fail(now, FailureCause::Deposed),
            _ => self.apply_role_effect(now, effect),
        }
        if let ProcessPhase::Killing { give_up_at, .. } = &mut self.phase {
            // a failed kill was already reported: this command gets its own answer
            give_up_at.get_or_insert(after(now, limits::KILL_TIMEOUT));
        }
    }

    /// Makes the reload signal due. Returns false if the service is not ready or has no such
    /// signal.
    pub(crate) fn reload(&mut self) -> bool {
        self.reload = self.config.reloads && matches!(self.phase, ProcessPhase::Ready { .. });
        self.reload
    }

    /// Does what the role needs. An instance that is ending anyway is killed without more time for
    /// its TERM.
    fn apply_role_effect(&mut self, now: Now, effect: RoleEffect) {
        match (effect, self.phase) {
            (RoleEffect::Report(report), _) => self.role_event = Some(report.to_event(self.index)),
            (RoleEffect::Kill, ProcessPhase::Ready { .. }) => self.fail(now, FailureCause::Role),
            (RoleEffect::Kill, ProcessPhase::Terminating { .. }) => self.kill(now),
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
            (ProcessPhase::Spawning { requested: true, until }, ActionKind::Spawn, Ok(())) => {
                match self.config.probe {
                    Some(probe) => {
                        self.phase =
                            ProcessPhase::Starting { until, prober: Prober::new(probe, now) };
                    }
                    None => self.become_ready(now, None),
                }
            }
            (ProcessPhase::Spawning { requested: true, .. }, ActionKind::Spawn, Err(())) => {
                self.fail(now, FailureCause::Spawn);
            }
            (
                ProcessPhase::Terminating { term: TermProgress::Requested, kill_at },
                ActionKind::Terminate,
                Ok(()),
            ) => {
                self.phase = ProcessPhase::Terminating { term: TermProgress::Sent, kill_at };
            }
            (
                ProcessPhase::Terminating { term: TermProgress::Requested, .. },
                ActionKind::Terminate,
                Err(()),
            ) => {
                self.kill(now);
            }
            (
                ProcessPhase::Killing { progress: KillProgress::Requested, .. },
                ActionKind::Kill,
                Ok(()),
            ) => self.handle_killed(now),
            (
                ProcessPhase::Killing { progress: KillProgress::Requested, give_up_at },
                ActionKind::Kill,
                Err(()),
            ) => {
                let progress = KillProgress::RetryAt(after(now, limits::KILL_RETRY));
                self.phase = ProcessPhase::Killing { progress, give_up_at };
            }
            (ProcessPhase::Ready { .. }, ActionKind::Promote | ActionKind::Demote, result) => {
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
            ProcessPhase::Spawning { requested: true, .. }
            | ProcessPhase::Starting { .. }
            | ProcessPhase::Ready { .. } => {
                self.fail(now, FailureCause::Exited);
            }
            ProcessPhase::Terminating { .. } => self.kill(now),
            ProcessPhase::Down
            | ProcessPhase::Backoff { .. }
            | ProcessPhase::Held
            | ProcessPhase::Spawning { requested: false, .. }
            | ProcessPhase::Killing { .. } => {}
        }
    }

    /// Handles the result of a probe. Ignored unless the service is starting or ready.
    pub(crate) fn handle_probed(&mut self, now: Now, result: ProbeOutcome) {
        let verdict = match &mut self.phase {
            ProcessPhase::Starting { prober, .. } => {
                prober.handle_answer(now, result, RunPhase::Starting)
            }
            ProcessPhase::Ready { prober: Some(prober), .. } => {
                prober.handle_answer(now, result, RunPhase::Ready)
            }
            _ => return,
        };
        self.apply_verdict(now, verdict);
    }

    /// Handles the result of an examination. Ignored unless the service is starting or ready.
    pub(crate) fn handle_examined(&mut self, now: Now, finding: ServiceDiagnosis) {
        if let ProcessPhase::Starting { prober, .. }
        | ProcessPhase::Ready { prober: Some(prober), .. } = &mut self.phase
        {
            let verdict = prober.handle_examined(now, finding);
            self.apply_verdict(now, verdict);
        }
    }

    /// Why the service counts as busy. `None` if it does not, or is not ready.
    pub(crate) fn busy(&self) -> Option<ServiceDiagnosis> {
        match &self.phase {
            ProcessPhase::Ready { prober, .. } => prober.as_ref()?.busy(),
            _ => None,
        }
    }

    /// Extends the deadlines of a start and of a promotion by `gap`.
    pub(crate) fn handle_stall(&mut self, gap: Now) {
        if let ProcessPhase::Spawning { until, .. } | ProcessPhase::Starting { until, .. } =
            &mut self.phase
        {
            *until = after(*until, gap);
        }
        if let Promotion::Promoting { until, .. } = &mut self.role {
            *until = after(*until, gap);
        }
    }

    /// Restarts the running timeout, because the service waits for its volume.
    pub(crate) fn extend_timeouts(&mut self, now: Now) {
        match &mut self.phase {
            ProcessPhase::Spawning { until, .. } => *until = after(now, self.config.start_timeout),
            ProcessPhase::Starting { until, prober } => {
                *until = after(now, self.config.start_timeout);
                prober.reset_start_time(now);
            }
            ProcessPhase::Ready { prober: Some(prober), .. } => prober.postpone(now),
            ProcessPhase::Terminating { kill_at, .. } if self.role == Promotion::Unpromoted => {
                *kill_at = after(now, self.config.stop_timeout);
            }
            ProcessPhase::Killing { give_up_at: Some(at), .. } => {
                *at = after(now, limits::KILL_TIMEOUT);
            }
            _ => {}
        }
    }

    pub(crate) fn handle_timer(&mut self, now: Now) {
        match &mut self.phase {
            ProcessPhase::Backoff { until } if *until <= now => self.spawn(now),
            ProcessPhase::Spawning { until, requested } if *until <= now => {
                if *requested {
                    self.fail(now, FailureCause::NotReady);
                } else {
                    // The caller never polled the spawn, so nothing has happened yet.
                    self.spawn(now);
                }
            }
            ProcessPhase::Starting { until, .. } if *until <= now => {
                self.fail(now, FailureCause::NotReady);
            }
            ProcessPhase::Ready { .. }
                if self.role.deadline().is_some_and(|until| until <= now) =>
            {
                self.fail(now, FailureCause::Role);
            }
            ProcessPhase::Starting { prober, .. } => {
                let verdict = prober.handle_timer(now, RunPhase::Starting);
                self.apply_verdict(now, verdict);
            }
            ProcessPhase::Ready { prober: Some(prober), .. } => {
                let verdict = prober.handle_timer(now, RunPhase::Ready);
                self.apply_verdict(now, verdict);
            }
            ProcessPhase::Terminating { kill_at, .. } if *kill_at <= now => self.kill(now),
            ProcessPhase::Killing { progress, give_up_at } => {
                if matches!(progress, KillProgress::RetryAt(at) if *at <= now) {
                    *progress = KillProgress::Due;
                }
                if give_up_at.is_some_and(|at| at <= now) {
                    *give_up_at = None;
                    self.goal = DesiredState::Stop;
                    self.report(Event::StopFailed(self.index));
                }
            }
            _ => {}
        }
    }

    pub(crate) fn deadline(&self) -> Option<Now> {
        let role = self.role.deadline();
        match &self.phase {
            ProcessPhase::Down | ProcessPhase::Held => None,
            ProcessPhase::Ready { prober: None, .. } => role,
            ProcessPhase::Backoff { until } | ProcessPhase::Spawning { until, .. } => Some(*until),
            ProcessPhase::Starting { until, prober } => Some(prober.deadline().min(*until)),
            ProcessPhase::Ready { prober: Some(prober), .. } => {
                role.into_iter().chain([prober.deadline()]).min()
            }
            ProcessPhase::Terminating { kill_at, .. } => Some(*kill_at),
            ProcessPhase::Killing { progress: KillProgress::RetryAt(at), give_up_at } => {
                Some(give_up_at.map_or(*at, |give_up_at| give_up_at.min(*at)))
            }
            ProcessPhase::Killing { give_up_at, .. } => *give_up_at,
        }
    }

    /// Returns the next action that is due, and marks it as requested.
    pub(crate) fn take_action(&mut self) -> Option<Action> {
        if matches!(self.phase, ProcessPhase::Ready { .. })
            && let Some(action) = self.role.take_action(self.index)
        {
            return Some(action);
        }
        if core::mem::take(&mut self.reload) && matches!(self.phase, ProcessPhase::Ready { .. }) {
            return Some(Action::Reload(self.index));
        }
        match &mut self.phase {
            ProcessPhase::Spawning { requested: requested @ false, .. } => {
                *requested = true;
                let cause = match self.goal {
                    DesiredState::Start(reason) => SpawnCause::Commanded(reason),
                    DesiredState::Recover
                    | DesiredState::Restart
                    | DesiredState::Stop
                    | DesiredState::FailStart(_) => SpawnCause::Recover,
                };
                Some(Action::Spawn(self.index, cause))
            }
            ProcessPhase::Terminating { term: term @ TermProgress::Due, .. } => {
                *term = TermProgress::Requested;
                Some(Action::Terminate(self.index))
            }
            ProcessPhase::Killing { progress: progress @ KillProgress::Due, .. } => {
                *progress = KillProgress::Requested;
                Some(Action::Kill(self.index))
            }
            ProcessPhase::Starting { prober, .. }
            | ProcessPhase::Ready { prober: Some(prober), .. } => match prober.take_symptom() {
                Some(symptom) => Some(Action::Examine(self.index, symptom)),
                None => prober.take_due().then_some(Action::Probe(self.index)),
            },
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
            (ProcessPhase::Down, _) => State::Stopped,
            (ProcessPhase::Ready { .. }, _) => State::Running,
            (ProcessPhase::Killing { give_up_at: None, .. }, _) => State::StopFailed,
            (_, DesiredState::Stop | DesiredState::FailStart(_)) => State::Stopping,
            (_, DesiredState::Start(_)) => State::Starting,
            (_, DesiredState::Recover) => State::Recovering,
            (_, DesiredState::Restart) => State::Restarting,
        }
    }

    /// Makes the service ready, or fails it, as the verdict of its probes requires.
    fn apply_verdict(&mut self, now: Now, verdict: Verdict) {
        match (self.phase, verdict) {
            (ProcessPhase::Starting { prober, .. }, Verdict::Healthy) => {
                self.become_ready(now, Some(prober));
            }
            // Failed probes do not count before the start timeout.
            (ProcessPhase::Ready { .. }, Verdict::Unhealthy) => self.fail(now, FailureCause::Probe),
            (ProcessPhase::Ready { .. }, Verdict::Overdue)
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
        let waits = self.held || self.attendance == RepairActivity::Parked;
        self.phase = if waits {
            ProcessPhase::Held
        } else {
            ProcessPhase::Spawning { requested: false, until }
        };
    }

    fn terminate(&mut self, now: Now) {
        let timeout = after(now, self.config.stop_timeout);
        let kill_at = match self.role {
            // The end of the process answers the demotion, so the demotion's deadline still holds.
            Promotion::Demoting { until, .. } => until.min(timeout),
            _ => timeout,
        };
        self.phase = ProcessPhase::Terminating { term: TermProgress::Due, kill_at };
    }

    /// Enters the ready phase, and reports the event of the goal.
    fn become_ready(&mut self, now: Now, prober: Option<Prober>) {
        self.phase = ProcessPhase::Ready { since: now, prober };
        self.report(match self.goal {
            DesiredState::Restart => return,
            DesiredState::Recover => Event::Recovered(self.index),
            DesiredState::Start(_) | DesiredState::Stop | DesiredState::FailStart(_) => {
                Event::Started(self.index)
            }
        });
    }

    /// Handles a failure: kills this run, and then restarts the service or gives up its start.
    fn fail(&mut self, now: Now, why: FailureCause) {
        let uptime = match self.phase {
            ProcessPhase::Ready { since, .. } => Some(now.saturating_sub(since)),
            _ => None,
        };
        if let Some(uptime) = uptime {
            self.backoff.record_uptime(uptime);
            if uptime >= limits::PROVEN {
                self.attendance = RepairActivity::Nobody;
            }
        }
        if self.attendance != RepairActivity::Nobody && self.role == Promotion::Unpromoted {
            let was_starting = uptime.is_none() && matches!(self.goal, DesiredState::Start(_));
            self.report(Event::Parked { service: self.index, why, was_starting });
            self.attendance = RepairActivity::Parked;
            self.goal = DesiredState::Recover;
        } else if uptime.is_some()
            || matches!(self.goal, DesiredState::Recover | DesiredState::Restart)
        {
            self.goal = DesiredState::Recover;
            self.report(Event::Failed(self.index, why));
        } else {
            self.goal = DesiredState::FailStart(why);
        }
        self.kill(now);
    }

    fn kill(&mut self, now: Now) {
        let give_up_at = Some(after(now, limits::KILL_TIMEOUT));
        self.phase = ProcessPhase::Killing { progress: KillProgress::Due, give_up_at };
    }

    /// Handles a confirmed kill: no process is left, so the service goes on towards its goal.
    fn handle_killed(&mut self, now: Now) {
        if let Some(report) = self.role.handle_killed() {
            self.role_event = Some(report.to_event(self.index));
        }
        match self.goal {
            DesiredState::Stop => {
                self.phase = ProcessPhase::Down;
                self.report(Event::Stopped(self.index));
            }
            DesiredState::FailStart(why) => {
                self.goal = DesiredState::Stop;
                self.phase = ProcessPhase::Down;
                self.report(Event::StartFailed(self.index, why));
            }
            DesiredState::Start(_) | DesiredState::Restart => self.spawn(now),
            DesiredState::Recover => {
                let until = after(now, self.backoff.next());
                self.phase = ProcessPhase::Backoff { until };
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
