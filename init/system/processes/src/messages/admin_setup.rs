//! The settings of the admin process. PID 1 sends new ones when the cluster file changes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use kodo_api::{Balancer, MemberInfo};
use kodo_engine::Key;
use kodo_node::status::Name;
use kodo_settings::admin::TlsMode;
use serde::{Deserialize, Serialize};

/// Configuration of the admin process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdminConfig {
    /// Version and build of kodo on this node.
    pub release: String,
    /// Name of the cluster.
    pub cluster: String,
    /// Name of this node.
    pub node: String,
    /// Its boot id. With 0, the child collects no events by itself.
    pub boot: u64,
    /// TCP port; 5580 unless the cluster file says otherwise.
    pub port: u16,
    /// The node's own addresses. The child waits for addresses that do not exist yet.
    pub addresses: Vec<IpAddr>,
    /// Tokens of the operators.
    pub tokens: Vec<Token>,
    /// The token with which the notify process reads on 127.0.0.1.
    pub local_token: Option<Token>,
    /// Which connections are accepted.
    pub tls: TlsMode,
    /// This node's chain and key, as PEM.
    pub certificate: Option<kodo_settings::Secret>,
    /// Names of the nodes, in cluster-file order: the position is the `NodeId`.
    pub nodes: Vec<String>,
    /// Names of the groups, in cluster-file order: the position is the `GroupId`.
    pub groups: Vec<String>,
    /// What each member of a group is.
    pub members: BTreeMap<String, MemberInfo>,
    /// The channels that get alerts.
    pub channels: Vec<String>,
    /// Whether the file names NTP servers.
    pub ntp: bool,
    /// The addresses of machines that boot from the nodes.
    pub boot_range: Option<std::ops::RangeInclusive<std::net::Ipv4Addr>>,
    /// The proxies of each group.
    pub proxies: Vec<ProxyInstance>,
    /// The other nodes.
    pub others: OtherNodes,
}

/// Addresses of the other nodes, and the secrets that nodes use among themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherNodes {
    /// Names and LAN addresses.
    pub nodes: Vec<(Name, Vec<IpAddr>)>,
    /// One token for each accepted cluster key. The first is sent, but only to nodes before 0.5.0.
    pub tokens: Vec<kodo_settings::Secret>,
    /// The keys that seal reports and sign requests. They do not reveal a cluster key.
    pub keys: Vec<Key>,
}

/// One HAProxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyInstance {
    /// The name of its service.
    pub service: String,
    /// The port of its command socket.
    pub port: u16,
    /// Its routes that have servers, without their states.
    pub routes: Vec<Balancer>,
}

/// An operator's token, as the node stores it.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Token {
    /// Name of the operator, for the log.
    pub name: Name,
    /// SHA-256 of the token's bytes.
    pub sha256: [u8; 32],
    /// What it may do.
    pub role: kodo_settings::admin::TokenRole,
}
