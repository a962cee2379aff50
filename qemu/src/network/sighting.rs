//! Detects frames whose sender claims a VIP.
//!
//! Owns the parser for one frame: which address it claims, and how. Does not judge.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use serde::Serialize;
use smoltcp::wire::{
    ArpOperation, ArpPacket, ArpRepr, EthernetFrame, Icmpv6Message, Icmpv6Packet, IpProtocol,
    Ipv4Packet, Ipv6Packet, NdiscNeighborFlags, TcpPacket,
};

use super::mac::{EtherType, Mac};
use crate::time::LabTime;

/// How a frame claims a VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClaimKind {
    /// Unasked, to all stations: gratuitous ARP, or an unsolicited neighbour advertisement.
    Announcement,
    /// An answer to an ARP request.
    ArpReply,
    /// An ARP request with the VIP as its sender address.
    ArpRequest,
    /// An answer to a neighbour solicitation.
    Nd,
    /// An IP packet from the VIP. For TCP, only a segment that accepts a connection.
    Ip,
}

impl fmt::Display for ClaimKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Announcement => "announcement",
            Self::ArpReply => "ARP reply",
            Self::ArpRequest => "ARP request",
            Self::Nd => "neighbour advertisement",
            Self::Ip => "IP packet",
        })
    }
}

/// One frame that claimed a VIP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct VipClaim {
    /// When the frame passed the node's LAN cable.
    pub at: LabTime,
    pub vip: IpAddr,
    /// The node at that cable.
    pub node: Arc<str>,
    /// How the frame claimed the VIP.
    pub kind: ClaimKind,
    /// The MAC address that the frame gives for the VIP, or else its source address.
    pub mac: Mac,
    /// Whether the node has passed a new connection on since its last ARP or ND frame for the VIP.
    /// Only a node that has given the VIP up does that.
    pub released: bool,
}

/// The target of a request for a new TCP connection. A node that sends one for a VIP passes it on.
pub(crate) fn syn_destination(frame: &[u8]) -> Option<IpAddr> {
    let eth = EthernetFrame::new_checked(frame).ok()?;
    let is_request = |protocol: IpProtocol, payload: &[u8]| {
        protocol == IpProtocol::Tcp
            && TcpPacket::new_checked(payload).is_ok_and(|tcp| tcp.syn() && !tcp.ack())
    };
    match EtherType::of(frame)? {
        EtherType::IPV4 => {
            let ip = Ipv4Packet::new_checked(eth.payload()).ok()?;
            is_request(ip.next_header(), ip.payload()).then(|| ip.dst_addr().into())
        }
        EtherType::IPV6 => {
            let ip = Ipv6Packet::new_checked(eth.payload()).ok()?;
            is_request(ip.next_header(), ip.payload()).then(|| ip.dst_addr().into())
        }
        _ => None,
    }
}

/// The address that a probe asks for, and the sender. Probes have no source IP address: ARP probes
/// (RFC 5227), and IPv6's duplicate address detection (RFC 4862).
pub(crate) fn probed_address(frame: &[u8]) -> Option<(IpAddr, Mac)> {
    let eth = EthernetFrame::new_checked(frame).ok()?;
    match EtherType::of(frame)? {
        EtherType::ARP => {
            match ArpRepr::parse(&ArpPacket::new_checked(eth.payload()).ok()?).ok()? {
                ArpRepr::EthernetIpv4 {
                    operation: ArpOperation::Request,
                    source_hardware_addr,
                    source_protocol_addr,
                    target_protocol_addr,
                    ..
                } if source_protocol_addr.is_unspecified() => {
                    Some((target_protocol_addr.into(), Mac(source_hardware_addr.0)))
                }
                _ => None,
            }
        }
        EtherType::IPV6 => {
            let ip = Ipv6Packet::new_checked(eth.payload()).ok()?;
            if ip.next_header() != IpProtocol::Icmpv6 || !ip.src_addr().is_unspecified() {
                return None;
            }
            let icmp = Icmpv6Packet::new_checked(ip.payload()).ok()?;
            let asks = icmp.msg_type() == Icmpv6Message::NeighborSolicit;
            asks.then(|| (icmp.target_addr().into(), Mac(eth.src_addr().0)))
        }
        _ => None,
    }
}

