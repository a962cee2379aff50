//! The blocking end of a channel, for every process but PID 1.

use std::os::fd::OwnedFd;

use kodo_sys::poll::{EventBuffer, Interest, Poller};
use kodo_sys::seqpacket::Channel;
use kodo_sys::{AsFd, BorrowedFd, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::channel::{DATAGRAM, PING};

/// The descriptor number of the channel in every helper and child.
pub const CHANNEL: i32 = 3;

/// A process's end of a channel. It answers pings whenever it receives.
pub struct Link {
    channel: Channel,
    buffer: Vec<u8>,
}

/// The content of one datagram.
#[derive(Debug)]
pub enum Incoming<T> {
    /// With the descriptor that was attached.
    Message(T, Option<OwnedFd>),
    /// It has been answered.
    Ping,
    /// The other end is closed.
    Closed,
}

impl From<OwnedFd> for Link {
    fn from(descriptor: OwnedFd) -> Link {
        Link::new(Channel::from_fd(descriptor))
    }
}

impl Link {
    /// A link over any channel.
    pub fn new(channel: Channel) -> Link {
        Link { channel, buffer: vec![0; DATAGRAM] }
    }

    /// A second link over the same channel, for a thread that sends.
    pub fn try_clone(&self) -> Result<Link> {
        Ok(Link::new(Channel::from_fd(self.channel.as_fd().try_clone_to_owned()?)))
    }

    /// The descriptor, for an asynchronous channel.
    pub fn into_fd(self) -> OwnedFd {
        self.channel.into()
    }

    /// Waits for one datagram, and answers it if it is a ping. Unlike [`Link::receive`] it then
    /// returns, so it suits a loop that polls several sources.
    pub fn receive_one<T: DeserializeOwned>(&mut self) -> Result<Incoming<T>> {
        let received = self.channel.receive_waiting(&mut self.buffer)?;
        Ok(match &self.buffer[..received.len] {
            [] => Incoming::Closed,
            PING => self.channel.send_waiting(PING, None).map(|()| Incoming::Ping)?,
            bytes => Incoming::Message(crate::channel::decode(bytes)?, received.descriptor),
        })
    }

    /// Waits for the next message and its descriptor. `None` when the other end is closed.
    pub fn receive<T: DeserializeOwned>(&mut self) -> Result<Option<(T, Option<OwnedFd>)>> {
        loop {
            match self.receive_one()? {
                Incoming::Message(message, attached) => return Ok(Some((message, attached))),
                Incoming::Ping => {}
                Incoming::Closed => return Ok(None),
            }
        }
    }

    /// Pings the other process.
    pub fn ping(&self) -> Result<()> {
        self.channel.send(PING, None)
    }

    /// Receives a datagram from a less trusted process, without waiting. Returns `None` if it is
    /// the answer to a ping, and an error if the process has exited.
    pub fn take<T: DeserializeOwned>(&mut self) -> Result<Option<T>> {
        let received = self.channel.receive(&mut self.buffer)?;
        match &self.buffer[..received.len] {
            [] => Err(std::io::Error::other("it has exited")),
            PING => Ok(None),
            bytes => Ok(Some(crate::channel::decode(bytes)?)),
        }
    }

    /// Like [`Link::receive`], but a closed channel is an error.
    pub fn expect<T: DeserializeOwned>(&mut self) -> Result<(T, Option<OwnedFd>)> {
        self.receive()?.ok_or_else(|| std::io::Error::other("the other process is gone"))
    }

    /// Waits until a datagram arrives or the other end is closed. Returns false if `limit` passes
    /// first.
    pub fn is_readable_within(&self, limit: Option<std::time::Duration>) -> Result<bool> {
        let poller = Poller::new()?;
        let mut ready = EventBuffer::new();
        poller.add(self, 0, Interest::Read)?;
        poller.wait(&mut ready, limit)?;
        Ok(ready.iter().next().is_some())
    }

    /// Starts a thread that answers pings. For a process that expects no further message.
    pub fn answer_pings(&self) -> Result<()> {
        let mut link = self.try_clone()?;
        std::thread::Builder::new().spawn(move || link.receive::<()>()).map(drop)
    }

    /// Sends a message. Blocks until there is room.
    pub fn send<T: Serialize>(&mut self, message: &T) -> Result<()> {
        self.send_with(message, None)
    }

    /// Sends a message with a descriptor attached.
    pub fn send_with<T: Serialize>(
        &mut self,
        message: &T,
        descriptor: Option<BorrowedFd<'_>>,
    ) -> Result<()> {
        let bytes = crate::channel::encode(message, &mut self.buffer)?;
        self.channel.send_waiting(bytes, descriptor)
    }

    /// Sends a message without blocking, or drops it if the channel is full. Returns whether it was
    /// sent.
    pub fn offer<T: Serialize>(&mut self, message: &T, attached: Option<BorrowedFd<'_>>) -> bool {
        crate::channel::encode(message, &mut self.buffer)
            .is_ok_and(|bytes| self.channel.send(bytes, attached).is_ok())
    }
}

impl AsFd for Link {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.channel.as_fd()
    }
}
