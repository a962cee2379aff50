//! Turns a table into the bytes at both ends of its disk.

use std::io::{Cursor, Error, Result, Seek, SeekFrom, Write};

use gptman::{GPTHeader, GPTPartitionEntry};

use crate::{ENTRIES, ENTRY, Geometry, MBR, Table};

/// The first entry of an MBR, and its fields.
const MBR_ENTRY: usize = 446;
const MBR_TYPE: usize = MBR_ENTRY + 4;
const MBR_SECTORS: usize = MBR_ENTRY + 12;
const PROTECTIVE: u8 = 0xee;
const SIGNATURE: [u8; 2] = [0x55, 0xaa];

/// The types of the four entries of an MBR.
fn entry_types(boot_sector: &[u8]) -> impl Iterator<Item = u8> {
    boot_sector[MBR_TYPE..MBR - 2].iter().step_by(16).copied()
}

/// Whether an MBR announces a GPT. Otherwise that is a leftover, which Linux ignores.
pub(crate) fn is_protective(boot_sector: &[u8]) -> bool {
    boot_sector[MBR - 2..MBR] == SIGNATURE
        && entry_types(boot_sector).any(|kind| kind == PROTECTIVE)
}

impl Table {
    /// Writes the table with `write_at`, which returns when its bytes are on the disk.
    ///
    /// The primary copy is one write. With sectors of 512 bytes, its header and its first 24
    /// entries are in one page, so a power loss leaves the old table or the new one.
    pub fn write(&self, mut write_at: impl FnMut(u64, &[u8]) -> Result<()>) -> Result<()> {
        let entries = self.checked_entries()?;
        let Geometry { size, sector } = self.geometry;
        let usable = self.geometry.usable();
        let last = size / sector - 1;
        let copies =
            [(0..usable.start, [1, last, 2]), (usable.end..size, [last, 1, usable.end / sector])];
        for (range, [this_lba, other_lba, entries_lba]) in copies {
            let mut bytes =
                vec![0; usize::try_from(range.end - range.start).map_err(Error::other)?];
            if range.start == 0 {
                bytes[..MBR].copy_from_slice(&self.protective_mbr());
            }
            let mut header = GPTHeader {
                signature: *b"EFI PART",
                revision: [0, 0, 1, 0],
                header_size: 92,
                crc32_checksum: 0,
                reserved: [0; 4],
                primary_lba: this_lba,
                backup_lba: other_lba,
                first_usable_lba: usable.start / sector,
                last_usable_lba: usable.end / sector - 1,
                disk_guid: self.guid,
                partition_entry_lba: entries_lba,
                number_of_partition_entries: ENTRIES,
                size_of_partition_entry: ENTRY,
                partition_entry_array_crc32: 0,
            };
            let mut window = DiskWindow { start: range.start, bytes: Cursor::new(&mut bytes) };
            header.write_into(&mut window, sector, &entries).map_err(Error::other)?;
            write_at(range.start, &bytes)?;
        }
        Ok(())
    }

    /// All entries, if their partitions are apart from each other and from both copies of the
    /// table.
    pub(crate) fn checked_entries(&self) -> Result<Vec<GPTPartitionEntry>> {
        let usable = self.geometry.usable();
        let mut partitions: Vec<_> = self.partitions().collect();
        partitions.sort_by_key(|partition| partition.range.start);
        let mut free_from = usable.start;
        for partition in partitions {
            let range = partition.range;
            if range.start < free_from || range.end > usable.end || partition.number > ENTRIES {
                return Err(Error::other(format!("partition {} does not fit", partition.number)));
            }
            free_from = range.end;
        }
        let mut entries = self.entries.clone();
        entries.resize(ENTRIES as usize, GPTPartitionEntry::empty());
        Ok(entries)
    }

    /// The boot sector, with an entry that covers the disk. Boot code and a hybrid MBR are kept.
    fn protective_mbr(&self) -> Vec<u8> {
        let mut mbr = self.boot_sector.clone();
        if entry_types(&mbr).all(|kind| kind != PROTECTIVE) {
            mbr[MBR_ENTRY..].fill(0);
            // Not bootable, first CHS address, type, last CHS address, first LBA (1).
            let entry = [0, 0, 2, 0, PROTECTIVE, 0xff, 0xff, 0xff, 1, 0, 0, 0];
            mbr[MBR_ENTRY..MBR_SECTORS].copy_from_slice(&entry);
        }
        let is_hybrid = entry_types(&mbr).skip(1).any(|kind| kind != 0);
        if !is_hybrid {
            let sectors = u32::try_from(self.geometry.size / self.geometry.sector - 1);
            mbr[MBR_SECTORS..][..4].copy_from_slice(&sectors.unwrap_or(u32::MAX).to_le_bytes());
        }
        mbr[MBR - 2..].copy_from_slice(&SIGNATURE);
        mbr
    }
}

/// The part of a disk from `start` on, in memory.
struct DiskWindow<'a> {
    start: u64,
    bytes: Cursor<&'a mut [u8]>,
}

impl Write for DiskWindow<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

impl Seek for DiskWindow<'_> {
    fn seek(&mut self, to: SeekFrom) -> Result<u64> {
        let to = match to {
            SeekFrom::Start(offset) => SeekFrom::Start(offset - self.start),
            relative => relative,
        };
        Ok(self.start + self.bytes.seek(to)?)
    }
}
