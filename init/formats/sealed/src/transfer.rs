//! The messages that carry the content of services' files, and control their trial.
//!
//! The receiver leads: it names the next ranges that it lacks, and gets them in one piece. So only
//! changed files are sent, and an interrupted transfer resumes. `kodo apply`, other nodes and the
//! state partition all use these messages, sealed with the key of a [`super::manifest::Manifest`].

use kodo_engine::Key;
use serde::{Deserialize, Serialize};

use super::bundle::{NONCE, TooLarge};
use super::seal::SealedFormat;
use crate::files::Id;

/// Bytes of content in one message. An emulated node handles that well within the API's timeout.
pub const PIECE: u64 = 1 << 20;
/// Ranges in one message, which limits the time for many small files.
pub const RANGES: usize = 512;
/// Most bytes that a range adds to a sealed message besides its content. The seal adds no more.
pub const OVERHEAD: u64 = 64;
/// Size limit of a sealed message in bytes.
pub const LARGEST: usize = (1 << 20) + (RANGES + 1) * 64;

const SEALED: SealedFormat =
    SealedFormat { magic: b"kodo part 1\0", purpose: b"kodo part", largest: LARGEST };

/// A part of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// The file.
    pub id: Id,
    /// Position of the first byte.
    pub offset: u64,
    /// Number of bytes; 0 for an empty file.
    pub length: u64,
}

/// The content of a [`Range`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// The file.
    pub id: Id,
    /// Position of the first byte.
    pub offset: u64,
    /// The content.
    #[serde(with = "crate::files::bytes")]
    pub bytes: Vec<u8>,
}

/// A request to a node, or its answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Answered by `Want`.
    Ask,
    /// The next ranges that the sender lacks; none when it has all. Answered by `Content`.
    Want(Vec<Range>),
    /// Answered by `Want`.
    Content(Vec<Extent>),
    /// Starts the trial of this service's new files, or queries it. Answered by `Trial`.
    Try(String),
    /// The state of a trial.
    Trial(Trial),
    /// Drops the offered change, and restores files that are on trial. Answered by itself.
    Cancel,
    /// Asks what the check command of a service that has passed has printed. Answered by `Notes`,
    /// since 0.6.0.
    AskNotes(String),
    /// Lines for the operator.
    Notes(Vec<String>),
}

/// The state of the trial of a service's new files on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trial {
    /// There is no result yet.
    Running,
    /// Nothing failed.
    Passed {
        /// The service's check command accepted the files.
        checked: bool,
        /// The running service got the files, and its health checks succeeded afterwards.
        probed: bool,
    },
    /// The reason. The service has its previous files.
    Failed(String),
}

impl Message {
    /// Seals the message with the key of a change.
    ///
    /// # Errors
    /// If it has more than a piece.
    pub fn seal(&self, key: &Key, nonce: [u8; NONCE]) -> Result<Vec<u8>, TooLarge> {
        SEALED.seal(key, &[0], nonce, self)
    }

    /// Opens a message; `None` if it is damaged or belongs to another change.
    #[must_use]
    pub fn open(sealed: Vec<u8>, key: &Key) -> Option<Message> {
        SEALED.open(core::slice::from_ref(key), 0, sealed).ok()
    }
}

/// Groups and splits ranges so that each group fits into one message.
pub fn pieces(ranges: impl IntoIterator<Item = Range>) -> impl Iterator<Item = Vec<Range>> {
    let mut ranges = ranges.into_iter();
    let mut rest = None;
    core::iter::from_fn(move || {
        let mut piece = Vec::new();
        let mut room = PIECE;
        while room > 0 && piece.len() < RANGES {
            let Some(range) = rest.take().or_else(|| ranges.next()) else { break };
            let length = range.length.min(room);
            piece.push(Range { length, ..range });
            room -= length;
            let offset = range.offset + length;
            let length = range.length - length;
            rest = (length > 0).then_some(Range { offset, length, ..range });
        }
        (!piece.is_empty()).then_some(piece)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_cover_all_ranges_and_the_fullest_one_can_be_sealed() {
        let whole = |length| Range { id: [0xff; 32], offset: 1 << 40, length };
        let small = core::iter::repeat_n(whole(PIECE / RANGES as u64), RANGES);
        let all: Vec<_> = pieces(small.chain([whole(0), whole(PIECE + 1)])).collect();
        assert_eq!(all.iter().map(Vec::len).collect::<Vec<_>>(), [RANGES, 2, 1]);
        assert_eq!(all[2], [Range { offset: (1 << 40) + PIECE, ..whole(1) }]);

        let extent = |range: &Range| Extent {
            id: range.id,
            offset: range.offset,
            bytes: vec![b'x'; range.length.try_into().unwrap()],
        };
        let message = Message::Content(all[0].iter().map(extent).collect());
        let sealed = message.seal(&Key([1; 32]), [2; NONCE]).unwrap();
        assert!(!sealed.windows(8).any(|part| part == b"xxxxxxxx"));
        assert_eq!(Message::open(sealed.clone(), &Key([3; 32])), None);
        assert_eq!(Message::open(sealed, &Key([1; 32])), Some(message));
    }
}
