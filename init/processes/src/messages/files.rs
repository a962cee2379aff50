//! Messages between PID 1 and the files helper.

use std::time::Duration;

use kodo_api::Applied;
use kodo_node::fact::Class;
use kodo_node::io::{Exit, ProbeError, ServiceConfig, ServiceId, Token};
use kodo_settings::image::Digests;
use serde::{Deserialize, Serialize};

use crate::probe::Target;
use crate::svc::ServiceSetup;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToFiles {
    /// An operator announced the attached plan: accept its content, and try it on request.
    Offer,
    /// The attached plan is active: install it as soon as its content is complete, and store it.
    Activate {
        /// Returned in reports.
        serial: u64,
        /// The device from which the update was read, if it was.
        stored_on: Option<String>,
    },
    /// The device of the state partition, or `None` when it is gone.
    Partition(Option<String>),
    /// A sealed message in the attached memory, which is overwritten with the answer. Answered by
    /// `Done`.
    Transfer(Token),
    /// The next step or the result of the trial with this number.
    Verdict(u64, Verdict),
    /// No restart is under way, and the services use only the roots with these paths.
    Settled(Vec<String>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The service works with its old files: install the new ones. Answered by `Installed`.
    Install,
    /// It does not run here, or is unhealthy already.
    NotRunning,
    Healthy,
    Exited(Exit),
    CheckFailed(ProbeError),
    /// Its health check gave no result.
    Silent,
    /// This route of a proxy has lost its last server.
    Unserved(String),
    SignalIgnored,
    /// Another restart is under way: ask again.
    Busy,
    /// Why a new version was refused.
    Refused(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromFiles {
    Done(Token, Result<(), String>),
    /// The files of this service have changed.
    Reload(ServiceId),
    /// Begin a trial with this number. A health check of the service takes at most this time.
    Try(ServiceId, u64, Duration),
    /// Whether the files of the trial with this number are installed. If not, it has ended.
    Installed(u64, bool),
    /// Begin a trial with this number, of the attached list of [`Version`]s of one group.
    TryVersions(u64),
    /// Return to the versions of the active update. Answered by `Settled`.
    EndTrials,
    /// Sent whenever its content changes.
    Report(Report),
    Log(Class, String),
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
pub struct Version {
    pub id: ServiceId,
    pub setup: ServiceSetup,
    pub probe: Target,
    /// Its timeouts, unless they are those of the active cluster file.
    pub config: Option<ServiceConfig>,
}
