//! The slots helper: updates the image on the disk that this node was started from, if that is a
//! `kodo.img`.
//!
//! Owns the two slots and the boot loader's settings, which select the slot to start. A new image
//! is written to the slot that is not running, its first page last, so an incomplete image is never
//! started. The loader tries a new image a limited number of times. The image is accepted once the
//! node was healthy after two starts. If the image fails at its second start, the old one returns.
//!
//! The disk is recognised by the running image in one of its slots. So a USB stick with partitions
//! of the same names is left alone. If two disks contain this image, neither is updated.

pub(crate) mod messages;

use std::os::fd::OwnedFd;
use std::path::Path;

use kodo_api::{Slots, Trial};
use kodo_config::update::slot::{Incoming, Label, PART, Signer};
use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE, Page};

use super::Link;
use super::storage::{Change, Next, Storage, find};
use crate::helpers::slots::messages::{FromSlots, ToSlots};
use crate::reader::content;
use crate::{Outcome, kernel};

const _: () = assert!(
    kodo_admin::admin::limits::PART == PART && kodo_config::update::slot::PAGE == PAGE,
    "a part that operators may send can be written"
);

const NAMES: [&str; 2] = ["kodo-a", "kodo-b"];
const SETTINGS: &str = "kodo-boot";
/// Number of times that the loader tries an image.
const TRIES: u8 = 3;
/// The first line of the loader's settings. `BLOCK` is their length.
const HEAD: &[u8] = b"# GRUB Environment Block\n";
const BLOCK: usize = 1024;
/// Pages in the partition of the settings.
const PAGES: u32 = 256;

pub(crate) fn run() -> Result<()> {
    let mut pid1 = Link::inherit("kodo-slots")?;
    let Some((ToSlots::Find(image), _)) = pid1.receive()? else {
        return Ok(());
    };
    let mut storage = Storage::new(&pid1)?;
    let mut helper = Helper { pid1, image, open: None, incoming: None };
    helper.look()?;
    while let Some(next) = storage.next(&mut helper.pid1)? {
        match next {
            Next::Asked(asked, memory) => helper.answer(asked, memory)?,
            Next::Changed(Change::Came) => helper.look()?,
            Next::Changed(Change::Gone(_)) => {}
        }
    }
    Ok(())
}

struct Helper {
    pid1: Link,
    /// The name of the running image.
    image: String,
    open: Option<Found>,
    incoming: Option<(Incoming, Page)>,
}

/// The disk that the node was started from.
struct Found {
    slots: [Disk; 2],
    /// Bytes of the slot that is not running.
    room: u64,
    running: usize,
    settings: Settings,
    trial: Trial,
}

impl Helper {
    /// Looks for the disk, unless it was found already.
    fn look(&mut self) -> Result<()> {
        if self.open.is_some() {
            return Ok(());
        }
        let mut found = Vec::new();
        for first in find(NAMES[0]) {
            let beside = |name| find(name).into_iter().find(|other| other.disk == first.disk);
            let (Some(second), Some(settings)) = (beside(NAMES[1]), beside(SETTINGS)) else {
                continue;
            };
            let devices = [&first, &second, &settings].map(|part| part.device.as_str());
            match Found::open(devices, &self.image) {
                Ok(Some(disk)) => found.push((first.device, disk)),
                Ok(None) => {}
                Err(error) => self.trouble(format!("{}: {error}", first.device))?,
            }
        }
        if found.len() > 1 {
            let devices: Vec<&str> = found.iter().map(|(device, _)| device.as_str()).collect();
            return self.trouble(format!(
                "{} disks have the image that runs here ({}): none can be updated before the others \
                 are removed",
                found.len(),
                devices.join(", ")
            ));
        }
        self.open = found.pop().map(|(_, disk)| disk);
        self.tell()
    }

    fn tell(&mut self) -> Result<()> {
        let Some(disk) = &self.open else {
            return Ok(());
        };
        let slots = Slots {
            image: self.image.clone(),
            slot: NAMES[disk.running].to_owned(),
            trial: disk.trial,
        };
        self.pid1.send(&FromSlots::Slots(slots))
    }

