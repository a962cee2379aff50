//! `CLOCK_BOOTTIME`, and a timer on it.
//!
//! This is the only clock for decisions. It includes suspended time and never steps, so changes of
//! the wall clock have no effect.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec,
};

use crate::Result;

/// Time since the machine booted.
#[must_use]
pub fn boottime() -> Duration {
    let now = rustix::time::clock_gettime(ClockId::Boottime);
    // The kernel's boot clock is never negative and its nanoseconds are below 10^9.
    Duration::new(now.tv_sec.unsigned_abs(), u32::try_from(now.tv_nsec).unwrap_or(0))
}

/// Blocks for `time`. For helper processes only; PID 1's loop never sleeps.
pub fn sleep(time: Duration) {
    std::thread::sleep(time);
}

/// A duration in the kernel's format.
pub(crate) fn timespec(time: Duration) -> Timespec {
    Timespec {
        tv_sec: i64::try_from(time.as_secs()).unwrap_or(i64::MAX),
        tv_nsec: i64::from(time.subsec_nanos()),
    }
}

/// A timer that makes its descriptor readable at a given [`boottime`].
#[derive(Debug)]
pub struct Timer {
    fd: OwnedFd,
    armed: Option<Duration>,
}

impl Timer {
    /// A disarmed timer.
    pub fn new() -> Result<Timer> {
        let fd = rustix::time::timerfd_create(
            TimerfdClockId::Boottime,
            TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK,
        )?;
        Ok(Timer { fd, armed: None })
    }

    /// Fires at `at`, or at once if that time has passed. Setting the same time again costs
    /// nothing.
    pub fn arm(&mut self, at: Duration) -> Result<()> {
        if self.armed == Some(at) {
            return Ok(());
        }
        let time = Itimerspec {
            it_interval: timespec(Duration::ZERO),
            // Zero would disarm it.
            it_value: timespec(at.max(Duration::from_nanos(1))),
        };
        rustix::time::timerfd_settime(&self.fd, TimerfdTimerFlags::ABSTIME, &time)?;
        self.armed = Some(at);
        Ok(())
    }

    /// Records that the timer has fired, so that the next [`Timer::arm`] sets it even for the same
    /// time. The descriptor stays readable until then.
    pub fn expired(&mut self) {
        self.armed = None;
    }
}

impl AsFd for Timer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::poll::{EventBuffer, Interest, Poller};

    #[test]
    fn boottime_goes_forward() {
        let first = boottime();
        assert!(boottime() >= first && first > Duration::ZERO);
    }

    #[test]
    fn a_timer_wakes_the_poller_once() {
        let poller = Poller::new().unwrap();
        let mut timer = Timer::new().unwrap();
        poller.add(&timer, 7, Interest::Read).unwrap();
        timer.arm(boottime() + Duration::from_millis(5)).unwrap();
        let mut ready = EventBuffer::new();
        poller.wait(&mut ready, Some(Duration::from_secs(5))).unwrap();
        assert_eq!(ready.iter().map(|e| e.key).collect::<Vec<_>>(), [7]);
        timer.expired();
        timer.arm(boottime() + Duration::from_secs(60)).unwrap();
        poller.wait(&mut ready, Some(Duration::ZERO)).unwrap();
        assert_eq!(ready.iter().count(), 0);
    }
}
