//! The BGP sessions of a node.

use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The time in which the peers of a staged cluster file must establish their sessions.
pub const PEERING_TRIAL: Duration = kodo_node::trial::PEERS;

/// The trial of a staged file's peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PeeringTrial {
    /// The hash of that file.
    pub file: String,
    /// Its result so far.
    pub state: TrialState,
    /// The file's sessions that are not established.
    pub down: Vec<Peering>,
}

/// The result of a [`PeeringTrial`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum TrialState {
    /// All that worked before still works.
    Passed,
    /// A session or a VIP that worked before does not, so the old peers are back.
    Undone,
    /// There is none yet.
    #[serde(other)]
    Running,
}

/// BGP and BFD with one router.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Peering {
    /// The router.
    pub peer: IpAddr,
    /// Its AS number.
    pub asn: u32,
    /// The BGP session is established.
    pub established: bool,
    /// The BFD session is up.
    pub bfd: bool,
    /// The cluster file has `bfd = false` for this peer.
    #[serde(default)]
    pub bfd_off: bool,
    /// BIRD's words for the BGP state and its last error.
    pub state: String,
}
