//! A copy of the kernel's connection table, made from the messages of its sync daemon (version 1,
//! `net/netfilter/ipvs/ip_vs_sync.c`), and sent to other nodes as such messages. No I/O.
//!
//! The daemon sends only connections with traffic, and the time to read `/proc/net/ip_vs_conn`
//! grows with the square of its length. So a node that boots gets the table from this copy.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::ops::Bound::{Excluded, Unbounded};

use kodo_sys::ipvs::DATAGRAM;

use super::listing::ListedConnection;
use super::rules::TCP;

/// Bytes of a message's header, and of an entry before its addresses.
const HEADER: usize = 8;
pub(super) const FIXED: usize = 24;
/// Offsets in an entry (`struct ip_vs_sync_v4`). The ports are those of the client, the VIP and the
/// server.
pub(super) const IS_IPV6: usize = 0;
pub(super) const PROTOCOL: usize = 1;
const SIZE: usize = 2;
const LOW_FLAGS: usize = 6;
const STATE: usize = 9;
pub(super) const PORTS: usize = 10;
const SERVER_PORT: usize = 14;
pub(super) const MARK: usize = 16;
const TIMEOUT: usize = 20;
/// The place of a message's tag: the upper half of its first entry's flags, which the receiving
/// kernel ignores. It would drop a message whose header has the spare field set.
const TAG: usize = HEADER + 4;
/// The kernel's own messages have the flag for connection tracking there.
pub(super) const FIRST_TAG: u16 = 2;
/// The flags that are kept: forwarding method, no output, inactive, template.
const FLAGS: u16 = 0x7 | 0x80 | 0x100 | TEMPLATE;
pub(super) const TEMPLATE: u16 = 0x1000;
/// The states of a TCP connection that may still carry data: established, and half closed.
const ESTABLISHED: u8 = 1;
const FIN_WAIT: u8 = 4;
const CLOSE_WAIT: u8 = 7;
/// Expired entries are removed in this many steps.
const SWEEPS: usize = 60;

/// An IPv4 address is mapped.
type Address = [u8; 16];

/// The result of [`ConnectionTable::page`]. The last one has no cursor.
pub(crate) type Page = (Vec<ListedConnection>, Option<Key>);

/// What many entries have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SharedAttributes {
    /// The VIP. A sticky client of a balancer with several ports has the mark here too.
    pub(super) address: IpAddr,
    pub(super) mark: u32,
    pub(super) protocol: u8,
}

/// A connection, or a sticky client.
#[derive(Clone, Copy, Debug)]
pub(super) struct Connection {
    pub(super) service: SharedAttributes,
    pub(super) client: SocketAddr,
    /// The port at the VIP.
    pub(super) port: u16,
    pub(super) server: SocketAddr,
    pub(super) flags: u16,
    pub(super) state: u8,
    /// In seconds.
    pub(super) timeout: u32,
}

/// Identifies a connection, or a sticky client. `service` is a number of
/// [`ConnectionTable::services`].
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    serde::Serialize,
    serde::Deserialize,
)]
pub(crate) struct Key {
    /// The client's port and the VIP's, as one number that is quick to compare.
    ports: u32,
    service: u16,
    client: Address,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// In seconds since the boot.
    expires: u32,
    timeout: u32,
    /// A number of [`ConnectionTable::servers`], and the port.
    server: [u16; 2],
    flags: u16,
    state: u8,
}

/// Values that entries refer to by a number.
#[derive(Debug)]
struct Interner<T> {
    values: Vec<T>,
    numbers: BTreeMap<T, u16>,
}

impl<T: Copy + Ord> Interner<T> {
    fn new() -> Self {
        Interner { values: Vec::new(), numbers: BTreeMap::new() }
    }

    /// Returns the number of a value, and assigns one if the value is new. Returns `None` if all
    /// numbers are in use.
    fn intern(&mut self, value: T) -> Option<u16> {
        if let Some(known) = self.numbers.get(&value) {
            return Some(*known);
        }
        let number = u16::try_from(self.values.len()).ok()?;
        self.values.push(value);
        self.numbers.insert(value, number);
        Some(number)
    }
}