    fn trouble(&mut self, text: String) -> Result<()> {
        self.pid1.send(&FromSlots::Trouble(text))
    }

    fn answer(&mut self, asked: ToSlots, memory: Option<OwnedFd>) -> Result<()> {
        let (token, done) = match asked {
            ToSlots::Find(_) => return Ok(()),
            ToSlots::Write { token, at, signers } => (token, self.write(at, &signers, memory)),
            ToSlots::Try(token) => (token, self.try_next()),
            ToSlots::Well => return self.judged(Found::well),
            ToSlots::GiveUp => return self.judged(Found::give_up),
        };
        let done = done.map_err(|error| error.to_string());
        self.pid1.send(&FromSlots::Done(token, done))?;
        self.tell()
    }

    fn judged(&mut self, change: fn(&mut Found) -> Result<()>) -> Result<()> {
        if let Some(disk) = &mut self.open
            && let Err(error) = change(disk)
        {
            self.trouble(format!("the loader's settings: {error}"))?;
        }
        self.tell()
    }

    /// Writes a part of a new image.
    fn write(&mut self, at: u64, signers: &[Signer], memory: Option<OwnedFd>) -> Outcome {
        let disk = self.open.as_mut().ok_or(NO_DISK)?;
        let memory = memory.ok_or("no part of an image came along")?;
        let bytes = content(memory, PART)?;
        let mut pages: Vec<Page> = bytes.chunks(PAGE).map(Page::of).collect();
        if at == 0 {
            let begun = Incoming::begin(&bytes, disk.room, signers)?;
            disk.begin()?;
            let first = core::mem::take(&mut pages[0]);
            self.incoming = Some((begun, first));
        } else {
            let (incoming, _) = self.incoming.as_mut().ok_or(OUT_OF_ORDER)?;
            if incoming.at != at {
                return Err(OUT_OF_ORDER.into());
            }
            incoming.take(&bytes)?;
        }
        disk.put(at, &pages)
    }

    /// The new image is complete: the loader tries it at the next start.
    fn try_next(&mut self) -> Outcome {
        let disk = self.open.as_mut().ok_or(NO_DISK)?;
        let (incoming, first) = self.incoming.take().ok_or(OUT_OF_ORDER)?;
        incoming.end()?;
        disk.put(0, &[first])?;
        Ok(disk.try_next()?)
    }
}

const NO_DISK: &str =
    "this node was not started from a disk with slots: write kodo.img to its disk once";
const OUT_OF_ORDER: &str = "parts of an image come in their order, the first one first";

impl Found {
    /// Opens the slots and the settings, if one of the slots contains the running image.
    fn open(devices: [&str; 3], image: &str) -> Result<Option<Found>> {
        let [a, b, settings] = devices.map(|device| Disk::open(&Path::new("/dev").join(device)));
        let (slots, settings) = ([a?, b?], Settings::open(settings?)?);
        let mut holds = [false; 2];
        for (slot, holds) in slots.iter().zip(&mut holds) {
            let label = Label::read(&slot.read(0)?.0);
            *holds = label.is_some_and(|label| label.image == image);
        }
        let running = match holds {
            [false, false] => return Ok(None),
            [true, true] => settings.good,
            [a, _] => usize::from(!a),
        };
        let room = slots[1 - running].size()?;
        let trial = match (settings.next, running == settings.good) {
            (None, _) => Trial::None,
            (Some(_), true) if settings.left == TRIES => Trial::Next,
            (Some(_), true) => Trial::Returned,
            (Some(_), false) => Trial::Running,
        };
        let mut found = Found { slots, room, running, settings, trial };
        if trial == Trial::Returned {
            found.settings.next = None;
            found.settings.write()?;
        }
        Ok(Some(found))
    }

    /// Prepares to write the other slot. The running image becomes the one to return to.
    fn begin(&mut self) -> Result<()> {
        self.settings.good = self.running;
        self.settings.next = None;
        self.settings.write()?;
        self.trial = Trial::None;
        self.slots[1 - self.running].write(0, &Page::new())
    }

