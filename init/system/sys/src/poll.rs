//! epoll with a fixed number of events per wait.
//!
//! It is level-triggered: reading one message from each ready source per wake-up is fair and loses
//! nothing.

use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};

use crate::Result;
use crate::clock::timespec;

/// Most events per wait.
pub const EVENTS: usize = 16;

/// The events to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interest {
    /// Readable.
    Read,
    /// Only a hang-up.
    Nothing,
    /// Readable or writable.
    ReadWrite,
    /// An exceptional condition: cgroup files report changes this way.
    Priority,
}

impl Interest {
    fn flags(self) -> EventFlags {
        match self {
            Interest::Read => EventFlags::IN,
            Interest::Nothing => EventFlags::empty(),
            Interest::ReadWrite => EventFlags::IN | EventFlags::OUT,
            Interest::Priority => EventFlags::PRI,
        }
    }
}

/// An event of one source.
#[derive(Clone, Copy, Debug)]
pub struct ReadyEvent {
    /// The key given to [`Poller::add`].
    pub key: u64,
    /// Readable (or an exceptional condition that was waited for).
    pub read: bool,
    /// Writable.
    pub write: bool,
    /// The other end has closed, or the descriptor has an error.
    pub gone: bool,
}

/// A reusable buffer for the events of one wait. Never allocates.
pub struct EventBuffer {
    events: [Event; EVENTS],
    len: usize,
}

impl EventBuffer {
    /// An empty buffer.
    #[must_use]
    pub fn new() -> EventBuffer {
        EventBuffer {
            events: [Event { flags: EventFlags::empty(), data: EventData::new_u64(0) }; EVENTS],
            len: 0,
        }
    }

    /// The events of the last wait.
    pub fn iter(&self) -> impl Iterator<Item = ReadyEvent> + '_ {
        self.events[..self.len].iter().map(|event| {
            // Copies, because the kernel's structure is packed.
            let flags = event.flags;
            let data = event.data;
            ReadyEvent {
                key: data.u64(),
                read: flags.intersects(EventFlags::IN | EventFlags::PRI),
                write: flags.contains(EventFlags::OUT),
                gone: flags.intersects(EventFlags::HUP | EventFlags::ERR),
            }
        })
    }
}

impl Default for EventBuffer {
    fn default() -> Self {
        EventBuffer::new()
    }
}

/// An epoll instance.
#[derive(Debug)]
pub struct Poller {
    fd: OwnedFd,
}

impl Poller {
    /// An instance without sources.
    pub fn new() -> Result<Poller> {
        Ok(Poller { fd: epoll::create(CreateFlags::CLOEXEC)? })
    }

    /// Watches `source`. Its events carry `key`.
    pub fn add(&self, source: impl AsFd, key: u64, interest: Interest) -> Result<()> {
        let data = EventData::new_u64(key);
        Ok(epoll::add(&self.fd, source, data, interest.flags())?)
    }

    /// Changes the events to wait for.
    pub fn modify(&self, source: impl AsFd, key: u64, interest: Interest) -> Result<()> {
        let data = EventData::new_u64(key);
        Ok(epoll::modify(&self.fd, source, data, interest.flags())?)
    }

    /// Stops watching `source`. Closing a descriptor stops it only if there is no other copy.
    pub fn remove(&self, source: impl AsFd) -> Result<()> {
        Ok(epoll::delete(&self.fd, source)?)
    }

    /// Waits until a source is ready, or for `timeout` (`None`: for ever). A signal does not end
    /// the wait, so no event means that the time has passed.
    pub fn wait(&self, ready: &mut EventBuffer, timeout: Option<Duration>) -> Result<()> {
        let began = timeout.map(|_| Instant::now());
        let mut left = timeout;
        ready.len = 0;
        ready.len = loop {
            match epoll::wait(&self.fd, &mut ready.events[..], left.map(timespec).as_ref()) {
                Err(rustix::io::Errno::INTR) => {
                    left =
                        timeout.zip(began).map(|(all, began)| all.saturating_sub(began.elapsed()));
                }
                result => break result?,
            }
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signal_does_not_end_a_wait() {
        extern "C" fn ignore(_: libc::c_int) {}
        const WAIT: Duration = Duration::from_millis(200);
        // SAFETY: the handler does nothing, and no other test uses this signal.
        unsafe { libc::signal(libc::SIGURG, ignore as *const () as libc::sighandler_t) };
        let waiter = std::thread::spawn(|| {
            let began = Instant::now();
            Poller::new().unwrap().wait(&mut EventBuffer::new(), Some(WAIT)).unwrap();
            began.elapsed()
        });
        let thread = std::os::unix::thread::JoinHandleExt::as_pthread_t(&waiter);
        while !waiter.is_finished() {
            // SAFETY: the thread has not been joined, so its id is valid.
            unsafe { libc::pthread_kill(thread as libc::pthread_t, libc::SIGURG) };
            std::thread::sleep(WAIT / 20);
        }
        assert!(waiter.join().unwrap() >= WAIT);
    }
}
