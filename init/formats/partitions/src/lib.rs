//! GUID partition tables (UEFI 2.10, section 5.3), for nodes and for `kodo image --to`.
//!
//! The caller reads and writes the disk. All offsets and sizes are in bytes.

mod encode;
pub mod install;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::{Cursor, Error, Read as _, Result};
use std::ops::Range;

use gptman::{GPTHeader, GPTPartitionEntry};

/// Partitions begin and end at multiples of this.
pub const ALIGNMENT: u64 = 1 << 20;
/// The number of entries in a table.
pub const ENTRIES: u32 = 128;
/// The size of an entry.
const ENTRY: u32 = 128;
/// The size of the list of entries.
pub const LIST: u64 = (ENTRIES * ENTRY) as u64;
/// The type "Linux filesystem data", as a table stores it.
pub const LINUX_DATA: [u8; 16] = 0xe47d_47d8_693d_798e_4772_8483_0fc6_3daf_u128.to_le_bytes();
/// A table with more entries than this is not read.
const MOST_ENTRIES: u32 = 1024;
const MBR: usize = 512;
/// A BIOS runs any MBR, and would hang in zeros. `int 0x18` makes it try its next boot device.
const NOT_BOOTABLE: [u8; 5] = [0xcd, 0x18, 0xf4, 0xeb, 0xfd];

/// The size of a disk, and of its logical sectors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the type describes them")]
pub struct Geometry {
    pub size: u64,
    pub sector: u64,
}

impl Geometry {
    /// The space between the two copies of the table.
    fn usable(self) -> Range<u64> {
        2 * self.sector + LIST..self.size.saturating_sub(LIST + self.sector)
    }
}

/// An entry that is in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// Its position in the table, from 1.
    pub number: u32,
    /// Its name, which may be empty.
    pub name: String,
    /// Its place on the disk.
    pub range: Range<u64>,
}

/// The table of a disk. A partition is identified by its start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    geometry: Geometry,
    guid: [u8; 16],
    /// The boot code, and the protective MBR.
    boot_sector: Vec<u8>,
    entries: Vec<GPTPartitionEntry>,
}

impl Table {
    /// An empty table with a random GUID.
    pub fn new(geometry: Geometry) -> Result<Table> {
        let mut boot_sector = NOT_BOOTABLE.to_vec();
        boot_sector.resize(MBR, 0);
        Ok(Table { geometry, guid: random_guid()?, boot_sector, entries: Vec::new() })
    }

    /// Reads the primary table, or else the backup. `None` if the disk has neither. `read_at` gets
    /// an offset and a length, both in whole sectors.
    pub fn read(
        geometry: Geometry,
        read_at: impl Fn(u64, u64) -> Result<Vec<u8>>,
    ) -> Result<Option<Table>> {
        if geometry.usable().is_empty() || !encode::is_protective(&read_at(0, geometry.sector)?) {
            return Ok(None);
        }
        match Table::read_copy(geometry, geometry.sector, &read_at) {
            Ok(Some(table)) => Ok(Some(table)),
            primary => {
                Table::read_backup(geometry, read_at)?.map_or(primary, |backup| Ok(Some(backup)))
            }
        }
    }

    /// Reads the table at the end of the disk. After `dd` of a smaller image, that is the former
    /// one.
    pub fn read_backup(
        geometry: Geometry,
        read_at: impl Fn(u64, u64) -> Result<Vec<u8>>,
    ) -> Result<Option<Table>> {
        Table::read_copy(geometry, geometry.size - geometry.sector, read_at)
    }

