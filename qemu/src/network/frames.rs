//! Builders for the frames that the lab sends itself, and that tests forge.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV4};

use smoltcp::phy::ChecksumCapabilities;
use smoltcp::wire::{
    ArpOperation, ArpPacket, ArpRepr, EthernetAddress, EthernetFrame, EthernetProtocol,
    EthernetRepr, Icmpv6Packet, Icmpv6Repr, IpProtocol, Ipv4Packet, Ipv4Repr, Ipv6Packet, Ipv6Repr,
    NdiscNeighborFlags, NdiscRepr, UdpPacket, UdpRepr,
};

use super::mac::{EtherType, Mac};

const ETHERNET_HEADER: usize = 14;

/// An Ethernet frame with a payload.
pub(crate) fn ethernet(from: Mac, to: Mac, kind: EtherType, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(ETHERNET_HEADER + payload.len());
    frame.extend(to.0);
    frame.extend(from.0);
    frame.extend(kind.0.to_be_bytes());
    frame.extend(payload);
    frame
}

/// An IPv4 packet with a UDP datagram.
pub(crate) fn datagram(from: SocketAddrV4, to: SocketAddrV4, payload: &[u8]) -> Vec<u8> {
    let udp = UdpRepr { src_port: from.port(), dst_port: to.port() };
    let ip = Ipv4Repr {
        src_addr: *from.ip(),
        dst_addr: *to.ip(),
        next_header: IpProtocol::Udp,
        payload_len: udp.header_len() + payload.len(),
        hop_limit: 64,
    };
    let checksums = ChecksumCapabilities::default();
    let mut bytes = vec![0; ip.buffer_len() + ip.payload_len];
    let mut packet = Ipv4Packet::new_unchecked(&mut bytes);
    ip.emit(&mut packet, &checksums);
    udp.emit(
        &mut UdpPacket::new_unchecked(packet.payload_mut()),
        &ip.src_addr.into(),
        &ip.dst_addr.into(),
        payload.len(),
        |room| room.copy_from_slice(payload),
        &checksums,
    );
    bytes
}

/// The source, destination and payload of the UDP datagram in an untagged frame with IPv4.
pub(crate) fn datagram_in(frame: &[u8]) -> Option<(SocketAddrV4, SocketAddrV4, &[u8])> {
    let payload =
        frame.get(ETHERNET_HEADER..).filter(|_| EtherType::of(frame) == Some(EtherType::IPV4))?;
    let ip =
        Ipv4Packet::new_checked(payload).ok().filter(|ip| ip.next_header() == IpProtocol::Udp)?;
    let udp = UdpPacket::new_checked(ip.payload()).ok()?;
    let from = SocketAddrV4::new(ip.src_addr(), udp.src_port());
    Some((from, SocketAddrV4::new(ip.dst_addr(), udp.dst_port()), udp.payload()))
}

/// An ARP request for `wanted`, to all stations.
pub(crate) fn arp_request(from: Mac, own: Ipv4Addr, wanted: Ipv4Addr) -> Vec<u8> {
    arp(ArpOperation::Request, from, own, Mac::BROADCAST, Mac([0; 6]), wanted)
}

/// An answer to an ARP request.
pub(crate) fn arp_reply(from: Mac, own: Ipv4Addr, to: Mac, asker: Ipv4Addr) -> Vec<u8> {
    arp(ArpOperation::Reply, from, own, to, to, asker)
}

/// A gratuitous ARP request, which announces `own` to all stations.
#[cfg(test)]
pub(crate) fn arp_announcement(from: Mac, own: Ipv4Addr) -> Vec<u8> {
    arp_request(from, own, own)
}

fn arp(
    operation: ArpOperation,
    from: Mac,
    own: Ipv4Addr,
    to: Mac,
    target: Mac,
    wanted: Ipv4Addr,
) -> Vec<u8> {
    let repr = ArpRepr::EthernetIpv4 {
        operation,
        source_hardware_addr: EthernetAddress(from.0),
        source_protocol_addr: own,
        target_hardware_addr: EthernetAddress(target.0),
        target_protocol_addr: wanted,
    };
    let mut payload = vec![0; repr.buffer_len()];
    repr.emit(&mut ArpPacket::new_unchecked(&mut payload));
    ethernet(from, to, EtherType::ARP, &payload)
}

/// A neighbour solicitation for `wanted`.
pub(crate) fn solicitation(from: Mac, own: Ipv6Addr, wanted: Ipv6Addr) -> Vec<u8> {
    let [.., a, b, c] = wanted.octets();
    let group =
        Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00 | u16::from(a), u16::from_be_bytes([b, c]));
    // A solicitation without a source address must not contain the sender's MAC address either (RFC
    // 4861).
    let lladdr = (!own.is_unspecified()).then(|| EthernetAddress(from.0).into());
    let repr = NdiscRepr::NeighborSolicit { target_addr: wanted, lladdr };
    ndisc(from, own, Mac([0x33, 0x33, 0xff, a, b, c]), group, repr)
}

/// A neighbour advertisement for `own`, to a station that asked, or unasked to all.
pub(crate) fn advertisement(from: Mac, own: Ipv6Addr, asker: Option<(Mac, Ipv6Addr)>) -> Vec<u8> {
    let everybody = (Mac([0x33, 0x33, 0, 0, 0, 1]), Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1));
    let (to, dst) = asker.unwrap_or(everybody);
    let mut flags = NdiscNeighborFlags::OVERRIDE;
    flags.set(NdiscNeighborFlags::SOLICITED, asker.is_some());
    let repr = NdiscRepr::NeighborAdvert {
        flags,
        target_addr: own,
        lladdr: Some(EthernetAddress(from.0).into()),
    };
    ndisc(from, own, to, dst, repr)
}

fn ndisc(
    from: Mac,
    src_addr: Ipv6Addr,
    to: Mac,
    dst_addr: Ipv6Addr,
    repr: NdiscRepr<'_>,
) -> Vec<u8> {
    let icmp = Icmpv6Repr::Ndisc(repr);
    let ip = Ipv6Repr {
        src_addr,
        dst_addr,
        next_header: IpProtocol::Icmpv6,
        payload_len: icmp.buffer_len(),
        hop_limit: 255,
    };
    let mut frame = vec![0; ETHERNET_HEADER + ip.buffer_len() + icmp.buffer_len()];
    EthernetRepr {
        src_addr: EthernetAddress(from.0),
        dst_addr: EthernetAddress(to.0),
        ethertype: EthernetProtocol::Ipv6,
    }
    .emit(&mut EthernetFrame::new_unchecked(&mut frame));
    let (head, payload) = frame.split_at_mut(ETHERNET_HEADER + ip.buffer_len());
    ip.emit(&mut Ipv6Packet::new_unchecked(&mut head[ETHERNET_HEADER..]));
    icmp.emit(
        &src_addr,
        &dst_addr,
        &mut Icmpv6Packet::new_unchecked(payload),
        &ChecksumCapabilities::default(),
    );
    frame
}
