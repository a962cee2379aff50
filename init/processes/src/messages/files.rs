//! Messages between PID 1 and the files helper.

use std::time::Duration;

use kodo_api::Applied;
use kodo_node::io::{ServiceId, Token};
use kodo_settings::image::Digests;
use serde::{Deserialize, Serialize};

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
    /// The result of a service's health check, or its exit. Sent only while a report asks for it.
    Health(ServiceId, Result<crate::probe::Routes, String>),
    /// The service has not got its reload signal yet. Sent under the same condition.
    ReloadWaits(ServiceId),
    /// The service has ignored its reload signal, in words for the operator. The same condition.
    ReloadIgnored(ServiceId, String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromFiles {
    Done(Token, Result<(), String>),
    /// The files of this service have changed.
    Reload(ServiceId),
    /// Sent whenever its content changes.
    Report(Report),
    /// A line for the log, and whether it is a warning.
    Log(String, bool),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// From the latest `Activate`.
    pub serial: u64,
    /// The digests of the installed files. Files on trial do not count.
    pub digests: Digests,
    /// Without certificates.
    pub applied: Applied,
    /// Whether a trial needs `Health`.
    pub watching: bool,
}

/// Time for the disk to read or write one piece: the kernel's timeout of a SCSI command.
pub const DISK_TIMEOUT: Duration = Duration::from_secs(30);
