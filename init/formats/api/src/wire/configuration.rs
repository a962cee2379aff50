//! The active configuration of a node, and the answer to a new one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Applied, DegradedBond, KeyStep, ServiceVersion};

/// `GET`: the node's [`PeerReport`]. For other nodes.
pub const ACTIVE: &str = "/v1/active";

/// `GET`: the sealed change that led to the active configuration. For other nodes and
/// `kodo rollback`.
pub const ACTIVE_CHANGE: &str = "/v1/active/update";

/// `POST`: stages a sealed change.
pub const FILE: &str = "/v1/file";

/// `POST`: compares a sealed change with the running configuration, and does not stage it.
pub const FILE_DIFF: &str = "/v1/file/diff";

/// `GET /v1/active`: what a node reports about itself to the other nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PeerReport {
    /// Its active configuration.
    #[serde(flatten)]
    pub active: ActiveConfiguration,
    /// Version and build of kodo on it.
    #[serde(default = "super::status::first_release")]
    pub release: String,
    /// Its bonds that have lost members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub degraded_bonds: Vec<DegradedBond>,
}

/// The active configuration of a node: its cluster file, and the files that its services serve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Active"))]
pub struct ActiveConfiguration {
    /// Hash of the cluster file.
    pub file: String,
    /// Hash of the configuration in the node's image. Nodes whose images have the same cluster file
    /// and the same `files` have the same hash.
    pub image: String,
    /// Number of changes since the image was built.
    pub number: u64,
    /// For each service, the digest of the files that `files` names for it.
    pub files: BTreeMap<String, String>,
    /// Whether the configuration is installed and stored on this node; absent from an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied: Option<Applied>,
    /// The root file system of each service that has one; absent from an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub roots: Option<BTreeMap<String, ServiceRoot>>,
    /// The version of each such service in the node's image; absent before 0.6.0.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub versions: BTreeMap<String, ServiceVersion>,
}

/// The version of a service's root file system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceRoot {
    /// Hash of the settings from which it was built.
    pub settings: String,
    /// Digest of its container image, program and recipe directory.
    pub source: String,
    /// Digest of its content, unless it is that of the node's image.
    pub deployed: Option<String>,
}

impl ActiveConfiguration {
    /// Whether a node with this configuration missed a change that the node with `other` has,
    /// or a deploy.
    #[must_use]
    pub fn is_behind_peer(&self, other: &ActiveConfiguration) -> bool {
        let is_behind = self.image == other.image && self.number < other.number;
        self.has_older_version(other) || (is_behind && !other.has_older_version(self))
    }

    fn has_older_version(&self, other: &ActiveConfiguration) -> bool {
        self.versions.iter().any(|(service, own)| {
            other.versions.get(service).is_some_and(|theirs| own.is_older(theirs))
        })
    }
}

/// The answer to a cluster file that the node can run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FileRead {
    /// Hash of the file.
    pub hash: String,
    /// Differences from the running file, one per line; empty if the files are the same.
    pub changes: Vec<String>,
    /// The same for programs, and never shortened; absent before 0.5.0, and for an image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<Vec<Change>>,
    /// Whether the file is staged on the node and can become active.
    pub staged: bool,
    /// Absent if the keys stay, and in releases before 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_step: Option<KeyStep>,
}

/// A setting in which two cluster files differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Change {
    /// The table, such as `service`.
    pub table: String,
    /// Its name; empty if a file has only one such table.
    pub name: String,
    /// The key; empty if the table changes as a whole.
    pub key: String,
    /// What the change costs.
    pub cost: Cost,
}

/// The cost of a change on a running cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Cost {
    /// All services keep running.
    Nothing,
    /// The service or its group stops and starts again.
    Restart,
    /// The nodes need new images.
    Images,
    /// A cost that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// A hash as the API writes it.
#[must_use]
pub fn hash(hash: u64) -> String {
    format!("{hash:016x}")
}
