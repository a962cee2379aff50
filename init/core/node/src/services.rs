//! Connects the service supervisor to the engine and the helpers.
//!
//! Translates the supervisor's actions into the node's, and its events into reports to the engine.
//! The supervisor owns the restart policy.

use kodo_engine::surface::{ActionReason, Level, PlacementBan, ResourceReport, RunState};
use kodo_engine::{GroupId, ResourceId};
use kodo_resource::service::{
    Action as SupervisorAction, ActionKind, Event, FailureCause, Name, ProbeOutcome, ServiceConfig,
    ServiceIndex, SpawnCause, State,
};

use crate::config::ResourceTarget;
use crate::fact::{EventKind, LogClass};
use crate::failure::{ServiceFailure, StartAttempts};
use crate::ids::{ServiceId, Token};
use crate::io::{Action, Exit, Output, ProbeError, ServiceDiagnosis};
use crate::node::Node;
use crate::words::FindingText;

/// All reasons, by their codes. The supervisor passes the code of a reason on unread.
const REASONS: [ActionReason; 7] = [
    ActionReason::Start,
    ActionReason::Failover,
    ActionReason::Failback,
    ActionReason::Move,
    ActionReason::Recover,
    ActionReason::Yield,
    ActionReason::Shutdown,
];

/// The code of a reason. [`decode_reason`] is the inverse.
pub(crate) fn encode_reason(reason: ActionReason) -> u8 {
    reason as u8
}

/// The reason that a spawned service is given for its start.
fn reason_of(cause: SpawnCause) -> ActionReason {
    match cause {
        SpawnCause::Recover => ActionReason::Recover,
        SpawnCause::Commanded(code) => decode_reason(code),
    }
}

fn decode_reason(code: u8) -> ActionReason {
    REASONS[usize::from(code)]
}

impl Node {
    /// Why a service does not run here. The failure is returned until the service is ready, or
    /// until its group is stopped here without a ban. Call this every second.
    pub fn poll_failure(&mut self, service: ServiceId) -> Option<ServiceFailure> {
        let resource = self.resource_of(ResourceTarget::Service(service))?;
        let (id, _) = (0..)
            .zip(&self.config.engine.groups)
            .find(|(_, group)| group.members.contains(&resource))?;
        let group = self.engine.group(GroupId(id));
        let is_banned = matches!(group.bar, Some(PlacementBan::Failed(_)));
        let attempts = &mut self.attempts[usize::from(service.0)];
        match self.supervisor.state(ServiceIndex(service.0)) {
            State::Running => attempts.handle_ready(),
            State::Stopped
                if !is_banned && matches!(group.state, RunState::Stopped | RunState::Blocked) =>
            {
                *attempts = StartAttempts::default();
            }
            _ => {}
        }
        attempts.failure(self.now, is_banned)
    }

    /// Handles the answer of the service helper.
    pub(crate) fn handle_service_result(&mut self, action: &Action, succeeded: bool) {
        let (service, kind) = match action {
            Action::Spawn(service, _) => (service, ActionKind::Spawn),
            Action::Terminate(service) => (service, ActionKind::Terminate),
            Action::Kill(service) => (service, ActionKind::Kill),
            Action::Promote(service, _) => (service, ActionKind::Promote),
            Action::Demote(service) => (service, ActionKind::Demote),
            Action::Bind(..)
            | Action::Rebind(..)
            | Action::Unbind(_)
            | Action::Flush(_)
            | Action::Drain(_)
            | Action::DrainVip(_)
            | Action::Mount(..)
            | Action::Unmount(..) => return,
        };
        let result = if succeeded { Ok(()) } else { Err(()) };
        self.supervisor.handle_action_result(self.now, ServiceIndex(service.0), kind, result);
    }

    /// Handles the end of a service's main process.
    pub(crate) fn handle_exited(&mut self, service: ServiceId, exit: Exit) {
        let index = ServiceIndex(service.0);
        let class = match self.supervisor.state(index) {
            State::Running => LogClass::WARN,
            _ => LogClass::INFO,
        };
        let name = self.service_name(index);
        let text = format_args!("service {name} {exit}");
        self.log.write(self.now, class, text);
        self.attempts[usize::from(service.0)].handle_exit(exit);
        self.supervisor.handle_exited(self.now, index);
    }

