//! The messages that carry a tar archive of a volume, between `kodo` and the volume's active node.
//!
//! `kodo` leads: each request gets one answer, and a request whose answer was lost is repeated.
//! Both are sealed for a serial number. The first answer names a random one from which the later
//! messages count, so no message can be replayed, reordered or left out.

mod paths;

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use kodo_engine::Key;
use serde::{Deserialize, Serialize};

pub use self::paths::Paths;
use super::bundle::{NONCE, TooLarge};
use super::seal::SealedFormat;
use crate::cipher::derive;

/// Size limit of a sealed message in bytes.
pub const LARGEST: usize = 1_000_000;
/// Bytes of the archive in one message.
pub const PIECE: usize = LARGEST - 1024;

/// The directory of the new files in the workplace of an import.
pub const NEW: &str = "new";

const MAGIC: &[u8] = b"kodo archive 1\0";
const REQUEST: SealedFormat = SealedFormat { magic: MAGIC, purpose: b"request", largest: LARGEST };
const ANSWER: SealedFormat = SealedFormat { magic: MAGIC, purpose: b"answer", largest: LARGEST };

/// Derives the key for archives from a cluster key.
#[must_use]
pub fn key(cluster: &Key) -> Key {
    Key(derive(cluster, b"kodo archive"))
}

/// From `kodo` to the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// The first request, with the serial number 0. It has no effect, because it can be replayed.
    Hello {
        /// The random serial number of its answer.
        answer: u64,
        /// The volume's name.
        volume: String,
    },
    /// Asks for the next piece of an export.
    Read {
        /// The services must be down during the whole export.
        stop: bool,
    },
    /// The next piece of an import. After `Wait` it must be sent again.
    Write(#[serde(with = "crate::files::bytes")] Vec<u8>),
    /// The import has no more pieces: replace the volume's files. Repeated until `Done`.
    Replace,
    /// Ends the transfer. Answered by `Failed`.
    Cancel,
    /// In place of `Read`: asks for the next piece of the list of the volume's files, which has one
    /// [`listed`] for each. Nodes up to 0.5.0 refuse it.
    List,
    /// Before the other requests, unless the plan is the default one. Repeated until `Written`.
    /// Nodes up to 0.5.0 refuse it.
    Prepare(Plan),
}

/// What a transfer concerns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The files that are exported or replaced.
    pub paths: Paths,
    /// An import stops the services and erases the old files first.
    pub in_place: bool,
    /// The pieces of the import are empty, and the backup program writes its files.
    pub from_backup: bool,
}

impl Default for Plan {
    fn default() -> Plan {
        Plan { paths: Paths::all(), in_place: false, from_backup: false }
    }
}

/// The path on the volume of the entry with this name in an archive.
#[must_use]
pub fn unpacked_path(name: &Path) -> PathBuf {
    name.components().filter(|part| matches!(part, Component::Normal(_))).collect()
}

/// The entry of a file in the list of a volume's files.
#[must_use]
pub fn listed(path: &Path, bytes: u64) -> Vec<u8> {
    [&bytes.to_le_bytes(), path.as_os_str().as_bytes(), b"\0"].concat()
}

/// The paths and sizes in such a list.
pub fn read_list(mut list: &[u8]) -> impl Iterator<Item = (&Path, u64)> {
    std::iter::from_fn(move || {
        let (bytes, rest) = list.split_first_chunk()?;
        let (path, rest) = rest.split_at(rest.iter().position(|byte| *byte == 0)?);
        list = &rest[1..];
        Some((Path::new(OsStr::from_bytes(path)), u64::from_le_bytes(*bytes)))
    })
}

/// From the node to `kodo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// To `Hello`. Request number N and its answer have this serial number plus N.
    Session(u64),
    /// Not yet: ask again.
    Wait,
    /// A piece of an export.
    Piece {
        /// The content.
        #[serde(with = "crate::files::bytes")]
        bytes: Vec<u8>,
        /// The expected size of the whole archive.
        total: u64,
    },
    /// A plan, or a piece of an import, was accepted.
    Written,
    /// The transfer is complete. An import is on the disk, and in the place of the old files.
    Done(Summary),
    /// The transfer has ended, for this reason.
    Failed(String),
}

/// The result of a complete transfer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Files, directories and links.
    pub entries: u64,
    /// Files changed during the export, so the archive may be inconsistent. Only nodes up to 0.5.0
    /// report that, because they take no snapshot.
    pub changed: bool,
}

impl Request {
    /// Seals the request. The nonce must be random.
    ///
    /// # Errors
    /// If it has more than a piece.
    pub fn seal(&self, key: &Key, serial: u64, nonce: [u8; NONCE]) -> Result<Vec<u8>, TooLarge> {
        REQUEST.seal(key, &[serial], nonce, self)
    }

    /// Opens a request; `None` unless it was sealed with this key for this serial number.
    #[must_use]
    pub fn open(sealed: Vec<u8>, key: &Key, serial: u64) -> Option<Request> {
        REQUEST.open(core::slice::from_ref(key), serial, sealed).ok()
    }
}

impl Answer {
    /// As [`Request::seal`].
    ///
    /// # Errors
    /// If it has more than a piece.
    pub fn seal(&self, key: &Key, serial: u64, nonce: [u8; NONCE]) -> Result<Vec<u8>, TooLarge> {
        ANSWER.seal(key, &[serial], nonce, self)
    }

    /// As [`Request::open`].
    #[must_use]
    pub fn open(sealed: Vec<u8>, key: &Key, serial: u64) -> Option<Answer> {
        ANSWER.open(core::slice::from_ref(key), serial, sealed).ok()
    }
}
