//! Messages between PID 1 and the files helper, and the plan that the reader makes for it.

use std::time::Duration;

use kodo_api::Applied;
use kodo_config::files::{Digests, File, Listing};
use kodo_engine::Key;
use kodo_node::io::{ServiceId, Token};
use serde::{Deserialize, Serialize};

use crate::helpers::svc::messages::ServiceSetup;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ToFiles {
    /// An operator announced the attached [`Plan`]: accept its content, and try it on request.
    Offer,
    /// The attached [`Plan`] is active: install it as soon as its content is complete, and store it.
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
    Health(ServiceId, Result<kodo_probe::messages::Routes, String>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum FromFiles {
    Done(Token, Result<(), String>),
    /// The files of this service have changed.
    Reload(ServiceId),
    /// Sent whenever its content changes.
    Report(Report),
    /// A line for the log, and whether it is a warning.
    Log(String, bool),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    /// From the latest `Activate`.
    pub(crate) serial: u64,
    /// The digests of the installed files. Files on trial do not count.
    pub(crate) digests: Digests,
    /// Without certificates.
    pub(crate) applied: Applied,
    /// Whether a trial needs `Health`.
    pub(crate) watching: bool,
}

/// The part of an update that concerns the files helper.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// Seals the content of the files.
    pub(crate) key: Key,
    /// The services that have `files` or a check command.
    pub(crate) services: Vec<Delivery>,
    /// Whether the content travels and is stored apart from the update.
    pub(crate) listed: bool,
    /// Content that came with the update itself.
    pub(crate) inline: Vec<File>,
    /// The sealed update for the state partition. Empty on a node that has none.
    pub(crate) sealed: Vec<u8>,
    /// The same with the cluster file alone, for a partition that is too small.
    pub(crate) sealed_without_files: Vec<u8>,
}

/// The files of one service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Delivery {
    pub(crate) service: String,
    pub(crate) id: ServiceId,
    /// The directory of the files, relative to the service's root.
    pub(crate) at: String,
    /// `None` if the service keeps the files that it has.
    pub(crate) listing: Option<Listing>,
    /// The check command, as a service.
    pub(crate) check: Option<ServiceSetup>,
    /// The longest time between two results of its health check. `None` if the running service
    /// cannot try the files, because the update also changes how it is started or checked.
    pub(crate) probe_period: Option<Duration>,
}
