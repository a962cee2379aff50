//! The partition table of a disk, and the kernel's copy of it.
//!
//! The kernel rereads a table only while no partition is in use. So partitions are added and
//! deleted one by one, and get their names from [`block_devices::set_name`].

use std::fs;
use std::io::{Error, ErrorKind, Result};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kodo_partitions::{Geometry, Table};
use kodo_sys::clock;
use kodo_sys::disk::{Disk, PartitionChange};

use super::block_devices::{self, number};
use super::children;

/// The unit of sysfs, whatever the size of a disk's sectors.
const UNIT: u64 = 512;
/// Time for the other helpers to close a partition that has lost its name.
const CLOSING: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);

pub(super) struct WholeDisk {
    /// Its directory in sysfs.
    directory: PathBuf,
    pub(super) disk: Disk,
    pub(super) geometry: Geometry,
}

/// A partition as the kernel has it. Its number may differ from that in the table.
#[derive(Clone, Debug)]
pub(super) struct KernelPartition {
    pub(super) device: String,
    pub(super) name: String,
    pub(super) range: Range<u64>,
    number: u32,
    /// The directory of its disk in sysfs.
    disk: PathBuf,
}

impl KernelPartition {
    /// Whether another block device, such as DRBD's, is built on it.
    pub(super) fn is_held(&self) -> bool {
        !children(&self.disk.join(&self.device).join("holders")).is_empty()
    }

    /// Takes its name away, so that no helper finds it. Those that have it open close it.
    pub(super) fn hide(&self) -> Result<()> {
        self.rename("", "remove")
    }

    /// Gives it a name until the next boot.
    pub(super) fn show(&self, name: &str) -> Result<()> {
        self.rename(name, "change")
    }

    fn rename(&self, name: &str, event: &str) -> Result<()> {
        block_devices::set_name(&self.disk, self.range.start / UNIT, name)?;
        fs::write(self.disk.join(&self.device).join("uevent"), event)
    }
}

/// The kernel's partitions of the disk with this directory in sysfs. The disk is not asked.
pub(super) fn known_partitions(directory: &Path) -> Vec<KernelPartition> {
    let known = |child: PathBuf| {
        let start = number(&child.join("start"))? * UNIT;
        Some(KernelPartition {
            device: child.file_name()?.to_str()?.to_owned(),
            name: block_devices::name_of(&child).unwrap_or_default(),
            range: start..start + number(&child.join("size"))? * UNIT,
            number: number(&child.join("partition"))?.try_into().ok()?,
            disk: directory.to_owned(),
        })
    };
    children(directory).into_iter().filter_map(known).collect()
}

pub(super) fn geometry(directory: &Path) -> Option<Geometry> {
    let sector = number(&directory.join("queue/logical_block_size")).filter(|bytes| *bytes > 0)?;
    Some(Geometry { size: number(&directory.join("size"))? * UNIT, sector })
}

impl WholeDisk {
    pub(super) fn open(directory: &Path) -> Result<WholeDisk> {
        WholeDisk::open_with(directory, Disk::open)
    }

    pub(super) fn open_read_only(directory: &Path) -> Result<WholeDisk> {
        WholeDisk::open_with(directory, Disk::open_read_only)
    }

    fn open_with(directory: &Path, open: fn(&Path) -> Result<Disk>) -> Result<WholeDisk> {
        let disk = open(&Path::new("/dev").join(directory.file_name().unwrap_or_default()))?;
        let geometry = geometry(directory).ok_or_else(|| Error::other("the disk is gone"))?;
        Ok(WholeDisk { directory: directory.to_owned(), disk, geometry })
    }

    pub(super) fn kernel_partitions(&self) -> Vec<KernelPartition> {
        known_partitions(&self.directory)
    }

    pub(super) fn table(&self) -> Result<Option<Table>> {
        Table::read(self.geometry, |offset, length| self.disk.read_bytes(offset, length))
    }

    pub(super) fn backup_table(&self) -> Result<Option<Table>> {
        Table::read_backup(self.geometry, |offset, length| self.disk.read_bytes(offset, length))
    }

    pub(super) fn write(&self, table: &Table) -> Result<()> {
        table.write(|offset, bytes| self.disk.write_bytes(offset, bytes))
    }

    /// Changes the table on the disk, and returns it.
    pub(super) fn edit(&self, change: impl FnOnce(&mut Table) -> Result<()>) -> Result<Table> {
        self.disk.locked(|| {
            let old = self.table()?.ok_or_else(|| Error::other("the disk has no GPT"))?;
            let mut table = old.clone();
            change(&mut table)?;
            if table != old {
                self.write(&table)?;
            }
            Ok(table)
        })
    }

    /// Gives the kernel's partition at `start` the size that it has in the table.
    pub(super) fn resize(&self, table: &Table, start: u64) -> Result<()> {
        let wanted = table.partitions().find(|partition| partition.range.start == start);
        let known = self.kernel_partitions().into_iter().find(|known| known.range.start == start);
        let (wanted, known) =
            wanted.zip(known).ok_or_else(|| Error::other("the partition is gone"))?;
        self.disk.change(PartitionChange::Resize, known.number, &wanted.range)
    }

    /// Deletes a hidden partition from the kernel. That proves that nothing on this node uses it.
    pub(super) fn delete(&self, partition: &KernelPartition) -> Result<()> {
        let deadline = clock::boottime() + CLOSING;
        loop {
            match self.disk.change(PartitionChange::Delete, partition.number, &partition.range) {
                Err(error) if error.kind() != ErrorKind::ResourceBusy => return Err(error),
                Err(_) if clock::boottime() < deadline => clock::sleep(PAUSE),
                Err(_) => return Err(Error::other(format!("{} is in use", partition.device))),
                Ok(()) => return Ok(()),
            }
        }
    }

    /// Adds the partitions of the disk's table that the kernel lacks.
    pub(super) fn add_missing(&self) -> Result<()> {
        for partition in self.table()?.iter().flat_map(Table::partitions) {
            let known = self.kernel_partitions();
            if known.iter().any(|known| known.range.start == partition.range.start) {
                continue;
            }
            let is_free = |number: &u32| known.iter().all(|known| known.number != *number);
            let number = (partition.number..u32::MAX).find(is_free).unwrap_or(partition.number);
            block_devices::set_name(
                &self.directory,
                partition.range.start / UNIT,
                &partition.name,
            )?;
            self.disk.change(PartitionChange::Add, number, &partition.range)?;
        }
        Ok(())
    }
}