    /// Handles the answer to a probe. Only the latest probe of a service counts.
    pub(crate) fn handle_probed(&mut self, token: Token, result: Result<i16, ProbeError>) {
        let Some(at) = self.probes.iter().position(|probe| *probe == Some(token)) else {
            return;
        };
        self.probes[at] = None;
        // Do not record the result for a service that is stopping: the stop may have caused it.
        if self.supervisor.services().nth(at).is_some_and(|(.., state)| state != State::Stopping) {
            self.attempts[at].handle_check(self.now, result.err());
        }
        let Ok(index) = u8::try_from(at).map(ServiceIndex) else {
            return;
        };
        let probed = match result.map_err(ProbeError::overload_symptom) {
            Ok(_) => ProbeOutcome::Good,
            Err(None) => ProbeOutcome::Bad,
            Err(Some(symptom)) => ProbeOutcome::Unclear(symptom),
        };
        // A busy service would fill the log.
        if let Err(error) = result
            && self.supervisor.state(index) == State::Running
            && (probed == ProbeOutcome::Bad || self.supervisor.busy(index).is_none())
        {
            let name = self.service_name(index);
            let text = format_args!("service {name}: health check failed: {error}");
            self.log.write(self.now, LogClass::WARN, text);
        }
        if matches!(result, Err(ProbeError::Status(_) | ProbeError::Text))
            && self.supervisor.state(index) != State::Running
        {
            self.deferrals.handle_wrong_answer(self.now, index);
        }
        self.handle_trial_health_check(ServiceId(index.0), result.map(drop));
        self.supervisor.handle_probed(self.now, index, probed);
        if let Ok(promotion) = result {
            let resource = self.service_resource(ServiceId(index.0));
            self.engine.handle_promotion(self.now, resource, promotion);
        }
    }

    /// Handles the result of examining a service's processes and sockets after an unclear health
    /// check.
    pub(crate) fn handle_examined(&mut self, service: ServiceId, finding: ServiceDiagnosis) {
        let index = ServiceIndex(service.0);
        if finding.is_failure() && self.supervisor.state(index) == State::Running {
            let name = self.service_name(index);
            let text = format_args!("service {name} {}", FindingText(finding));
            self.log.write(self.now, LogClass::WARN, text);
        }
        self.supervisor.handle_examined(self.now, index, finding);
    }

    /// Logs that a service has become busy for this reason or, with `None`, that it no longer is.
    fn log_load(&mut self, index: ServiceIndex, busy: Option<ServiceDiagnosis>) {
        let name = self.service_name(index);
        if let Some(finding) = busy {
            let text = format_args!(
                "service {name} {}; see docs/reference/sizing.md",
                FindingText(finding)
            );
            self.log.write(
                self.now,
                LogClass::new(Level::Warn, EventKind::Overloaded, &name),
                text,
            );
        } else {
            let class = LogClass::new(Level::Info, EventKind::LoadNormal, &name);
            self.log.write(self.now, class, format_args!("service {name} is no longer busy"));
        }
    }

    /// Why a service counts as busy. `None` if it does not, or if the resource is not a service.
    pub(crate) fn busy_reason(&self, resource: ResourceId) -> Option<ServiceDiagnosis> {
        let ResourceTarget::Service(service) = self.target(resource) else { return None };
        self.supervisor.busy(ServiceIndex(service.0))
    }

    /// Reports an event of a service to the engine, and logs failures.
    pub(crate) fn handle_service_event(&mut self, event: Event) {
        let service = |index: ServiceIndex| ResourceTarget::Service(ServiceId(index.0));
        let role = |index: ServiceIndex| ResourceTarget::Role(ServiceId(index.0));
        if let Event::Started(index) | Event::Recovered(index) = event {
            self.attempts[usize::from(index.0)].handle_ready();
        }
        if let Event::Failed(index, why) | Event::Parked { service: index, why, .. } = event {
            if self.trial.hides_failure_of(index) {
                let failure = self.log_failure(index, "failed its trial", why);
                self.drain_before_stop(index);
                self.report_restart(index);
                return self.fail_trial(ServiceId(index.0), failure);
            }
            self.deferrals.end(index);
            self.abandon_restart_of(index);
        }
        let (target, report) = match event {
            Event::Started(index) => (service(index), ResourceReport::Started),
            Event::Stopped(index) => (service(index), ResourceReport::Stopped),
            Event::StartFailed(index, why) => {
                self.log_failure(index, "did not start", why);
                (service(index), ResourceReport::StartFailed)
            }
            Event::StopFailed(index) => (service(index), ResourceReport::StopFailed),
            Event::Failed(index, FailureCause::Deposed) => {
                self.log_failure(index, "is restarted", FailureCause::Deposed);
                (service(index), ResourceReport::Deposed)
            }
            Event::Failed(index, why) => {
                self.log_failure(index, "failed and is restarted in place", why);
                (service(index), ResourceReport::Failed)
            }
            Event::Parked { service: index, why, was_starting } => {
                self.log_failure(index, "stays down until `kodo run` ends", why);
                if !was_starting {
                    return;
                }
                (service(index), ResourceReport::Started)
            }
            Event::Recovered(index) => (service(index), ResourceReport::Recovered),
            Event::Busy(index, busy) => return self.log_load(index, busy),
            Event::Promoted(index) => (role(index), ResourceReport::Started),
            Event::PromoteFailed(index) => (role(index), ResourceReport::StartFailed),
            Event::Demoted(index) | Event::RoleLost(index) => {
                (role(index), ResourceReport::Stopped)
            }
        };
        if let Some(resource) = self.resource_of(target) {
            self.report(resource, report);
        }
    }

