//! Gives DRBD the volume's partition when that appears, and takes it away when it goes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kodo_node::fact::LogClass;
use kodo_node::io::{MirrorProblem, ReplicaState, VolumeFacts};
use kodo_sys::clock;
use kodo_sys::disk::Disk;

use super::damage::{self, ReplicaVerdict};
use super::stall::IoCounters;
use super::{DAY, Mirror, State, status};
use crate::helpers::block_devices::find;
use crate::helpers::volume::disk::{Content, content, metadata};
use crate::helpers::volume::partition::{self, APPEAR_TIMEOUT, Partition};
use crate::helpers::volume::{Outcome, format, trim};

/// The time until a failed disk is first attached again. It doubles up to the second one, because
/// each failure pauses the other node's writes.
const REATTACH: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(3600)];

pub(super) struct Attachment<'m> {
    mirror: &'m Arc<Mirror>,
    /// The partition that DRBD has, or had until its disk failed.
    used: Option<Partition>,
    /// The identities of the partitions that had the name at the last scan.
    seen: Vec<Option<u64>>,
    has_device: bool,
    is_watched: bool,
    discards_to_zero: bool,
    /// When a missing partition is reported.
    expected_by: Option<Duration>,
    /// When a failed disk may be attached again, and the pause before the attempt after that.
    retry_at: Duration,
    pause: Duration,
}

