//! The initramfs as a tree of entries, and as a cpio archive (newc, the only format that the kernel
//! unpacks). Equal trees give equal bytes: entries are sorted by path, no clock is read, and inode
//! numbers follow the position.
//!
//! Invariant: every parent of an entry is a directory, never a symbolic link. The kernel follows
//! links while it unpacks, so an entry below a link would land at the link's target. Untrusted
//! paths must go through [`Tree::insertion_path`] first.

use crate::error::{Error, Result};
use cpio::newc::{self, ModeFileType};
use std::collections::{BTreeMap, VecDeque};
use std::io::Write;
use std::sync::Arc;

/// Most symbolic links followed for one path; the kernel has the same limit.
const LINKS_MAX: usize = 40;
/// Bytes of the kernel's inode, directory entry and page index for one entry.
const ENTRY_MEMORY: u64 = 1400;

/// The kind and content of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryContent {
    /// A directory.
    Directory,
    /// A regular file with its content. Entries that share the content are hard links.
    File(Arc<Vec<u8>>),
    /// A symbolic link and its target.
    Symlink(String),
    /// A named pipe.
    Fifo,
    /// A character device, for `/dev/console` before devtmpfs is mounted.
    CharDevice {
        /// Driver number.
        major: u32,
        /// Device number within the driver.
        minor: u32,
    },
}

/// One entry of the archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Permission bits.
    pub mode: u32,
    /// User and group.
    pub owner: (u32, u32),
    /// Modification time in seconds since 1970.
    pub modified: u32,
    /// Kind and content.
    pub node: EntryContent,
    /// The source, for `manifest.json`.
    pub origin: String,
}

impl Entry {
    /// An entry that belongs to root.
    fn new(mode: u32, node: EntryContent, origin: &str) -> Self {
        Self { mode, owner: (0, 0), modified: 0, node, origin: origin.to_owned() }
    }
}

/// A tree of entries, keyed by path without a leading slash.
#[derive(Clone, Debug, Default)]
pub struct Tree {
    entries: BTreeMap<String, Entry>,
}

/// The result of resolving a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedPath {
    /// The entry's own path; empty for the root.
    pub path: String,
    /// The symbolic links on the way.
    pub links: Vec<String>,
}

/// Joins a directory of the tree and a name.
pub(crate) fn join(directory: &str, name: &str) -> String {
    match directory {
        "" => name.to_owned(),
        _ => format!("{directory}/{name}"),
    }
}

impl Tree {
    /// Adds a file and the directories above it.
    pub fn file(&mut self, path: &str, mode: u32, content: Vec<u8>, origin: &str) {
        self.put(path, mode, EntryContent::File(Arc::new(content)), origin);
    }

    /// Adds a symbolic link and the directories above it.
    pub fn symlink(&mut self, path: &str, target: &str, origin: &str) {
        self.put(path, 0o777, EntryContent::Symlink(target.to_owned()), origin);
    }

    /// Adds a directory and those above it.
    pub fn directory(&mut self, path: &str, mode: u32) {
        self.put(path, mode, EntryContent::Directory, "layout");
    }

    /// Adds a character device.
    pub fn char_device(&mut self, path: &str, mode: u32, major: u32, minor: u32) {
        self.put(path, mode, EntryContent::CharDevice { major, minor }, "layout");
    }

    /// Adds an entry, and the directories above it.
    ///
    /// # Panics
    /// If a parent in the tree is not a directory.
    pub fn insert(&mut self, path: &str, entry: Entry) {
        for (at, _) in path.match_indices('/') {
            let above = self.entries.entry(path[..at].to_owned());
            let above =
                above.or_insert_with(|| Entry::new(0o755, EntryContent::Directory, "layout"));
            let is_directory = above.node == EntryContent::Directory;
            assert!(is_directory, "/{path} is below a directory");
        }
        self.entries.insert(path.to_owned(), entry);
    }

    /// The entry at exactly this path; links are not followed.
    pub fn get(&self, path: &str) -> Option<&Entry> {
        self.entries.get(path)
    }