#[derive(Debug)]
pub(super) struct ConnectionTable {
    entries: BTreeMap<Key, Entry>,
    services: Interner<SharedAttributes>,
    servers: Interner<IpAddr>,
    /// The most entries.
    limit: usize,
    /// The cluster's number in each message.
    id: u8,
    swept: Key,
}

/// Splits a sync message into its entries. Yields none unless the message has version 1 and the
/// sync ID `id`.
pub(super) fn entries(message: &[u8], id: u8) -> impl Iterator<Item = &[u8]> {
    let mut rest = match message.split_first_chunk::<HEADER>() {
        Some(([0, theirs, _, _, _, 1, _, _], rest)) if *theirs == id => rest,
        _ => &[],
    };
    std::iter::from_fn(move || {
        let size = usize::from(u16::from_be_bytes(*rest.get(SIZE..)?.first_chunk()?));
        let entry = rest.get(..size).filter(|_| size >= FIXED)?;
        rest = rest.get(size.next_multiple_of(4)..).unwrap_or_default();
        Some(entry)
    })
}

/// Whether an entry is a persistence template, which records a sticky client's server.
fn is_template(entry: &[u8]) -> bool {
    u16::from_be_bytes([entry[LOW_FLAGS], entry[LOW_FLAGS + 1]]) & TEMPLATE != 0
}

/// Whether an entry reports the end of a TCP connection.
pub(super) fn is_closed(entry: &[u8]) -> bool {
    entry[PROTOCOL] == TCP
        && !is_template(entry)
        && !matches!(entry[STATE], ESTABLISHED | FIN_WAIT | CLOSE_WAIT)
}

/// Extends the timeout of each open connection in a sync message, so that no copy expires before
/// its original. The extension is the time for which the kernel may renew a connection without
/// sending a message (`ip_vs_sync_conn_needed`).
pub(super) fn extend_timeouts(message: &mut [u8], id: u8) {
    /// `sync_refresh_period`, and the kernel's own lower limit, in seconds.
    const UNREPORTED: [u32; 2] = [60, 10];
    let lengths: Vec<_> = entries(message, id).map(<[u8]>::len).collect();
    let mut start = HEADER;
    for length in lengths {
        let entry = &mut message[start..start + length];
        let is_open = !is_template(entry) && !is_closed(entry);
        let timeout = u32::from_be_bytes(std::array::from_fn(|byte| entry[TIMEOUT + byte]));
        let more = if is_open { (timeout / 2).clamp(UNREPORTED[1], UNREPORTED[0]) } else { 0 };
        entry[TIMEOUT..][..4].copy_from_slice(&timeout.saturating_add(more).to_be_bytes());
        start += length.next_multiple_of(4);
    }
}

/// Returns an address of an entry: the client's for `n` = 0, the VIP for 1, the server's for 2.
/// Returns `None` if the entry is too short.
pub(super) fn address(entry: &[u8], n: usize) -> Option<IpAddr> {
    Some(match entry[IS_IPV6] {
        0 => IpAddr::from(*entry.get(FIXED + 4 * n..)?.first_chunk::<4>()?),
        _ => IpAddr::from(*entry.get(FIXED + 16 * n..)?.first_chunk::<16>()?),
    })
}

/// Converts an address to 16 bytes. IPv4 becomes `::ffff:a.b.c.d`.
fn mapped(address: IpAddr) -> Address {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
        IpAddr::V6(address) => address.octets(),
    }
}

/// The header of a sync message of `size` bytes with `count` entries.
fn header(id: u8, size: u16, count: u8) -> [u8; HEADER] {
    let [high, low] = size.to_be_bytes();
    [0, id, high, low, count, 1, 0, 0]
}

/// A sync message without entries.
pub(super) fn empty_message(id: u8) -> [u8; HEADER] {
    header(id, HEADER.try_into().unwrap_or_default(), 0)
}

