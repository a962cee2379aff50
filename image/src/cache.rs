//! The cache of downloads and unpacked kernels. It lies outside the checkout, is keyed by version,
//! and never holds a secret of a cluster. Items appear complete, by rename, so parallel or
//! interrupted builds leave nothing half-written.

use crate::error::{Error, Result};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// The cache's root directory.
#[derive(Clone, Debug)]
pub struct Cache {
    root: PathBuf,
}

impl Cache {
    /// `$XDG_CACHE_HOME/kodo`, else `~/.cache/kodo`.
    pub fn user() -> Result<Self> {
        let absolute = |name: &str| {
            let value = PathBuf::from(std::env::var_os(name)?);
            value.is_absolute().then_some(value)
        };
        let base = absolute("XDG_CACHE_HOME").or_else(|| Some(absolute("HOME")?.join(".cache")));
        base.map(|base| Self::at(base.join("kodo"))).ok_or_else(|| {
            Error::new("cannot place the cache")
                .because("neither XDG_CACHE_HOME nor HOME is set")
                .next("set XDG_CACHE_HOME to a directory with 300 MB of space")
        })
    }

    /// A cache in another directory.
    pub fn at(root: PathBuf) -> Self {
        Self { root }
    }

    /// Its directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The complete item of this key, if cached.
    pub fn get(&self, key: &str) -> Option<PathBuf> {
        let path = self.root.join(key);
        path.exists().then_some(path)
    }

    /// The directory of this key, for content that changes.
    pub(crate) fn directory(&self, key: &str) -> Result<PathBuf> {
        let path = self.root.join(key);
        make_directory(&path).map(|()| path)
    }

    /// The item of this key. If it is not cached, `make` creates it in an empty directory.
    pub(crate) fn get_or_make(
        &self,
        key: &str,
        make: impl FnOnce(&Path) -> Result<PathBuf>,
    ) -> Result<PathBuf> {
        if let Some(known) = self.get(key) {
            return Ok(known);
        }
        let scratch = self.scratch()?;
        self.put(key, &make(scratch.path())?)
    }

    /// Creates an empty directory on the cache's file system, which is removed when dropped. Only
    /// this user can enter it, because it may hold a whole image with its secrets.
    pub fn scratch(&self) -> Result<tempfile::TempDir> {
        make_directory(&self.root)?;
        let scratch = tempfile::Builder::new()
            .prefix(".new-")
            .permissions(std::fs::Permissions::from_mode(0o700))
            .tempdir_in(&self.root);
        scratch.map_err(|error| Error::file("make a directory in", &self.root, &error))
    }

    /// Stores a complete file or directory under `key`. An existing item stays: equal keys mean
    /// equal content.
    pub fn put(&self, key: &str, finished: &Path) -> Result<PathBuf> {
        let path = self.root.join(key);
        if let Some(parent) = path.parent() {
            make_directory(parent)?;
        }
        match std::fs::rename(finished, &path) {
            Err(_) if path.exists() => Ok(path),
            Err(error) => Err(Error::file("write", &path, &error)),
            Ok(()) => Ok(path),
        }
    }
}

pub(crate) fn make_directory(path: &Path) -> Result<()> {
    std::fs::create_dir_all(path).map_err(|error| Error::file("make the directory", path, &error))
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>> {
    std::fs::read(path).map_err(|error| Error::file("read", path, &error))
}

pub(crate) fn write(path: &Path, content: &[u8]) -> Result<()> {
    std::fs::write(path, content).map_err(|error| Error::file("write", path, &error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_item_is_not_replaced() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let cache = Cache::at(dir.path().join("kodo"));
        assert_eq!(cache.get("kernel/x"), None);
        for text in ["one", "two"] {
            let scratch = cache.scratch().expect("scratch");
            assert_eq!(scratch.path().metadata().expect("scratch").permissions().mode() & 0o77, 0);
            let item = scratch.path().join("item");
            make_directory(&item).expect("item");
            write(&item.join("text"), text.as_bytes()).expect("text");
            cache.put("kernel/x", &item).expect("put");
        }
        let item = cache.get("kernel/x").expect("cached");
        assert_eq!(read(&item.join("text")).expect("text"), b"one");
    }
}
