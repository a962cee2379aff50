//! One node's rules for nftables, and the replication of the connections that they track.

use core::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::balancer::Endpoint;
use crate::network::Cidr;

/// The TCP port on which a gateway's active node sends its tracked connections.
pub const PORT: u16 = 5584;
/// The bit in the mark of a forwarded connection: only those are replicated.
pub const FORWARDED: u32 = 1;
/// The bit for other protocols than TCP, whose entries expire unless they are sent again.
pub const DATAGRAMS: u32 = 2;
/// The kernel's modules for all rules.
pub const MODULES: [&str; 9] = [
    "crc32c_generic",
    "nft_ct",
    "nft_fib_inet",
    "nft_nat",
    "nft_limit",
    "nft_log",
    "nfnetlink_log",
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
    /// What their NAT does to flows other than TCP.
    pub translations: Translations,
}

/// Translations, in the order in which they are tried.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Translations {
    /// Those of the destination.
    pub forwardings: Vec<Forwarding>,
    /// Those of the source.
    pub sources: Vec<SourceNat>,
}

/// A translation of the destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwarding {
    /// The clients. Empty for all.
    pub from: Vec<Cidr>,
    /// The VIP's address.
    pub address: IpAddr,
    /// The first and the last port of each range.
    pub udp: Vec<(u16, u16)>,
    /// The protocols that are forwarded with all their ports. `None` for all.
    pub protocols: Option<Vec<u8>>,
    /// The inside host.
    pub to: Endpoint,
}

/// A translation of the source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceNat {
    /// The inside hosts.
    pub from: Vec<Cidr>,
    /// The destinations to which it does not apply.
    pub except: Vec<Cidr>,
    /// The VIP's address.
    pub address: IpAddr,
}

fn any_contains(networks: &[Cidr], address: IpAddr) -> bool {
    networks.iter().any(|network| network.contains(address))
}

impl Translations {
    /// The destination of a new flow after port forwarding; `to` itself if no rule applies.
    #[must_use]
    pub fn destination(&self, protocol: u8, from: IpAddr, to: SocketAddr) -> SocketAddr {
        const UDP: u8 = 17;
        let applies = |rule: &&Forwarding| {
            let has_port =
                rule.udp.iter().any(|(first, last)| (*first..=*last).contains(&to.port()));
            let has_protocol = rule.protocols.as_ref().is_none_or(|all| all.contains(&protocol));
            rule.address == to.ip()
                && (rule.from.is_empty() || any_contains(&rule.from, from))
                && (has_protocol || (protocol == UDP && has_port))
        };
        let host = self.forwardings.iter().find(applies).map(|rule| rule.to);
        host.map_or(to, |host| (host.address, host.port.unwrap_or(to.port())).into())
    }

    /// The addresses that source NAT could give a new flow. Which one applies depends on the LAN on
    /// which the flow leaves.
    #[must_use]
    pub fn sources(&self, from: IpAddr, to: IpAddr) -> Vec<IpAddr> {
        let applies =
            |rule: &&SourceNat| any_contains(&rule.from, from) && !any_contains(&rule.except, to);
        self.sources.iter().filter(applies).map(|rule| rule.address).collect()
    }
}

/// The settings of the conntrack process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ConntrackSettings {
    /// This node.
    pub node: String,
    /// The group whose active node forwards.
    pub group: String,
    /// Its other nodes, each with its addresses: the best first.
    pub peers: Vec<(String, Vec<IpAddr>)>,
    /// One for each cluster key.
    pub secrets: Vec<crate::Secret>,
}