    fn read_copy(
        geometry: Geometry,
        header_at: u64,
        read_at: impl Fn(u64, u64) -> Result<Vec<u8>>,
    ) -> Result<Option<Table>> {
        let sector = geometry.sector;
        let damaged = |why| Error::other(format!("its partition table is damaged: {why}"));
        let header = match GPTHeader::read_from(&mut Cursor::new(read_at(header_at, sector)?)) {
            Err(gptman::Error::InvalidSignature) => return Ok(None),
            header => header.map_err(damaged)?,
        };
        let count = header.number_of_partition_entries;
        if header.size_of_partition_entry != ENTRY || count > MOST_ENTRIES {
            return Err(Error::other("its partition table has an unusual size"));
        }
        let length = u64::from(count * ENTRY).next_multiple_of(sector);
        let mut list = read_at(header.partition_entry_lba.saturating_mul(sector), length)?;
        // gptman reads beyond the last entry.
        list.extend([0; ENTRY as usize]);
        let at_start = GPTHeader { partition_entry_lba: 0, ..header };
        let entries = at_start.read_partitions(&mut Cursor::new(list), sector).map_err(damaged)?;
        let mut boot_sector = read_at(0, sector)?;
        boot_sector.truncate(MBR);
        Ok(Some(Table { geometry, guid: at_start.disk_guid, boot_sector, entries }))
    }

    /// The partitions, in the order of the table.
    pub fn partitions(&self) -> impl Iterator<Item = Partition> {
        let sector = self.geometry.sector;
        let used = (1..).zip(&self.entries).filter(|(_, entry)| entry.is_used());
        used.map(move |(number, entry)| {
            let start = entry.starting_lba.saturating_mul(sector);
            let end = entry.ending_lba.saturating_add(1).saturating_mul(sector);
            Partition {
                number,
                name: entry.partition_name.to_string(),
                range: start..end.max(start),
            }
        })
    }

    /// The largest aligned range that no partition has. It may be empty.
    #[must_use]
    pub fn largest_gap(&self) -> Range<u64> {
        let ends = self.partitions().map(|partition| partition.range.end).chain([ALIGNMENT]);
        let starts = ends.filter_map(|end| end.checked_next_multiple_of(ALIGNMENT));
        let is_free = |start: &u64| self.partitions().all(|other| !other.range.contains(start));
        let gaps = starts.filter(is_free).map(|start| start..self.limit(start).max(start));
        gaps.max_by_key(|gap| gap.end - gap.start).unwrap_or_default()
    }

    /// The aligned end of the free space behind the partition or gap at `start`.
    #[must_use]
    pub fn limit(&self, start: u64) -> u64 {
        let later = self.partitions().map(|other| other.range.start).filter(|other| *other > start);
        later.fold(self.geometry.usable().end, u64::min) / ALIGNMENT * ALIGNMENT
    }

    /// Adds a partition in the first unused entry.
    pub fn add(&mut self, name: &str, range: &Range<u64>) -> Result<()> {
        let entry = GPTPartitionEntry {
            partition_type_guid: LINUX_DATA,
            unique_partition_guid: random_guid()?,
            starting_lba: range.start / self.geometry.sector,
            ending_lba: range.end / self.geometry.sector - 1,
            attribute_bits: 0,
            partition_name: name.into(),
        };
        match self.entries.iter_mut().find(|entry| entry.is_unused()) {
            Some(unused) => *unused = entry,
            None => self.entries.push(entry),
        }
        Ok(())
    }

    /// Removes a partition. The others keep their numbers.
    pub fn remove(&mut self, start: u64) -> Result<()> {
        *self.entry(start)? = GPTPartitionEntry::empty();
        Ok(())
    }

    /// Renames a partition.
    pub fn rename(&mut self, start: u64, name: &str) -> Result<()> {
        self.entry(start)?.partition_name = name.into();
        Ok(())
    }

    /// Moves the end of a partition.
    pub fn resize(&mut self, range: &Range<u64>) -> Result<()> {
        self.entry(range.start)?.ending_lba = range.end / self.geometry.sector - 1;
        Ok(())
    }

    fn entry(&mut self, start: u64) -> Result<&mut GPTPartitionEntry> {
        let first = start / self.geometry.sector;
        let found =
            self.entries.iter_mut().find(|entry| entry.is_used() && entry.starting_lba == first);
        found.ok_or_else(|| Error::other("the partition is no longer in the disk's table"))
    }
}

/// Marks sixteen random bytes as a GUID of version 4 (RFC 9562, 5.4), in the byte order of a table.
#[must_use]
pub fn guid(mut bytes: [u8; 16]) -> [u8; 16] {
    bytes[7] = bytes[7] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    bytes
}

fn random_guid() -> Result<[u8; 16]> {
    let mut bytes = [0; 16];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(guid(bytes))
}
