//! The origin of a frame on a wire, known to the world and to no node.
//!
//! Owns the facts that let checkers judge freshness without decoding a heartbeat: the sender, the
//! send time, and what the sender had heard by then.

use core::time::Duration;

use crate::clock::At;

/// Bytes on a wire.
#[derive(Clone, Debug, Default)]
pub(crate) struct Frame {
    pub(crate) bytes: Vec<u8>,
    /// The origin of a heartbeat. `None` if it was damaged on its way, or no node sent it.
    pub(crate) origin: Option<Origin>,
    /// Set for a question to the witness, and for the answer that grants it.
    pub(crate) asks: Option<WitnessQuestion>,
}

impl Frame {
    /// A frame whose origin the world does not track.
    pub(crate) fn untracked(bytes: Vec<u8>) -> Frame {
        Frame { bytes, ..Frame::default() }
    }
}

/// A question to the witness.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WitnessQuestion {
    pub(crate) machine: usize,
    pub(crate) incarnation: u32,
    /// The send time on the asker's clock.
    pub(crate) sent_local: Duration,
}

/// The origin of a heartbeat.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) machine: usize,
    pub(crate) incarnation: u32,
    pub(crate) sent: At,
    /// The send time on the sender's clock.
    pub(crate) sent_local: Duration,
    /// By machine: the newest heartbeat that the sender had heard.
    pub(crate) heard: Vec<Option<ReceivedHeartbeat>>,
}

/// A heartbeat that was heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReceivedHeartbeat {
    pub(crate) incarnation: u32,
    pub(crate) sent: At,
    /// The send time on its sender's clock.
    pub(crate) sent_local: Duration,
}

impl Origin {
    /// The record that its receiver keeps.
    pub(crate) fn to_received(&self) -> ReceivedHeartbeat {
        ReceivedHeartbeat {
            incarnation: self.incarnation,
            sent: self.sent,
            sent_local: self.sent_local,
        }
    }
}
