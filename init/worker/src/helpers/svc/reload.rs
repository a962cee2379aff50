//! Sends a service its reload signal at a time when the service takes it.
//!
//! HAProxy's master discards the signal until its start or its previous reload has ended. A rollback
//! that closely follows a trial would leave it running with the refused files. Early in its start,
//! before it has read its configuration, the signal even ends it.

use std::time::Duration;

use kodo_node::io::ServiceId;
use kodo_processes::svc::FromSvc;
use kodo_sys::process::{self, Child, Disposition, Send};

/// The longest time for which a signal waits.
const LIMIT: Duration = Duration::from_secs(30);
/// The time that a new process has to install its handler.
const START: Duration = Duration::from_secs(10);
/// Interval of looks at a process for which a signal waits.
const LOOK: Duration = Duration::from_millis(20);
/// Interval of reports that a signal waits.
const REPORT: Duration = Duration::from_millis(200);

/// The reloads of one run of a service.
#[derive(Debug, Default)]
pub(super) struct Reloads {
    /// When the signal that waits was requested.
    requested_at: Option<Duration>,
    /// Whether the previous signal found a handler. A process that reads a signalfd never has one.
    had_handler: bool,
    starting_until: Duration,
    next_report: Duration,
    /// The previous signal was ignored, and that has not been reported yet.
    was_ignored: bool,
}

impl Reloads {
    pub(super) fn started_at(now: Duration) -> Self {
        Self { starting_until: now + START, ..Self::default() }
    }

    pub(super) fn request(&mut self, now: Duration) {
        self.requested_at.get_or_insert(now);
    }

    /// The time until [`Reloads::advance`] must be called again.
    pub(super) fn wake_in(&self) -> Option<Duration> {
        self.requested_at.map(|_| LOOK)
    }

    /// Sends the requested signal if its time has come. `target` is `None` if the service does not
    /// run or has no reload signal.
    pub(super) fn advance(&mut self, now: Duration, target: Option<(&Child, Send)>) {
        let Some((main, signal)) = target.filter(|_| self.requested_at.is_some()) else {
            self.requested_at = None;
            return;
        };
        if self.take_due(now, process::disposition(main, signal)) {
            // This fails only if the process is gone.
            let _ = process::signal(&main.pidfd, signal);
        }
    }

    /// The report to PID 1 that is due now, if any.
    pub(super) fn take_report(&mut self, now: Duration, id: ServiceId) -> Option<FromSvc> {
        if core::mem::take(&mut self.was_ignored) {
            return Some(FromSvc::ReloadIgnored(id));
        }
        self.requested_at.filter(|_| now >= self.next_report)?;
        self.next_report = now + REPORT;
        Some(FromSvc::ReloadWaits(id))
    }

    /// Whether to signal a process with this disposition now. If so, the request ends.
    fn take_due(&mut self, now: Duration, disposition: Disposition) -> bool {
        let is_busy = match disposition {
            Disposition::Handled => false,
            Disposition::Ignored => true,
            Disposition::Default => self.had_handler || now < self.starting_until,
        };
        let is_due = self.requested_at.take_if(|at| !is_busy || now >= *at + LIMIT).is_some();
        if is_due {
            self.had_handler = disposition == Disposition::Handled;
            self.was_ignored = disposition == Disposition::Ignored;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_requests_do_not_extend_the_wait() {
        let mut reloads = Reloads::default();
        reloads.request(Duration::ZERO);
        reloads.request(LIMIT / 2);
        assert!(!reloads.take_due(LIMIT / 2, Disposition::Ignored));
        assert!(reloads.take_due(LIMIT, Disposition::Ignored));
        assert_eq!(reloads.wake_in(), None);
    }

    #[test]
    fn a_wait_is_reported_while_it_lasts_and_an_ignored_signal_once() {
        let mut reloads = Reloads::default();
        reloads.request(Duration::ZERO);
        let mut report = |now| {
            reloads.take_due(now, Disposition::Ignored);
            reloads.take_report(now, ServiceId(1))
        };
        assert!(matches!(report(Duration::ZERO), Some(FromSvc::ReloadWaits(ServiceId(1)))));
        assert!(report(LOOK).is_none());
        assert!(matches!(report(REPORT), Some(FromSvc::ReloadWaits(_))));
        assert!(matches!(report(LIMIT), Some(FromSvc::ReloadIgnored(ServiceId(1)))));
        assert!(report(LIMIT + REPORT).is_none());
    }

    #[test]
    fn a_missing_handler_is_awaited_during_the_start_or_if_there_was_one() {
        let mut reloads = Reloads::started_at(Duration::ZERO);
        reloads.request(Duration::ZERO);
        assert!(!reloads.take_due(START / 2, Disposition::Default));
        for (disposition, is_sent) in [
            (Disposition::Default, true),
            (Disposition::Handled, true),
            (Disposition::Default, false),
            (Disposition::Handled, true),
        ] {
            reloads.request(START);
            assert_eq!(reloads.take_due(START, disposition), is_sent, "{disposition:?}");
        }
    }
}
