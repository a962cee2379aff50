//! The watchdog device (`Documentation/watchdog/watchdog-api.rst`).
//!
//! Opening the device starts the countdown. Closing its last descriptor without the magic character
//! does not stop it.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::time::Duration;

use rustix::fs::OFlags;
use rustix::ioctl::{self, Getter, Updater, opcode};

use crate::Result;

const BASE: u8 = b'W';
const GET_SUPPORT: ioctl::Opcode = opcode::read::<Info>(BASE, 0);
const GET_BOOT_STATUS: ioctl::Opcode = opcode::read::<i32>(BASE, 2);
const KEEP_ALIVE: ioctl::Opcode = opcode::read::<i32>(BASE, 5);
const SET_TIMEOUT: ioctl::Opcode = opcode::read_write::<i32>(BASE, 6);
const GET_TIMEOUT: ioctl::Opcode = opcode::read::<i32>(BASE, 7);
const SET_PRETIMEOUT: ioctl::Opcode = opcode::read_write::<i32>(BASE, 8);

/// `WDIOF_CARDRESET`: this watchdog caused the last reset.
const CARD_RESET: i32 = 0x20;

/// `struct watchdog_info`.
#[repr(C)]
struct Info {
    options: u32,
    firmware: u32,
    identity: [u8; 32],
}

/// An open, running watchdog.
#[derive(Debug)]
pub struct Watchdog {
    fd: OwnedFd,
}

impl Watchdog {
    /// Opens `path`, which starts the countdown. Fails with `EBUSY` if another process has it open.
    pub fn open(path: &Path) -> Result<Watchdog> {
        let fd = crate::open(path, OFlags::WRONLY | OFlags::NONBLOCK)?;
        Ok(Watchdog { fd })
    }

    /// Takes over a watchdog that another process has opened.
    #[must_use]
    pub fn from_fd(fd: OwnedFd) -> Watchdog {
        Watchdog { fd }
    }

    /// Releases the descriptor. The countdown continues.
    #[must_use]
    pub fn into_fd(self) -> OwnedFd {
        self.fd
    }

    /// The driver's name.
    pub fn identity(&self) -> Result<String> {
        let name = self.get::<GET_SUPPORT, Info>()?.identity;
        let name = name.split(|byte| *byte == 0).next().unwrap_or_default();
        Ok(String::from_utf8_lossy(name).into_owned())
    }

    /// Whether this watchdog caused the last reset, according to the driver.
    pub fn caused_last_reset(&self) -> Result<bool> {
        Ok(self.get::<GET_BOOT_STATUS, i32>()? & CARD_RESET != 0)
    }

    /// Requests a timeout. Returns the actual one, because some drivers round it. Fails with
    /// `EINVAL` if the hardware does not support the timeout.
    pub fn set_timeout(&self, seconds: u32) -> Result<Duration> {
        self.set::<SET_TIMEOUT>(seconds)?;
        self.timeout()
    }

    /// Disables the driver's action before the reset, such as an interrupt that stops the
    /// countdown. Fails with `EOPNOTSUPP` if the driver has no such action.
    pub fn disable_pretimeout(&self) -> Result<()> {
        self.set::<SET_PRETIMEOUT>(0)
    }

    fn set<const REQUEST: ioctl::Opcode>(&self, seconds: u32) -> Result<()> {
        let mut seconds = i32::try_from(seconds).unwrap_or(i32::MAX);
        // SAFETY: the requests of this file that set something read and write one int.
        let updater = unsafe { Updater::<REQUEST, i32>::new(&mut seconds) };
        // SAFETY: an Updater with a matching opcode and type is a sound ioctl.
        unsafe { ioctl::ioctl(&self.fd, updater) }?;
        Ok(())
    }

    /// The current timeout.
    pub fn timeout(&self) -> Result<Duration> {
        let seconds = self.get::<GET_TIMEOUT, i32>()?;
        Ok(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
    }

    /// Restarts the countdown.
    pub fn feed(&self) -> Result<()> {
        // The request takes no data, although its number declares an int. There is room for drivers
        // that write one.
        self.set::<KEEP_ALIVE>(0)
    }

    fn get<const REQUEST: ioctl::Opcode, Value>(&self) -> Result<Value> {
        // SAFETY: the requests of this file that get something write one whole value of that type.
        let getter = unsafe { Getter::<REQUEST, Value>::new() };
        // SAFETY: a Getter with a matching opcode and type is a sound ioctl.
        Ok(unsafe { ioctl::ioctl(&self.fd, getter) }?)
    }

    /// Closes the device with the magic character. That stops the countdown, unless the driver was
    /// built never to stop. False if the driver did not accept the character.
    #[must_use]
    pub fn disarm(self) -> bool {
        rustix::io::write(&self.fd, b"V").is_ok()
    }
}

impl AsFd for Watchdog {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}