    /// Writes pages of the other slot, and reads them back.
    fn put(&self, at: u64, pages: &[Page]) -> Outcome {
        let slot = &self.slots[1 - self.running];
        let first = u32::try_from(at / PAGE as u64).unwrap_or(u32::MAX);
        let name = NAMES[1 - self.running];
        let wrong = |error: std::io::Error| format!("{name} cannot be written: {error}");
        slot.write_all(first, pages).map_err(wrong)?;
        for (number, page) in (first..).zip(pages) {
            if slot.read(number).map_err(wrong)?.0 != page.0 {
                return Err(
                    format!("{name} does not keep what is written: replace the disk").into()
                );
            }
        }
        Ok(())
    }

    fn try_next(&mut self) -> Result<()> {
        self.settings.next = Some(1 - self.running);
        self.settings.left = TRIES;
        self.settings.proved = false;
        self.settings.write()?;
        self.trial = Trial::Next;
        Ok(())
    }

    /// The node is healthy. The first time, the image is tried at one more start. The second time,
    /// it is accepted.
    fn well(&mut self) -> Result<()> {
        if self.trial != Trial::Running {
            return Ok(());
        }
        if self.settings.proved {
            self.settings.good = self.running;
            self.settings.next = None;
            self.trial = Trial::None;
        } else {
            self.settings.proved = true;
            self.settings.left = TRIES;
            self.trial = Trial::Proved;
        }
        self.settings.write()
    }

    /// The node does not become healthy: the next start uses the old image.
    fn give_up(&mut self) -> Result<()> {
        self.settings.left = 0;
        self.settings.write()
    }
}

/// The settings that the loader reads (`image/src/disk/grub.cfg`).
struct Settings {
    disk: Disk,
    /// The page of the settings in their partition.
    page: u32,
    good: usize,
    next: Option<usize>,
    left: u8,
    /// Whether the node was healthy after one start of `next`.
    proved: bool,
}

impl Settings {
    fn open(disk: Disk) -> Result<Settings> {
        for page in 0..PAGES {
            let content = disk.read(page)?.0;
            if !content.starts_with(HEAD) {
                continue;
            }
            let text = String::from_utf8_lossy(&content[HEAD.len()..BLOCK]);
            let value = |name: &str| kernel::value(text.lines(), name);
            let slot = |name| ["a", "b"].iter().position(|slot| value(name) == Some(slot));
            return Ok(Settings {
                page,
                good: slot("good").unwrap_or(0),
                next: slot("next"),
                left: value("left").and_then(|left| left.parse().ok()).unwrap_or(0),
                proved: value("proved") == Some("1"),
                disk,
            });
        }
        Err(std::io::Error::other("the loader's settings are not there"))
    }

