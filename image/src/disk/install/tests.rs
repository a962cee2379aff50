//! Disks are sparse files. `sgdisk` checks their tables, and adds partitions as the manual says.

use super::*;
use crate::disk::MARGIN;
use crate::disk::tables::{self, Partition, PartitionType};
use crate::progress::NoProgress;
use gptman::{GPT, GPTPartitionEntry};
use kodo_partitions::install::OWN;
use std::process::Command;

const DISK: u64 = 200 << 30;
const STATES: [&str; 1] = ["kodo-state"];
const ADD_VOLUME: [&str; 3] = ["--move-second-header", "--new=0:0:+1G", "--change-name=0:data"];

/// A temporary directory with a disk and an image.
struct Fixture(tempfile::TempDir);

impl Fixture {
    /// An empty disk. `None` if `sgdisk` is missing.
    fn new() -> Option<Self> {
        if Command::new("sgdisk").arg("--version").output().is_err() {
            kodo_tests_support::skip::skip("sgdisk is not installed");
            return None;
        }
        let fixture = Self(tempfile::tempdir().unwrap());
        File::create(fixture.path("disk")).unwrap().set_len(DISK).unwrap();
        Some(fixture)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn open(&self) -> File {
        File::options().read(true).write(true).open(self.path("disk")).unwrap()
    }

    /// An image with slots of this many mebibytes.
    fn image(&self, slot: u64) -> PathBuf {
        let path = self.path("kodo.img");
        let mut file = crate::private::create_private(&path).unwrap();
        let sizes = [1, 1, 1, slot, slot, 1];
        let parts = OWN.iter().chain(&STATES).zip(sizes);
        let mut parts: Vec<_> = parts
            .map(|(name, size)| Partition::new(name, PartitionType::Data, size * MIB))
            .collect();
        let end = tables::place(&mut parts, MARGIN);
        file.set_len(end).unwrap();
        file.write_all_at(b"boot code", 0).unwrap();
        file.write_all_at(b"slot a", parts[3].start).unwrap();
        tables::write(&mut file, end, &parts, "image").unwrap();
        path
    }

    fn install(&self, slot: u64, data: &[&str]) -> Result<()> {
        let mut target = InstallTarget::new(self.open(), &self.path("disk"), 512)?;
        target.keep(data, &STATES)?;
        target.install(&self.image(slot), &mut NoProgress)
    }

    fn sgdisk(&self, arguments: &[&str]) -> String {
        let output =
            Command::new("sgdisk").args(arguments).arg(self.path("disk")).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    fn assert_clean(&self) {
        let report = self.sgdisk(&["--verify"]);
        assert!(report.trim_start().starts_with("No problems found"), "{report}");
    }

    fn partition(&self, name: &str) -> Option<GPTPartitionEntry> {
        let table = GPT::read_from(&mut self.open(), 512).unwrap();
        table
            .iter()
            .map(|(_, entry)| entry.clone())
            .find(|entry| entry.partition_name.as_str() == name)
    }

    fn start(&self, name: &str) -> u64 {
        self.partition(name).unwrap().starting_lba * 512
    }
}

#[test]
#[ignore = "needs sgdisk"]
fn table_fits_the_disk_and_has_new_guids() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.install(2, &[]).unwrap();
    fixture.assert_clean();
    assert_eq!(read_at(&fixture.open(), 0, 9).unwrap(), b"boot code");
    assert_eq!(read_at(&fixture.open(), fixture.start("kodo-a"), 6).unwrap(), b"slot a");
    let first = fixture.partition("kodo-a").unwrap().unique_partition_guid;
    fixture.open().write_all_at(b"old", fixture.start("kodo-b")).unwrap();
    fixture.install(2, &[]).unwrap();
    assert_ne!(fixture.partition("kodo-a").unwrap().unique_partition_guid, first);
    assert_eq!(read_at(&fixture.open(), fixture.start("kodo-b"), 3).unwrap(), [0; 3]);
}

#[test]
#[ignore = "needs sgdisk"]
fn volume_on_the_boot_disk_is_kept_or_the_write_is_refused() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.install(4, &[]).unwrap();
    fixture.sgdisk(&ADD_VOLUME);
    let volume = fixture.partition("data");
    fixture.open().write_all_at(b"rows", fixture.start("data")).unwrap();
    for (slot, fits) in [(4, true), (5, false), (2, true)] {
        assert_eq!(fixture.install(slot, &[]).is_ok(), fits, "slots of {slot} MiB");
        fixture.assert_clean();
        assert_eq!(fixture.partition("data"), volume);
        assert_eq!(read_at(&fixture.open(), fixture.start("data"), 4).unwrap(), b"rows");
    }
}

#[test]
#[ignore = "needs sgdisk"]
fn other_disks_are_erased_unless_they_hold_a_volume() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.sgdisk(&["--new=0:0:+1G", "--change-name=0:data"]);
    assert!(fixture.install(2, &["data"]).is_err());
    assert!(fixture.partition("data").is_some());
    fixture.install(2, &[]).unwrap();
    assert!(fixture.partition("data").is_none());
}

#[test]
#[ignore = "needs sgdisk"]
fn partition_added_after_dd_is_empty() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.open().write_all_at(&std::fs::read(fixture.image(2)).unwrap(), 0).unwrap();
    fixture.sgdisk(&ADD_VOLUME);
    let start = read_at(&fixture.open(), fixture.start("data"), MIB).unwrap();
    assert!(start.iter().all(|byte| *byte == 0));
}

#[test]
#[ignore = "needs sgdisk"]
fn disk_of_an_earlier_release_has_its_slot_in_place_and_keeps_its_volume() {
    let mut releases = kodo_tests_released::all();
    releases.retain(|release| release.disk.contains_key("kodo-a"));
    assert!(!releases.is_empty());
    for release in releases {
        let Some(fixture) = Fixture::new() else { return };
        release.disk[kodo_tests_released::TABLE].write(&fixture.path("disk")).unwrap();
        fixture.open().set_len(DISK).unwrap();
        assert_eq!(fixture.start("kodo-a"), kodo_sealed::slot::PLACE, "{}", release.commit);
        fixture.sgdisk(&ADD_VOLUME);
        let volume = fixture.partition("data").unwrap();
        fixture.install(4, &[]).unwrap();
        fixture.assert_clean();
        assert_eq!(fixture.partition("data"), Some(volume), "{}", release.commit);
    }
}
