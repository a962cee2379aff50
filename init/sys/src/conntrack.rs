//! The kernel's tracked connections (`linux/netfilter/nfnetlink_conntrack.h`): TCP and UDP only.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use rustix::net::netlink::NETFILTER;
use serde::{Deserialize, Serialize};

use crate::netlink::{CREATE, Events, Messages, Request, Route, attribute, find};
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
/// `IPS_SEEN_REPLY` and `IPS_ASSURED`; `IPS_CONFIRMED`.
const PROGRESS: u32 = 0b110;
const CONFIRMED: u32 = 0b1000;
const TCP: u8 = 6;
// `enum tcp_conntrack`.
const ESTABLISHED: u8 = 3;
const TIME_WAIT: u8 = 7;
const CLOSE: u8 = 8;

/// One direction of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tuple {
    from: SocketAddr,
    to: SocketAddr,
    protocol: u8,
}

/// The state of a connection.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Entry {
    reply: Tuple,
    progress: u32,
    tcp: u8,
    /// Seconds until it expires.
    pub timeout: u32,
    /// Its mark.
    pub mark: u32,
}

/// A connection as its client began it, and its state unless it has ended.
pub type Change = (Tuple, Option<Entry>);

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(it) => it.octets().into(),
        IpAddr::V6(it) => it.octets().into(),
    }
}

fn word(attributes: &[u8], kind: u16) -> Option<u32> {
    crate::netlink::number(attributes, kind).map(u32::from_be)
}

impl Tuple {
    fn read(attributes: &[u8]) -> Option<Tuple> {
        let (addresses, ports) = (find(attributes, 1)?, find(attributes, 2)?);
        let end = |side: u16| {
            let address = match find(addresses, 1 + side) {
                Some(it) => IpAddr::from(*it.first_chunk::<4>()?),
                None => (*find(addresses, 3 + side)?.first_chunk::<16>()?).into(),
            };
            Some(SocketAddr::new(
                address,
                u16::from_be_bytes(*find(ports, 2 + side)?.first_chunk()?),
            ))
        };
        Some(Tuple { from: end(0)?, to: end(1)?, protocol: *find(ports, 1)?.first()? })
    }

    fn encoded(self, kind: u16) -> Vec<u8> {
        let first = if self.from.is_ipv4() { 1 } else { 3 };
        let addresses = [
            attribute(first, &octets(self.from.ip())),
            attribute(first + 1, &octets(self.to.ip())),
        ];
        let ports = [
            attribute(1, &[self.protocol]),
            attribute(2, &self.from.port().to_be_bytes()),
            attribute(3, &self.to.port().to_be_bytes()),
        ];
        nested(kind, &[nested(1, &addresses), nested(2, &ports)])
    }

    fn request(self, kind: u16, more: &[Vec<u8>]) -> Request {
        let header = vec![if self.from.is_ipv4() { 2 } else { 10 }, 0, 0, 0];
        Request {
            kind,
            flags: if kind == NEW { CREATE } else { 0 },
            payload: [header, self.encoded(ORIGINAL), more.concat()].concat(),
        }
    }
}

/// The connection in a message, if its mark has these bits.
fn read(kind: u16, payload: &[u8], bits: u32) -> Option<Change> {
    let all = payload.get(4..)?;
    let mark = word(all, MARK).filter(|it| it & bits == bits)?;
    let tcp = find(all, PROTOCOL_INFO)
        .and_then(|it| find(find(it, 1)?, 1)?.first().copied())
        .unwrap_or(ESTABLISHED);
    let entry = || {
        Some(Entry {
            reply: Tuple::read(find(all, REPLY)?)?,
            progress: word(all, STATUS)? & PROGRESS,
            tcp,
            timeout: word(all, TIMEOUT)?,
            mark,
        })
    };
    Some((
        Tuple::read(find(all, ORIGINAL)?)?,
        if kind == DELETE || matches!(tcp, TIME_WAIT | CLOSE) { None } else { Some(entry()?) },
    ))
}

/// The kernel sets up a translation only if it changes the reply's tuple itself.
fn create(original: Tuple, entry: Entry) -> Request {
    let plain = Tuple { from: original.to, to: original.from, ..original };
    let mut all = vec![
        plain.encoded(REPLY),
        number(STATUS, entry.progress | CONFIRMED),
        number(TIMEOUT, entry.timeout),
        number(MARK, entry.mark),
    ];
    for (kind, old, new) in
        [(NAT_SOURCE, plain.to, entry.reply.to), (NAT_DESTINATION, plain.from, entry.reply.from)]
    {
        let (address, port) = (
            attribute(if new.is_ipv4() { 1 } else { 4 }, &octets(new.ip())),
            attribute(1, &new.port().to_be_bytes()),
        );
        all.extend((old != new).then(|| nested(kind, &[address, nested(3, &[port])])));
    }
    // `IP_CT_TCP_FLAG_BE_LIBERAL`, as value and mask: the sequence numbers are unknown.
    let state = [attribute(1, &[entry.tcp]), attribute(4, &[8, 8]), attribute(5, &[8, 8])];
    all.extend((original.protocol == TCP).then(|| nested(PROTOCOL_INFO, &[nested(1, &state)])));
    original.request(NEW, &all)
}

fn marked(mark: u32, mask: u32) -> Vec<u8> {
    [vec![0; 4], number(MARK, mark), number(MARK_MASK, mask)].concat()
}

/// A socket for requests. It needs `CAP_NET_ADMIN`.
#[derive(Debug)]
pub struct Table(Route);

impl Table {
    /// Opens it.
    pub fn open(patience: Duration) -> Result<Table> {
        Route::of(Some(NETFILTER), patience).map(Table)
    }

    /// Lists the connections whose mark has these bits.
    pub fn dump(&mut self, bits: u32, mut each: impl FnMut(Change)) -> Result<()> {
        self.0.dump(GET, &marked(bits, bits), |it| {
            read(NEW, it, bits).into_iter().for_each(&mut each);
        })
    }

    /// Replaces all entries that have a tuple of these connections: a translation cannot be changed.
    pub fn apply(&mut self, changes: &[Change]) -> Result<()> {
        let mut requests = Vec::new();
        for (original, entry) in changes {
            requests.push(original.request(DELETE, &[]));
            requests.extend(
                entry.iter().flat_map(|it| [it.reply.request(DELETE, &[]), create(*original, *it)]),
            );
        }
        self.0.request_all(&requests, &[libc::ENOENT])
    }

    /// Removes the connections with this mark.
    pub fn flush(&mut self, mark: u32, mask: u32) -> Result<()> {
        self.0.request(DELETE, 0, &marked(mark, mask))
    }
}

/// The changes of the table.
#[derive(Debug)]
pub struct Changes(Events);

impl Changes {
    /// Subscribes, with a queue of so many bytes.
    pub fn follow(buffer: usize) -> Result<Changes> {
        Events::queued(NETFILTER, 0b111, buffer).map(Changes)
    }

    /// The next change of a connection whose mark has these bits. Sets `lost` if the queue was full.
    pub fn next(&self, bits: u32, lost: &mut bool) -> Result<Option<Change>> {
        let mut buffer = [0; 1024];
        loop {
            match self.0.receive(&mut buffer).map(|length| {
                Messages::new(&buffer[..length]).find_map(|it| read(it.kind, it.payload, bits))
            }) {
                Ok(None) => {}
                Err(error) if errno(&error) == libc::ENOBUFS => *lost = true,
                Err(error) if errno(&error) == libc::EAGAIN => return Ok(None),
                other => return other,
            }
        }
    }
}
