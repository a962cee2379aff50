//! The nodes in a status.

use serde::{Deserialize, Serialize};

use crate::{ConnectionTable, DegradedBond};

/// Role of a node in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ClusterRole {
    /// Freshly booted: exchanges heartbeats, but takes no part in decisions.
    Observer,
    /// A member that runs no group.
    Standby,
    /// A member that runs at least one group.
    Active,
    /// Refused, because another machine has the same identity.
    Refused,
    /// Silent, or never heard.
    Dead,
    /// A role that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// State of one path to one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum PathState {
    /// Heartbeats arrive in both directions.
    Up,
    /// Heartbeats arrive in one direction only.
    OneWay,
    /// No heartbeats arrive, or the link has no carrier.
    Down,
    /// A state that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// Health of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum NodeHealth {
    /// No problem is known.
    #[default]
    Green,
    /// The node is strained.
    Yellow,
    /// The node is unhealthy.
    Red,
    /// A health that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// One node, as seen by the node that answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Node {
    /// Its name in the cluster file.
    pub name: String,
    /// Its role in the cluster.
    pub role: ClusterRole,
    /// Whether an operator put it on standby.
    pub standby: bool,
    /// Whether it is in quarantine because it died too often. It runs nothing while other nodes
    /// can, until an operator orders it `online`.
    #[serde(default)]
    pub quarantined: bool,
    /// It may run groups in spite of its quarantine, because no other node can.
    #[serde(default)]
    pub quarantine_waived: bool,
    /// Its health. The cluster file can keep groups away from unhealthy nodes.
    #[serde(default)]
    pub health: NodeHealth,
    /// Whether its state partition keeps operators' commands, as far as known.
    #[serde(default)]
    pub disk: Disk,
    /// Whether any part of a group runs, starts or stops there.
    #[serde(default)]
    pub carries: bool,
    /// Its boot id, once confirmed.
    pub boot: Option<String>,
    /// Time since its last fresh heartbeat.
    pub silent_ms: Option<u64>,
    /// Version and build of kodo on it; `null` while its API does not answer.
    #[serde(default)]
    pub release: Option<String>,
    /// False when it runs another cluster file.
    pub same_file: bool,
    /// Services for which it has other files than the node that answers.
    #[serde(default)]
    pub other_files: Vec<String>,
    /// The versions of its services, if it has answered.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub versions: std::collections::BTreeMap<String, crate::ServiceVersion>,
    /// Its bonds that have lost members. Those of another node are known within ten seconds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub degraded_bonds: Vec<DegradedBond>,
    /// Facts that placement uses; `null` from an older node.
    #[serde(default)]
    pub placement: Option<NodeFacts>,
    /// How far its clock is ahead of that of the node that answers, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_ahead_ms: Option<i64>,
    /// Its copy of the connection table; absent without balancers, or without a crossover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<ConnectionTable>,
    /// Paths to it; empty for the node that answers.
    pub paths: Vec<Path>,
}

/// Facts about a node that placement uses, besides standby, quarantine and the view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeFacts {
    /// It is leaving and stops all its groups, or it was refused.
    pub leaving: bool,
    /// Its standby command came from another view, after a split.
    pub foreign: bool,
    /// It reaches the clients.
    pub reachable: bool,
    /// It has not reached the clients for the settling time.
    pub lost: bool,
    /// It has reached the clients for the settling time.
    pub found: bool,
    /// It lost the clients within the damping window.
    pub unsteady: bool,
}

/// State of a node's state partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Disk {
    /// The cluster file gives the node none, or the node is not heard.
    #[default]
    None,
    /// The partition is not found or read yet, or writes fail.
    Failing,
    /// The partition works, but does not hold all commands yet.
    Writing,
    /// The partition holds all commands. They survive a power loss.
    Kept,
    /// A state that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// One path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Path {
    /// Its name in the cluster file.
    pub name: String,
    /// Up, one-way or down.
    pub state: PathState,
}
