//! The messages of `kodo run`.
//!
//! [`Request::Open`] is answered by a stream of [`Event`]s, each after its length in four bytes.
//! Every message is sealed for a serial number. In each direction these count up from a random
//! number that the receiver has chosen, so no message can be replayed, reordered or left out.

use kodo_engine::Key;
use serde::{Deserialize, Serialize};

use crate::bundle::{NONCE, TooLarge};
use crate::cipher::derive;
use crate::seal::SealedFormat;

/// Bytes of input in one request.
pub const PIECE: usize = 512 << 10;
/// Size limit of a sealed message in bytes.
pub const LARGEST: usize = PIECE + 1024;
/// Bytes of a command with its arguments.
pub const COMMAND_BYTES: usize = 32 << 10;

const MAGIC: &[u8] = b"kodo run 1\0";
const REQUEST: SealedFormat = SealedFormat { magic: MAGIC, purpose: b"request", largest: LARGEST };
const EVENT: SealedFormat = SealedFormat { magic: MAGIC, purpose: b"event", largest: LARGEST };

/// Derives the key for these messages from a cluster key.
#[must_use]
pub fn key(cluster: &Key) -> Key {
    Key(derive(cluster, b"kodo run"))
}

/// From `kodo` to the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Opens a session, and sets the serial number of the first event. This request has the serial
    /// number 0 and can be replayed, so it changes nothing on the node.
    Open(u64),
    /// Names the service. Answered by `Ready` when its group is on this node.
    Reserve(String),
    /// Runs a program with these arguments.
    Start(Vec<String>),
    /// Answers `WantsInput`. An empty piece is the end of the input.
    Input(#[serde(with = "crate::files::bytes")] Vec<u8>),
}

/// From the node to `kodo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// Names the serial number of the next request.
    Opened(u64),
    /// A sign of life.
    Waiting,
    /// The program can be started.
    Ready,
    /// The program has taken all input so far.
    WantsInput,
    /// A piece of the standard output.
    Output(#[serde(with = "crate::files::bytes")] Vec<u8>),
    /// A piece of the standard error.
    Errors(#[serde(with = "crate::files::bytes")] Vec<u8>),
    /// The last event: the exit status as a shell reports it, or why the node has ended the run.
    Ended(Result<u8, String>),
}

impl Request {
    /// Seals the request, and prefixes it with its serial number. The nonce must be random.
    ///
    /// # Errors
    /// If the message is too large. Up to [`PIECE`] bytes of data always fit.
    pub fn seal(&self, key: &Key, serial: u64, nonce: [u8; NONCE]) -> Result<Vec<u8>, TooLarge> {
        Ok([&serial.to_le_bytes()[..], &REQUEST.seal(key, &[serial], nonce, self)?].concat())
    }

    /// Opens a request that was sealed with this key. The caller must check its serial number.
    #[must_use]
    pub fn open(sealed: &[u8], key: &Key) -> Option<(u64, Request)> {
        let (serial, sealed) = sealed.split_first_chunk()?;
        let serial = u64::from_le_bytes(*serial);
        Some((serial, REQUEST.open(core::slice::from_ref(key), serial, sealed.to_vec()).ok()?))
    }
}

impl Event {
    /// Seals the event, and prefixes it with its length. The nonce must be random.
    ///
    /// # Errors
    /// If the message is too large. Up to [`PIECE`] bytes of data always fit.
    pub fn seal(&self, key: &Key, serial: u64, nonce: [u8; NONCE]) -> Result<Vec<u8>, TooLarge> {
        let sealed = EVENT.seal(key, &[serial], nonce, self)?;
        let length = u32::try_from(sealed.len()).map_err(|_| TooLarge)?;
        Ok([&length.to_le_bytes()[..], &sealed].concat())
    }

    /// Reads the next event of a stream.
    ///
    /// # Errors
    /// If the stream ends, or the event was not sealed with this key for this serial number.
    pub fn read(stream: &mut impl std::io::Read, key: &Key, serial: u64) -> std::io::Result<Event> {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut sealed = vec![0; LARGEST.min(u32::from_le_bytes(length) as usize)];
        stream.read_exact(&mut sealed)?;
        EVENT
            .open(core::slice::from_ref(key), serial, sealed)
            .map_err(|_| std::io::Error::other("the answer is damaged"))
    }
}
