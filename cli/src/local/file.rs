//! Reads and replaces the files that `kodo` keeps beside a cluster file.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Only the owner can read and write the file.
pub(crate) const SECRET_MODE: u32 = 0o600;

/// The text of a file; `None` if it does not exist.
pub(crate) fn read(path: &Path) -> Result<Option<String>, String> {
    let text = path.exists().then(|| kodo_config::text::read(path)).transpose();
    text.map_err(|why| format!("cannot read {}: {why}", path.display()))
}

/// Replaces a file as a whole, so that a full disk or a power loss leaves the old or the new one. A
/// symbolic link is followed.
pub(crate) fn replace(path: &Path, text: &str, mode: u32) -> Result<(), String> {
    let written = path.canonicalize().or_else(|_| std::path::absolute(path)).and_then(|path| {
        let new = path.with_added_extension("kodo-new");
        let directory = path.with_file_name("");
        fs::create_dir_all(&directory)?;
        let mut options = File::options();
        let mut file = options.write(true).create(true).truncate(true).mode(mode).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, path)?;
        File::open(directory)?.sync_all()
    });
    written.map_err(|error| format!("cannot write {}: {error}", path.display()))
}

/// Creates a file that only its owner can read.
pub(crate) fn create(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(SECRET_MODE).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
