//! The inputs and outputs of a trial.

use kodo_resource::service::ServiceConfig;
use serde::{Deserialize, Serialize};

use crate::failure::ServiceFailure;
use crate::ids::{ServiceId, Token};
use crate::io::ProbeError;

/// What is tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrialSubject {
    /// A service, with those of its group that also have a new version.
    Service(ServiceId, DeliveryMethod),
    /// The BGP peers.
    Peers,
    /// The packet filter.
    Filter,
}

/// The result of a service's check command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckResult {
    /// It has accepted the change.
    Passed,
    /// The service has none.
    Absent,
    /// It has failed, but lacked something that a start has. So a restart decides.
    Doubtful,
    /// It has refused the change.
    Failed,
}

/// How a running service gets a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeliveryMethod {
    /// It does not, before the change is active.
    Untouched,
    /// It reads its new files.
    Reload,
    /// It gets a new version. That may only be a new health check.
    Version {
        /// Whether it restarts for that.
        restarts: bool,
    },
}

/// How a subject does with the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrialEvidence {
    /// All of it works.
    Good,
    /// Not all of it, but no less than before.
    Tolerable,
    /// Less than before. That may change.
    Worse,
}

/// What else is known about a health check that has passed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HealthCaveat {
    /// It began before the service had read its present files, or a proxy has yet to check a route.
    pub is_early: bool,
    /// The routes of a proxy that have no server.
    pub unserved: u32,
}

/// An input of the trial.
#[derive(Clone, Copy, Debug)]
pub enum TrialInput<'a> {
    /// The operator wants this tried. It replaces an attempt of the same kind.
    Try(TrialSubject),
    /// The operator is still there.
    Reminder,
    /// The operator has cancelled or replaced the change, or a helper has lost it.
    Cancel,
    /// A change has become active.
    Activated,
    /// The answer to [`TrialTask::Check`].
    Checked(Token, CheckResult),
    /// Whether another [`TrialTask`] has succeeded.
    Done(Token, bool),
    /// [`TrialTask::Apply`] has succeeded, with these versions: each service, its settings, and
    /// whether it restarts.
    Versions(Token, &'a [(ServiceId, &'a ServiceConfig, bool)]),
    /// The state of the BGP sessions.
    Peers(TrialEvidence),
    /// Precedes the result of a health check.
    Caveat(HealthCaveat),
    /// A service ignores its reload signal.
    SignalIgnored(ServiceId),
}

/// An output of the trial. Each token is answered by [`TrialInput`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrialTask {
    /// Run the check command of a service on the change.
    Check(Token, ServiceId),
    /// Put the subject into effect.
    Apply(Token, TrialSubject),
    /// Report that the subject has passed, and whether it was in effect. If so, it stays.
    Pass(TrialSubject, bool),
    /// Return everything to the active change. Without a fault, nothing has failed.
    Undo(Token, Option<(TrialSubject, TrialFault)>),
}

/// Why an attempt has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrialFault {
    /// A [`TrialTask`] has failed. Its helper knows why.
    Refused,
    /// There was no answer, or no good one, in time.
    Overdue,
    /// A service has not started, or has failed.
    Failed(ServiceId, ServiceFailure),
    /// A running service has failed a health check.
    Unhealthy(ServiceId, ProbeError),
    /// A route of a proxy has lost its last server.
    Unserved,
    /// The service ignores its reload signal.
    SignalIgnored,
    /// The service must restart, but is unmanaged or in maintenance.
    Unmanaged,
    /// Its group has stopped or restarted for another reason.
    Interrupted,
}
