//! The lab's directories on the host.
//!
//! Owns two directories: one for captures, consoles and the timeline, which can be kept, and a
//! temporary one for sockets, whose paths must be short. Only the lab's user can open them.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::error::{Context, Result};

/// Prefix of the directories' names. The process id of the lab follows.
const PREFIX: &str = "kodo-lab-";

/// A lab's directories. The one for sockets is removed with this value.
#[derive(Debug)]
pub(crate) struct LabDirs {
    dir: PathBuf,
    sockets: PathBuf,
    /// The parent of `sockets`, and of `dir` unless the options name another place for it.
    own: TempDir,
}

impl LabDirs {
    /// Creates the directories. `dir` is the place of the lasting one, if the options name it.
    pub(crate) fn make(dir: Option<&Path>) -> Result<Self> {
        let base = std::env::temp_dir();
        remove_stale_sockets(&base);
        let prefix = format!("{PREFIX}{}-", std::process::id());
        let own = tempfile::Builder::new().prefix(&prefix).tempdir_in(&base);
        let own = own.context(format!("cannot make a directory in {}", base.display()))?;
        let sockets = own.path().join("s");
        let dir = dir.map_or_else(|| own.path().join("log"), Path::to_path_buf);
        for wanted in [&sockets, &dir] {
            let made = DirBuilder::new().recursive(true).mode(0o700).create(wanted);
            made.context(format!("cannot make the directory {}", wanted.display()))?;
        }
        Ok(Self { dir, sockets, own })
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn sockets(&self) -> &Path {
        &self.sockets
    }

    /// Keeps the lasting directory, although the options do not name it.
    pub(crate) fn keep(&mut self) {
        let inside = self.dir.starts_with(self.own.path());
        self.own.disable_cleanup(inside);
    }
}

impl Drop for LabDirs {
    fn drop(&mut self) {
        // The next lab removes what is left.
        let _ = std::fs::remove_dir_all(&self.sockets);
    }
}

/// Removes the sockets of labs that ended without a cleanup.
fn remove_stale_sockets(base: &Path) {
    for entry in std::fs::read_dir(base).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.strip_prefix(PREFIX)?.split('-').next())
        else {
            continue;
        };
        if pid.parse::<u32>().is_ok() && !Path::new("/proc").join(pid).exists() {
            // Directories of other users cannot be removed, and stay.
            let _ = std::fs::remove_dir_all(entry.path().join("s"));
            let _ = std::fs::remove_dir(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_are_removed_unless_named_or_kept() {
        let place = LabDirs::make(None).unwrap();
        let dir = place.dir().to_owned();
        let sockets = place.sockets().to_owned();
        assert!(dir.is_dir() && sockets.is_dir());
        drop(place);
        assert!(!dir.exists() && !sockets.exists());

        let wanted = tempfile::tempdir().unwrap();
        let place = LabDirs::make(Some(&wanted.path().join("lab"))).unwrap();
        let dir = place.dir().to_owned();
        let sockets = place.sockets().to_owned();
        drop(place);
        assert!(dir.is_dir() && !sockets.exists());

        let mut place = LabDirs::make(None).unwrap();
        let dir = place.dir().to_owned();
        place.keep();
        drop(place);
        assert!(dir.is_dir());
        std::fs::remove_dir_all(dir.parent().unwrap()).unwrap();
    }
}
