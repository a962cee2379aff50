//! The messages between PID 1 and the admin child. [`kodo_channel`] encodes them.

use std::collections::BTreeMap;

use kodo_api::{ArchiveStep, DegradedBond, Device, FileRefused, Slots, VolumeOrder};
use kodo_node::io::{Reply, Request, Token};
use kodo_node::status::Name;
use serde::{Deserialize, Serialize};

pub use kodo_channel::{DATAGRAM, Malformed, TooLarge, decode, encode};

/// From the admin child to PID 1: a request of an operator or of another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToNode {
    /// A request to the node.
    Ask {
        /// Returned with the answer.
        token: Token,
        /// The request.
        request: Request,
    },
    /// A sealed cluster file, in memory whose descriptor comes with the datagram. Neither this
    /// child nor PID 1 reads its content.
    File {
        /// Returned with the answer.
        token: Token,
        /// Name of the operator, for the log.
        operator: Name,
        /// Stage the file. Otherwise only compare it with the running one.
        stage: bool,
    },
    /// The same, from an operator who will send the content of its files next.
    Offer {
        /// Returned with the answer.
        token: Token,
        /// Name of the operator, for the log.
        operator: Name,
    },
    /// A sealed message about files, in memory whose descriptor comes with the datagram. When it is
    /// done, the memory has the answer.
    Transfer(Token),
    /// An update that another node keeps for nodes of this image, in memory whose descriptor comes
    /// with the datagram. The answer is the same as for a file.
    Handed {
        /// Returned with the answer.
        token: Token,
        /// Name of the other node, for the log.
        node: Name,
    },
    /// A step of a rolling upgrade.
    Image {
        /// Returned with the answer.
        token: Token,
        /// The step.
        step: ImageStep,
    },
    /// Store the cluster's keys in this machine.
    Enrol(Token),
    /// An order for a volume.
    Volume {
        /// Returned with the answer.
        token: Token,
        /// Name of the operator, for the log.
        operator: Name,
        /// The order.
        order: VolumeOrder,
    },
    /// A sealed request of an export or import, in memory as for [`ToNode::Transfer`].
    Archive {
        /// Returned with the answer.
        token: Token,
        /// Name of the operator, for the log.
        operator: Name,
        /// Its place in the transfer.
        step: ArchiveStep,
    },
    /// The answer to [`FromNode::Ping`].
    Pong,
}

/// A step of a rolling upgrade, answered by [`FromNode::Done`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImageStep {
    /// Write the part that begins at this byte. It is in memory whose descriptor comes with the
    /// datagram.
    Part(u64),
    /// All parts are there: boot the image next.
    Start,
    /// Forget the last rollback, and an image that was not booted yet.
    Clear,
    /// Hand over and reboot, if the other nodes can serve alone.
    Reboot {
        /// Name of the operator, for the log.
        operator: Name,
        /// Only answer whether they can.
        check: bool,
    },
}

/// From PID 1 to the admin child: answers to the [`ToNode`] with the same token, news about the
/// node, and pings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "no allocation; one lives at a time")]
pub enum FromNode {
    /// The node's answer to a request.
    Reply {
        /// From the request.
        token: Token,
        /// The answer.
        reply: Reply,
    },
    /// The verdict on a file.
    File {
        /// From the request.
        token: Token,
        /// The file's changes, or the reason for a refusal.
        verdict: Result<FileRead, FileRefused>,
    },
    /// The result for a part of an image, a whole image, the storage of keys, or a volume.
    Done {
        /// From the request.
        token: Token,
        /// The error says why it was not done.
        result: Result<(), String>,
    },
    /// New state of the slots on this node's disk.
    Slots(Slots),
    /// New list of this machine's devices.
    Devices(Vec<Device>),
    /// New list of the bonds that have lost members.
    Bonds(Vec<DegradedBond>),
    /// New active configuration of this node. The sealed update for other nodes comes with it, once
    /// there is one.
    Active(Active),
    /// Asks the child to show that it still works.
    Ping,
}

/// The active configuration of a node: its cluster file, and the files that its services serve.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Active {
    /// Hash of the cluster file.
    pub file: u64,
    /// Hash of the configuration in the node's image: its cluster file and the services' files.
    pub image: u64,
    /// Number of updates since the image was built.
    pub number: u64,
    /// For each service, the digest of its files.
    pub files: BTreeMap<String, u64>,
    /// Whether the configuration is installed and stored.
    pub applied: kodo_api::Applied,
}

/// A cluster file that this node can run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRead {
    /// Hash of the file.
    pub hash: u64,
    /// Differences from the running file, one per line; at most [`FILE_TEXT`] bytes.
    pub changes: Vec<String>,
    /// Whether the file is staged now.
    pub staged: bool,
    /// The step of a key rotation, if the keys differ.
    pub key_step: Option<kodo_api::KeyStep>,
}

/// Bytes of the text about a file: a screen or two, and less than half a datagram.
pub const FILE_TEXT: usize = 8 * 1024;

const _: () = assert!(FILE_TEXT * 2 <= DATAGRAM, "an answer about a file is sent whole");

impl From<Active> for kodo_api::Active {
    fn from(active: Active) -> kodo_api::Active {
        let hashed = |(service, digest)| (service, kodo_api::hash(digest));
        kodo_api::Active {
            file: kodo_api::hash(active.file),
            image: kodo_api::hash(active.image),
            number: active.number,
            files: active.files.into_iter().map(hashed).collect(),
            applied: Some(active.applied),
        }
    }
}
