//! The BPF programs of the gate. They decide which frames of a VIP pass a NIC.
//!
//! Read first: RFC 826 (ARP), RFC 5227 (probes), RFC 4861 (neighbour discovery), RFC 9669 (BPF).
//!
//! An incoming frame belongs to a VIP if the VIP is its IP destination; an outgoing one, if the VIP
//! is its sender. It is dropped once the VIP's deadline has passed. All other frames pass
//! unchanged: heartbeats, static addresses, ARP probes (sender 0.0.0.0), and frames that are too
//! short for these fields. ARP and multicast solicitations come in, because PID 1 must see other
//! machines' claims; the kernel's answers do not go out. The kernel checks the bounds of each read.
//!
//! VLAN tags are skipped, whether the NIC has stripped them or not, because the kernel treats a
//! frame for VLAN 0 like an untagged one. IPv6 neighbour discovery after extension headers is
//! dropped only by the addresses of its IPv6 header.
//!
//! # Planned move of a VIP
//!
//! TCP is the exception. For a while, the old and the new node of a VIP *share* its connections:
//! each forwards the segments that belong to the other.
//!
//! | gate here | connections with a socket here | new connections | other segments |
//! | --- | --- | --- | --- |
//! | closed, shared | accepted | forwarded to the new node | forwarded to the new node |
//! | open, shared | accepted | accepted | forwarded to the old node |
//! | closed, not shared | | sent back if the holder forwarded them, else dropped | the same |
//!
//! If the neighbour is `ff:ff:ff:ff:ff:ff`, no node takes new connections yet: nothing is
//! forwarded. Clients only wait for an address that resolves, so ARP and advertisements have a
//! second deadline.
//!
//! While a VIP is shared, a node accepts every segment that the other one forwards. So for a new
//! connection that reaches the old node, only the new node's gate decides: once it is open, the new
//! node answers; until then, the old one does. Segments cannot loop: that would need two nodes that
//! both do not share the VIP, and that each take the other one for its holder.
//!
//! A balancer's port has no socket at all, not even a listening one. Both nodes know its
//! connections, so each accepts their segments. The old node only drops SYNs: the new node must not
//! get the VIP before it knows the last connection.

mod deferral;

use std::os::fd::{AsRawFd, BorrowedFd};

use Register::{R0, R1, R2, R3, R4, R5, R6, R7, R8, R9, R10};

pub(super) use self::deferral::deferral;
use super::{ANNOUNCED, BALANCED, NEIGHBOUR, SHARED, UNTIL, shortcut};
use crate::bpf::Hook;
use crate::bpf::code::{Assembler, Condition, Function, Instruction, Label, Register, Size};

/// `TCX_NEXT`: the next program decides, and then the kernel.
pub(super) const PASS: i32 = -1;
/// `TCX_DROP`.
pub(super) const DROP: i32 = 2;

/// The offset of the EtherType, and its values.
const ETHERTYPE: i32 = 12;
const IPV4: u16 = 0x0800;
const IPV6: u16 = 0x86dd;
const ARP: u16 = 0x0806;
const VLAN: u16 = 0x8100;
const SERVICE_VLAN: u16 = 0x88a8;
/// The first byte of an IPv4 header of 20 bytes.
const IPV4_WITHOUT_OPTIONS: i32 = 0x45;
/// Number of VLAN tags that are skipped: more than the kernel strips.
const TAGS: usize = 2;
const TCP: i32 = 6;
const UDP: i32 = 17;
const ICMP6: i32 = 58;
const BGP: u16 = 179;
/// The ports of BFD over one hop and over several, and the length of its datagrams.
const BFD: [u16; 2] = [3784, 4784];
const BFD_LENGTH: u16 = 32;
/// Flags of a TCP header: SYN, and SYN with ACK.
const SYN: i32 = 0x02;
const SYN_ACK: i32 = 0x12;
/// `TCP_LISTEN`, a socket state, and the offset of the state in `struct bpf_sock`.
const TCP_LISTEN: i32 = 10;
const STATE: i16 = 72;
/// Offsets in `struct __sk_buff` of the index of the NIC on which a frame arrived, and of the
/// present one.
const ARRIVAL: i16 = 36;
const NIC: i16 = 40;
/// Offsets there of the pointers to the beginning and the end of the frame's first buffer.
const DATA: i16 = 76;
const DATA_END: i16 = 80;
const HEADER: i16 = 14;
const MAC: i32 = 6;

