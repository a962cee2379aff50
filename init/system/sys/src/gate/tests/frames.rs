//! Frames as a client or a node on the LAN sends them: RFC 826, 791, 792, 9293, 8200, 4443, 4861.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(super) const CLIENT4: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 100);
pub(super) const STATIC4: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 18);
pub(super) const VIP4: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 33);
pub(super) const CLIENT6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 0x100);
pub(super) const STATIC6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 0x18);
pub(super) const VIP6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 0x33);
/// The client's hardware address.
pub(super) const MAC: [u8; 6] = [2, 0, 0, 0, 0, 1];

const TCP: u8 = 6;
const ICMP: u8 = 1;
const ICMP6: u8 = 58;

pub(super) fn ethernet(kind: u16, payload: &[u8]) -> Vec<u8> {
    let mut frame = vec![0xff; 6];
    frame.extend(MAC);
    frame.extend(kind.to_be_bytes());
    frame.extend(payload);
    frame
}

/// The same frame with another destination address.
fn to(mac: [u8; 6], mut frame: Vec<u8>) -> Vec<u8> {
    frame[..6].copy_from_slice(&mac);
    frame
}

/// The same frame with tags for VLAN 0.
pub(super) fn tagged(frame: &[u8], tags: &[u16]) -> Vec<u8> {
    let mut tagged = frame[..12].to_vec();
    for tag in tags {
        tagged.extend(tag.to_be_bytes());
        tagged.extend([0, 0]);
    }
    tagged.extend(&frame[12..]);
    tagged
}

pub(super) fn arp(request: bool, sender: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
    // Ethernet, IPv4, the lengths of their addresses, and the operation.
    let mut packet = vec![0, 1, 8, 0, 6, 4, 0, if request { 1 } else { 2 }];
    packet.extend(MAC);
    packet.extend(sender.octets());
    packet.extend([0; 6]);
    packet.extend(target.octets());
    ethernet(0x0806, &packet)
}

/// The Internet checksum (RFC 1071) of several parts. All but the last must have an even length.
fn checksum(parts: &[&[u8]]) -> [u8; 2] {
    let words = parts.iter().flat_map(|part| part.chunks(2));
    let mut sum: u32 =
        words.map(|word| u32::from(word[0]) << 8 | u32::from(*word.get(1).unwrap_or(&0))).sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    (!u16::try_from(sum).unwrap()).to_be_bytes()
}

/// The pseudo-header for the checksums of upper layers.
fn pseudo_header(source: &[u8], destination: &[u8], protocol: u8, len: usize) -> Vec<u8> {
    let mut pseudo_header = [source, destination].concat();
    pseudo_header.extend([0, protocol]);
    pseudo_header.extend(u16::try_from(len).unwrap().to_be_bytes());
    pseudo_header
}

pub(super) fn ipv4(from: Ipv4Addr, to: Ipv4Addr, protocol: u8, payload: &[u8]) -> Vec<u8> {
    let len = u16::try_from(20 + payload.len()).unwrap();
    let mut packet = vec![0x45, 0];
    packet.extend(len.to_be_bytes());
    packet.extend([0, 0, 0, 0, 64, protocol, 0, 0]);
    packet.extend(from.octets());
    packet.extend(to.octets());
    let sum = checksum(&[&packet]);
    packet[10..12].copy_from_slice(&sum);
    packet.extend(payload);
    ethernet(0x0800, &packet)
}

pub(super) fn ipv6(from: Ipv6Addr, to: Ipv6Addr, protocol: u8, payload: &[u8]) -> Vec<u8> {
    let len = u16::try_from(payload.len()).unwrap();
    let mut packet = vec![0x60, 0, 0, 0];
    packet.extend(len.to_be_bytes());
    packet.extend([protocol, 255]);
    packet.extend(from.octets());
    packet.extend(to.octets());
    packet.extend(payload);
    ethernet(0x86dd, &packet)
}

fn icmp6(from: Ipv6Addr, to: Ipv6Addr, mut message: Vec<u8>) -> Vec<u8> {
    let pseudo_header = pseudo_header(&from.octets(), &to.octets(), ICMP6, message.len());
    let sum = checksum(&[&pseudo_header, &message]);
    message[2..4].copy_from_slice(&sum);
    ipv6(from, to, ICMP6, &message)
}

/// A neighbour solicitation. It contains the client's hardware address, except in a probe without a
/// source address.
pub(super) fn solicitation(from: Ipv6Addr, target: Ipv6Addr) -> Vec<u8> {
    let [.., a, b, c] = target.octets();
    let group =
        Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00 | u16::from(a), u16::from_be_bytes([b, c]));
    // ICMPv6 type 135, the target, and the option with the source hardware address.
    let mut message = vec![135, 0, 0, 0, 0, 0, 0, 0];
    message.extend(target.octets());
    if !from.is_unspecified() {
        message.extend([1, 1]);
        message.extend(MAC);
    }
    to([0x33, 0x33, 0xff, a, b, c], icmp6(from, group, message))
}

pub(super) fn advertisement(from: Ipv6Addr, target: Ipv6Addr) -> Vec<u8> {
    let everybody = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
    // ICMPv6 type 136 with the Override flag, and the target.
    let mut message = vec![136, 0, 0, 0, 0x20, 0, 0, 0];
    message.extend(target.octets());
    to([0x33, 0x33, 0, 0, 0, 1], icmp6(from, everybody, message))
}

