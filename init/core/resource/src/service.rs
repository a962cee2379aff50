//! Services: when to start, probe, restart, stop and kill them.
//!
//! Owns one state machine per service (`life`), the schedule of its probes (`probe`) and the
//! waits between its restarts (`backoff`). The supervisor returns each [`Action`] to carry out,
//! takes its result, and reports the state of the service as an [`Event`].
//!
//! One rule makes this safe: **a service is dead only when a [`Action::Kill`] of its whole cgroup
//! was confirmed.** A main process that exits may leave children behind, and a spawn that was
//! reported as failed may have happened. So every run of a service ends with a kill, and the next
//! spawn waits until that kill is confirmed.
//!
//! # The call contract
//!
//! - `now` never goes back. After every call of `start`, `stop` or `handle_*`, drain
//!   [`Supervisor::poll_action`] and [`Supervisor::poll_event`]; call [`Supervisor::handle_timer`]
//!   at [`Supervisor::poll_deadline`].
//! - Carry out the actions on one service in the order given. A kill also ends a hook that runs.
//!   Answer every action except probes, examinations and reloads by
//!   [`Supervisor::handle_action_result`]. Report an overdue answer as `Err` once, and drop it if
//!   it comes later.
//! - Report the exit of a main process before the confirmation of the kill that ends that run.
//! - Call [`Supervisor::handle_probed`] only for the newest probe of a service.
//!
//! The last command wins and gets exactly one answer: `Started`, `StartFailed` or `StopFailed` for
//! a start, `Stopped` or `StopFailed` for a stop. A command that a later one replaces gets no
//! answer. The same holds for the role: `Promoted` or `PromoteFailed` for a promotion, `Demoted`
//! for a demotion. If the instance cannot be killed, the service's `StopFailed` comes instead.

mod backoff;
mod config;
mod finding;
mod life;
pub mod limits;
mod probe;

use heapless::{Deque, Vec};

pub use config::{Config, Name, ProbeConfig, ServiceConfig};
pub use finding::{ProbeSymptom, ServiceDiagnosis};
pub use life::State;
pub use probe::ProbeOutcome;

use crate::Now;
use life::Service;

/// A service, by its position in [`Config::services`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServiceIndex(pub u8);

/// An action for the caller to carry out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Run the service in its own cgroup. Done when the exec succeeded.
    Spawn(ServiceIndex, SpawnCause),
    /// Send TERM to its main process.
    Terminate(ServiceIndex),
    /// Send KILL to its whole cgroup. Done when no process in it can run again, even if there
    /// never was one.
    Kill(ServiceIndex),
    /// Check whether it is healthy.
    Probe(ServiceIndex),
    /// Find out whether it is busy or has failed. Answered by [`Supervisor::handle_examined`].
    Examine(ServiceIndex, ProbeSymptom),
    /// Run the promotion hook of the instance, with this reason code. Done when the hook succeeded.
    Promote(ServiceIndex, u8),
    /// Run its demotion hook. Done when the hook succeeded.
    Demote(ServiceIndex),
    /// Send its reload signal. This action gets no answer.
    Reload(ServiceIndex),
}

/// Why a service is spawned. The service can read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpawnCause {
    /// [`Supervisor::start`] was called with this code.
    Commanded(u8),
    /// It is restarted in place, after a failure or on purpose.
    Recover,
}

/// The kind of [`Action`] that an answer belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActionKind {
    /// [`Action::Spawn`].
    Spawn,
    /// [`Action::Terminate`].
    Terminate,
    /// [`Action::Kill`].
    Kill,
    /// [`Action::Promote`].
    Promote,
    /// [`Action::Demote`].
    Demote,
}

/// A change in the state of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The start succeeded: it is ready.
    Started(ServiceIndex),
    /// It is down for certain.
    Stopped(ServiceIndex),
    /// The start failed, and the service is down for certain.
    StartFailed(ServiceIndex, FailureCause),
    /// The kill was not confirmed in [`limits::KILL_TIMEOUT`], so the service may still act. The
    /// kill is repeated. `Stopped` follows if it is ever confirmed.
    StopFailed(ServiceIndex),
    /// It was ready and failed, or its restart failed. It is restarted in place.
    Failed(ServiceIndex, FailureCause),
    /// It failed while it was [attended](Supervisor::set_attended), and stays down until that ends.
    Parked {
        /// The service.
        service: ServiceIndex,
        /// The failure.
        why: FailureCause,
        /// Whether the service was starting, so that this event is the result of the start.
        was_starting: bool,
    },
    /// It is ready again after `Failed` or `Parked`.
    Recovered(ServiceIndex),
    /// The instance is promoted.
    Promoted(ServiceIndex),
    /// The promotion failed, or there was no ready instance. No instance here is promoted.
    PromoteFailed(ServiceIndex),
    /// The instance is not promoted, for certain.
    Demoted(ServiceIndex),
    /// The promoted instance is dead. The restarted one is not promoted.
    RoleLost(ServiceIndex),
    /// It has become busy, or is no longer.
    Busy(ServiceIndex, Option<ServiceDiagnosis>),
}

