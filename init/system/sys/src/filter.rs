//! The filters of packet sockets, in classic BPF.
//!
//! Owns the programs that select in the kernel which frames a socket receives. Each kind of traffic
//! has a socket of its own, so a flood of one kind displaces no other. The traffic of services
//! never wakes PID 1.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

/// The frames that a packet socket receives. None is for a VLAN, or is a later IP fragment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameClass {
    /// Frames of an EtherType, also to a multicast address, and UDP to a port.
    Heartbeats {
        /// The EtherType.
        ethertype: u16,
        /// The multicast address.
        group: [u8; 6],
        /// The UDP port, where heartbeats use one.
        udp: Option<u16>,
    },
    /// Echo replies of both families, and UDP to this port. A socket for IPv4 alone would cost
    /// more: it comes after the kernel's IP stack, which must then copy each packet that it
    /// changes.
    Replies(u16),
    /// ARP.
    Arp,
    /// IPv6 neighbour solicitations and advertisements.
    Ndp,
    /// UDP to the port of DHCP clients, and ARP.
    Dhcp,
}

/// `ETH_P_ALL`.
pub(crate) const ALL_TYPES: u16 = 3;

impl FrameClass {
    /// The EtherType to bind its socket to. Frames of other types then do not even reach the
    /// filter.
    pub(crate) fn ethertype(self) -> u16 {
        match self {
            FrameClass::Heartbeats { ethertype, udp: None, .. } => ethertype,
            FrameClass::Arp => 0x0806,
            FrameClass::Ndp => 0x86dd,
            FrameClass::Heartbeats { .. } | FrameClass::Replies(_) | FrameClass::Dhcp => ALL_TYPES,
        }
    }
}

/// The UDP port of DHCP clients (RFC 2131, 4.1).
pub const DHCP_CLIENT: u16 = 68;

/// One instruction, `struct sock_filter`.
pub(crate) type Instruction = libc::sock_filter;

const LD_B_ABS: u16 = 0x30;
const LD_H_ABS: u16 = 0x28;
const LD_W_ABS: u16 = 0x20;
const LD_B_IND: u16 = 0x50;
const LD_H_IND: u16 = 0x48;
const LDX_MSH: u16 = 0xb1;
const JEQ: u16 = 0x15;
const JGT: u16 = 0x25;
const JGE: u16 = 0x35;
const JSET: u16 = 0x45;
const AND: u16 = 0x54;
const RET: u16 = 0x06;

/// `SKF_AD_OFF + SKF_AD_VLAN_TAG_PRESENT`. The NIC strips VLAN tags, so without this test a tagged
/// frame of another network would look like an untagged one.
const VLAN_TAG_PRESENT: u32 = 0xffff_f000 + 48;
/// `SKF_AD_VLAN_TAG`. With VLAN 0, a tag carries only a priority, and the frame counts as untagged.
const VLAN_TAG: u32 = 0xffff_f000 + 44;

/// `SKF_AD_PKTTYPE` and `SKF_AD_IFINDEX`. A socket for one EtherType gets a frame after the kernel
/// has removed its tag. It is then marked `PACKET_OTHERHOST`, or has the index of the VLAN's link.
const PACKET_TYPE: u32 = 0xffff_f000 + 4;
const LINK: u32 = 0xffff_f000 + 8;
const OTHER_HOST: u32 = 3;

/// The offsets of the EtherType and of the IP header in a frame.
const ETHERTYPE: u32 = 12;
const IP_HEADER: u32 = 14;
/// EtherTypes.
const IPV4: u32 = 0x0800;
const IPV6: u32 = 0x86dd;
/// IP protocols.
const ICMP: u32 = 1;
const TCP: u32 = 6;
const UDP: u32 = 17;
const ICMP6: u32 = 58;
/// The bits of the fragment offset in an IPv4 header.
const FRAGMENT_OFFSET: u32 = 0x1fff;

const fn op(code: u16, k: u32) -> Instruction {
    Instruction { code, jt: 0, jf: 0, k }
}

const fn jump(code: u16, k: u32, jt: u8, jf: u8) -> Instruction {
    Instruction { code, jt, jf, k }
}

