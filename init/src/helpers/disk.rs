//! The disk helper: the partition with the operators' orders and the latest applied cluster file.
//!
//! Owns all access to the disk: loading its driver, finding the partition, reading and writing.
//! Each of these may hang for ever if the disk does. PID 1 and the node never wait for this helper:
//! a hang is only an alert. It starts to look for its disk when all other drivers are loaded, so a
//! hanging disk does not delay a NIC.
//!
//! The partition starts with two slots of one page each. The lowest bit of a table's serial number
//! selects its slot, so the newest table that is certainly on the disk is never overwritten.
//! Further on there are two places for a cluster file. Each has a first page that describes the
//! file, and the pages of the sealed file. A new file replaces the older one, and its first page is
//! written last.
//!
//! ```text
//! "kodofile" | layout 1 | number of the write 8, LE | length of the file 4, LE
//! ```

pub(crate) mod messages;

use std::fs;
use std::io::Write as _;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::Path;

use kodo_node::limits::SLOT;
use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE, Page};

use super::Link;
use super::storage::{Change, Next, Partition, Storage, find};
use crate::helpers::disk::messages::{FromDisk, ToDisk};
use crate::reader::content;

const _: () = assert!(SLOT == PAGE, "a slot is a page");

const MAGIC: &[u8; 9] = b"kodofile\x01";
/// First pages of the places for a cluster file. A partition of 1 MB has 256 pages.
const FILES: [u32; 2] = [64, 128];

/// Bytes of the largest file that fits into a place, after the first page.
pub(crate) const LARGEST: usize = 63 * PAGE;

const ENODEV: i32 = 19;

pub(crate) fn run() -> Result<()> {
    let mut pid1 = Link::inherit("kodo-disk")?;
    let Some((ToDisk::Find(name), _)) = pid1.receive()? else {
        return Ok(());
    };
    let mut helper = Helper { storage: Storage::new(&pid1)?, pid1, name, open: None };
    helper.look()?;
    while let Some(next) = helper.storage.next(&mut helper.pid1)? {
        match next {
            Next::Asked(ToDisk::Write { serial, table }, _) => helper.write(serial, &table)?,
            Next::Asked(ToDisk::Keep, file) => helper.keep(file)?,
            Next::Asked(ToDisk::Find(_), _) => {}
            Next::Changed(Change::Came) => helper.look()?,
            Next::Changed(Change::Gone(name)) => {
                if helper.open.take_if(|(device, _)| *device == name).is_some() {
                    helper.pid1.send(&FromDisk::Gone)?;
                    helper.look()?;
                }
            }
        }
    }
    Ok(())
}

struct Helper {
    pid1: Link,
    storage: Storage,
    name: String,
    open: Option<(String, Disk)>,
}

impl Helper {
    /// Opens and reads the partition, if it exists and is not open yet.
    fn look(&mut self) -> Result<()> {
        for trouble in core::mem::take(&mut self.storage.troubles) {
            self.trouble(&trouble)?;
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
            self.trouble(&text)?;
        }
        match read(&Path::new("/dev").join(device)) {
            Ok((disk, slots)) => {
                let found = FromDisk::Found {
                    device: device.clone(),
                    slots: slots.map(|slot| slot.0.to_vec()),
                };
                let kept = newest(&disk)
                    .and_then(|(_, place, length)| share(&disk, FILES[place], length).ok());
                self.open = Some((device.clone(), disk));
                self.pid1.send_with(&found, kept.as_ref().map(OwnedFd::as_fd))
            }
            Err(error) => {
                let text = format!("state partition {} ({device}): {error}", self.name);
                self.trouble(&text)
            }
        }
    }

    fn write(&mut self, serial: u64, table: &[u8]) -> Result<()> {
        let mut page = Page::new();
        let result = match (&self.open, page.0.get_mut(..table.len())) {
            (Some((_, disk)), Some(place)) => {
                place.copy_from_slice(table);
                let slot = u32::from(serial % 2 == 1);
                disk.write(slot, &page).map_err(|error| kodo_sys::errno(&error))
            }
            _ => Err(ENODEV),
        };
        self.pid1.send(&FromDisk::Written { serial, result })
    }

