//! Decides when a service gets its reload signal. Does no I/O, and reads no clock.
//!
//! HAProxy's master discards the signal until its start or its previous reload has ended, and early
//! in its start the signal even ends it. So a signal waits until the process is ready. A health
//! check says something about the present files only if it began well after their signal.
//!
//! Call [`Reloader::poll`] after each input, and at [`Reloader::deadline`].

use std::time::Duration;

use kodo_processes::svc::ReloadReadiness;

/// The longest time for which a signal waits.
const LIMIT: Duration = Duration::from_secs(30);
/// The time that a new process has to install its handler.
const START: Duration = Duration::from_secs(10);
/// Interval of attempts while a signal waits.
const RETRY: Duration = Duration::from_millis(50);
/// Time after the signal in which a service may still run with its former files.
const RELOADING: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Reloader {
    /// Since when a signal is wanted.
    wanted_since: Option<Duration>,
    attempt: Option<Attempt>,
    retry_at: Duration,
    /// From then on, the service runs with the files of its last signal.
    loaded_at: Duration,
    /// Until then, a process without a handler is about to install one.
    expects_handler_until: Duration,
    /// The service was started, and has not passed a health check since.
    is_starting: bool,
    /// The service was signalled while it was starting, and may have missed the signal.
    is_stale: bool,
    check_began_at: Duration,
}

/// A signal without an answer.
#[derive(Debug)]
struct Attempt {
    needs: ReloadReadiness,
    /// `None` once its process has been stopped.
    wanted_since: Option<Duration>,
}

impl Reloader {
    pub(super) fn handle_start(&mut self, now: Duration) {
        self.is_starting = true;
        self.expects_handler_until = now + START;
    }

    /// Cancels any pending signal, because the next process reads the files when it starts.
    pub(super) fn handle_stop(&mut self) {
        self.wanted_since = None;
        self.is_stale = false;
        self.attempt.iter_mut().for_each(|attempt| attempt.wanted_since = None);
    }

    /// Requests a reload signal, because the files have changed or an operator wants a reload.
    pub(super) fn handle_request(&mut self, now: Duration) {
        self.wanted_since.get_or_insert(now);
    }

    /// Handles the result of a signal, and schedules a retry if the process was not
    /// ready. `found` is its readiness, or `None` if there was nothing to signal. Returns true if
    /// the service ignores the signal and no retry follows.
    pub(super) fn handle_attempt(&mut self, now: Duration, found: Option<ReloadReadiness>) -> bool {
        let Some(Attempt { needs, wanted_since: Some(since) }) = self.attempt.take() else {
            return false;
        };
        if found.is_some_and(|found| found < needs) {
            self.wanted_since = Some(since);
            self.retry_at = now + RETRY;
            return false;
        }
        self.loaded_at = now + RELOADING;
        match found {
            Some(ReloadReadiness::Handles) => self.expects_handler_until = Duration::MAX,
            Some(_) => self.expects_handler_until = Duration::ZERO,
            None => self.is_stale = false,
        }
        found == Some(ReloadReadiness::Ignores)
    }

    /// Schedules a retry of a signal that could not be sent to the svc helper.
    pub(super) fn handle_unsent(&mut self, now: Duration) {
        self.wanted_since = self.attempt.take().and_then(|attempt| attempt.wanted_since);
        self.retry_at = now + RETRY;
    }

    pub(super) fn handle_check_start(&mut self, now: Duration) {
        self.check_began_at = now;
    }

    /// Handles the result of a health check, and repeats a signal that a starting service may have
    /// missed. Returns whether the result is that of the present files.
    pub(super) fn handle_check(&mut self, now: Duration, is_healthy: bool) -> bool {
        if is_healthy {
            self.is_starting = false;
            if core::mem::take(&mut self.is_stale) {
                self.handle_request(now);
            }
        }
        self.wanted_since.is_none()
            && self.attempt.is_none()
            && self.check_began_at >= self.loaded_at
    }

    pub(super) fn deadline(&self) -> Duration {
        let waits = self.wanted_since.is_some() && self.attempt.is_none();
        if waits { self.retry_at } else { Duration::MAX }
    }

    /// Returns the [`ReloadReadiness`] with which the process is to be signalled now. Answer with
    /// [`Reloader::handle_attempt`].
    pub(super) fn poll(&mut self, now: Duration) -> Option<ReloadReadiness> {
        if self.attempt.is_some() || now < self.retry_at {
            return None;
        }
        let since = self.wanted_since.take()?;
        let needs = if now >= since + LIMIT {
            ReloadReadiness::Ignores
        } else if self.is_starting || now < self.expects_handler_until {
            ReloadReadiness::Handles
        } else {
            ReloadReadiness::NoHandler
        };
        self.is_stale |= self.is_starting;
        self.attempt = Some(Attempt { needs, wanted_since: Some(since) });
        Some(needs)
    }
}

#[cfg(test)]
mod tests;