    fn write(&self) -> Result<()> {
        let slot = |slot: usize| ["a", "b"][slot];
        let text = format!(
            "good={}\nnext={}\nleft={}\nproved={}\n",
            slot(self.good),
            self.next.map_or("", slot),
            self.left,
            u8::from(self.proved)
        );
        let mut block = [HEAD, text.as_bytes()].concat();
        block.resize(BLOCK, b'#');
        self.disk.write(self.page, &Page::of(&block))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kodo_config::update::slot::signer;
    use kodo_engine::Key;
    use std::fs;

    const IMAGES: [&str; 2] = ["00000000000000aa", "00000000000000bb"];
    const KEY: Key = Key([7; 32]);

    fn image(name: &str) -> Vec<u8> {
        let mut bytes = vec![1; 3 * PAGE];
        Label::write(&mut bytes, name, &signer(&KEY));
        bytes
    }

    /// A disk made of three files. Tests are skipped if the file system has no direct access.
    struct Files(tempfile::TempDir);

    impl Files {
        fn new() -> Files {
            let files = Files(tempfile::tempdir().unwrap());
            fs::write(files.path("a"), [image(IMAGES[0]), vec![0; 4 * PAGE]].concat()).unwrap();
            fs::write(files.path("b"), vec![0; 7 * PAGE]).unwrap();
            let mut settings = vec![0; 4 * PAGE];
            settings[2 * PAGE..][..HEAD.len()].copy_from_slice(HEAD);
            fs::write(files.path("boot"), settings).unwrap();
            files
        }

        fn path(&self, name: &str) -> String {
            self.0.path().join(name).display().to_string()
        }

        /// The disk as the helper finds it after a start of this image.
        fn start(&self, image: &str) -> Option<Found> {
            let paths = ["a", "b", "boot"].map(|name| self.path(name));
            match Found::open([&paths[0], &paths[1], &paths[2]], image) {
                Err(error) if error.kind() == std::io::ErrorKind::InvalidInput => {
                    kodo_tests_skip::skip("no direct access to files here");
                    None
                }
                found => found.unwrap(),
            }
        }

        /// Does the loader's work: counts a try and starts the image that the settings select.
        fn load(&self) -> Option<Found> {
            let path = self.path("boot");
            let text = String::from_utf8(fs::read(&path).unwrap()).unwrap();
            let says = |words: &str| text.contains(words);
            let left = (1..=TRIES).find(|left| says(&format!("left={left}\n")));
            let tried = left.filter(|_| !says("next=\n"));
            if let Some(left) = tried {
                let counted = format!("left={}\n", left - 1);
                fs::write(&path, text.replace(&format!("left={left}\n"), &counted)).unwrap();
            }
            let slot = if tried.is_some() { "next=b\n" } else { "good=b\n" };
            self.start(IMAGES[usize::from(says(slot))])
        }
    }

    /// Does everything that the helper does with a new image.
    fn send(disk: &mut Found) {
        let bytes = image(IMAGES[1]);
        let mut incoming = Incoming::begin(&bytes[..PAGE], disk.room, &[signer(&KEY)]).unwrap();
        disk.begin().unwrap();
        incoming.take(&bytes[PAGE..]).unwrap();
        let pages: Vec<Page> = bytes.chunks(PAGE).map(Page::of).collect();
        disk.put(PAGE as u64, &pages[1..]).unwrap();
        assert_eq!(incoming.end().unwrap().image, IMAGES[1]);
        disk.put(0, &pages[..1]).unwrap();
        disk.try_next().unwrap();
    }

    #[test]
    fn an_image_is_kept_after_two_good_starts() {
        let files = Files::new();
        let Some(mut disk) = files.load() else { return };
        assert_eq!((disk.running, disk.trial), (0, Trial::None));
        send(&mut disk);
        assert_eq!(disk.trial, Trial::Next);
        let mut disk = files.load().unwrap();
        assert_eq!((disk.running, disk.trial), (1, Trial::Running));
        disk.well().unwrap();
        assert_eq!(disk.trial, Trial::Proved);
        let mut disk = files.load().unwrap();
        assert_eq!((disk.running, disk.trial), (1, Trial::Running));
        disk.well().unwrap();
        let disk = files.load().unwrap();
        assert_eq!((disk.running, disk.trial), (1, Trial::None));
    }

    /// The node is healthy once, and dead after every later start.
    #[test]
    fn an_image_that_dies_later_makes_way() {
        let files = Files::new();
        let Some(mut disk) = files.load() else { return };
        send(&mut disk);
        files.load().unwrap().well().unwrap();
        for _ in 0..TRIES {
            assert_eq!(files.load().unwrap().running, 1);
        }
        let disk = files.load().unwrap();
        assert_eq!((disk.running, disk.trial), (0, Trial::Returned));
        assert_eq!(files.load().unwrap().trial, Trial::None, "it is over");
    }

    #[test]
    fn an_image_that_is_never_well_is_given_up() {
        let files = Files::new();
        let Some(mut disk) = files.load() else { return };
        send(&mut disk);
        files.load().unwrap().give_up().unwrap();
        assert_eq!(files.load().unwrap().trial, Trial::Returned);
    }

    #[test]
    fn another_disk_is_left_alone() {
        let files = Files::new();
        if files.start(IMAGES[0]).is_some() {
            assert!(files.start(IMAGES[1]).is_none());
        }
    }
}
