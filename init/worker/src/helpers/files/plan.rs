//! The plan that the reader makes for the files helper.

use std::time::Duration;

use kodo_engine::Key;
use kodo_node::io::ServiceId;
use kodo_processes::files::Version;
use kodo_processes::svc::ServiceSetup;
use kodo_sealed::files::{Entry, File, Listing};
use serde::{Deserialize, Serialize};

/// The part of an update that concerns the files helper.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// Seals the content of the files.
    pub(crate) key: Key,
    /// The services that have something to install or to try.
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

/// The root and the files of one service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Delivery {
    pub(crate) service: String,
    pub(crate) id: ServiceId,
    /// The position of its group. The new versions of a group are tried together.
    pub(crate) group: Option<usize>,
    /// The name of its root's directory. That of the image has the name of the service.
    pub(crate) directory: String,
    /// The same before this update.
    pub(crate) previous: String,
    /// The index of its root, unless that is the image's.
    pub(crate) index: Option<Entry>,
    /// Set if it is started or checked in another way, and can try that.
    pub(crate) version: Option<Version>,
    /// The directory of the files, relative to the service's root.
    pub(crate) at: String,
    /// The same in the image.
    pub(crate) image_at: String,
    /// `None` if the service keeps the files that it has.
    pub(crate) listing: Option<Listing>,
    /// The check command, as a service.
    pub(crate) check: Option<ServiceSetup>,
    /// The longest time between two results of its health check. `None` if the running service
    /// cannot try the files, because the update also changes how it is started or checked.
    pub(crate) probe_period: Option<Duration>,
}
