//! Feeds the watchdog, and reports to the node whether it is armed.
//!
//! Feeding goes on after errors, because a BMC that is busy or restarts comes back.

use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_api::Reason;
use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::Input;
use kodo_processes::Process;
use kodo_processes::dev::FoundWatchdog;
use kodo_processes::feeder::{FeedResult, ToFeeder};
use kodo_sys::clock;
use kodo_sys::seqpacket::Channel;

use crate::pid1::Pid1;
use crate::pid1::poll_source::PollSource;

/// Name that the kernel's software watchdog reports.
const SOFTDOG: &str = "Software Watchdog";
/// Seconds that drivers get to stop their devices before a restart. After that the watchdog resets
/// the machine.
const RESTART_SECONDS: u32 = 10;
/// Errors for less than this time change nothing: the countdown of the last feeding still runs.
const TOLERATED: Duration = Duration::from_millis(500);
/// Time without an error after which the watchdog counts as armed again.
const RECOVERY: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Watchdog {
    found: FoundWatchdog,
    /// `None` if the feeder process owns the device, because the driver may block.
    device: Option<kodo_sys::watchdog::Watchdog>,
    feedings: FeedResults,
    is_armed: bool,
}

/// The results of the latest feedings.
#[derive(Debug, Default)]
struct FeedResults {
    /// The first feeding that the driver has not accepted.
    unconfirmed_since: Option<Duration>,
    failed_at: Option<Duration>,
}

impl FeedResults {
    fn record(&mut self, now: Duration, result: FeedResult) {
        match result {
            Ok(()) => self.unconfirmed_since = None,
            Err(_) => self.failed_at = Some(now),
        }
    }

    /// Whether the driver keeps refusing, or has been silent for so long that an armed watchdog
    /// would have fired.
    fn have_failed(&self, now: Duration, timeout: Duration) -> bool {
        self.unconfirmed_since.is_some_and(|since| {
            self.failed_at >= Some(since + TOLERATED) || now >= since + timeout
        })
    }

    fn have_recovered(&self, now: Duration) -> bool {
        self.unconfirmed_since.is_none() && self.failed_at.is_none_or(|at| now >= at + RECOVERY)
    }
}

impl Pid1 {
    /// Starts to use a watchdog. `descriptor` is the open device, or the channel to the feeder.
    pub(super) fn attach_watchdog(&mut self, found: FoundWatchdog, descriptor: OwnedFd) {
        if found.caused_last_reset {
            let text = format!("the watchdog {} caused the last reset", found.name);
            self.log_event(&LogClass::alert(EventKind::WatchdogReset, ""), &text);
        }
        if found.name == SOFTDOG {
            let text =
                "the watchdog is a software watchdog (softdog): it cannot reset a dead kernel";
            self.log_event(&LogClass::WARN, text);
        }
        let device = if found.through_helper {
            // If this fails, no feeding is confirmed, and the watchdog does not count as armed.
            let _ = self.listen(&descriptor, PollSource::Process(Process::Feeder));
            self.processes.register(Process::Feeder, Channel::from_fd(descriptor));
            None
        } else {
            Some(kodo_sys::watchdog::Watchdog::from_fd(descriptor))
        };
        let name = found.name.clone();
        let granted = found.granted;
        self.machine.watchdog =
            Some(Watchdog { found, device, feedings: FeedResults::default(), is_armed: true });
        self.handle_input(Input::Watchdog { granted, name: &name, is_armed: true });
    }

    pub(crate) fn feed_watchdog(&mut self) {
        let Some(Watchdog { device, feedings, .. }) = &mut self.machine.watchdog else { return };
        let now = clock::boottime();
        feedings.unconfirmed_since.get_or_insert(now);
        match device {
            Some(device) => {
                feedings.record(now, device.feed().map_err(|error| kodo_sys::errno(&error)));
            }
            None => _ = self.processes.try_send(Process::Feeder, &ToFeeder::Feed),
        }
    }

    /// Handles the feeder process's result of one feeding.
    pub(crate) fn handle_feeder_message(&mut self) {
        if let (Some((result, _)), Some(watchdog)) =
            (self.receive_from(Process::Feeder), &mut self.machine.watchdog)
        {
            watchdog.feedings.record(clock::boottime(), result);
            // Check at once, because the next feeding may begin before this turn ends.
            self.watch_watchdog(clock::boottime());
        }
    }

    /// Reports the beginning and the end of a time in which feeding fails.
    pub(crate) fn watch_watchdog(&mut self, now: Duration) {
        let Some(watchdog) = &mut self.machine.watchdog else { return };
        let FoundWatchdog { ref name, granted, .. } = watchdog.found;
        let (class, change) = if watchdog.is_armed && watchdog.feedings.have_failed(now, granted) {
            (
                Reason::NoWatchdog.raised(),
                "cannot be fed, so it may not be armed: see `kodo log --kernel`",
            )
        } else if !watchdog.is_armed && watchdog.feedings.have_recovered(now) {
            (Reason::NoWatchdog.cleared(), "is armed again")
        } else {
            return;
        };
        watchdog.is_armed = !watchdog.is_armed;
        let name = name.clone();
        let is_armed = watchdog.is_armed;
        self.log_event(&class, &format!("the watchdog {name} {change}"));
        self.handle_input(Input::Watchdog { granted, name: &name, is_armed });
    }

    /// Sets the timeout to `RESTART_SECONDS` before a reboot, and feeds the watchdog. The driver of
    /// a BMC extends its timeout by itself.
    pub(crate) fn extend_watchdog(&mut self) {
        if let Some(Watchdog { device: Some(device), .. }) = &self.machine.watchdog {
            // If the driver refuses, the restart only ends earlier.
            let _ = device.set_timeout(RESTART_SECONDS);
        }
        self.feed_watchdog();
    }

    /// Stops the watchdog before the machine is powered off.
    pub(crate) fn disarm_watchdog(&mut self) {
        let _ = match self.machine.watchdog.take().and_then(|watchdog| watchdog.device) {
            Some(device) => device.disarm(),
            None => self.processes.try_send(Process::Feeder, &ToFeeder::Disarm),
        };
    }
}

#[cfg(test)]
mod tests {
    use crate::pid1::machine::watchdog::*;

    #[test]
    fn lasting_errors_and_silence_count_but_one_error_does_not() {
        let at = Duration::from_millis;
        let timeout = Duration::from_secs(5);
        let mut feedings = FeedResults { unconfirmed_since: Some(at(0)), failed_at: None };
        assert!(
            !feedings.have_failed(at(4_999), timeout) && feedings.have_failed(at(5_000), timeout)
        );
        feedings.record(at(10), Err(22));
        assert!(!feedings.have_failed(at(900), timeout));
        feedings.record(at(1_000), Err(22));
        assert!(feedings.have_failed(at(1_000), timeout) && !feedings.have_recovered(at(9_000)));
        feedings.record(at(1_100), Ok(()));
        assert!(!feedings.have_recovered(at(3_999)) && feedings.have_recovered(at(4_000)));
    }
}
