//! The volume helper: the data of groups, and heartbeats over a shared disk.
//!
//! It sets each volume up, mounts it on the node that the engine chooses, and reports its state
//! here. Everything may hang for as long as a disk does. So each volume has a thread of its own,
//! which carries out its [`VolumeTask`]s one after the other. Each kind has a module: [`mirror`],
//! [`shared`] and [`synced`]. A second thread serves exports, imports and backups: [`archive`].

mod archive;
mod disk;
mod durable;
mod file_system;
mod format;
mod heartbeat;
mod hold;
mod job_records;
mod mapping;
mod mirror;
mod own_files;
mod partition;
mod repair;
mod shared;
mod snapshot;
mod superblock;
mod synced;
mod trim;
mod usage;

use std::os::fd::{AsFd as _, BorrowedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use kodo_api::VolumeAction;
use kodo_engine::surface::ActionReason;
use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::{ActError, Action, ReplicaState, ReplicaStatus, Token, VolumeFacts, VolumeId};
use kodo_settings::disks::Refusal;
use kodo_settings::volume::FileSystem;
use kodo_sys::Result;
use kodo_sys::seqpacket::Channel;

use self::archive::ArchiveHandle;

pub(crate) use self::archive::child::run as archive_child;
pub(super) use self::disk::has_replica;
pub(super) use self::format::is_blank;
use self::mapping::DeviceMapping;
use self::mirror::Mirror;
pub(crate) use self::mirror::question::{KERNEL, ask};
use self::repair::Repair;
pub(crate) use self::synced::child as sync_child;
use super::block_devices::{DiskEvent, DiskWatcher};
use super::tools;
use kodo_processes::channel::{DATAGRAM, Link};
use kodo_processes::storage::{Reply, VolumeQuery};
use kodo_processes::volume::{
    FromVolume, Secrets, StoreSetup, ToVolume, VolumeGroupState, VolumeSetup,
};

/// Volumes are mounted below this directory. It is a mount point, which services leave behind with
/// everything below it.
pub(crate) const MOUNTED: &str = "/run/volume";
/// The error for PID 1: `EIO`. The log has the reason.
const FAILED: ActError = ActError::Errno(5);

/// A command for the thread of a volume.
enum VolumeTask {
    /// Partitions came or went.
    DisksChanged,
    Mount(Token, ActionReason),
    Unmount(Token),
    Operator(Token, VolumeAction),
    /// A question of the storage helper.
    Ask(VolumeQuery, ReplyChannel),
}

/// The channel on which the storage helper waits for a reply.
struct ReplyChannel(Link);

impl ReplyChannel {
    /// Does nothing if the helper has stopped waiting: the operator has been told of a refusal.
    fn reply(mut self, reply: impl FnOnce() -> Reply) {
        if matches!(self.0.is_readable_within(Some(Duration::ZERO)), Ok(false)) {
            let _ = self.0.send(&reply());
        }
    }
}

/// The thread of a volume.
struct VolumeThread {
    tasks: Sender<VolumeTask>,
    mirror: Option<Arc<Mirror>>,
    volume: Volume,
}

pub(crate) fn run(mut pid1: Link) -> Result<()> {
    let Some((ToVolume::Setup(setups, secrets, heartbeat), _)) = pid1.receive()? else {
        return Ok(());
    };
    let mut storage = DiskWatcher::new(&pid1)?;
    let channel = Channel::from_fd(pid1.as_fd().try_clone_to_owned()?);
    let node = Arc::new(SharedContext { channel, secrets: Mutex::new(secrets) });
    std::fs::create_dir_all(tools::LOCKS)?;
    file_system::prepare()?;
    if setups.iter().flatten().any(|setup| !matches!(setup.store, StoreSetup::Synced(_))) {
        file_system::limit_dirty_memory()?;
    }
    if let Some(setup) = heartbeat {
        let node = Arc::clone(&node);
        thread::spawn(move || heartbeat::run(&setup, &node));
    }
    let numbered = setups.into_iter().zip((0..).map(VolumeId));
    let workers: Vec<Option<VolumeThread>> = numbered
        .map(|(setup, id)| Some(VolumeThread::start(id, setup?, &node, &mut storage)))
        .collect();
    for trouble in storage.errors.drain(..) {
        node.report(&FromVolume::Log(LogClass::alert(EventKind::DiskError, ""), trouble));
    }
    mirror::question::listen(
        workers.iter().flatten().filter_map(|worker| worker.mirror.clone()).collect(),
    )?;
    let worker = |id: VolumeId| workers.get(usize::from(id.0))?.as_ref();
    let submit_to = |id, task| worker(id).is_some_and(|worker| worker.submit(task));
    while let Some(next) = storage.next(&mut pid1)? {
        let DiskEvent::Request(request, attached) = next else {
            for worker in workers.iter().flatten() {
                worker.submit(VolumeTask::DisksChanged);
            }
            continue;
        };
        match request {
            ToVolume::Act(token, Action::Mount(id, why))
                if submit_to(id, VolumeTask::Mount(token, why)) => {}
            ToVolume::Act(token, Action::Unmount(id)) => {
                // A volume that is never used here is not mounted.
                if !submit_to(id, VolumeTask::Unmount(token)) {
                    node.report(&FromVolume::Done(token, Ok(())));
                }
            }
            ToVolume::Act(token, _) => node.report(&FromVolume::Done(token, Err(ActError::Absent))),
            ToVolume::OperatorCommand(token, id, action) => {
                submit_to(id, VolumeTask::Operator(token, action));
            }
            ToVolume::GoAlone(id, question) => {
                if let Some(mirror) = worker(id).and_then(|worker| worker.mirror.as_ref()) {
                    mirror.go_alone(question);
                }
            }
            ToVolume::Archive(id, relayed) => {
                if let Some((worker, memory)) = worker(id).zip(attached) {
                    worker.volume.archives.relay(relayed, memory);
                }
            }
            ToVolume::Job(id, title, record) => {
                if let Some(worker) = worker(id) {
                    worker.volume.archives.store_job(title, record);
                }
            }
            ToVolume::Ask(id, question) => {
                if let Some(channel) = attached {
                    submit_to(id, VolumeTask::Ask(question, ReplyChannel(channel.into())));
                }
            }
            ToVolume::Situation(id, situation) => {
                if let Some(worker) = worker(id) {
                    *worker.volume.situation() = situation;
                }
            }
            ToVolume::Secrets(secrets) | ToVolume::Setup(_, secrets, _) => {
                *node.secrets() = secrets;
            }
        }
    }
    Ok(())
}

impl VolumeThread {
    fn start(
        id: VolumeId,
        setup: VolumeSetup,
        node: &Arc<SharedContext>,
        storage: &mut DiskWatcher,
    ) -> VolumeThread {
        let (tasks, received) = channel();
        let (archives, events) = ArchiveHandle::new();
        let volume = Volume {
            id,
            file_system: setup
                .partition()
                .map(|partition| partition.file_system)
                .unwrap_or_default(),
            name: setup.name,
            start_timeout: setup.start_timeout,
            durable: setup.durable,
            owners: setup.owners,
            node: Arc::clone(node),
            archives,
            mapping: DeviceMapping::of(id),
            holds: Arc::default(),
            wanted: Arc::default(),
            situation: Arc::default(),
            repair: Repair::default(),
        };
        let shared = volume.clone();
        let own = volume.clone();
        thread::spawn(move || archive::serve(&own, &events));
        if setup.has_backup
            && let Err(error) = archive::lease::listen(&volume)
        {
            volume.alert(&format!("its backups cannot be set up: {error}"));
        }
        // A module that needs a checksum does not name the module that computes it.
        let modules = ["crc32c_generic", "dm_snapshot", volume.file_system.name()];
        let mut mirror = None;
        match setup.store {
            StoreSetup::Mirrored(setup) => {
                storage.require(&modules);
                storage.require(&["drbd"]);
                let own = Arc::clone(mirror.insert(Mirror::new(volume, setup)));
                thread::spawn(move || own.serve(&received))
            }
            StoreSetup::Shared(setup) => {
                storage.require(&modules);
                thread::spawn(move || shared::serve(&volume, &setup, &received))
            }
            StoreSetup::Synced(setup) => {
                thread::spawn(move || synced::serve(&volume, &setup, &received))
            }
        };
        VolumeThread { tasks, mirror, volume: shared }
    }

    /// Queues a task for the volume's thread. Returns false if that thread has ended.
    fn submit(&self, task: VolumeTask) -> bool {
        if let VolumeTask::Mount(..) | VolumeTask::Unmount(_) = task {
            self.volume.wanted.store(matches!(task, VolumeTask::Mount(..)), Ordering::Relaxed);
        }
        // The volume's thread is busy with that repair.
        if let VolumeTask::Ask(VolumeQuery::RepairProgress(line), asker) = task {
            asker.reply(|| Ok(self.volume.repair.progress(line)));
            return true;
        }
        match (&task, &self.mirror) {
            (VolumeTask::Unmount(_), Some(mirror)) => mirror.interrupt(),
            // The volume's thread may wait for the answer that this order gives.
            (VolumeTask::Operator(token, VolumeAction::Vouch), Some(mirror))
                if mirror.vouch_while_asking(*token) =>
            {
                return true;
            }
            _ => {}
        }
        self.tasks.send(task).is_ok()
    }
}

/// The connection to PID 1 and the secrets, which all threads share.
struct SharedContext {
    /// The way to PID 1.
    channel: Channel,
    secrets: Mutex<Secrets>,
}

impl SharedContext {
    fn secrets(&self) -> MutexGuard<'_, Secrets> {
        self.secrets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn report(&self, message: &FromVolume) {
        self.report_with(message, None);
    }

    fn report_with(&self, message: &FromVolume, attached: Option<BorrowedFd<'_>>) {
        let mut buffer = [0; DATAGRAM];
        if let Ok(bytes) = kodo_processes::channel::encode(message, &mut buffer) {
            // If PID 1 is gone, so is this node.
            let _ = self.channel.send_waiting(bytes, attached);
        }
    }
}

/// The result of a step. The error is for operators.
type Outcome<T = ()> = std::result::Result<T, String>;

/// A volume of any kind, for reports to PID 1.
#[derive(Clone)]
struct Volume {
    id: VolumeId,
    name: String,
    file_system: FileSystem,
    start_timeout: Duration,
    durable: Vec<String>,
    owners: Vec<(String, (u32, u32))>,
    node: Arc<SharedContext>,
    archives: ArchiveHandle,
    mapping: DeviceMapping,
    holds: hold::Holds,
    /// The newest command was to mount, not to unmount.
    wanted: Arc<AtomicBool>,
    situation: Arc<Mutex<VolumeGroupState>>,
    repair: Repair,
}

impl Volume {
    fn situation(&self) -> MutexGuard<'_, VolumeGroupState> {
        self.situation.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Raises a lasting problem of the volume, or with `None` ends it.
    fn set_fault(&self, reason: kodo_api::Reason, cause: Option<String>) {
        self.node.report(&FromVolume::Fault(reason, self.name.clone(), cause));
    }

    /// The refusal to destroy a partition that is mounted.
    fn in_use_refusal(&self, place: &str) -> Refusal {
        Refusal::new(
            format!("volume {} is in use on {place}", self.name),
            "`kodo standby` that node first; with a shared disk, all of its nodes",
        )
    }

    /// The refusal to destroy data that may exist nowhere else.
    fn last_replica_refusal(&self) -> Refusal {
        Refusal::new(
            format!(
                "the partition that it has for volume {} may hold the only current data",
                self.name
            ),
            format!(
                "wait until `kodo volume {}` shows two replicas in sync. Only if that data is no longer wanted: `kodo disk erase --last-replica`",
                self.name
            ),
        )
    }

    fn log(&self, class: LogClass, text: &str) {
        self.node.report(&FromVolume::Log(class, format!("volume {}: {text}", self.name)));
    }

    fn alert(&self, text: &str) {
        self.log(LogClass::alert(EventKind::VolumeError, &self.name), text);
    }

    /// Answers a command to mount or unmount.
    fn done(&self, token: Token, result: Outcome) {
        let result = result.inspect_err(|why| self.alert(why));
        self.node.report(&FromVolume::Done(token, result.map_err(|_| FAILED)));
    }

    /// Answers an operator. Returns whether the command has begun.
    fn answer_operator(&self, token: Token, result: Outcome) -> bool {
        let begun = result.is_ok();
        self.node.report(&FromVolume::CommandDone(token, result));
        begun
    }

    fn report_facts(&self, facts: VolumeFacts) {
        self.node.report(&FromVolume::Facts(self.id, facts));
    }

    /// Reports whether a volume without a partner can be used here.
    fn report_usable(&self, yes: bool) {
        let state = if yes { ReplicaState::Alone } else { ReplicaState::Unusable };
        self.node.report(&FromVolume::Copy(
            self.id,
            ReplicaStatus { state, ..ReplicaStatus::default() },
            0,
        ));
    }
}
