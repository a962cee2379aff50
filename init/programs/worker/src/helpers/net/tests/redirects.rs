//! ICMP redirects (RFC 792, RFC 4861). With one, any machine on the LAN could direct the node's
//! packets to itself.

use std::net::{Ipv4Addr, Ipv6Addr, UdpSocket};
use std::time::Duration;

use kodo_sys::veth::VethPair;

use super::{in_new_network, port};

const TIMEOUT: Duration = Duration::from_secs(5);
/// The other router, to which the redirects point.
const OTHER: [u8; 6] = [2, 0, 0, 0, 0, 0x77];
const OWN: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 18);
const GATEWAY: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 1);
const ARP: [u8; 2] = [0x08, 0x06];
const IPV6: [u8; 2] = [0x86, 0xdd];

/// The Internet checksum (RFC 1071) of an even number of bytes.
fn checksum(bytes: &[u8]) -> [u8; 2] {
    let words = bytes.chunks(2).map(|word| u32::from(word[0]) << 8 | u32::from(word[1]));
    let mut sum: u32 = words.sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    (!u16::try_from(sum).unwrap()).to_be_bytes()
}

fn frame(to: [u8; 6], kind: [u8; 2], payload: &[u8]) -> Vec<u8> {
    [&to[..], &OTHER, &kind, payload].concat()
}

/// An IPv4 packet with this ICMP message.
fn ipv4(from: Ipv4Addr, to: Ipv4Addr, payload: &[u8]) -> Vec<u8> {
    let len = u8::try_from(20 + payload.len()).unwrap();
    let mut packet = vec![0x45, 0, 0, len, 0, 0, 0, 0, 64, 1, 0, 0];
    packet.extend(from.octets());
    packet.extend(to.octets());
    let sum = checksum(&packet);
    packet[10..12].copy_from_slice(&sum);
    packet.extend(payload);
    packet
}

/// Whether a frame is an ARP request (operation 1) or reply (2).
fn is_arp(frame: &[u8], operation: u8) -> bool {
    frame[12..14] == ARP && frame[21] == operation
}

/// Repeats a question until the port answers. Returns the frames that it sent meanwhile.
fn send_until_answered(
    wire: &VethPair,
    question: &[u8],
    answer: fn(&[u8]) -> bool,
) -> Vec<Vec<u8>> {
    let mut seen: Vec<Vec<u8>> = Vec::new();
    for _ in 0..200 {
        wire.send(question).unwrap();
        seen.extend(wire.listen(Duration::from_millis(50), answer));
        if seen.last().is_some_and(|frame| answer(frame)) {
            return seen;
        }
    }
    panic!("no answer");
}

#[test]
#[ignore = "needs root"]
fn ipv4_redirects_change_nothing() {
    in_new_network(|fixture| {
        let wire = VethPair::new(&[]).unwrap();
        let setup = port(&["192.168.0.18/24"], &["192.168.0.1"]);
        let (mac, detail) = fixture.set_up(wire.nic(), setup);
        assert_eq!(detail, None);
        let other = [192, 168, 0, 77];
        // ICMP type 5 (redirect), code 1 (for a host).
        let mut message = vec![5, 1, 0, 0];
        message.extend(other);
        message.extend(ipv4(OWN, Ipv4Addr::new(10, 1, 1, 1), &[0; 8]));
        let sum = checksum(&message);
        message[2..4].copy_from_slice(&sum);
        let packet = ipv4(GATEWAY, OWN, &message);
        // An ARP request of the gateway for the node's address.
        let mut question = vec![0, 1, 8, 0, 6, 4, 0, 1];
        question.extend(OTHER);
        question.extend(GATEWAY.octets());
        question.extend([0; 6]);
        question.extend(OWN.octets());
        let question = frame([0xff; 6], ARP, &question);
        let answer = |frame: &[u8]| is_arp(frame, 2);
        // A new cable needs a moment before it carries frames.
        send_until_answered(&wire, &question, answer);
        wire.send(&frame(mac, [0x08, 0], &packet)).unwrap();
        let seen = send_until_answered(&wire, &question, answer);
        // A node that accepts the redirect would look for the other router at once.
        let asked = |frame: &Vec<u8>| is_arp(frame, 1) && frame[38..42] == other;
        assert!(!seen.iter().any(asked), "the redirect was taken");
    });
}

/// An ICMPv6 message with a hardware address as its option.
fn ipv6(from: Ipv6Addr, to: Ipv6Addr, head: &[u8], option: u8, hardware: [u8; 6]) -> Vec<u8> {
    let mut message = [head, &[option, 1], &hardware].concat();
    let len = u8::try_from(message.len()).unwrap();
    let ends = [from.octets(), to.octets()].concat();
    let sum = checksum(&[&ends[..], &[0, 0, 0, len, 0, 0, 0, 58], &message].concat());
    message[2..4].copy_from_slice(&sum);
    [&[0x60, 0, 0, 0, 0, len, 58, 255], &ends[..], &message].concat()
}

#[test]
#[ignore = "needs root"]
fn ipv6_redirects_change_nothing() {
    in_new_network(|fixture| {
        let wire = VethPair::new(&[]).unwrap();
        let setup = port(&["fd00::18/64"], &["fe80::1"]);
        let (mac, detail) = fixture.set_up(wire.nic(), setup);
        assert_eq!(detail, None);
        let [own, gateway, other, far] = ["fd00::18", "fe80::1", "fe80::77", "2001:db8::1"]
            .map(|text| text.parse::<Ipv6Addr>().unwrap());
        // The gateway asks for the node's address, and the node learns the gateway's from that.
        let router = [2, 0, 0, 0, 0, 1];
        // ICMPv6 (protocol 58) types: 135 is a solicitation, 136 an advertisement, 137 a redirect.
        let solicitation = [&[135, 0, 0, 0, 0, 0, 0, 0], &own.octets()[..]].concat();
        let question = frame(mac, IPV6, &ipv6(gateway, own, &solicitation, 1, router));
        let answer = |frame: &[u8]| frame[12..14] == IPV6 && frame[20] == 58 && frame[54] == 136;
        send_until_answered(&wire, &question, answer);
        let message = [&[137, 0, 0, 0, 0, 0, 0, 0], &other.octets()[..], &far.octets()].concat();
        let redirect = ipv6(gateway, own, &message, 2, OTHER);
        wire.send(&frame(mac, IPV6, &redirect)).unwrap();
        send_until_answered(&wire, &question, answer);
        let socket = UdpSocket::bind("[::]:0").unwrap();
        socket.send_to(b"hello", (far, 9)).unwrap();
        let is_udp = |frame: &[u8]| frame[12..14] == IPV6 && frame[20] == 17;
        let seen = wire.listen(TIMEOUT, is_udp);
        let packet = seen.last().filter(|frame| is_udp(frame)).expect("a packet");
        assert_eq!(packet[..6], router, "the redirect was taken");
    });
}
