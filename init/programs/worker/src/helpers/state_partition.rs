//! The disk helper: the partition with the operators' commands and the latest applied cluster file.
//!
//! Loads the disk's driver, finds the partition, and reads and writes the operator settings.
//! Each of these may hang for ever if the disk does. PID 1 and the node never wait for this helper:
//! a hang is only an alert. It starts to look for its disk when all other drivers are loaded, so a
//! hanging disk does not delay a NIC.
//!
//! The partition starts with two slots: pages 0 and 2, and pages 1 and 3. Only a table for many
//! groups reaches into the second page. The lowest bit of a table's serial number
//! selects its slot, so the newest table that is certainly on the disk is never overwritten.
//! Pages 4 to 63 have the newest events, and 192 to 253 the certificates from ACME ([`area`]).
//! Page 255 marks a graceful shutdown, until the next boot.
//! Further on is the latest applied change ([`record`]). This helper reads it at boot; the files
//! helper writes it.

pub(crate) mod area;
pub(crate) mod record;

use std::io::ErrorKind;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::Path;

use kodo_node::limits::SLOT;
use kodo_processes::admin::JOURNAL;
use kodo_processes::channel::Link;
use kodo_processes::channel::memory::{content, share};
use kodo_processes::disk::{FromDisk, ToDisk};
use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE, Page};

use self::record::RecordPosition;
use super::block_devices::{DiskChange, DiskEvent, DiskWatcher, Partition, find};

const _: () = assert!(SLOT == 2 * PAGE, "a slot has two pages");

const ENODEV: i32 = 19;
const SHUTDOWN_PAGE: u32 = 255;
const SHUTDOWN_MARK: &[u8] = b"kodo off";

pub(crate) fn run(mut pid1: Link) -> Result<()> {
    let Some((ToDisk::Find(name), _)) = pid1.receive()? else {
        return Ok(());
    };
    let mut helper = Helper { storage: DiskWatcher::new(&pid1)?, pid1, name, open: None };
    helper.open_partition()?;
    while let Some(next) = helper.storage.next(&mut helper.pid1)? {
        match next {
            DiskEvent::Request(ToDisk::Write { serial, table }, _) => {
                helper.write(serial, &table)?;
            }
            DiskEvent::Request(ToDisk::Journal, events) => {
                if let (Some((_, disk)), Some(events)) = (&helper.open, events) {
                    // The next write of a table reports a disk that fails.
                    let _ = content(events, JOURNAL)
                        .and_then(|events| area::EVENTS.write(disk, &events));
                }
            }
            DiskEvent::Request(ToDisk::Shutdown, _) => {
                if let Some((_, disk)) = &helper.open {
                    // If this fails, the next boot reports an unexplained reboot.
                    let _ = disk.write(SHUTDOWN_PAGE, &Page::of(SHUTDOWN_MARK));
                }
            }
            DiskEvent::Request(ToDisk::Find(_), _) => {}
            DiskEvent::Changed(DiskChange::Added) => helper.open_partition()?,
            DiskEvent::Changed(DiskChange::Gone(name)) => {
                if helper.open.take_if(|(device, _)| *device == name).is_some() {
                    helper.pid1.send(&FromDisk::Gone)?;
                    helper.open_partition()?;
                }
            }
        }
    }
    Ok(())
}

struct Helper {
    pid1: Link,
    storage: DiskWatcher,
    name: String,
    open: Option<(String, Disk)>,
}

