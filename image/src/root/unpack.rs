//! Unpacks tar archives into a tree: packages, and layers of container images.
//!
//! The archive is untrusted. No entry can land outside the tree, whatever its name or earlier links
//! say. Names that are not UTF-8 are refused. Devices are left out, and set-user and set-group bits
//! are dropped, so a service gains no rights.

use crate::archive::{Entry, EntryContent, Tree, join};
use crate::limits;
use kodo_sealed::tar::Tar;
use std::collections::BTreeSet;
use std::io::Read;
use std::sync::Arc;

/// Why an archive is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each has its text")]
pub enum UnpackError {
    #[error("the entry {0:?} leads out of the root")]
    Escapes(String),
    #[error("the entry {0:?} has a name that is not UTF-8, is empty, or has more than {max} bytes", max = limits::PATH_BYTES)]
    Name(String),
    #[error("the entry {0:?} is of an unknown kind")]
    Unknown(String),
    #[error("the entry {0:?} lies below what is not a directory")]
    Blocked(String),
    #[error("{0:?} is a hard link to what is not there")]
    NoTarget(String),
    #[error("the whiteout {0:?} names nothing")]
    Whiteout(String),
    #[error("with {0:?} the root would be larger than {root} MB, or all its layers than {all} GB", root = limits::ROOT_BYTES >> 20, all = limits::ARCHIVE_BYTES >> 30)]
    TooLarge(String),
    #[error(
        "the root would have more than {} entries, or all its layers than {}",
        limits::ROOT_ENTRIES,
        limits::LAYER_ENTRIES
    )]
    TooMany,
    #[error("it is damaged: {0}")]
    Damaged(String),
}

impl From<std::io::Error> for UnpackError {
    fn from(error: std::io::Error) -> Self {
        Self::Damaged(error.to_string())
    }
}

/// Space that is left in a root.
#[derive(Clone, Debug)]
pub struct RemainingSpace {
    bytes: u64,
    entries: usize,
}

impl Default for RemainingSpace {
    fn default() -> Self {
        Self { bytes: limits::ROOT_BYTES, entries: limits::ROOT_ENTRIES }
    }
}

impl RemainingSpace {
    /// The space for all layers of a container image, which may replace each other's files.
    pub(super) fn of_layers() -> RemainingSpace {
        RemainingSpace { bytes: limits::ARCHIVE_BYTES, entries: limits::LAYER_ENTRIES }
    }

    /// Counts an entry of this size against the space that is left.
    pub(super) fn take(&mut self, path: &str, bytes: u64) -> Result<(), UnpackError> {
        self.entries = self.entries.checked_sub(1).ok_or(UnpackError::TooMany)?;
        let whole = bytes.saturating_add(path.len() as u64);
        let left = self.bytes.checked_sub(whole);
        self.bytes = left.ok_or_else(|| UnpackError::TooLarge(path.to_owned()))?;
        Ok(())
    }

    /// Bytes left.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

pub(super) fn is_file(kind: tar::EntryType) -> bool {
    kind.is_file() || kind.is_contiguous() || kind.is_gnu_sparse()
}

/// How an archive's entries combine with existing ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeRules {
    /// Like dpkg: a directory does not replace a link to a directory.
    Package,
    /// Like a layer of a container image: names that begin with `.wh.` remove entries.
    Layer,
}

/// Unpacks one archive into a tree.
#[derive(Debug)]
pub struct Unpacker<'a> {
    tree: &'a mut Tree,
    room: &'a mut RemainingSpace,
    rules: MergeRules,
    origin: &'a str,
    /// Paths that this archive has added. Its own whiteouts do not remove them.
    own: BTreeSet<String>,
    /// Paths of its devices, because hard links may refer to them.
    devices: BTreeSet<String>,
}

impl<'a> Unpacker<'a> {
    /// Starts an archive whose files come from `origin`.
    pub fn new(
        tree: &'a mut Tree,
        room: &'a mut RemainingSpace,
        rules: MergeRules,
        origin: &'a str,
    ) -> Self {
        Self { tree, room, rules, origin, own: BTreeSet::new(), devices: BTreeSet::new() }
    }

    /// Unpacks all entries of an archive.
    pub fn archive(&mut self, archive: impl Read) -> Result<(), UnpackError> {
        for entry in Tar::new(archive).entries()? {
            self.entry(&mut entry?)?;
        }
        Ok(())
    }

