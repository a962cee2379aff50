//! The list of disks. Each disk is read by a thread of its own, so one that hangs hides no other.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::thread;
use std::time::Duration;

use kodo_api::NodeDisk;
use kodo_processes::channel::memory;
use kodo_processes::storage::{Examined, FromStorage};
use kodo_sys::clock;

use super::inventory::{self, Drive};
use super::{Helper, boot_disk, content, lock};
use crate::helpers::tools;

/// Interval at which the disks and their SMART data are read.
const INTERVAL: Duration = Duration::from_secs(600);
/// A request for the list reads SMART data that is older than this.
pub(super) const SMART_ON_REQUEST: Duration = Duration::from_secs(10);
/// Interval of the list while a disk is being written.
const PROGRESS: Duration = Duration::from_secs(5);
/// A new disk comes with an event for each partition. They are read once, after this time.
const SETTLING: Duration = Duration::from_millis(300);
/// A disk that takes longer is listed as not answering.
const TIMEOUT: Duration = Duration::from_secs(5);
const SMARTCTL: &str = "usr/sbin/smartctl";
/// Bytes of smartctl's output that are kept. Those of a hundred disks fit into one message.
const SMART_BYTES: u64 = 32 << 10;

#[derive(Default)]
pub(super) struct DiskSurvey {
    /// By their sequence numbers.
    disks: BTreeMap<u64, DiskEntry>,
    /// Disks or partitions have come or gone.
    is_stale: bool,
}

#[derive(Default)]
struct DiskEntry {
    drive: Drive,
    /// Its serial number is as the disk reports it.
    disk: NodeDisk,
    is_reading: bool,
    smart: Vec<u8>,
    smart_at: Option<Duration>,
    is_reading_smart: bool,
}

impl DiskEntry {
    fn is_stalled(&self) -> bool {
        let is_late = self.smart_at.is_some_and(|at| clock::boottime() >= at + TIMEOUT);
        (self.is_reading && self.disk.error.is_some()) || (self.is_reading_smart && is_late)
    }
}

impl DiskSurvey {
    /// All disks, with serial numbers that differ.
    pub(super) fn list(&self) -> Vec<(Drive, NodeDisk)> {
        let one = |DiskEntry { drive, disk, .. }: &DiskEntry| {
            let same_serial = self.disks.values().filter(|other| other.disk.serial == disk.serial);
            let mut disk = disk.clone();
            if disk.serial.is_empty() || same_serial.count() > 1 {
                disk.serial = format!("{}@{}", disk.serial, drive.address());
            }
            (drive.clone(), disk)
        };
        self.disks.values().map(one).collect()
    }
}

