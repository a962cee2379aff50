//! ICMP errors for UDP sockets.

use std::os::fd::{AsFd, AsRawFd as _};

use crate::{Result, check};

/// Makes a socket report every ICMP error. By default Linux hides "host unreachable" (`udp(7)`).
pub fn report_all(socket: impl AsFd, ipv6: bool) -> Result<()> {
    let (level, option) = match ipv6 {
        true => (libc::IPPROTO_IPV6, libc::IPV6_RECVERR),
        false => (libc::IPPROTO_IP, libc::IP_RECVERR),
    };
    let (fd, on) = (socket.as_fd().as_raw_fd(), 1_i32);
    // SAFETY: the option's value is one int, which the call only reads.
    check(unsafe { libc::setsockopt(fd, level, option, (&raw const on).cast(), 4) }).map(drop)
}
