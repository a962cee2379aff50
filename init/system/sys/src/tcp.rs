//! Notices that the peer of a TCP connection is gone. See tcp(7).

use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};

use crate::{Result, check};

/// Sends a keepalive probe after `idle`, and fails the connection when a probe or data stays
/// unacknowledged for `timeout`.
pub fn watch_peer(socket: &TcpStream, idle: Duration, timeout: Duration) -> Result<()> {
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, idle)?;
    sockopt::set_tcp_keepintvl(socket, timeout)?;
    Ok(sockopt::set_tcp_user_timeout(socket, timeout.as_millis().try_into().unwrap_or(u32::MAX))?)
}

/// Whether the peer's kernel has acknowledged all that was written (`SIOCOUTQ`).
pub fn is_acknowledged(socket: &TcpStream) -> Result<bool> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: this request writes one int.
    check(unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) })?;
    Ok(bytes == 0)
}

/// Opens a TCP connection, from the address `source` if one is given. Fails with `TimedOut` after
/// `timeout`, which also stays the stream's write timeout.
pub fn connect(to: SocketAddr, source: Option<IpAddr>, timeout: Duration) -> Result<TcpStream> {
    let family = if to.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let socket = rustix::net::socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    if let Some(source) = source {
        rustix::net::bind(&socket, &SocketAddr::new(source, 0))?;
    }
    sockopt::set_socket_timeout(&socket, sockopt::Timeout::Send, Some(timeout))?;
    match rustix::net::connect(&socket, &to) {
        Err(rustix::io::Errno::INPROGRESS) => Err(std::io::ErrorKind::TimedOut.into()),
        result => Ok(result.map(|()| socket.into())?),
    }
}
