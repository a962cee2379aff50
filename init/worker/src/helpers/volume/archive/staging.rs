//! The directory in which an import waits, and the steps that make it the content of the volume.
//!
//! The name of the directory with the new files records the progress, so that the next mount can finish
//! after a failure at any point:
//!
//! | name | meaning |
//! | --- | --- |
//! | `work/new` | the archive is being unpacked; the old files are untouched |
//! | `ready` | the new files are complete and on the disk; the old ones are moving to `old` |
//! | `arriving` | the old files are gone; the new ones are moving to the top |
//!
//! At last `old` moves to `work`, where everything may be removed.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io::{Error, ErrorKind, Result};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use kodo_sys::process::open_directory;

const NAME: &str = ".kodo-import";
/// The directory of the new files in the [`Staging::workplace`].
pub(super) const NEW: &str = "new";
const PRIVATE: u32 = 0o700;

/// Whether an entry at the top of a volume belongs to the node. It is neither exported nor replaced.
pub(super) fn is_reserved(name: &OsStr) -> bool {
    name == NAME || name == "lost+found"
}

pub(super) struct Staging {
    volume: PathBuf,
    /// Held open, because a service that owns the top of the volume could replace it by a link.
    directory: OwnedFd,
}

impl Staging {
    /// The directory, if it exists and is the node's own: a service can create one of that name.
    pub(super) fn find(volume: &Path) -> Option<Staging> {
        let directory = open_directory(volume.join(NAME).to_str()?).ok()?;
        let staging = Staging { volume: volume.to_owned(), directory };
        let found = fs::metadata(staging.path(".")).ok()?;
        let is_ours = found.uid() == 0 && found.mode() & 0o7777 == PRIVATE;
        (is_ours && found.dev() == fs::metadata(volume).ok()?.dev()).then_some(staging)
    }

    pub(super) fn create(volume: &Path) -> Result<Staging> {
        create_directory(&volume.join(NAME))?;
        let foreign = || Error::other(format!("a service has created {NAME} on the volume"));
        let staging = Staging::find(volume).ok_or_else(foreign)?;
        create_directory(&staging.workplace())?;
        Ok(staging)
    }

    /// The directory to which the process of an import is confined. The path is valid while this exists.
    pub(super) fn workplace(&self) -> PathBuf {
        self.path("work")
    }

    pub(super) fn has_leftovers(&self) -> bool {
        fs::read_dir(self.workplace()).is_ok_and(|mut entries| entries.next().is_some())
    }

    /// Decides that the new files replace the old ones. They must be on the disk.
    pub(super) fn commit(&self) -> Result<()> {
        let new = self.workplace().join(NEW);
        if !fs::symlink_metadata(&new)?.is_dir() {
            return Err(ErrorKind::NotADirectory.into());
        }
        self.rename(&new, "ready")
    }

    /// Replaces the old files, if that was decided. Returns whether it was.
    pub(super) fn finish(&self) -> Result<bool> {
        let [ready, arriving, old] = ["ready", "arriving", "old"].map(|name| self.path(name));
        if ready.try_exists()? {
            create_directory(&old)?;
            move_entries(&self.volume, &old)?;
            self.rename(&ready, "arriving")?;
        }
        let decided = arriving.try_exists()?;
        if decided {
            move_entries(&arriving, &self.volume)?;
            // Entries with a reserved name are still in it. No old file has this name.
            self.rename(&arriving, &format!("old/{NAME}"))?;
        }
        if old.try_exists()? {
            self.rename(&old, "work/old")?;
        }
        Ok(decided)
    }

    fn rename(&self, from: &Path, to: &str) -> Result<()> {
        fs::rename(from, self.path(to))?;
        File::open(self.path("."))?.sync_all()
    }

    fn path(&self, name: &str) -> PathBuf {
        format!("/proc/self/fd/{}/{name}", self.directory.as_raw_fd()).into()
    }
}

fn create_directory(path: &Path) -> Result<()> {
    match DirBuilder::new().mode(PRIVATE).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

fn move_entries(from: &Path, to: &Path) -> Result<()> {
    let names = fs::read_dir(from)?.map(|entry| entry.map(|entry| entry.file_name()));
    for name in names.collect::<Result<Vec<_>>>()?.iter().filter(|name| !is_reserved(name)) {
        fs::rename(from.join(name), to.join(name))?;
    }
    [from, to].iter().try_for_each(|directory| File::open(directory)?.sync_all())
}
