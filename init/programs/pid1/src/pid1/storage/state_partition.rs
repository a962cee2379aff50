//! PID 1's side of the disk helper, which may hang or die without harm to the cluster.

use std::time::Duration;

use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::Input;
use kodo_processes::Process;
use kodo_processes::disk::{FromDisk, ToDisk};
use kodo_processes::files::ToFiles;
use kodo_processes::plan::Plan;
use kodo_sys::clock;

use crate::pid1::Pid1;
use kodo_engine::surface::Level;

/// "Try again": the helper accepts no more requests.
const EAGAIN: i32 = 11;

/// Time after boot by which an optional partition is expected. It is still used if it comes later.
const OPTIONAL: Duration = Duration::from_secs(15);

const _: () = assert!(
    OPTIONAL.as_secs() < kodo_engine::limits::STATE_UNREAD.as_secs(),
    "the engine must not report an optional partition as missing"
);

/// What is known of the state partition.
#[derive(Debug, Default)]
pub(crate) struct StatePartition {
    /// The cluster file does not name it, and the node is still waiting for it.
    pub(crate) optional: bool,
    /// It was found at some time since boot.
    found: bool,
    /// The time by which it is expected has passed.
    pub(crate) overdue: bool,
    /// The kernel's name for it, while it is there.
    device: Option<String>,
}

impl StatePartition {
    pub(crate) fn new(plan: &Plan) -> StatePartition {
        StatePartition { optional: plan.state_is_optional, ..StatePartition::default() }
    }

    /// The kernel's name for it, while it is there.
    pub(crate) fn device(&self) -> Option<String> {
        self.device.clone()
    }
}

impl Pid1 {
    /// Lets the helper look for its disk, once all other drivers are loaded.
    pub(crate) fn find_state_partition(&mut self) {
        if let Some(name) = &self.plan.state_partition {
            // If this fails, no partition is found, and the node logs that in time.
            self.processes.try_send(Process::Disk, &ToDisk::Find(name.clone()));
        }
    }

    /// Requests to write a table.
    pub(crate) fn persist(&mut self, serial: u64, table: &[u8]) {
        let message = ToDisk::Write { serial, table: table.to_vec() };
        let answer = match self.processes.send(Process::Disk, &message) {
            Ok(()) => return,
            Err(_) if self.processes.runs(Process::Disk) => {
                Input::StateWritten(serial, Err(EAGAIN))
            }
            Err(_) => Input::StateGone,
        };
        self.node.handle(clock::boottime(), answer);
    }

    /// Tells the files helper where to store changes. The change that is stored there is read
    /// first, so that an older one cannot overwrite it.
    pub(crate) fn send_partition(&mut self) {
        if self.processes.runs(Process::Files)
            && !self.changes.cluster_file.is_reading_stored_change()
        {
            // If this fails, the status does not show the change as stored.
            let _ = self
                .send_to_files(&ToFiles::Partition(self.storage.partition.device.clone()), None);
        }
    }

    /// Whether a stored change may still be loaded: the state partition is being read, or the
    /// search for it has not ended.
    pub(crate) fn awaits_stored_change(&self) -> bool {
        let StatePartition { found, overdue, .. } = self.storage.partition;
        self.changes.cluster_file.is_reading_stored_change()
            || (self.plan.state_partition.is_some() && !found && !overdue)
    }

    /// Gives up waiting for a partition that the cluster file does not name: a `kodo.img` on a CD
    /// has none. Called regularly.
    pub(crate) fn watch_partition(&mut self, now: Duration) {
        let partition = &mut self.storage.partition;
        partition.overdue |= now >= self.machine.start() + OPTIONAL;
        if partition.optional && !partition.found && partition.overdue {
            partition.optional = false;
            self.log_event(
                &LogClass::INFO,
                "no state partition so far: nothing is kept through a power loss",
            );
            self.handle_input(Input::StateGone);
        }
    }

    pub(crate) fn handle_disk_message(&mut self) {
        let Some((message, kept)) = self.receive_from(Process::Disk) else {
            return;
        };
        match message {
            FromDisk::Found { device, slots } => {
                let name = self.plan.state_partition.as_deref().unwrap_or_default();
                let text = format!("state partition {name}: it is {device}");
                self.log_event(&LogClass::INFO, &text);
                let partition = &mut self.storage.partition;
                partition.device = Some(device);
                let found_before = core::mem::replace(&mut partition.found, true);
                match kept.filter(|_| !found_before) {
                    Some(kept) => self.read_stored_change(slots, kept),
                    None => self.handle_input(Input::StateFound([&slots[0], &slots[1]])),
                }
                self.send_partition();
            }
            FromDisk::Written { serial, result } => {
                self.handle_input(Input::StateWritten(serial, result));
            }
            FromDisk::Journal => self.handle_stored_journal(kept),
            FromDisk::CleanShutdown => {
                self.log_event(
                    &LogClass::new(Level::Info, EventKind::CleanShutdown, ""),
                    "the last shutdown was graceful",
                );
            }
            FromDisk::Gone => self.handle_partition_loss(),
            FromDisk::Trouble(text) => {
                self.log_event(&LogClass::alert(EventKind::DiskError, ""), &text);
            }
        }
    }

    /// Reports to the node and the files helper that the state partition is no longer usable.
    pub(crate) fn handle_partition_loss(&mut self) {
        // The engine reports by itself that a required partition was never found.
        if self.storage.partition.device.take().is_some() {
            self.handle_input(Input::StateGone);
            self.send_partition();
        }
    }
}
