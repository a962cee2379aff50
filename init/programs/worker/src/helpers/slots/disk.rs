//! The two slots of the boot disk, and the steps of an update on them.
//!
//! A new image is written to the slot that is not running, its first page last, so an incomplete
//! image is never booted. GRUB tries a new image [`TRIES`] times. Nothing is overwritten before the
//! first part of an upload has been accepted, nor while the running image is on trial.

use std::path::Path;
use std::time::Duration;

use kodo_api::Trial;
use kodo_processes::slots::{RolledBackImage, State};
use kodo_sealed::slot::{self, IncomingImage, Label, PART, Uploads};
use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE, Page};

use super::settings::EnvironmentBlock;
use crate::Outcome;

const _: () = assert!(slot::PAGE == PAGE, "a part that operators may send can be written");

pub(super) const NAMES: [&str; 2] = ["kodo-a", "kodo-b"];
/// Number of times that GRUB tries an image.
pub(super) const TRIES: u8 = 3;
/// After this time without a part, an upload is abandoned and another image may replace it.
pub(super) const ABANDONED: Duration = Duration::from_secs(15);

const OUT_OF_ORDER: &str =
    "the upload was restarted or cancelled, perhaps by another `kodo update`";
const NEVER_BOOTED: &str = "it could not be loaded, or it crashed or hung while on trial";

/// The disk that the node booted from.
pub(super) struct BootDisk {
    slots: [Disk; 2],
    /// The name of the image in each slot.
    images: [Option<String>; 2],
    /// Whether the other slot has a release that works only with few groups.
    old_fallback: bool,
    running: usize,
    block: EnvironmentBlock,
    upload: Option<Upload>,
}

struct Upload {
    incoming: IncomingImage,
    /// The first page, which is written last.
    first: Page,
    last_part_at: Duration,
}

impl BootDisk {
    /// Opens the slots and GRUB's settings, if one of the slots contains the running image.
    pub(super) fn open(devices: [&str; 3], image: &str) -> Result<Option<BootDisk>> {
        let [a, b, settings] = devices.map(|device| Disk::open(&Path::new("/dev").join(device)));
        let slots = [a?, b?];
        let block = EnvironmentBlock::open(settings?)?;
        let name = |slot: &Disk| slot.read(0).map(|page| Some(Label::read(&page.0)?.image));
        let images = [name(&slots[0])?, name(&slots[1])?];
        // If both slots have the running image, GRUB has booted the good one.
        let running = match images.each_ref().map(|name| name.as_deref() == Some(image)) {
            [false, false] => return Ok(None),
            [true, true] => block.settings().good,
            [a, _] => usize::from(!a),
        };
        let old_fallback =
            Label::read(&slots[1 - running].read(0)?.0).is_some_and(|slot| !slot.many_groups);
        Ok(Some(BootDisk { slots, images, old_fallback, running, block, upload: None }))
    }

    /// Records the rollback, if GRUB booted the previous image in place of a new one.
    pub(super) fn note_rollback(&mut self) -> Result<()> {
        if self.trial() != Trial::Next || self.block.settings().left == TRIES {
            return Ok(());
        }
        let image = self.images[self.other_slot()].clone().unwrap_or_else(|| "unknown".to_owned());
        self.block.change(|settings| {
            settings.next = None;
            let known = settings.failed.take().filter(|failed| failed.image == image);
            settings.failed = known.or(Some(RolledBackImage {
                image,
                reason: NEVER_BOOTED.to_owned(),
                output: String::new(),
            }));
        })
    }

    pub(super) fn state(&self) -> State {
        let trial = self.trial();
        State {
            slot: NAMES[self.running].to_owned(),
            trial,
            old_fallback: self.old_fallback,
            next: self.images[self.other_slot()].clone().filter(|_| trial == Trial::Next),
            failed: self.block.settings().failed.clone().filter(|_| trial == Trial::Returned),
        }
    }

    fn trial(&self) -> Trial {
        let settings = self.block.settings();
        match settings.next {
            Some(next) if next == self.running => Trial::Running,
            Some(_) => Trial::Next,
            None if settings.failed.is_some() => Trial::Returned,
            None => Trial::None,
        }
    }

    fn other_slot(&self) -> usize {
        1 - self.running
    }

