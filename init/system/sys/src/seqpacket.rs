//! Message channels between PID 1 and its helper processes.
//!
//! Owns a connected pair of `SOCK_SEQPACKET` unix sockets. Messages arrive whole and in order, and
//! may carry descriptors (`SCM_RIGHTS`). An empty message means that the other process has ended.

use std::io::{ErrorKind, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use rustix::io::{Errno, retry_on_intr};
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, ReturnFlags,
    SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketFlags, SocketType,
};

use crate::{Error, Result};

/// Most descriptors in one message.
pub const DESCRIPTORS: usize = 1;

/// One end of a channel.
#[derive(Debug)]
pub struct Channel {
    fd: OwnedFd,
}

/// A received message.
#[derive(Debug)]
pub struct Received {
    /// Its length; 0 if the other end has closed.
    pub len: usize,
    /// The descriptor in the message, if any.
    pub descriptor: Option<OwnedFd>,
}

/// A connected pair, both ends blocking and close-on-exec.
pub fn pair() -> Result<(Channel, Channel)> {
    let (a, b) = rustix::net::socketpair(
        AddressFamily::UNIX,
        SocketType::SEQPACKET,
        SocketFlags::CLOEXEC,
        None,
    )?;
    Ok((Channel { fd: a }, Channel { fd: b }))
}

impl Channel {
    /// Takes over an inherited end.
    #[must_use]
    pub fn from_fd(fd: OwnedFd) -> Channel {
        Channel { fd }
    }

    /// Sends one message without waiting. Fails with `WouldBlock` if the queue is full.
    pub fn send(&self, message: &[u8], descriptor: Option<BorrowedFd<'_>>) -> Result<()> {
        send_on(self.as_fd(), message, descriptor, SendFlags::DONTWAIT)
    }

    /// Whether the other end has received every message that was sent.
    #[must_use]
    pub fn is_drained(&self) -> bool {
        let mut waiting: libc::c_int = 0;
        // SAFETY: SIOCOUTQ, which has the number of TIOCOUTQ, writes one int.
        let result = unsafe { libc::ioctl(self.fd.as_raw_fd(), libc::TIOCOUTQ, &raw mut waiting) };
        result == 0 && waiting == 0
    }

    /// Sends one message, and waits while the queue is full. For helper processes only.
    pub fn send_waiting(&self, message: &[u8], descriptor: Option<BorrowedFd<'_>>) -> Result<()> {
        send_on(self.as_fd(), message, descriptor, SendFlags::empty())
    }

    /// Receives one message without waiting. A message larger than `buffer` is lost, together with
    /// its descriptor: `EMSGSIZE`.
    pub fn receive(&self, buffer: &mut [u8]) -> Result<Received> {
        receive(self.as_fd(), buffer)
    }

    /// Waits for one message. For helper processes only.
    pub fn receive_waiting(&self, buffer: &mut [u8]) -> Result<Received> {
        receive_on(self.as_fd(), buffer, RecvFlags::empty())
    }
}

/// [`Channel::receive`] on any end of a pair.
pub fn receive(channel: BorrowedFd<'_>, buffer: &mut [u8]) -> Result<Received> {
    receive_on(channel, buffer, RecvFlags::DONTWAIT)
}

fn receive_on(channel: BorrowedFd<'_>, buffer: &mut [u8], flags: RecvFlags) -> Result<Received> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(DESCRIPTORS))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let flags = flags | RecvFlags::CMSG_CLOEXEC;
    let parts = &mut [IoSliceMut::new(buffer)];
    let message = retry_after_reset(|| rustix::net::recvmsg(channel, parts, &mut control, flags))?;
    let mut descriptor = None;
    for part in control.drain() {
        if let RecvAncillaryMessage::ScmRights(descriptors) = part {
            descriptor = descriptors.last();
        }
    }
    if message.flags.contains(ReturnFlags::TRUNC) {
        return Err(Error::from_raw_os_error(libc::EMSGSIZE));
    }
    Ok(Received { len: message.bytes, descriptor })
}

