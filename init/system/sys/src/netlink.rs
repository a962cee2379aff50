//! Netlink sockets: requests to rtnetlink, and events about links and devices.
//!
//! Owns the sockets and the framing of messages and attributes. Callers interpret them.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use rustix::io::retry_on_intr;
use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::sockopt::{Timeout, set_socket_recv_buffer_size_force, set_socket_timeout};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

use crate::{Error, Result};

/// Bytes of `struct nfgenmsg`, which precedes the attributes in netfilter's messages.
pub(crate) const NETFILTER_HEADER: usize = 4;

/// `NETLINK_ROUTE` is protocol 0, which is the default.
const ROUTE: Option<rustix::net::Protocol> = None;
const HEADER: usize = 16;
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const NLM_F_REQUEST: u16 = 0x01;
const NLM_F_ACK: u16 = 0x04;
const NLM_F_DUMP: u16 = 0x300;
/// Size of the buffer for one datagram. The kernel sends no larger ones for a dump.
const DATAGRAM: usize = 32 * 1024;
/// Requests in one datagram. The errors of all of them fit in the socket's buffer.
const BATCH: usize = 64;
/// Flag of a request that makes an object.
pub const CREATE: u16 = 0x400;
/// Flag of a request that replaces an existing object.
pub const REPLACE: u16 = 0x100;

/// Encodes an attribute.
#[must_use]
pub fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let len = u16::try_from(4 + value.len()).unwrap_or(u16::MAX);
    let mut bytes = [&len.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// The value of the first attribute of a kind in a sequence of them.
#[must_use]
pub fn find(mut attributes: &[u8], kind: u16) -> Option<&[u8]> {
    // The two highest bits are flags.
    const KIND: u16 = 0x3fff;
    loop {
        let &[a, b, c, d] = attributes.first_chunk()?;
        let len = usize::from(u16::from_ne_bytes([a, b]));
        let value = attributes.get(4..len)?;
        if u16::from_ne_bytes([c, d]) & KIND == kind {
            return Some(value);
        }
        attributes = attributes.get(len.next_multiple_of(4)..)?;
    }
}

/// The value of an attribute that is a 32-bit number.
#[must_use]
pub fn number(attributes: &[u8], kind: u16) -> Option<u32> {
    find(attributes, kind)?.first_chunk().copied().map(u32::from_ne_bytes)
}

/// A request, for [`RouteSocket::request_all`].
#[derive(Clone, Debug)]
pub struct Request {
    /// `nlmsg_type`.
    pub kind: u16,
    /// `nlmsg_flags`.
    pub flags: u16,
    /// The bytes after the header.
    pub payload: Vec<u8>,
}

fn open(
    protocol: Option<rustix::net::Protocol>,
    groups: u32,
    flags: SocketFlags,
) -> Result<OwnedFd> {
    let flags = flags | SocketFlags::CLOEXEC;
    let fd = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, protocol)?;
    rustix::net::bind(&fd, &SocketAddrNetlink::new(0, groups))?;
    Ok(fd)
}

/// One message of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// `nlmsg_type`.
    pub kind: u16,
    /// `nlmsg_seq`.
    pub sequence: u32,
    /// The bytes after the header.
    pub payload: &'a [u8],
}

/// The messages of one datagram. Ends at the first one that is truncated or malformed.
#[derive(Clone, Copy, Debug)]
pub struct Messages<'a>(&'a [u8]);

impl<'a> Messages<'a> {
    /// Parses a datagram from the kernel.
    #[must_use]
    pub fn new(datagram: &'a [u8]) -> Messages<'a> {
        Messages(datagram)
    }
}

impl<'a> Iterator for Messages<'a> {
    type Item = Message<'a>;

