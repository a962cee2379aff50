//! The lasting faults of this node that its engine knows nothing of.
//!
//! Whoever finds a fault raises and clears it. PID 1 keeps the list, because it outlives every
//! other process, and publishes it for the status.

use kodo_api::{Fault, Reason};
use kodo_processes::Process;
use kodo_processes::admin::FromNode;
use kodo_processes::plan::RuntimeSettings;

use super::Pid1;

/// Limit on the faults with one reason. A cluster file has fewer services, NICs or channels.
const PER_REASON: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Faults {
    all: Vec<Fault>,
    /// The admin process does not have this list yet.
    pub(super) is_unpublished: bool,
}

impl Faults {
    pub(super) fn all(&self) -> &[Fault] {
        &self.all
    }

    pub(super) fn has(&self, reason: Reason, subject: &str) -> bool {
        self.all.iter().any(|fault| fault.is(reason, subject))
    }

    /// Adds a fault, or updates its cause. Returns whether it is new.
    pub(super) fn insert(&mut self, fault: Fault) -> bool {
        let is_new = !self.remove(|known| known.is(fault.reason, &fault.subject));
        let fits =
            self.all.iter().filter(|known| known.reason == fault.reason).count() < PER_REASON;
        if fits {
            self.all.push(fault);
        }
        self.is_unpublished = true;
        is_new && fits
    }

    /// Removes the faults for which `selected` is true. Returns whether there were any.
    pub(super) fn remove(&mut self, selected: impl Fn(&Fault) -> bool) -> bool {
        let is_changed = self.all.extract_if(.., |fault| selected(fault)).count() > 0;
        self.is_unpublished |= is_changed;
        is_changed
    }
}

/// The titles of all jobs: `SERVICE/JOB`.
fn jobs(duties: &RuntimeSettings) -> impl Iterator<Item = String> {
    let services = duties.services.iter().flatten();
    services.flat_map(|setup| setup.jobs.iter().map(|job| format!("{}/{}", setup.name, job.name)))
}

/// Whether the cluster file has the subject of a fault. A check may end after that was removed.
fn has_subject(duties: &RuntimeSettings, reason: Reason, subject: &str) -> bool {
    match reason {
        Reason::Bmc => {
            duties.fences.iter().any(|node| node.name == subject && !node.devices.is_empty())
        }
        Reason::ServiceFailing | Reason::DirectoryFull => {
            duties.services.iter().flatten().any(|setup| setup.name == subject)
        }
        Reason::JobFailed | Reason::JobOverdue => jobs(duties).any(|title| title == subject),
        _ => true,
    }
}

impl Pid1 {
    /// Ends the faults whose subjects were in the `old` cluster file, and are not in the active
    /// one.
    pub(super) fn forget_removed(&mut self, old: &RuntimeSettings) {
        for Fault { reason, subject, .. } in self.faults.all.clone() {
            if !has_subject(&self.plan.duties, reason, &subject) {
                self.set_fault(reason, &subject, None);
            }
        }
        for title in jobs(old) {
            if !has_subject(&self.plan.duties, Reason::JobFailed, &title) {
                self.mark_job(&title, false);
            }
        }
    }

    /// Raises a fault with this cause, or with `None` clears it. Logs only its beginning and its
    /// end.
    pub(super) fn set_fault(&mut self, reason: Reason, subject: &str, cause: Option<&str>) {
        let fault = Fault::new(reason, subject, cause.unwrap_or_default());
        if cause.is_some() && has_subject(&self.plan.duties, reason, subject) {
            if self.faults.insert(fault.clone()) {
                self.log_event(&reason.raised(), &fault.to_string());
            }
        } else if self.faults.remove(|known| known.is(reason, &fault.subject)) {
            self.log_event(&reason.cleared(), &fault.end());
        }
    }

    /// Sends a changed list to the admin process. If its channel is full, the next turn tries
    /// again.
    pub(super) fn publish_faults(&mut self) {
        if self.faults.is_unpublished && self.processes.runs(Process::Admin) {
            let message = FromNode::Faults(self.faults.all.clone());
            self.faults.is_unpublished = !self.processes.try_send(Process::Admin, &message);
        }
    }
}
