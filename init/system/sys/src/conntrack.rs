//! The kernel's tracked connections (`linux/netfilter/nfnetlink_conntrack.h`).
//!
//! An entry has the fields that conntrackd replicates, except those of helpers, zones, labels and
//! the SYN proxy, which no rule of kodo uses, and the states of SCTP and DCCP.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use rustix::net::netlink::NETFILTER;
use serde::{Deserialize, Serialize};

use crate::netlink::{CREATE, Events, Messages, Request, RouteSocket, attribute, find};
use crate::nftables::{nested, number};
use crate::{Result, errno};

const NEW: u16 = 0x100;
const GET: u16 = 0x101;
const DELETE: u16 = 0x102;
// `enum ctattr_type`.
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const STATUS: u16 = 3;
const PROTOCOL_INFO: u16 = 4;
const NAT_SOURCE: u16 = 6;
const TIMEOUT: u16 = 7;
const MARK: u16 = 8;
const NAT_DESTINATION: u16 = 13;
const MARK_MASK: u16 = 21;
/// `IPS_SEEN_REPLY`, `IPS_ASSURED` and `IPS_CONFIRMED`.
const SEEN_REPLY: u32 = 0b10;
const ASSURED: u32 = 0b100;
const CONFIRMED: u32 = 0b1000;
/// `IPS_FIXED_TIMEOUT`: packets do not change the timeout.
const FIXED_TIMEOUT: u32 = 0x400;
const GRE: u8 = 47;
/// The kernel gives an entry of GRE that it did not make itself a timeout of 0 at its first packet.
/// So a replicated entry gets this fixed timeout, in seconds. Afterwards, the next packet that the
/// rules admit makes a new entry.
const GRE_TIMEOUT: u32 = 86_400;
/// The IP protocol number of TCP.
pub const TCP: u8 = 6;
/// The IP protocol number of UDP.
pub const UDP: u8 = 17;
// `enum tcp_conntrack`.
const ESTABLISHED: u8 = 3;
const TIME_WAIT: u8 = 7;
const CLOSE: u8 = 8;
// `enum ctattr_protoinfo_tcp`.
const TCP_STATE: u16 = 1;
const TCP_SCALES: [u16; 2] = [2, 3];
const TCP_FLAGS: [u16; 2] = [4, 5];
/// `IP_CT_TCP_FLAG_WINDOW_SCALE`, and `IP_CT_TCP_FLAG_BE_LIBERAL`, because the sequence numbers are
/// unknown.
const SCALED_AND_LIBERAL: u8 = 1 | 8;
/// The largest window scale (RFC 7323, 2.3). With too small a one, a burst would lie outside the
/// window, and the entry would keep the short timeout for unacknowledged data for good.
const LARGEST_SCALE: u8 = 14;
/// Marks the entries of [`ConntrackSocket::add_spacers`].
const SPACER: u32 = 1 << 31;

/// How ICMP or ICMPv6 appears in a tuple.
struct Icmp {
    /// The attribute of the identifier. Those of type and code follow it.
    id: u16,
    /// The types of an echo request and its reply.
    echo: [u8; 2],
}

impl Icmp {
    /// Returns the layout for an IP protocol number, or `None` if it is neither ICMP nor ICMPv6.
    fn of(protocol: u8) -> Option<Icmp> {
        match protocol {
            1 => Some(Icmp { id: 4, echo: [8, 0] }),
            58 => Some(Icmp { id: 7, echo: [128, 129] }),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Original,
    Reply,
}

/// One direction of a connection. The identifier of a ping is the port of its client. Protocols
/// without ports have port 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tuple {
    /// The packets' source.
    pub from: SocketAddr,
    /// Their destination.
    pub to: SocketAddr,
    /// Their IP protocol.
    pub protocol: u8,
}

/// The state of a connection.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// The answers, as they arrive. It shows the translation.
    pub reply: Tuple,
    progress: u32,
    tcp: u8,
    /// Seconds until it expires.
    pub timeout: u32,
    /// Its mark.
    pub mark: u32,
    /// TCP's window scales of both directions, if they are known.
    #[serde(skip)]
    pub scales: Option<[u8; 2]>,
}

impl Entry {
    /// Whether this is a TCP connection that has completed its handshake. It may be closing by now.
    #[must_use]
    pub fn is_open_tcp(&self) -> bool {
        self.reply.protocol == TCP && self.progress & ASSURED != 0
    }