/// [`Channel::send`] with a descriptor on any end of a pair.
pub fn send(channel: BorrowedFd<'_>, message: &[u8], descriptor: BorrowedFd<'_>) -> Result<()> {
    send_on(channel, message, Some(descriptor), SendFlags::DONTWAIT)
}

fn send_on(
    channel: BorrowedFd<'_>,
    message: &[u8],
    descriptor: Option<BorrowedFd<'_>>,
    flags: SendFlags,
) -> Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(DESCRIPTORS))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    let rights = SendAncillaryMessage::ScmRights(descriptor.as_slice());
    if descriptor.is_some() && !control.push(rights) {
        return Err(Error::from(ErrorKind::InvalidInput));
    }
    // No SIGPIPE if the other end has closed.
    let flags = flags | SendFlags::NOSIGNAL;
    retry_after_reset(|| {
        rustix::net::sendmsg(channel, &[IoSlice::new(message)], &mut control, flags)
    })?;
    Ok(())
}

/// Repeats a call that fails with `ECONNRESET`. Linux reports that error once, and before any
/// waiting message, if the other end has closed with messages unread (`unix_release_sock`).
fn retry_after_reset<T>(mut call: impl FnMut() -> rustix::io::Result<T>) -> rustix::io::Result<T> {
    match retry_on_intr(&mut call) {
        Err(Errno::CONNRESET) => retry_on_intr(call),
        result => result,
    }
}

impl AsFd for Channel {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

impl From<Channel> for OwnedFd {
    fn from(channel: Channel) -> OwnedFd {
        channel.fd
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_keep_their_bounds_and_carry_descriptors() {
        let (a, b) = pair().unwrap();
        let null = std::fs::File::open("/dev/null").unwrap();
        a.send(b"one", Some(null.as_fd())).unwrap();
        a.send(b"two", None).unwrap();
        let mut buffer = [0; 8];
        let first = b.receive(&mut buffer).unwrap();
        assert_eq!((&buffer[..first.len], first.descriptor.is_some()), (&b"one"[..], true));
        let second = b.receive(&mut buffer).unwrap();
        assert_eq!((&buffer[..second.len], second.descriptor.is_some()), (&b"two"[..], false));
        assert!(crate::would_block(&b.receive(&mut buffer).unwrap_err()));
        drop(a);
        // A child that another test has forked holds a copy of `a` until its `exec`.
        assert_eq!(b.receive_waiting(&mut buffer).unwrap().len, 0);
    }

    #[test]
    fn end_that_closes_with_unread_messages_is_like_any_closed_end() {
        let closed = || {
            let (ours, theirs) = pair().unwrap();
            ours.send(b"unread", None).unwrap();
            theirs.send(b"last", None).unwrap();
            ours
        };
        let ours = closed();
        let mut buffer = [0; 8];
        assert_eq!(ours.receive_waiting(&mut buffer).unwrap().len, 4);
        assert_eq!(ours.receive_waiting(&mut buffer).unwrap().len, 0);
        // A forked child of another test may hold the other end for a moment.
        let ours = closed();
        let refused = std::iter::repeat_with(|| ours.send_waiting(b"late", None));
        assert_eq!(refused.flat_map(Result::err).next().unwrap().kind(), ErrorKind::BrokenPipe);
    }

    #[test]
    fn a_message_too_large_is_an_error_and_the_next_one_arrives() {
        let (a, b) = pair().unwrap();
        a.send(&[1; 16], None).unwrap();
        a.send(&[2; 4], None).unwrap();
        let mut buffer = [0; 8];
        assert_eq!(b.receive(&mut buffer).unwrap_err().raw_os_error(), Some(libc::EMSGSIZE));
        assert_eq!(b.receive(&mut buffer).unwrap().len, 4);
    }

    #[test]
    fn a_full_channel_refuses_instead_of_waiting() {
        let (a, _b) = pair().unwrap();
        let refused = (0..10_000).find_map(|_| a.send(&[0; 1024], None).err()).unwrap();
        assert!(crate::would_block(&refused));
    }
}
