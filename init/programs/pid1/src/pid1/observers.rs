//! PID 1's side of what operators see: the admin child's settings, stored events,
//! the time of day and alerts. No decision depends on any of it.

use std::os::fd::{AsFd as _, OwnedFd};
use std::time::Duration;

use kodo_api::{Fault, Reason};
use kodo_node::fact::{Class, EventKind};
use kodo_node::status::{DiskStatus, Status};
use kodo_processes::Process;
use kodo_processes::admin::FromNode;
use kodo_processes::admin_setup::AdminConfig;
use kodo_processes::dev::ToDev;
use kodo_processes::disk::ToDisk;
use kodo_processes::notify::{Delivery, FromNotify, Outcome};
use kodo_processes::time::{Correction, Report};
use kodo_sys::clock;

use super::{Level, Pid1};

const _: () = assert!(
    kodo_sys::time_of_day::SLEW_PPM * 20 <= 10_000,
    "slewing uses at most a twentieth of the 1 % by which the clocks of a lease may differ"
);

#[derive(Debug, Default)]
pub(super) struct Observers {
    /// Whether the state partition was read, and the newest events for it or from it.
    journal: Option<Option<OwnedFd>>,
    /// Whether those are still to be written.
    unstored: bool,
    /// Whether the engine has confirmed that the state partition belongs to kodo.
    owns_partition: bool,
    /// The uptime at which NTP last confirmed the clock, unless it was disputed since.
    synchronized_at: Option<Duration>,
    clock_problem: Option<String>,
    /// The sum of all steps of the clock into the past.
    pub(super) clock_set_back: Duration,
}

impl Pid1 {
    /// The settings of the admin child, if there is one.
    pub(super) fn admin_config(&self) -> Option<AdminConfig> {
        let mut config = self.plan.duties.admin.clone()?;
        config.addresses.extend(self.ports.leased);
        config.boot = self.node.boot();
        Some(config)
    }

    /// Sends the current settings to the admin process, with the engine's keys removed. Returns
    /// whether they were sent.
    pub(super) fn send_admin_settings(&self) -> bool {
        let mut engine = Box::new(self.node.engine_config().clone());
        (engine.keys, engine.witness_key, engine.witness_id) = Default::default();
        let memory = self
            .admin_config()
            .and_then(|config| kodo_processes::channel::memory::encode(&(config, engine)).ok());
        memory.is_some_and(|memory| {
            self.processes.try_send_with(Process::Admin, &FromNode::Setup, Some(memory.as_fd()))
        })
    }

    /// The disk helper has read the events on the state partition.
    pub(super) fn journal_found(&mut self, events: Option<OwnedFd>) {
        self.observers.journal = Some(events);
        self.send_journal();
    }

    /// Sends the stored events to the admin process, once the state partition has been read.
    pub(super) fn send_journal(&self) {
        if let Some(events) = &self.observers.journal {
            self.processes.try_send_with(
                Process::Admin,
                &FromNode::Journal,
                events.as_ref().map(OwnedFd::as_fd),
            );
        }
    }

    /// The admin child has new events for the state partition. They are not read here.
    pub(super) fn journal_changed(&mut self, events: Option<OwnedFd>) {
        if let Some(known) = &mut self.observers.journal {
            *known = events;
            self.observers.unstored = true;
        }
    }

    /// Marks the state partition, so that the next boot does not report an unplanned reboot.
    pub(super) fn record_shutdown(&self) {
        if self.observers.owns_partition {
            self.processes.try_send(Process::Disk, &ToDisk::Shutdown);
        }
    }

    /// Has the events written. Called regularly.
    pub(super) fn watch_journal(&mut self, status: &Status) {
        let own = status.nodes.iter().find(|node| node.name == status.node);
        self.observers.owns_partition = own.is_some_and(|node| node.disk == DiskStatus::Kept);
        if let Some(Some(events)) = &self.observers.journal
            && self.observers.unstored
            && self.observers.owns_partition
            && self.processes.is_idle(Process::Disk)
        {
            self.observers.unstored = self
                .processes
                .send_with(Process::Disk, &ToDisk::Journal, Some(events.as_fd()))
                .is_err();
        }
    }

    /// Handles a measurement of the time process.
    pub(super) fn time_event(&mut self) {
        let Some((Report { correction, problem }, _)) = self.hear(Process::Time) else { return };
        if let Some(text) = problem.as_ref().filter(|_| problem != self.observers.clock_problem) {
            self.note(&Class::WARN, text);
        }
        self.observers.clock_problem = problem;
        if let Some(correction) = correction {
            self.observers.synchronized_at = self.correct_clock(correction).then(clock::boottime);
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
            self.observers.clock_set_back += Duration::from_micros(micros.min(0).unsigned_abs());
            self.note(&Class::INFO, &format!("the clock is set by NTP: {:+} ms", micros / 1000));
        }
        is_sent
    }

    /// Sends the state of time synchronization to the admin process, if NTP is configured.
    pub(super) fn publish_clock(&self) {
        let synchronized_at = self.observers.synchronized_at;
        let problem = self.observers.clock_problem.clone();
        if self.plan.duties.settings.contains_key(&Process::Time) {
            self.processes.try_send(Process::Admin, &FromNode::Clock { synchronized_at, problem });
        }
    }

    /// Logs the result of an alert, or a problem that has lasted or ended.
    pub(super) fn notify_event(&mut self) {
        let (class, text) = match self.hear(Process::Notify) {
            Some((FromNotify::Log(class, text), _)) => (class, text),
            Some((FromNotify::Delivery(Delivery { channel, outcome: Outcome::Sent, text }), _)) => {
                self.faults.remove(|fault| fault.is(Reason::Channel, &channel));
                (Class::new(Level::Info, EventKind::AlertSent, &channel), text)
            }
            Some((FromNotify::Delivery(Delivery { channel, outcome, text }), _)) => {
                if outcome == Outcome::Lost {
                    self.faults.insert(Fault::new(Reason::Channel, &channel, &text));
                }
                (Class::new(Level::Warn, EventKind::AlertFailed, &channel), text)
            }
            None => return,
        };
        // It may quote a remote server.
        self.note(&class, &text.replace(char::is_control, " "));
    }

    /// Restarts the notify process after the alert channels have changed, and forgets their
    /// failures.
    pub(super) fn renew_channels(&mut self) {
        self.faults.remove(|fault| fault.reason == Reason::Channel);
        self.restart(Process::Notify);
    }
}
