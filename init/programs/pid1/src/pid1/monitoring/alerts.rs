//! PID 1's side of the notify process, which sends alerts.

use kodo_api::{Fault, Reason};
use kodo_node::fact::{EventKind, LogClass};
use kodo_processes::Process;
use kodo_processes::notify::{Delivery, FromNotify, Outcome};

use crate::pid1::Pid1;
use kodo_engine::surface::Level;

impl Pid1 {
    /// Logs the result of an alert, or a problem that has lasted or ended.
    pub(crate) fn handle_notify_message(&mut self) {
        let (class, text) = match self.receive_from(Process::Notify) {
            Some((FromNotify::Log(class, text), _)) => (class, text),
            Some((FromNotify::Delivery(Delivery { channel, outcome: Outcome::Sent, text }), _)) => {
                self.faults.remove(|fault| fault.is(Reason::Channel, &channel));
                (LogClass::new(Level::Info, EventKind::AlertSent, &channel), text)
            }
            Some((FromNotify::Delivery(Delivery { channel, outcome, text }), _)) => {
                if outcome == Outcome::Lost {
                    self.faults.insert(Fault::new(Reason::Channel, &channel, &text));
                }
                (LogClass::new(Level::Warn, EventKind::AlertFailed, &channel), text)
            }
            None => return,
        };
        // It may quote a remote server.
        self.log_event(&class, &text.replace(char::is_control, " "));
    }

    /// Restarts the notify process after the alert channels have changed, and forgets their
    /// failures.
    pub(crate) fn renew_channels(&mut self) {
        self.faults.remove(|fault| fault.reason == Reason::Channel);
        self.restart(Process::Notify);
    }
}
