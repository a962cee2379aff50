//! The processes that have died or hang, for the status and the alerts.
//!
//! A restarted process is missing until it has run for a while. So one that dies again and again is
//! one problem, and not many.

use std::time::Duration;

use kodo_api::{Fault, Reason};
use kodo_node::fact::{EventKind, LogClass};
use kodo_processes::Process;

use super::Pid1;
use super::processes::Phase;
use kodo_engine::surface::Level;

/// How long a restarted process must run, besides twice the wait before that restart.
const STABLE_AFTER: Duration = Duration::from_secs(2);

impl Pid1 {
    /// Logs that a process has died or hangs, and marks it as missing. Raises an event only if it
    /// was not already missing.
    pub(super) fn report_missing(&mut self, process: Process, level: Level, text: &str) {
        let is_new =
            self.faults.insert(Fault::new(Reason::Process, process.name(), process.spec().job));
        let event = LogClass::new(level, EventKind::ProcessDown, process.name());
        self.log_event(&if is_new { event } else { LogClass::WARN }, text);
    }

    /// Clears and logs the missing processes that work again or are no longer needed. Called
    /// regularly.
    pub(super) fn watch_missing(&mut self, now: Duration) {
        for process in Process::ALL {
            let state = self.processes.state(process);
            let change = match state.phase {
                _ if !self.faults.has(Reason::Process, process.name()) => continue,
                Phase::Down => "is no longer needed",
                Phase::Runs if now >= state.started_at + STABLE_AFTER + state.backoff * 2 => {
                    "works again"
                }
                _ => continue,
            };
            self.faults.remove(|fault| fault.is(Reason::Process, process.name()));
            let text = format!("the {} process {change}", process.name());
            self.log_event(
                &LogClass::new(Level::Info, EventKind::ProcessUp, process.name()),
                &text,
            );
        }
    }
}
