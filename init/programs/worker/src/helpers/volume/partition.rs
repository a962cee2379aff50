//! Finds the partition of a volume, and enlarges it.

use std::fs;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kodo_partitions::Table;

use super::Outcome;
pub(super) use crate::helpers::block_devices::Partition;
use crate::helpers::block_devices::find;
use crate::helpers::children;
use crate::helpers::whole_disk::WholeDisk;

/// Time for a partition to appear before its absence is reported.
pub(super) const APPEAR_TIMEOUT: Duration = Duration::from_secs(20);

/// The partition with this name, if it exists.
pub(super) fn named(name: &str) -> Outcome<Option<Partition>> {
    let mut found = find(name);
    if found.len() < 2 {
        return Ok(found.pop());
    }
    let devices: Vec<&str> = found.iter().map(|one| one.device.as_str()).collect();
    Err(format!(
        "{} are all named {name}: leave one path to one disk; see `kodo disk`",
        devices.join(", ")
    ))
}

pub(super) fn absent_message(name: &str) -> String {
    format!("no disk has a partition named {name}: see `kodo disk`")
}

/// Bytes of a block device. The disk is not asked, so this never hangs.
pub(super) fn size(device: &Path) -> u64 {
    let known = Path::new("/sys/class/block").join(device.file_name().unwrap_or_default());
    let sectors = fs::read_to_string(known.join("size")).unwrap_or_default();
    sectors.trim().parse().unwrap_or(0) * 512
}

/// Bytes of a logical sector of a partition's disk; 0 if that is unknown.
pub(super) fn sector_size(device: &Path) -> u64 {
    let known = Path::new("/sys/class/block").join(device.file_name().unwrap_or_default());
    let bytes = fs::read_to_string(known.join("../queue/logical_block_size")).unwrap_or_default();
    bytes.trim().parse().unwrap_or(0)
}

impl Partition {
    pub(super) fn path(&self) -> PathBuf {
        Path::new("/dev").join(&self.device)
    }

    /// The device of its disk.
    pub(super) fn whole(&self) -> PathBuf {
        Path::new("/dev").join(self.disk.file_name().unwrap_or_default())
    }

    pub(super) fn is_alone_on_its_disk(&self) -> bool {
        children(&self.disk).iter().filter(|child| child.join("partition").exists()).count() == 1
    }

    /// Adds the free space that follows it on the disk, if there is any.
    pub(super) fn enlarge(&self) -> Outcome {
        self.resize(|table, range| table.limit(range.start).max(range.end))
    }

    /// Undoes [`Partition::enlarge`]: it had so many bytes.
    pub(super) fn restore(&self, size: u64) -> Outcome {
        self.resize(|_, range| range.start + size)
    }

    /// Tells the kernel the size that the disk's table has for it.
    pub(super) fn reread(&self) -> Outcome {
        self.resize(|_, range| range.end)
    }

    /// Gives it the end that `choose` derives from its place in the table.
    fn resize(&self, choose: impl FnOnce(&Table, &Range<u64>) -> u64) -> Outcome {
        // A SCSI disk is asked for its size, which others announce.
        let _ = fs::write(self.disk.join("device/rescan"), "1");
        let resize = || {
            let disk = WholeDisk::open(&self.disk)?;
            let known =
                disk.kernel_partitions().into_iter().find(|known| known.device == self.device);
            let start = known.ok_or(ErrorKind::NotFound)?.range.start;
            let table = disk.edit(|table| {
                let own = table.partitions().find(|partition| partition.range.start == start);
                table.resize(&(start..choose(table, &own.ok_or(ErrorKind::NotFound)?.range)))
            })?;
            disk.resize(&table, start)
        };
        resize().map_err(|error| format!("{} cannot be resized: {error}", self.device))
    }
}
