//! Loads the drivers of disks, and reports partitions that appear and disappear.

use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use kodo_processes::channel::{Incoming, Link};
use kodo_sealed::slot::{Label, PARAMETER};
use kodo_sys::Result;
use kodo_sys::disk::Disk;
use kodo_sys::netlink::Events;
use kodo_sys::poll::{EventBuffer, Interest, Poller};
use serde::de::DeserializeOwned;

use super::module_index::{DeviceClass, ModuleIndex};
use super::uevent::Uevent;
use super::{children, replace};

/// Bytes of uevents that are buffered while a disk is slow.
const UEVENT_BUFFER: usize = 1 << 20;
const CLASS: &str = "/sys/class/block";
/// A file for each partition that was added, renamed or hidden since the boot, with its present
/// name.
const NAMES: &str = "/run/partition-names";

const KEY_PID1: u64 = 0;
const KEY_DISKS: u64 = 1;

/// The next event for a helper that works with disks.
pub(super) enum DiskEvent<T> {
    /// A request of PID 1, with the descriptor that is attached.
    Request(T, Option<OwnedFd>),
    Changed(DiskChange),
}

/// Watches the kernel's events about disks, loads their drivers, and receives PID 1's requests.
pub(super) struct DiskWatcher {
    poller: Poller,
    uevents: Events,
    index: ModuleIndex,
    /// Errors for the log.
    pub(super) errors: Vec<String>,
}

/// A change of the disks.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DiskChange {
    /// There may be a new disk or partition.
    Added,
    Gone(String),
}

impl DiskWatcher {
    /// Watches the disks and PID 1, and loads the drivers for all devices that exist now.
    pub(super) fn new(pid1: &Link) -> Result<DiskWatcher> {
        let mut storage = DiskWatcher {
            poller: Poller::new()?,
            // Opened before the first scan of sysfs, so that no event is missed.
            uevents: Events::devices(UEVENT_BUFFER)?,
            index: ModuleIndex::of_this_kernel(),
            errors: Vec::new(),
        };
        storage.poller.add(pid1, KEY_PID1, Interest::Read)?;
        storage.poller.add(&storage.uevents, KEY_DISKS, Interest::Read)?;
        storage.load_all_drivers();
        Ok(storage)
    }

    /// Waits for a change or a request. `None` when PID 1's end is closed.
    pub(super) fn next<T: DeserializeOwned>(
        &mut self,
        pid1: &mut Link,
    ) -> Result<Option<DiskEvent<T>>> {
        let mut ready = EventBuffer::new();
        loop {
            if let Some(change) = self.poll_change() {
                return Ok(Some(DiskEvent::Changed(change)));
            }
            self.poller.wait(&mut ready, None)?;
            if ready.iter().any(|wake| wake.key == KEY_PID1) {
                match pid1.receive_one()? {
                    Incoming::Message(request, attached) => {
                        return Ok(Some(DiskEvent::Request(request, attached)));
                    }
                    Incoming::Ping => {}
                    Incoming::Closed => return Ok(None),
                }
            }
        }
    }

    /// Loads modules that no device asks for.
    pub(super) fn require(&mut self, modules: &[&str]) {
        for module in modules {
            if let Err(error) = self.index.load_with_dependencies(module) {
                self.errors.push(format!("cannot load kernel module {module}: {error}"));
            }
        }
    }

    fn load_all_drivers(&mut self) {
        let modules = self.index.modules_for_all();
        self.load(&modules);
    }

