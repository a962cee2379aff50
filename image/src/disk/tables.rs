//! Partitions and their tables. There are two tables for the same partitions: one for disks with
//! sectors of 512 bytes, one for 4096. Firmware reads the second sector of the disk, so each kind
//! finds its own table.

use super::{MIB, derived_bytes};
use gptman::{GPT, GPTHeader, GPTPartitionEntry};
use kodo_partitions::{ENTRIES, LINUX_DATA, LIST, guid};
use std::fs::File;
use std::io::{Seek, SeekFrom, Write};

/// Distance of the partition list for small sectors from both ends of the disk. It leaves room for
/// the other table and the CD's volume.
const SMALL_SECTOR_LIST_OFFSET: u64 = 64 << 10;
/// Space for the backup tables at the end of the image.
const BACKUP_SIZE: u64 = 2 * SMALL_SECTOR_LIST_OFFSET;

/// Partition type.
#[derive(Clone, Copy)]
pub(super) enum PartitionType {
    Bios,
    Efi,
    Data,
}

impl PartitionType {
    /// The type as stored in a table: the first three groups are little-endian.
    fn guid(self) -> [u8; 16] {
        match self {
            Self::Bios => *b"Hah!IdontNeedEFI",
            Self::Efi => 0x3bc9_3ec9_a000_4bba_11d2_f81f_c12a_7328_u128.to_le_bytes(),
            Self::Data => LINUX_DATA,
        }
    }
}

/// A partition, in bytes.
pub(super) struct Partition {
    name: String,
    kind: PartitionType,
    pub(super) start: u64,
    size: u64,
}

impl Partition {
    pub(super) fn new(name: &str, kind: PartitionType, size: u64) -> Self {
        Self { name: name.to_owned(), kind, start: 0, size }
    }
}

/// Places the partitions one after the other. Returns the size of the image.
///
/// The last partition grows up to the backup tables. Partitioning tools align to a mebibyte, so a
/// partition that is added on a larger disk starts behind the image, and does not contain them.
pub(super) fn place(parts: &mut [Partition], from: u64) -> u64 {
    if let Some(last) = parts.last_mut() {
        last.size += MIB - BACKUP_SIZE;
    }
    let end = parts.iter_mut().fold(from, |at, part| {
        part.start = at;
        at + part.size
    });
    end + BACKUP_SIZE
}

/// Writes both tables with their backups, and the protective MBR. `end` is the file's size. The
/// GUIDs are derived from the name of the image: builds are repeatable, and two images differ.
pub(super) fn write(
    file: &mut File,
    end: u64,
    parts: &[Partition],
    image: &str,
) -> Result<(), gptman::Error> {
    let guid = |what: &str| guid(derived_bytes(&format!("{image} {what}")));
    GPT::write_protective_mbr_into(file, 512)?;
    // Some BIOSes boot a disk only if an MBR entry is active, and UEFI ignores the disk if that is
    // the first entry. So the second entry is active, though it is empty.
    file.seek(SeekFrom::Start(446 + 16))?;
    file.write_all(&[0x80])?;
    let after = |list: u64| list + LIST;
    for (sector, list, copy) in [
        (512, SMALL_SECTOR_LIST_OFFSET, end - SMALL_SECTOR_LIST_OFFSET),
        (4096, 8192, end - 4096 - LIST),
    ] {
        let entry = |part: &Partition| GPTPartitionEntry {
            partition_type_guid: part.kind.guid(),
            unique_partition_guid: guid(&part.name),
            starting_lba: part.start / sector,
            ending_lba: (part.start + part.size) / sector - 1,
            attribute_bits: 0,
            partition_name: part.name.as_str().into(),
        };
        let mut entries: Vec<GPTPartitionEntry> = parts.iter().map(entry).collect();
        entries.resize(ENTRIES as usize, GPTPartitionEntry::empty());
        let last = end / sector - 1;
        let mut header = GPTHeader::new_from(file, sector, guid("disk"))?;
        header.first_usable_lba = after(SMALL_SECTOR_LIST_OFFSET) / sector;
        header.last_usable_lba = (end - BACKUP_SIZE) / sector - 1;
        for (own, other, list) in [(1, last, list), (last, 1, copy)] {
            header.primary_lba = own;
            header.backup_lba = other;
            header.partition_entry_lba = list / sector;
            header.write_into(file, sector, &entries)?;
        }
    }
    Ok(())
}