    fn next(&mut self) -> Option<Message<'a>> {
        let header = self.0.first_chunk::<HEADER>()?;
        let len = u32::from_ne_bytes([header[0], header[1], header[2], header[3]]) as usize;
        let payload = self.0.get(HEADER..len)?;
        let message = Message {
            kind: u16::from_ne_bytes([header[4], header[5]]),
            sequence: u32::from_ne_bytes([header[8], header[9], header[10], header[11]]),
            payload,
        };
        self.0 = self.0.get(len.next_multiple_of(4)..).unwrap_or(&[]);
        Some(message)
    }
}

/// A socket for requests to rtnetlink, one at a time. They take the kernel's RTNL lock and so may
/// wait for a NIC's driver: for helper processes only.
#[derive(Debug)]
pub struct RouteSocket {
    fd: OwnedFd,
    sequence: u32,
    datagram: Vec<u8>,
}

impl RouteSocket {
    /// Opens the socket. An answer that takes longer than `timeout` is an error.
    pub fn open(timeout: Duration) -> Result<RouteSocket> {
        RouteSocket::of(ROUTE, timeout)
    }

    /// The same for another netlink protocol.
    pub(crate) fn of(
        protocol: Option<rustix::net::Protocol>,
        timeout: Duration,
    ) -> Result<RouteSocket> {
        let fd = open(protocol, 0, SocketFlags::empty())?;
        set_socket_timeout(&fd, Timeout::Recv, Some(timeout))?;
        Ok(RouteSocket { fd, sequence: 0, datagram: vec![0; DATAGRAM] })
    }

    /// Converts a socket that has subscribed to events by a request into their receiver.
    pub(crate) fn into_events(self) -> Events {
        Events { fd: self.fd }
    }

    /// Shrinks the receive buffer to one page, which makes the kernel send a dump in parts of that
    /// size.
    pub(crate) fn with_small_parts(mut self) -> RouteSocket {
        self.datagram.truncate(4096);
        self
    }

    /// Sends one request of type `kind` and waits for the kernel's acknowledgement.
    pub fn request(&mut self, kind: u16, flags: u16, payload: &[u8]) -> Result<()> {
        self.exchange(kind, flags | NLM_F_ACK, payload)?;
        Ok(())
    }

    /// Sends many requests with few system calls. Returns the first error that is not `tolerated`;
    /// some later requests may have been carried out.
    pub fn request_all(&mut self, requests: &[Request], tolerated: &[i32]) -> Result<()> {
        self.request_each(requests, |_, errno| tolerated.contains(&errno))
    }

    /// Like [`RouteSocket::request_all`], but `is_tolerated` decides on each failure. Its arguments
    /// are the request's index in `requests`, and the errno.
    pub(crate) fn request_each(
        &mut self,
        requests: &[Request],
        mut is_tolerated: impl FnMut(usize, i32) -> bool,
    ) -> Result<()> {
        for (batch, first) in requests.chunks(BATCH).zip((0..).step_by(BATCH)) {
            let before = self.sequence;
            let mut datagram = Vec::new();
            for (at, request) in batch.iter().enumerate() {
                // Only the last request needs an acknowledgement: errors are always reported.
                let ack = if at + 1 == batch.len() { NLM_F_ACK } else { 0 };
                datagram.extend(self.encode_message(
                    request.kind,
                    request.flags | ack,
                    &request.payload,
                )?);
            }
            self.transmit(&datagram)?;
            let last = self.sequence;
            let count = self.sequence.wrapping_sub(before);
            let mut done = false;
            while !done {
                for answer in self.receive(count)? {
                    done = answer.sequence == last;
                    let position = first + answer.sequence.wrapping_sub(before) as usize - 1;
                    match parse_ack(&answer) {
                        Err(error) if !is_tolerated(position, crate::errno(&error)) => {
                            return Err(error);
                        }
                        _ => {}
                    }
                }
            }
        }
        Ok(())
    }