// Offsets on the stack, from the frame pointer.
/// An address: 16 bytes.
const ADDRESS: i16 = -16;
/// The last four bytes of the address, for IPv4.
const ADDRESS_IPV4: i16 = -4;
/// A VIP's slot number: 4 bytes.
const SLOT: i16 = -20;
/// A field of a header: up to 4 bytes.
const FIELD: i16 = -24;
/// The time: 8 bytes.
const NOW: i16 = -32;
/// The two hardware addresses of a frame: 12 bytes. First those that were read, later those to
/// write.
const ETHERNET: i16 = -48;
/// Addresses and ports of a connection: up to 36 bytes.
const TUPLE: i16 = -88;

/// Offsets of an ARP packet's sender and of a neighbour advertisement's target, and the latter's
/// type.
const ARP_SENDER: i32 = 14;
const TARGET: i32 = 48;
const ADVERTISEMENT: i32 = 136;

/// Offsets of the fields of a TCP segment after the Ethernet header. TCP rarely has IPv4 options or
/// IPv6 extension headers. Such segments are treated like other protocols.
struct TcpOffsets {
    protocol: i32,
    /// Source address, destination address and both ports, which are adjacent.
    tuple: i32,
    len: i32,
    flags: i32,
}

const TCP_IPV4: TcpOffsets = TcpOffsets { protocol: 9, tuple: 12, len: 12, flags: 33 };
const TCP_IPV6: TcpOffsets = TcpOffsets { protocol: 6, tuple: 8, len: 36, flags: 53 };

/// A constant for comparison with two bytes in network order.
fn network_order(value: u16) -> i32 {
    i32::from(u16::from_ne_bytes(value.to_be_bytes()))
}

/// The maps that a program uses.
#[derive(Clone, Copy)]
pub(super) struct Tables<'a> {
    /// Hash map from VIPs (16 bytes; IPv4 mapped, RFC 4291 section 2.5.5.2) to slot numbers.
    pub(super) addresses: BorrowedFd<'a>,
    /// See [`shortcut`].
    pub(super) shortcuts: BorrowedFd<'a>,
    /// An array of [`super::Slot`]s.
    pub(super) slots: BorrowedFd<'a>,
}

/// The exits of a program.
#[derive(Clone, Copy)]
struct Exits {
    pass: Label,
    drop: Label,
}

/// What the gate controls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Also BGP and BFD.
    WithPeerings,
    Vips,
}

