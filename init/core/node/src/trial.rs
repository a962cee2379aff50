//! The trial of a change, before it becomes active: of a service's files, of new versions, of BGP
//! peers and of a packet filter.
//!
//! Each attempt goes through the same phases, and skips those that its subject lacks:
//!
//! ```text
//! Checking -> Queued -> Applying -> Restarting -> Watching -> passed
//! ```
//!
//! **One rule for rollback:** all that a trial has changed on this node is undone together, unless
//! the change becomes active first. That happens when an attempt fails, when a service fails after
//! it has passed, when the operator cancels, and when the operator is silent for [`SILENCE`].
//!
//! A process that has seen the change is *exposed*. Its failure is hidden from the engine, so a
//! trial causes no failover. That ends only when the service works without the change again.

pub(crate) mod messages;

use core::mem;

use heapless::Deque;
use kodo_engine::{GroupId, Now};
use kodo_resource::service::{Config, ServiceConfig, ServiceIndex, State};

use crate::config::ResourceTarget;
use crate::fact::LogClass;
use crate::failure::ServiceFailure;
use crate::ids::{ServiceId, Token};
use crate::io::{Output, ProbeError};
use crate::node::Node;
use crate::service_set::ServiceSet;
pub use crate::trial::messages::{
    CheckResult, DeliveryMethod, HealthCaveat, TrialEvidence, TrialFault, TrialInput, TrialSubject,
    TrialTask,
};

/// A trial ends when its operator has sent no request for this long.
pub const SILENCE: Now = Now::from_secs(60);
/// The time in which new BGP sessions must come up.
pub const PEERS: Now = Now::from_secs(20);
/// The time in which the operator must reach the node under a new packet filter.
pub const FILTER: Now = Now::from_secs(6);
/// A service must run for this long, and then pass a health check.
const SERVICE_SETTLE_TIME: Now = Now::from_secs(5);
/// A changed BGP session may still show as established for this long.
const PEERS_SETTLE_TIME: Now = Now::from_secs(1);
/// The limit for a helper's answer, and for a service to take its reload signal.
const ANSWER_TIMEOUT: Now = Now::from_secs(60);
/// The health checks that a service gets to pass one.
const MAX_HEALTH_CHECKS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Checking(Token),
    /// Earlier restarts end first. New files also wait for a good health check with the old ones:
    /// otherwise files that repair a service would be blamed for its failure.
    Queued,
    Applying(Token),
    Restarting,
    Watching {
        from: Now,
    },
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    subject: TrialSubject,
    phase: Phase,
    /// The limit of the phase.
    until: Now,
    evidence: TrialEvidence,
}

/// The trial on this node.
#[derive(Debug, Default)]
pub(crate) struct Trial {
    /// By [`TrialSubject::attempt_index`].
    attempts: [Option<Attempt>; 3],
    /// When the operator counts as gone. `None` if there is nothing to undo.
    ends_at: Option<Now>,
    /// The [`TrialTask::Undo`] without an answer, and its limit.
    undoing: Option<(Token, Now)>,
    exposed: ServiceSet,
    /// The exposed services that have started with the change, so that only a restart takes it
    /// away.
    started: ServiceSet,
    /// The services of the present attempt, and those of them that have yet to pass a health check.
    watched: ServiceSet,
    unproven: ServiceSet,
    /// The services that were watched when the rollback began. Until it ends, they start with the
    /// change.
    withdrawn: ServiceSet,
    /// The latest [`HealthCaveat`], and the routes without a server before the attempt.
    caveat: HealthCaveat,
    unserved: u32,
    tasks: Deque<TrialTask, 8>,
}

/// The position of the services' attempt.
const SERVICE_ATTEMPT: usize = 0;

impl TrialSubject {
    /// The position of this subject's attempt in `Trial::attempts`.
    fn attempt_index(self) -> usize {
        match self {
            TrialSubject::Service(..) => SERVICE_ATTEMPT,
            TrialSubject::Peers => 1,
            TrialSubject::Filter => 2,
        }
    }
}

impl Trial {
    /// Whether a failure of this service must not reach the engine.
    pub(crate) fn hides_failure_of(&self, service: ServiceIndex) -> bool {
        self.exposed.contains(service)
    }

