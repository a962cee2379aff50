//! Echo requests, and ICMP errors for UDP sockets.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::{AsFd, AsRawFd as _};
use std::time::{Duration, Instant};

use rustix::net::{AddressFamily, SocketFlags, SocketType, ipproto};

use crate::{Result, check};

/// Makes a socket report every ICMP error. By default Linux hides "host unreachable" (`udp(7)`).
pub fn report_all(socket: impl AsFd, ipv6: bool) -> Result<()> {
    let (level, option) = if ipv6 {
        (libc::IPPROTO_IPV6, libc::IPV6_RECVERR)
    } else {
        (libc::IPPROTO_IP, libc::IP_RECVERR)
    };
    let fd = socket.as_fd().as_raw_fd();
    let on = 1_i32;
    // SAFETY: the option's value is one int, which the call only reads.
    check(unsafe { libc::setsockopt(fd, level, option, (&raw const on).cast(), 4) }).map(drop)
}

/// A socket for echo requests to one host. They are not fragmented.
#[derive(Debug)]
pub struct EchoSocket {
    socket: UdpSocket,
    is_ipv6: bool,
    is_raw: bool,
}

/// The Internet checksum (RFC 1071).
fn checksum(bytes: &[u8]) -> [u8; 2] {
    let words =
        bytes.chunks(2).map(|word| u32::from(word[0]) << 8 | u32::from(*word.get(1).unwrap_or(&0)));
    let sum = words.fold(0, |sum, word| ((sum + word) & 0xffff) + ((sum + word) >> 16));
    let [_, _, high, low] = (!sum).to_be_bytes();
    [high, low]
}

impl EchoSocket {
    /// Opens a socket for pinging `host`, from the address `source` if one is given. The process
    /// needs a group in `net.ipv4.ping_group_range`, or `CAP_NET_RAW`.
    pub fn open(host: IpAddr, source: Option<IpAddr>) -> Result<EchoSocket> {
        let is_ipv6 = host.is_ipv6();
        let (family, protocol, level, discovery) = if is_ipv6 {
            (AddressFamily::INET6, ipproto::ICMPV6, libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER)
        } else {
            (AddressFamily::INET, ipproto::ICMP, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER)
        };
        let open =
            |kind| rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC, Some(protocol));
        let (socket, is_raw) = match open(SocketType::DGRAM) {
            Err(rustix::io::Errno::ACCESS) => (open(SocketType::RAW)?, true),
            socket => (socket?, false),
        };
        crate::packet::set_option(&socket, level, discovery, &libc::IP_PMTUDISC_DO)?;
        report_all(&socket, is_ipv6)?;
        if let Some(source) = source {
            rustix::net::bind(&socket, &SocketAddr::new(source, 0))?;
        }
        rustix::net::connect(&socket, &SocketAddr::new(host, 0))?;
        Ok(EchoSocket { socket: socket.into(), is_ipv6, is_raw })
    }

    /// The local address from which the echo requests are sent.
    pub fn source(&self) -> Result<IpAddr> {
        Ok(self.socket.local_addr()?.ip())
    }

    /// Sends an echo request with `size` bytes of data, and waits for the reply with the same
    /// sequence number. Fails with `TimedOut` after `timeout`.
    pub fn ping(&self, sequence: u16, size: usize, timeout: Duration) -> Result<()> {
        // The ICMP types of an echo request and of its reply.
        let (request, reply) = if self.is_ipv6 { (128, 129) } else { (8, 0) };
        let mut message =
            [&[request, 0, 0, 0, 0, 0][..], &sequence.to_be_bytes(), &vec![0; size]].concat();
        let sum = checksum(&message);
        message[2..4].copy_from_slice(&sum);
        let until = Instant::now() + timeout;
        let mut buffer = [0; 128];
        self.socket.send(&message)?;
        while let Some(left) =
            until.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())
        {
            self.socket.set_read_timeout(Some(left))?;
            match self.socket.recv(&mut buffer) {
                Ok(_) => {}
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
                Err(error) if crate::would_block(&error) => break,
                Err(error) => return Err(error),
            }
            // A raw IPv4 socket also receives the IP header.
            let header =
                if self.is_raw && !self.is_ipv6 { usize::from(buffer[0] & 0xf) * 4 } else { 0 };
            if buffer[header] == reply && buffer[header + 6..header + 8] == sequence.to_be_bytes() {
                return Ok(());
            }
        }
        Err(std::io::ErrorKind::TimedOut.into())
    }
}