/// Why a service failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureCause {
    /// The exec failed, or its result is unknown.
    Spawn,
    /// Its main process ended.
    Exited,
    /// It was not ready within its start timeout.
    NotReady,
    /// Its probe failed `fall` times in a row.
    Probe,
    /// It showed no sign of work for its `busy_timeout`.
    Busy,
    /// A hook that promotes or demotes it failed, or was too late.
    Role,
    /// It was killed, because its role had to end without a hook.
    Deposed,
}

/// Why a service cannot be restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartRefusal {
    /// It is not ready.
    NotRunning,
    /// The instance is promoted. Its restart would be a failure of the role.
    Promoted,
}

/// All services of one node.
#[derive(Clone, Debug)]
pub struct Supervisor {
    services: Vec<Service, { limits::SERVICES }>,
    events: Deque<Event, { limits::EVENTS }>,
}

impl Supervisor {
    /// All services are stopped at first. The seed spreads the waits between restarts.
    ///
    /// # Panics
    /// When a duration or threshold of the configuration is zero, or the largest backoff is smaller
    /// than the smallest: `kodo-config` refuses such a file.
    #[must_use]
    pub fn new(config: Config, seed: u64) -> Supervisor {
        let mut services = Vec::new();
        for (index, config) in (0_u8..).zip(config.services) {
            config.assert_valid();
            let fits = services.push(Service::new(ServiceIndex(index), config, seed));
            assert!(fits.is_ok(), "as many slots as the configuration has");
        }
        Supervisor { services, events: Deque::new() }
    }

    /// Changes the configuration. Services keep their index and their state. New ones come after
    /// them and are stopped.
    ///
    /// # Panics
    /// When the configuration has fewer services than before, or a [`Config::fault`].
    pub fn adopt(&mut self, now: Now, config: &Config, seed: u64) {
        let known = self.services.len();
        assert!(config.services.len() >= known, "services keep their index");
        for (index, config) in (0_u8..).zip(&config.services) {
            config.assert_valid();
            let service = ServiceIndex(index);
            if usize::from(index) < known {
                self.update_service(service, |service| service.adopt(now, config.clone()));
            } else {
                let fits = self.services.push(Service::new(service, config.clone(), seed));
                assert!(fits.is_ok(), "as many slots as the configuration has");
            }
        }
    }

    /// Changes the configuration of one service.
    ///
    /// # Panics
    /// As [`Supervisor::new`].
    pub fn configure(&mut self, now: Now, service: ServiceIndex, config: &ServiceConfig) {
        config.assert_valid();
        self.update_service(service, |service| service.adopt(now, config.clone()));
    }

    /// The configuration of a service.
    #[must_use]
    pub fn config(&self, service: ServiceIndex) -> &ServiceConfig {
        self.services[usize::from(service.0)].config()
    }

    /// Starts a service. [`SpawnCause::Commanded`] contains the `reason_code`.
    pub fn start(&mut self, now: Now, service: ServiceIndex, reason_code: u8) {
        self.update_service(service, |service| service.start(now, reason_code));
    }

    /// Stops a service: TERM, then KILL after its stop timeout. Works in every state, and is
    /// answered within [`ServiceConfig::stop_bound`].
    pub fn stop(&mut self, now: Now, service: ServiceIndex) {
        self.update_service(service, |service| service.stop(now));
    }

    /// Whether [`Supervisor::restart`] would do something.
    ///
    /// # Errors
    /// Why not.
    pub fn may_restart(&self, service: ServiceIndex) -> Result<(), RestartRefusal> {
        self.services[usize::from(service.0)].may_restart()
    }

    /// Stops a ready service as [`Supervisor::stop`] does, and starts it again. There is an event
    /// only if that start fails: `Failed`.
    ///
    /// # Errors
    /// Why nothing is done.
    pub fn restart(&mut self, now: Now, service: ServiceIndex) -> Result<(), RestartRefusal> {
        self.services[usize::from(service.0)].restart(now)
    }

    /// Begins a restart in any state, but spawns nothing until [`Supervisor::release`], not even
    /// for a start.
    pub fn hold(&mut self, now: Now, service: ServiceIndex) {
        self.update_service(service, |service| service.hold(now));
    }

    /// Ends a [`Supervisor::hold`].
    pub fn release(&mut self, now: Now, service: ServiceIndex) {
        self.update_service(service, |service| service.release(now));
    }

    /// Begins or ends an operator's repair. If the service is not ready at the beginning, its
    /// failures in that time are reported as [`Event::Parked`].
    pub fn set_attended(&mut self, now: Now, service: ServiceIndex, is_attended: bool) {
        self.update_service(service, |service| service.set_attended(now, is_attended));
    }

