//! The link settings, offloads, queues and rings of a NIC (`linux/ethtool.h`). Each call takes the
//! kernel's RTNL lock.

use std::io::ErrorKind;
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use crate::Result;
use crate::netlink::{RouteSocket, attribute, find};

const GET_SETTINGS: u32 = 1;
const GET_RINGS: u32 = 0x10;
const SET_RINGS: u32 = 0x11;
const GET_CHANNELS: u32 = 0x3c;
const SET_CHANNELS: u32 = 0x3d;
const GET_PAUSE: u32 = 0x12;
const SET_PAUSE: u32 = 0x13;
const GET_FEC: u32 = 0x50;
const SET_FEC: u32 = 0x51;

/// Each FEC mode with its bit.
const FEC_MODES: [(&str, u32); 5] =
    [("auto", 1 << 1), ("off", 1 << 2), ("rs", 1 << 3), ("baser", 1 << 4), ("llrs", 1 << 5)];
/// Each offload's name, the command that reads it, and its bit in the result. The command that sets
/// it has the next higher number.
const OFFLOADS: [(&str, u32, u32); 9] = [
    ("rx", 0x14, 1),
    ("tx", 0x16, 1),
    ("sg", 0x18, 1),
    ("tso", 0x1e, 1),
    ("gso", 0x23, 1),
    ("gro", 0x2b, 1),
    ("lro", 0x25, 1 << 15),
    ("rxvlan", 0x25, 1 << 8),
    ("txvlan", 0x25, 1 << 7),
];

/// The argument of a command, which comes first. None of these commands has a longer one.
type Argument = [u32; 11];

/// `struct ifreq`, with a pointer in its union.
#[repr(C)]
struct Request {
    name: [u8; 16],
    data: *mut u32,
    padding: [u8; 16],
}

/// Runs an ethtool command on a NIC by `SIOCETHTOOL`. Returns `argument` as the kernel has filled
/// it in.
fn call(link: &str, command: u32, mut argument: Argument) -> Result<Argument> {
    let socket = std::net::UdpSocket::bind((std::net::Ipv4Addr::UNSPECIFIED, 0))?;
    argument[0] = command;
    let mut request = Request { name: [0; 16], data: argument.as_mut_ptr(), padding: [0; 16] };
    let name = request.name[..15].get_mut(..link.len()).ok_or(ErrorKind::InvalidInput)?;
    name.copy_from_slice(link.as_bytes());
    // SAFETY: the request has the layout of ifreq, and points to as many bytes as any of this
    // module's commands uses.
    crate::check(unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCETHTOOL, &raw mut request) })?;
    Ok(argument)
}

/// The speed in Mbit/s, if the driver knows it.
#[must_use]
pub fn speed(link: &str) -> Option<u32> {
    // In `struct ethtool_cmd`, the speed has two halves.
    let [_, _, _, low, _, _, _, high, ..] = call(link, GET_SETTINGS, Argument::default()).ok()?;
    Some(high << 16 | low & 0xffff).filter(|speed| *speed != u32::MAX)
}

/// Reads a structure, changes it, and writes it if it differs: a write may reset the NIC.
fn change(link: &str, [get, set]: [u32; 2], edit: impl FnOnce(&mut Argument)) -> Result<()> {
    let old = call(link, get, Argument::default())?;
    let mut new = old;
    edit(&mut new);
    if new == old { Ok(()) } else { call(link, set, new).map(drop) }
}

/// Whether the speed is negotiated.
#[must_use]
pub fn autoneg(link: &str) -> Option<bool> {
    let [_phy, _transceiver, autoneg, _] =
        call(link, GET_SETTINGS, Argument::default()).ok()?[4].to_ne_bytes();
    Some(autoneg != 0)
}

/// Sets the speed with full duplex, and autonegotiation. This uses netlink
/// (`linux/ethtool_netlink.h`), because only there the kernel limits the advertised modes to that
/// speed.
pub fn set_speed(
    link: &str,
    speed: Option<u32>,
    autoneg: Option<bool>,
    timeout: Duration,
) -> Result<()> {
    const CONTROLLER: u16 = 0x10;
    const GET_FAMILY: [u8; 4] = [3, 1, 0, 0];
    const FAMILY_ID: u16 = 1;
    const NAME: u16 = 2;
    const SET_LINK_MODES: [u8; 4] = [5, 1, 0, 0];
    const NESTED_HEADER: u16 = 0x8001;
    const AUTONEG: u16 = 2;
    const SPEED: u16 = 5;
    const DUPLEX: u16 = 6;
    let named = |name: &str| attribute(NAME, &[name.as_bytes(), &[0]].concat());
    let mut socket = RouteSocket::of(Some(rustix::net::netlink::GENERIC), timeout)?;
    let answer = socket.get(CONTROLLER, &[&GET_FAMILY[..], &named("ethtool")].concat())?;
    let family = answer
        .message()
        .payload
        .get(GET_FAMILY.len()..)
        .and_then(|all| find(all, FAMILY_ID)?.first_chunk());
    let mut request = [&SET_LINK_MODES[..], &attribute(NESTED_HEADER, &named(link))].concat();
    if let Some(on) = autoneg {
        request.extend(attribute(AUTONEG, &[on.into()]));
    }
    if let Some(speed) = speed {
        request.extend([attribute(SPEED, &speed.to_ne_bytes()), attribute(DUPLEX, &[1])].concat());
    }
    socket.request(u16::from_ne_bytes(*family.ok_or(ErrorKind::InvalidData)?), 0, &request)?;
    // Some drivers ignore this without an error.
    if autoneg.is_some() && self::autoneg(link) != autoneg {
        Err(ErrorKind::Unsupported.into())
    } else {
        Ok(())
    }
}