    /// Sends requests in one datagram, as nftables wants a transaction. The kernel acknowledges
    /// neither the first nor the last. Returns the first error.
    pub(crate) fn transaction(&mut self, requests: &[Request]) -> Result<()> {
        let before = self.sequence;
        let mut datagram = Vec::new();
        for (at, Request { kind, flags, payload }) in requests.iter().enumerate() {
            let ack = if at + 2 == requests.len() { NLM_F_ACK } else { 0 };
            datagram.extend(self.encode_message(*kind, flags | ack, payload)?);
        }
        self.transmit(&datagram)?;
        loop {
            if let Some(answer) = self.receive(self.sequence.wrapping_sub(before))?.next() {
                return parse_ack(&answer);
            }
        }
    }

    /// Requests one object and returns the kernel's answer.
    pub fn get(&mut self, kind: u16, payload: &[u8]) -> Result<Answer> {
        self.exchange(kind, 0, payload)?.ok_or_else(|| Error::from_raw_os_error(libc::EBADMSG))
    }

    /// Requests all objects of a kind. Calls `each` with the payload of each.
    pub fn dump(&mut self, kind: u16, payload: &[u8], mut each: impl FnMut(&[u8])) -> Result<()> {
        self.try_dump(kind, payload, |object| {
            each(object);
            Ok(())
        })
    }

    /// Like [`RouteSocket::dump`], but stops at the first error of `each`. The socket must not be
    /// used after such an error.
    pub(crate) fn try_dump(
        &mut self,
        kind: u16,
        payload: &[u8],
        mut each: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        self.send(kind, NLM_F_DUMP, payload)?;
        loop {
            for message in self.receive(1)? {
                match message.kind {
                    NLMSG_DONE => return Ok(()),
                    NLMSG_ERROR => return parse_ack(&message),
                    _ => each(message.payload)?,
                }
            }
        }
    }

    /// Sends one request. Returns the kernel's answer, or `None` if that is only an
    /// acknowledgement.
    fn exchange(&mut self, kind: u16, flags: u16, payload: &[u8]) -> Result<Option<Answer>> {
        self.send(kind, flags, payload)?;
        loop {
            match self.receive(1)?.next() {
                None => {}
                Some(answer) if answer.kind == NLMSG_ERROR => {
                    return parse_ack(&answer).map(|()| None);
                }
                Some(Message { kind, payload, .. }) => {
                    let payload = payload.to_vec();
                    return Ok(Some(Answer { kind, payload }));
                }
            }
        }
    }

    fn send(&mut self, kind: u16, flags: u16, payload: &[u8]) -> Result<()> {
        let message = self.encode_message(kind, flags, payload)?;
        self.transmit(&message)
    }

    /// Makes a message with the next sequence number.
    fn encode_message(&mut self, kind: u16, flags: u16, payload: &[u8]) -> Result<Vec<u8>> {
        self.sequence = self.sequence.wrapping_add(1);
        let len = u32::try_from(HEADER + payload.len())
            .map_err(|_| Error::from_raw_os_error(libc::EMSGSIZE))?;
        let message = [
            &len.to_ne_bytes()[..],
            &kind.to_ne_bytes(),
            &(flags | NLM_F_REQUEST).to_ne_bytes(),
            &self.sequence.to_ne_bytes(),
            &0u32.to_ne_bytes(),
            payload,
        ];
        Ok(message.concat())
    }

    fn transmit(&self, datagram: &[u8]) -> Result<()> {
        let kernel = SocketAddrNetlink::new(0, 0);
        rustix::net::sendto(&self.fd, datagram, SendFlags::empty(), &kernel)?;
        Ok(())
    }

    /// The next messages that answer the newest `count` requests. Late answers to earlier requests
    /// are skipped.
    fn receive(&mut self, count: u32) -> Result<impl Iterator<Item = Message<'_>>> {
        let receive = || rustix::net::recv(&self.fd, &mut self.datagram[..], RecvFlags::empty());
        let (len, _) = retry_on_intr(receive)?;
        let newest = self.sequence;
        let messages = Messages::new(&self.datagram[..len]);
        Ok(messages.filter(move |message| newest.wrapping_sub(message.sequence) < count))
    }
}

