//! Carries out the tasks of the node's trial, and brings it the helpers' answers.

use std::os::fd::OwnedFd;

use kodo_api::{PeeringTrial, TrialState};
use kodo_node::io::{Input, ServiceId, Token};
use kodo_node::trial::{
    CheckResult, DeliveryMethod, TrialEvidence, TrialFault, TrialInput, TrialSubject, TrialTask,
};
use kodo_processes::Process;
use kodo_processes::bgp::ToBgp;
use kodo_processes::files::{ToFiles, TrialCandidate, TrialResult};
use kodo_processes::filter::ToFilter;
use kodo_processes::plan::RuntimeSettings;
use kodo_processes::svc::ToSvc;
use kodo_sys::{AsFd as _, clock};

use crate::pid1::Pid1;

/// PID 1's data about the trial of a change.
#[derive(Debug, Default)]
pub(super) struct Trial {
    /// The service that was tried last, and the result of its check command.
    candidate: Option<TrialCandidate>,
    check: Option<(Token, CheckResult, Vec<String>)>,
    /// The [`TrialTask::Apply`] that the files helper works on, and why the last one has failed.
    applying: Option<Token>,
    refusal: Option<String>,
    /// The encoded settings of the staged file.
    speaker: Vec<u8>,
    rules: Vec<u8>,
    /// The trial of the BGP peers, for the status.
    pub(super) peers: Option<PeeringTrial>,
}

impl Pid1 {
    /// Tries the packet filter and the BGP peers of a staged file.
    pub(super) fn try_settings(&mut self, staged: &RuntimeSettings, file: u64) {
        if let Some(rules) = staged.settings.get(&Process::Filter) {
            self.changes.trial.rules.clone_from(rules);
            self.notify_trial(TrialInput::Try(TrialSubject::Filter));
        }
        // A command stages its file several times.
        let file = kodo_api::hash(file);
        let is_tried =
            |peers: &PeeringTrial| peers.file == file && peers.state != TrialState::Undone;
        if let Some(speaker) = staged.settings.get(&Process::Bgp)
            && !self.changes.trial.peers.as_ref().is_some_and(is_tried)
        {
            self.changes.trial.speaker.clone_from(speaker);
            self.changes.trial.peers =
                Some(PeeringTrial { file, state: TrialState::Running, down: Vec::new() });
            self.notify_trial(TrialInput::Try(TrialSubject::Peers));
        }
        self.notify_trial(TrialInput::Reminder);
    }

    /// Tries the [`TrialCandidate`] in `memory`.
    pub(crate) fn try_service(&mut self, memory: Option<OwnedFd>) {
        let decoded =
            memory.and_then(|memory| kodo_processes::channel::memory::decode(memory).ok());
        let Some(candidate): Option<TrialCandidate> = decoded else {
            return self.log_invalid_message(Process::Files);
        };
        let run = match candidate.versions.iter().find(|version| version.id == candidate.id) {
            Some(version) => DeliveryMethod::Version { restarts: self.needs_restart_for(version) },
            None if candidate.reloads => DeliveryMethod::Reload,
            None => DeliveryMethod::Untouched,
        };
        let subject = TrialSubject::Service(candidate.id, run);
        self.track_presence(candidate.id);
        self.changes.trial.candidate = Some(candidate);
        self.changes.trial.check = None;
        self.changes.trial.refusal = None;
        self.notify_trial(TrialInput::Try(subject));
    }

    /// Passes an input to the node's trial, and carries out the outputs.
    pub(crate) fn notify_trial(&mut self, input: TrialInput<'_>) {
        self.handle_input(Input::Trial(input));
    }

    /// Like `notify_trial`, for use while the node's outputs are already being carried out.
    pub(super) fn answer_trial(&mut self, input: TrialInput<'_>) {
        self.node.handle(clock::boottime(), Input::Trial(input));
    }