impl<'m> Attachment<'m> {
    pub(super) fn new(mirror: &'m Arc<Mirror>) -> Attachment<'m> {
        let mut attachment = Attachment {
            mirror,
            used: None,
            seen: Vec::new(),
            has_device: false,
            is_watched: false,
            discards_to_zero: false,
            expected_by: Some(clock::boottime() + APPEAR_TIMEOUT),
            retry_at: Duration::ZERO,
            pause: REATTACH[0],
        };
        mirror.set_problem(Some(MirrorProblem::NoPartition));
        attachment.handle_disk_change();
        attachment
    }

    pub(super) fn path(&self) -> Option<PathBuf> {
        self.used.as_ref().map(Partition::path)
    }

    pub(super) fn uses_device(&self, device: Option<&str>) -> bool {
        self.used.as_ref().is_some_and(|used| Some(&*used.device) == device)
    }

    /// Whether the replicas stay equal if this node trims the volume.
    pub(super) fn may_trim(&self) -> bool {
        self.discards_to_zero
    }

    /// Follows a change of the disks.
    pub(super) fn handle_disk_change(&mut self) {
        let mirror = self.mirror;
        if let Some(used) = &self.used {
            if self.seen.contains(&used.identity()) {
                return;
            }
            if mirror.state().replica.is_primary() {
                // DRBD would notice it only with the next request.
                let _ = mirror.drbd.detach();
                return;
            }
            mirror.volume.alert(&format!("the disk with {} has been removed", used.device));
            self.release();
        }
        let mut found = find(&mirror.setup.partition.name);
        let identities: Vec<_> = found.iter().map(Partition::identity).collect();
        if identities == std::mem::replace(&mut self.seen, identities.clone()) {
            return;
        }
        if found.len() > 1 {
            skip_foreign_partitions(&mut found);
        }
        match (found.pop(), found.is_empty()) {
            (None, _) => mirror.set_problem(Some(MirrorProblem::NoPartition)),
            (Some(partition), true) => self.set_up(partition),
            (Some(_), false) => mirror.refuse(MirrorProblem::SeveralPartitions),
        }
    }

    /// The regular work: examines the replica, or attaches a disk again that has failed.
    pub(super) fn examine_or_reattach(&mut self) {
        self.handle_disk_change();
        let mirror = self.mirror;
        let now = clock::boottime();
        let Some(used) = self.used.clone() else {
            if mirror.state().facts.problem == Some(MirrorProblem::Unattached)
                && self.may_retry(now)
            {
                // The next scan tries again. The kernel may still have been releasing the old disk.
                self.seen.clear();
            }
            if self.expected_by.take_if(|by| now >= *by).is_some() && self.seen.is_empty() {
                let text = partition::absent_message(&mirror.setup.partition.name);
                // The storage helper may be making it.
                match mirror.setup.boot_disk {
                    Some(_) => mirror.volume.log(LogClass::WARN, &text),
                    None => mirror.volume.alert(&text),
                }
            }
            return;
        };
        let path = used.path();
        if !mirror.has_lost_disk() {
            mirror.state().reads_since = Some(now);
            mirror.examine_regularly(&path);
            mirror.state().reads_since = None;
            if now >= self.retry_at + DAY {
                self.pause = REATTACH[0];
            }
        } else if now >= self.retry_at && has_returned(&path) && self.may_retry(now) {
            match self.attach(&used) {
                Ok(()) => {
                    mirror.volume.log(LogClass::WARN, "the disk answers, and is attached again");
                }
                Err(why) => {
                    mirror.volume.alert(&format!("its disk cannot be attached again: {why}"));
                }
            }
        }
    }

    /// Counts an attempt to attach the disk, if one is due.
    fn may_retry(&mut self, now: Duration) -> bool {
        let is_due = now >= self.retry_at;
        if is_due {
            self.retry_at = now + self.pause;
            self.pause = REATTACH[1].min(self.pause * 2);
        }
        is_due
    }

    /// Takes the partition from a secondary. To a connected node, this is a failure of the disk.
    pub(super) fn release(&mut self) {
        let mirror = self.mirror;
        let _exclusive = mirror.connecting();
        mirror.state().is_released = true;
        // This fails if it is done already. If the disk stays attached, the kernel keeps its
        // partition.
        let _ = mirror.drbd.detach();
        mirror.disconnect_without_disk();
        self.used = None;
        self.expected_by = None;
        self.retry_at = Duration::ZERO;
        self.pause = REATTACH[0];
        self.seen.clear();
        let mut state = mirror.state();
        state.usability = ReplicaState::Unusable;
        state.metadata = None;
        state.discards = None;
        state.partition.clear();
        state.facts =
            VolumeFacts { apart_since: Some(clock::boottime()), ..VolumeFacts::default() };
        mirror.publish(&mut state);
        drop(state);
        mirror.set_problem(Some(MirrorProblem::NoPartition));
    }

    /// Creates the DRBD device if necessary, attaches this partition, and starts the threads that
    /// watch the replica.
    fn set_up(&mut self, partition: Partition) {
        let mirror = self.mirror;
        self.expected_by = None;
        mirror.set_problem(Some(MirrorProblem::Unattached));
        let added = if self.has_device { Ok(()) } else { mirror.drbd.add() };
        self.has_device = added.is_ok();
        let attached = added.and_then(|()| self.attach(&partition));
        if let Err(why) = &attached {
            mirror.volume.alert(&format!("{} is not used: {why}", partition.device));
        }
        if attached.is_err() && (!self.has_device || status::read(mirror.volume.id.0).is_diskless) {
            return;
        }
        if mirror.state().facts.problem == Some(MirrorProblem::Unattached) {
            mirror.set_problem(None);
        }
        self.used = Some(partition);
        self.retry_at = Duration::ZERO;
        self.pause = REATTACH[0];
        if !std::mem::replace(&mut self.is_watched, true) {
            let own = Arc::clone(mirror);
            std::thread::spawn(move || own.watch());
            let own = Arc::clone(mirror);
            std::thread::spawn(move || own.watch_stalls());
        }
    }

    /// Examines the partition, creates a replica on it if it is blank, attaches it, and connects to
    /// the other replica.
    fn attach(&mut self, partition: &Partition) -> Outcome {
        let mirror = self.mirror;
        let path = &partition.path();
        path.clone_into(&mut mirror.state().partition);
        let failed = |error| format!("I/O error: {error}");
        let disk = Disk::open(path).map_err(failed)?;
        match content(&disk).map_err(failed)? {
            Content::Copy(_) => drop(disk),
            Content::Nothing => {
                let text = format!("{} is blank: creating a new replica", path.display());
                mirror.volume.log(LogClass::INFO, &text);
                format::mark_new(&disk).map_err(failed)?;
                drop(disk);
                mirror.drbd.create(path)?;
            }
            Content::Foreign(why) => {
                mirror.set_problem(Some(MirrorProblem::ForeignPartition));
                return Err(format!("{why}. Nothing was written to it; see `kodo disk`"));
            }
        }
        let verdict = damage::examine(path)?;
        if let ReplicaVerdict::Refuse(problem) = verdict {
            mirror.refuse(problem);
            return Err("nothing was written to it".to_owned());
        }
        self.discards_to_zero = trim::discards_to_zero(&partition.disk);
        mirror.drbd.attach_disk(path, self.discards_to_zero)?;
        mirror.state().is_released = false;
        if verdict == ReplicaVerdict::Rebuild {
            mirror.rebuild()?;
        }
        mirror.connect(0)
    }
}

/// Beside a replica, a partition with other data only happens to have the same name.
fn skip_foreign_partitions(found: &mut Vec<Partition>) {
    let read =
        |partition: &Partition| Disk::open(&partition.path()).and_then(|disk| content(&disk));
    if found.iter().any(|partition| matches!(read(partition), Ok(Content::Copy(_)))) {
        found.retain(|partition| !matches!(read(partition), Ok(Content::Foreign(_))));
    }
}

/// Whether a partition can be read again. No write from before its failure may be on its way,
/// because that could land after the resync.
fn has_returned(partition: &Path) -> bool {
    IoCounters::of(partition).in_flight == 0 && metadata(partition).is_ok()
}

impl Mirror {
    /// Whether DRBD has detached the disk of a standby, and the connection has ended since.
    fn has_lost_disk(&self) -> bool {
        let State { replica, reattaches, .. } = &*self.state();
        replica.is_diskless() && replica.is_standalone() && !replica.is_primary() && !reattaches
    }

    fn set_problem(&self, problem: Option<MirrorProblem>) {
        let mut state = self.state();
        state.facts.problem = problem;
        self.volume.report_facts(state.facts);
    }
}