    /// Whether the services that have restarted are still being judged.
    pub(crate) fn is_judging(&self) -> bool {
        !self.watched.is_empty()
    }

    /// Whether a start may still get the files of a trial that has ended.
    pub(crate) fn is_undoing(&self) -> bool {
        self.undoing.is_some()
    }

    /// Whether a start gets nothing of a change.
    fn is_undone(&self) -> bool {
        self.ends_at.is_none() && self.undoing.is_none()
    }

    /// Records whether a service that is spawned now gets the change.
    pub(crate) fn handle_spawn(&mut self, service: ServiceIndex) {
        if self.is_undone() {
            self.exposed.remove(service);
            self.started.remove(service);
        } else if [self.exposed, self.watched, self.withdrawn]
            .iter()
            .any(|set| set.contains(service))
        {
            self.exposed.insert(service);
            self.started.insert(service);
        }
    }

    pub(crate) fn deadline(&self, now: Now) -> Option<Now> {
        let times = self.attempts.iter().flatten().map(|attempt| match attempt.phase {
            Phase::Watching { from } if now < from => from,
            _ => attempt.until,
        });
        times.chain(self.ends_at).chain(self.undoing.map(|(_, until)| until)).min()
    }

    pub(crate) fn poll(&mut self) -> Option<Output> {
        self.tasks.pop_front().map(Output::Trial)
    }

    fn queue_task(&mut self, task: TrialTask) {
        assert!(self.tasks.push_back(task).is_ok(), "tasks are drained after every input");
    }
}

/// Whether the subject of a trial was put into effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    Applied,
    Untouched,
}

impl Node {
    /// Whether this service is the subject of an attempt.
    #[must_use]
    pub fn is_on_trial(&self, service: ServiceId) -> bool {
        let subject = self.trial.attempts[SERVICE_ATTEMPT].map(|attempt| attempt.subject);
        matches!(subject, Some(TrialSubject::Service(tried, ..)) if tried == service)
    }

    pub(crate) fn handle_trial(&mut self, input: TrialInput<'_>) {
        match input {
            TrialInput::Try(subject) => self.begin_attempt(subject),
            TrialInput::Reminder => {
                self.trial.ends_at = self.trial.ends_at.map(|_| self.now + SILENCE);
            }
            TrialInput::Cancel => self.roll_back(None),
            TrialInput::Activated => {
                self.trial = Trial::default();
                self.supervisor.adopt(self.now, &self.config.supervisor, 0);
            }
            TrialInput::Done(token, _)
                if self.trial.undoing.is_some_and(|(own, _)| own == token) =>
            {
                self.end_undo();
            }
            TrialInput::Checked(token, check) => self.handle_checked(token, check),
            TrialInput::Done(token, is_done) => self.handle_applied(token, is_done, &[]),
            TrialInput::Versions(token, versions) => self.handle_applied(token, true, versions),
            TrialInput::Peers(evidence) => {
                if let Some(attempt) = &mut self.trial.attempts[TrialSubject::Peers.attempt_index()]
                {
                    attempt.evidence = evidence;
                }
            }
            TrialInput::Caveat(caveat) => self.trial.caveat = caveat,
            TrialInput::SignalIgnored(id) if self.trial.watched.contains(ServiceIndex(id.0)) => {
                self.fail_service_attempt(TrialFault::SignalIgnored);
            }
            TrialInput::SignalIgnored(_) => {}
        }
    }

    /// Handles the failure of an exposed service.
    pub(crate) fn fail_trial(&mut self, service: ServiceId, failure: ServiceFailure) {
        let subject = TrialSubject::Service(service, DeliveryMethod::Untouched);
        self.roll_back(Some((subject, TrialFault::Failed(service, failure))));
    }

    /// Fails the attempt that waits for the present restart, because its group is unmanaged.
    pub(crate) fn fail_restart_on_trial(&mut self) {
        if self.subject_in(Phase::Restarting).is_some() {
            self.fail_service_attempt(TrialFault::Unmanaged);
        }
    }

