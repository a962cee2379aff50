//! `kodo update --served`: the two slots of the directory that `kodo boot-server` serves.
//!
//! A node that boots from a disk rolls back by itself. Here the command decides: unless the node
//! becomes healthy, it boots the old image the next time.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use kodo_boot_server::{IPXE, Slots};

use crate::commands::boot_server::network_files;
use crate::error::Error;

/// The directory that `kodo boot-server` serves on this host.
pub(super) struct ServedDirectory {
    directory: PathBuf,
    new: PathBuf,
}

impl ServedDirectory {
    /// `served` is the served directory. The new files are next to `image`.
    ///
    /// # Errors
    /// The files that are missing.
    pub(super) fn new(served: &Path, image: &Path) -> Result<ServedDirectory, Error> {
        let directory = network_files(served).map_err(Error::usage)?;
        let new = network_files(image.parent().unwrap_or(Path::new(""))).map_err(Error::usage)?;
        if directory.canonicalize().ok() == new.canonicalize().ok() {
            let why = "the new image is in the directory that is served: build it into another one";
            return Err(Error::usage(why));
        }
        Ok(ServedDirectory { directory, new })
    }

    /// Makes a node boot the new image next.
    pub(super) fn offer(&self, node: &str) -> Result<(), String> {
        self.unless_accepted(|slots| slots.offer(node))
    }

    /// Makes a node boot the old image again.
    pub(super) fn withdraw(&self, node: &str) -> Result<(), String> {
        let changed = Slots::change(&self.directory, |slots| slots.withdraw(node));
        changed.map_err(|error| self.failed(&error))
    }

    /// Makes all machines boot the new image from now on.
    pub(super) fn accept(&self) -> Result<(), String> {
        self.unless_accepted(Slots::accept)
    }

    /// Fills the slot on trial and changes the slots, unless the good slot has the new files. So a
    /// repeated command neither skips nor repeats a step.
    fn unless_accepted(&self, change: impl FnOnce(&mut Slots)) -> Result<(), String> {
        let mut slots = Slots::read(&self.directory);
        let other = slots.other(&self.directory);
        slots.accept();
        let good = slots.other(&self.directory);
        let run = || {
            if self.differing(&good)?.is_empty() {
                return Ok(());
            }
            fs::create_dir_all(&other)?;
            // An older release has no iPXE script, so remove the stale script from the slot.
            if other.join(IPXE).exists() && !self.new.join(IPXE).exists() {
                fs::remove_file(other.join(IPXE))?;
            }
            for file in self.differing(&other)? {
                fs::copy(self.new.join(&file), other.join(&file))?;
            }
            Slots::change(&self.directory, change)
        };
        run().map_err(|error| self.failed(&error))
    }

    /// The names of the new files that a slot lacks, or has with other content.
    fn differing(&self, slot: &Path) -> io::Result<Vec<PathBuf>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.new)? {
            let entry = entry?;
            let present = || fs::read(slot.join(entry.file_name())).ok();
            if entry.file_type()?.is_file() && present() != Some(fs::read(entry.path())?) {
                names.push(entry.file_name().into());
            }
        }
        Ok(names)
    }

    fn failed(&self, error: &io::Error) -> String {
        format!("{}: {error}", self.directory.display())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_command_accepts_the_image_exactly_once() {
        let [old, new] = ["old", "new"].map(|content| {
            let directory = tempfile::tempdir().unwrap();
            fs::write(directory.path().join("kodo.efi"), content).unwrap();
            directory
        });
        let server = || ServedDirectory { directory: old.path().into(), new: new.path().into() };
        server().offer("node1").unwrap();
        for _ in 0..2 {
            server().accept().unwrap();
            assert_eq!(Slots::read(old.path()).other(old.path()), old.path(), "slot b is good");
            assert_eq!(fs::read(old.path().join("b/kodo.efi")).unwrap(), b"new");
        }
    }
}