/// Assembles the gate's program for one direction.
pub(super) fn program(hook: Hook, tables: Tables<'_>, scope: Scope) -> Vec<Instruction> {
    // The offsets of the destination or the source address.
    let (in_ipv4, in_ipv6): (i16, _) = match hook {
        Hook::Ingress => (16, 24),
        Hook::Egress => (12, 8),
    };
    let mut code = Assembler::default();
    let [pass, drop, slow_path, after_tags, ipv4, has_ipv4_address, ipv6] =
        std::array::from_fn(|_| code.label());
    let exits = Exits { pass, drop };

    // R6 = the frame, R7 = offset of its EtherType, R8 = the EtherType after all tags.
    code.copy(R6, R1);
    // The usual frame is read in place: IPv4 without a tag.
    code.load(R2, Size::Word, R6, DATA);
    code.load(R3, Size::Word, R6, DATA_END);
    code.copy(R4, R2);
    code.add(R4, i32::from(HEADER) + 20);
    code.jump_if_register(R4, Condition::AtLeast, R3, slow_path);
    code.load(R8, Size::Half, R2, HEADER - 2);
    code.jump_if(R8, Condition::NotEqual, network_order(IPV4), slow_path);
    code.load(R1, Size::Word, R2, HEADER + in_ipv4);
    code.store(Size::Word, R10, ADDRESS_IPV4, R1);
    code.set(R7, HEADER.into());
    code.jump(has_ipv4_address);

    // Any other frame: skip its VLAN tags.
    code.place(slow_path);
    code.set(R7, ETHERTYPE);
    for tags in 0..=TAGS {
        read_field(&mut code, 0, Size::Half, pass);
        code.load(R8, Size::Half, R10, FIELD);
        if tags < TAGS {
            let tagged = code.label();
            code.jump_if(R8, Condition::Equal, network_order(VLAN), tagged);
            code.jump_if(R8, Condition::NotEqual, network_order(SERVICE_VLAN), after_tags);
            code.place(tagged);
            code.add(R7, 4);
        }
    }

    // R7 = offset of the header after the Ethernet header.
    code.place(after_tags);
    code.add(R7, 2);
    code.jump_if(R8, Condition::Equal, network_order(IPV4), ipv4);
    code.jump_if(R8, Condition::Equal, network_order(IPV6), ipv6);
    if hook == Hook::Egress {
        code.jump_if(R8, Condition::NotEqual, network_order(ARP), pass);
        read(&mut code, ARP_SENDER, 4, ADDRESS_IPV4, pass);
        find_ipv4_vip(&mut code, tables, pass);
        jump_if_announced(&mut code, pass);
        drop_if_closed(&mut code, drop);
    }
    code.jump(pass);

    // IPv4.
    code.place(ipv4);
    read(&mut code, in_ipv4.into(), 4, ADDRESS_IPV4, pass);
    code.place(has_ipv4_address);
    if scope == Scope::WithPeerings {
        raise_bfd_port(&mut code, &TCP_IPV4);
        drop_peerings(&mut code, tables, &TCP_IPV4, drop);
    }
    find_ipv4_vip(&mut code, tables, pass);
    let plain = code.label();
    jump_if_no_neighbour(&mut code, plain);
    // Twenty bytes of header, without options.
    read_field(&mut code, 0, Size::Byte, pass);
    code.load(R8, Size::Byte, R10, FIELD);
    code.jump_if(R8, Condition::NotEqual, IPV4_WITHOUT_OPTIONS, plain);
    decide_tcp(&mut code, hook, &TCP_IPV4, plain, exits);
    code.place(plain);
    drop_if_closed(&mut code, drop);
    code.jump(pass);

    // IPv6.
    code.place(ipv6);
    if scope == Scope::WithPeerings {
        raise_bfd_port(&mut code, &TCP_IPV6);
        drop_peerings(&mut code, tables, &TCP_IPV6, drop);
    }
    read(&mut code, in_ipv6, 16, ADDRESS, pass);
    let plain = code.label();
    let discovery = code.label();
    find_vip(&mut code, tables, discovery);
    jump_if_no_neighbour(&mut code, plain);
    decide_tcp(&mut code, hook, &TCP_IPV6, plain, exits);
    code.place(plain);
    if hook == Hook::Egress {
        // Neighbour discovery for a VIP may have other addresses in its IPv6 header.
        let closed = code.label();
        let target = code.label();
        drop_if_closed(&mut code, closed);
        code.place(discovery);
        jump_unless_advertisement(&mut code, pass);
        code.jump(target);
        code.place(closed);
        jump_unless_advertisement(&mut code, drop);
        jump_if_announced(&mut code, target);
        code.jump(drop);
        code.place(target);
        read(&mut code, TARGET, 16, ADDRESS, pass);
        find_vip(&mut code, tables, pass);
        jump_if_announced(&mut code, pass);
        drop_if_closed(&mut code, drop);
    } else {
        drop_if_closed(&mut code, drop);
        code.place(discovery);
    }

    code.place(pass);
    code.exit_with(PASS);
    code.place(drop);
    code.exit_with(DROP);
    code.finish()
}

/// Copies `len` bytes at R7 + `offset` of the frame to the stack. Jumps to `short` if the frame is
/// too short.
fn read(code: &mut Assembler, offset: i32, len: i32, to: i16, short: Label) {
    code.copy(R2, R7);
    code.add(R2, offset);
    read_at(code, len, to, short);
}

/// Like [`read`], but from the offset in R2.
fn read_at(code: &mut Assembler, len: i32, to: i16, short: Label) {
    code.copy(R1, R6);
    code.copy(R3, R10);
    code.add(R3, i32::from(to));
    code.set(R4, len);
    code.call(Function::LoadBytes);
    code.jump_if(R0, Condition::NotEqual, 0, short);
}

/// Copies a header's field to the stack.
fn read_field(code: &mut Assembler, offset: i32, size: Size, short: Label) {
    let len = match size {
        Size::Byte => 1,
        Size::Half => 2,
        Size::Word => 4,
        Size::Double => 8,
    };
    read(code, offset, len, FIELD, short);
}