/// Reads the tag that [`ConnectionTable::next_message`] has put into a message. In the kernel's own
/// messages, the value is below [`FIRST_TAG`].
pub(super) fn tag(message: &[u8]) -> u16 {
    message.get(TAG..).and_then(<[u8]>::first_chunk).map_or(0, |bytes| u16::from_be_bytes(*bytes))
}

impl ConnectionTable {
    pub(super) fn new(id: u8, limit: usize) -> ConnectionTable {
        let services = Interner::new();
        let servers = Interner::new();
        ConnectionTable {
            entries: BTreeMap::new(),
            services,
            servers,
            limit,
            id,
            swept: Key::default(),
        }
    }

    /// Applies one entry of a sync message: adds or updates its connection, or removes it if it is
    /// closed. A full table ignores new connections. Returns `None` if the entry is truncated, or
    /// its service or server cannot be numbered.
    pub(super) fn enter(&mut self, now: u32, bytes: &[u8]) -> Option<()> {
        let u16_at = |at: usize| u16::from_be_bytes([bytes[at], bytes[at + 1]]);
        let u32_at = |at: usize| u32::from(u16_at(at)) << 16 | u32::from(u16_at(at + 2));
        let protocol = bytes[PROTOCOL];
        let flags = u16_at(LOW_FLAGS) & FLAGS;
        let state = bytes[STATE];
        let timeout = u32_at(TIMEOUT);
        let service =
            SharedAttributes { address: address(bytes, 1)?, mark: u32_at(MARK), protocol };
        let client = mapped(address(bytes, 0)?);
        let service = self.services.intern(service)?;
        let key = Key { ports: u32_at(PORTS), service, client };
        if is_closed(bytes) {
            self.entries.remove(&key);
        } else if self.entries.len() < self.limit || self.entries.contains_key(&key) {
            let server = [self.servers.intern(address(bytes, 2)?)?, u16_at(SERVER_PORT)];
            let expires = now.saturating_add(timeout);
            self.entries.insert(key, Entry { expires, timeout, server, flags, state });
        }
        Some(())
    }

    /// Adds a connection that the kernel had before this helper started, unless the table has it
    /// already. Returns `None` if there is no room for it.
    pub(super) fn adopt(&mut self, now: u32, connection: &Connection) -> Option<()> {
        let Connection { service, client, port, server, flags, state, timeout } = *connection;
        let ports = u32::from(client.port()) << 16 | u32::from(port);
        let service = self.services.intern(service)?;
        let server = [self.servers.intern(server.ip())?, server.port()];
        let entry = Entry { expires: now.saturating_add(timeout), timeout, server, flags, state };
        (self.entries.len() < self.limit).then(|| {
            self.entries
                .entry(Key { ports, service, client: mapped(client.ip()) })
                .or_insert(entry);
        })
    }

    /// Removes the expired entries from the next part of the table. It is called every second, and
    /// covers the whole table in about [`SWEEPS`] calls.
    pub(super) fn sweep(&mut self, now: u32) {
        let part = self.entries.range((Excluded(self.swept), Unbounded));
        let mut expired = Vec::new();
        self.swept = Key::default();
        for (key, entry) in part.take(self.entries.len() / SWEEPS + 100) {
            expired.extend((entry.expires <= now).then_some(*key));
            self.swept = *key;
        }
        for key in expired {
            self.entries.remove(&key);
        }
    }

    /// Removes the entries of a failed server in the `selected` services, as the kernel does. Port
    /// 0 matches every port.
    pub(super) fn remove_server(
        &mut self,
        selected: impl Fn(SharedAttributes) -> bool,
        server: IpAddr,
        port: u16,
    ) {
        let Some(&number) = self.servers.numbers.get(&server) else { return };
        self.entries.retain(|key, entry| {
            let [server_number, server_port] = entry.server;
            server_number != number
                || ![0, server_port].contains(&port)
                || !selected(self.services.values[usize::from(key.service)])
        });
    }