    /// The name of the connection's state, as the API shows it.
    #[must_use]
    pub fn state(&self) -> &'static str {
        match self.tcp {
            _ if self.progress & SEEN_REPLY == 0 => "unanswered",
            _ if self.reply.protocol != TCP => "answered",
            ESTABLISHED => "established",
            ..ESTABLISHED => "opening",
            _ => "closing",
        }
    }

    /// Whether the TCP state is `ESTABLISHED`. Also true for other protocols, which have no such
    /// state.
    #[must_use]
    pub fn is_established(&self) -> bool {
        self.tcp == ESTABLISHED
    }
}

/// A connection as its client began it, and its state unless it has ended.
pub type Change = (Tuple, Option<Entry>);

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(ipv4) => ipv4.octets().into(),
        IpAddr::V6(ipv6) => ipv6.octets().into(),
    }
}

/// Finds the attribute of this kind, and reads it as a big-endian number.
fn find_be_u32(attributes: &[u8], kind: u16) -> Option<u32> {
    crate::netlink::number(attributes, kind).map(u32::from_be)
}

impl Tuple {
    /// Parses the attributes of a tuple. Returns `None` if they are incomplete, or describe ICMP
    /// other than ping.
    fn read(attributes: &[u8], direction: Direction) -> Option<Tuple> {
        // The numbers are those of `enum ctattr_tuple`, `ctattr_ip` and `ctattr_l4proto`.
        let addresses = find(attributes, 1)?;
        let header = find(attributes, 2)?;
        let protocol = *find(header, 1)?.first()?;
        let port = |kind| Some(u16::from_be_bytes(*find(header, kind)?.first_chunk()?));
        let ports = match (Icmp::of(protocol), direction) {
            (Some(icmp), _) if find(header, icmp.id + 1)? != [icmp.echo[direction as usize]] => {
                return None;
            }
            (Some(icmp), Direction::Original) => [port(icmp.id)?, 0],
            (Some(icmp), Direction::Reply) => [0, port(icmp.id)?],
            (None, _) => [2, 3].map(|kind| port(kind).unwrap_or(0)),
        };
        let address = |side: u16| match find(addresses, 1 + side) {
            Some(ipv4) => Some(IpAddr::from(*ipv4.first_chunk::<4>()?)),
            None => Some(IpAddr::from(*find(addresses, 3 + side)?.first_chunk::<16>()?)),
        };
        Some(Tuple {
            from: (address(0)?, ports[0]).into(),
            to: (address(1)?, ports[1]).into(),
            protocol,
        })
    }

    /// Swaps source and destination, which gives the reply's tuple if there is no NAT.
    fn reversed(self) -> Tuple {
        Tuple { from: self.to, to: self.from, ..self }
    }

    /// Encodes the tuple as a nested attribute of type `kind`. `direction` matters only for ping,
    /// where it selects the echo request or the reply.
    fn encoded(self, kind: u16, direction: Direction) -> Vec<u8> {
        // The numbers are those of `enum ctattr_tuple`, `ctattr_ip` and `ctattr_l4proto`.
        let first = if self.from.is_ipv4() { 1 } else { 3 };
        let addresses = [
            attribute(first, &octets(self.from.ip())),
            attribute(first + 1, &octets(self.to.ip())),
        ];
        let ports = [self.from, self.to].map(|end| end.port().to_be_bytes());
        let mut header = vec![attribute(1, &[self.protocol])];
        match Icmp::of(self.protocol) {
            Some(Icmp { id, echo }) => header.extend([
                attribute(id, &ports[direction as usize]),
                attribute(id + 1, &[echo[direction as usize]]),
                attribute(id + 2, &[0]),
            ]),
            None => header.extend([attribute(2, &ports[0]), attribute(3, &ports[1])]),
        }
        nested(kind, &[nested(1, &addresses), nested(2, &header)])
    }

    /// Builds a request of type `kind`, with `more` attributes after this tuple. The kernel applies
    /// it to the entry that has this tuple in either direction.
    fn request(self, kind: u16, direction: Direction, more: &[Vec<u8>]) -> Request {
        // `struct nfgenmsg`, with `AF_INET` or `AF_INET6`.
        let header = vec![if self.from.is_ipv4() { 2 } else { 10 }, 0, 0, 0];
        Request {
            kind,
            flags: 0,
            payload: [header, self.encoded(ORIGINAL, direction), more.concat()].concat(),
        }
    }
}

