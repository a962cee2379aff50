//! Shared by the tests: a socketpair like PID 1's.

use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};

/// The child's end and PID 1's end. std has no type for `SOCK_SEQPACKET`, but its datagram socket
/// makes the same calls.
pub(crate) fn pair() -> (OwnedFd, UnixDatagram) {
    let flags = SocketFlags::CLOEXEC;
    let (child, pid1) =
        socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, flags, None).unwrap();
    let pid1 = UnixDatagram::from(pid1);
    pid1.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    (child, pid1)
}
