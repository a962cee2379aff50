//! The frames that two `kodo cable` commands exchange. They are numbered, as long as a heartbeat,
//! and carry the counts of what their sender has received.

use kodo_netstack::{limits, serial};
use serde::{Deserialize, Serialize};

/// Beginning of each frame. A heartbeat begins with its format version instead.
const MAGIC: &[u8] = b"kodo cable 1";
/// Bytes of a frame's payload: as many as a heartbeat of a cluster with a few groups.
const LENGTH: usize = 300;

/// Counts of frames received from the other end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FrameCounts {
    /// Whole frames.
    #[serde(rename = "frames")]
    pub(super) heard: u32,
    /// Frames that never arrived, from gaps in the numbers.
    pub(super) lost: u32,
    /// Sequences of bytes that are not a frame.
    pub(super) damaged: u32,
}

impl FrameCounts {
    /// Every frame arrived, and nothing else did.
    pub(super) fn is_clean(self) -> bool {
        self.lost == 0 && self.damaged == 0
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Frame {
    /// A random number for each run of the command. An end that receives its own number hears
    /// itself.
    pub(super) run: u64,
    /// Number of the frame in this run.
    pub(super) number: u32,
    /// Counts of what this end has received.
    pub(super) tally: FrameCounts,
    /// This end has measured long enough and stops.
    pub(super) over: bool,
}

impl Frame {
    /// The frame's bytes on the line.
    pub(super) fn encode(&self) -> heapless::Vec<u8, { limits::SERIAL }> {
        // All byte values occur, because noise may damage some patterns more than others.
        let mut payload: [u8; LENGTH] =
            std::array::from_fn(|n| n.to_le_bytes()[0].wrapping_mul(151));
        payload[..MAGIC.len()].copy_from_slice(MAGIC);
        let fits = postcard::to_slice(self, &mut payload[MAGIC.len()..]).is_ok();
        assert!(fits, "a frame is far shorter than its payload");
        serial::encode(&payload).unwrap_or_default()
    }

    /// Decodes a payload; `None` if it is not such a frame.
    pub(super) fn decode(payload: &[u8]) -> Option<Frame> {
        let body = payload.strip_prefix(MAGIC)?;
        postcard::take_from_bytes(body).ok().map(|(frame, _)| frame)
    }
}
