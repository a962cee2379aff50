//! Writes files below a directory. No path can leave it, whatever links it contains: links are
//! resolved as for a process that has the directory as its root.

use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Dir, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;

use crate::{Result, ignore_errno};

/// Name of a new file until it is complete.
const UNFINISHED: &str = ".kodo-unfinished";

/// A directory that no path can leave.
#[derive(Debug)]
pub struct ConfinedDir(OwnedFd);

impl ConfinedDir {
    /// Opens a directory. Creates it if it is missing.
    pub fn open(directory: &Path) -> Result<ConfinedDir> {
        std::fs::create_dir_all(directory)?;
        let directory = crate::open(directory, OFlags::PATH | OFlags::DIRECTORY)?;
        Ok(ConfinedDir(directory))
    }

    /// Replaces a file atomically by a hard link to `source`: a reader sees the old content or the
    /// new one. Creates missing directories. Refuses absolute paths and `..` (`InvalidInput`).
    pub fn link(&self, path: &Path, source: &Path) -> Result<()> {
        let (parent, name) = self.open_parent(path)?;
        let remove_unfinished = || {
            ignore_errno(Errno::NOENT, rustix::fs::unlinkat(&parent, UNFINISHED, AtFlags::empty()))
        };
        remove_unfinished()?;
        rustix::fs::linkat(CWD, source, &parent, UNFINISHED, AtFlags::empty())?;
        let rename = || rustix::fs::renameat(&parent, UNFINISHED, &parent, name);
        match rename() {
            Err(Errno::ISDIR) => remove_directories(&parent, name).and_then(|()| Ok(rename()?)),
            renamed => Ok(renamed?),
        }
        // Both names stay if they are links to the same file.
        .and(remove_unfinished())
    }

    /// Makes `target` a hard link to a file here. Returns false if there is no such file.
    pub fn link_out(&self, path: &Path, target: &Path) -> Result<bool> {
        let (parent, name) = self.open_parent(path)?;
        match rustix::fs::linkat(&parent, name, CWD, target, AtFlags::empty()) {
            Ok(()) => Ok(true),
            // EPERM: it is a directory.
            Err(Errno::NOENT | Errno::PERM) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Creates a named pipe.
    pub fn fifo(&self, path: &Path) -> Result<()> {
        let (parent, name) = self.open_parent(path)?;
        Ok(rustix::fs::mkfifoat(&parent, name, Mode::empty())?)
    }

    /// Free bytes of the file system. `None` if it has no limit.
    pub fn free(&self) -> Result<Option<u64>> {
        let found = rustix::fs::fstatvfs(&self.0)?;
        Ok((found.f_blocks > 0).then(|| found.f_bavail.saturating_mul(found.f_frsize)))
    }

    /// Removes a file, if it exists.
    pub fn remove(&self, path: &Path) -> Result<()> {
        let (parent, name) = self.open_parent(path)?;
        let removed = rustix::fs::unlinkat(&parent, name, AtFlags::empty());
        ignore_errno(Errno::NOENT, removed)
    }

    /// Opens the directory that contains `path`, and creates missing directories on the way.
    /// Returns it with the file's name.
    fn open_parent<'p>(&self, path: &'p Path) -> Result<(OwnedFd, &'p OsStr)> {
        let is_normal = |part: Component<'_>| matches!(part, Component::Normal(_));
        let name = path.file_name().filter(|_| path.components().all(is_normal));
        let name = name.ok_or(ErrorKind::InvalidInput)?;
        let mut at = PathBuf::new();
        let mut directory = self.0.try_clone()?;
        for part in path.parent().into_iter().flat_map(Path::iter) {
            at.push(part);
            directory = match self.open_inside(&at) {
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    rustix::fs::mkdirat(&directory, part, Mode::from_raw_mode(0o755))?;
                    self.open_inside(&at)?
                }
                entered => entered?,
            };
        }
        Ok((directory, name))
    }

    /// Opens a directory, resolving links as if this one were the root.
    fn open_inside(&self, at: &Path) -> Result<OwnedFd> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let inside = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
        let none = Mode::empty();
        Ok(rustix::fs::openat2(&self.0, at, flags, none, inside)?)
    }
}

/// Removes a directory that contains nothing but directories.
fn remove_directories(parent: &OwnedFd, name: &OsStr) -> Result<()> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let directory = rustix::fs::openat(parent, name, flags, Mode::empty())?;
    for entry in Dir::read_from(&directory)? {
        let entry = entry?;
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        if name != "." && name != ".." {
            remove_directories(&directory, name)?;
        }
    }
    Ok(rustix::fs::unlinkat(parent, name, AtFlags::REMOVEDIR)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_written_outside() {
        let root = std::env::temp_dir().join(format!("kodo-beneath-{}", std::process::id()));
        std::fs::create_dir_all(root.join("outside/inner")).unwrap();
        let inside = root.join("inside");
        let beneath = ConfinedDir::open(&inside).unwrap();
        let write = |path: &Path, content: &[u8]| {
            let source = root.join("source");
            std::fs::write(&source, content).unwrap();
            let linked = beneath.link(path, &source).and_then(|()| beneath.link(path, &source));
            std::fs::remove_file(source).unwrap();
            linked
        };
        write(Path::new("a/b/page"), b"one").unwrap();
        write(Path::new("a/b/page"), b"two").unwrap();
        let page = inside.join("a/b/page");
        assert_eq!(std::fs::read(&page).unwrap(), b"two");
        assert_eq!(std::fs::read_dir(inside.join("a/b")).unwrap().count(), 1);

        // In a service's root, an absolute link refers to a path in that root.
        std::os::unix::fs::symlink("/a", inside.join("absolute")).unwrap();
        std::os::unix::fs::symlink("../../outside", inside.join("a/climbs")).unwrap();
        write(Path::new("absolute/new"), b"x").unwrap();
        assert!(inside.join("a/new").exists());
        let _ = write(Path::new("a/climbs/new"), b"x");
        for bad in ["../page", "/page", "a/../../page", ""] {
            let error = write(Path::new(bad), b"x").unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{bad}");
        }
        assert_eq!(std::fs::read_dir(root.join("outside")).unwrap().count(), 1);

        beneath.remove(Path::new("a/b/page")).unwrap();
        beneath.remove(Path::new("a/b/page")).unwrap();
        assert!(!page.exists());
        write(Path::new("a/b"), b"a file").unwrap();
        assert!(inside.join("a/b").is_file());
        std::fs::remove_dir_all(&root).unwrap();
    }
}
