//! Remembers why a service does not start, for the status.

use core::fmt;

use kodo_engine::Now;
use kodo_resource::service::FailedWhy;

use crate::io::{Exit, ProbeError};

/// If the health check of a starting service gets the same wrong response for this long, that is
/// reported without waiting for the start timeout.
const WRONG_PAGE: Now = Now::from_secs(10);

/// What has gone wrong in one run of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Failure {
    /// `None` while the run lasts.
    why: Option<FailedWhy>,
    exit: Option<Exit>,
    check: Option<ProbeError>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.why {
            Some(FailedWhy::Exited | FailedWhy::Spawn) if self.exit.is_some() => {
                "its main process "
            }
            None => "not ready yet",
            Some(FailedWhy::Spawn) => "it could not be executed",
            Some(FailedWhy::Exited) => "its main process exited",
            Some(FailedWhy::NotReady) => "not ready within its start timeout",
            Some(FailedWhy::Probe) => "its health check failed too often in a row",
            Some(FailedWhy::Busy) => "it showed no sign of work within its `busy_timeout`",
            Some(FailedWhy::Deposed) => {
                "it had to give up the primary role at once; this is not a failure"
            }
            Some(FailedWhy::Role) => "its promotion or demotion failed",
        })?;
        match (self.exit, self.check) {
            (Some(exit), _) => write!(f, "{exit}"),
            (None, Some(check)) => write!(f, "; last health check: {check}"),
            (None, None) => Ok(()),
        }
    }
}

/// The present run of a service, and the last one that failed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Attempts {
    present: Failure,
    /// Since when its health check has had the present result.
    checked_at: Now,
    was_ready: bool,
    /// The failure of the last failed run, and whether that run had become ready.
    failed: Option<(Failure, bool)>,
}

impl Attempts {
    /// The failure to report. A crash after the service was ready counts only if its group is
    /// banned.
    pub(crate) fn failure(&self, now: Now, is_banned: bool) -> Option<Failure> {
        let failed = self.failed.filter(|(_, was_ready)| !was_ready || is_banned);
        let is_wrong_page = |check: ProbeError| {
            matches!(check, ProbeError::Status(_) | ProbeError::Text | ProbeError::Garbage)
                && check.overload_symptom().is_none()
        };
        let is_stuck = !self.was_ready
            && self.present.check.is_some_and(is_wrong_page)
            && now >= self.checked_at + WRONG_PAGE;
        failed
            .map(|(failure, _)| failure)
            .or(is_stuck.then_some(Failure { exit: None, ..self.present }))
    }

    pub(crate) fn handle_spawn(&mut self) {
        *self = Attempts { failed: self.failed, ..Attempts::default() };
    }

    pub(crate) fn handle_check(&mut self, now: Now, error: Option<ProbeError>) {
        if core::mem::replace(&mut self.present.check, error) != error {
            self.checked_at = now;
        }
    }

    pub(crate) fn handle_exit(&mut self, exit: Exit) {
        self.present.exit = Some(exit);
    }

    pub(crate) fn handle_ready(&mut self) {
        self.was_ready = true;
        self.failed = None;
    }

    pub(crate) fn handle_failure(&mut self, why: FailedWhy) -> Failure {
        // After any other failure the node kills the process, so the exit status means nothing.
        let exit =
            self.present.exit.filter(|_| matches!(why, FailedWhy::Exited | FailedWhy::Spawn));
        let failure = Failure { why: Some(why), exit, ..self.present };
        self.failed = Some((failure, self.was_ready));
        failure
    }
}
