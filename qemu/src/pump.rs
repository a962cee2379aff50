//! The wire thread, the only thread that moves data.
//!
//! Owns the loop over all sockets (machines' network ports, serial lines and consoles, loopback
//! ports) and the hosts' TCP/IP stacks. Its state is a [`World`] behind one lock, which it releases
//! while it waits. Other threads change the cables under that lock and wake it. It never waits for
//! a machine: data that a machine does not take is lost and counted, as on a real cable.

mod port;
mod world;

use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};

pub(crate) use port::{Port, PortKind};
pub(crate) use world::PortId;
pub(crate) use world::World;

use crate::error::{Context, Result, thread};

/// Interval at which captures are written to their files.
const FLUSH_INTERVAL: Duration = Duration::from_millis(500);

/// A file descriptor to wait for, and the token that identifies it.
pub(crate) struct Interest {
    fd: Arc<dyn AsFd + Send + Sync>,
    flags: PollFlags,
    token: Token,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Token {
    Listener(PortId),
    Port(PortId),
    Forward(usize),
    /// Any forwarded connection. They are few, so all are checked together.
    Forwarded,
}

/// The world, and the thread that runs it.
pub(crate) struct WireThread {
    world: Arc<Mutex<World>>,
    wake: Arc<OwnedFd>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl WireThread {
    pub(crate) fn start(world: World) -> Result<Self> {
        let wake = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK);
        let wake = Arc::new(wake.context("cannot make an eventfd")?);
        let world = Arc::new(Mutex::new(world));
        let stop = Arc::new(AtomicBool::new(false));
        let thread = thread("wires", {
            let world = Arc::clone(&world);
            let wake = Arc::clone(&wake);
            let stop = Arc::clone(&stop);
            move || run(&world, &wake, &stop)
        })?;
        Ok(Self { world, wake, stop, thread: Some(thread) })
    }

    /// Changes or reads the world between two steps, then wakes the thread.
    pub(crate) fn with<T>(&self, change: impl FnOnce(&mut World) -> T) -> T {
        let result = change(&mut self.world.lock());
        self.wake_thread();
        result
    }

    fn wake_thread(&self) {
        // If the counter is full, the thread is awake already.
        let _ = rustix::io::write(&*self.wake, &1u64.to_ne_bytes());
    }
}

impl Drop for WireThread {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.wake_thread();
        if let Some(thread) = self.thread.take() {
            // A panic of that thread was printed already.
            let _ = thread.join();
        }
        self.world.lock().fabric.flush();
    }
}

/// Steps the world and polls its sockets until `stop` is set.
fn run(world: &Mutex<World>, wake: &OwnedFd, stop: &AtomicBool) {
    let mut flushed = Duration::ZERO;
    while !stop.load(Ordering::Relaxed) {
        let (interests, wait) = {
            let mut world = world.lock();
            let now = world.step();
            if now.saturating_sub(flushed) >= FLUSH_INTERVAL {
                flushed = now;
                world.fabric.flush();
            }
            let wait = world.deadline(now).map(|at| at.saturating_sub(now));
            let wait = wait.unwrap_or(FLUSH_INTERVAL).min(FLUSH_INTERVAL);
            (world.interests(), wait)
        };
        let mut fds = vec![PollFd::new(wake, PollFlags::IN)];
        for Interest { fd, flags, .. } in &interests {
            fds.push(PollFd::from_borrowed_fd((**fd).as_fd(), *flags));
        }
        // Rounded up to the resolution of poll, so that the deadline is over when it returns.
        let wait = Timespec::try_from(wait + Duration::from_micros(50)).ok();
        if poll(&mut fds, wait.as_ref()).is_err() {
            continue;
        }
        let ready: Vec<(Token, PollFlags)> = fds[1..]
            .iter()
            .zip(&interests)
            .filter(|(fd, _)| !fd.revents().is_empty())
            .map(|(fd, interest)| (interest.token, fd.revents()))
            .collect();
        if !fds[0].revents().is_empty() {
            let _ = rustix::io::read(wake, &mut [0; 8]);
        }
        drop(fds);
        let mut world = world.lock();
        for (token, flags) in ready {
            world.handle_ready(token, flags);
        }
    }
}

#[cfg(test)]
mod tests;