    /// Stores a sealed cluster file.
    fn keep(&mut self, file: Option<OwnedFd>) -> Result<()> {
        let bytes = file.map(|file| content(file, LARGEST));
        let (Some(Ok(bytes)), Some((_, disk))) = (bytes, &self.open) else {
            // PID 1 sends it again when the partition is found.
            return Ok(());
        };
        match put(disk, &bytes) {
            Ok(()) => Ok(()),
            Err(error) => self.trouble(&format!(
                "state partition {}: the cluster file is not kept for the next boot: {error}",
                self.name
            )),
        }
    }

    fn trouble(&mut self, text: &str) -> Result<()> {
        self.pid1.send(&FromDisk::Trouble(text.into()))
    }
}

/// Opens a partition and reads its slots.
fn read(path: &Path) -> Result<(Disk, [Page; 2])> {
    let disk = Disk::open(path)?;
    let slots = [disk.read(0)?, disk.read(1)?];
    Ok((disk, slots))
}

/// The newest cluster file: the number of its write, its place and its length.
fn newest(disk: &Disk) -> Option<(u64, usize, usize)> {
    let read = |place: usize| {
        let page = disk.read(FILES[place]).ok()?;
        let rest = page.0.strip_prefix(MAGIC)?;
        let (number, rest) = rest.split_first_chunk()?;
        let length = u32::from_le_bytes(*rest.first_chunk()?);
        let length = usize::try_from(length).ok()?;
        (length <= LARGEST).then(|| (u64::from_le_bytes(*number), place, length))
    };
    (0..FILES.len()).filter_map(read).max()
}

/// Writes a file to the place that does not contain the newest one.
fn put(disk: &Disk, bytes: &[u8]) -> Result<()> {
    let (number, place) = newest(disk).map_or((1, 0), |(last, at, _)| (last + 1, 1 - at));
    let mut first = Page::new();
    disk.write(FILES[place], &first)?;
    for (page, part) in (FILES[place] + 1..).zip(bytes.chunks(PAGE)) {
        let mut content = Page::new();
        content.0[..part.len()].copy_from_slice(part);
        disk.write(page, &content)?;
    }
    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    let head = [&MAGIC[..], &number.to_le_bytes(), &length.to_le_bytes()].concat();
    first.0[..head.len()].copy_from_slice(&head);
    disk.write(FILES[place], &first)
}

/// Copies a stored file into memory for another process.
fn share(disk: &Disk, place: u32, length: usize) -> Result<OwnedFd> {
    let mut memory = fs::File::from(kodo_sys::memory::anonymous(c"kodo-kept")?);
    let mut left = length;
    for page in place + 1.. {
        let part = left.min(PAGE);
        memory.write_all(&disk.read(page)?.0[..part])?;
        left -= part;
        if left == 0 {
            break;
        }
    }
    Ok(memory.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_file_is_kept_and_a_torn_write_keeps_the_one_before() {
        let path = std::env::temp_dir().join(format!("kodo-kept-{}", std::process::id()));
        fs::write(&path, vec![0; 1 << 20]).unwrap();
        let disk = Disk::open(&path);
        fs::remove_file(&path).unwrap();
        let disk = match disk {
            Err(error) if error.kind() == std::io::ErrorKind::InvalidInput => {
                kodo_tests_skip::skip("no direct access to files here");
                return;
            }
            disk => disk.unwrap(),
        };
        let there = || {
            let (_, place, length) = newest(&disk)?;
            content(share(&disk, FILES[place], length).unwrap(), LARGEST).ok()
        };
        assert_eq!(there(), None);
        let files = [vec![1; LARGEST], vec![2; PAGE], vec![3; PAGE + 1], vec![4]];
        for file in &files {
            put(&disk, file).unwrap();
            assert_eq!(there().as_ref(), Some(file));
        }
        // The power fails before the first page marks the file as complete.
        let (_, place, _) = newest(&disk).unwrap();
        disk.write(FILES[place], &Page::new()).unwrap();
        assert_eq!(there().as_ref(), Some(&files[2]));
        assert_eq!(disk.read(0).unwrap().0, [0; PAGE], "tables are elsewhere");
        assert_eq!(disk.read(1).unwrap().0, [0; PAGE], "tables are elsewhere");
    }
}