    /// Takes the result of a health check as evidence.
    pub(crate) fn handle_trial_health_check(
        &mut self,
        service: ServiceId,
        result: Result<(), ProbeError>,
    ) {
        let index = ServiceIndex(service.0);
        let caveat = mem::take(&mut self.trial.caveat);
        if self.supervisor.state(index) != State::Running {
            return;
        }
        let is_good = result.is_ok() && !caveat.is_early;
        if is_good && self.trial.is_undone() && !self.trial.started.contains(index) {
            self.trial.exposed.remove(index);
        }
        let Some(Attempt { subject: subject @ TrialSubject::Service(tried, run), phase, .. }) =
            self.trial.attempts[SERVICE_ATTEMPT]
        else {
            return;
        };
        if phase == Phase::Queued
            && run == DeliveryMethod::Reload
            && tried == service
            && !caveat.is_early
        {
            self.trial.unserved = caveat.unserved;
            return match result {
                _ if self.trial.is_undoing() => {}
                Ok(()) => self.apply(subject),
                Err(_) => self.pass_attempt(subject, Effect::Untouched),
            };
        }
        if !self.trial.watched.contains(index) || !self.trial.exposed.contains(index) {
            return;
        }
        match result {
            // A new process may be busy, and then its supervisor decides.
            Err(error) if run != DeliveryMethod::Reload && error.overload_symptom().is_some() => {}
            Err(error) => self.fail_service_attempt(TrialFault::Unhealthy(service, error)),
            Ok(()) if run == DeliveryMethod::Reload && caveat.unserved > self.trial.unserved => {
                self.fail_service_attempt(TrialFault::Unserved);
            }
            Ok(()) => {
                if is_good && matches!(phase, Phase::Watching { from } if self.now >= from) {
                    self.trial.unproven.remove(index);
                }
            }
        }
    }

    /// Takes one step that is due. Returns whether there was one.
    pub(crate) fn advance_trial(&mut self) -> bool {
        if self.trial.undoing.is_some_and(|(_, until)| self.now >= until) {
            self.end_undo();
        } else if self.trial.ends_at.is_some_and(|at| self.now >= at) {
            if !self.trial.exposed.is_empty() {
                let text =
                    format_args!("`kodo apply` has been silent for a minute: its trial ends");
                self.log.write(self.now, LogClass::WARN, text);
            }
            self.roll_back(None);
        } else {
            let mut attempts = self.trial.attempts.into_iter().flatten();
            return attempts.any(|attempt| self.advance_attempt(attempt));
        }
        true
    }

    /// Moves an attempt on if its phase is over. Returns whether it did.
    fn advance_attempt(&mut self, Attempt { subject, phase, until, evidence }: Attempt) -> bool {
        let is_late = self.now >= until;
        let is_service_attempt = subject.attempt_index() == SERVICE_ATTEMPT;
        let has_left = |service| self.supervisor.state(service) == State::Stopped;
        let is_good = match subject {
            TrialSubject::Service(..) => self.trial.unproven.is_empty(),
            TrialSubject::Peers | TrialSubject::Filter => evidence == TrialEvidence::Good,
        };
        match phase {
            _ if is_service_attempt && self.trial.watched.iter().any(has_left) => {
                self.fail_service_attempt(TrialFault::Interrupted);
            }
            Phase::Queued => return self.leave_queue(subject),
            Phase::Restarting if self.are_services_restarted() => self.begin_watching(subject),
            Phase::Watching { from } if self.now >= from && is_good => {
                self.pass_attempt(subject, Effect::Applied);
            }
            Phase::Watching { .. } if is_late && evidence == TrialEvidence::Tolerable => {
                self.pass_attempt(subject, Effect::Applied);
            }
            _ if is_late => self.roll_back(Some((subject, TrialFault::Overdue))),
            _ => return false,
        }
        true
    }

    fn begin_attempt(&mut self, subject: TrialSubject) {
        self.trial.ends_at = Some(self.now + SILENCE);
        match subject {
            TrialSubject::Service(service, _) => {
                let token = self.requests.next_token();
                // The command's own timeout limits it.
                self.enter_phase(subject, Phase::Checking(token), Now::MAX);
                self.trial.queue_task(TrialTask::Check(token, service));
            }
            TrialSubject::Peers | TrialSubject::Filter => self.apply(subject),
        }
    }