/// Parses a message of type `kind` about a connection. A deleted or closed connection has no
/// [`Entry`]. Returns `None` if its mark lacks one of `bits`, if it is a spacer, or if it cannot be
/// parsed.
fn parse_change(kind: u16, payload: &[u8], bits: u32) -> Option<Change> {
    let all = payload.get(crate::netlink::NETFILTER_HEADER..)?;
    let mark = find_be_u32(all, MARK).unwrap_or(0);
    if mark & (bits | SPACER) != bits {
        return None;
    }
    let tcp_attribute = |kind| find(find(find(all, PROTOCOL_INFO)?, 1)?, kind)?.first().copied();
    let tcp = tcp_attribute(TCP_STATE).unwrap_or(ESTABLISHED);
    let entry = || {
        Some(Entry {
            reply: Tuple::read(find(all, REPLY)?, Direction::Reply)?,
            progress: find_be_u32(all, STATUS)? & (SEEN_REPLY | ASSURED),
            tcp,
            timeout: find_be_u32(all, TIMEOUT)?,
            mark,
            scales: tcp_attribute(TCP_SCALES[0]).zip(tcp_attribute(TCP_SCALES[1])).map(Into::into),
        })
    };
    Some((
        Tuple::read(find(all, ORIGINAL)?, Direction::Original)?,
        if kind == DELETE || matches!(tcp, TIME_WAIT | CLOSE) { None } else { Some(entry()?) },
    ))
}

/// Builds the request that adds a connection to the table.
///
/// The request has the untranslated reply tuple and separate NAT attributes, because the kernel
/// sets up NAT only if it changes the reply tuple itself.
fn create_request(original: Tuple, entry: Entry) -> Request {
    let untranslated = original.reversed();
    let (fixed, timeout) =
        if original.protocol == GRE { (FIXED_TIMEOUT, GRE_TIMEOUT) } else { (0, entry.timeout) };
    let mut all = vec![
        untranslated.encoded(REPLY, Direction::Reply),
        number(STATUS, entry.progress | CONFIRMED | fixed),
        number(TIMEOUT, timeout),
        number(MARK, entry.mark),
    ];
    for (kind, old, new) in [
        (NAT_SOURCE, untranslated.to, entry.reply.to),
        (NAT_DESTINATION, untranslated.from, entry.reply.from),
    ] {
        // `CTA_NAT_V4_MINIP` or `CTA_NAT_V6_MINIP`; `CTA_NAT_PROTO` with `CTA_PROTONAT_PORT_MIN`.
        let mut range = vec![attribute(if new.is_ipv4() { 1 } else { 4 }, &octets(new.ip()))];
        if old.port() != 0 || new.port() != 0 {
            range.push(nested(3, &[attribute(1, &new.port().to_be_bytes())]));
        }
        if old != new {
            all.push(nested(kind, &range));
        }
    }
    if original.protocol == TCP {
        let mut state = vec![attribute(TCP_STATE, &[entry.tcp])];
        for (side, scale) in entry.scales.unwrap_or([LARGEST_SCALE; 2]).into_iter().enumerate() {
            state.push(attribute(TCP_SCALES[side], &[scale]));
            // A value and its mask.
            state.push(attribute(TCP_FLAGS[side], &[SCALED_AND_LIBERAL; 2]));
        }
        all.push(nested(PROTOCOL_INFO, &[nested(1, &state)]));
    }
    Request { flags: CREATE, ..original.request(NEW, Direction::Original, &all) }
}

/// Builds the payload of a request for all entries whose mark, ANDed with `mask`, equals `mark`.
fn mark_filter(mark: u32, mask: u32) -> Vec<u8> {
    [vec![0; 4], number(MARK, mark), number(MARK_MASK, mask)].concat()
}

/// A socket for requests. It needs `CAP_NET_ADMIN`.
#[derive(Debug)]
pub struct ConntrackSocket(RouteSocket);

impl ConntrackSocket {
    /// Opens the socket. An answer of the kernel that takes longer than `timeout` is an error.
    pub fn open(timeout: Duration) -> Result<ConntrackSocket> {
        RouteSocket::of(Some(NETFILTER), timeout)
            .map(|socket| ConntrackSocket(socket.with_small_parts()))
    }

    /// Calls `each` for every connection whose mark has all of `bits` set.
    pub fn dump(&mut self, bits: u32, mut each: impl FnMut(Change)) -> Result<()> {
        self.0.dump(GET, &mark_filter(bits, bits), |message| {
            parse_change(NEW, message, bits).into_iter().for_each(&mut each);
        })
    }

