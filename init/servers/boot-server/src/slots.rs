//! The two slots of a served directory: its own files, and those in its subdirectory `b`.
//!
//! The file `slots` says which slot is good, and how often each node still tries the other one.
//! Without that file, the first slot is good. `kodo update` writes the file, and the server counts
//! each boot in it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

const FILE: &str = "slots";
const SECOND: &str = "b";
/// The same number as for a disk.
const TRIES: u8 = 3;

/// Content of the file `slots`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Slots {
    /// The second slot is good, and the first one is on trial.
    second: bool,
    /// For each node, how often it still tries the other slot.
    tries: BTreeMap<String, u8>,
    /// The node that is being updated now.
    updating: Option<String>,
}

impl Slots {
    /// Reads the slots of a directory.
    #[must_use]
    pub fn read(directory: &Path) -> Slots {
        let text = std::fs::read_to_string(directory.join(FILE)).unwrap_or_default();
        let mut slots = Slots::default();
        for line in text.lines() {
            match *line.split_whitespace().collect::<Vec<_>>() {
                ["good", SECOND] => slots.second = true,
                ["updating", node] => slots.updating = Some(node.to_owned()),
                ["try", node, left] => {
                    let left = left.parse().unwrap_or_default();
                    slots.tries.insert(node.to_owned(), left);
                }
                _ => {}
            }
        }
        slots
    }

    /// Changes the slots of a directory. Another process that changes them at the same time waits:
    /// `kodo update` and the server do both.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn change<T>(directory: &Path, change: impl FnOnce(&mut Slots) -> T) -> io::Result<T> {
        let lock = File::open(directory)?;
        lock.lock()?;
        let mut slots = Slots::read(directory);
        let before = slots.clone();
        let outcome = change(&mut slots);
        if slots != before {
            slots.write(directory)?;
        }
        Ok(outcome)
    }

    /// Replaces the whole file.
    fn write(&self, directory: &Path) -> io::Result<()> {
        let good = if self.second { SECOND } else { "a" };
        let mut text = format!("good {good}\n");
        for (node, left) in &self.tries {
            text.push_str(&format!("try {node} {left}\n"));
        }
        if let Some(node) = &self.updating {
            text.push_str(&format!("updating {node}\n"));
        }
        let new = directory.join("slots.new");
        std::fs::write(&new, text)?;
        std::fs::rename(new, directory.join(FILE))
    }

    /// The node tries the other slot from its next boot on.
    pub fn offer(&mut self, node: &str) {
        self.tries.insert(node.to_owned(), TRIES);
        self.updating = Some(node.to_owned());
    }

    /// The node boots from the good slot again.
    pub fn withdraw(&mut self, node: &str) {
        self.tries.remove(node);
        self.updating.take_if(|updating| updating == node);
    }

    /// The other slot becomes the good one, for all nodes.
    pub fn accept(&mut self) {
        self.second = !self.second;
        self.tries.clear();
        self.updating = None;
    }

    /// The node that was offered the other slot last, unless that offer was withdrawn.
    pub(crate) fn updating(&self) -> Option<&str> {
        self.updating.as_deref()
    }

    /// The directory for the files of the slot on trial.
    #[must_use]
    pub fn other(&self, directory: &Path) -> PathBuf {
        if self.second { directory.to_owned() } else { directory.join(SECOND) }
    }

    /// Path prefix of a node's files.
    pub(crate) fn path_prefix(&self, node: Option<&str>) -> &'static str {
        let tries = node.is_some_and(|node| self.tries.get(node).is_some_and(|left| *left > 0));
        if self.second != tries { "/b/" } else { "" }
    }

    /// Counts a boot of a node. True if it was a try of the other slot.
    pub(crate) fn count_boot(&mut self, node: &str) -> bool {
        let left = self.tries.get_mut(node).filter(|left| **left > 0);
        left.map(|left| *left -= 1).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_at_the_same_time_are_all_kept() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        std::thread::scope(|scope| {
            for n in 0..16 {
                scope.spawn(move || Slots::change(directory, |slots| slots.offer(&n.to_string())));
            }
        });
        assert_eq!(Slots::read(directory).tries.len(), 16);
    }

    #[test]
    fn a_new_image_is_tried_and_accepted_or_not() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let mut slots = Slots::read(directory);
        assert_eq!(slots.path_prefix(Some("node1")), "");
        assert_eq!(slots.other(directory), directory.join("b"));
        slots.offer("node1");
        for _ in 0..TRIES {
            slots.write(directory).unwrap();
            slots = Slots::read(directory);
            assert_eq!(slots.path_prefix(Some("node1")), "/b/");
            assert_eq!([slots.path_prefix(Some("node2")), slots.path_prefix(None)], ["", ""]);
            assert!(slots.count_boot("node1"));
        }
        assert_eq!(slots.path_prefix(Some("node1")), "", "it had its tries");
        assert!(!slots.count_boot("node1"));

        slots.accept();
        slots.write(directory).unwrap();
        slots = Slots::read(directory);
        assert_eq!([slots.path_prefix(Some("node1")), slots.path_prefix(None)], ["/b/"; 2]);
        assert_eq!(slots.other(directory), directory);
        slots.offer("node2");
        assert_eq!(slots.path_prefix(Some("node2")), "");
        slots.withdraw("node2");
        assert_eq!(slots.path_prefix(Some("node2")), "/b/");
    }
}