    /// Returns the next entries after `cursor`, in the form of `/proc/net/ip_vs_conn`, and the
    /// cursor for the next page. After the table's end, the page is empty and has no cursor.
    pub(super) fn page(&self, now: u32, cursor: Key) -> Page {
        const ENTRIES: usize = 500;
        let part = self.entries.range((Excluded(cursor), Unbounded)).take(ENTRIES);
        let listed = part.clone().filter(|(_, entry)| entry.expires > now).map(|(key, entry)| {
            let SharedAttributes { address, protocol, .. } =
                self.services.values[usize::from(key.service)];
            let [client_port, port] =
                [key.ports >> 16, key.ports & 0xffff].map(|port| port.try_into().unwrap_or(0));
            let state = match (protocol, entry.state) {
                (TCP, ESTABLISHED) => "ESTABLISHED",
                (TCP, _) => "FIN_WAIT",
                _ => "UDP",
            };
            let [server_number, server_port] = entry.server;
            ListedConnection {
                protocol,
                client: (IpAddr::from(key.client).to_canonical(), client_port).into(),
                vip: (address, port).into(),
                server: (self.servers.values[usize::from(server_number)], server_port).into(),
                state: state.to_owned(),
                expires: entry.expires - now,
            }
        });
        (listed.collect(), part.last().map(|(key, _)| *key))
    }

    /// A message with the next entries of some services after `cursor`, which is moved on. `None`
    /// at the table's end.
    pub(super) fn next_message(
        &self,
        now: u32,
        cursor: &mut Key,
        selected: impl Fn(SharedAttributes) -> bool,
        tag: u16,
    ) -> Option<Vec<u8>> {
        let mut message = vec![0; HEADER];
        let mut count = 0;
        for (key, entry) in self.entries.range((Excluded(*cursor), Unbounded)) {
            if message.len() + FIXED + 48 > usize::from(DATAGRAM) {
                break;
            }
            *cursor = *key;
            let service = self.services.values[usize::from(key.service)];
            if entry.expires > now && selected(service) {
                self.encode(&mut message, now, service, key, entry);
                count += 1;
            }
        }
        let size = message.len().try_into().ok()?;
        message[..HEADER].copy_from_slice(&header(self.id, size, count));
        message.get_mut(TAG..TAG + 2)?.copy_from_slice(&tag.to_be_bytes());
        Some(message)
    }

