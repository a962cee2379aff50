//! Parses and builds packets: ARP, NDP, ICMP echo and UDP, on top of smoltcp's wire types.
//!
//! [`parse`] returns only valid packets that the netstack uses. All others are [`Packet::Other`],
//! or [`Malformed`] if they are of a relevant kind but wrong. Keeps no state and never panics,
//! whatever the bytes.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use heapless::Vec;
use smoltcp::phy::ChecksumCapabilities;
use smoltcp::wire::{
    ArpOperation, ArpPacket, ArpRepr, EthernetAddress, EthernetFrame, EthernetProtocol,
    EthernetRepr, Icmpv4Message, Icmpv4Packet, Icmpv4Repr, Icmpv6Message, Icmpv6Packet, Icmpv6Repr,
    IpProtocol, IpRepr, Ipv4Packet, Ipv4Repr, Ipv6Packet, Ipv6Repr, NdiscNeighborFlags, NdiscRepr,
    RawHardwareAddress, UdpPacket, UdpRepr,
};

use crate::ethernet::{self, ETHERTYPE, HEADER};
use crate::limits;
pub use crate::parts::Part;
use crate::parts::{self, Body};
use crate::types::Mac;

/// A whole Ethernet frame.
pub type Frame = Vec<u8, { limits::PACKET }>;

/// Bytes of an echo request's data: enough to recognise our own.
pub const ECHO_DATA: usize = 8;

/// Every IPv6 node on the link.
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// Hop limit of NDP messages. A lower one means that a router forwarded it, and the message is not
/// valid (RFC 4861, 7.1).
const NDP_HOPS: u8 = 255;
/// Hop limit of echo requests and datagrams.
const HOPS: u8 = 64;
/// The DSCP of routing protocols: class selector 6 (RFC 4594, 3.2).
const NETWORK_CONTROL: u8 = 48;

/// A received packet and its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Received<'a> {
    /// The hardware address of the sender.
    pub source: Mac,
    /// The packet.
    pub packet: Packet<'a>,
}

/// The content of a frame, as far as the netstack uses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packet<'a> {
    /// A heartbeat's payload.
    Heartbeat(&'a [u8]),
    /// A part of a heartbeat.
    Part(Part<'a>),
    /// A machine claims to have `address` at `mac`: an ARP packet of either form with a sender
    /// address, or a neighbour advertisement.
    Claim {
        /// The address.
        address: IpAddr,
        /// The hardware address of its owner.
        mac: Mac,
        /// Whether the claim replaces an earlier one (always true for ARP).
        replaces: bool,
    },
    /// A machine wants `address` and asks whether it is free: an ARP probe, or an NDP solicitation
    /// without a source address.
    Query {
        /// The address.
        address: IpAddr,
        /// The hardware address of the machine that wants it.
        mac: Mac,
    },
    /// An answer to a ping.
    EchoReply(EchoReply<'a>),
    /// A UDP datagram.
    Datagram(Datagram<'a>),
    /// Anything else.
    Other,
}

/// An answer to a ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EchoReply<'a> {
    /// The host that answered.
    pub source: IpAddr,
    /// Our address.
    pub destination: IpAddr,
    /// Identifier from the request.
    pub ident: u16,
    /// Sequence number from the request.
    pub seq: u16,
    /// Data from the request.
    pub data: &'a [u8],
}

/// A UDP datagram. Its checksum is not verified: between machines on one host the kernel leaves it
/// out, and the engine authenticates the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Datagram<'a> {
    /// The sender's address.
    pub source: IpAddr,
    /// The receiver's address.
    pub destination: IpAddr,
    /// Source port and destination port.
    pub ports: (u16, u16),
    /// Its data.
    pub data: &'a [u8],
}

/// Why a packet of a relevant kind was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed {
    /// Shorter than an Ethernet header.
    Short,
    /// The source address is a group address or all zeros.
    Source,
    /// Our EtherType, but another framing, or truncated.
    Heartbeat,
    /// ARP that is not for Ethernet and IPv4, or has an invalid sender.
    Arp,
    /// An invalid IP header.
    Ip,
    /// An invalid ICMP message.
    Icmp,
    /// NDP that a host must discard (RFC 4861, 7.1).
    Ndp,
    /// UDP with an invalid length.
    Udp,
}