/// Emits the same lookup as [`find_vip`] for the IPv4 address on the stack. It tries the
/// [`shortcut`] table first, and the hash table only if that cannot decide.
fn find_ipv4_vip(code: &mut Assembler, tables: Tables<'_>, not_vip: Label) {
    let hashed = code.label();
    let found = code.label();
    // The address's last byte is the key. The entry tells whether no VIP, one, or several end with
    // it.
    code.load(R1, Size::Byte, R10, ADDRESS_IPV4 + 3);
    code.store(Size::Word, R10, SLOT, R1);
    code.map(R1, tables.shortcuts.as_raw_fd());
    code.copy(R2, R10);
    code.add(R2, i32::from(SLOT));
    code.call(Function::MapLookup);
    code.jump_if(R0, Condition::Equal, 0, hashed);
    code.load(R1, Size::Byte, R0, shortcut::KIND);
    code.jump_if(R1, Condition::Equal, shortcut::NONE.into(), not_vip);
    code.jump_if(R1, Condition::NotEqual, shortcut::ONE.into(), hashed);
    code.load(R1, Size::Word, R0, 0);
    code.load(R2, Size::Word, R10, ADDRESS_IPV4);
    code.jump_if_register(R1, Condition::NotEqual, R2, not_vip);
    code.load(R1, Size::Byte, R0, shortcut::SLOT);
    code.store(Size::Word, R10, SLOT, R1);
    find_slot(code, tables, not_vip);
    code.jump(found);

    // The hash table has it as ::ffff:a.b.c.d.
    code.place(hashed);
    code.store_value(Size::Double, R10, ADDRESS, 0);
    code.store_value(Size::Half, R10, ADDRESS + 8, 0);
    code.store_value(Size::Half, R10, ADDRESS + 10, -1);
    find_vip(code, tables, not_vip);
    code.place(found);
}

/// Looks up the address on the stack. R9 = its slot, and the time is on the stack.
/// Jumps to `not_vip` if the address is not a VIP.
fn find_vip(code: &mut Assembler, tables: Tables<'_>, not_vip: Label) {
    code.map(R1, tables.addresses.as_raw_fd());
    code.copy(R2, R10);
    code.add(R2, i32::from(ADDRESS));
    code.call(Function::MapLookup);
    code.jump_if(R0, Condition::Equal, 0, not_vip);
    code.load(R1, Size::Word, R0, 0);
    code.store(Size::Word, R10, SLOT, R1);
    find_slot(code, tables, not_vip);
}

/// Emits code that moves the source port of the node's own BFD packets to 49152 or above (RFC 5881,
/// 4). BIRD picks any ephemeral port, and that range cannot be narrowed because proxies need all of
/// it. No reply is ever sent to the source port.
fn raise_bfd_port(code: &mut Assembler, header: &TcpOffsets) {
    /// Two bytes change, and a checksum of 0 means none (`BPF_F_MARK_MANGLED_0`).
    const PORT_OF_UDP: i32 = 2 | 0x20;
    let other = code.label();
    let bfd = code.label();
    let ports = header.tuple + header.len - 4;
    // A forwarded frame has arrived on a NIC. The node's own frames have index 0 here.
    code.load(R1, Size::Word, R6, ARRIVAL);
    code.jump_if(R1, Condition::NotEqual, 0, other);
    // The destination port and the length.
    read_field(code, ports + 2, Size::Word, other);
    code.load(R1, Size::Word, R10, FIELD);
    for port in BFD {
        code.jump_if(
            R1,
            Condition::Equal,
            (u32::from(port) << 16 | u32::from(BFD_LENGTH)).to_be().cast_signed(),
            bfd,
        );
    }
    code.jump(other);
    code.place(bfd);
    read_field(code, header.protocol, Size::Byte, other);
    code.load(R1, Size::Byte, R10, FIELD);
    code.jump_if(R1, Condition::NotEqual, UDP, other);
    // R3 = the old source port, R4 = the new one. Correct the checksum, and then store the port.
    read_field(code, ports, Size::Half, other);
    code.load(R3, Size::Half, R10, FIELD);
    code.copy(R4, R3);
    code.and(R4, network_order(0x3fff));
    code.add(R4, network_order(0xc000));
    code.store(Size::Half, R10, FIELD, R4);
    code.copy(R1, R6);
    code.copy(R2, R7);
    code.add(R2, ports + 6);
    code.set(R5, PORT_OF_UDP);
    code.call(Function::ReplaceChecksum);
    code.copy(R1, R6);
    code.copy(R2, R7);
    code.add(R2, ports);
    code.copy(R3, R10);
    code.add(R3, FIELD.into());
    code.set(R4, 2);
    code.set(R5, 0);
    code.call(Function::StoreBytes);
    code.place(other);
}

