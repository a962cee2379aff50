//! One node's rules for nftables, and the replication of the connections that they track.

use core::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The TCP port on which a gateway's active node sends its tracked connections.
pub const PORT: u16 = 5584;
/// The bit in the mark of a forwarded connection: only those are replicated.
pub const FORWARDED: u32 = 1;
/// The bit for UDP, whose entries expire unless they are sent again.
pub const DATAGRAMS: u32 = 2;
/// The kernel's modules for all rules.
pub const MODULES: [&str; 6] = [
    "crc32c_generic",
    "nft_ct",
    "nft_fib_inet",
    "nft_nat",
    "nft_chain_nat",
    "nf_conntrack_netlink",
];

/// Where a rule sees packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Chain {
    /// Those for the node.
    Input,
    /// Input that no balancer has taken.
    AfterBalancers,
    /// Those that it routes.
    Forward,
    /// The first of a connection, before it is routed.
    DestinationNat,
    /// The same afterwards.
    SourceNat,
    /// All that arrive, before connection tracking.
    RawInput,
    /// The node's own, before connection tracking.
    RawOutput,
}

/// One rule. Its texts for nftables consist of keywords, numbers and addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// Its chain.
    pub chain: Chain,
    /// The line of the cluster file that caused it.
    pub line: u32,
    /// Its purpose, for operators.
    pub reason: String,
    /// The packets that it applies to.
    pub matches: String,
    /// What happens to them.
    pub action: String,
    /// It admits other hosts than the nodes, so it waits until the stored cluster file was read.
    pub is_public: bool,
}

/// The settings of the filter helper.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ruleset {
    /// The hash of the cluster file.
    pub file: u64,
    /// The port of the API.
    pub admin_port: Option<u16>,
    /// By chain, and in their order.
    pub rules: Vec<Rule>,
}

/// The settings of the conntrack process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Replication {
    /// This node.
    pub node: String,
    /// The group whose active node forwards.
    pub group: String,
    /// Its other nodes, each with its addresses: the best first.
    pub peers: Vec<(String, Vec<IpAddr>)>,
    /// One for each cluster key.
    pub secrets: Vec<String>,
}