    /// The entry that a path leads to after all links, with its own path.
    pub fn find(&self, path: &str) -> Option<(ResolvedPath, &Entry)> {
        let found = self.resolve(path)?;
        let entry = self.get(&found.path)?;
        Some((found, entry))
    }

    pub(crate) fn is_directory(&self, path: &str) -> bool {
        let found = self.find(path);
        found.is_some_and(|(_, entry)| entry.node == EntryContent::Directory)
    }

    /// Content of the file that a path leads to, links followed.
    pub fn content(&self, path: &str) -> Option<&Arc<Vec<u8>>> {
        match &self.find(path)?.1.node {
            EntryContent::File(content) => Some(content),
            _ => None,
        }
    }

    /// Removes the entry at a path, and everything below it.
    pub fn remove(&mut self, path: &str) {
        self.entries.remove(path);
        for below in self.below(path) {
            self.entries.remove(&below);
        }
    }

    /// Paths of everything below a directory.
    pub fn below(&self, path: &str) -> Vec<String> {
        let prefix = join(path, "");
        let paths = self.entries.range(prefix.clone()..).map(|(path, _)| path);
        let below = paths.take_while(|path| path.starts_with(&prefix));
        below.cloned().collect()
    }

    /// Resolves a path as a process with this root would: absolute links start at this root, and
    /// `..` cannot leave it. `None` if an entry is missing or the links form a loop.
    pub fn resolve(&self, path: &str) -> Option<ResolvedPath> {
        let mut todo: VecDeque<&str> = path.split('/').collect();
        let mut at: Vec<&str> = Vec::new();
        let mut links = Vec::new();
        while let Some(part) = todo.pop_front() {
            match part {
                "" | "." => continue,
                ".." => {
                    at.pop();
                    continue;
                }
                _ => at.push(part),
            }
            let here = at.join("/");
            match &self.get(&here)?.node {
                EntryContent::Symlink(target) => {
                    at.pop();
                    if target.starts_with('/') {
                        at.clear();
                    }
                    links.push(here);
                    if links.len() > LINKS_MAX {
                        return None;
                    }
                    for part in target.split('/').rev() {
                        todo.push_front(part);
                    }
                }
                // Only a directory can have entries below it.
                EntryContent::File(_) | EntryContent::Fifo | EntryContent::CharDevice { .. }
                    if !todo.is_empty() =>
                {
                    return None;
                }
                _ => {}
            }
        }
        Some(ResolvedPath { path: at.join("/"), links })
    }

    /// The path at which to insert an entry for `path`. The directories above it are resolved, so
    /// that none of them is a link. Missing ones will be created. `None` if a file is in the way or
    /// the links form a loop.
    pub fn insertion_path(&self, path: &str) -> Option<String> {
        let (above, name) = path.rsplit_once('/').unwrap_or(("", path));
        let mut at = String::new();
        for part in above.split('/').filter(|part| !part.is_empty()) {
            let next = join(&at, part);
            at = match self.get(&next) {
                None => next,
                Some(entry) if entry.node == EntryContent::Directory => next,
                // A link with a missing target: there is no directory to insert into.
                Some(_) => self.resolve(&next)?.path,
            };
            let there = self.get(&at);
            if there.is_some_and(|entry| entry.node != EntryContent::Directory) {
                return None;
            }
        }
        Some(join(&at, name))
    }

    /// Puts another tree below a directory of this one.
    pub fn graft(&mut self, at: &str, tree: Self) {
        self.directory(at, 0o755);
        for (path, entry) in tree.entries {
            self.insert(&format!("{at}/{path}"), entry);
        }
    }