    /// Puts the subject's attempt into a phase that may last for `limit`.
    fn enter_phase(&mut self, subject: TrialSubject, phase: Phase, limit: Now) {
        // Only the operator can tell whether a filter lets it in.
        let evidence = if subject == TrialSubject::Filter {
            TrialEvidence::Tolerable
        } else {
            TrialEvidence::Worse
        };
        let until = self.now.saturating_add(limit);
        self.trial.attempts[subject.attempt_index()] =
            Some(Attempt { subject, phase, until, evidence });
    }

    /// Decides whether and when a service can be tried while it runs.
    fn leave_queue(&mut self, subject: TrialSubject) -> bool {
        let TrialSubject::Service(service, run) = subject else { return false };
        let runs = |service| self.supervisor.state(service) == State::Running;
        match (self.group_of_service(service), run) {
            (None, _) | (_, DeliveryMethod::Untouched) => {
                self.pass_attempt(subject, Effect::Untouched);
            }
            (Some(group), _) if self.is_restart_blocked(group) || self.trial.is_undoing() => {
                return false;
            }
            (_, DeliveryMethod::Reload) if runs(ServiceIndex(service.0)) => return false,
            (Some(group), DeliveryMethod::Version { restarts: true })
                if !self.is_managed(group) =>
            {
                self.fail_service_attempt(TrialFault::Unmanaged);
            }
            (Some(group), DeliveryMethod::Version { .. }) if self.services_of(group).all(runs) => {
                self.apply(subject);
            }
            _ => self.pass_attempt(subject, Effect::Untouched),
        }
        true
    }

    /// Asks PID 1 to put the subject into effect.
    fn apply(&mut self, subject: TrialSubject) {
        if let TrialSubject::Service(service, DeliveryMethod::Reload) = subject {
            self.trial.exposed.insert(ServiceIndex(service.0));
        }
        let token = self.requests.next_token();
        self.enter_phase(subject, Phase::Applying(token), ANSWER_TIMEOUT);
        self.trial.queue_task(TrialTask::Apply(token, subject));
    }

    /// The subject of the attempt that is in this phase. An answer for any other comes too late.
    fn subject_in(&self, phase: Phase) -> Option<TrialSubject> {
        let mut attempts = self.trial.attempts.iter().flatten();
        attempts.find(|attempt| attempt.phase == phase).map(|attempt| attempt.subject)
    }

    fn handle_checked(&mut self, token: Token, check: CheckResult) {
        let subject = match (self.subject_in(Phase::Checking(token)), check) {
            (None, _) => return,
            (_, CheckResult::Failed) => return self.fail_service_attempt(TrialFault::Refused),
            (
                Some(TrialSubject::Service(service, DeliveryMethod::Reload)),
                CheckResult::Doubtful,
            ) => TrialSubject::Service(service, DeliveryMethod::Version { restarts: true }),
            (Some(subject), _) => subject,
        };
        self.enter_phase(subject, Phase::Queued, Now::MAX);
    }

    /// Handles the answer to [`TrialTask::Apply`]. `versions` is as in [`TrialInput::Versions`].
    fn handle_applied(
        &mut self,
        token: Token,
        is_done: bool,
        versions: &[(ServiceId, &ServiceConfig, bool)],
    ) {
        match self.subject_in(Phase::Applying(token)) {
            None => {}
            Some(subject) if !is_done => self.roll_back(Some((subject, TrialFault::Refused))),
            Some(TrialSubject::Service(service, run)) => {
                self.apply_to_services(service, run, versions);
            }
            Some(subject) => self.begin_watching(subject),
        }
    }

