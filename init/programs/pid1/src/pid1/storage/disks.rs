//! PID 1's side of the storage helper. No failover depends on it, and its list of disks is not read
//! here.

use std::os::fd::{AsFd as _, OwnedFd};
use std::time::Duration;

use kodo_node::fact::LogClass;
use kodo_node::io::Token;
use kodo_node::status::{Name, Status};
use kodo_processes::Process;
use kodo_processes::admin::FromNode;
use kodo_processes::storage::{FromStorage, StorageSetup, ToStorage};
use kodo_processes::volume::ToVolume;
use kodo_sys::seqpacket;

use crate::kernel;
use crate::pid1::Pid1;
use crate::pid1::processes::Phase;

#[derive(Default)]
pub(super) struct Disks {
    /// The helper's newest list, as memory.
    list: Option<OwnedFd>,
    /// The helper waits for a disk, which this node may not even use.
    is_stalled: bool,
    /// When a disk or a volume's writes were last seen waiting, unless that is long ago.
    blocked_at: Option<Duration>,
}

impl Pid1 {
    /// Starts the helper if this node is known to use a disk. Other nodes start it for a request.
    pub(crate) fn find_disks(&mut self) {
        let mut volumes = self.plan.volumes.iter().flatten();
        if self.storage.image.disk.is_some() || volumes.any(|volume| volume.partition().is_some()) {
            self.start_storage();
        }
    }

    /// Starts the storage helper if it is down and the drivers are loaded.
    fn start_storage(&mut self) {
        if self.machine.has_drivers()
            && matches!(self.processes.state(Process::Storage).phase, Phase::Down)
        {
            // If this fails, the next request is refused, and tries again.
            let _ = seqpacket::pair().and_then(|pair| self.launch(Process::Storage, pair));
        }
    }

    pub(crate) fn set_up_storage(&self) {
        let setup = StorageSetup {
            volumes: self.plan.volumes.clone(),
            heartbeat_partition: self
                .plan
                .heartbeat
                .as_ref()
                .map(|heartbeat| heartbeat.partition.clone()),
            image: self.image_status().map(|slots| slots.image),
        };
        self.processes.try_send(Process::Storage, &ToStorage::Setup(setup));
    }

    pub(crate) fn scan_disks(&mut self, token: Token) {
        self.ask_storage(token, &ToStorage::Scan(token), None);
    }

    pub(crate) fn relay_disk_command(
        &mut self,
        token: Token,
        operator: Name,
        memory: Option<&OwnedFd>,
    ) {
        let keys = self.plan.duties.secrets.disks.clone();
        self.ask_storage(token, &ToStorage::Command { token, operator, keys }, memory);
    }

    /// Sends an operator's request to the storage helper, or refuses it if that fails.
    fn ask_storage(&mut self, token: Token, request: &ToStorage, memory: Option<&OwnedFd>) {
        self.start_storage();
        if !self.processes.try_send_with(Process::Storage, request, memory.map(OwnedFd::as_fd)) {
            self.answer_done(token, Err("this node is still looking for its disks".to_owned()));
        }
    }

    /// Sends the newest list of disks to the admin process.
    pub(crate) fn publish_disks(&self) {
        if let Some(disks) = &self.storage.disks.list {
            self.processes.try_send_with(Process::Admin, &FromNode::Disks, Some(disks.as_fd()));
        }
    }

    /// Keeps the kernel from taking tasks that wait for a volume or a disk for hung ones. Called
    /// regularly.
    pub(crate) fn suspend_hung_task_panic(&mut self, status: &Status) {
        let disks = &mut self.storage.disks;
        let is_blocked = disks.is_stalled
            || status.volumes.iter().any(|volume| volume.replica.asks || volume.replica.is_stalled);
        let was_suspended = disks.blocked_at.is_some();
        // The last task may get its turn long after the first.
        let recently = disks.blocked_at.filter(|at| status.uptime < *at + kernel::HUNG_TASK);
        disks.blocked_at = if is_blocked { Some(status.uptime) } else { recently };
        if disks.blocked_at.is_some() != was_suspended
            && let Err(error) = kernel::panic_on_hung_task(was_suspended)
        {
            self.log_event(
                &LogClass::WARN,
                &format!("cannot set whether hung tasks panic: {error}"),
            );
        }
    }

    pub(crate) fn handle_storage_message(&mut self) {
        let Some((message, attached)) = self.receive_from(Process::Storage) else { return };
        match message {
            FromStorage::Disks { is_stalled } => {
                self.storage.disks.list = attached;
                self.storage.disks.is_stalled = is_stalled;
                self.publish_disks();
            }
            FromStorage::Done(token, result) => self.answer_done(token, result),
            // If this fails, the channel is closed without a reply.
            FromStorage::Ask(id, question) => {
                let channel = attached.as_ref().map(OwnedFd::as_fd);
                self.processes.try_send_with(
                    Process::Volume,
                    &ToVolume::Ask(id, question),
                    channel,
                );
            }
            FromStorage::Log(class, text) => self.log_event(&class, &text),
        }
    }
}
