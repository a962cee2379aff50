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
    /// The name of its root's directory: `SERVICE` for the image's version, else `SERVICE@HASH`.
    pub(crate) directory: String,
    /// The value of `directory` before this update.
    pub(crate) previous: String,
    /// The index of its root; `None` if the service uses the root from the image.
    pub(crate) index: Option<Entry>,
    /// The new version to try. Set if the service's root, start settings or health check change,
    /// unless it is a proxy or its whole group restarts.
    pub(crate) version: Option<Version>,
    /// The directory of the files, relative to the service's root.
    pub(crate) at: String,
    /// The value of `at` according to the image's cluster file.
    pub(crate) image_at: String,
    /// `None` if the service keeps the files that it has.
    pub(crate) listing: Option<Listing>,
    /// The check command, as a service.
    pub(crate) check: Option<ServiceSetup>,
    /// The longest time between two results of its health check. `None` if the running service
    /// cannot try the files, because the update also changes how it is started or checked.
    pub(crate) probe_period: Option<Duration>,
}