/// The FEC mode in use.
#[must_use]
pub fn fec(link: &str) -> Option<&'static str> {
    let [_, active, ..] = call(link, GET_FEC, Argument::default()).ok()?;
    FEC_MODES.iter().rfind(|(_, bit)| active & bit != 0).map(|(name, _)| *name)
}

/// Sets the FEC mode with this name.
pub fn set_fec(link: &str, mode: &str) -> Result<()> {
    let (_, bit) =
        FEC_MODES.into_iter().find(|(name, _)| *name == mode).ok_or(ErrorKind::InvalidInput)?;
    change(link, [GET_FEC, SET_FEC], |[_, _active, configured, ..]| *configured = bit)
}

/// Whether the NIC sends or obeys pause frames.
#[must_use]
pub fn pause(link: &str) -> Option<bool> {
    let [_, _negotiated, obeys, sends, ..] = call(link, GET_PAUSE, Argument::default()).ok()?;
    Some(obeys | sends != 0)
}

/// Turns pause frames on or off in both directions.
pub fn set_pause(link: &str, on: bool) -> Result<()> {
    let set = |keeps_negotiation: bool| {
        change(link, [GET_PAUSE, SET_PAUSE], |[_, negotiated, obeys, sends, ..]| {
            [*negotiated, *obeys, *sends] =
                [*negotiated != 0 && keeps_negotiation, on, on].map(u32::from);
        })
    };
    // Some drivers ignore the directions while they negotiate, and others cannot stop negotiating.
    set(on).or_else(|_| set(true))
}

/// The names of the offloads that are on.
pub fn offloads(link: &str) -> impl Iterator<Item = &'static str> {
    let is_on = |(_, get, bit): &(_, u32, u32)| {
        call(link, *get, Argument::default()).is_ok_and(|[_, flags, ..]| flags & bit != 0)
    };
    OFFLOADS.into_iter().filter(is_on).map(|(name, ..)| name)
}

/// Turns the offload with this name off. Fails if it stays on.
pub fn disable_offload(link: &str, offload: &str) -> Result<()> {
    let (_, get, bit) =
        OFFLOADS.into_iter().find(|(name, ..)| *name == offload).ok_or(ErrorKind::InvalidInput)?;
    change(link, [get, get + 1], |[_, flags, ..]| *flags &= !bit)?;
    if offloads(link).any(|name| name == offload) {
        Err(ErrorKind::Unsupported.into())
    } else {
        Ok(())
    }
}

/// The number of queues that a NIC receives on when it is up.
pub fn receive_queues(link: &str) -> Result<u32> {
    let [_, _, _, _, _, receiving, _, _, combined, ..] =
        call(link, GET_CHANNELS, Argument::default())?;
    Ok(receiving + combined)
}

/// Reduces each of a NIC's queue counts (receive, transmit, combined) to `most`, if it is higher.
pub fn limit_queues(link: &str, most: u32) -> Result<()> {
    // In `struct ethtool_channels`: the numbers of queues that receive, send, or do both.
    const COUNTS: [usize; 3] = [5, 6, 8];
    change(link, [GET_CHANNELS, SET_CHANNELS], |channels| {
        for position in COUNTS {
            channels[position] = channels[position].min(most);
        }
    })
}

/// The entries of each of a NIC's rings: those that receive, and those that send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RingSizes {
    /// What they have now.
    pub sizes: [u32; 2],
    /// What the NIC supports.
    pub most: [u32; 2],
}

/// Reads the current and the maximum sizes of a NIC's rings (`struct ethtool_ringparam`).
pub fn rings(link: &str) -> Result<RingSizes> {
    let [_, most_in, _, _, most_out, size_in, _, _, size_out, ..] =
        call(link, GET_RINGS, Argument::default())?;
    Ok(RingSizes { sizes: [size_in, size_out], most: [most_in, most_out] })
}

/// Sets the sizes of a NIC's receive and transmit rings, in that order. The driver may reset a NIC
/// that is up.
pub fn set_rings(link: &str, sizes: [u32; 2]) -> Result<()> {
    let mut rings = call(link, GET_RINGS, Argument::default())?;
    let [_, _, _, _, _, size_in, _, _, size_out, ..] = &mut rings;
    [*size_in, *size_out] = sizes;
    call(link, SET_RINGS, rings).map(drop)
}
