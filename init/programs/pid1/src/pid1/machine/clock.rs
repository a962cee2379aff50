//! Corrects the time of day by the measurements of the time process.

use std::time::Duration;

use kodo_node::fact::LogClass;
use kodo_processes::Process;
use kodo_processes::admin::FromNode;
use kodo_processes::dev::ToDev;
use kodo_processes::time::{Correction, Report};
use kodo_sys::clock;

use crate::pid1::Pid1;

const _: () = assert!(
    kodo_sys::time_of_day::SLEW_PPM * 20 <= 10_000,
    "slewing uses at most a twentieth of the 1 % by which the clocks of a lease may differ"
);

#[derive(Debug, Default)]
pub(super) struct Clock {
    /// The uptime at which NTP last confirmed the clock, unless it was disputed since.
    synchronized_at: Option<Duration>,
    problem: Option<String>,
    pub(super) set_back: Duration,
}

impl Pid1 {
    /// Handles a measurement of the time process.
    pub(crate) fn handle_time_message(&mut self) {
        let Some((Report { correction, problem }, _)) = self.receive_from(Process::Time) else {
            return;
        };
        if let Some(text) = problem.as_ref().filter(|_| problem != self.machine.clock.problem) {
            self.log_event(&LogClass::WARN, text);
        }
        self.machine.clock.problem = problem;
        if let Some(correction) = correction {
            self.machine.clock.synchronized_at =
                self.correct_clock(correction).then(clock::boottime);
        }
        self.publish_clock();
    }

    /// Asks the dev helper to slew or step the clock. Returns whether a request was sent.
    fn correct_clock(&mut self, correction: Correction) -> bool {
        let (micros, step) = match correction {
            Correction::Slew(micros) => (micros, false),
            Correction::Step(micros) => (micros, true),
            Correction::Unknown => return false,
        };
        let is_sent = self.processes.send(Process::Dev, &ToDev::Clock { micros, step }).is_ok();
        if is_sent && step {
            self.machine.clock.set_back += Duration::from_micros(micros.min(0).unsigned_abs());
            self.log_event(
                &LogClass::INFO,
                &format!("the clock is set by NTP: {:+} ms", micros / 1000),
            );
        }
        is_sent
    }

    /// Sends the state of time synchronization to the admin process, if NTP is configured.
    pub(crate) fn publish_clock(&self) {
        let synchronized_at = self.machine.clock.synchronized_at;
        let problem = self.machine.clock.problem.clone();
        if self.plan.duties.settings.contains_key(&Process::Time) {
            self.processes.try_send(Process::Admin, &FromNode::Clock { synchronized_at, problem });
        }
    }
}
