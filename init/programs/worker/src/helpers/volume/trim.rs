//! Tells SSDs and thin disks once a week which blocks of a mounted volume are unused.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use kodo_api::Bytes;
use kodo_node::fact::LogClass;
use kodo_settings::volume::FileSystem;
use kodo_sys::disk::PAGE;
use kodo_sys::{Result, clock};

use super::{Volume, file_system};
use crate::helpers::block_devices::number;
use crate::helpers::whole_disk::WholeDisk;

/// The time from a mount to the first pass, and between two passes.
const FIRST_DELAY: Duration = Duration::from_secs(5 * 60);
const INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);
/// Bytes of the volume for each step. An unmount waits for at most one.
const STEP: u64 = 256 << 20;
/// A longer step halves the next one, this often at most. Writes wait for a standby that writes
/// zeros.
const SLOW_STEP: Duration = Duration::from_millis(250);
const HALVINGS: u32 = 5;
/// Unused space on a disk with a GPT, before a first partition at 1 MiB.
const PROBE: Range<u64> = 512 << 10..1 << 20;
const PATTERN: u8 = b'k';

#[derive(Debug, Default)]
pub(super) struct Trim {
    due: Option<Duration>,
    offset: u64,
    trimmed: u64,
    halvings: u32,
}

impl Trim {
    pub(super) fn new(kind: FileSystem) -> Trim {
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let version: Vec<u32> = release.split('.').map_while(|part| part.parse().ok()).collect();
        // An older XFS discards each free extent whole, and writers wait for that.
        let is_unbounded = kind == FileSystem::Xfs && version < vec![6, 12];
        Trim { due: is_unbounded.then_some(Duration::MAX), ..Trim::default() }
    }

    /// Takes the next step, if one is due. `size` is that of the volume, while it may be trimmed.
    pub(super) fn advance(&mut self, volume: &Volume, size: Option<u64>) {
        let now = clock::boottime();
        // The device takes no discards during a snapshot.
        let Some(size) = size.filter(|_| volume.mapping.borrowed() == 0) else {
            self.due = self.due.map(|due| due.max(now + FIRST_DELAY));
            return;
        };
        if now < *self.due.get_or_insert(now + FIRST_DELAY) {
            return;
        }
        let range = self.offset..self.offset + (STEP >> self.halvings);
        let step = kodo_sys::disk::trim(&file_system::mount_point(&volume.name), &range);
        if let Ok(bytes) = step {
            self.offset = range.end;
            self.trimmed += bytes;
        }
        if clock::boottime() > now + SLOW_STEP {
            self.halvings = HALVINGS.min(self.halvings + 1);
        }
        // It fails on a disk without discards, and behind the end of the file system.
        if step.is_err() || self.offset >= size {
            if self.trimmed > 0 {
                volume.log(LogClass::INFO, &format!("trimmed {}", Bytes(self.trimmed)));
            }
            *self = Trim { due: Some(now + INTERVAL), ..Trim::default() };
        }
    }
}

/// Whether the disk with this directory in sysfs reads zeros where it was trimmed. Otherwise two
/// replicas would differ there. The kernel does not know that, so it is tried.
pub(super) fn discards_to_zero(directory: &Path) -> bool {
    let probe = || -> Result<bool> {
        let whole = WholeDisk::open(directory)?;
        let disk = &whole.disk;
        let mut bytes = disk.read_bytes(PROBE.start, PROBE.end - PROBE.start)?;
        let is_free =
            whole.kernel_partitions().iter().all(|partition| partition.range.start >= PROBE.end);
        if !is_free || bytes.iter().any(|byte| ![0, PATTERN].contains(byte)) {
            return Ok(false);
        }
        bytes.fill(PATTERN);
        disk.write_bytes(PROBE.start, &bytes)?;
        // Free space has the alignment of pages. DRBD zeroes what is not aligned as the disk
        // demands.
        let unit =
            number(&directory.join("queue/discard_granularity")).unwrap_or(0).max(PAGE as u64);
        let start = (PROBE.start + 1).next_multiple_of(unit);
        let end = (PROBE.end - 1) / unit * unit;
        let after = (start < end).then(|| {
            disk.discard(&(start..end)).and_then(|()| disk.read_bytes(start, end - start))
        });
        disk.zero(&PROBE)?;
        Ok(after.transpose()?.is_some_and(|bytes| bytes.iter().all(|byte| *byte == 0)))
    };
    number(&directory.join("queue/discard_max_bytes")) > Some(0) && probe().unwrap_or(false)
}
