//! Carries the admin process's events to the state partition, and back after a boot.

use std::os::fd::{AsFd as _, OwnedFd};

use kodo_node::status::{DiskStatus, Status};
use kodo_processes::Process;
use kodo_processes::admin::FromNode;
use kodo_processes::disk::ToDisk;

use crate::pid1::Pid1;

#[derive(Debug, Default)]
pub(super) struct Journal {
    /// Whether the state partition was read, and the newest events for it or from it.
    events: Option<Option<OwnedFd>>,
    /// Whether those are still to be written.
    unstored: bool,
    /// Whether the engine has confirmed that the state partition belongs to kodo.
    owns_partition: bool,
}

impl Pid1 {
    /// Takes the events that the disk helper has read from the state partition.
    pub(crate) fn handle_stored_journal(&mut self, events: Option<OwnedFd>) {
        self.monitoring.journal.events = Some(events);
        self.send_journal();
    }

    /// Sends the stored events to the admin process, once the state partition has been read.
    pub(crate) fn send_journal(&self) {
        if let Some(events) = &self.monitoring.journal.events {
            self.processes.try_send_with(
                Process::Admin,
                &FromNode::Journal,
                events.as_ref().map(OwnedFd::as_fd),
            );
        }
    }

    /// Takes the admin process's new events for the state partition, without reading them.
    pub(super) fn handle_new_journal(&mut self, events: Option<OwnedFd>) {
        if let Some(known) = &mut self.monitoring.journal.events {
            *known = events;
            self.monitoring.journal.unstored = true;
        }
    }

    /// Marks the state partition, so that the next boot does not report an unplanned reboot.
    pub(crate) fn record_shutdown(&self) {
        if self.monitoring.journal.owns_partition {
            self.processes.try_send(Process::Disk, &ToDisk::Shutdown);
        }
    }

    /// Asks the disk helper to write new events, if it is idle. Called regularly.
    pub(crate) fn watch_journal(&mut self, status: &Status) {
        let own = status.nodes.iter().find(|node| node.name == status.node);
        self.monitoring.journal.owns_partition =
            own.is_some_and(|node| node.disk == DiskStatus::Kept);
        if let Some(Some(events)) = &self.monitoring.journal.events
            && self.monitoring.journal.unstored
            && self.monitoring.journal.owns_partition
            && self.processes.is_idle(Process::Disk)
        {
            self.monitoring.journal.unstored = self
                .processes
                .send_with(Process::Disk, &ToDisk::Journal, Some(events.as_fd()))
                .is_err();
        }
    }
}