    /// Carries out a task of the trial. A message that a helper does not accept is lost, and the
    /// node's time limits then end the trial.
    pub(crate) fn perform_trial(&mut self, task: TrialTask) {
        match task {
            TrialTask::Check(token, id) => self.start_check(token, id),
            TrialTask::Apply(token, TrialSubject::Service(id, _)) => {
                self.changes.trial.applying = Some(token);
                self.processes.try_send(Process::Files, &ToFiles::Apply(token, id));
            }
            TrialTask::Apply(token, TrialSubject::Peers) => {
                let request = ToBgp::Try(Some(self.changes.trial.speaker.clone()));
                self.answer_trial(TrialInput::Done(
                    token,
                    self.processes.try_send(Process::Bgp, &request),
                ));
                self.publish_peerings();
            }
            TrialTask::Apply(token, TrialSubject::Filter) => {
                let request = ToFilter::Try(token, self.changes.trial.rules.clone());
                self.processes.try_send(Process::Filter, &request);
            }
            TrialTask::Pass(TrialSubject::Service(id, _), probed) => {
                let (checked, notes) = match self.changes.trial.check.take() {
                    Some((_, CheckResult::Passed, notes)) => (true, notes),
                    Some((_, CheckResult::Doubtful, lines)) if !probed => {
                        (false, vec![format!("unproven: {}", lines.join("\n    "))])
                    }
                    _ => (false, Vec::new()),
                };
                let passed = ToFiles::Passed(
                    self.offer_number(),
                    id,
                    TrialResult { checked, probed, notes },
                );
                self.processes.try_send(Process::Files, &passed);
            }
            TrialTask::Pass(TrialSubject::Peers, _) => self.report_peers(TrialState::Passed),
            TrialTask::Pass(TrialSubject::Filter, _) => {
                self.processes.try_send(Process::Filter, &ToFilter::EndTrial);
            }
            TrialTask::Undo(token, fault) => self.undo(token, fault),
        }
    }

    fn offer_number(&self) -> u64 {
        self.changes.trial.candidate.as_ref().map_or(0, |candidate| candidate.offer)
    }

    /// Asks the svc helper to run the candidate's check command, if it has one.
    fn start_check(&mut self, token: Token, id: ServiceId) {
        let check =
            self.changes.trial.candidate.as_ref().and_then(|candidate| candidate.check.clone());
        let Some(mut check) = check else {
            return self.answer_trial(TrialInput::Checked(token, CheckResult::Absent));
        };
        let has_volume = check.setup.root.as_ref().is_some_and(|root| root.volume.is_some());
        // Only the node with the volume can run the whole check.
        check.is_partial |= has_volume && self.node.is_on_other_node(id);
        self.changes.trial.check = Some((token, CheckResult::Absent, Vec::new()));
        let is_sent = kodo_processes::channel::memory::encode(&check).is_ok_and(|memory| {
            let request = ToSvc::Check(token, id);
            self.processes.try_send_with(Process::Svc, &request, Some(memory.as_fd()))
        });
        if !is_sent {
            self.changes.trial.refusal =
                Some("the node is too busy to run the check command: repeat the command".into());
            self.answer_trial(TrialInput::Checked(token, CheckResult::Failed));
        }
    }

    /// Handles the result of the check command, unless it belongs to an earlier one.
    pub(crate) fn handle_checked(&mut self, token: Token, check: CheckResult, lines: Vec<String>) {
        if let Some(known) = self.changes.trial.check.as_mut().filter(|(own, ..)| *own == token) {
            self.changes.trial.refusal =
                (check == CheckResult::Failed).then(|| lines.join("\n    "));
            *known = (token, check, lines);
            self.notify_trial(TrialInput::Checked(token, check));
        }
    }

