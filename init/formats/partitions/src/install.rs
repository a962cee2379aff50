//! The tables with which a disk gets `kodo.img`. Unlike `dd`, an installation makes a table for the
//! size of that disk, with GUIDs of its own, and keeps the partitions that hold data.

use std::io::Result;

use crate::{ALIGNMENT, Geometry, Partition, Table, random_guid};

/// The partitions of every `kodo.img`, beside its state partitions.
pub const OWN: [&str; 5] = ["kodo-bios", "kodo-esp", "kodo-boot", "kodo-a", "kodo-b"];
/// The partition in their place while the image is incomplete.
pub const INCOMPLETE: &str = "kodo-incomplete";
/// So many bytes at the start of `kodo.img` contain its boot sector and its tables.
pub const HEAD: u64 = 128 << 10;

/// The partitions of a disk that an installation keeps.
#[derive(Clone, Debug)]
pub struct KeptPartitions(Table);

/// The steps of an installation: write `interim`, fill the disk from [`InstallTables::START`] to
/// `end`, and write `complete`. Until then the disk has no boot loader, so the firmware skips it.
#[derive(Clone, Debug)]
pub struct InstallTables {
    /// The kept partitions, and [`INCOMPLETE`].
    pub interim: Table,
    /// The image's partitions and boot code, and the kept partitions.
    pub complete: Table,
    /// The image's bytes are copied from [`ALIGNMENT`] to this offset. The rest is filled with
    /// zeros.
    pub length: u64,
    /// The end of the image's last partition on this disk.
    pub end: u64,
}

impl InstallTables {
    /// The first offset behind the primary table, with any size of sectors.
    pub const START: u64 = 32 << 10;
}

impl KeptPartitions {
    /// No partition.
    pub fn nothing(geometry: Geometry) -> Result<KeptPartitions> {
        Table::new(geometry).map(KeptPartitions)
    }

    /// The partitions named in `data`. On a disk that has a `kodo.img` with the state partitions
    /// `states`, also every partition that was added to it.
    #[must_use]
    pub fn of(mut table: Table, data: &[&str], states: &[&str]) -> KeptPartitions {
        let has_image = table
            .partitions()
            .any(|partition| partition.name == "kodo-a" || partition.name == INCOMPLETE);
        table.entries.retain(|entry| {
            let name = entry.partition_name.as_str();
            let is_own = OWN.contains(&name) || name == INCOMPLETE || states.contains(&name);
            entry.is_used() && (data.contains(&name) || (has_image && !is_own))
        });
        KeptPartitions(table)
    }

    /// The partitions.
    pub fn partitions(&self) -> impl Iterator<Item = Partition> {
        self.0.partitions()
    }

    /// Bytes at the start of the disk that the image may use.
    #[must_use]
    pub fn room(&self) -> u64 {
        self.partitions().map(|kept| kept.range.start).fold(self.0.geometry.size, u64::min)
    }

    /// The tables for an image with this table of its own. `None` if it does not fit.
    pub fn with_image(&self, image: &Table) -> Result<Option<InstallTables>> {
        let geometry = self.0.geometry;
        let Some(last) = image.partitions().max_by_key(|own| own.range.end) else {
            return Ok(None);
        };
        let length = last.range.end;
        // The image's backup tables are not needed here, so its last partition can end aligned.
        let end = length.next_multiple_of(ALIGNMENT).min(geometry.usable().end);
        if end < length || end > self.room() {
            return Ok(None);
        }
        let mut interim = Table::new(geometry)?;
        interim.add(INCOMPLETE, &(ALIGNMENT..end))?;
        let mut complete = Table { geometry, guid: interim.guid, ..image.clone() };
        complete.entries.retain(gptman::GPTPartitionEntry::is_used);
        for entry in &mut complete.entries {
            entry.unique_partition_guid = random_guid()?;
        }
        complete.resize(&(last.range.start..end))?;
        for table in [&mut interim, &mut complete] {
            table.entries.extend_from_slice(&self.0.entries);
        }
        Ok(complete.checked_entries().ok().map(|_| InstallTables {
            interim,
            complete,
            length,
            end,
        }))
    }
}