/// Parses an Ethernet frame.
///
/// # Errors
/// [`Malformed`] when the frame is of a relevant kind, but wrong.
pub fn parse(frame: &[u8]) -> Result<Received<'_>, Malformed> {
    let ethernet = EthernetFrame::new_checked(frame).map_err(|_| Malformed::Short)?;
    let source = Mac(ethernet.src_addr().0);
    if !source.is_station() {
        return Err(Malformed::Source);
    }
    let body = ethernet.payload();
    let packet = match ethernet.ethertype() {
        EthernetProtocol::Unknown(ETHERTYPE) => parse_heartbeat(body)?,
        EthernetProtocol::Arp => parse_arp(body)?,
        EthernetProtocol::Ipv4 => parse_ipv4(body)?,
        EthernetProtocol::Ipv6 => parse_ipv6(body, source)?,
        EthernetProtocol::Unknown(_) => Packet::Other,
    };
    Ok(Received { source, packet })
}

/// Parses the body of a heartbeat's Ethernet frame or UDP datagram.
///
/// # Errors
/// [`Malformed::Heartbeat`] when it is not one.
pub fn parse_heartbeat(body: &[u8]) -> Result<Packet<'_>, Malformed> {
    Ok(match parts::decode(body).ok_or(Malformed::Heartbeat)? {
        Body::Whole(payload) => Packet::Heartbeat(payload),
        Body::Part(part) => Packet::Part(part),
    })
}

fn parse_arp(body: &[u8]) -> Result<Packet<'static>, Malformed> {
    let arp = ArpPacket::new_checked(body).map_err(|_| Malformed::Arp)?;
    let Ok(ArpRepr::EthernetIpv4 {
        operation,
        source_hardware_addr,
        source_protocol_addr,
        target_protocol_addr,
        ..
    }) = ArpRepr::parse(&arp)
    else {
        return Err(Malformed::Arp);
    };
    let mac = Mac(source_hardware_addr.0);
    if !mac.is_station() {
        return Err(Malformed::Arp);
    }
    Ok(match (operation, source_protocol_addr.is_unspecified()) {
        (ArpOperation::Request | ArpOperation::Reply, false) => {
            Packet::Claim { address: source_protocol_addr.into(), mac, replaces: true }
        }
        (ArpOperation::Request, true) => {
            Packet::Query { address: target_protocol_addr.into(), mac }
        }
        _ => Packet::Other,
    })
}

fn parse_ipv4(body: &[u8]) -> Result<Packet<'_>, Malformed> {
    let checks = ChecksumCapabilities::default();
    let ip = Ipv4Packet::new_checked(body).map_err(|_| Malformed::Ip)?;
    let wanted = matches!(ip.next_header(), IpProtocol::Icmp | IpProtocol::Udp);
    if !wanted || ip.more_frags() || ip.frag_offset() != 0 {
        return Ok(Packet::Other);
    }
    let header = Ipv4Repr::parse(&ip, &checks).map_err(|_| Malformed::Ip)?;
    if header.next_header == IpProtocol::Udp {
        let addresses = (header.src_addr.into(), header.dst_addr.into());
        return parse_udp(ip.payload(), addresses);
    }
    let icmp = Icmpv4Packet::new_checked(ip.payload()).map_err(|_| Malformed::Icmp)?;
    if icmp.msg_type() != Icmpv4Message::EchoReply {
        return Ok(Packet::Other);
    }
    match Icmpv4Repr::parse(&icmp, &checks) {
        Ok(Icmpv4Repr::EchoReply { ident, seq_no, data }) => Ok(Packet::EchoReply(EchoReply {
            source: header.src_addr.into(),
            destination: header.dst_addr.into(),
            ident,
            seq: seq_no,
            data,
        })),
        _ => Err(Malformed::Icmp),
    }
}

