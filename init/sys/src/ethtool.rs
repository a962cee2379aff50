//! The speed of a link (`linux/ethtool.h`).

use std::os::fd::AsRawFd as _;

/// `struct ifreq`, with a pointer in its union.
#[repr(C)]
struct Request {
    name: [u8; 16],
    data: *mut u16,
    padding: [u8; 16],
}

/// The speed in Mbit/s, if the driver knows it. Takes the kernel's RTNL lock.
#[must_use]
pub fn speed(link: &str) -> Option<u32> {
    const GET_SETTINGS: u16 = 1;
    let socket = std::net::UdpSocket::bind((std::net::Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    // `struct ethtool_cmd`. The speed has two halves.
    let mut settings = [0; 22];
    settings[0] = GET_SETTINGS;
    let mut request = Request { name: [0; 16], data: settings.as_mut_ptr(), padding: [0; 16] };
    request.name[..15].get_mut(..link.len())?.copy_from_slice(link.as_bytes());
    // SAFETY: the request has the layout of ifreq, and points to the 44 bytes that the call fills.
    crate::check(unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCETHTOOL, &raw mut request) })
        .ok()?;
    Some(u32::from(settings[14]) << 16 | u32::from(settings[6])).filter(|speed| *speed != u32::MAX)
}