/// The program that accepts this traffic on the link with this index.
pub(crate) fn program(link: u32, traffic: FrameClass) -> [Instruction; 33] {
    const ARP: u32 = 0x0806;
    // No field of a header has this value.
    const NONE: u32 = u32::MAX;
    // What to accept. The ICMP types are echo reply (0, 129), solicitation and advertisement.
    let (ethertype, icmp, icmp6, udp) = match traffic {
        FrameClass::Heartbeats { ethertype, udp, .. } => {
            (ethertype.into(), NONE, [NONE; 2], udp.map_or(NONE, u32::from))
        }
        FrameClass::Replies(udp) => (NONE, 0, [129, NONE], udp.into()),
        FrameClass::Arp => (ARP, NONE, [NONE; 2], NONE),
        FrameClass::Ndp => (NONE, NONE, [135, 136], NONE),
        FrameClass::Dhcp => (ARP, NONE, [NONE; 2], DHCP_CLIENT.into()),
    };
    // The positions of the jump targets.
    const ACCEPT: u8 = 27;
    const DROP: u8 = 32;
    // A jump is relative to the next instruction.
    const fn to(here: u8, there: u8) -> u8 {
        there - here - 1
    }
    [
        op(LD_B_ABS, VLAN_TAG_PRESENT),
        jump(JEQ, 0, to(1, 5), 0),
        op(LD_H_ABS, VLAN_TAG),
        op(AND, 0xfff),
        jump(JEQ, 0, 0, to(4, DROP)),
        op(LD_H_ABS, ETHERTYPE),
        jump(JEQ, ethertype, to(6, ACCEPT), 0),
        jump(JEQ, IPV6, to(7, 19), 0),
        jump(JEQ, IPV4, 0, to(8, DROP)),
        // IPv4: drop later fragments.
        op(LD_H_ABS, IP_HEADER + 6),
        jump(JSET, FRAGMENT_OFFSET, to(10, DROP), 0),
        op(LDX_MSH, IP_HEADER),
        op(LD_B_ABS, IP_HEADER + 9),
        jump(JEQ, ICMP, 0, to(13, 16)),
        // ICMP: its type.
        op(LD_B_IND, IP_HEADER),
        jump(JEQ, icmp, to(15, ACCEPT), to(15, DROP)),
        // UDP: its destination port.
        jump(JEQ, UDP, 0, to(16, DROP)),
        op(LD_H_IND, IP_HEADER + 2),
        jump(JEQ, udp, to(18, ACCEPT), to(18, DROP)),
        // IPv6: the same, directly after the header.
        op(LD_B_ABS, IP_HEADER + 6),
        jump(JEQ, ICMP6, 0, to(20, 24)),
        op(LD_B_ABS, IP_HEADER + 40),
        jump(JEQ, icmp6[0], to(22, ACCEPT), 0),
        jump(JEQ, icmp6[1], to(23, ACCEPT), to(23, DROP)),
        jump(JEQ, UDP, 0, to(24, DROP)),
        op(LD_H_ABS, IP_HEADER + 40 + 2),
        jump(JEQ, udp, to(26, ACCEPT), to(26, DROP)),
        // ACCEPT, unless the frame is for another host or link.
        op(LD_B_ABS, PACKET_TYPE),
        jump(JEQ, OTHER_HOST, to(28, DROP), 0),
        op(LD_W_ABS, LINK),
        jump(JEQ, link, 0, to(30, DROP)),
        op(RET, 0xffff),
        op(RET, 0),
    ]
}

/// Builds the filter of a packet capture. It drops packets of other links than `links`, IPv4 to
/// `without_hosts`, and TCP from or to `without_port`. The user's program `user_filter` decides on
/// the rest; if it is empty, all are accepted. At most `snap_length` bytes of a packet are kept.
pub(crate) fn for_capture(
    links: &[u32],
    without_port: u16,
    without_hosts: Option<&RangeInclusive<Ipv4Addr>>,
    user_filter: Vec<Instruction>,
    snap_length: u32,
) -> Vec<Instruction> {
    const LDX_IMMEDIATE: u16 = 0x01;
    let mut all = vec![op(LD_W_ABS, LINK)];
    for (position, link) in links.iter().enumerate() {
        all.push(jump(JEQ, *link, u8::try_from(links.len() - position).unwrap_or(0), 0));
    }
    all.push(op(RET, 0));
    if let Some(hosts) = without_hosts {
        all.extend([
            op(LD_H_ABS, ETHERTYPE),
            jump(JEQ, IPV4, 0, 4),
            op(LD_W_ABS, IP_HEADER + 16),
            jump(JGE, hosts.start().to_bits(), 0, 2),
            jump(JGT, hosts.end().to_bits(), 1, 0),
            op(RET, 0),
        ]);
    }
    // The positions of the jump targets in the following part.
    const PORTS: u8 = 12;
    const DROP: u8 = 16;
    const USER_FILTER: u8 = 17;
    const fn to(here: u8, there: u8) -> u8 {
        there - here - 1
    }
    all.extend([
        op(LD_H_ABS, ETHERTYPE),
        jump(JEQ, IPV6, 0, to(1, 5)),
        // IPv6.
        op(LDX_IMMEDIATE, 40),
        op(LD_B_ABS, IP_HEADER + 6),
        jump(JEQ, TCP, to(4, PORTS), to(4, USER_FILTER)),
        // IPv4, unless it is a later fragment.
        jump(JEQ, IPV4, 0, to(5, USER_FILTER)),
        op(LD_B_ABS, IP_HEADER + 9),
        jump(JEQ, TCP, 0, to(7, USER_FILTER)),
        op(LD_H_ABS, IP_HEADER + 6),
        op(AND, FRAGMENT_OFFSET),
        jump(JEQ, 0, 0, to(10, USER_FILTER)),
        op(LDX_MSH, IP_HEADER),
        // Both ports of TCP.
        op(LD_H_IND, IP_HEADER),
        jump(JEQ, without_port.into(), to(13, DROP), 0),
        op(LD_H_IND, IP_HEADER + 2),
        jump(JEQ, without_port.into(), 0, to(15, USER_FILTER)),
        op(RET, 0),
    ]);
    let user_filter = if user_filter.is_empty() { vec![op(RET, u32::MAX)] } else { user_filter };
    all.extend(
        user_filter
            .into_iter()
            .map(|step| if step.code == RET { op(RET, step.k.min(snap_length)) } else { step }),
    );
    all
}

/// Accepts nothing.
pub(crate) const fn nothing() -> [Instruction; 1] {
    [op(RET, 0)]
}