    /// All entries in archive order.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &Entry)> {
        self.entries.iter().map(|(path, entry)| (path.as_str(), entry))
    }

    /// All entries, to change their modes.
    pub(crate) fn entries_mut(&mut self) -> impl Iterator<Item = &mut Entry> {
        self.entries.values_mut()
    }

    /// Bytes of all files. Hard links count once.
    pub fn size(&self) -> u64 {
        self.size_in_blocks_of(1)
    }

    /// Bytes that all entries occupy in a node's memory, where each file takes whole pages.
    pub(crate) fn resident_size(&self) -> u64 {
        self.size_in_blocks_of(4096) + ENTRY_MEMORY * self.entries.len() as u64
    }

    /// Bytes of all files, each rounded up to a multiple of `block`. Hard links count once.
    fn size_in_blocks_of(&self, block: u64) -> u64 {
        let names = self.hard_links();
        let shared = |content: &Arc<Vec<u8>>| names[&Arc::as_ptr(content)].1;
        let file = |(at, entry): (usize, &Entry)| match &entry.node {
            EntryContent::File(content) if shared(content) == at => {
                (content.len() as u64).next_multiple_of(block)
            }
            _ => 0,
        };
        self.entries.values().enumerate().map(file).sum()
    }

    /// For each content: the number of its names, and the position of the first one.
    fn hard_links(&self) -> BTreeMap<*const Vec<u8>, (u32, usize)> {
        let mut names = BTreeMap::new();
        for (at, entry) in self.entries.values().enumerate() {
            if let EntryContent::File(content) = &entry.node {
                names.entry(Arc::as_ptr(content)).or_insert((0, at)).0 += 1;
            }
        }
        names
    }

    fn put(&mut self, path: &str, mode: u32, node: EntryContent, origin: &str) {
        self.insert(path, Entry::new(mode, node, origin));
    }

    /// Writes the archive. One initramfs may hold several archives in a row: each has its own
    /// trailer. Fails for a file of 4 GiB or more, because the format has 32 bits for the size.
    pub fn to_cpio(&self) -> Result<Vec<u8>> {
        let mut out = Vec::new();
        let names = self.hard_links();
        for (position, (path, entry)) in self.entries.iter().enumerate() {
            let refuse = |why: &dyn std::fmt::Display| {
                Error::new(format!("cannot put /{path} into the initramfs")).because(why)
            };
            let shared = match &entry.node {
                EntryContent::File(content) => names.get(&Arc::as_ptr(content)).copied(),
                _ => None,
            };
            let (count, first) = shared.unwrap_or((1, position));
            let inode = u32::try_from(first + 1).map_err(|error| refuse(&error))?;
            let header = newc::Builder::new(path)
                .ino(inode)
                .nlink(count)
                .mtime(entry.modified)
                .uid(entry.owner.0)
                .gid(entry.owner.1)
                .mode(entry.mode);
            let (kind, content, device) = match &entry.node {
                EntryContent::Directory => (ModeFileType::Directory, &[][..], (0, 0)),
                // The first name holds the content. The kernel links later names to it.
                EntryContent::File(_) if first != position => {
                    (ModeFileType::Regular, &[][..], (0, 0))
                }
                EntryContent::File(content) => (ModeFileType::Regular, &content[..], (0, 0)),
                EntryContent::Symlink(target) => (ModeFileType::Symlink, target.as_bytes(), (0, 0)),
                EntryContent::Fifo => (ModeFileType::Fifo, &[][..], (0, 0)),
                EntryContent::CharDevice { major, minor } => {
                    (ModeFileType::Char, &[][..], (*major, *minor))
                }
            };
            let header = header.set_mode_file_type(kind).rdev_major(device.0);
            let length = u32::try_from(content.len()).map_err(|error| refuse(&error))?;
            let mut writer = header.rdev_minor(device.1).write(&mut out, length);
            writer.write_all(content).map_err(|error| refuse(&error))?;
            writer.finish().map_err(|error| refuse(&error))?;
        }
        newc::trailer(&mut out)
            .map_err(|error| Error::new("cannot end the initramfs").because(error))?;
        Ok(out)
    }
}

