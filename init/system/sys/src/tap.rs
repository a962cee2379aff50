//! A TAP device for tests and benches: a NIC whose frames the caller reads and writes.
//!
//! Owns the device in the network namespace of the calling thread, which should be a new one
//! ([`crate::process::unshare_network`]). Needs CAP_NET_ADMIN. See the kernel's
//! `Documentation/networking/tuntap.rst`.

use std::fs::File;
use std::os::fd::AsRawFd;

use rustix::fs::OFlags;
use rustix::io::Errno;

use crate::Result;

/// `struct ifreq` with its member `ifr_flags`.
#[repr(C, align(8))]
struct Request {
    name: [u8; libc::IFNAMSIZ],
    flags: u16,
    unused: [u8; 22],
}

const _: () = assert!(size_of::<Request>() == size_of::<libc::ifreq>());

/// `IFF_TAP | IFF_NO_PI`: Ethernet frames without a prefix.
const PLAIN_FRAMES: u16 = 0x1002;

/// Creates a NIC with this name. Each read or write of the file is one frame. The NIC exists until
/// the file is closed.
pub fn create(name: &str) -> Result<File> {
    let mut request = Request { name: [0; libc::IFNAMSIZ], flags: PLAIN_FRAMES, unused: [0; 22] };
    let room = request.name[..libc::IFNAMSIZ - 1].get_mut(..name.len());
    room.ok_or(Errno::NAMETOOLONG)?.copy_from_slice(name.as_bytes());
    let device = crate::open("/dev/net/tun", OFlags::RDWR)?;
    // SAFETY: `request` has the layout of an ifreq, and lives during the call.
    crate::check(unsafe { libc::ioctl(device.as_raw_fd(), libc::TUNSETIFF, &raw mut request) })?;
    Ok(device.into())
}