    /// Handles the files helper's answer to `Apply` or `Undo`.
    pub(super) fn handle_installed(&mut self, token: Token, result: Result<(), String>) {
        if self.changes.trial.applying.take_if(|own| *own == token).is_none() || result.is_err() {
            let is_done = result.is_ok();
            self.changes.trial.refusal =
                result.err().map(|why| format!("the installation fails: {why}"));
            return self.notify_trial(TrialInput::Done(token, is_done));
        }
        let candidate = self.changes.trial.candidate.as_ref();
        let versions = candidate.map_or_default(|candidate| candidate.versions.clone());
        let services: Vec<_> = versions
            .iter()
            .filter_map(|version| {
                Some((version.id, version.config.as_ref()?, self.needs_restart_for(version)))
            })
            .collect();
        self.try_versions(&versions);
        self.notify_trial(TrialInput::Versions(token, &services));
    }

    /// Passes the state of the BGP peers on trial to the node.
    pub(crate) fn judge_peers(&mut self, evidence: TrialEvidence, down: Vec<kodo_api::Peering>) {
        let is_running = |peers: &&mut PeeringTrial| peers.state == TrialState::Running;
        if let Some(peers) = self.changes.trial.peers.as_mut().filter(is_running) {
            peers.down = down;
            self.notify_trial(TrialInput::Peers(evidence));
        }
    }

    fn report_peers(&mut self, state: TrialState) {
        self.changes.trial.peers.iter_mut().for_each(|peers| peers.state = state);
        self.publish_peerings();
    }

    /// Undoes all that is on trial: versions, packet filter, BGP peers and files.
    fn undo(&mut self, token: Token, fault: Option<(TrialSubject, TrialFault)>) {
        self.changes.trial.applying = None;
        self.end_tried_versions();
        self.processes.try_send(Process::Filter, &ToFilter::EndTrial);
        if self.changes.trial.peers.is_some() {
            self.processes.try_send(Process::Bgp, &ToBgp::Try(None));
            self.report_peers(TrialState::Undone);
        }
        let why = fault.map(|(subject, fault)| self.explain_fault(subject, fault));
        // The svc helper adds the service's last output.
        if let Some(((_, TrialFault::Failed(id, _) | TrialFault::Unhealthy(id, _)), why)) =
            fault.zip(why.clone())
            && self.processes.try_send(Process::Svc, &ToSvc::Quote(token, id, why))
        {
            return;
        }
        self.undo_files(token, why);
    }

    /// Asks the files helper to undo the files on trial. If it is not running, it has none, or
    /// undoes them when it starts.
    pub(crate) fn undo_files(&mut self, token: Token, why: Option<String>) {
        if !self.processes.try_send(Process::Files, &ToFiles::Undo(token, self.offer_number(), why))
        {
            self.answer_trial(TrialInput::Done(token, true));
        }
    }

    /// The reason why a trial has failed, for the operator.
    fn explain_fault(&mut self, subject: TrialSubject, fault: TrialFault) -> String {
        let id = match subject {
            TrialSubject::Service(id, _) => id,
            TrialSubject::Peers => return "the routers do not accept the new BGP settings".into(),
            TrialSubject::Filter => return "the new packet filter cannot be loaded".into(),
        };
        let name = |id| self.plan.duties.service(id).map_or("", |setup| &setup.name);
        match fault {
            TrialFault::Refused => self.changes.trial.refusal.take().unwrap_or_default(),
            TrialFault::Overdue => format!("{} has passed no health check in time", name(id)),
            TrialFault::Failed(id, failure) => {
                format!("with the change, {} has failed: {failure}", name(id))
            }
            TrialFault::Unhealthy(id, error) => {
                format!("with the change, {} has failed: health check: {error}", name(id))
            }
            TrialFault::Unserved => format!(
                "no server of the route {} takes clients: correct its address, start it first, or \
                 give the route an `emergency` server",
                self.changes.files.unserved_route(id)
            ),
            TrialFault::SignalIgnored => {
                "it ignores its `reload_signal`: name the signal that the program handles".into()
            }
            TrialFault::Unmanaged => {
                "the service must restart, but is unmanaged or in maintenance: run `kodo manage` \
                 or `kodo maintenance off`, and repeat the command"
                    .into()
            }
            TrialFault::Interrupted => {
                "its group has failed or stopped during the trial: repeat the command".into()
            }
        }
    }
}
