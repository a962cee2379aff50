//! The directory on a volume in which the node keeps its own files. They follow a failover, and are
//! neither exported, backed up nor replaced. Earlier releases reserve the same name.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io::{Error, ErrorKind, Result, Write as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use kodo_settings::volume::{OWN_DIRECTORY, RESERVED};
use kodo_sys::process::open_directory;

const PRIVATE: u32 = 0o700;

/// Whether an entry at the top of a volume belongs to the node.
pub(super) fn is_reserved(name: &OsStr) -> bool {
    RESERVED.iter().any(|reserved| name == *reserved)
}

/// Held open, because a service that owns the top of the volume could replace it by a link.
pub(super) struct OwnFiles(OwnedFd);

impl OwnFiles {
    /// The directory, if it exists and is the node's own: a service can create one of that name.
    pub(super) fn find(volume: &Path) -> Option<OwnFiles> {
        let own = OwnFiles(open_directory(volume.join(OWN_DIRECTORY).to_str()?).ok()?);
        let found = fs::metadata(own.path(".")).ok()?;
        let is_ours = found.uid() == 0 && found.mode() & 0o7777 == PRIVATE;
        (is_ours && found.dev() == fs::metadata(volume).ok()?.dev()).then_some(own)
    }

    pub(super) fn create(volume: &Path) -> Result<OwnFiles> {
        create_directory(&volume.join(OWN_DIRECTORY))?;
        OwnFiles::find(volume).ok_or_else(|| {
            Error::other(format!("a service has created {OWN_DIRECTORY} on the volume"))
        })
    }

    /// The path of an entry. It is valid while this exists.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        format!("/proc/self/fd/{}/{name}", self.0.as_raw_fd()).into()
    }

    /// `None` if there is no such file.
    pub(super) fn read(&self, name: &str) -> Result<Option<String>> {
        match fs::read_to_string(self.path(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            text => text.map(Some),
        }
    }

    /// After a crash, the file has its old or its new content.
    pub(super) fn write(&self, name: &str, content: &str) -> Result<()> {
        let new = self.path(&format!("{name}.new"));
        let mut file = File::create(&new)?;
        file.write_all(content.as_bytes())?;
        file.sync_all()?;
        self.rename(&new, name)
    }

    pub(super) fn remove(&self, name: &str) -> Result<()> {
        fs::remove_file(self.path(name))?;
        self.sync()
    }

    pub(super) fn rename(&self, from: &Path, to: &str) -> Result<()> {
        fs::rename(from, self.path(to))?;
        self.sync()
    }

    fn sync(&self) -> Result<()> {
        File::open(self.path("."))?.sync_all()
    }
}

/// Creates a directory that only root can enter, unless it exists.
pub(super) fn create_directory(path: &Path) -> Result<()> {
    match DirBuilder::new().mode(PRIVATE).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}
