//! The state of the applied configuration on one node: whether the services' files are installed,
//! whether a power loss would undo the change, and certificates that expire.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// `POST`: announces a sealed change, so that the node accepts the content of its files.
pub const FILES_OFFER: &str = "/v1/files/offer";
/// `POST`: a sealed message about the files of the announced or the active change. The answer is
/// one too.
pub const FILES: &str = "/v1/files";

/// The state of the applied configuration on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Applied {
    /// Whether the services have the files of the active change.
    pub install: Install,
    /// Why not, if `install` is `failed`.
    pub install_error: String,
    /// Whether the active change survives a power loss of all nodes.
    pub storage: Storage,
    /// Why not, if `storage` is `failed`.
    pub storage_error: String,
    /// Bytes of the change's files that were loaded or stored so far. Grows while `install` or
    /// `storage` makes progress.
    pub progress: u64,
    /// Whole days left for each service whose certificate expires soon; negative once it has.
    pub certificates: BTreeMap<String, i64>,
    /// Whether a version of a service is on trial, or a service has yet to restart for one.
    pub deploying: bool,
}

/// Whether the services have the files of the active change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Install {
    /// They have.
    #[default]
    Done,
    /// The files are being read from the state partition, or installed.
    Working,
    /// Content is missing. The node fetches it from a node that has it.
    Missing,
    /// An error prevents it.
    #[serde(other)]
    Failed,
}

/// Whether the active change is on the node's state partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Storage {
    /// The node has no state partition, or nothing was applied.
    #[default]
    None,
    /// Not yet.
    Writing,
    /// It is, with all files.
    Stored,
    /// The partition is too small, writing failed, or the disk hangs.
    #[serde(other)]
    Failed,
}

/// Stands for a service's name in events about the API's own certificate.
pub const API_CERTIFICATE: &str = "the API";