/// Emits code that drops BGP and BFD once the deadline of their slot has passed. If only BFD were
/// dropped, BGP would announce the routes again.
fn drop_peerings(code: &mut Assembler, tables: Tables<'_>, header: &TcpOffsets, drop: Label) {
    let other = code.label();
    let ports = header.tuple + header.len - 4;
    code.store_value(Size::Word, R10, SLOT, super::PEERINGS.into());
    find_slot(code, tables, other);
    code.load(R1, Size::Double, R9, UNTIL);
    code.jump_if_register(R1, Condition::AtLeast, R0, other);
    read_field(code, header.protocol, Size::Byte, other);
    code.load(R8, Size::Byte, R10, FIELD);
    read_field(code, ports, Size::Word, other);
    for (protocol, at, port) in [(TCP, 0, BGP), (TCP, 2, BGP), (UDP, 2, BFD[0]), (UDP, 2, BFD[1])] {
        let next = code.label();
        code.jump_if(R8, Condition::NotEqual, protocol, next);
        code.load(R1, Size::Half, R10, FIELD + at);
        code.jump_if(R1, Condition::Equal, network_order(port), drop);
        code.place(next);
    }
    code.place(other);
}

/// Emits the lookup of the slot whose number is on the stack, with a jump to `not_vip` if there is
/// none. Afterwards R9 points to the slot, and the current time is in R0 and on the stack.
fn find_slot(code: &mut Assembler, tables: Tables<'_>, not_vip: Label) {
    code.map(R1, tables.slots.as_raw_fd());
    code.copy(R2, R10);
    code.add(R2, i32::from(SLOT));
    code.call(Function::MapLookup);
    code.jump_if(R0, Condition::Equal, 0, not_vip);
    code.copy(R9, R0);
    code.call(Function::BootTime);
    code.store(Size::Double, R10, NOW, R0);
}

/// Emits a jump to `to` if the VIP in R9 has no neighbour. That is the usual case, in which no
/// connections are shared.
fn jump_if_no_neighbour(code: &mut Assembler, to: Label) {
    code.load(R1, Size::Double, R9, NEIGHBOUR);
    code.jump_if(R1, Condition::Equal, 0, to);
}

/// Emits a jump to `drop` if the deadline of the VIP in R9 has passed.
fn drop_if_closed(code: &mut Assembler, drop: Label) {
    code.load(R0, Size::Double, R10, NOW);
    code.load(R1, Size::Double, R9, UNTIL);
    code.jump_if_register(R0, Condition::AtLeast, R1, drop);
}

/// Emits a jump to `to` if ARP and advertisements for the VIP in R9 pass a closed gate.
fn jump_if_announced(code: &mut Assembler, to: Label) {
    code.load(R0, Size::Double, R10, NOW);
    code.load(R1, Size::Double, R9, ANNOUNCED);
    let over = code.label();
    code.jump_if_register(R0, Condition::AtLeast, R1, over);
    code.jump(to);
    code.place(over);
}

/// Emits a jump to `to` unless the IPv6 packet is a neighbour advertisement.
fn jump_unless_advertisement(code: &mut Assembler, to: Label) {
    // The next header of IPv6, and the type of ICMPv6.
    for (offset, value) in [(6, ICMP6), (40, ADVERTISEMENT)] {
        read_field(code, offset, Size::Byte, to);
        code.load(R8, Size::Byte, R10, FIELD);
        code.jump_if(R8, Condition::NotEqual, value, to);
    }
}

/// Emits a jump to `to` if the TCP segment has SYN without ACK. A truncated segment passes.
fn jump_if_syn(code: &mut Assembler, tcp: &TcpOffsets, to: Label, exits: Exits) {
    read_field(code, tcp.flags, Size::Byte, exits.pass);
    code.load(R1, Size::Byte, R10, FIELD);
    code.and(R1, SYN_ACK);
    code.jump_if(R1, Condition::Equal, SYN, to);
}

