//! PID 1's side of a helper.
//!
//! Owns its start and its channel. Requests wait in the channel, whose size the kernel limits, and
//! the helper handles them in order. If it cannot keep up, sending fails at once, and the node gets
//! that as a failed action. A helper without requests is checked regularly, so that a hang is found
//! before a takeover needs the helper.

use std::cell::RefCell;
use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_sys::seqpacket::{self, Channel};
use kodo_sys::{AsFd, BorrowedFd, Result, clock};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::helpers::{CHANNEL, give, own_process};
use crate::wire::{self, MESSAGE};

/// Time from a helper's last answer to the next check.
pub(super) const ASK: Duration = Duration::from_secs(10);
/// Time for the answer to a check. A driver that resets its hardware takes many seconds. After one
/// minute the kernel panics by itself because of the hung task.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct Helper {
    name: &'static str,
    channel: Channel,
    pid: i32,
    standing: Standing,
}

/// The result of the latest check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// It answered at this time.
    Works(Duration),
    /// It was asked at this time and has not answered yet.
    Asked(Duration),
    /// The answer is overdue, and this was reported.
    Hangs,
}

/// The result of looking for a message.
pub(super) enum Heard<T> {
    Message(T, Option<OwnedFd>),
    Nothing,
    /// The other end is closed.
    Gone,
    /// Bytes that do not decode.
    Nonsense,
}

impl Helper {
    /// Starts this binary as the helper `name`.
    ///
    /// # Errors
    /// Errors of the kernel.
    pub(crate) fn start(name: &'static str) -> Result<Helper> {
        let (ours, theirs) = seqpacket::pair()?;
        let kernel_log = std::fs::OpenOptions::new().write(true).open("/dev/kmsg");
        let mut descriptors = vec![give(CHANNEL, &theirs)];
        // The text of a panic goes to the kernel's log.
        descriptors.extend(kernel_log.iter().map(|log| give(2, log)));
        let arguments = ["init".to_owned(), name.to_owned()];
        let process = own_process(&arguments, &descriptors).start()?;
        Ok(Helper {
            name,
            channel: ours,
            pid: process.pid,
            standing: Standing::Works(clock::boottime()),
        })
    }

    /// A helper on any channel, without a process.
    #[cfg(test)]
    pub(super) fn over(name: &'static str, channel: Channel) -> Helper {
        Helper { name, channel, pid: 0, standing: Standing::Works(clock::boottime()) }
    }

    /// The name with which it was started.
    pub(super) fn name(&self) -> &'static str {
        self.name
    }

    /// Whether this process is the helper.
    pub(super) fn is(&self, pid: i32) -> bool {
        self.pid == pid
    }

    /// Checks the helper if that is due. Returns true once when it hangs.
    pub(super) fn hangs<T: Serialize>(&mut self, now: Duration, ping: &T) -> bool {
        match self.standing {
            Standing::Works(at) if now >= at + ASK => {
                // If the channel is full, the answer will be missing too.
                let _ = self.send(ping);
                self.standing = Standing::Asked(now);
                false
            }
            Standing::Asked(at) if now >= at + PATIENCE => {
                self.standing = Standing::Hangs;
                true
            }
            _ => false,
        }
    }

    /// The helper answered. Returns whether it was reported as hanging.
    pub(super) fn works(&mut self) -> bool {
        let works = Standing::Works(clock::boottime());
        core::mem::replace(&mut self.standing, works) == Standing::Hangs
    }

    /// Whether the helper has taken all requests. Optional ones must not pile up before it.
    pub(super) fn is_idle(&self) -> bool {
        self.channel.is_drained()
    }

    /// Sends a request.
    ///
    /// # Errors
    /// When the helper does not keep up or is gone.
    pub(crate) fn send<T: Serialize>(&self, message: &T) -> Result<()> {
        send(&self.channel, message)
    }

    /// Sends a request with a descriptor attached.
    pub(crate) fn send_with<T: Serialize>(
        &self,
        message: &T,
        descriptor: Option<BorrowedFd<'_>>,
    ) -> Result<()> {
        send_with(&self.channel, message, descriptor)
    }

    /// Receives the next message.
    pub(super) fn receive<T: DeserializeOwned>(&self, buffer: &mut [u8]) -> Heard<T> {
        receive(&self.channel, buffer)
    }

    /// Waits up to `limit` for the next message. Only for the boot, before the loop.
    pub(crate) fn receive_within<T: DeserializeOwned>(
        &self,
        buffer: &mut [u8],
        limit: std::time::Duration,
    ) -> Option<(T, Option<OwnedFd>)> {
        let poller = kodo_sys::poll::Poller::new().ok()?;
        poller.add(&self.channel, 0, kodo_sys::poll::Interest::Read).ok()?;
        poller.wait(&mut kodo_sys::poll::Ready::new(), Some(limit)).ok()?;
        match self.receive(buffer) {
            Heard::Message(message, descriptor) => Some((message, descriptor)),
            _ => None,
        }
    }
}

impl AsFd for Helper {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.channel.as_fd()
    }
}

/// Sends a message without blocking.
pub(super) fn send<T: Serialize>(channel: &Channel, message: &T) -> Result<()> {
    send_with(channel, message, None)
}

pub(super) fn send_with<T: Serialize>(
    channel: &Channel,
    message: &T,
    descriptor: Option<BorrowedFd<'_>>,
) -> Result<()> {
    thread_local! {
        /// Clearing a buffer of this size for each message would take longer than sending it.
        static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; MESSAGE]);
    }
    BUFFER.with_borrow_mut(|buffer| channel.send(wire::encode(message, buffer)?, descriptor))
}

/// Receives a message without blocking.
pub(super) fn receive<T: DeserializeOwned>(channel: &Channel, buffer: &mut [u8]) -> Heard<T> {
    match channel.receive(buffer) {
        Ok(received) if received.len == 0 => Heard::Gone,
        Ok(received) => match wire::decode(&buffer[..received.len]) {
            Ok(message) => Heard::Message(message, received.descriptor),
            Err(_) => Heard::Nonsense,
        },
        Err(error) if kodo_sys::would_block(&error) => Heard::Nothing,
        Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => Heard::Gone,
        Err(_) => Heard::Nonsense,
    }
}
