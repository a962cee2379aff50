//! Requests and answers over UDP, which loses both.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use crate::Error;
use crate::deadline::Deadline;

/// How long each transmission of a request waits for its answer. After the last one, the session
/// counts as lost. The times grow, because a login ignores answers to earlier transmissions.
pub(super) const WAITS: [Duration; 4] = [
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(2),
    Duration::from_secs(4),
];
/// Bytes of a datagram. The largest expected answer has fewer than 100.
const DATAGRAM: usize = 1024;

/// A socket that is connected to one controller.
pub(super) struct Link {
    socket: UdpSocket,
    deadline: Deadline,
}

impl Link {
    pub(super) fn open(address: SocketAddr, deadline: Deadline) -> io::Result<Link> {
        let any = match address {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let socket = UdpSocket::bind(SocketAddr::new(any, 0))?;
        socket.connect(address)?;
        Ok(Link { socket, deadline })
    }

    /// Sends a request until `accept` recognises an answer. Ignores all other datagrams.
    pub(super) fn exchange<T>(
        &self,
        mut request: impl FnMut() -> Result<Vec<u8>, Error>,
        mut accept: impl FnMut(&[u8]) -> Option<T>,
    ) -> Result<T, Error> {
        for wait in WAITS {
            if let Some(answer) = self.try_once(&request()?, wait, &mut accept)? {
                return Ok(answer);
            }
        }
        Err(Error::Silent)
    }

    /// Sends a request once. Returns `None` if `accept` recognises no answer within `wait`.
    pub(super) fn try_once<T>(
        &self,
        request: &[u8],
        wait: Duration,
        mut accept: impl FnMut(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        self.deadline.left().ok_or(Error::Silent)?;
        self.socket.send(request)?;
        let wait = self.deadline.within(wait);
        let mut buffer = [0; DATAGRAM];
        while let Some(left) = wait.left() {
            self.socket.set_read_timeout(Some(left))?;
            let length = match self.socket.recv(&mut buffer) {
                Ok(length) => length,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error.into()),
            };
            if let Some(answer) = accept(&buffer[..length]) {
                return Ok(Some(answer));
            }
        }
        Ok(None)
    }

    /// Sends a packet once. Does not wait for an answer, and ignores errors.
    pub(super) fn send_once(&self, packet: &[u8]) {
        let _ = self.socket.send(packet);
    }
}
