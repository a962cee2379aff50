//! The files that a cluster file brings into an image.

use crate::error::{Error, Result};
use std::path::Path;

/// A file of the initramfs that comes from the cluster.
#[derive(Clone)]
pub(crate) struct File {
    /// Path without a leading slash.
    pub(crate) path: String,
    pub(crate) mode: u32,
    pub(crate) content: Vec<u8>,
    pub(crate) origin: String,
}

impl File {
    /// A file that only PID 1 may read.
    pub(crate) fn private(path: &str, content: Vec<u8>, origin: &str) -> Self {
        Self {
            path: path.trim_start_matches('/').to_owned(),
            mode: 0o600,
            content,
            origin: origin.to_owned(),
        }
    }
}

impl std::fmt::Debug for File {
    /// Omits the content: it may be a key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let size = self.content.len();
        write!(f, "{} ({:o}, {size} bytes)", self.path, self.mode)
    }
}

/// Adds a directory's files, links followed. `shown` is the directory's name in the cluster file.
pub(crate) fn add_directory(
    directory: &Path,
    shown: &str,
    target: &str,
    files: &mut Vec<File>,
) -> Result<()> {
    files.extend(placed(served(directory, "")?, shown, target));
    Ok(())
}

pub(crate) fn placed(
    served: Vec<kodo_config::files::File>,
    shown: &str,
    target: &str,
) -> impl Iterator<Item = File> {
    let shown = shown.trim_end_matches('/');
    served.into_iter().map(move |file| File {
        path: format!("{target}/{}", file.path),
        mode: file.mode,
        origin: format!("{shown}/{}", file.path),
        content: file.content,
    })
}

/// Reads the file or directory `source`. In the returned paths, `name` takes the place of `source`.
pub(crate) fn served(source: &Path, name: &str) -> Result<Vec<kodo_config::files::File>> {
    kodo_config::files::read_as(source, name).map_err(|unread| {
        Error::file("read", &unread.path, &unread.error).next("correct `files` in the cluster file")
    })
}