impl Helper {
    /// Keeps the list current, for ever.
    pub(super) fn watch(self: &Arc<Helper>) {
        let mut boot_disk = boot_disk::BootDiskWatcher::new();
        loop {
            self.scan(INTERVAL / 2);
            let due =
                clock::boottime() + boot_disk.create_missing_partitions(self).unwrap_or(INTERVAL);
            while let Some(left) = due.checked_sub(clock::boottime()) {
                let is_busy = lock(&self.commands).is_busy();
                let wait = if is_busy { left.min(PROGRESS) } else { left };
                let waited = self
                    .changed
                    .wait_timeout_while(lock(&self.survey), wait, |survey| !survey.is_stale);
                let (survey, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
                drop(survey);
                if !timeout.timed_out() {
                    break;
                }
                self.publish();
            }
            clock::sleep(SETTLING);
            lock(&self.survey).is_stale = false;
        }
    }

    pub(super) fn survey_soon(&self) {
        lock(&self.survey).is_stale = true;
        self.changed.notify_all();
    }

    /// Reads all disks, and publishes the list. SMART data is read if it is older than `smart_age`.
    pub(super) fn scan(self: &Arc<Helper>, smart_age: Duration) {
        let drives = inventory::drives(Path::new("/sys/block"));
        let now = clock::boottime();
        let has_smartctl = Path::new(tools::TOOLS).join(SMARTCTL).exists();
        let mut survey = lock(&self.survey);
        survey.disks.retain(|sequence, _| drives.iter().any(|drive| drive.sequence == *sequence));
        for drive in drives {
            let new = || DiskEntry { disk: content::identify(&drive), ..DiskEntry::default() };
            let entry = survey.disks.entry(drive.sequence).or_insert_with(new);
            entry.drive.clone_from(&drive);
            let is_due = entry.smart_at.is_none_or(|at| now >= at + smart_age);
            if has_smartctl && drive.may_have_smart() && is_due && !entry.is_reading_smart {
                entry.smart_at = Some(now);
                entry.is_reading_smart = true;
                let own = Arc::clone(self);
                let drive = drive.clone();
                thread::spawn(move || own.read_smart(&drive));
            }
            if !std::mem::replace(&mut entry.is_reading, true) {
                let own = Arc::clone(self);
                thread::spawn(move || own.read(&drive));
            }
        }
        let is_reading = |survey: &mut DiskSurvey| {
            survey.disks.values().any(|entry| entry.is_reading || entry.is_reading_smart)
        };
        let waited = self.changed.wait_timeout_while(survey, TIMEOUT, is_reading);
        let (mut survey, _) = waited.unwrap_or_else(PoisonError::into_inner);
        for entry in survey.disks.values_mut().filter(|entry| entry.is_reading) {
            entry.disk.error = Some("it does not answer".to_owned());
        }
        drop(survey);
        self.publish();
    }

    /// Reads a disk's serial number and content into its entry. This may block for ever.
    fn read(&self, drive: &Drive) {
        let serial = drive.serial();
        self.update(drive, |entry| entry.disk.serial.clone_from(&serial));
        let examined = content::examine(drive, &self.setup);
        self.update(drive, |entry| {
            let was_late = entry.disk.error.is_some();
            match examined {
                Ok(mut disk) => {
                    // The error may be in the slot with the image.
                    disk.has_running_image |= disk.error.is_some() && entry.disk.has_running_image;
                    entry.disk = NodeDisk { serial, ..disk };
                }
                Err(error) => entry.disk.error = Some(error.to_string()),
            }
            entry.is_reading = false;
            was_late
        })
        .filter(|was_late| *was_late)
        .inspect(|_| self.publish());
    }

    fn read_smart(&self, drive: &Drive) {
        let device = format!("/dev/{}", drive.device());
        let arguments = ["--json=c", "--nocheck=standby", "--health", "--attributes", &device];
        // An ATA disk may have SMART switched off.
        let arguments =
            [&arguments[..], device.starts_with("/dev/sd").then_some("--smart=on").as_slice()]
                .concat();
        let mut smart = Vec::new();
        // Without output the disk's health is unknown. The exit status repeats what the output
        // says.
        if let Ok((mut child, output)) = tools::spawn_piped(SMARTCTL, &arguments) {
            let _ = output.take(SMART_BYTES).read_to_end(&mut smart);
            let _ = child.wait();
        }
        self.update(drive, |entry| {
            entry.smart = smart;
            entry.is_reading_smart = false;
        });
        self.publish();
    }

    /// Changes the entry of a disk, unless that is gone.
    fn update<T>(&self, drive: &Drive, change: impl FnOnce(&mut DiskEntry) -> T) -> Option<T> {
        let result = lock(&self.survey).disks.get_mut(&drive.sequence).map(change);
        self.changed.notify_all();
        result
    }

    /// Sends PID 1 the list of disks, with their SMART data and the progress of commands.
    fn publish(&self) {
        let progress = lock(&self.commands).progress();
        // The lock keeps the lists in their order.
        let survey = lock(&self.survey);
        let examined = survey.list().into_iter().zip(survey.disks.values());
        let examined = examined.map(|((drive, disk), entry)| {
            let progress = progress.get(&drive.sequence).copied();
            (NodeDisk { progress, ..disk }, entry.smart.clone())
        });
        if let Ok(memory) = memory::encode(&examined.collect::<Examined>()) {
            let is_stalled = survey.disks.values().any(DiskEntry::is_stalled);
            self.send(&FromStorage::Disks { is_stalled }, Some(memory.as_fd()));
        }
    }
}
