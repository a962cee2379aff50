//! The layout of DHCP messages (RFC 2131, section 2).
//!
//! Options stay bytes until one is needed. The `dhcproto` crate decodes all of them: it panics on
//! some malformed ones, and reorders relay agent information, which must be echoed unchanged.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Option codes (RFC 2132, RFC 3046, RFC 4578).
pub(super) mod option {
    pub(crate) const PAD: u8 = 0;
    pub(crate) const SUBNET_MASK: u8 = 1;
    pub(crate) const REQUESTED_ADDRESS: u8 = 50;
    pub(crate) const LEASE_TIME: u8 = 51;
    pub(crate) const MESSAGE_TYPE: u8 = 53;
    pub(crate) const SERVER_ID: u8 = 54;
    pub(crate) const VENDOR_CLASS: u8 = 60;
    pub(crate) const BOOT_FILE: u8 = 67;
    pub(crate) const RELAY_AGENT: u8 = 82;
    pub(crate) const ARCHITECTURE: u8 = 93;
    pub(crate) const MACHINE_ID: u8 = 97;
    pub(crate) const IPXE: u8 = 175;
    pub(crate) const END: u8 = 255;
}

/// Message types (RFC 2132, section 9.6).
pub(super) const DISCOVER: u8 = 1;
pub(super) const OFFER: u8 = 2;
pub(super) const REQUEST: u8 = 3;
pub(super) const ACK: u8 = 5;
pub(super) const NAK: u8 = 6;

/// Offsets of the fixed fields.
const HOPS: usize = 3;
const XID: usize = 4;
const SECS: usize = 8;
const FLAGS: usize = 10;
const CIADDR: usize = 12;
const YIADDR: usize = 16;
const SIADDR: usize = 20;
const GIADDR: usize = 24;
const CHADDR: usize = 28;
const SNAME: usize = 44;
const FILE: usize = 108;
const HEADER: usize = 236;

const BOOTREQUEST: u8 = 1;
const BOOTREPLY: u8 = 2;
const BROADCAST_FLAG: u8 = 0x80;
const COOKIE: [u8; 4] = [99, 130, 83, 99];
/// Relays and firmware may discard shorter messages (RFC 1542, section 2.1).
const SHORTEST: usize = 300;

/// A client's message.
#[derive(Debug)]
pub(super) struct Request<'a> {
    header: &'a [u8; HEADER],
    /// The client's hardware address, as `52:54:00:00:01:01`.
    pub(super) mac: String,
    options: BTreeMap<u8, Vec<u8>>,
}

/// The content of a reply.
#[derive(Debug)]
pub(super) struct Reply<'a> {
    pub(super) kind: u8,
    pub(super) server: Ipv4Addr,
    pub(super) leased: Option<Ipv4Addr>,
    /// Empty in a DHCPNAK.
    pub(super) file: &'a str,
    pub(super) options: Vec<(u8, Vec<u8>)>,
}

impl<'a> Request<'a> {
    /// Returns `None` for anything but a DHCP request. Options after a truncated one are ignored.
    pub(super) fn decode(bytes: &'a [u8]) -> Option<Request<'a>> {
        let (header, rest) = bytes.split_first_chunk::<HEADER>()?;
        let [BOOTREQUEST, _, length, ..] = *header else {
            return None;
        };
        let mac = header[CHADDR..SNAME].get(..length.into())?;
        let mac: Vec<String> = mac.iter().map(|byte| format!("{byte:02x}")).collect();
        let mut rest = rest.strip_prefix(&COOKIE)?;
        let mut options = BTreeMap::<u8, Vec<u8>>::new();
        loop {
            rest = match rest {
                [option::PAD, rest @ ..] => rest,
                [code, length, rest @ ..] if *code != option::END => {
                    let Some((value, rest)) = rest.split_at_checked((*length).into()) else {
                        break;
                    };
                    // A long option comes in parts (RFC 3396).
                    options.entry(*code).or_default().extend(value);
                    rest
                }
                _ => break,
            };
        }
        Some(Request { header, mac: mac.join(":"), options })
    }

    pub(super) fn option(&self, code: u8) -> Option<&[u8]> {
        self.options.get(&code).map(Vec::as_slice)
    }

    /// An option whose value is one address.
    pub(super) fn address(&self, code: u8) -> Option<Ipv4Addr> {
        <[u8; 4]>::try_from(self.option(code)?).ok().map(Ipv4Addr::from)
    }

    pub(super) fn kind(&self) -> Option<u8> {
        self.option(option::MESSAGE_TYPE)?.first().copied()
    }

    /// The transaction ID, which a retransmission repeats.
    pub(super) fn xid(&self) -> u32 {
        self.field(XID)
    }

    /// The address that the client has already.
    pub(super) fn client(&self) -> Option<Ipv4Addr> {
        Some(self.field(CIADDR)).filter(|bits| *bits != 0).map(Ipv4Addr::from)
    }

    /// The address of the relay agent on the client's network.
    pub(super) fn relay(&self) -> Option<Ipv4Addr> {
        Some(self.field(GIADDR)).filter(|bits| *bits != 0).map(Ipv4Addr::from)
    }

    /// The 32-bit field of the header at this offset.
    fn field(&self, at: usize) -> u32 {
        u32::from_be_bytes(std::array::from_fn(|n| self.header[at + n]))
    }

    /// Encodes the reply to this request (RFC 2131, table 3).
    pub(super) fn reply(&self, reply: &Reply<'_>) -> Vec<u8> {
        let mut bytes = self.header.to_vec();
        bytes[0] = BOOTREPLY;
        bytes[HOPS] = 0;
        bytes[SECS..FLAGS].fill(0);
        bytes[YIADDR..GIADDR].fill(0);
        bytes[SNAME..].fill(0);
        if reply.kind != ACK {
            bytes[CIADDR..YIADDR].fill(0);
        }
        if let Some(leased) = reply.leased {
            bytes[YIADDR..SIADDR].copy_from_slice(&leased.octets());
        }
        if reply.kind == NAK {
            bytes[FLAGS] |= BROADCAST_FLAG;
        } else {
            bytes[SIADDR..GIADDR].copy_from_slice(&reply.server.octets());
            bytes[FILE..][..reply.file.len()].copy_from_slice(reply.file.as_bytes());
        }
        bytes.extend(COOKIE);
        let mut put = |code: u8, value: &[u8]| {
            for part in value.chunks(u8::MAX.into()) {
                bytes.extend([code, u8::try_from(part.len()).unwrap_or(u8::MAX)]);
                bytes.extend(part);
            }
        };
        put(option::MESSAGE_TYPE, &[reply.kind]);
        put(option::SERVER_ID, &reply.server.octets());
        reply.options.iter().for_each(|(code, value)| put(*code, value));
        if reply.kind != NAK {
            // Some boot ROMs read this name up to a NUL, whatever its length.
            put(option::BOOT_FILE, &[reply.file.as_bytes(), &[0]].concat());
        }
        // RFC 4578, section 2.3; RFC 3046, section 2.2, which wants its option last.
        for code in [option::MACHINE_ID, option::RELAY_AGENT] {
            put(code, self.option(code).unwrap_or_default());
        }
        bytes.push(option::END);
        bytes.resize(bytes.len().max(SHORTEST), option::PAD);
        bytes
    }
}