impl Helper {
    /// Opens and reads the partition, if it exists and is not open yet.
    fn open_partition(&mut self) -> Result<()> {
        for trouble in core::mem::take(&mut self.storage.errors) {
            self.report_error(&trouble)?;
        }
        if self.open.is_some() {
            return Ok(());
        }
        let found = find(&self.name);
        let Some(Partition { device, .. }) = found.first() else {
            return Ok(());
        };
        if found.len() > 1 {
            let text =
                format!("{} partitions are named {}: {device} is used", found.len(), self.name);
            self.report_error(&text)?;
        }
        match read(&Path::new("/dev").join(device)) {
            Ok((disk, slots)) => {
                let found = FromDisk::Found { device: device.clone(), slots };
                let kept = match stored_change(&disk) {
                    Ok(kept) => kept,
                    Err(error) => {
                        let text = format!(
                            "state partition {}: cannot read the applied change: {error}",
                            self.name
                        );
                        self.report_error(&text)?;
                        None
                    }
                };
                self.pid1.send_with(&found, kept.as_ref().map(OwnedFd::as_fd))?;
                if disk.read(SHUTDOWN_PAGE).is_ok_and(|page| page == Page::of(SHUTDOWN_MARK))
                    && disk.write(SHUTDOWN_PAGE, &Page::new()).is_ok()
                {
                    self.pid1.send(&FromDisk::CleanShutdown)?;
                }
                let events = area::EVENTS.read(&disk).and_then(|events| share(&events).ok());
                self.open = Some((device.clone(), disk));
                self.pid1.send_with(&FromDisk::Journal, events.as_ref().map(OwnedFd::as_fd))
            }
            // The kernel is still adding it, and will announce that.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => {
                let text = format!("state partition {} ({device}): {error}", self.name);
                self.report_error(&text)
            }
        }
    }

    fn write(&mut self, serial: u64, table: &[u8]) -> Result<()> {
        let result = match &self.open {
            Some((_, disk)) => write(disk, serial, table).map_err(|error| kodo_sys::errno(&error)),
            None => Err(ENODEV),
        };
        self.pid1.send(&FromDisk::Written { serial, result })
    }

    fn report_error(&mut self, text: &str) -> Result<()> {
        self.pid1.send(&FromDisk::Trouble(text.into()))
    }
}

/// Opens a partition and reads its slots.
fn read(path: &Path) -> Result<(Disk, [Vec<u8>; 2])> {
    let disk = Disk::open(path)?;
    let slot =
        |first: u32| -> Result<_> { Ok([disk.read(first)?.0, disk.read(first + 2)?.0].concat()) };
    let slots = [slot(0)?, slot(1)?];
    Ok((disk, slots))
}

/// Writes a table into its slot. If only one of two pages is written, its MAC does not match.
fn write(disk: &Disk, serial: u64, table: &[u8]) -> Result<()> {
    let first = u32::from(serial % 2 == 1);
    let mut pages = [first, first + 2].into_iter().zip(table.chunks(PAGE));
    pages.try_for_each(|(number, bytes)| disk.write(number, &Page::of(bytes)))
}

/// The stored change, in memory for another process.
fn stored_change(disk: &Disk) -> Result<Option<OwnedFd>> {
    RecordPosition::newest(disk)?.map(|record| share(&record.update(disk)?)).transpose()
}

#[cfg(test)]
mod tests {
    use kodo_config::Cluster;
    use kodo_node::Node;
    use kodo_node::io::Input;
    use kodo_sealed::{ChangeSet, files};
    use kodo_tests_released::{CHANGE, CLUSTER};

    use super::*;

    #[test]
    #[ignore = "needs direct I/O"]
    fn partitions_of_earlier_releases_open_whole() {
        let cluster = Cluster::parse("", CLUSTER, &kodo_config::no_files).unwrap();
        let image = files::image(cluster.file_hash(), &files::Digests::new());
        let mut found = Vec::new();
        for release in kodo_tests_released::all() {
            let file = tempfile::NamedTempFile::new().unwrap();
            release.disk["kodo-state"].write(file.path()).unwrap();
            let (disk, [even, odd]) = read(file.path()).unwrap();

            let now = std::time::Duration::ZERO;
            let mut node = Box::new(Node::new(cluster.node("node1").unwrap(), 1, 1, now));
            node.handle(now, Input::StateFound([&even, &odd]));
            let standby: Vec<bool> = node.status().nodes.iter().map(|node| node.standby).collect();
            assert_eq!(standby, [true, false], "{}", release.commit);

            if let Some(record) = RecordPosition::newest(&disk).unwrap() {
                let update = ChangeSet::kept(record.update(&disk).unwrap(), &cluster.keys, image);
                assert_eq!(update.unwrap().bundle.text, CLUSTER.replace(CHANGE.0, CHANGE.1));
                found.push(format!("change of {}", release.commit));
            }
            if let Some(events) = area::EVENTS.read(&disk) {
                assert!(String::from_utf8_lossy(&events).contains("standby"));
                found.push(format!("events of {}", release.commit));
            }
        }
        let updates =
            ["96f91c0", "6b95e5ba", "779dd19d"].map(|commit| format!("change of {commit}"));
        let events = ["6b95e5ba", "779dd19d"].map(|commit| format!("events of {commit}"));
        for stored in updates.iter().chain(&events) {
            assert!(found.contains(stored), "{stored}");
        }
    }
}
