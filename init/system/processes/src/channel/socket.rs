//! One end of a `SOCK_SEQPACKET` socketpair, for tokio.
//!
//! Owns the descriptor and the message boundaries, not the content. tokio has no type for such
//! sockets. Its datagram socket works too, because `send` and `recv` are the same calls on every
//! connected Unix socket that keeps boundaries.

use std::io;
use std::os::fd::{AsFd as _, OwnedFd};

use kodo_sys::seqpacket;
use tokio::io::Interest;
use tokio::net::UnixDatagram;

/// "Message too long".
const EMSGSIZE: i32 = 90;

/// A connected socket that keeps message boundaries.
#[derive(Debug)]
pub struct Channel(UnixDatagram);

impl Channel {
    /// Takes over the descriptor and makes it non-blocking. Needs a tokio runtime.
    pub fn new(fd: OwnedFd) -> io::Result<Channel> {
        let socket = std::os::unix::net::UnixDatagram::from(fd);
        socket.set_nonblocking(true)?;
        UnixDatagram::from_std(socket).map(Channel)
    }

    /// Waits for one datagram, and the descriptor that comes with it. `None`: the other end is
    /// closed. A datagram that is too long for the buffer is returned empty, and does not decode.
    /// Answers pings meanwhile.
    pub async fn recv<'b>(
        &self,
        buffer: &'b mut [u8],
    ) -> io::Result<Option<(&'b [u8], Option<OwnedFd>)>> {
        loop {
            let receive = || seqpacket::receive(self.0.as_fd(), buffer);
            return match self.0.async_io(Interest::READABLE, receive).await {
                Ok(received) if received.len == 0 => Ok(None),
                Ok(received) if buffer[..received.len] == *crate::channel::PING => {
                    self.send(crate::channel::PING).await?;
                    continue;
                }
                Ok(received) => Ok(Some((&buffer[..received.len], received.descriptor))),
                Err(error) if error.raw_os_error() == Some(EMSGSIZE) => Ok(Some((&[], None))),
                Err(error) => Err(error),
            };
        }
    }

    /// Sends one datagram with a descriptor. Waits while the socket is full.
    pub async fn send_with(&self, datagram: &[u8], descriptor: &OwnedFd) -> io::Result<()> {
        self.0
            .async_io(Interest::WRITABLE, || {
                seqpacket::send(self.0.as_fd(), datagram, descriptor.as_fd())
            })
            .await
    }

    /// Sends one datagram. Waits while the socket is full.
    pub async fn send(&self, datagram: &[u8]) -> io::Result<()> {
        loop {
            match self.0.send(datagram).await {
                Ok(_) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}
