//! A reserved UDP port: the kernel drops datagrams to it without an ICMP error.
//!
//! PID 1 reads the answers to its datagrams on packet sockets, which bypass the kernel's IP stack.
//! The kernel also receives them. Without this reservation it would answer that the port is
//! unreachable.

use std::os::fd::OwnedFd;

use rustix::net::{AddressFamily, IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketFlags, SocketType};
use rustix::net::{bind, socket_with, sockopt};

use crate::packet::attach;
use crate::{Result, filter};

/// Reserves `port` on every address of both families, until the result is dropped.
pub fn reserve(port: u16) -> Result<OwnedFd> {
    let bind_socket = |family, address: SocketAddr| -> Result<OwnedFd> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let fd = socket_with(family, SocketType::DGRAM, flags, None)?;
        if family == AddressFamily::INET6 {
            sockopt::set_ipv6_v6only(&fd, false)?;
        }
        // Attached before the first datagram can arrive, so that none is ever queued.
        attach(&fd, &mut filter::nothing())?;
        bind(&fd, &address)?;
        Ok(fd)
    };
    let any = |address: IpAddr| SocketAddr::from((address, port));
    let dual_stack = bind_socket(AddressFamily::INET6, any(Ipv6Addr::UNSPECIFIED.into()));
    match dual_stack.as_ref().map_err(std::io::Error::raw_os_error) {
        // The kernel has no IPv6.
        Err(Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL)) => {
            bind_socket(AddressFamily::INET, any(Ipv4Addr::UNSPECIFIED.into()))
        }
        _ => dual_stack,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::ErrorKind;
    use std::net::UdpSocket;
    use std::time::Duration;

    /// The error that a sender gets for a datagram to `port`.
    fn sender_error(host: &str, port: u16) -> ErrorKind {
        let sender = UdpSocket::bind((host, 0)).unwrap();
        sender.connect((host, port)).unwrap();
        sender.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
        sender.send(b"answer").unwrap();
        // The end of another test's child can interrupt a wait with a timeout.
        let mut errors = std::iter::repeat_with(|| sender.recv(&mut [0; 16]).unwrap_err().kind());
        errors.find(|kind| *kind != ErrorKind::Interrupted).unwrap()
    }

    #[test]
    fn reserved_port_drops_datagrams_without_an_icmp_error() {
        let held = UdpSocket::from(reserve(0).unwrap());
        let port = held.local_addr().unwrap().port();
        assert_eq!(sender_error("127.0.0.1", port), ErrorKind::WouldBlock);
        held.set_nonblocking(true).unwrap();
        let read = held.recv(&mut [0; 16]).unwrap_err();
        assert_eq!(read.kind(), ErrorKind::WouldBlock, "nothing waits there");
        assert_eq!(reserve(port).unwrap_err().kind(), ErrorKind::AddrInUse, "it is taken");
        drop(held);
        // The kernel limits how many such errors it sends.
        let refused = || sender_error("127.0.0.1", port) == ErrorKind::ConnectionRefused;
        assert!((0..100).any(|_| refused()), "the port is free again");
    }
}