    /// The next change, if there is any.
    fn poll_change(&mut self) -> Option<DiskChange> {
        let mut buffer = [0; 8192];
        loop {
            let len = match self.uevents.receive(&mut buffer) {
                Ok(len) => len,
                Err(error) if kodo_sys::would_block(&error) => return None,
                // Some events were lost: scan the present state instead.
                Err(_) => {
                    self.load_all_drivers();
                    return Some(DiskChange::Added);
                }
            };
            let Some(event) = Uevent::parse(&buffer[..len]) else {
                continue;
            };
            if let (true, Some(alias)) = (event.added, event.modalias) {
                let modules = self.index.modules_for_new(alias);
                self.load(&modules);
            }
            match (event.subsystem, event.added, event.name) {
                ("block", true, _) => return Some(DiskChange::Added),
                ("block", false, Some(name)) => return Some(DiskChange::Gone(name.to_owned())),
                _ => {}
            }
        }
    }

    /// Loads the disk drivers among these modules. The dev helper loads all others.
    fn load(&mut self, modules: &[String]) {
        for module in modules {
            if self.index.kind(module) == DeviceClass::Disk
                && let Err(error) = self.index.load_with_dependencies(module)
            {
                let text = format!("cannot load disk driver {module}: {error}");
                self.errors.push(text);
            }
        }
    }
}

/// A partition that has a name in the disk's partition table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Partition {
    /// The kernel's name for it, below `/dev`.
    pub(super) device: String,
    /// The directory of its disk in sysfs.
    pub(super) disk: PathBuf,
}

impl Partition {
    fn is_on_usb(&self) -> bool {
        is_on_usb(&self.disk)
    }

    /// Differs from that of every earlier partition with the same device. `None` if it is gone.
    pub(super) fn identity(&self) -> Option<u64> {
        Some(fs::metadata(self.disk.join(&self.device)).ok()?.ino())
    }
}

/// Whether the disk with this directory in sysfs is attached by USB.
pub(super) fn is_on_usb(disk: &Path) -> bool {
    disk.iter().any(|part| part.as_encoded_bytes().starts_with(b"usb"))
}

/// The number in a file of sysfs.
pub(super) fn number(file: &Path) -> Option<u64> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

/// The name of the partition with this directory in sysfs. A hidden one has an empty name.
pub(super) fn name_of(partition: &Path) -> Option<String> {
    let given = || {
        let file = name_file(&partition.join(".."), number(&partition.join("start"))?)?;
        fs::read_to_string(file).ok()
    };
    given().or_else(|| {
        let text = fs::read_to_string(partition.join("uevent")).ok()?;
        kodo_sys::cmdline::value(text.lines(), "PARTNAME").map(str::to_owned)
    })
}

/// Names the partition that begins at this sector. The kernel has names only for those that it has
/// read itself.
pub(super) fn set_name(disk: &Path, start: u64, name: &str) -> Result<()> {
    let file = name_file(disk, start).ok_or(std::io::ErrorKind::NotFound)?;
    fs::create_dir_all(NAMES)?;
    // The name is kept while it is hidden, in case that the storage helper dies.
    if name.is_empty() && fs::read(&file).is_ok_and(|old| !old.is_empty()) {
        fs::copy(&file, file.with_extension("hidden"))?;
    }
    replace(&file, name.as_bytes(), 0o600)
}

/// Gives the partitions their names back that an earlier storage helper has left hidden.
pub(super) fn show_hidden() {
    for file in children(Path::new(NAMES)) {
        if fs::read(&file).is_ok_and(|name| name.is_empty()) {
            let _ = fs::rename(file.with_extension("hidden"), &file)
                .or_else(|_| fs::remove_file(&file));
        }
    }
}

fn name_file(disk: &Path, start: u64) -> Option<PathBuf> {
    Some(Path::new(NAMES).join(format!("{}-{start}", number(&disk.join("diskseq"))?)))
}

/// The partitions with this name; those of internal disks come first. If the node booted from a
/// `kodo.img`, USB drives with another image are ignored: they have partitions of the same names.
pub(super) fn find(name: &str) -> Vec<Partition> {
    find_usable(
        Path::new(CLASS),
        name,
        kodo_sys::cmdline::parameter(PARAMETER).as_deref(),
        |slot| {
            let page = Disk::open(&Path::new("/dev").join(&slot.device)).ok()?.read(0).ok()?;
            Some(Label::read(&page.0)?.image)
        },
    )
}

