//! Sends a service its reload signal at a time when the service takes it.
//!
//! HAProxy's master discards the signal until its start or its previous reload has ended. A rollback
//! that closely follows a trial would leave it running with the refused files.

use std::time::Duration;

use kodo_sys::process::{self, Child, Disposition, Send};

/// The longest time for which a signal waits.
const LIMIT: Duration = Duration::from_secs(30);
/// Interval of looks at a process for which a signal waits.
const LOOK: Duration = Duration::from_millis(20);

/// The reloads of one run of a service.
#[derive(Debug, Default)]
pub(super) struct Reloads {
    /// When the signal that waits was requested.
    requested_at: Option<Duration>,
    /// Whether the previous signal found a handler. A process that reads a signalfd never has one.
    had_handler: bool,
}

impl Reloads {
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
        let Some((requested_at, (main, signal))) = self.requested_at.take().zip(target) else {
            return;
        };
        let disposition = process::disposition(main, signal);
        let is_busy = match disposition {
            Disposition::Handled => false,
            Disposition::Ignored => true,
            Disposition::Default => self.had_handler,
        };
        if is_busy && now < requested_at + LIMIT {
            self.requested_at = Some(requested_at);
            return;
        }
        self.had_handler = disposition == Disposition::Handled;
        // This fails only if the process is gone.
        let _ = process::signal(&main.pidfd, signal);
    }
}
