//! Persistent reservations of SCSI and NVMe disks (`Documentation/block/pr.rst`).
//!
//! The type is always Write Exclusive: everybody may read, and only the holder may write. Under the
//! "registrants only" types every machine with a registered key may. Any call may block for as long
//! as the disk does.

use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::Path;

use rustix::fs::OFlags;

use crate::{Error, Result};

const REGISTER: libc::Ioctl = 0x4018_70c8;
const RESERVE: libc::Ioctl = 0x4010_70c9;
const PREEMPT_ABORT: libc::Ioctl = 0x4018_70cc;
/// `PR_FL_IGNORE_KEY`: whatever key this machine had before.
const IGNORE_KEY: u64 = 1;
/// `PR_WRITE_EXCLUSIVE`.
const TYPE: u64 = 1;
/// `PR_STS_RESERVATION_CONFLICT`.
const CONFLICT: libc::c_int = 0x18;

/// The reservations of a whole disk. Each call returns false if the disk reports a conflict.
#[derive(Debug)]
pub struct Reservations(OwnedFd);

impl Reservations {
    /// Opens a disk. The kernel refuses all calls for a partition.
    pub fn open(disk: &Path) -> Result<Reservations> {
        crate::open(disk, OFlags::RDWR).map(Reservations)
    }

    /// Registers this machine's key, if its present key is `old`, or if it has none and `old` is 0.
    pub fn register(&self, old: u64, key: u64) -> Result<bool> {
        self.call(REGISTER, [old, key, 0])
    }

    /// Removes this machine's key if it is this one, and with it its reservation.
    pub fn unregister(&self, key: u64) -> Result<bool> {
        // With an old key, Linux 6.12 would make NVMe replace it by 0 and keep the reservation.
        Ok(self.register(key, key)? && self.call(REGISTER, [0, 0, IGNORE_KEY])?)
    }

    /// Takes the reservation if it is free. Succeeds too if this machine has it.
    pub fn reserve(&self, key: u64) -> Result<bool> {
        self.call(RESERVE, [key, TYPE, 0])
    }

    /// Removes another key, aborts the commands of its machine, and takes its reservation over.
    pub fn preempt(&self, key: u64, other: u64) -> Result<bool> {
        self.call(PREEMPT_ABORT, [key, other, TYPE])
    }

    /// Each argument ends with two words of 32 bits. The second one is zero here, so on this
    /// little-endian machine they are one `u64`.
    fn call(&self, request: libc::Ioctl, argument: [u64; 3]) -> Result<bool> {
        // SAFETY: each of the three requests only reads its argument, of at most 24 bytes.
        match unsafe { libc::ioctl(self.0.as_raw_fd(), request, argument.as_ptr()) } {
            0 => Ok(true),
            CONFLICT => Ok(false),
            ..0 => Err(Error::last_os_error()),
            status => Err(Error::other(format!("the disk answers with status {status:#x}"))),
        }
    }
}
