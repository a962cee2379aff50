//! The commands that can destroy data on a node's disks.
//!
//! A command is first planned, which changes nothing and can be replayed. The answer has a random
//! ticket, which starts that plan once. Each answer is sealed for a random number in its request.

use kodo_engine::Key;
pub use kodo_settings::disks::{Progress, Refusal, Step};
use serde::{Deserialize, Serialize};

use crate::bundle::{NONCE, TooLarge};
use crate::cipher::derive;
use crate::seal::SealedFormat;

/// Bytes of an image in one request.
pub const PIECE: usize = 1 << 20;
/// The most zeros that one request may leave out.
pub const GAP: u64 = 32 << 20;
/// Size limit of a sealed message in bytes.
pub const LARGEST: usize = PIECE + 1024;

const MAGIC: &[u8] = b"kodo disks 1\0";
const REQUEST: SealedFormat = SealedFormat { magic: MAGIC, purpose: b"request", largest: LARGEST };
const ANSWER: SealedFormat = SealedFormat { magic: MAGIC, purpose: b"answer", largest: LARGEST };

/// Derives the key for these messages from a cluster key.
#[must_use]
pub fn key(cluster: &Key) -> Key {
    Key(derive(cluster, b"kodo disks"))
}

/// What an operator wants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Changes the disk with this serial number.
    Disk(String, Action),
    /// Repairs the file system of this volume.
    Repair(String),
}

/// A change of one disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Overwrites the disk with zeros.
    Erase {
        /// Only the partition with this name, which stays in the table.
        partition: Option<String>,
        /// Even if it has a replica that may be the only current one.
        may_be_last: bool,
    },
    /// Gives a volume a new partition there.
    Use {
        /// The volume's name.
        volume: String,
        /// The volume's size, as far as any node knows it.
        size: u64,
    },
    /// Installs the `kodo.img` that begins with these bytes.
    Install(#[serde(with = "crate::files::bytes")] Vec<u8>),
}

/// From `kodo` to the node. The numbers are tickets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Checks a command. Answered by `Planned`.
    Plan(Command),
    /// Starts a plan, unless its disk has changed since.
    Start(u64),
    /// Asks for the progress, with the output from this line on.
    Progress(u64, u64),
    /// The bytes of an image at this offset. It has zeros between the previous piece and this one.
    Write(u64, u64, #[serde(with = "crate::files::bytes")] Vec<u8>),
    /// The image is complete: makes the disk bootable.
    Finish(u64),
}

/// From the node to `kodo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The command would be carried out.
    Planned(Plan),
    /// The disk is already as the command would leave it.
    Unneeded,
    /// To `Start`, `Write` and `Finish`.
    Accepted,
    /// To `Progress`.
    Progress(Progress),
    /// To any request.
    Refused(Refusal),
}

/// What a command would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Starts it.
    pub ticket: u64,
    /// The starts of the disk's partitions whose data is kept.
    pub kept: Vec<u64>,
    /// The size of a new partition, or the bytes of an image that are to be sent.
    pub length: u64,
}

impl Request {
    /// Seals the request, with the random number for its answer. The nonce must be random too.
    ///
    /// # Errors
    /// If it has more than a piece.
    pub fn seal(&self, key: &Key, answer: u64, nonce: [u8; NONCE]) -> Result<Vec<u8>, TooLarge> {
        REQUEST.seal(key, &[0], nonce, &(answer, self))
    }

    /// Opens a request that was sealed with this key. Also returns the number for its answer.
    #[must_use]
    pub fn open(sealed: &[u8], key: &Key) -> Option<(u64, Request)> {
        REQUEST.open(core::slice::from_ref(key), 0, sealed.to_vec()).ok()
    }
}

impl Answer {
    /// Seals the answer for the number in its request.
    ///
    /// # Errors
    /// If it is too large.
    pub fn seal(&self, key: &Key, number: u64, nonce: [u8; NONCE]) -> Result<Vec<u8>, TooLarge> {
        ANSWER.seal(key, &[number], nonce, self)
    }

    /// Opens the answer to the request with this number.
    #[must_use]
    pub fn open(sealed: Vec<u8>, key: &Key, number: u64) -> Option<Answer> {
        ANSWER.open(core::slice::from_ref(key), number, sealed).ok()
    }
}