    /// Unpacks one entry. After an error, discard the tree.
    pub fn entry<R: Read>(&mut self, entry: &mut tar::Entry<'_, R>) -> Result<(), UnpackError> {
        let kind = entry.header().entry_type();
        if kind.is_pax_global_extensions() {
            return Ok(());
        }
        let path = normalize_path(&entry.path_bytes())?;
        // An empty name stands for the root itself, which exists.
        if path.is_empty() || self.rules == MergeRules::Layer && self.apply_whiteout(&path)? {
            return Ok(());
        }
        let mode = entry.header().mode().unwrap_or(0o644) & 0o1777;
        let id = |id: std::io::Result<u64>| u32::try_from(id.unwrap_or(0)).unwrap_or(0);
        let owner = (id(entry.header().uid()), id(entry.header().gid()));
        let is_file = is_file(kind);
        let size = if is_file { entry.size() } else { 0 };
        self.room.take(&path, size)?;
        let target = |entry: &tar::Entry<'_, R>| -> Result<String, UnpackError> {
            let bytes = entry.link_name_bytes().unwrap_or_default();
            let text = std::str::from_utf8(&bytes).ok();
            let text = text.filter(|text| !text.is_empty() && text.len() <= limits::PATH_BYTES);
            text.map(str::to_owned).ok_or_else(|| UnpackError::Name(path.clone()))
        };
        let node = if is_file {
            let mut content = Vec::new();
            if entry.take(size).read_to_end(&mut content)? as u64 != size {
                return Err(UnpackError::Damaged(format!("{path:?} ends early")));
            }
            EntryContent::File(Arc::new(content))
        } else if kind.is_dir() {
            EntryContent::Directory
        } else if kind.is_symlink() {
            EntryContent::Symlink(target(entry)?)
        } else if kind.is_fifo() {
            EntryContent::Fifo
        } else if kind.is_hard_link() {
            let target = normalize_path(target(entry)?.as_bytes())?;
            return if self.devices.contains(&target) {
                self.skip_device(path)
            } else {
                self.put(&path, self.hard_link(target)?)
            };
        } else if kind.is_character_special() || kind.is_block_special() {
            return self.skip_device(path);
        } else {
            return Err(UnpackError::Unknown(path));
        };
        let entry = Entry {
            mode,
            owner,
            modified: id(entry.header().mtime()),
            node,
            origin: self.origin.to_owned(),
        };
        self.put(&path, entry)
    }

    /// The entry for a hard link: the content of the file that it names.
    fn hard_link(&self, target: String) -> Result<Entry, UnpackError> {
        let at = self.tree.insertion_path(&target).and_then(|at| self.tree.get(&at));
        let entry = at.filter(|entry| entry.node != EntryContent::Directory);
        entry.cloned().ok_or(UnpackError::NoTarget(target))
    }

    /// Leaves a device out: the node provides a service's devices. It still replaces an entry of a
    /// lower layer.
    fn skip_device(&mut self, path: String) -> Result<(), UnpackError> {
        let at = self.tree.insertion_path(&path);
        self.tree.remove(&at.ok_or_else(|| UnpackError::Blocked(path.clone()))?);
        self.devices.insert(path);
        Ok(())
    }

    /// Adds an entry, in place of whatever is at its path. An existing directory keeps its content.
    fn put(&mut self, path: &str, entry: Entry) -> Result<(), UnpackError> {
        let at = self.tree.insertion_path(path);
        let at = at.ok_or_else(|| UnpackError::Blocked(path.to_owned()))?;
        for (end, _) in at.match_indices('/') {
            if self.tree.get(&at[..end]).is_none() {
                self.room.take(&at[..end], 0)?;
            }
        }
        if entry.node == EntryContent::Directory {
            let existing = self.tree.find(&at);
            let existing = existing.filter(|(_, entry)| entry.node == EntryContent::Directory);
            match existing.map(|(found, _)| found.path == at) {
                // The directory exists. Only mode and owner change.
                Some(true) => {}
                Some(false) if self.rules == MergeRules::Package => return Ok(()),
                _ => self.tree.remove(&at),
            }
        } else {
            self.tree.remove(&at);
        }
        self.tree.insert(&at, entry);
        self.own.insert(at);
        Ok(())
    }

    /// Whether the entry is a whiteout. If so, applies it.
    fn apply_whiteout(&mut self, path: &str) -> Result<bool, UnpackError> {
        let (above, name) = path.rsplit_once('/').unwrap_or(("", path));
        let Some(hidden) = name.strip_prefix(".wh.") else {
            return Ok(false);
        };
        if matches!(hidden, "" | "." | "..") {
            return Err(UnpackError::Whiteout(path.to_owned()));
        }
        let Some(directory) = self.tree.resolve(above).map(|found| found.path) else {
            // There is nothing to hide.
            return Ok(true);
        };
        let hidden_paths = if hidden == ".wh..opq" {
            self.tree.below(&directory)
        } else if hidden.starts_with(".wh.") {
            // Metadata of one storage driver, never content.
            return Ok(true);
        } else {
            let hidden = join(&directory, hidden);
            let mut hidden_paths = self.tree.below(&hidden);
            hidden_paths.push(hidden);
            hidden_paths
        };
        // Entries of the same layer stay, and so do the directories above them.
        let is_of_this_layer = |path: &String| {
            let below = format!("{path}/");
            let next = self.own.range(below.clone()..).next();
            self.own.contains(path) || next.is_some_and(|own| own.starts_with(&below))
        };
        let hidden_paths: Vec<String> =
            hidden_paths.into_iter().filter(|path| !is_of_this_layer(path)).collect();
        hidden_paths.iter().for_each(|path| self.tree.remove(path));
        Ok(true)
    }
}

/// A name without `./` and leading slashes; empty for the root itself.
pub(crate) fn normalize_path(bytes: &[u8]) -> Result<String, UnpackError> {
    let lossy = || String::from_utf8_lossy(&bytes[..bytes.len().min(200)]).into_owned();
    let text = std::str::from_utf8(bytes).map_err(|_| UnpackError::Name(lossy()))?;
    if text.len() > limits::PATH_BYTES || text.contains('\0') {
        return Err(UnpackError::Name(lossy()));
    }
    let mut parts = Vec::new();
    for part in text.split('/') {
        match part {
            "" | "." => {}
            ".." => return Err(UnpackError::Escapes(text.to_owned())),
            part => parts.push(part),
        }
    }
    Ok(parts.join("/"))
}

#[cfg(test)]
pub(crate) mod tests;