    /// Writes a part of a new image, sealed or plain.
    pub(super) fn write(
        &mut self,
        now: Duration,
        at: u64,
        part: &mut [u8],
        accepted: &Uploads,
    ) -> Outcome {
        let part = slot::open(part, at, accepted)?;
        if part.len() > PART {
            return Err("the part is too long".into());
        }
        let mut pages: Vec<Page> = part.chunks(PAGE).map(Page::of).collect();
        if at == 0 {
            let incoming = IncomingImage::begin(
                part,
                self.slots[self.other_slot()].size()?,
                &accepted.signers,
            )?;
            self.begin(now, &incoming.label)?;
            let first = core::mem::take(&mut pages[0]);
            self.upload = Some(Upload { incoming, first, last_part_at: now });
        } else {
            let upload = self.upload.as_mut().filter(|upload| upload.incoming.at == at);
            let upload = upload.ok_or(OUT_OF_ORDER)?;
            upload.incoming.take(part)?;
            upload.last_part_at = now;
        }
        // The signature covers what was received, so a part that was not written ends the upload.
        self.write_and_verify(at, &pages).inspect_err(|_| self.upload = None)
    }

    /// Frees the other slot for this image.
    fn begin(&mut self, now: Duration, label: &Label) -> Outcome {
        if self.trial() == Trial::Running {
            return Err("the running image is still on trial, and the other slot is needed for \
                        its rollback"
                .into());
        }
        if self.images[self.running].as_ref() == Some(&label.image) {
            return Err("this node runs that image already".into());
        }
        if let Some(Upload { incoming, last_part_at, .. }) = &self.upload
            && incoming.label != *label
            && now < *last_part_at + ABANDONED
        {
            let image = &incoming.label.image;
            return Err(format!("another update is uploading image {image} to this node").into());
        }
        let running = self.running;
        let other = self.other_slot();
        self.block.change(|settings| {
            settings.good = running;
            settings.next = None;
        })?;
        self.images[other] = None;
        self.old_fallback = false;
        Ok(self.slots[other].write(0, &Page::new())?)
    }

    /// Writes pages of the other slot, and reads them back.
    fn write_and_verify(&self, at: u64, pages: &[Page]) -> Outcome {
        let slot = &self.slots[self.other_slot()];
        let name = NAMES[self.other_slot()];
        let first = u32::try_from(at / PAGE as u64).unwrap_or(u32::MAX);
        let wrong = |error: std::io::Error| format!("cannot write to {name}: {error}");
        slot.write_all(first, pages).map_err(wrong)?;
        let mut stored = vec![Page::new(); pages.len()];
        slot.read_all(first, &mut stored).map_err(wrong)?;
        if stored != pages {
            return Err(
                format!("{name} does not return the data just written: replace the disk").into()
            );
        }
        Ok(())
    }

    /// Completes the upload: GRUB tries the image at the next boot.
    pub(super) fn try_next(&mut self) -> Outcome {
        let Upload { incoming, first, .. } =
            self.upload.take().ok_or("no upload is in progress")?;
        let label = incoming.end()?;
        self.write_and_verify(0, &[first])?;
        let other = self.other_slot();
        self.images[other] = Some(label.image);
        self.old_fallback = !label.many_groups;
        Ok(self.block.change(|settings| {
            settings.next = Some(other);
            settings.left = TRIES;
            settings.failed = None;
        })?)
    }

    /// Forgets the last rollback, and an image that was not booted yet.
    pub(super) fn clear(&mut self) -> Result<()> {
        match self.trial() {
            Trial::Running => Ok(()),
            _ => self.block.change(|settings| {
                settings.next = None;
                settings.failed = None;
            }),
        }
    }

    /// Makes the image on trial the good one.
    pub(super) fn confirm(&mut self) -> Result<()> {
        if self.trial() != Trial::Running {
            return Ok(());
        }
        let running = self.running;
        self.block.change(|settings| {
            settings.good = running;
            settings.next = None;
            settings.failed = None;
        })
    }

    /// Makes GRUB boot the previous image. False if the other slot no longer has it.
    pub(super) fn roll_back(&mut self, reason: String, output: String) -> Result<bool> {
        let running = self.running;
        let other = self.other_slot();
        let (Some(image), Some(_)) = (self.images[running].clone(), &self.images[other]) else {
            return Ok(false);
        };
        // An image without tries left is a rollback for every release that may be in that slot.
        self.block.change(|settings| {
            settings.good = other;
            settings.next = Some(running);
            settings.left = 0;
            settings.failed = Some(RolledBackImage { image, reason, output });
        })?;
        Ok(true)
    }
}