pub(super) const SYN: u8 = 0x02;
pub(super) const ACK: u8 = 0x10;

/// Offsets of the byte that tells the client's ports apart, in a segment to it.
const CLIENT_PORT4: usize = 37;
const CLIENT_PORT6: usize = 57;

/// A TCP segment from a port of the client to port 80: the first one of a connection, or an
/// acknowledgement.
fn segment(source: &[u8], destination: &[u8], port: u8, flags: u8) -> Vec<u8> {
    // Ports, sequence number 1, no acknowledgement, a header of 20 bytes, flags, window.
    let mut segment =
        vec![0xc0, port, 0, 80, 0, 0, 0, 1, 0, 0, 0, 0, 0x50, flags, 0xff, 0xff, 0, 0, 0, 0];
    let pseudo_header = pseudo_header(source, destination, TCP, segment.len());
    let sum = checksum(&[&pseudo_header, &segment]);
    segment[16..18].copy_from_slice(&sum);
    segment
}

/// Such a segment for a VIP of each family, with these hardware addresses.
pub(super) fn tcp(from: [u8; 6], mac: [u8; 6], port: u8, flags: u8) -> [Vec<u8>; 2] {
    let payload = |from: &[u8], to: &[u8]| segment(from, to, port, flags);
    let client4 = CLIENT4.octets();
    let client6 = CLIENT6.octets();
    let frames = [
        ipv4(CLIENT4, VIP4, TCP, &payload(&client4, &VIP4.octets())),
        ipv6(CLIENT6, VIP6, TCP, &payload(&client6, &VIP6.octets())),
    ];
    frames.map(|mut frame| {
        frame[6..12].copy_from_slice(&from);
        to(mac, frame)
    })
}

/// Whether a frame is a segment to another port of the client. The kernel repeats its SYN-ACK to
/// each connection that a test left half open.
pub(super) fn for_another_port(frame: &[u8], port: u8) -> bool {
    match frame[12..14] {
        [0x08, 0x00] => frame[23] == TCP && frame[CLIENT_PORT4] != port,
        [0x86, 0xdd] => frame[20] == TCP && frame[CLIENT_PORT6] != port,
        _ => false,
    }
}

/// Whether a frame claims an address.
pub(super) fn claims_address(frame: &[u8], address: IpAddr) -> bool {
    let at = |offset: usize, octets: &[u8]| frame[offset.min(frame.len())..].starts_with(octets);
    // By EtherType: ARP's sender, the IP source, or the target of a neighbour advertisement.
    match (address, [frame[12], frame[13]]) {
        (IpAddr::V4(address), [0x08, 0x06]) => at(28, &address.octets()),
        (IpAddr::V4(address), [0x08, 0x00]) => at(26, &address.octets()),
        (IpAddr::V6(address), [0x86, 0xdd]) => {
            let advertised = at(20, &[ICMP6]) && at(54, &[136]) && at(62, &address.octets());
            at(22, &address.octets()) || advertised
        }
        _ => false,
    }
}

/// Tests whether a frame is the expected answer.
type AnswerMatcher = Box<dyn Fn(&[u8]) -> bool>;

/// All questions about a machine's addresses: name, frame, and test for the answer.
pub(super) fn questions(
    mac: [u8; 6],
    v4: Ipv4Addr,
    v6: Ipv6Addr,
) -> Vec<(&'static str, Vec<u8>, AnswerMatcher)> {
    // An answer claims `address`, and has `value` at the offset `protocol`. `kind` is the offset
    // and the value of one more byte that must match.
    let answer =
        |address: IpAddr, protocol: usize, kind: Option<(usize, u8)>, value: u8| -> AnswerMatcher {
            Box::new(move |frame| {
                claims_address(frame, address)
                    && frame.get(protocol) == Some(&value)
                    && kind.is_none_or(|(offset, kind)| frame.get(offset) == Some(&kind))
            })
        };
    let mut ping = vec![8, 0, 0, 0, 0, 7, 0, 1];
    let sum = checksum(&[&ping]);
    ping[2..4].copy_from_slice(&sum);
    let ping6 = icmp6(CLIENT6, v6, vec![128, 0, 0, 0, 0, 7, 0, 1]);
    let tcp = ipv4(CLIENT4, v4, TCP, &segment(&CLIENT4.octets(), &v4.octets(), 0, SYN));
    let tcp6 = ipv6(CLIENT6, v6, TCP, &segment(&CLIENT6.octets(), &v6.octets(), 0, SYN));
    let a4 = IpAddr::V4(v4);
    let a6 = IpAddr::V6(v6);
    vec![
        ("ARP", arp(true, CLIENT4, v4), answer(a4, 21, None, 2)),
        ("ping", to(mac, ipv4(CLIENT4, v4, ICMP, &ping)), answer(a4, 23, Some((34, 0)), ICMP)),
        // A SYN-ACK or a reset: both are answers.
        ("TCP", to(mac, tcp), answer(a4, 23, Some((CLIENT_PORT4, 0)), TCP)),
        ("ND", solicitation(CLIENT6, v6), answer(a6, 20, Some((54, 136)), ICMP6)),
        ("ping6", to(mac, ping6), answer(a6, 20, Some((54, 129)), ICMP6)),
        ("TCP6", to(mac, tcp6), answer(a6, 20, Some((CLIENT_PORT6, 0)), TCP)),
    ]
}