    /// Whether a service is held, and has no process for certain.
    #[must_use]
    pub fn is_held_down(&self, service: ServiceIndex) -> bool {
        self.services[usize::from(service.0)].is_held_down()
    }

    /// Promotes the running instance. `reason_code` is as for a start. Answered within
    /// [`ServiceConfig::start_bound`].
    pub fn promote(&mut self, now: Now, service: ServiceIndex, reason_code: u8) {
        self.update_service(service, |service| service.promote(now, reason_code));
    }

    /// Demotes the instance: by its hook, or `at_once` by killing it. Answered within
    /// [`ServiceConfig::stop_bound`].
    pub fn demote(&mut self, now: Now, service: ServiceIndex, at_once: bool) {
        self.update_service(service, |service| service.demote(now, at_once));
    }

    /// Whether a service has hooks for promotion and demotion.
    #[must_use]
    pub fn has_role_hooks(&self, service: ServiceIndex) -> bool {
        self.services[usize::from(service.0)].config().told
    }

    /// Sends a service its reload signal. False if it is not ready or has none.
    pub fn reload(&mut self, service: ServiceIndex) -> bool {
        self.services[usize::from(service.0)].reload()
    }

    /// Handles the result of an action.
    pub fn handle_action_result(
        &mut self,
        now: Now,
        service: ServiceIndex,
        action: ActionKind,
        result: Result<(), ()>,
    ) {
        self.update_service(service, |service| service.handle_action_result(now, action, result));
    }

    /// Handles the end of a service's main process, for any reason.
    pub fn handle_exited(&mut self, now: Now, service: ServiceIndex) {
        self.update_service(service, |service| service.handle_exited(now));
    }

    /// Handles the answer to the newest probe of a service.
    pub fn handle_probed(&mut self, now: Now, service: ServiceIndex, result: ProbeOutcome) {
        self.update_service(service, |service| service.handle_probed(now, result));
    }

    /// Handles the answer to [`Action::Examine`].
    pub fn handle_examined(&mut self, now: Now, service: ServiceIndex, finding: ServiceDiagnosis) {
        self.update_service(service, |service| service.handle_examined(now, finding));
    }

    /// Why a ready service counts as busy, if it does.
    #[must_use]
    pub fn busy(&self, service: ServiceIndex) -> Option<ServiceDiagnosis> {
        self.services[usize::from(service.0)].busy()
    }

    /// The caller did not run for `gap`, and could not check any service. That time does not count
    /// against a start or a promotion. Stops keep their deadlines, because other nodes rely on
    /// them.
    pub fn handle_stall(&mut self, gap: Now) {
        self.services.iter_mut().for_each(|service| service.handle_stall(gap));
    }

    /// Records that a service waits for its volume, so that it can neither answer nor stop.
    /// Its time limits and health checks begin again.
    pub fn extend_timeouts(&mut self, now: Now, service: ServiceIndex) {
        self.services[usize::from(service.0)].extend_timeouts(now);
    }

    /// Runs all timers. Early and repeated calls have no effect.
    pub fn handle_timer(&mut self, now: Now) {
        for service in &mut self.services {
            service.handle_timer(now);
            collect_events(&mut self.events, service);
        }
    }

    /// The next action to carry out.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.services.iter_mut().find_map(Service::take_action)
    }

    /// The next event, oldest first.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// When to call [`Supervisor::handle_timer`] next. Always later than its last run.
    #[must_use]
    pub fn poll_deadline(&self) -> Option<Now> {
        self.services.iter().filter_map(Service::deadline).min()
    }

    /// The state of a service.
    #[must_use]
    pub fn state(&self, service: ServiceIndex) -> State {
        self.services[usize::from(service.0)].state()
    }

    /// All services, in the order of the configuration.
    pub fn services(&self) -> impl Iterator<Item = (ServiceIndex, &ServiceConfig, State)> {
        (0_u8..)
            .zip(&self.services)
            .map(|(index, service)| (ServiceIndex(index), service.config(), service.state()))
    }

    /// Calls `run` on one service, and queues the events that result.
    fn update_service(&mut self, service: ServiceIndex, run: impl FnOnce(&mut Service)) {
        let service = &mut self.services[usize::from(service.0)];
        run(service);
        collect_events(&mut self.events, service);
    }
}

/// Moves a service's events to the queue. There is room: a call adds at most one event of a
/// service, one of its role and one of its load, and the caller has drained the earlier ones.
fn collect_events(events: &mut Deque<Event, { limits::EVENTS }>, service: &mut Service) {
    while let Some(event) = service.take_event() {
        let fits = events.push_back(event);
        assert!(fits.is_ok(), "events are drained after every call");
    }
}