    /// Gives services their new settings, and restarts those that need it.
    fn apply_to_services(
        &mut self,
        service: ServiceId,
        run: DeliveryMethod,
        versions: &[(ServiceId, &ServiceConfig, bool)],
    ) {
        let subject = TrialSubject::Service(service, run);
        let is_valid = |group: &GroupId| {
            versions.iter().all(|(id, config, _)| {
                let single_service_config = Config { services: [(*config).clone()].into() };
                self.group_of_service(*id) == Some(*group)
                    && single_service_config.fault().is_none()
            })
        };
        let is_free =
            |group: &GroupId| run == DeliveryMethod::Reload || !self.is_restart_blocked(*group);
        let Some(group) = self.group_of_service(service).filter(is_valid).filter(is_free) else {
            return self.fail_service_attempt(TrialFault::Interrupted);
        };
        let mut tried = ServiceSet::default();
        let mut outdated = ServiceSet::default();
        let own = (service, run == DeliveryMethod::Version { restarts: true });
        for (id, restarts) in versions.iter().map(|(id, _, restarts)| (*id, *restarts)).chain([own])
        {
            tried.insert(ServiceIndex(id.0));
            outdated.extend(restarts.then_some(ServiceIndex(id.0)));
        }
        for (id, config, _) in versions {
            self.supervisor.configure(self.now, ServiceIndex(id.0), config);
        }
        self.trial.exposed.extend(tried.iter().filter(|service| !outdated.contains(*service)));
        if !outdated.is_empty() {
            tried.extend(self.restart_for_trial(group, outdated).iter());
        }
        let is_checked = |service: &ServiceIndex| self.supervisor.config(*service).probe.is_some();
        self.trial.watched = tried;
        self.trial.unproven = tried.iter().filter(is_checked).collect();
        if outdated.is_empty() {
            self.begin_watching(subject);
        } else {
            // The services' own timeouts limit it.
            self.enter_phase(subject, Phase::Restarting, Now::MAX);
        }
    }

    /// Begins the phase in which the subject must prove to work.
    fn begin_watching(&mut self, subject: TrialSubject) {
        let probes = self.trial.watched.iter().filter_map(|at| self.supervisor.config(at).probe);
        let period = probes.map(|probe| probe.interval + probe.timeout).max().unwrap_or_default();
        let (settle, limit) = match subject {
            TrialSubject::Service(..) => {
                (SERVICE_SETTLE_TIME, ANSWER_TIMEOUT + MAX_HEALTH_CHECKS * period)
            }
            TrialSubject::Peers => (PEERS_SETTLE_TIME, PEERS),
            TrialSubject::Filter => (Now::ZERO, FILTER),
        };
        self.enter_phase(subject, Phase::Watching { from: self.now + settle }, limit);
    }

    fn pass_attempt(&mut self, subject: TrialSubject, effect: Effect) {
        self.trial.attempts[subject.attempt_index()] = None;
        if subject.attempt_index() == SERVICE_ATTEMPT {
            self.trial.watched = ServiceSet::default();
        }
        self.trial.queue_task(TrialTask::Pass(subject, effect == Effect::Applied));
    }

    fn fail_service_attempt(&mut self, fault: TrialFault) {
        if let Some(Attempt { subject, .. }) = self.trial.attempts[SERVICE_ATTEMPT] {
            self.roll_back(Some((subject, fault)));
        }
    }

    /// Ends the trial, and undoes all that it has changed.
    fn roll_back(&mut self, fault: Option<(TrialSubject, TrialFault)>) {
        if self.trial.ends_at.take().is_none() {
            return;
        }
        self.trial.attempts = Default::default();
        let watched = mem::take(&mut self.trial.watched);
        self.trial.withdrawn.extend(watched.iter());
        self.supervisor.adopt(self.now, &self.config.supervisor, 0);
        self.reverse_restart(watched, self.trial.started);
        let token = self.requests.next_token();
        self.trial.undoing = Some((token, self.now + ANSWER_TIMEOUT));
        self.trial.queue_task(TrialTask::Undo(token, fault));
    }

    /// Ends the rollback once the files of the active change are back. Restarts each service that
    /// has started or failed with the files on trial.
    fn end_undo(&mut self) {
        self.trial.undoing = None;
        self.trial.withdrawn = ServiceSet::default();
        for service in self.trial.exposed.iter() {
            let is_stopped = self.supervisor.state(service) == State::Stopped;
            let restarts = self.trial.started.contains(service)
                || self.supervisor.state(service) != State::Running;
            if restarts && !is_stopped {
                self.mark_outdated(ServiceId(service.0));
            } else if is_stopped || self.supervisor.config(service).probe.is_none() {
                // No health check would end its exposure.
                self.trial.exposed.remove(service);
            }
        }
    }

    /// Whether another node runs the group of a service.
    #[must_use]
    pub fn is_on_other_node(&self, service: ServiceId) -> bool {
        self.group_of_service(service).is_some_and(|group| self.runs_elsewhere(group))
    }

    fn group_of_service(&self, service: ServiceId) -> Option<GroupId> {
        self.group_of(self.resource_of(ResourceTarget::Service(service))?)
    }
}
