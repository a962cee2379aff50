//! Writes the output files that hold secrets.

use crate::error::{Error, Result};
use std::path::Path;

/// Writes a file that holds secrets.
pub(crate) fn write_private(path: &Path, content: &[u8]) -> Result<()> {
    use std::io::Write;
    let refuse = |error: std::io::Error| Error::file("write", path, &error);
    create_private(path)?.write_all(content).map_err(refuse)
}

/// Creates an empty file for secrets. Only its owner can ever read it.
pub(crate) fn create_private(path: &Path) -> Result<std::fs::File> {
    use std::os::unix::fs::OpenOptionsExt;
    remove(path)?;
    let mut options = std::fs::OpenOptions::new();
    let options = options.read(true).write(true).create_new(true).mode(0o600);
    let file = options.open(path);
    file.map_err(|error| Error::file("write", path, &error))
}

/// Removes a file, if it exists.
pub(crate) fn remove(path: &Path) -> Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(Error::file("replace", path, &error))
        }
        _ => Ok(()),
    }
}
