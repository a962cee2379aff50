//! Writes a FAT volume with new files, each in one piece.
//!
//! Sectors have 4096 bytes, so that disks with either sector size can hold the volume. Names are
//! short DOS names: eleven bytes, padded with spaces.

use super::derived_bytes;
use crate::error::{Error, Result};

const SECTOR: u64 = 4096;
/// Entries of the root directory, which fills one sector.
const ROOT_ENTRIES: u16 = 128;
/// From this number of clusters on, cluster numbers have 16 bits instead of 12.
const MIN_FAT16_CLUSTERS: u64 = 4085;
const MOST_CLUSTERS: u64 = 65_524;
/// Most sectors in a cluster; firmware does not read larger clusters.
const MOST_SECTORS: u64 = 8;
/// 1 January 1980, the earliest date in FAT.
const DATE: [u8; 2] = [0x21, 0];
const DIRECTORY: u8 = 0x10;
const LABEL: u8 = 0x08;

pub(super) enum Entry<'a> {
    File([u8; 11], &'a [u8]),
    Directory([u8; 11], &'a [Entry<'a>]),
}

/// The bytes of a volume, up to the end of its last file.
#[derive(Default)]
pub(super) struct Volume {
    pub(super) bytes: Vec<u8>,
}

/// The next free cluster, and the allocation table so far.
struct ClusterAllocator {
    size: usize,
    next: Vec<u16>,
    data: Vec<u8>,
}

impl Volume {
    /// Lays out the files on a volume of `size` bytes.
    pub(super) fn new(label: &str, size: u64, entries: &[Entry<'_>]) -> Result<Self> {
        let sectors = size / SECTOR;
        let name = label.bytes().chain(std::iter::repeat(b' '));
        let name: Vec<u8> = name.take(11).collect();
        let mut sectors_per_cluster = 1;
        while sectors / sectors_per_cluster > MOST_CLUSTERS && sectors_per_cluster < MOST_SECTORS {
            sectors_per_cluster *= 2;
        }
        // The table has room for all sectors, so it is slightly too large.
        let table = (sectors / sectors_per_cluster + 2) * 2;
        let table = table.div_ceil(SECTOR);
        let count = (sectors - 2 - 2 * table) / sectors_per_cluster;
        let mut clusters = ClusterAllocator {
            size: usize::try_from(sectors_per_cluster * SECTOR).unwrap_or(usize::MAX),
            // The first two entries do not stand for clusters.
            next: vec![0xfff8, 0xffff],
            data: Vec::new(),
        };
        let mut root = directory_entry(&name, LABEL, 0, 0).to_vec();
        root.extend(clusters.place(entries, 0));
        let used = clusters.next.len() as u64 - 2;
        if used > count || count > MOST_CLUSTERS {
            let size = crate::report::size(used * sectors_per_cluster * SECTOR);
            return Err(Error::new("the image does not fit into a slot of kodo.img")
                .because(format!("{size} is more than its file system can hold"))
                .next("make the services' files or root file systems smaller"));
        }
        let table_bytes = usize::try_from(table * SECTOR).unwrap_or(usize::MAX);
        let next = clusters.next.iter();
        let (mut list, kind) = match count {
            0..MIN_FAT16_CLUSTERS => (fat12_table(&clusters.next), b"FAT12   "),
            _ => (next.flat_map(|next| next.to_le_bytes()).collect(), b"FAT16   "),
        };
        list.resize(table_bytes, 0);
        root.resize(usize::from(ROOT_ENTRIES) * 32, 0);
        let names = [&derived_bytes::<4>(label)[..], &name, kind].concat();
        let header = boot_sector(sectors, sectors_per_cluster, table, &names);
        Ok(Self { bytes: [&header[..], &list, &list, &root, &clusters.data].concat() })
    }
}

/// The first sector. `names` are the volume's number, its label and its FAT type.
fn boot_sector(sectors: u64, per_cluster: u64, table: u64, names: &[u8]) -> Vec<u8> {
    let small = u16::try_from(sectors).unwrap_or(0);
    let large = if small == 0 { sectors } else { 0 };
    let low = |number: u64, bytes: usize| number.to_le_bytes()[..bytes].to_vec();
    let mut sector = [
        vec![0xeb, 0x3c, 0x90],
        b"KODO    ".to_vec(),
        low(SECTOR, 2),
        low(per_cluster, 1),
        low(1, 2), // sectors before the first FAT
        low(2, 1), // tables
        low(ROOT_ENTRIES.into(), 2),
        low(small.into(), 2),
        vec![0xf8], // a fixed disk
        low(table, 2),
        low(32, 2), // a geometry, for readers that need one
        low(64, 2),
        low(0, 4),
        low(large, 4),
        vec![0x80, 0, 0x29],
        names.to_vec(),
    ]
    .concat();
    sector.resize(510, 0);
    sector.extend([0x55, 0xaa]);
    sector.resize(4096, 0);
    sector
}

impl ClusterAllocator {
    /// Stores files and directories. Returns their directory entries; the directory itself is in
    /// cluster `own` (0 for the root).
    fn place(&mut self, entries: &[Entry<'_>], own: u16) -> Vec<u8> {
        let mut lines = Vec::new();
        for one in entries {
            match one {
                Entry::File(name, content) => {
                    let first = self.store(content);
                    lines.extend(directory_entry(name, 0, first, content.len()));
                }
                Entry::Directory(name, entries) => {
                    let first = self.store(&[0]);
                    let mut inside = directory_entry(b".          ", DIRECTORY, first, 0).to_vec();
                    inside.extend(directory_entry(b"..         ", DIRECTORY, own, 0));
                    inside.extend(self.place(entries, first));
                    let at = usize::from(first - 2) * self.size;
                    self.data[at..at + inside.len()].copy_from_slice(&inside);
                    lines.extend(directory_entry(name, DIRECTORY, first, 0));
                }
            }
        }
        lines
    }

    /// Stores content in a chain of new clusters and returns the first. The caller checks
    /// afterwards whether the clusters fit on the volume.
    fn store(&mut self, content: &[u8]) -> u16 {
        if content.is_empty() {
            return 0;
        }
        let number = |at: usize| u16::try_from(at).unwrap_or(u16::MAX);
        let first = self.next.len();
        let count = content.len().div_ceil(self.size);
        self.next.extend((1..count).map(|n| number(first + n)));
        self.next.push(0xffff);
        self.data.extend_from_slice(content);
        self.data.resize((self.next.len() - 2) * self.size, 0);
        number(first)
    }
}

/// A directory entry.
fn directory_entry(name: &[u8], attributes: u8, first: u16, size: usize) -> [u8; 32] {
    let mut line = [0; 32];
    line[..11].copy_from_slice(name);
    line[11] = attributes;
    // The dates of creation, last access and last write.
    for at in [16, 18, 24] {
        line[at..at + 2].copy_from_slice(&DATE);
    }
    line[26..28].copy_from_slice(&first.to_le_bytes());
    let size = u32::try_from(size).unwrap_or(u32::MAX);
    line[28..].copy_from_slice(&size.to_le_bytes());
    line
}

/// The table with 12-bit numbers, two in three bytes.
fn fat12_table(next: &[u16]) -> Vec<u8> {
    let pair = |pair: &[u16]| {
        let second = pair.get(1).copied().unwrap_or(0);
        let [low, high] = [pair[0], second].map(|one| u32::from(one) & 0xfff);
        let [a, b, c, _] = (low | high << 12).to_le_bytes();
        [a, b, c]
    };
    next.chunks(2).flat_map(pair).collect()
}
