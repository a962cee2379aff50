//! The speed, queues and rings of a NIC (`linux/ethtool.h`). Each call takes the kernel's RTNL lock.

use std::os::fd::AsRawFd as _;

use crate::Result;

const GET_SETTINGS: u32 = 1;
const GET_RINGS: u32 = 0x10;
const SET_RINGS: u32 = 0x11;
const GET_CHANNELS: u32 = 0x3c;
const SET_CHANNELS: u32 = 0x3d;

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
    let name = request.name[..15].get_mut(..link.len()).ok_or(std::io::ErrorKind::InvalidInput)?;
    name.copy_from_slice(link.as_bytes());
    // SAFETY: the request has the layout of ifreq, and points to as many bytes as any of this module's commands uses.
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

/// Reduces each of a NIC's queue counts (receive, transmit, combined) to `most`, if it is higher.
pub fn limit_queues(link: &str, most: u32) -> Result<()> {
    // In `struct ethtool_channels`: the numbers of queues that receive, send, or do both.
    const COUNTS: [usize; 3] = [5, 6, 8];
    let old = call(link, GET_CHANNELS, Argument::default())?;
    let mut new = old;
    for position in COUNTS {
        new[position] = old[position].min(most);
    }
    if new == old { Ok(()) } else { call(link, SET_CHANNELS, new).map(drop) }
}

/// The entries of each of a NIC's rings: those that receive, and those that send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rings {
    /// What they have now.
    pub sizes: [u32; 2],
    /// What the NIC supports.
    pub most: [u32; 2],
}

/// Reads the current and the maximum sizes of a NIC's rings (`struct ethtool_ringparam`).
pub fn rings(link: &str) -> Result<Rings> {
    let [_, most_in, _, _, most_out, size_in, _, _, size_out, ..] =
        call(link, GET_RINGS, Argument::default())?;
    Ok(Rings { sizes: [size_in, size_out], most: [most_in, most_out] })
}

/// Sets the sizes of a NIC's receive and transmit rings, in that order. The driver may reset a NIC
/// that is up.
pub fn set_rings(link: &str, sizes: [u32; 2]) -> Result<()> {
    let mut rings = call(link, GET_RINGS, Argument::default())?;
    let [_, _, _, _, _, size_in, _, _, size_out, ..] = &mut rings;
    [*size_in, *size_out] = sizes;
    call(link, SET_RINGS, rings).map(drop)
}
