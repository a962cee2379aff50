//! The slots helper: updates the image on the disk that this node booted from, if that is a
//! `kodo.img`.
//!
//! Finds the disk and serves PID 1; [`disk`] has the steps of an update. The disk is recognised by
//! the running image in one of its slots, so a USB drive with partitions of the same names is left
//! alone. If two disks contain this image, neither is updated.

mod disk;
mod settings;
#[cfg(test)]
mod tests;

use std::os::fd::OwnedFd;

use kodo_processes::channel::Link;
use kodo_processes::channel::memory::content;
use kodo_processes::slots::{FromSlots, State, ToSlots};
use kodo_sealed::slot::{SEALED_PART, Uploads};
use kodo_sys::{Result, clock};

use self::disk::{BootDisk, NAMES};
use super::block_devices::{DiskChange, DiskEvent, DiskWatcher, find};
use crate::Outcome;

const SETTINGS: &str = "kodo-boot";
const NO_DISK: &str = "this node has not found the disk that it booted from; after a boot from an ISO, run `kodo disk install`";

pub(crate) fn run(mut pid1: Link) -> Result<()> {
    let Some((ToSlots::Find(image), _)) = pid1.receive()? else {
        return Ok(());
    };
    let mut storage = DiskWatcher::new(&pid1)?;
    let mut helper = Helper { pid1, image, disk: None, devices: Vec::new() };
    helper.find_disk()?;
    while let Some(next) = storage.next(&mut helper.pid1)? {
        match next {
            DiskEvent::Request(asked, memory) => helper.handle_request(asked, memory)?,
            DiskEvent::Changed(DiskChange::Added) => helper.find_disk()?,
            DiskEvent::Changed(DiskChange::Gone(device)) => helper.handle_removal(&device)?,
        }
    }
    Ok(())
}

struct Helper {
    pid1: Link,
    /// The name of the running image.
    image: String,
    disk: Option<BootDisk>,
    /// The partitions of it that are open.
    devices: Vec<String>,
}

impl Helper {
    /// Looks for the disk, unless it was found already.
    fn find_disk(&mut self) -> Result<()> {
        if self.disk.is_some() {
            return Ok(());
        }
        let mut found = Vec::new();
        for first in find(NAMES[0]) {
            let beside = |name| find(name).into_iter().find(|other| other.disk == first.disk);
            let (Some(second), Some(settings)) = (beside(NAMES[1]), beside(SETTINGS)) else {
                continue;
            };
            let devices = [&first, &second, &settings].map(|part| part.device.as_str());
            match BootDisk::open(devices, &self.image) {
                Ok(Some(disk)) => found.push((devices.map(str::to_owned), disk)),
                Ok(None) => {}
                Err(error) => self.report_error(format!("{}: {error}", first.device))?,
            }
        }
        if found.len() > 1 {
            let devices: Vec<&str> = found.iter().map(|(devices, _)| &*devices[0]).collect();
            return self.report_error(format!(
                "{} disks contain the running image ({}): remove all but one and reboot to enable \
                 updates",
                found.len(),
                devices.join(", ")
            ));
        }
        if let Some((devices, disk)) = found.pop() {
            self.devices = devices.into();
            self.disk = Some(disk);
        }
        self.change_settings(BootDisk::note_rollback)?;
        self.send_state()
    }

    /// Closes the disk if this partition of it is gone: it was removed, or is being reinstalled.
    fn handle_removal(&mut self, device: &str) -> Result<()> {
        if self.disk.take_if(|_| self.devices.iter().any(|own| own == device)).is_some() {
            self.pid1.send(&FromSlots::State(State::default()))?;
        }
        self.find_disk()
    }

    fn send_state(&mut self) -> Result<()> {
        match &self.disk {
            Some(disk) => self.pid1.send(&FromSlots::State(disk.state())),
            None => Ok(()),
        }
    }

    fn report_error(&mut self, text: String) -> Result<()> {
        self.pid1.send(&FromSlots::Trouble(text))
    }

    fn handle_request(&mut self, request: ToSlots, memory: Option<OwnedFd>) -> Result<()> {
        let (token, done) = match request {
            ToSlots::Find(_) => return Ok(()),
            ToSlots::Write { token, at, accepted } => (token, self.write(at, &accepted, memory)),
            ToSlots::Try(token) => (token, self.require_disk().and_then(BootDisk::try_next)),
            ToSlots::Clear(token) => {
                (token, self.require_disk().and_then(|disk| Ok(disk.clear()?)))
            }
            ToSlots::Confirm => {
                self.change_settings(BootDisk::confirm)?;
                return self.send_state();
            }
            ToSlots::RollBack { reason, output } => return self.roll_back(reason, output),
        };
        // The state comes first, so that a status after the answer shows the change.
        self.send_state()?;
        self.pid1.send(&FromSlots::Done(token, done.map_err(|error| error.to_string())))
    }

    fn require_disk(&mut self) -> Outcome<&mut BootDisk> {
        Ok(self.disk.as_mut().ok_or(NO_DISK)?)
    }

    /// Changes GRUB's settings. If that fails, returns `None` and raises a fault, which the next
    /// successful change clears.
    fn change_settings<T>(
        &mut self,
        change: impl FnOnce(&mut BootDisk) -> Result<T>,
    ) -> Result<Option<T>> {
        let result = self.disk.as_mut().map(change).transpose();
        self.pid1.send(&FromSlots::Fault(result.as_ref().err().map(ToString::to_string)))?;
        Ok(result.ok().flatten())
    }

    fn roll_back(&mut self, reason: String, output: String) -> Result<()> {
        match self.change_settings(|disk| disk.roll_back(reason, output))? {
            Some(true) => self.send_state().and_then(|()| self.pid1.send(&FromSlots::RolledBack)),
            Some(false) => {
                self.report_error("cannot roll back: the other slot is empty".to_owned())
            }
            None => Ok(()),
        }
    }

    fn write(&mut self, at: u64, accepted: &Uploads, memory: Option<OwnedFd>) -> Outcome {
        let mut part = content(memory.ok_or("the request has no data")?, SEALED_PART)?;
        // Decrypting and hashing an image must not slow the services down.
        let _ = kodo_sys::schedule::yield_to_others();
        self.require_disk()?.write(clock::boottime(), at, &mut part, accepted)
    }
}