    /// Calls `each` for every entry of the table, and stops at its first error. The argument is
    /// `None` for a closed connection, a spacer, or an entry that cannot be parsed.
    pub fn list(
        mut self,
        mut each: impl FnMut(Option<(Tuple, Entry)>) -> Result<()>,
    ) -> Result<()> {
        self.0.try_dump(GET, &[0; 4], |message| {
            each(parse_change(NEW, message, 0).and_then(|(tuple, entry)| Some((tuple, entry?))))
        })
    }

    /// Writes changes to the kernel: deletes each connection, and creates it again if the change
    /// has an [`Entry`]. Entries are not updated in place, because the kernel cannot change their
    /// NAT.
    pub fn apply(&mut self, changes: &[Change]) -> Result<()> {
        let mut requests = Vec::new();
        for (original, entry) in changes {
            requests.push(original.request(DELETE, Direction::Original, &[]));
            if let Some(entry) = entry {
                requests.push(entry.reply.request(DELETE, Direction::Reply, &[]));
                requests.push(create_request(*original, *entry));
            }
        }
        self.0.request_all(&requests, &[libc::ENOENT])
    }

    /// Sets the timeouts of these entries, and adds those that the kernel lacks or has with another
    /// NAT. Returns how many were added.
    pub fn renew(&mut self, entries: &[(Tuple, Entry)]) -> Result<usize> {
        let update = |(_, entry): &(Tuple, Entry)| {
            entry.reply.request(NEW, Direction::Reply, &[number(TIMEOUT, entry.timeout)])
        };
        let mut missing = Vec::new();
        self.0.request_each(
            &entries.iter().map(update).collect::<Vec<_>>(),
            |position, errno| {
                let (original, entry) = entries[position];
                if errno == libc::ENOENT {
                    missing.push((original, Some(entry)));
                }
                // `EPERM` means that the entry has a fixed timeout.
                [libc::ENOENT, libc::EPERM].contains(&errno)
            },
        )?;
        self.apply(&missing).map(|()| missing.len())
    }

    /// Adds or renews entries that no packet matches, that no flush removes, and that are never
    /// listed.
    ///
    /// The kernel cannot be preempted while it fills one part of a dump (`ctnetlink_dump_table`).
    /// If few entries match, that is a walk of the whole table, which takes longer than a deadtime
    /// on a large machine. Spacers match every dump, so a part ends after about 20 of them.
    pub fn add_spacers(&mut self, count: u16, lifetime: Duration) -> Result<()> {
        const NOWHERE: [u8; 4] = [127, 255, 255, 254];
        let timeout = lifetime.as_secs().try_into().unwrap_or(u32::MAX);
        let spacer = |port| {
            let tuple =
                Tuple { from: (NOWHERE, port).into(), to: (NOWHERE, 0).into(), protocol: UDP };
            let reply = tuple.reversed();
            let progress = SEEN_REPLY | ASSURED;
            (tuple, Entry { reply, progress, tcp: 0, timeout, mark: u32::MAX, scales: None })
        };
        self.renew(&(1..=count).map(spacer).collect::<Vec<_>>()).map(drop)
    }

    /// Removes the connections whose mark, ANDed with `mask`, equals `mark`.
    pub fn flush(&mut self, mark: u32, mask: u32) -> Result<()> {
        self.0.request(DELETE, 0, &mark_filter(mark, mask))
    }
}

/// The changes of the table.
#[derive(Debug)]
pub struct ConntrackEvents(Events);

impl ConntrackEvents {
    /// Subscribes to new, updated and deleted connections, with a queue of `buffer` bytes.
    pub fn follow(buffer: usize) -> Result<ConntrackEvents> {
        // The groups `NFNLGRP_CONNTRACK_NEW`, `_UPDATE` and `_DESTROY`.
        Events::subscribe(NETFILTER, 0b111, buffer).map(ConntrackEvents)
    }

    /// Returns the next change of a connection whose mark has all of `bits` set, or `None` if the
    /// queue is empty. Sets `lost` if the queue has overflowed.
    pub fn next(&self, bits: u32, lost: &mut bool) -> Result<Option<Change>> {
        let mut buffer = [0; 1024];
        loop {
            match self.0.receive(&mut buffer).map(|length| {
                Messages::new(&buffer[..length])
                    .find_map(|message| parse_change(message.kind, message.payload, bits))
            }) {
                Ok(None) => {}
                Err(error) if errno(&error) == libc::ENOBUFS => *lost = true,
                Err(error) if errno(&error) == libc::EAGAIN => return Ok(None),
                other => return other,
            }
        }
    }
}
