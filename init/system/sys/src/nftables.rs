//! nftables (`linux/netfilter/nf_tables.h`): firewall marks for incoming packets, and counters.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use rustix::net::netlink::NETFILTER;

use crate::Result;
use crate::netlink::{CREATE, Request, RouteSocket, attribute, find};

const SUBSYSTEM: u16 = 10;
const NEW_TABLE: u16 = 0;
const DELETE_TABLE: u16 = 2;
const NEW_CHAIN: u16 = 3;
const NEW_RULE: u16 = 6;
const NESTED: u16 = 0x8000;
/// The name of the table and of its chain.
const NAME: &[u8] = b"kodo\0";
/// The register in which all values are compared.
const REGISTER: u32 = 1;
/// Rules in one transaction, which must fit into a socket's buffer.
const BATCH: usize = 256;

/// Marks the packets of an IP protocol to an address and port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The IP protocol.
    pub protocol: u8,
    /// The destination.
    pub to: SocketAddr,
    /// The mark.
    pub mark: u32,
    /// It marks the ICMP errors about packets from there instead.
    pub is_for_errors: bool,
}

/// Encodes an attribute that holds a big-endian number, as netfilter expects.
pub(crate) fn number(kind: u16, value: u32) -> Vec<u8> {
    attribute(kind, &value.to_be_bytes())
}

/// Encodes an attribute that contains other attributes.
pub(crate) fn nested(kind: u16, attributes: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | NESTED, &attributes.concat())
}

/// Encodes one expression of a rule: a list element with a name and its data.
fn expression(name: &str, attributes: &[Vec<u8>]) -> Vec<u8> {
    nested(1, &[attribute(1, &[name.as_bytes(), &[0]].concat()), nested(2, attributes)])
}

/// Builds a request about kodo's table, in the family `inet`.
fn request(command: u16, attributes: &[Vec<u8>]) -> Request {
    const INET: u8 = 1;
    let flags = if command == DELETE_TABLE { 0 } else { CREATE };
    let payload = [&[INET, 0, 0, 0][..], &attribute(1, NAME), &attributes.concat()].concat();
    Request { kind: SUBSYSTEM << 8 | command, flags, payload }
}

/// Builds the request that adds a [`Rule`] to the chain.
fn rule(&Rule { protocol, to, mark, is_for_errors }: &Rule) -> Request {
    const MARK: u32 = 3;
    const FAMILY: u32 = 15;
    const PROTOCOL: u32 = 16;
    const NETWORK_HEADER: u32 = 1;
    const TRANSPORT_HEADER: u32 = 2;
    // The numbers of the attributes are those of `enum nft_meta_attributes`,
    // `nft_payload_attributes`, `nft_cmp_attributes` and `nft_immediate_attributes`.
    let meta = |key| expression("meta", &[number(1, REGISTER), number(2, key)]);
    let payload = |base, offset, length| {
        let all = [number(1, REGISTER), number(2, base), number(3, offset), number(4, length)];
        expression("payload", &all)
    };
    let data = |kind, value: &[u8]| nested(kind, &[attribute(1, value)]);
    let equals =
        |value: &[u8]| expression("cmp", &[number(1, REGISTER), number(2, 0), data(3, value)]);
    // `NFPROTO_IPV4` or `NFPROTO_IPV6`, and the offset and length of the destination address.
    let (family, destination, address) = match to.ip() {
        IpAddr::V4(address) => (2, payload(NETWORK_HEADER, 16, 4), address.octets().to_vec()),
        IpAddr::V6(address) => (10, payload(NETWORK_HEADER, 24, 16), address.octets().to_vec()),
    };
    let mut expressions =
        vec![meta(FAMILY), equals(&[family]), destination, equals(&address), meta(PROTOCOL)];
    // An ICMP error has an 8-byte header, and then quotes the IP header and ports of the packet.
    // These are the offsets of the quoted protocol and source port.
    let (icmp, quoted_protocol, quoted_port) =
        if to.is_ipv4() { (1, 8 + 9, 8 + 20) } else { (58, 8 + 6, 8 + 40) };
    if is_for_errors {
        expressions.extend([equals(&[icmp]), payload(TRANSPORT_HEADER, quoted_protocol, 1)]);
    }
    expressions.extend([
        equals(&[protocol]),
        payload(TRANSPORT_HEADER, if is_for_errors { quoted_port } else { 2 }, 2),
        equals(&to.port().to_be_bytes()),
        expression("immediate", &[number(1, REGISTER), data(2, &mark.to_ne_bytes())]),
        expression("meta", &[number(2, MARK), number(3, REGISTER)]),
    ]);
    request(NEW_RULE, &[attribute(2, NAME), nested(4, &expressions)])
}

/// Replaces all rules. Up to 250 change at one instant.
pub fn mark(rules: &[Rule], timeout: Duration) -> Result<()> {
    const LOCAL_INPUT: u32 = 1;
    /// Before IPVS.
    const PRIORITY: i32 = -150;
    const BATCH_BEGIN: u16 = 16;
    const BATCH_END: u16 = 17;
    let hook = nested(4, &[number(1, LOCAL_INPUT), number(2, PRIORITY.cast_unsigned())]);
    let mut requests = vec![
        // Only a table that exists can be deleted.
        request(NEW_TABLE, &[]),
        request(DELETE_TABLE, &[]),
        request(NEW_TABLE, &[]),
        request(NEW_CHAIN, &[attribute(3, NAME), hook, attribute(7, b"filter\0")]),
    ];
    requests.extend(rules.iter().map(rule));
    let batch_marker =
        |kind| [Request { kind, flags: 0, payload: [[0, 0], SUBSYSTEM.to_be_bytes()].concat() }];
    let mut socket = RouteSocket::of(Some(NETFILTER), timeout)?;
    requests.chunks(BATCH).try_for_each(|batch| {
        socket.transaction(&[&batch_marker(BATCH_BEGIN), batch, &batch_marker(BATCH_END)].concat())
    })
}

/// Calls `each` for every named counter, with its name and `[packets, bytes]`.
pub fn counters(timeout: Duration, mut each: impl FnMut(&str, [u64; 2])) -> Result<()> {
    const GET_OBJECT: u16 = 19;
    let mut read = |payload: &[u8]| {
        let all = payload.get(crate::netlink::NETFILTER_HEADER..)?;
        // Attribute 2 is the name, and 4 the data. In the data, 1 is bytes and 2 is packets.
        let value = |kind| Some(u64::from_be_bytes(*find(find(all, 4)?, kind)?.first_chunk()?));
        each(str::from_utf8(find(all, 2)?).ok()?.trim_end_matches('\0'), [value(2)?, value(1)?]);
        Some(())
    };
    RouteSocket::of(Some(NETFILTER), timeout)?.dump(
        SUBSYSTEM << 8 | GET_OBJECT,
        &[0; 4],
        |message| _ = read(message),
    )
}