/// The address that a frame claims, how, and the MAC address for it. The address need not be a VIP;
/// the caller checks that. ARP probes (RFC 5227, no sender address) and duplicate address detection
/// claim nothing. Nor do packets of an established connection, which may end on the node on which
/// it began.
pub fn claimed_address(frame: &[u8]) -> Option<(IpAddr, ClaimKind, Mac)> {
    let eth = EthernetFrame::new_checked(frame).ok()?;
    let source = Mac(eth.src_addr().0);
    match EtherType::of(frame)? {
        EtherType::ARP => {
            let ArpRepr::EthernetIpv4 {
                operation,
                source_hardware_addr,
                source_protocol_addr,
                target_protocol_addr,
                ..
            } = ArpRepr::parse(&ArpPacket::new_checked(eth.payload()).ok()?).ok()?
            else {
                return None;
            };
            if source_protocol_addr.is_unspecified() {
                return None;
            }
            let kind = match operation {
                _ if source_protocol_addr == target_protocol_addr => ClaimKind::Announcement,
                ArpOperation::Reply if eth.dst_addr().is_multicast() => ClaimKind::Announcement,
                ArpOperation::Reply => ClaimKind::ArpReply,
                ArpOperation::Request => ClaimKind::ArpRequest,
                ArpOperation::Unknown(_) => return None,
            };
            Some((source_protocol_addr.into(), kind, Mac(source_hardware_addr.0)))
        }
        EtherType::IPV4 => {
            let ip = Ipv4Packet::new_checked(eth.payload()).ok()?;
            let accepts = is_outside_connection(ip.next_header(), ip.payload());
            accepts.then(|| (ip.src_addr().into(), ClaimKind::Ip, source))
        }
        EtherType::IPV6 => {
            let ip = Ipv6Packet::new_checked(eth.payload()).ok()?;
            if ip.next_header() == IpProtocol::Icmpv6 {
                let icmp = Icmpv6Packet::new_checked(ip.payload()).ok()?;
                if icmp.msg_type() == Icmpv6Message::NeighborAdvert {
                    let asked = icmp.neighbor_flags().contains(NdiscNeighborFlags::SOLICITED);
                    let kind = if asked { ClaimKind::Nd } else { ClaimKind::Announcement };
                    return Some((icmp.target_addr().into(), kind, source));
                }
            }
            let accepts = is_outside_connection(ip.next_header(), ip.payload());
            accepts.then(|| (ip.src_addr().into(), ClaimKind::Ip, source))
        }
        _ => None,
    }
}

/// Whether the packet belongs to no established connection.
fn is_outside_connection(protocol: IpProtocol, payload: &[u8]) -> bool {
    let segment = (protocol == IpProtocol::Tcp).then(|| TcpPacket::new_checked(payload));
    segment.is_none_or(|segment| segment.is_ok_and(|segment| segment.syn()))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use super::*;
    use crate::network::frames;

    const NODE: Mac = Mac([0x52, 0x54, 0, 0, 1, 1]);
    const ASKER: Mac = Mac([2, 0, 0, 0, 0, 9]);

    #[test]
    fn arp_frames_are_classified() {
        let vip = [192, 168, 0, 33].into();
        let asker = [192, 168, 0, 100].into();
        let of = |frame: Vec<u8>| {
            claimed_address(&frame).map(|(ip, kind, mac)| (ip.to_string(), kind, mac))
        };
        let claim = |kind| Some(("192.168.0.33".to_owned(), kind, NODE));
        assert_eq!(of(frames::arp_announcement(NODE, vip)), claim(ClaimKind::Announcement));
        assert_eq!(of(frames::arp_reply(NODE, vip, ASKER, asker)), claim(ClaimKind::ArpReply));
        assert_eq!(of(frames::arp_request(NODE, vip, asker)), claim(ClaimKind::ArpRequest));
        assert_eq!(
            of(frames::arp_request(NODE, [0; 4].into(), vip)),
            None,
            "a probe claims nothing"
        );
    }

    #[test]
    fn only_probes_have_a_probed_address() {
        let vip = [192, 168, 0, 33].into();
        let probe = frames::arp_request(NODE, [0; 4].into(), vip);
        assert_eq!(probed_address(&probe), Some((vip.into(), NODE)));
        assert_eq!(probed_address(&frames::arp_request(NODE, vip, [192, 168, 0, 1].into())), None);
        assert_eq!(probed_address(&frames::arp_announcement(NODE, vip)), None);
        let vip: Ipv6Addr = "fd00::33".parse().unwrap();
        let probe = frames::solicitation(NODE, Ipv6Addr::UNSPECIFIED, vip);
        assert_eq!(probed_address(&probe), Some((vip.into(), NODE)));
        let question = frames::solicitation(NODE, "fd00::1".parse().unwrap(), vip);
        assert_eq!(probed_address(&question), None);
    }

    #[test]
    fn neighbour_advertisements_are_classified() {
        let vip = "fd00::33".parse().unwrap();
        let asker = "fd00::64".parse().unwrap();
        let of = |frame: Vec<u8>| claimed_address(&frame).map(|(ip, kind, _)| (ip, kind));
        assert_eq!(
            of(frames::advertisement(NODE, vip, None)),
            Some((vip.into(), ClaimKind::Announcement))
        );
        assert_eq!(
            of(frames::advertisement(NODE, vip, Some((ASKER, asker)))),
            Some((vip.into(), ClaimKind::Nd))
        );
        assert_eq!(
            of(frames::solicitation(ASKER, asker, vip)),
            Some((asker.into(), ClaimKind::Ip))
        );
    }

    #[test]
    fn truncated_frames_claim_nothing() {
        let whole = frames::arp_announcement(NODE, [192, 168, 0, 33].into());
        for len in 0..whole.len() {
            assert_eq!(claimed_address(&whole[..len]), None, "{len} bytes");
        }
    }
}
