//! The plan that the reader makes for the files helper.

use kodo_engine::Key;
use kodo_node::io::ServiceId;
use kodo_processes::files::ServiceVersion;
use kodo_processes::svc::CheckSetup;
use kodo_sealed::files::{Entry, File, Listing};
use serde::{Deserialize, Serialize};

/// The part of a change that concerns the files helper.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// Seals the content of the files.
    pub(crate) key: Key,
    /// When the operator's command began, in milliseconds; 0 if that is unknown.
    pub(crate) began_at: u64,
    /// The services that have something to install or to try.
    pub(crate) services: Vec<ServiceContent>,
    /// Whether the content travels and is stored apart from the change.
    pub(crate) listed: bool,
    /// Content that came with the change itself.
    pub(crate) inline: Vec<File>,
    /// The sealed change for the state partition. Empty on a node that has none.
    pub(crate) sealed: Vec<u8>,
    /// The same with the cluster file alone, for a partition that is too small.
    pub(crate) sealed_without_files: Vec<u8>,
}

/// The root and the files of one service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ServiceContent {
    pub(crate) service: String,
    pub(crate) id: ServiceId,
    /// The position of its group. The new versions of a group are tried together.
    pub(crate) group: Option<usize>,
    /// The name of its root's directory: `SERVICE` for the image's version, else `SERVICE@HASH`.
    pub(crate) directory: String,
    /// The value of `directory` before this change.
    pub(crate) previous: String,
    /// The index of its root; `None` if the service uses the root from the image.
    pub(crate) index: Option<Entry>,
    /// The index and the files of its previous version, which are kept for a rollback while there
    /// is room.
    pub(crate) spare_index: Option<Entry>,
    pub(crate) spare_listing: Option<Listing>,
    /// The new version to try. Set if the service's root, start settings or health check change,
    /// unless it is a proxy or its whole group restarts.
    pub(crate) version: Option<ServiceVersion>,
    /// The directory of the files, relative to the service's root.
    pub(crate) at: String,
    /// The value of `at` according to the image's cluster file.
    pub(crate) image_at: String,
    /// `None` if the service keeps the files that it has.
    pub(crate) listing: Option<Listing>,
    pub(crate) check: Option<CheckSetup>,
    /// Whether the running service can try new files: it has a health check, and the change alters
    /// neither that nor how it is started.
    pub(crate) can_reload: bool,
}
