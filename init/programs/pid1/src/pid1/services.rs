//! Keeps the svc helper informed: the services' settings, where commands and jobs may run, and why
//! a service does not start.

use std::collections::BTreeMap;

use kodo_node::fact::LogClass;
use kodo_node::io::{Input, ServiceId};
use kodo_node::{RunPermission, ServiceFailure};
use kodo_processes::Process;
use kodo_processes::plan::RuntimeSettings;
use kodo_processes::svc::{FromSvc, ToSvc, failure_mark};
use kodo_sys::{AsFd as _, Result, clock};

use super::{Pid1, Processes};

/// What the svc helper knows, by the services' ids.
#[derive(Debug, Default)]
pub(super) struct Services {
    /// Has entries only for services that have had a command or a job.
    presence: BTreeMap<u8, RunPermission>,
    failures: BTreeMap<u8, Option<ServiceFailure>>,
    marks: Vec<u32>,
}

impl Processes {
    pub(crate) fn send_services(&self, duties: &RuntimeSettings) -> Result<()> {
        let memory =
            kodo_processes::channel::memory::encode(&(&duties.services, &duties.restrictions))?;
        self.send_with(Process::Svc, &ToSvc::Setup, Some(memory.as_fd()))
    }
}

impl Pid1 {
    /// Passes the channel of an operator's command from the run process to the svc helper.
    pub(super) fn handle_run_message(&mut self) {
        let Some((name, Some(channel))) = self.receive_from::<String>(Process::Run) else { return };
        let mut services = (0..).zip(&self.plan.duties.services);
        let Some((id, _)) =
            services.find(|(_, setup)| setup.as_ref().is_some_and(|setup| setup.name == name))
        else {
            return;
        };
        self.track_presence(ServiceId(id));
        if self.processes.try_send_with(
            Process::Svc,
            &ToSvc::Run(ServiceId(id)),
            Some(channel.as_fd()),
        ) {
            self.handle_input(Input::Run(ServiceId(id), true));
        }
    }

    /// Lets the svc helper know a service's [`RunPermission`] from now on.
    pub(super) fn track_presence(&mut self, id: ServiceId) {
        self.services.presence.entry(id.0).or_default();
        self.publish_presence();
    }

    /// Sets or clears the mark by which all nodes remember that a job has failed.
    pub(super) fn mark_job(&mut self, title: &str, has_failed: bool) {
        let mark = failure_mark(title);
        if self.node.set_mark(clock::boottime(), mark, has_failed).is_err() {
            let text = format!("job {title}: the other nodes do not learn its result");
            self.log_event(&LogClass::WARN, &text);
        }
    }

    /// Sends the svc helper the cluster's marks, if they have changed.
    pub(super) fn publish_marks(&mut self, marks: &[u32]) {
        if self.services.marks != marks
            && self.processes.try_send(Process::Svc, &ToSvc::Marks(marks.to_vec()))
        {
            self.services.marks = marks.to_vec();
        }
    }

    /// Sends the svc helper each [`RunPermission`] that has changed.
    pub(super) fn publish_presence(&mut self) {
        for (&id, known) in &mut self.services.presence {
            let presence = self.node.presence(ServiceId(id));
            if presence != *known
                && self.processes.try_send(Process::Svc, &ToSvc::Presence(ServiceId(id), presence))
            {
                *known = presence;
            }
        }
    }

    /// Sends the svc helper each change in why a service does not run, and begins to track the
    /// presence of services with jobs. Called every second.
    pub(super) fn watch_services(&mut self) {
        for (id, setup) in (0..).zip(&self.plan.duties.services) {
            if setup.as_ref().is_some_and(|setup| !setup.jobs.is_empty()) {
                self.services.presence.entry(id).or_default();
            }
            let failure = self.node.poll_failure(ServiceId(id));
            let known = self.services.failures.entry(id).or_default();
            let explain =
                || ToSvc::Explain(ServiceId(id), failure.as_ref().map(ServiceFailure::to_string));
            if failure != *known && self.processes.try_send(Process::Svc, &explain()) {
                *known = failure;
            }
        }
    }
}

impl Pid1 {
    pub(super) fn handle_svc_message(&mut self) {
        let Some((message, _)) = self.receive_from(Process::Svc) else {
            return;
        };
        match message {
            FromSvc::Done(token, result) => self.handle_input(Input::Done(token, result)),
            FromSvc::Probed(token, result) => self.handle_input(Input::Probed(token, result)),
            FromSvc::Examined(service, finding) => {
                self.handle_input(Input::Examined(service, finding));
            }
            FromSvc::Late { child, starved } => self.handle_overdue(child, starved),
            FromSvc::Exited(service, exit) => self.handle_input(Input::Exited(service, exit)),
            // Its channel shows the end of a helper, whoever has started it.
            FromSvc::ChildEnded(child, why) if child.spec().is_helper() => {
                self.log_event(&LogClass::INFO, &format!("{} process: {why}", child.name()));
            }
            FromSvc::ChildEnded(child, why) => self.handle_exit(child, &why),
            FromSvc::RunEnded(service) => self.handle_input(Input::Run(service, false)),
            FromSvc::Job { volume: Some(volume), title, record } => {
                self.store_job(&volume, title, record);
            }
            FromSvc::Job { volume: None, title, record } => {
                self.mark_job(&title, record.failure.is_some());
                self.perform_outputs();
            }
            FromSvc::LastOutput(lines) => self.storage.record_output(lines),
            FromSvc::Certificate(service, days) => {
                self.changes.files.record_file_expiry(service, days);
            }
            FromSvc::Quoted(token, why) => {
                self.undo_files(token, Some(why));
                self.perform_outputs();
            }
            FromSvc::Checked(token, check, lines) => self.handle_checked(token, check, lines),
            FromSvc::Reloaded(service, found) => self.handle_reloaded(service, found),
            FromSvc::Log(class, text) => self.log_event(&class, &text),
            FromSvc::Fault(reason, subject, cause) => {
                self.set_fault(reason, &subject, cause.as_deref());
            }
        }
    }
}