fn parse_ipv6(body: &[u8], frame_source: Mac) -> Result<Packet<'_>, Malformed> {
    let ip = Ipv6Packet::new_checked(body).map_err(|_| Malformed::Ip)?;
    let header = Ipv6Repr::parse(&ip).map_err(|_| Malformed::Ip)?;
    // Packets with extension headers are ignored: by default hosts send echo replies and NDP
    // without them.
    if header.next_header == IpProtocol::Udp {
        let addresses = (header.src_addr.into(), header.dst_addr.into());
        return parse_udp(ip.payload(), addresses);
    }
    if header.next_header != IpProtocol::Icmpv6 {
        return Ok(Packet::Other);
    }
    let icmp = Icmpv6Packet::new_checked(ip.payload()).map_err(|_| Malformed::Icmp)?;
    let wanted =
        [Icmpv6Message::EchoReply, Icmpv6Message::NeighborAdvert, Icmpv6Message::NeighborSolicit];
    if !wanted.contains(&icmp.msg_type()) {
        return Ok(Packet::Other);
    }
    let checks = ChecksumCapabilities::default();
    match Icmpv6Repr::parse(&header.src_addr, &header.dst_addr, &icmp, &checks) {
        Ok(Icmpv6Repr::EchoReply { ident, seq_no, data }) => Ok(Packet::EchoReply(EchoReply {
            source: header.src_addr.into(),
            destination: header.dst_addr.into(),
            ident,
            seq: seq_no,
            data,
        })),
        Ok(Icmpv6Repr::Ndisc(message)) => parse_ndp(&header, message, frame_source),
        _ => Err(Malformed::Icmp),
    }
}

fn parse_udp(
    body: &[u8],
    (source, destination): (IpAddr, IpAddr),
) -> Result<Packet<'_>, Malformed> {
    let udp = UdpPacket::new_checked(body).map_err(|_| Malformed::Udp)?;
    Ok(Packet::Datagram(Datagram {
        source,
        destination,
        ports: (udp.src_port(), udp.dst_port()),
        data: udp.payload(),
    }))
}

fn parse_ndp(
    header: &Ipv6Repr,
    message: NdiscRepr<'_>,
    frame_source: Mac,
) -> Result<Packet<'static>, Malformed> {
    if header.hop_limit != NDP_HOPS {
        return Err(Malformed::Ndp);
    }
    match message {
        NdiscRepr::NeighborAdvert { flags, target_addr, lladdr } => {
            let solicited = flags.contains(NdiscNeighborFlags::SOLICITED);
            if target_addr.is_multicast() || (header.dst_addr.is_multicast() && solicited) {
                return Err(Malformed::Ndp);
            }
            let mac = match lladdr {
                Some(raw) => raw.as_bytes().try_into().map(Mac).map_err(|_| Malformed::Ndp)?,
                None => frame_source,
            };
            if !mac.is_station() {
                return Err(Malformed::Ndp);
            }
            let replaces = flags.contains(NdiscNeighborFlags::OVERRIDE);
            Ok(Packet::Claim { address: target_addr.into(), mac, replaces })
        }
        NdiscRepr::NeighborSolicit { target_addr, lladdr } => {
            if target_addr.is_multicast() {
                return Err(Malformed::Ndp);
            }
            if !header.src_addr.is_unspecified() {
                return Ok(Packet::Other);
            }
            if lladdr.is_some() || header.dst_addr != solicited_node(header.dst_addr) {
                return Err(Malformed::Ndp);
            }
            Ok(Packet::Query { address: target_addr.into(), mac: frame_source })
        }
        _ => Ok(Packet::Other),
    }
}

/// Asks whether another machine has `address`, without claiming it: an ARP probe (RFC 5227, 2.1.1)
/// or a solicitation without a source address (RFC 4862, 5.4.2).
pub fn query(mac: Mac, address: IpAddr) -> Frame {
    match address {
        IpAddr::V4(address) => {
            arp_frame(mac, ArpOperation::Request, Ipv4Addr::UNSPECIFIED, Mac([0; 6]), address)
        }
        IpAddr::V6(address) => solicit(mac, Ipv6Addr::UNSPECIFIED, address),
    }
}

/// Asks for the hardware address of `address`, from our own address: an ARP request or a
/// solicitation. `None` when the two addresses are of different families.
pub fn ask(mac: Mac, own: IpAddr, address: IpAddr) -> Option<Frame> {
    match (own, address) {
        (IpAddr::V4(own), IpAddr::V4(address)) => {
            Some(arp_frame(mac, ArpOperation::Request, own, Mac([0; 6]), address))
        }
        (IpAddr::V6(own), IpAddr::V6(address)) => Some(solicit(mac, own, address)),
        _ => None,
    }
}

