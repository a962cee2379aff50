//! Heartbeats as Ethernet frames.
//!
//! ```text
//! group 6 | source 6 | EtherType 2 | body | padding
//! ```
//!
//! The `parts` module defines the body. A short frame is padded (IEEE 802.3: 60 bytes without the
//! check sequence).

use heapless::Vec;

use crate::limits;
use crate::parts::{self, PREAMBLE};
use crate::types::Mac;

/// EtherType of heartbeats: IEEE 802 local experimental 1.
pub const ETHERTYPE: u16 = 0x88b5;

/// Destination of heartbeats: a locally administered group address that contains "kodo".
pub const GROUP_MAC: Mac = Mac([0x03, 0x6b, 0x6f, 0x64, 0x6f, 0x00]);

/// Bytes of an Ethernet header.
pub const HEADER: usize = 14;

/// Shortest frame that may go on a wire, without its check sequence.
pub const SHORTEST: usize = 60;

/// Bytes of a frame with a payload of this length.
pub const fn wire_len(payload: usize) -> usize {
    let len = HEADER + PREAMBLE + payload;
    if len < SHORTEST { SHORTEST } else { len }
}

/// Builds a heartbeat frame. `None` when the payload is empty or longer than
/// [`limits::FRAME`].
pub fn heartbeat(source: Mac, payload: &[u8]) -> Option<Vec<u8, { limits::PACKET }>> {
    frame(source, &parts::encode(payload, 0, 1).filter(|_| !payload.is_empty())?)
}

/// Builds the frame around a body.
pub(crate) fn frame(source: Mac, body: &[u8]) -> Option<Vec<u8, { limits::PACKET }>> {
    let mut frame = Vec::new();
    frame.extend_from_slice(&GROUP_MAC.0).ok()?;
    frame.extend_from_slice(&source.0).ok()?;
    frame.extend_from_slice(&ETHERTYPE.to_be_bytes()).ok()?;
    frame.extend_from_slice(body).ok()?;
    pad(&mut frame);
    Some(frame)
}

/// Pads a short frame with zeros, so that no driver pads it with old memory.
pub(crate) fn pad(frame: &mut Vec<u8, { limits::PACKET }>) {
    if frame.len() < SHORTEST {
        frame.resize(SHORTEST, 0).expect("the shortest frame fits in the largest");
    }
}
