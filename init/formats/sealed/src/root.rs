//! A service's root file system, as an image and a change describe it.
//!
//! A change has only a [`Root`]. The list of its [`Item`]s, the index, travels as a file like any
//! other.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::files::{Entry, Id, IdHasher};

/// The directory of an image with each service's [`Root`] as `NAME`, and its index as `NAME@index`.
pub const DIRECTORY: &str = "/etc/kodo/roots";
/// A file in that directory, by which an image shows that it keeps versions that were deployed
/// after it.
pub const KEEPS_DEPLOYS: &str = "@keeps-deploys";
/// The fixed mode in the [`Entry`] of every file of a root, so that a file is not sent again when
/// only its attributes change. No entry of a service's `files` has this mode.
pub const CONTENT: u32 = 0o100_600;

/// Roots by the names of their services.
pub type Roots = BTreeMap<String, Root>;

/// One version of a service's root, without its `files`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Root {
    /// The hash of the settings from which it was built.
    pub settings: u64,
    /// The digest of the container image, the program and the recipe's directory.
    pub source: u64,
    /// The file with its items, sorted by their paths.
    pub index: Entry,
    /// How the service is started in it, encoded.
    pub start: Vec<u8>,
    /// The index of the image's root that it has replaced. Nodes set this.
    pub replaces: Option<Id>,
}

impl Root {
    /// The digest of its content.
    #[must_use]
    pub fn digest(&self) -> u64 {
        crate::files::digest(&self.index.id)
    }

    /// The digest of what it was built from, without the versions of Debian's packages.
    #[must_use]
    pub fn origin(&self) -> u64 {
        crate::files::digest(&(self.settings, self.source))
    }
}

/// A file, directory or link of a root.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// Its path, without a leading slash and without links.
    pub path: String,
    /// Its mode, owner and modification time, which hard links to one file share.
    pub attributes: Attributes,
    /// Its kind and content.
    pub kind: ItemKind,
}

/// The attributes of an [`Item`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Attributes {
    /// The permissions.
    pub mode: u32,
    /// User and group.
    pub owner: (u32, u32),
    /// The modification time in seconds since 1970.
    pub modified: u32,
}

/// The kind of an [`Item`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ItemKind {
    /// A directory.
    Directory,
    /// A regular file, with the id and the size of its [`content`].
    File(Id, u64),
    /// A symbolic link, with its target.
    Symlink(String),
    /// A named pipe.
    Fifo,
}

/// The entry by which an index, or a file of a root, is transferred.
#[must_use]
pub fn content(path: &str, bytes: &[u8]) -> Entry {
    let mut hash = IdHasher::new(CONTENT);
    hash.update(bytes);
    Entry { path: path.to_owned(), mode: CONTENT, size: bytes.len() as u64, id: hash.finish() }
}

/// The id that [`content`] gives a file, without keeping the file in memory.
///
/// # Errors
/// If it cannot be read.
pub fn content_id(mut file: impl std::io::Read) -> std::io::Result<Id> {
    let mut hash = IdHasher::new(CONTENT);
    let mut piece = vec![0; 1 << 16];
    loop {
        match file.read(&mut piece)? {
            0 => return Ok(hash.finish()),
            length => hash.update(&piece[..length]),
        }
    }
}

/// The name of a service's index in [`DIRECTORY`].
#[must_use]
pub fn index_name(service: &str) -> String {
    format!("{service}@index")
}