/// An ARP announcement: a request for our own address (RFC 5227, 2.3).
pub fn announce_request(mac: Mac, address: Ipv4Addr) -> Frame {
    arp_frame(mac, ArpOperation::Request, address, Mac([0; 6]), address)
}

/// An ARP announcement in reply form, for hosts that learn from replies only.
pub fn announce_reply(mac: Mac, address: Ipv4Addr) -> Frame {
    arp_frame(mac, ArpOperation::Reply, address, mac, address)
}

/// An unsolicited neighbour advertisement (RFC 4861, 7.2.6) that replaces earlier ones. It goes to
/// all nodes, routers included (RFC 9131). A `router` must set the router flag, or hosts drop their
/// routes through the address (RFC 4861, 7.2.5).
pub fn advertise(mac: Mac, address: Ipv6Addr, router: bool) -> Frame {
    let mut flags = NdiscNeighborFlags::OVERRIDE;
    flags.set(NdiscNeighborFlags::ROUTER, router);
    let message =
        NdiscRepr::NeighborAdvert { flags, target_addr: address, lladdr: Some(raw_address(mac)) };
    ndp_frame(mac, address, ALL_NODES, message)
}

/// An echo request. `None` when the two addresses are of different families.
pub fn echo_request(
    macs: (Mac, Mac),
    addresses: (IpAddr, IpAddr),
    ident: u16,
    seq_no: u16,
    data: &[u8; ECHO_DATA],
) -> Option<Frame> {
    match addresses {
        (IpAddr::V4(_), IpAddr::V4(_)) => {
            let message = Icmpv4Repr::EchoRequest { ident, seq_no, data };
            let len = message.buffer_len();
            let emit = |body: &mut [u8]| {
                let checks = ChecksumCapabilities::default();
                message.emit(&mut Icmpv4Packet::new_unchecked(body), &checks);
            };
            Some(ip_frame(macs, addresses, (IpProtocol::Icmp, HOPS), len, emit))
        }
        (IpAddr::V6(source), IpAddr::V6(destination)) => {
            let message = Icmpv6Repr::EchoRequest { ident, seq_no, data };
            Some(icmpv6(macs, (source, destination), HOPS, &message))
        }
        _ => None,
    }
}

/// A UDP datagram. `None` when the two addresses are of different families, or the data
/// is longer than [`limits::FRAME`].
pub fn datagram(
    macs: (Mac, Mac),
    addresses: (IpAddr, IpAddr),
    (src_port, dst_port): (u16, u16),
    data: &[u8],
) -> Option<Frame> {
    let (source, destination) = addresses;
    if data.len() > limits::FRAME || source.is_ipv4() != destination.is_ipv4() {
        return None;
    }
    let udp = UdpRepr { src_port, dst_port };
    let len = udp.header_len() + data.len();
    let emit = |body: &mut [u8]| {
        udp.emit(
            &mut UdpPacket::new_unchecked(body),
            &source.into(),
            &destination.into(),
            data.len(),
            |place| place.copy_from_slice(data),
            &ChecksumCapabilities::default(),
        );
    };
    Some(ip_frame(macs, addresses, (IpProtocol::Udp, HOPS), len, emit))
}

/// Marks an IP packet of this module as network control, which routers forward first.
pub(crate) fn mark_network_control(frame: &mut Frame) {
    let body = &mut frame[HEADER..];
    // The first four bits are the IP version.
    if body[0] >> 4 == 4 {
        let mut ip = Ipv4Packet::new_unchecked(body);
        ip.set_dscp(NETWORK_CONTROL);
        ip.fill_checksum();
    } else {
        Ipv6Packet::new_unchecked(body).set_traffic_class(NETWORK_CONTROL << 2);
    }
}

