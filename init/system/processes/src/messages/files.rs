//! Messages between PID 1 and the files helper.

use std::time::Duration;

use kodo_api::Applied;
use kodo_node::fact::LogClass;
use kodo_node::io::{ServiceConfig, ServiceId, Token};
use kodo_settings::image::Digests;
use serde::{Deserialize, Serialize};

use crate::probe::Target;
use crate::svc::{CheckSetup, ServiceSetup};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToFiles {
    /// An operator announced the attached plan: accept its content, and try it on request.
    Offer,
    /// The attached plan is active: install it as soon as its content is complete, and store it.
    Activate {
        /// Returned in reports.
        serial: u64,
        /// The device from which the change was read, if it was.
        stored_on: Option<String>,
    },
    /// The device of the state partition, or `None` when it is gone.
    Partition(Option<String>),
    /// A sealed message in the attached memory, which is overwritten with the answer. Answered by
    /// `Done`.
    Transfer(Token),
    /// Install the files that this service is tried with. Answered by `Applied`.
    Apply(Token, ServiceId),
    /// A service of the offer with this number has passed its trial.
    Passed(u64, ServiceId, TrialResult),
    /// Install the files of the active change again, because the trial of the offer with this
    /// number has ended: with this failure, or none. Answered by `Applied`.
    Undo(Token, u64, Option<String>),
    /// No restart is under way, and the services use only the roots with these paths.
    Settled(Vec<String>),
}

/// How a service has passed its trial.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialResult {
    /// Its check command has accepted the change.
    pub checked: bool,
    /// It has run with the change.
    pub probed: bool,
    /// What the check command has printed for the operator.
    pub notes: Vec<String>,
}

/// All that is needed to try a service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TrialCandidate {
    /// The number of its offer.
    pub offer: u64,
    pub id: ServiceId,
    pub check: Option<CheckSetup>,
    /// The new versions of its group, which may depend on each other. Empty if it has none itself.
    pub versions: Vec<ServiceVersion>,
    /// Whether it has new files that the running service can try.
    pub reloads: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromFiles {
    Done(Token, Result<(), String>),
    /// The files of this service have changed.
    Reload(ServiceId),
    /// Try the attached [`TrialCandidate`].
    Try,
    /// The operator of the offer is still there.
    Reminder,
    /// The offer was cancelled or replaced.
    Cancel,
    Applied(Token, Result<(), String>),
    /// Sent whenever its content changes.
    Report(Report),
    Log(LogClass, String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// From the latest `Activate`.
    pub serial: u64,
    /// The digests of the installed files. Files on trial do not count.
    pub digests: Digests,
    /// Without certificates.
    pub applied: Applied,
}

/// Time for the disk to read or write one piece: the kernel's timeout of a SCSI command.
pub const DISK_TIMEOUT: Duration = Duration::from_secs(30);

/// How a service is started and checked. It restarts if the directory of its root changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceVersion {
    pub id: ServiceId,
    pub setup: ServiceSetup,
    pub probe: Target,
    /// Its timeouts, unless they are those of the active cluster file.
    pub config: Option<ServiceConfig>,
}