/// Decides on TCP from or to the VIP in R9. Jumps to `plain` for all other frames.
fn decide_tcp(code: &mut Assembler, hook: Hook, tcp: &TcpOffsets, plain: Label, exits: Exits) {
    read_field(code, tcp.protocol, Size::Byte, exits.pass);
    code.load(R8, Size::Byte, R10, FIELD);
    code.jump_if(R8, Condition::NotEqual, TCP, plain);
    code.load(R0, Size::Double, R10, NOW);
    code.load(R1, Size::Double, R9, SHARED);
    if hook == Hook::Egress {
        code.jump_if_register(R0, Condition::AtLeast, R1, plain);
        code.jump(exits.pass);
        return;
    }
    let [forward, own, shared, closed] = std::array::from_fn(|_| code.label());
    // R8 = 1 if the neighbour sent the frame.
    code.store_value(Size::Double, R10, ETHERNET, 0);
    code.set(R2, MAC);
    read_at(code, MAC, ETHERNET, exits.pass);
    code.load(R1, Size::Double, R10, ETHERNET);
    code.load(R2, Size::Double, R9, NEIGHBOUR);
    code.set(R8, 1);
    let sent = code.label();
    code.jump_if_register(R1, Condition::Equal, R2, sent);
    code.set(R8, 0);
    code.place(sent);
    code.load(R0, Size::Double, R10, NOW);
    code.load(R1, Size::Double, R9, SHARED);
    // Not shared: an open gate passes. A closed one returns what the neighbour sent, and drops the
    // rest.
    let over = code.label();
    code.jump_if_register(R0, Condition::AtLeast, R1, over);
    code.jump(shared);
    code.place(over);
    code.load(R1, Size::Double, R9, UNTIL);
    code.jump_if_register(R0, Condition::AtLeast, R1, closed);
    code.jump(exits.pass);
    code.place(closed);
    code.jump_if(R8, Condition::Equal, 0, exits.drop);
    code.jump(forward);

    // Shared: accept what the neighbour sent, and new connections if the gate is open.
    code.place(shared);
    code.jump_if(R8, Condition::NotEqual, 0, exits.pass);
    code.load(R1, Size::Double, R9, UNTIL);
    code.jump_if_register(R0, Condition::AtLeast, R1, own);
    jump_if_syn(code, tcp, exits.pass, exits);

    // Look for the connection's socket on this node.
    code.place(own);
    read(code, tcp.tuple, tcp.len, TUPLE, exits.pass);
    code.copy(R1, R6);
    code.copy(R2, R10);
    code.add(R2, i32::from(TUPLE));
    code.set(R3, tcp.len);
    code.set(R4, -1);
    code.set(R5, 0);
    code.call(Function::LookupTcp);
    let found = code.label();
    code.jump_if(R0, Condition::NotEqual, 0, found);
    code.load(R1, Size::Double, R9, BALANCED);
    code.jump_if(R1, Condition::Equal, 0, forward);
    jump_if_syn(code, tcp, exits.drop, exits);
    code.jump(exits.pass);
    code.place(found);
    code.load(R8, Size::Word, R0, STATE);
    code.copy(R1, R0);
    code.call(Function::Release);
    code.jump_if(R8, Condition::NotEqual, TCP_LISTEN, exits.pass);

    // Forward the frame to the neighbour, with this node's hardware address as its source.
    code.place(forward);
    code.load(R1, Size::Byte, R9, NEIGHBOUR);
    code.jump_if(R1, Condition::Equal, 0xff, exits.drop);
    code.load(R1, Size::Double, R9, NEIGHBOUR);
    code.store(Size::Double, R10, ETHERNET, R1);
    code.set(R2, 0);
    read_at(code, MAC, ETHERNET + 6, exits.pass);
    code.copy(R1, R6);
    code.set(R2, 0);
    code.copy(R3, R10);
    code.add(R3, i32::from(ETHERNET));
    code.set(R4, 2 * MAC);
    code.set(R5, 0);
    code.call(Function::StoreBytes);
    code.load(R1, Size::Word, R6, NIC);
    code.set(R2, 0);
    code.call(Function::Redirect);
    code.exit();
}