/// Compresses an archive for the initramfs.
pub(crate) fn pack(archive: &[u8], level: i32) -> Result<Vec<u8>> {
    zstd::encode_all(archive, level)
        .map_err(|error| Error::new("cannot pack the initramfs").because(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The name, mode and size of each entry of a cpio archive.
    fn listing(archive: &[u8]) -> Vec<(String, u32, u32)> {
        let mut rest = archive;
        let mut seen = Vec::new();
        loop {
            let reader = newc::Reader::new(rest).expect("entry");
            let entry = reader.entry();
            if entry.is_trailer() {
                return seen;
            }
            assert_eq!((entry.uid(), entry.gid(), entry.mtime()), (0, 0, 0));
            seen.push((entry.name().to_owned(), entry.mode(), entry.file_size()));
            rest = reader.finish().expect("next");
        }
    }

    #[test]
    fn archive_does_not_depend_on_insertion_order() {
        let mut one = Tree::default();
        let mut two = Tree::default();
        one.file("etc/kodo/key", 0o600, b"k".to_vec(), "a");
        one.file("init", 0o755, b"elf".to_vec(), "b");
        two.file("init", 0o755, b"elf".to_vec(), "b");
        two.directory("etc/kodo", 0o755);
        two.file("etc/kodo/key", 0o600, b"k".to_vec(), "a");
        assert_eq!(one.to_cpio().expect("one"), two.to_cpio().expect("two"));
    }

    #[test]
    fn links_are_followed_inside_the_tree() {
        let mut tree = Tree::default();
        tree.directory("usr/lib", 0o755);
        tree.symlink("lib", "usr/lib", "a");
        tree.symlink("up", "../../../usr", "a");
        tree.symlink("abs", "/lib/x", "a");
        tree.symlink("round", "round", "a");
        tree.symlink("nowhere", "/gone", "a");
        tree.file("usr/lib/x", 0o644, b"x".to_vec(), "a");
        for path in ["lib/x", "/up/lib/x", "abs", "usr/./lib/../lib//x", "../../lib/x"] {
            assert_eq!(tree.resolve(path).expect(path).path, "usr/lib/x", "{path}");
        }
        assert_eq!(tree.resolve("abs").expect("abs").links, ["abs", "lib"]);
        for path in ["round", "nowhere", "usr/lib/x/y", "gone"] {
            assert_eq!(tree.resolve(path), None, "{path}");
        }
        assert_eq!(tree.insertion_path("lib/y").as_deref(), Some("usr/lib/y"));
        assert_eq!(tree.insertion_path("lib").as_deref(), Some("lib"));
        assert_eq!(tree.insertion_path("up/new/y").as_deref(), Some("usr/new/y"));
        for path in ["round/y", "usr/lib/x/y", "nowhere/y"] {
            assert_eq!(tree.insertion_path(path), None, "{path}");
        }
    }

    #[test]
    #[should_panic(expected = "is below a directory")]
    fn nothing_is_put_below_a_link() {
        let mut tree = Tree::default();
        tree.symlink("lib", "/etc", "a");
        tree.file("lib/shadow", 0o644, Vec::new(), "a");
    }

    #[test]
    fn hard_links_store_their_content_once() {
        let mut tree = Tree::default();
        tree.file("b", 0o755, b"program".to_vec(), "a");
        let entry = tree.get("b").expect("b").clone();
        tree.insert("a", entry.clone());
        tree.insert("c", entry);
        assert_eq!(
            (tree.size(), tree.resident_size()),
            (7, 4096 + ENTRY_MEMORY * tree.entries().count() as u64)
        );
        let sizes: Vec<_> = listing(&tree.to_cpio().expect("archive"))
            .into_iter()
            .map(|(name, _, size)| (name, size))
            .collect();
        assert_eq!(sizes, [("a".into(), 7), ("b".into(), 0), ("c".into(), 0)]);
    }

    #[test]
    fn archive_lists_parents_first_and_keeps_modes() {
        let mut tree = Tree::default();
        tree.file("etc/kodo/key", 0o600, b"secret".to_vec(), "a");
        tree.directory("etc/kodo", 0o700);
        tree.char_device("dev/console", 0o600, 5, 1);
        let want = [
            ("dev", 0o040_755, 0),
            ("dev/console", 0o020_600, 0),
            ("etc", 0o040_755, 0),
            ("etc/kodo", 0o040_700, 0),
            ("etc/kodo/key", 0o100_600, 6),
        ]
        .map(|(name, mode, size)| (name.to_owned(), mode, size));
        assert_eq!(listing(&tree.to_cpio().expect("archive")), want);
    }
}
