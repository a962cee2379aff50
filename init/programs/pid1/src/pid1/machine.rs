//! The machine itself: its boot, its devices and its watchdog.

mod boot;
mod clock;
mod devices;
mod stalls;
mod watchdog;

use std::time::Duration;

use kodo_api::Device;

use self::clock::Clock;
use self::stalls::StallDetector;
use self::watchdog::Watchdog;

pub(super) struct Machine {
    pub(super) stalls: StallDetector,
    start: Duration,
    has_drivers: bool,
    awaits_first_vip: bool,
    devices: Vec<Device>,
    watchdog: Option<Watchdog>,
    lacks_named_watchdog: bool,
    clock: Clock,
}

impl Machine {
    pub(super) fn new(start: Duration) -> Machine {
        Machine {
            stalls: StallDetector::new(),
            start,
            has_drivers: false,
            awaits_first_vip: true,
            devices: Vec::new(),
            watchdog: None,
            lacks_named_watchdog: false,
            clock: Clock::default(),
        }
    }

    /// Time of the first instruction of this process.
    pub(super) fn start(&self) -> Duration {
        self.start
    }

    /// Whether all drivers are loaded, so that helpers may look for their disks.
    pub(super) fn has_drivers(&self) -> bool {
        self.has_drivers
    }

    /// Whether the cluster file names a watchdog that this machine does not have.
    pub(super) fn lacks_named_watchdog(&self) -> bool {
        self.lacks_named_watchdog
    }

    /// The sum of all steps of the clock into the past.
    pub(super) fn clock_set_back(&self) -> Duration {
        self.clock.set_back
    }
}
