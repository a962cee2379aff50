//! Every system call of PID 1 and its helpers, and all of kodo's `unsafe`.
//!
//! Owns narrow safe functions over the kernel's interface. Most use rustix; `libc` fills the gaps
//! (signalfd, scheduling class, packet sockets, `clone3`, watchdog requests). This crate has
//! mechanisms only: no policy, no retries, no log lines, and no knowledge of the cluster.
//!
//! Every file descriptor made here is close-on-exec. Errors are `std::io::Error` with the errno of
//! the failed call, which allocates nothing.
#![cfg(target_os = "linux")]

pub mod beneath;
mod bpf;
pub mod capture;
pub mod clock;
pub mod cmdline;
pub mod confine;
pub mod conntrack;
pub mod counting;
pub mod delays;
pub mod disk;
pub mod durable;
pub mod efi;
pub mod ethtool;
pub mod extents;
pub mod filter;
pub mod gate;
pub mod icmp;
pub mod inventory;
pub mod ipvs;
pub mod isolated;
pub mod kmsg;
pub mod link;
pub mod machine;
pub mod mapper;
pub mod memory;
pub mod module;
pub mod mount;
pub mod neighbour;
pub mod netlink;
pub mod nflog;
pub mod nftables;
pub mod packet;
pub mod poll;
pub mod port_guard;
pub mod process;
pub mod processors;
pub mod ready;
pub mod reservation;
pub mod reserved_port;
pub mod root;
mod sandbox;
pub mod schedule;
pub mod seccomp;
pub mod seqpacket;
pub mod signal;
pub mod sockets;
pub mod tap;
pub mod tcp;
pub mod threads;
pub mod time_of_day;
pub mod tty;
pub mod veth;
pub mod watchdog;

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::path::Arg;

pub use std::io::{Error, Result};
pub use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};

/// The errno of an error, or `EIO` if it has none.
#[must_use]
pub fn errno(error: &Error) -> i32 {
    error.raw_os_error().unwrap_or(libc::EIO)
}

/// Whether the call failed because it would have to wait.
#[must_use]
pub fn would_block(error: &Error) -> bool {
    error.kind() == std::io::ErrorKind::WouldBlock
}

/// Turns a libc return value into a result.
fn check(value: libc::c_int) -> Result<libc::c_int> {
    if value < 0 { Err(Error::last_os_error()) } else { Ok(value) }
}

/// Opens an existing file, close-on-exec.
fn open(path: impl Arg, flags: OFlags) -> Result<OwnedFd> {
    Ok(rustix::fs::open(path, flags | OFlags::CLOEXEC, Mode::empty())?)
}

/// Treats the error `done` as success: the work was already done.
fn ignore_errno(done: Errno, result: rustix::io::Result<()>) -> Result<()> {
    match result {
        Err(error) if error != done => Err(error.into()),
        _ => Ok(()),
    }
}
