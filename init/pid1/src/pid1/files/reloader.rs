//! Decides when a service gets its reload signal, and whether it works with new files. Does no I/O,
//! and reads no clock.
//!
//! HAProxy's master discards the signal until its start or its previous reload has ended, and early in
//! its start the signal even ends it. So a signal waits until the process is ready. A health check
//! says something about the present files only if it began well after their signal.
//!
//! Call [`Reloader::poll`] until `None` after each input, and at [`Reloader::deadline`].

use std::time::Duration;

use kodo_node::io::{Exit, ProbeError};
use kodo_processes::files::Verdict;
use kodo_processes::probe::Routes;
use kodo_processes::svc::Readiness;

/// The longest time for which a signal waits.
const LIMIT: Duration = Duration::from_secs(30);
/// The time that a new process has to install its handler.
const START: Duration = Duration::from_secs(10);
/// Interval of attempts while a signal waits.
const RETRY: Duration = Duration::from_millis(50);
/// Time after the signal in which a service may still run with its former files.
const RELOADING: Duration = Duration::from_secs(3);
/// How many health checks must pass after `RELOADING` before new files are accepted.
const SUCCESSES: u8 = 2;
/// Time for a result to arrive, beyond the period of the health check.
const SLACK: Duration = Duration::from_secs(2);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Output {
    /// Signal the process if it has at least this [`Readiness`]. Answer with
    /// [`Reloader::handle_attempt`].
    Signal(Readiness),
    /// Send the files helper this verdict on the trial with this number.
    Verdict(u64, Verdict),
}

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
    trial: Option<Trial>,
    verdict: Option<Output>,
}

/// An [`Output::Signal`] without an answer.
#[derive(Debug)]
struct Attempt {
    needs: Readiness,
    /// `None` once its process has been stopped.
    wanted_since: Option<Duration>,
}

#[derive(Debug)]
struct Trial {
    number: u64,
    period: Duration,
    began_at: Duration,
    /// When the last result of a health check arrived.
    heard_at: Duration,
    phase: Phase,
    /// The routes of a proxy that had no server with the old files.
    unserved: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The service must first pass a check with its old files. Otherwise a failure could not be
    /// blamed on the new files, and files that repair the service would be rolled back.
    OldFiles,
    Installing,
    NewFiles {
        successes: u8,
    },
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

    pub(super) fn handle_exit(&mut self, exit: Exit) {
        self.handle_stop();
        self.end_trial(Verdict::Exited(exit));
    }

    /// Requests a reload signal, because the files have changed or an operator wants a reload.
    pub(super) fn handle_request(&mut self, now: Duration) {
        self.wanted_since.get_or_insert(now);
    }

    /// Handles the result of an [`Output::Signal`], and schedules a retry if the process was not
    /// ready. `found` is its readiness, or `None` if there was nothing to signal. Returns true if
    /// the service ignores the signal and no retry follows.
    pub(super) fn handle_attempt(&mut self, now: Duration, found: Option<Readiness>) -> bool {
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
            Some(Readiness::Handles) => self.expects_handler_until = Duration::MAX,
            Some(_) => self.expects_handler_until = Duration::ZERO,
            None => self.is_stale = false,
        }
        let is_ignored = found == Some(Readiness::Ignores);
        if is_ignored && self.trial.as_ref().is_some_and(|trial| trial.phase != Phase::OldFiles) {
            self.end_trial(Verdict::SignalIgnored);
        }
        is_ignored
    }

    /// Schedules a retry of an [`Output::Signal`] that could not be sent to the svc helper.
    pub(super) fn handle_unsent(&mut self, now: Duration) {
        self.wanted_since = self.attempt.take().and_then(|attempt| attempt.wanted_since);
        self.retry_at = now + RETRY;
    }

    /// Begins a trial, in place of any other. A health check takes at most `period`.
    pub(super) fn handle_trial(&mut self, now: Duration, number: u64, period: Duration) {
        let phase = Phase::OldFiles;
        self.trial =
            Some(Trial { number, period, began_at: now, heard_at: now, phase, unserved: 0 });
    }

    pub(super) fn handle_installed(&mut self, number: u64, is_installed: bool) {
        match self.trial.as_mut().filter(|trial| trial.number == number) {
            Some(trial) if is_installed => trial.phase = Phase::NewFiles { successes: 0 },
            Some(_) => self.cancel_trial(),
            None => {}
        }
    }

    pub(super) fn cancel_trial(&mut self) {
        self.trial = None;
    }

    pub(super) fn is_on_trial(&self) -> bool {
        self.trial.is_some()
    }

    pub(super) fn handle_check_start(&mut self, now: Duration) {
        self.check_began_at = now;
    }

    /// Handles the result of a health check: repeats a signal that a starting service may have
    /// missed, and advances the trial.
    pub(super) fn handle_check(&mut self, now: Duration, result: Result<Routes, ProbeError>) {
        if result.is_ok() {
            self.is_starting = false;
            if core::mem::take(&mut self.is_stale) {
                self.handle_request(now);
            }
        }
        let Some(trial) = &mut self.trial else { return };
        trial.heard_at = now;
        let is_current = self.wanted_since.is_none()
            && self.attempt.is_none()
            && self.check_began_at >= self.loaded_at.max(trial.began_at);
        match (&mut trial.phase, result) {
            // It may still run with the files of a trial that was just rolled back.
            (Phase::OldFiles, _) if !is_current => {}
            (_, Err(why)) => self.end_trial(Verdict::CheckFailed(why)),
            (Phase::OldFiles, Ok(routes)) => {
                trial.phase = Phase::Installing;
                trial.unserved = routes.unserved;
                self.verdict = Some(Output::Verdict(trial.number, Verdict::Install));
            }
            (_, Ok(routes)) if routes.unserved > trial.unserved => {
                self.end_trial(Verdict::Unserved(routes.example));
            }
            (Phase::NewFiles { successes }, Ok(routes)) if is_current && !routes.unchecked => {
                *successes += 1;
                if *successes == SUCCESSES {
                    self.end_trial(Verdict::Healthy);
                }
            }
            (_, Ok(_)) => {}
        }
    }

    fn end_trial(&mut self, verdict: Verdict) {
        if let Some(Trial { number, phase, .. }) = self.trial.take() {
            let verdict = if phase == Phase::OldFiles { Verdict::NotRunning } else { verdict };
            self.verdict = Some(Output::Verdict(number, verdict));
        }
    }

    fn check_overdue_at(&self) -> Duration {
        self.trial.as_ref().map_or(Duration::MAX, |trial| trial.heard_at + trial.period + SLACK)
    }

    pub(super) fn deadline(&self) -> Duration {
        let waits = self.wanted_since.is_some() && self.attempt.is_none();
        self.check_overdue_at().min(if waits { self.retry_at } else { Duration::MAX })
    }

    pub(super) fn poll(&mut self, now: Duration) -> Option<Output> {
        if now >= self.check_overdue_at() {
            self.end_trial(Verdict::Silent);
        }
        if self.verdict.is_some() || self.attempt.is_some() || now < self.retry_at {
            return self.verdict.take();
        }
        let since = self.wanted_since.take()?;
        let needs = if now >= since + LIMIT {
            Readiness::Ignores
        } else if self.is_starting || now < self.expects_handler_until {
            Readiness::Handles
        } else {
            Readiness::NoHandler
        };
        self.is_stale |= self.is_starting;
        self.attempt = Some(Attempt { needs, wanted_since: Some(since) });
        Some(Output::Signal(needs))
    }
}

#[cfg(test)]
mod tests;