/// See [`find`]. `image_in` reads the name of the image in a slot.
fn find_usable(
    class: &Path,
    name: &str,
    running: Option<&str>,
    image_in: impl Fn(&Partition) -> Option<String>,
) -> Vec<Partition> {
    let has_other_image = |disk: &Path| {
        let slots = ["kodo-a", "kodo-b"].into_iter().flat_map(|slot| find_in(class, slot));
        let slots: Vec<Partition> = slots.filter(|slot| slot.disk == disk).collect();
        !slots.is_empty() && !slots.iter().any(|slot| image_in(slot).as_deref() == running)
    };
    let mut found = find_in(class, name);
    found.retain(|partition| {
        !(running.is_some() && partition.is_on_usb() && has_other_image(&partition.disk))
    });
    found.sort_by_key(Partition::is_on_usb);
    found
}

fn find_in(class: &Path, name: &str) -> Vec<Partition> {
    let mut found: Vec<Partition> = children(class)
        .into_iter()
        .filter_map(|device: PathBuf| {
            name_of(&device).filter(|own| own == name)?;
            let disk = fs::canonicalize(&device).ok()?.parent()?.to_owned();
            Some(Partition { device: device.file_name()?.to_str()?.to_owned(), disk })
        })
        .collect();
    found.sort();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usb_drives_come_last_and_one_with_another_image_is_ignored() {
        let sys = tempfile::tempdir().unwrap();
        let class = sys.path().join("class");
        fs::create_dir(&class).unwrap();
        for (disk, device, name) in [
            ("usb1/sda", "sda4", "kodo-a"),
            ("usb1/sda", "sda6", "kodo-state"),
            ("usb2/sdb", "sdb5", "kodo-b"),
            ("usb2/sdb", "sdb6", "kodo-state"),
            ("virtio1/vda", "vda1", "kodo-state"),
        ] {
            let path = sys.path().join(disk).join(device);
            fs::create_dir_all(&path).unwrap();
            fs::write(path.join("uevent"), format!("DEVNAME={device}\nPARTNAME={name}\n")).unwrap();
            std::os::unix::fs::symlink(path, class.join(device)).unwrap();
        }
        let found = |running| {
            let image_in = |slot: &Partition| Some(format!("image of {}", slot.device));
            let found = find_usable(&class, "kodo-state", running, image_in).into_iter();
            found.map(|one| one.device).collect::<Vec<_>>()
        };
        assert_eq!(found(Some("image of sdb5")), ["vda1", "sdb6"]);
        assert_eq!(found(None), ["vda1", "sda6", "sdb6"]);
    }

    #[test]
    fn a_partition_is_found_by_its_name_in_the_gpt() {
        let class = std::env::temp_dir().join(format!("kodo-class-{}", std::process::id()));
        let device = |name: &str, uevent: &str| {
            fs::create_dir_all(class.join(name)).unwrap();
            fs::write(class.join(name).join("uevent"), uevent).unwrap();
        };
        device("vda", "MAJOR=254\nDEVNAME=vda\nDEVTYPE=disk\n");
        device("vda2", "DEVNAME=vda2\nDEVTYPE=partition\nPARTN=2\nPARTNAME=kodo-state\n");
        device("vda1", "DEVNAME=vda1\nPARTNAME=kodo-state-old\n");
        device("sdb1", "DEVNAME=sdb1\nPARTNAME=kodo-state\n");
        let names = |name| {
            let found = find_in(&class, name).into_iter();
            found.map(|one| one.device).collect::<Vec<_>>()
        };
        let found = names("kodo-state");
        let other = names("kodo");
        fs::remove_dir_all(&class).unwrap();
        assert_eq!(found, ["sdb1", "vda2"]);
        assert!(other.is_empty());
    }
}