/// The result in an `NLMSG_ERROR` message: zero acknowledges the request.
fn parse_ack(message: &Message<'_>) -> Result<()> {
    match message.payload.first_chunk::<4>() {
        Some(&[0, 0, 0, 0]) => Ok(()),
        Some(code) => Err(Error::from_raw_os_error(-i32::from_ne_bytes(*code))),
        None => Err(Error::from_raw_os_error(libc::EBADMSG)),
    }
}

/// The kernel's answer to [`RouteSocket::get`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    kind: u16,
    payload: Vec<u8>,
}

impl Answer {
    /// The answer as a message.
    #[must_use]
    pub fn message(&self) -> Message<'_> {
        Message { kind: self.kind, sequence: 0, payload: &self.payload }
    }
}

/// A stream of events from the kernel. Receiving takes no kernel lock.
#[derive(Debug)]
pub struct Events {
    fd: OwnedFd,
}

impl Events {
    /// Changes of network links (`RTM_NEWLINK`, `RTM_DELLINK`).
    pub fn links() -> Result<Events> {
        const RTMGRP_LINK: u32 = 1;
        Ok(Events { fd: open(ROUTE, RTMGRP_LINK, SocketFlags::NONBLOCK)? })
    }

    /// Devices that appear and disappear (uevents). `buffer` is the size of the socket's buffer: a
    /// coldplug causes hundreds of events at once.
    pub fn devices(buffer: usize) -> Result<Events> {
        const KERNEL_EVENTS: u32 = 1;
        Events::subscribe(netlink::KOBJECT_UEVENT, KERNEL_EVENTS, buffer)
    }

    /// Subscribes to the multicast `groups` (a bit mask) of a protocol, with a receive queue of
    /// `buffer` bytes.
    pub(crate) fn subscribe(
        protocol: rustix::net::Protocol,
        groups: u32,
        buffer: usize,
    ) -> Result<Events> {
        let fd = open(Some(protocol), groups, SocketFlags::NONBLOCK)?;
        set_socket_recv_buffer_size_force(&fd, buffer)?;
        Ok(Events { fd })
    }

    /// The next datagram. Fails with `ENOBUFS` if events were lost. The caller must then read the
    /// current state.
    pub fn receive(&self, buffer: &mut [u8]) -> Result<usize> {
        let (len, _) = rustix::net::recv(&self.fd, buffer, RecvFlags::DONTWAIT)?;
        Ok(len)
    }
}

impl AsFd for Events {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(kind: u16, payload: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.extend_from_slice(&u32::try_from(16 + payload.len()).unwrap().to_ne_bytes());
        bytes.extend_from_slice(&kind.to_ne_bytes());
        bytes.extend_from_slice(&[0; 10]);
        bytes.extend_from_slice(payload);
        bytes.resize(bytes.len().next_multiple_of(4), 0);
        bytes
    }

    #[test]
    fn a_datagram_is_split_into_its_messages() {
        let mut datagram = message(16, b"abcde");
        datagram.extend(message(17, b""));
        let found: Vec<_> =
            Messages::new(&datagram).map(|m| (m.kind, m.payload.to_vec())).collect();
        assert_eq!(found, [(16, b"abcde".to_vec()), (17, Vec::new())]);
    }

    #[test]
    fn truncated_message_or_invalid_length_ends_the_datagram() {
        let whole = message(16, b"abcde");
        for end in 0..20 {
            assert_eq!(Messages::new(&whole[..end]).count(), 0, "cut at {end}");
        }
        assert_eq!(Messages::new(&[0; 64]).count(), 0, "a length below the header's");
    }

    #[test]
    fn the_kernel_refuses_an_unknown_link() {
        let mut route = RouteSocket::open(Duration::from_secs(5)).unwrap();
        let nowhere = u32::try_from(i32::MAX).unwrap();
        let error = route.get(crate::link::GET, &crate::link::of(nowhere)).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::ENODEV));
    }
}
