//! Corrects the time of day.

use std::time::Duration;

use crate::{Result, check};

/// The rate at which the kernel slews the clock (`MAX_TICKADJ`), in parts per million. It also
/// changes the rate of the boot clock, on which leases depend.
pub const SLEW_PPM: u64 = 500;

const MICROS: i64 = 1_000_000;

fn adjust(change: impl FnOnce(&mut libc::timex)) -> Result<()> {
    // SAFETY: timex consists of integers, for which zero is valid.
    let mut request: libc::timex = unsafe { std::mem::zeroed() };
    change(&mut request);
    // SAFETY: a valid timex, which the call reads and fills.
    check(unsafe { libc::adjtimex(&raw mut request) }).map(drop)
}

/// Adds microseconds to the time of day at once. The boot clock does not change.
pub fn step(micros: i64) -> Result<()> {
    adjust(|request| {
        request.modes = libc::ADJ_SETOFFSET;
        request.time =
            libc::timeval { tv_sec: micros.div_euclid(MICROS), tv_usec: micros.rem_euclid(MICROS) };
    })
}

/// Adds microseconds gradually, at [`SLEW_PPM`]. Replaces a correction that is under way.
pub fn slew(micros: i64) -> Result<()> {
    adjust(|request| {
        request.modes = libc::ADJ_OFFSET_SINGLESHOT;
        request.offset = micros;
    })
}

/// Clears `STA_UNSYNC`. The kernel then copies the time to the hardware clock, as UTC: within a
/// second, and every 11 minutes for the next hours. See adjtimex(2).
pub fn mark_synchronized() -> Result<()> {
    adjust(|request| request.modes = libc::ADJ_STATUS | libc::ADJ_MAXERROR)
}

/// The time of day, since 1970.
#[must_use]
pub fn now() -> Duration {
    std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}
