//! Signals as messages: blocks them and reads them from a descriptor, so that no handler ever
//! interrupts the loop.

use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, FromRawFd, OwnedFd};

use crate::{Result, check};

/// The signals that PID 1 handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// SIGCHLD: a child has ended.
    Child,
    /// SIGTERM.
    Terminate,
    /// SIGINT: ctrl-alt-del on the console.
    Interrupt,
    /// SIGPWR: power failure, or the power button.
    Power,
}

const HANDLED: [(Signal, libc::c_int); 4] = [
    (Signal::Child, libc::SIGCHLD),
    (Signal::Terminate, libc::SIGTERM),
    (Signal::Interrupt, libc::SIGINT),
    (Signal::Power, libc::SIGPWR),
];

fn set_of(signals: &[Signal]) -> libc::sigset_t {
    let mut set = MaybeUninit::uninit();
    // SAFETY: the pointer is to a whole sigset_t.
    unsafe { libc::sigemptyset(set.as_mut_ptr()) };
    // SAFETY: sigemptyset initialised it.
    let mut set = unsafe { set.assume_init() };
    for (signal, number) in HANDLED {
        if signals.contains(&signal) {
            // SAFETY: `set` is an initialised sigset_t and the number is valid.
            unsafe { libc::sigaddset(&raw mut set, number) };
        }
    }
    set
}

/// A descriptor that delivers blocked signals.
#[derive(Debug)]
pub struct SignalFd {
    fd: OwnedFd,
}

impl SignalFd {
    /// Blocks `signals` in this process and opens a descriptor that delivers them.
    pub fn new(signals: &[Signal]) -> Result<SignalFd> {
        let set = set_of(signals);
        // SAFETY: `set` is valid; the old mask is not wanted.
        check(unsafe { libc::sigprocmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut()) })?;
        // SAFETY: `set` is valid; -1 asks for a new descriptor.
        let fd = check(unsafe {
            libc::signalfd(-1, &raw const set, libc::SFD_CLOEXEC | libc::SFD_NONBLOCK)
        })?;
        // SAFETY: the kernel just gave us this descriptor; nobody else owns it.
        let fd = unsafe { OwnedFd::from_raw_fd(fd) };
        Ok(SignalFd { fd })
    }

    /// The next pending signal, if any.
    pub fn take(&self) -> Option<Signal> {
        let mut info = [0u8; size_of::<libc::signalfd_siginfo>()];
        match rustix::io::read(&self.fd, &mut info) {
            Ok(len) if len == info.len() => {
                let number = i32::from_ne_bytes([info[0], info[1], info[2], info[3]]);
                let mut handled = HANDLED.into_iter();
                handled.find_map(|(signal, known)| (known == number).then_some(signal))
            }
            _ => None,
        }
    }
}

impl AsFd for SignalFd {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// For a new child: unblocks all signals and ignores none.
pub(crate) fn reset() {
    let set = set_of(&[]);
    // SAFETY: `set` is valid; the old mask is not wanted.
    unsafe { libc::sigprocmask(libc::SIG_SETMASK, &raw const set, std::ptr::null_mut()) };
    // The kernel's `sigaction`: the default handler, no flags, no restorer, an empty mask.
    let default = [0_u64; 4];
    for number in 1..=31 {
        // The C library's function takes a lock since glibc 2.41. Another thread of the parent may
        // have held it, and the child would wait for ever.
        // SAFETY: restores a default action (Rust's start-up made SIGPIPE ignored); KILL
        // and STOP refuse, which is right. `default` is valid, and the old action is not wanted.
        unsafe {
            libc::syscall(
                libc::SYS_rt_sigaction,
                number,
                &raw const default,
                0_usize,
                size_of::<u64>(),
            )
        };
    }
}
