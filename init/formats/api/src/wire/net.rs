//! A node's network, as its kernel has it.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// `GET`: the node's [`Net`].
pub const NET: &str = "/v1/net";

/// `GET /v1/net`: the links, routes and neighbours of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Net {
    /// Its NICs, bonds and VLANs.
    pub links: Vec<NetLink>,
    /// Its routes.
    pub routes: Vec<NetRoute>,
    /// Its ARP and NDP entries.
    pub neighbours: Vec<NetNeighbour>,
    /// Its BGP sessions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bgp: Vec<crate::Peering>,
    /// Its kernel's command line; empty before 0.5.0.
    #[serde(default)]
    pub command_line: String,
}

/// A NIC, a bond or a VLAN.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NetLink {
    /// The kernel's name for it.
    pub name: String,
    /// The port of the cluster file whose topmost link it is: `lan`, `lan2`, `crossover`.
    pub port: Option<String>,
    /// Whether it is up and has carrier.
    pub carrier: bool,
    /// Its hardware address. For a member of a bond, the NIC's own, as in the cluster file.
    pub mac: String,
    /// Its MTU.
    pub mtu: u32,
    /// For a bond: `active-backup` or `802.3ad`.
    pub bond_mode: Option<String>,
    /// For a member of a bond: the bond's name, and whether the bond uses it.
    pub member: Option<BondMember>,
    /// For a VLAN: its id and its link.
    pub vlan: Option<Vlan>,
    /// Its addresses with their prefix lengths, bound VIPs included.
    pub addresses: Vec<String>,
    /// What it has received since boot.
    pub received: LinkCounters,
    /// What it has sent since boot.
    pub sent: LinkCounters,
    /// For a NIC in use: where its packets are handled.
    #[serde(default)]
    pub queues: Option<NetQueues>,
    /// For a NIC: the settings that are in effect.
    #[serde(default)]
    pub settings: Option<NicSettings>,
}

/// The link settings of a NIC. `null` means that its driver does not report one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NicSettings {
    /// In Mbit/s.
    pub speed: Option<u32>,
    /// Whether the speed is negotiated.
    pub autoneg: Option<bool>,
    /// The forward error correction.
    pub fec: Option<String>,
    /// Whether it sends or obeys pause frames.
    pub pause: Option<bool>,
    /// The offloads that are on.
    pub offloads: Vec<String>,
}

/// The receive queues of a NIC. Processors are listed as in `1-3,8`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NetQueues {
    /// Their number.
    pub count: u32,
    /// The entries of each one's ring, if the driver reports them.
    pub ring: Option<u32>,
    /// The processors that may get the NIC's interrupts. Empty for a NIC without MSI.
    pub interrupts: String,
    /// The processors to which packets are passed by their flow (RPS). Empty if they stay where
    /// they arrive.
    pub rps: String,
    /// Whether kernel threads receive the packets, which may run on any processor.
    pub threads: bool,
}

/// A NIC's place in a bond.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BondMember {
    /// The bond's name.
    pub of: String,
    /// Whether the bond uses it at present.
    pub active: bool,
}

/// A VLAN on a link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Vlan {
    /// Its id.
    pub id: u16,
    /// The name of the link below it.
    pub on: String,
}

/// The counters of one direction of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LinkCounters {
    /// Packets.
    pub packets: u64,
    /// Bytes.
    pub bytes: u64,
    /// Damaged or failed packets.
    pub errors: u64,
    /// Packets that the kernel had no room or no use for.
    pub dropped: u64,
}

/// A route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NetRoute {
    /// The network, with its prefix length.
    pub to: String,
    /// Its router, unless it is on the link.
    pub via: Option<IpAddr>,
    /// The link's name.
    pub link: String,
    /// Of two routes to one network, the one with the lower metric is used.
    pub metric: u32,
}

/// An ARP or NDP entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NetNeighbour {
    /// Its IP address.
    pub address: IpAddr,
    /// Its hardware address, if it has answered.
    pub mac: Option<String>,
    /// The link's name.
    pub link: String,
    /// `reachable`, `stale`, `incomplete` or `failed`.
    pub state: String,
}

/// A bond that has lost members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DegradedBond {
    /// The name of its first port.
    pub port: String,
    /// The number of its members in the cluster file.
    pub members: usize,
    /// The lost ones, as the cluster file identifies them.
    pub lost: Vec<String>,
}
