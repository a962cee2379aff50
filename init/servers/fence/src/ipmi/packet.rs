//! The layouts of packets and messages (IPMI 2.0, 13.6 and 13.8).
//!
//! Every decoder accepts any bytes, and returns `None` for those that are not for this session.

use super::suite::{BLOCK, SessionKeys, constant_time_eq, random};
use crate::Error;

/// Version, reserved byte, "no acknowledgement", and the class of IPMI messages.
const RMCP: [u8; 4] = [0x06, 0x00, 0xff, 0x07];
/// The format of the session header after it: RMCP+.
const RMCP_PLUS: u8 = 0x06;
/// The kind of a payload that is an IPMI message, signed and encrypted.
const SEALED: u8 = 0xc0;
/// The last byte before the code that signs a packet.
const NEXT_HEADER: u8 = 0x07;

/// The addresses of the controller and of this program in messages.
const CONTROLLER: u8 = 0x20;
const CONSOLE: u8 = 0x81;
/// Numbers of requests begin anew after so many.
pub(super) const REQUESTS: u8 = 64;

/// Encodes the RMCP and session headers for a payload of `length` bytes.
fn header(kind: u8, session: u32, sequence: u32, length: usize) -> Vec<u8> {
    let length = u16::try_from(length).unwrap_or_else(|_| unreachable!("requests are short"));
    let mut packet = RMCP.to_vec();
    packet.extend([RMCP_PLUS, kind]);
    packet.extend(session.to_le_bytes());
    packet.extend(sequence.to_le_bytes());
    packet.extend(length.to_le_bytes());
    packet
}

/// A packet of the login, which has no session yet.
pub(super) fn plain(kind: u8, payload: &[u8]) -> Vec<u8> {
    let mut packet = header(kind, 0, 0, payload.len());
    packet.extend(payload);
    packet
}

/// A packet that was split into its parts.
struct Packet<'p> {
    kind: u8,
    session: u32,
    sequence: u32,
    payload: &'p [u8],
    /// What follows the payload.
    trailer: &'p [u8],
}

/// Splits an RMCP+ packet into its header fields, payload and trailer.
fn split(packet: &[u8]) -> Option<Packet<'_>> {
    let [6, _, _, 7, RMCP_PLUS, kind, rest @ ..] = packet else {
        return None;
    };
    let (session, rest) = rest.split_first_chunk()?;
    let (sequence, rest) = rest.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (payload, trailer) = rest.split_at_checked(u16::from_le_bytes(*length).into())?;
    let [session, sequence] = [session, sequence].map(|number| u32::from_le_bytes(*number));
    Some(Packet { kind: *kind, session, sequence, payload, trailer })
}

/// The payload of a packet of the login.
pub(super) fn open_plain(kind: u8, packet: &[u8]) -> Option<&[u8]> {
    split(packet).filter(|packet| packet.kind == kind).map(|packet| packet.payload)
}

/// A message of a session, signed and encrypted.
pub(super) fn sealed(
    keys: &SessionKeys,
    session: u32,
    sequence: u32,
    message: &[u8],
) -> Result<Vec<u8>, Error> {
    let iv = random::<BLOCK>()?;
    // The padding is 1, 2, 3 and so on, and then its length.
    let mut plain = message.to_vec();
    let missing = (BLOCK - (plain.len() + 1) % BLOCK) % BLOCK;
    plain.extend((1..=u8::MAX).take(missing));
    plain.extend(u8::try_from(missing));
    let encrypted = keys.encrypt(&iv, &plain);
    let mut packet = header(SEALED, session, sequence, BLOCK + encrypted.len());
    packet.extend(iv);
    packet.extend(encrypted);
    // The signed part has a multiple of four bytes, which the two last ones complete.
    let missing = (4 - (packet.len() - RMCP.len() + 2) % 4) % 4;
    packet.extend([0xff; 4].iter().take(missing));
    packet.extend(u8::try_from(missing));
    packet.push(NEXT_HEADER);
    packet.extend(keys.mac(&packet[RMCP.len()..]));
    Ok(packet)
}

/// The number and the message of a packet that belongs to this session and is signed.
pub(super) fn open_sealed(
    keys: &SessionKeys,
    session: u32,
    bytes: &[u8],
) -> Option<(u32, Vec<u8>)> {
    let packet = split(bytes)?;
    let (signed, code) =
        bytes.split_at_checked(bytes.len().checked_sub(keys.suite.mac_length())?)?;
    let is_ours = packet.kind == SEALED
        && packet.session == session
        && packet.trailer.len() >= code.len()
        && constant_time_eq(&keys.mac(signed.get(RMCP.len()..)?), code);
    if !is_ours {
        return None;
    }
    let (iv, encrypted) = packet.payload.split_first_chunk()?;
    let mut plain = keys.decrypt(iv, encrypted)?;
    let padding = plain.pop()?;
    plain.truncate(plain.len().checked_sub(padding.into())?);
    Some((packet.sequence, plain))
}

/// A command and its place in the session, which its answer repeats.
#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    /// The network function of the request. That of the answer is one higher.
    pub(super) function: u8,
    pub(super) command: u8,
    /// Below [`REQUESTS`].
    pub(super) request: u8,
}

impl Message {
    /// Encodes this command with its `data` and both checksums.
    pub(super) fn request(self, data: &[u8]) -> Vec<u8> {
        let Message { function, command, request } = self;
        let mut message = vec![CONTROLLER, function << 2];
        message.push(checksum(&message));
        let body = [&[CONSOLE, request << 2, command][..], data].concat();
        message.extend(&body);
        message.push(checksum(&body));
        message
    }

    /// The completion code and the data of the answer to this command. The checksums are not
    /// verified: the packet's signature covers the message, and some BMCs compute them wrongly.
    pub(super) fn answer(self, message: &[u8]) -> Option<Vec<u8>> {
        let (head, body) = message.split_first_chunk::<3>()?;
        let [_, function, _] = *head;
        // The lowest bits are the unit at either end, which may differ.
        let [_, request, command, data @ .., _] = body else {
            return None;
        };
        let is_ours = function >> 2 == self.function + 1
            && request >> 2 == self.request
            && *command == self.command;
        is_ours.then(|| data.to_vec())
    }
}

/// The byte that makes the sum of all bytes 0.
fn checksum(bytes: &[u8]) -> u8 {
    bytes.iter().fold(0, |sum: u8, byte| sum.wrapping_sub(*byte))
}