    /// Appends an entry to a sync message, as `struct ip_vs_sync_v4` or `ip_vs_sync_v6`.
    fn encode(
        &self,
        out: &mut Vec<u8>,
        now: u32,
        service: SharedAttributes,
        key: &Key,
        entry: &Entry,
    ) {
        let ipv6 = service.address.is_ipv6();
        let [server_number, server_port] = entry.server;
        // For IPv4, the first 12 bytes of each mapped address are left out.
        let (size, unused) = if ipv6 { (72, 0) } else { (36, 12) };
        // The kernel keeps a sticky client's timeout for all its later connections.
        let timeout = if entry.flags & TEMPLATE == 0 { entry.expires - now } else { entry.timeout };
        out.extend_from_slice(&[u8::from(ipv6), service.protocol]);
        out.extend([size, 0, entry.flags, entry.state.into()].map(u16::to_be_bytes).as_flattened());
        out.extend_from_slice(&key.ports.to_be_bytes());
        out.extend_from_slice(&server_port.to_be_bytes());
        out.extend_from_slice(&service.mark.to_be_bytes());
        out.extend_from_slice(&timeout.to_be_bytes());
        let server = self.servers.values[usize::from(server_number)];
        for address in [key.client, mapped(service.address), mapped(server)] {
            out.extend_from_slice(&address[unused..]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: u8 = 7;
    const SERVER: [u8; 4] = [10, 1, 0, 21];

    impl ConnectionTable {
        pub(crate) fn read(&mut self, now: u32, message: &[u8]) {
            entries(message, self.id).for_each(|entry| _ = self.enter(now, entry));
        }
    }

    /// A message with one TCP entry for 192.168.0.33:80, and a timeout of 900 s.
    fn message(client: u32, flags: u16, state: u8) -> Vec<u8> {
        let head = [0, ID, 0, 44, 1, 1, 0, 0, 0, TCP, 0, 36, 0, 0];
        let rest = [0, state, 0x9c, 0x40, 0, 80, 0x1f, 0x90, 0, 0, 0, 0, 0, 0, 0x03, 0x84];
        let addresses = [client.to_be_bytes(), [192, 168, 0, 33], SERVER].concat();
        [&head[..], &flags.to_be_bytes(), &rest, &addresses].concat()
    }

    fn all(table: &ConnectionTable, now: u32) -> Vec<Vec<u8>> {
        let mut cursor = Key::default();
        std::iter::from_fn(|| table.next_message(now, &mut cursor, |_| true, 0)).collect()
    }

    #[test]
    fn connection_is_sent_with_its_remaining_time_until_it_closes_or_expires() {
        let mut table = ConnectionTable::new(ID, 10);
        table.read(100, &message(1, 0, 1));
        assert_eq!(all(&table, 100), [message(1, 0, 1)]);
        assert_eq!(all(&table, 990)[0][28..32], [0, 0, 0, 10]);
        table.sweep(1000);
        assert!(table.entries.is_empty());
        table.read(100, &message(1, 0, 1));
        table.read(101, &message(1, 0x100, 5));
        assert!(table.entries.is_empty());
    }

    #[test]
    fn only_open_connections_are_prolonged() {
        for (flags, state, timeout) in [(0, 1, 960_u32), (0, 5, 900), (TEMPLATE, 0, 900)] {
            let mut message = message(1, flags, state);
            extend_timeouts(&mut message, ID);
            assert_eq!(message[28..32], timeout.to_be_bytes());
        }
    }

    #[test]
    fn persistence_template_is_sent_with_its_full_timeout() {
        let received_at = 100;
        let sent_at = 990;
        let mut table = ConnectionTable::new(ID, 10);
        table.read(received_at, &message(1, TEMPLATE, 0));
        assert_eq!(all(&table, sent_at), [message(1, TEMPLATE, 0)]);
    }

    #[test]
    fn large_table_is_copied_whole_and_keeps_its_limit() {
        let mut table = ConnectionTable::new(ID, 50_000);
        let mut copy = ConnectionTable::new(ID, 60_000);
        (0..60_000).for_each(|client| table.read(0, &message(client, 0, 1)));
        all(&table, 0).iter().for_each(|message| copy.read(0, message));
        assert_eq!(copy.entries.len(), 50_000);
        copy.remove_server(|_| true, SERVER.into(), 8081);
        assert_eq!(copy.entries.len(), 50_000);
        copy.remove_server(|_| true, SERVER.into(), 8080);
        assert!(copy.entries.is_empty());
    }

    #[test]
    fn pages_have_each_connection_once() {
        let mut table = ConnectionTable::new(ID, 2000);
        (0..1200).for_each(|client| table.read(0, &message(client, 0, 1)));
        let mut all = Vec::new();
        let mut cursor = Some(Key::default());
        while let Some((page, next)) = cursor.map(|cursor| table.page(100, cursor)) {
            all.extend(page);
            cursor = next;
        }
        let ListedConnection { client, vip, server, state, expires, .. } = &all[1];
        assert_eq!(
            format!("{client} {vip} {server} {state} {expires}"),
            "0.0.0.1:40000 192.168.0.33:80 10.1.0.21:8080 ESTABLISHED 800"
        );
        assert_eq!(all.len(), 1200);
    }

    #[test]
    fn cut_and_foreign_messages_are_ignored() {
        let mut table = ConnectionTable::new(ID, 10);
        let whole = message(1, 0, 1);
        (0..whole.len()).for_each(|length| table.read(0, &whole[..length]));
        table.read(0, &[&[0, ID + 1], &whole[2..]].concat());
        assert!(table.entries.is_empty());
    }
}
