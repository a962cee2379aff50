//! The packet filter, and the connections that a gateway forwards.

use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

/// `GET`: [`Filter`].
pub const FILTER: &str = "/v1/filter";
/// How long the rules of a staged cluster file decide who reaches the API.
pub const FILTER_TRIAL: Duration = kodo_node::trial::FILTER.saturating_mul(2);

/// The rules in force on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Filter {
    /// As in the status; null without a filter.
    pub summary: Option<FilterSummary>,
    /// By chain, in their order.
    pub rules: Vec<FilterRule>,
    /// The newest of a sample of the dropped packets, oldest first.
    #[serde(default)]
    pub drops: Vec<FilterDrop>,
}

/// Dropped packets that differ at most in their source port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FilterDrop {
    /// When the newest was dropped, in milliseconds since 1970; exact to 3 s.
    pub time_ms: u64,
    /// How many of them were in the sample.
    pub packets: u64,
    /// The name of the chain.
    pub chain: String,
    /// The deciding line of the cluster file that was active then.
    pub line: u32,
    /// The purpose of the rule.
    pub reason: String,
    /// The port on which they arrived.
    pub port: String,
    /// The name or number of their IP protocol.
    pub protocol: String,
    /// The source of the newest. Its port is 0 unless it is TCP or UDP.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub source: SocketAddr,
    /// Their destination, after NAT.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub destination: SocketAddr,
}

/// The state of a node's packet filter. Counters begin at its boot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FilterSummary {
    /// The hash of the file whose rules are in force.
    pub file: String,
    /// Why that is not the active file.
    pub problem: Option<String>,
    /// The hash of a staged file whose rules are being tried.
    pub trial: Option<String>,
    /// Why nftables refuses those.
    pub refusal: Option<String>,
    /// Packets for the node that were dropped.
    pub dropped_input: u64,
    /// Packets for other hosts that were dropped.
    pub dropped_forward: u64,
}

/// One rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FilterRule {
    /// The name of its chain.
    pub chain: String,
    /// The line of the cluster file that caused it.
    pub line: u32,
    /// Its purpose.
    pub reason: String,
    /// The rule in the language of nftables.
    pub rule: String,
    /// The packets that it has matched.
    pub packets: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// The replication of a gateway's connections. The active node knows of all others, a standby of
/// itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ForwardedTable {
    /// The gateway's group.
    pub group: String,
    /// The nodes that have not confirmed the whole table.
    pub lacking: Vec<String>,
}
