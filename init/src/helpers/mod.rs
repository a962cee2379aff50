//! The privileged helper processes. They do everything that may block, so that PID 1 never does.
//!
//! Owns their common part. A helper is this same binary, started by PID 1 with one end of a channel
//! as descriptor 3. It ends when PID 1's end is closed. PID 1 resets the machine when a helper
//! ends, because nothing could be stopped without it. The helpers for the state partition, for
//! images, for balancers and for services' files are the exception: no stop depends on them.

pub(crate) mod balancer;
pub(crate) mod dev;
pub(crate) mod disk;
pub(crate) mod feeder;
pub(crate) mod files;
mod index;
pub(crate) mod net;
pub(crate) mod slots;
mod storage;
pub(crate) mod svc;
mod uevent;
pub(crate) mod volume;

pub(crate) use index::Index;

use std::io::Write;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use kodo_node::io::Exit;
use kodo_sys::process::{Ended, Give, Spawn};
use kodo_sys::root::Home;
use kodo_sys::seqpacket::Channel;
use kodo_sys::{AsFd, BorrowedFd, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::wire::{self, MESSAGE};

/// The descriptor number of the channel in every helper and child.
pub(crate) const CHANNEL: i32 = 3;

/// Real-time priority of the helpers that take part in a release, below that of PID 1.
pub(crate) const PRIORITY: u8 = 10;

/// Tests of helpers that reap all processes below this one take this lock, so that only one runs.
#[cfg(test)]
pub(crate) static REAPING: std::sync::Mutex<()> = std::sync::Mutex::new(());

/// The entries of a directory. None if it does not exist.
fn children(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten();
    entries.filter_map(|entry| Some(entry.ok()?.path())).collect()
}

/// This binary.
pub(crate) const SELF: &str = "/proc/self/exe";

/// A privileged process of this binary, with these arguments and descriptors only.
pub(crate) fn own_process<'a>(arguments: &'a [String], give: &'a [Give<'a>]) -> Spawn<'a> {
    Spawn {
        program: Path::new(SELF),
        arguments,
        environment: &[],
        directory: Path::new("/"),
        home: Home::Ours,
        give,
        cgroup: None,
        confinement: None,
        oom_score: -1000,
        die_with_parent: true,
    }
}

/// A descriptor for a child, under this number.
pub(crate) fn give(number: i32, descriptor: &impl AsFd) -> Give<'_> {
    let descriptor = descriptor.as_fd();
    Give { number, descriptor }
}

/// How a process ended, as the node sees it.
pub(crate) fn exit(ended: Ended) -> Exit {
    match ended {
        Ended::Code(code) => Exit::Code(code),
        Ended::Signal(signal) => Exit::Signal(signal),
    }
}

/// A helper's side of its channel.
pub(crate) struct Link {
    channel: Channel,
    buffer: Vec<u8>,
}

impl Link {
    /// Takes over the inherited channel.
    pub(crate) fn inherit(name: &str) -> Result<Link> {
        kodo_sys::process::set_name(name);
        let name = name.to_owned();
        // Standard error is the kernel's log, which also appears on the console. Each write is a
        // line of its own there.
        std::panic::set_hook(Box::new(move |info| {
            let line = format!("<3>kodo: {name}: {info}\n").replace(":\n", ": ");
            // If this fails, there is no other place to report it.
            let _ = std::io::stderr().write_all(line.as_bytes());
        }));
        Ok(Link::new(Channel::from_fd(kodo_sys::process::inherited(CHANNEL)?)))
    }

    /// A link over any channel.
    pub(crate) fn new(channel: Channel) -> Link {
        Link { channel, buffer: vec![0; MESSAGE] }
    }

    /// A second link over the same channel, for a thread that sends.
    pub(crate) fn try_clone(&self) -> Result<Link> {
        Ok(Link::new(Channel::from_fd(self.channel.as_fd().try_clone_to_owned()?)))
    }

    pub(crate) fn into_fd(self) -> OwnedFd {
        self.channel.into()
    }

    /// Waits for the next message and its descriptor. `None` when PID 1's end is closed.
    pub(crate) fn receive<T: DeserializeOwned>(&mut self) -> Result<Option<(T, Option<OwnedFd>)>> {
        let received = self.channel.receive_waiting(&mut self.buffer)?;
        if received.len == 0 {
            return Ok(None);
        }
        Ok(Some((wire::decode(&self.buffer[..received.len])?, received.descriptor)))
    }

    /// Sends a message. Blocks until there is room.
    pub(crate) fn send<T: Serialize>(&mut self, message: &T) -> Result<()> {
        self.send_with(message, None)
    }

    /// Sends a message with a descriptor attached.
    pub(crate) fn send_with<T: Serialize>(
        &mut self,
        message: &T,
        descriptor: Option<BorrowedFd<'_>>,
    ) -> Result<()> {
        let bytes = wire::encode(message, &mut self.buffer)?;
        self.channel.send_waiting(bytes, descriptor)
    }

    /// Sends a message that may be dropped if PID 1 cannot keep up. Returns whether it was sent.
    pub(crate) fn offer<T: Serialize>(&mut self, message: &T) -> bool {
        wire::encode(message, &mut self.buffer)
            .is_ok_and(|bytes| self.channel.send(bytes, None).is_ok())
    }
}

impl AsFd for Link {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.channel.as_fd()
    }
}
