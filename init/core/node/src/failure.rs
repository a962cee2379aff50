//! Remembers why a service does not start, for the status.

use core::fmt;

use kodo_engine::Now;
use kodo_resource::service::FailureCause;

use crate::io::{Exit, ProbeError};

/// If the health check of a starting service gets the same wrong response for this long, that is
/// reported without waiting for the start timeout.
const WRONG_RESPONSE_DELAY: Now = Now::from_secs(10);

/// What has gone wrong in one run of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServiceFailure {
    /// `None` while the run lasts.
    why: Option<FailureCause>,
    exit: Option<Exit>,
    check: Option<ProbeError>,
}

impl fmt::Display for ServiceFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.why {
            Some(FailureCause::Exited | FailureCause::Spawn) if self.exit.is_some() => {
                "its main process "
            }
            None => "not ready yet",
            Some(FailureCause::Spawn) => "it could not be executed",
            Some(FailureCause::Exited) => "its main process exited",
            Some(FailureCause::NotReady) => "not ready within its start timeout",
            Some(FailureCause::Probe) => "its health check failed too often in a row",
            Some(FailureCause::Busy) => "it showed no sign of work within its `busy_timeout`",
            Some(FailureCause::Deposed) => {
                "it had to give up the primary role at once; this is not a failure"
            }
            Some(FailureCause::Role) => "its promotion or demotion failed",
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
pub(crate) struct StartAttempts {
    current: ServiceFailure,
    /// Since when its health check has had the present result.
    checked_at: Now,
    was_ready: bool,
    /// The failure of the last failed run, and whether that run had become ready.
    last_failed: Option<(ServiceFailure, bool)>,
}

impl StartAttempts {
    /// The failure to report. A crash after the service was ready counts only if its group is
    /// banned.
    pub(crate) fn failure(&self, now: Now, is_banned: bool) -> Option<ServiceFailure> {
        let last_failed = self.last_failed.filter(|(_, was_ready)| !was_ready || is_banned);
        let is_wrong_response = |check: ProbeError| {
            matches!(check, ProbeError::Status(_) | ProbeError::Text | ProbeError::Garbage)
                && check.overload_symptom().is_none()
        };
        let is_stuck = !self.was_ready
            && self.current.check.is_some_and(is_wrong_response)
            && now >= self.checked_at + WRONG_RESPONSE_DELAY;
        match last_failed {
            Some((failure, _)) => Some(failure),
            None if is_stuck => Some(ServiceFailure { exit: None, ..self.current }),
            None => None,
        }
    }

    pub(crate) fn handle_spawn(&mut self) {
        *self = StartAttempts { last_failed: self.last_failed, ..StartAttempts::default() };
    }

    pub(crate) fn handle_check(&mut self, now: Now, error: Option<ProbeError>) {
        if core::mem::replace(&mut self.current.check, error) != error {
            self.checked_at = now;
        }
    }

    pub(crate) fn handle_exit(&mut self, exit: Exit) {
        self.current.exit = Some(exit);
    }

    pub(crate) fn handle_ready(&mut self) {
        self.was_ready = true;
        self.last_failed = None;
    }

    /// Records that the current run has failed, and returns the failure to log.
    pub(crate) fn handle_failure(&mut self, why: FailureCause) -> ServiceFailure {
        // After any other failure the node kills the process, so the exit status means nothing.
        let exit =
            self.current.exit.filter(|_| matches!(why, FailureCause::Exited | FailureCause::Spawn));
        let failure = ServiceFailure { why: Some(why), exit, ..self.current };
        self.last_failed = Some((failure, self.was_ready));
        failure
    }
}
