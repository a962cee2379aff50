//! The processes that have died or hang, for the status and the alerts.
//!
//! A restarted process is missing until it has run for a while. So one that dies again and again is
//! one problem, and not many.

use std::time::Duration;

use kodo_node::fact::{EventKind, Fact};
use kodo_node::io::Input;
use kodo_processes::Process;
use kodo_processes::admin::FromNode;

use super::processes::Phase;
use super::{Level, Pid1};

/// How long a restarted process must run, besides twice the wait before that restart.
const PROOF: Duration = Duration::from_secs(2);

impl Pid1 {
    /// Logs that a process has died or hangs, and marks it as missing. Raises an event only if it
    /// was not already missing.
    pub(super) fn report_missing(&mut self, process: Process, level: Level, text: &str) {
        if self.missing.contains(&process) {
            return self.note(level, text);
        }
        self.missing.push(process);
        self.give(Input::Event(level, &Fact::of(EventKind::ProcessDown, process.name()), text));
        self.publish_missing();
    }

    /// Clears and logs the missing processes that work again or are no longer needed. Called
    /// regularly.
    pub(super) fn watch_missing(&mut self, now: Duration) {
        for process in self.missing.clone() {
            let state = self.processes.state(process);
            let news = match state.phase {
                Phase::Down => "is no longer needed",
                Phase::Runs if now >= state.started_at + PROOF + state.backoff * 2 => "works again",
                _ => continue,
            };
            self.missing.retain(|other| *other != process);
            let text = format!("the {} process {news}", process.name());
            let fact = Fact::of(EventKind::ProcessUp, process.name());
            self.give(Input::Event(Level::Info, &fact, &text));
            self.publish_missing();
        }
    }

    /// Sends the list of missing processes to the admin process.
    pub(super) fn publish_missing(&self) {
        self.processes.try_send(Process::Admin, &FromNode::Missing(self.missing.clone()));
    }
}
