//! The body of a heartbeat frame or datagram: a whole heartbeat, or one of its parts.
//!
//! ```text
//! whole   0x6b | 1 | length 2 | payload | padding
//! part    0x6b | 2 | length 2 | id 4 | position | count | data | padding
//! ```
//!
//! Numbers are big-endian. The length is that of the payload or data. All parts but the last have
//! [`limits::PART`] bytes of data. The id is the end of the heartbeat, which is its authentication
//! code, so nobody can prepare a false part for it. There is no checksum: the engine authenticates
//! the joined heartbeat.

use heapless::Vec;

use crate::limits;
use crate::types::Port;

/// Marks our frames, because others may use the experimental EtherType too.
const MAGIC: u8 = 0x6b;
const WHOLE: u8 = 1;
const PART: u8 = 2;
/// Bytes before a whole heartbeat.
pub(crate) const PREAMBLE: usize = 4;
/// Bytes before the data of a part.
pub(crate) const PART_PREAMBLE: usize = PREAMBLE + 6;
const MOST_PARTS: usize = limits::HEARTBEAT.div_ceil(limits::PART);

/// An encoded body.
pub(crate) type Bytes = Vec<u8, { PREAMBLE + limits::FRAME }>;

/// A decoded body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Body<'a> {
    Whole(&'a [u8]),
    Part(Part<'a>),
}

/// A part of a heartbeat that is too long for one frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part<'a> {
    id: [u8; 4],
    position: u8,
    count: u8,
    data: &'a [u8],
}

/// The number of bodies for a heartbeat, on a path that carries `whole` bytes in one.
pub(crate) fn count(payload: &[u8], whole: usize) -> usize {
    if payload.len() <= whole { 1 } else { payload.len().div_ceil(limits::PART) }
}

/// Encodes the body at `position` of `count`.
pub(crate) fn encode(payload: &[u8], position: usize, count: usize) -> Option<Bytes> {
    let (version, data) = match count {
        1 => (WHOLE, payload),
        _ => (PART, payload.chunks(limits::PART).nth(position)?),
    };
    let mut bytes = Bytes::from_slice(&[MAGIC, version]).ok()?;
    bytes.extend_from_slice(&u16::try_from(data.len()).ok()?.to_be_bytes()).ok()?;
    if version == PART {
        bytes.extend_from_slice(payload.last_chunk::<4>()?).ok()?;
        bytes.extend_from_slice(&[position.try_into().ok()?, count.try_into().ok()?]).ok()?;
    }
    bytes.extend_from_slice(data).ok()?;
    Some(bytes)
}

/// Decodes a body. `None` when it is not our framing, or a number is invalid.
pub(crate) fn decode(body: &[u8]) -> Option<Body<'_>> {
    let (&[magic, version, high, low], rest) = body.split_first_chunk()?;
    let len = usize::from(u16::from_be_bytes([high, low]));
    match (magic, version, len) {
        (MAGIC, WHOLE, 1..=limits::FRAME) => rest.get(..len).map(Body::Whole),
        (MAGIC, PART, 1..=limits::PART) => {
            let (&[a, b, c, d, position, count], rest) = rest.split_first_chunk()?;
            let valid = position < count
                && (2..=MOST_PARTS).contains(&usize::from(count))
                && (len == limits::PART || position == count - 1)
                && usize::from(position) * limits::PART + len <= limits::HEARTBEAT;
            let data = rest.get(..len).filter(|_| valid)?;
            Some(Body::Part(Part { id: [a, b, c, d], position, count, data }))
        }
        _ => None,
    }
}

/// Heartbeats of which some parts have arrived.
#[derive(Debug, Default)]
pub(crate) struct Reassembler {
    slots: Vec<Slot, { limits::JOINING }>,
    /// The slot that is taken next if all are in use: parts get lost.
    victim: usize,
}

/// Identifies the heartbeat that a part belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct HeartbeatKey {
    port: Port,
    id: [u8; 4],
    count: u8,
}

#[derive(Debug)]
struct Slot {
    key: HeartbeatKey,
    /// Positions that have not arrived, one bit each. Zero if the slot is free.
    missing: u8,
    len: usize,
    bytes: [u8; limits::HEARTBEAT],
}

impl Reassembler {
    /// Takes a part, in any order. Returns the heartbeat that it completes.
    pub(crate) fn join(&mut self, port: Port, part: Part<'_>) -> Option<&[u8]> {
        let key = HeartbeatKey { port, id: part.id, count: part.count };
        let known = self.slots.iter().position(|slot| slot.key == key && slot.missing != 0);
        let at = known.unwrap_or_else(|| self.allocate_slot(key));
        let slot = &mut self.slots[at];
        let start = usize::from(part.position) * limits::PART;
        let end = start + part.data.len();
        slot.bytes[start..end].copy_from_slice(part.data);
        slot.len = slot.len.max(end);
        slot.missing &= !(1 << part.position);
        (slot.missing == 0).then(|| &slot.bytes[..slot.len])
    }

    /// Prepares a slot for a heartbeat: a free one, a new one, or else one that is in use.
    fn allocate_slot(&mut self, key: HeartbeatKey) -> usize {
        let at = match self.slots.iter().position(|slot| slot.missing == 0) {
            Some(free) => free,
            None if !self.slots.is_full() => {
                let slot = Slot { key, missing: 0, len: 0, bytes: [0; limits::HEARTBEAT] };
                assert!(self.slots.push(slot).is_ok(), "it is not full");
                self.slots.len() - 1
            }
            None => {
                self.victim = (self.victim + 1) % limits::JOINING;
                self.victim
            }
        };
        let slot = &mut self.slots[at];
        slot.key = key;
        slot.missing = (1 << key.count) - 1;
        slot.len = 0;
        at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heartbeat(sender: u8, len: usize) -> std::vec::Vec<u8> {
        (0..=u8::MAX).cycle().skip(sender.into()).take(len).collect()
    }

    fn join(
        reassembler: &mut Reassembler,
        payload: &[u8],
        position: usize,
    ) -> Option<std::vec::Vec<u8>> {
        let bytes = encode(payload, position, count(payload, limits::FRAME)).unwrap();
        let Some(Body::Part(part)) = decode(&bytes) else { panic!("not a part") };
        reassembler.join(Port(0), part).map(<[u8]>::to_vec)
    }

    #[test]
    fn interleaved_and_reordered_parts_of_all_peers_are_joined() {
        let mut reassembler = Reassembler::default();
        let all = || (0..31).map(|sender| heartbeat(sender, limits::HEARTBEAT));
        for position in [2, 0] {
            assert!(all().all(|payload| join(&mut reassembler, &payload, position).is_none()));
        }
        assert!(all().all(|payload| join(&mut reassembler, &payload, 1) == Some(payload)));
    }

    #[test]
    fn lost_parts_do_not_block_later_heartbeats() {
        let mut reassembler = Reassembler::default();
        for sender in 0..100 {
            assert_eq!(join(&mut reassembler, &heartbeat(sender, 1300), 0), None);
        }
        let payload = heartbeat(200, 1300);
        assert_eq!(join(&mut reassembler, &payload, 0), None);
        assert_eq!(join(&mut reassembler, &payload, 1), Some(payload));
    }

    #[test]
    fn parts_with_impossible_numbers_are_rejected() {
        let good = encode(&heartbeat(0, 1300), 1, 2).unwrap();
        for (position, count) in [(2, 2), (0, 2), (0, 1), (3, 4), (0, 0)] {
            let mut bad = good.clone();
            bad[8] = position;
            bad[9] = count;
            assert_eq!(decode(&bad), None, "{position} of {count}");
        }
    }
}