    /// Starts one action of the supervisor, or returns it as an output.
    pub(crate) fn perform_service_action(&mut self, action: SupervisorAction) -> Option<Output> {
        if let SupervisorAction::Spawn(index, _) = action {
            self.attempts[usize::from(index.0)].handle_spawn();
            self.restarts.handle_spawn(index);
            self.trial.handle_spawn(index);
            self.probes[usize::from(index.0)] = None;
        }
        let (action, timeout) = match action {
            SupervisorAction::Spawn(index, cause) => (
                Action::Spawn(ServiceId(index.0), reason_of(cause)),
                // A program may load slowly, so the supervisor's own timeout applies.
                self.service_config(index).start_timeout,
            ),
            SupervisorAction::Terminate(index) => {
                (Action::Terminate(ServiceId(index.0)), self.config.act_timeout)
            }
            SupervisorAction::Kill(index) => {
                (Action::Kill(ServiceId(index.0)), self.config.act_timeout)
            }
            // The supervisor's own timeouts apply, as for a spawn.
            SupervisorAction::Promote(index, code) => (
                Action::Promote(ServiceId(index.0), decode_reason(code)),
                self.service_config(index).start_timeout,
            ),
            SupervisorAction::Demote(index) => {
                (Action::Demote(ServiceId(index.0)), self.service_config(index).stop_timeout)
            }
            SupervisorAction::Reload(index) => return Some(Output::Reload(ServiceId(index.0))),
            SupervisorAction::Examine(index, symptom) => {
                return Some(Output::Examine(ServiceId(index.0), symptom));
            }
            // A health check would fail, and take processor time from the member that it needs.
            SupervisorAction::Probe(index)
                if self.engine.awaits_earlier_member(self.service_resource(ServiceId(index.0))) =>
            {
                self.supervisor.handle_probed(self.now, index, ProbeOutcome::Bad);
                return None;
            }
            SupervisorAction::Probe(index) => {
                let token = self.requests.next_token();
                if self.probes[usize::from(index.0)].replace(token).is_some() {
                    self.attempts[usize::from(index.0)]
                        .handle_check(self.now, Some(ProbeError::Timeout));
                }
                return Some(Output::Probe(token, ServiceId(index.0)));
            }
        };
        self.requests.send(action, self.now + timeout);
        None
    }

    /// Records and logs a service's failure, and returns it. `what` follows the service's name in
    /// the line.
    fn log_failure(
        &mut self,
        index: ServiceIndex,
        what: &str,
        why: FailureCause,
    ) -> ServiceFailure {
        let why = self.attempts[usize::from(index.0)].handle_failure(why);
        let name = self.service_name(index);
        let text = format_args!("service {name} {what}: {why}");
        self.log.write(self.now, LogClass::WARN, text);
        why
    }

    /// Whether a resource is a service that is down for a restart in place.
    pub(crate) fn is_restarting(&self, resource: ResourceId) -> bool {
        let ResourceTarget::Service(service) = self.target(resource) else { return false };
        let service = ServiceIndex(service.0);
        matches!(self.supervisor.state(service), State::Recovering | State::Restarting)
            || self.deferrals.has_restart_request(service)
    }

    pub(crate) fn service_resource(&self, service: ServiceId) -> ResourceId {
        self.resource_of(ResourceTarget::Service(service)).expect("every service has a resource")
    }

    fn service_name(&self, index: ServiceIndex) -> Name {
        self.service_config(index).name.clone()
    }

    fn service_config(&self, index: ServiceIndex) -> &ServiceConfig {
        self.supervisor.config(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_round_trips_through_its_code() {
        for expected in REASONS {
            assert_eq!(reason_of(SpawnCause::Commanded(encode_reason(expected))), expected);
        }
    }
}
