//! gptman's own reader checks what is written here. The image's tests use `sgdisk`.

use super::install::{INCOMPLETE, KeptPartitions};
use super::*;

const MIB: u64 = 1 << 20;

fn to_disk(table: &Table) -> Vec<u8> {
    let mut disk = Cursor::new(vec![0; usize::try_from(table.geometry.size).unwrap()]);
    let write_at = |offset, bytes: &[u8]| {
        disk.set_position(offset);
        std::io::Write::write_all(&mut disk, bytes)
    };
    table.write(write_at).unwrap();
    disk.into_inner()
}

fn read(disk: &[u8], sector: u64) -> Result<Option<Table>> {
    Table::read(Geometry { size: disk.len() as u64, sector }, |offset, length| {
        let mut bytes = vec![0; usize::try_from(length).unwrap()];
        let mut disk = Cursor::new(disk);
        disk.set_position(offset);
        disk.read_exact(&mut bytes).map(|()| bytes)
    })
}

/// A disk of 16 MiB. The ranges are in MiB.
fn table(sector: u64, partitions: &[(&str, Range<u64>)]) -> Table {
    let mut table = Table::new(Geometry { size: 16 * MIB, sector }).unwrap();
    for (name, range) in partitions {
        table.add(name, &(range.start * MIB..range.end * MIB)).unwrap();
    }
    table
}

fn names(table: &Table) -> Vec<String> {
    table.partitions().map(|partition| partition.name).collect()
}

#[test]
fn backup_table_is_read_if_the_primary_is_damaged() {
    for sector in [512, 4096] {
        let mut disk = to_disk(&table(sector, &[("data", 1..3)]));
        let other = gptman::GPT::read_from(&mut Cursor::new(&disk), sector).unwrap();
        assert_eq!((other[1].starting_lba, other.header.primary_lba), (MIB / sector, 1));
        disk[usize::try_from(2 * sector).unwrap()] ^= 1;
        assert_eq!(names(&read(&disk, sector).unwrap().unwrap()), ["data"]);
        disk[15 << 20..].fill(0);
        assert!(read(&disk, sector).unwrap_err().to_string().contains("damaged"));
        assert!(read(&vec![0; 1 << 20], sector).unwrap().is_none());
    }
}

#[test]
fn table_without_a_protective_mbr_is_ignored() {
    let mut disk = to_disk(&table(512, &[("data", 1..3)]));
    disk[..512].fill(0);
    assert!(read(&disk, 512).unwrap().is_none());
}

#[test]
fn free_space_ends_at_the_next_partition_or_the_backup() {
    assert_eq!(table(512, &[]).largest_gap(), MIB..15 * MIB);
    let used = table(512, &[("late", 12..13), ("early", 1..3), ("next", 3..4)]);
    assert_eq!(used.largest_gap(), 4 * MIB..12 * MIB);
    assert_eq!([1, 3, 12].map(|start| used.limit(start * MIB) / MIB), [3, 12, 15]);
    assert!(table(512, &[("all", 1..15)]).largest_gap().is_empty());
}

#[test]
fn overlapping_partitions_are_not_written() {
    for wrong in [2..5, 10..16] {
        let table = table(512, &[("data", 1..3), ("wrong", wrong)]);
        assert!(table.write(|_, _| panic!("a write")).is_err());
    }
}

#[test]
fn repeated_installation_keeps_the_same_partitions() {
    let image = table(512, &[("kodo-a", 1..3), ("kodo-state", 3..4)]);
    let old = table(512, &[("kodo-a", 1..2), ("kodo-state", 2..5), ("added", 5..9)]);
    let install =
        |old| KeptPartitions::of(old, &[], &["kodo-state"]).with_image(&image).unwrap().unwrap();
    let interim = install(old).interim;
    assert_eq!(names(&interim), [INCOMPLETE, "added"]);
    assert_eq!(names(&install(interim).complete), ["kodo-a", "kodo-state", "added"]);
}