fn arp_frame(
    mac: Mac,
    operation: ArpOperation,
    own: Ipv4Addr,
    target: Mac,
    address: Ipv4Addr,
) -> Frame {
    let message = ArpRepr::EthernetIpv4 {
        operation,
        source_hardware_addr: EthernetAddress(mac.0),
        source_protocol_addr: own,
        target_hardware_addr: EthernetAddress(target.0),
        target_protocol_addr: address,
    };
    let macs = (mac, Mac::BROADCAST);
    ethernet_frame(macs, EthernetProtocol::Arp, message.buffer_len(), |body| {
        message.emit(&mut ArpPacket::new_unchecked(body));
    })
}

fn solicit(mac: Mac, own: Ipv6Addr, address: Ipv6Addr) -> Frame {
    // RFC 4861, 4.3: the option must be absent when the source is unspecified.
    let lladdr = (!own.is_unspecified()).then(|| raw_address(mac));
    let message = NdiscRepr::NeighborSolicit { target_addr: address, lladdr };
    ndp_frame(mac, own, solicited_node(address), message)
}

fn ndp_frame(mac: Mac, own: Ipv6Addr, group: Ipv6Addr, message: NdiscRepr<'_>) -> Frame {
    let macs = (mac, group_mac(group));
    icmpv6(macs, (own, group), NDP_HOPS, &Icmpv6Repr::Ndisc(message))
}

fn icmpv6(
    macs: (Mac, Mac),
    (source, destination): (Ipv6Addr, Ipv6Addr),
    hop_limit: u8,
    message: &Icmpv6Repr<'_>,
) -> Frame {
    let addresses = (source.into(), destination.into());
    let kind = (IpProtocol::Icmpv6, hop_limit);
    ip_frame(macs, addresses, kind, message.buffer_len(), |body| {
        let checks = ChecksumCapabilities::default();
        let body = &mut Icmpv6Packet::new_unchecked(body);
        message.emit(&source, &destination, body, &checks);
    })
}

/// Builds a frame with an IP packet whose payload has `len` bytes, written by `emit`. Both
/// addresses are of one family.
fn ip_frame(
    macs: (Mac, Mac),
    (source, destination): (IpAddr, IpAddr),
    (protocol, hop_limit): (IpProtocol, u8),
    len: usize,
    emit: impl FnOnce(&mut [u8]),
) -> Frame {
    let header = IpRepr::new(source.into(), destination.into(), protocol, len, hop_limit);
    let ethertype = match source {
        IpAddr::V4(_) => EthernetProtocol::Ipv4,
        IpAddr::V6(_) => EthernetProtocol::Ipv6,
    };
    ethernet_frame(macs, ethertype, header.buffer_len(), |body| {
        let (head, rest) = body.split_at_mut(header.header_len());
        header.emit(head, &ChecksumCapabilities::default());
        emit(rest);
    })
}

/// Builds an Ethernet frame with a body of `len` bytes, written by `emit`.
fn ethernet_frame(
    (source, destination): (Mac, Mac),
    ethertype: EthernetProtocol,
    len: usize,
    emit: impl FnOnce(&mut [u8]),
) -> Frame {
    let mut frame = Frame::new();
    // Only this module calls it, and its longest message is a datagram of limited length.
    frame.resize(HEADER + len, 0).expect("a control message fits in a frame");
    let (head, body) = frame.split_at_mut(HEADER);
    let header = EthernetRepr {
        src_addr: EthernetAddress(source.0),
        dst_addr: EthernetAddress(destination.0),
        ethertype,
    };
    header.emit(&mut EthernetFrame::new_unchecked(head));
    emit(body);
    ethernet::pad(&mut frame);
    frame
}

fn raw_address(mac: Mac) -> RawHardwareAddress {
    RawHardwareAddress::from_bytes(&mac.0)
}

/// The multicast group that a node joins for each of its addresses (RFC 4291, 2.7.1).
fn solicited_node(address: Ipv6Addr) -> Ipv6Addr {
    let [.., a, b, c] = address.octets();
    Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00 | u16::from(a), u16::from_be_bytes([b, c]))
}

/// The Ethernet address of an IPv6 multicast group (RFC 2464, 7).
fn group_mac(group: Ipv6Addr) -> Mac {
    let [.., a, b, c, d] = group.octets();
    Mac([0x33, 0x33, a, b, c, d])
}

#[cfg(test)]
mod tests;
