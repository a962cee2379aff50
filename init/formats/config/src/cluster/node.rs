//! Nodes, their BMCs, and the heartbeat paths between them.

use core::net::IpAddr;
use core::time::Duration;

use kodo_settings::Secret;
use kodo_settings::fence::{self, Device};
use serde::Serialize;

use super::identity::FileHasher;
use super::port::Nic;

/// One machine.
#[derive(Clone, Debug, Serialize)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Its weight in a quorum.
    pub votes: u8,
    /// The node votes and runs nothing.
    pub voter: bool,
    /// How much the node carries, in the units of [`Group::weight`](super::Group::weight);
    /// `u16::MAX` is no limit.
    pub capacity: u16,
    /// The name of the partition that keeps operators' commands through a loss of power.
    pub state_partition: Option<String>,
    /// The name of the partition on a shared disk that carries heartbeats.
    #[serde(skip)]
    pub heartbeat_partition: Option<String>,
    /// The machine's serial number in lower case, if the file identifies the node by it.
    #[serde(skip)]
    pub serial_number: Option<String>,
    /// Its network ports, in the order of the file.
    pub nics: Vec<Nic>,
    /// Its serial lines for heartbeats, in the order of the file.
    pub serial: Vec<Serial>,
    /// The controllers that switch it off, in the order of the file.
    #[serde(skip)]
    pub fences: Vec<Fence>,
}

/// A management controller that can switch a node off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Fence {
    /// Its protocol.
    pub kind: FenceKind,
    /// Its address, which is not the node's.
    pub address: IpAddr,
    /// Its port, of UDP for IPMI, else of TCP.
    pub port: u16,
    /// The name of a user who may switch the machine.
    pub user: String,
    /// The password of that user. Never shown.
    #[serde(skip)]
    pub password: Secret,
    /// The id of the system, for a Redfish controller with several.
    pub system: Option<String>,
    /// Controllers of one level are all needed. The next level is tried when one of them fails.
    pub level: u8,
    /// How long the controller may take to switch the machine, with all repetitions.
    pub timeout: Duration,
}

impl From<&Fence> for Device {
    fn from(fence: &Fence) -> Device {
        Device {
            protocol: match fence.kind {
                FenceKind::Ipmi => fence::Protocol::Ipmi,
                FenceKind::Redfish => fence::Protocol::Redfish { system: fence.system.clone() },
            },
            address: (fence.address, fence.port).into(),
            user: fence.user.clone(),
            password: fence.password.clone(),
            level: fence.level,
            timeout: fence.timeout,
        }
    }
}

/// The protocol of a management controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum FenceKind {
    /// IPMI 2.0 over UDP.
    Ipmi,
    /// Redfish over HTTPS.
    Redfish,
}

/// A serial line for heartbeats.
#[derive(Clone, Debug, Serialize)]
pub struct Serial {
    /// Its name under `/dev`: `ttyS1`.
    pub device: String,
    /// Its speed in bits per second, with 8N1.
    pub baud: u32,
}

/// A heartbeat path: one cable, or one network.
#[derive(Clone, Debug, Serialize)]
pub struct Path {
    /// The name that operators see: `crossover`, `lan2`, `serial`, `serial-node1-node3`.
    pub name: String,
    /// The kind of path.
    pub kind: PathKind,
    /// The number of its LAN or crossover, from 0. For a serial line, its number among those
    /// between its two nodes.
    pub index: usize,
    /// The nodes on the path, in the order of the file.
    pub ends: Vec<PathEnd>,
    /// The interval between heartbeats on the path.
    pub keepalive: Duration,
    /// The largest heartbeat on the path, in bytes.
    pub budget: usize,
    /// Whether clients reach VIPs on the path, or on another VLAN of its NIC or bond.
    pub public: bool,
}

/// One node's end of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct PathEnd {
    /// The position of the node.
    pub node: usize,
    /// The position among the node's ports, or among its serial lines.
    pub port: usize,
}

/// The bits of a heartbeat of so many bytes on a serial line: with its framing, and a start bit,
/// eight data bits and a stop bit for each byte.
pub(crate) fn serial_bits(bytes: usize) -> u64 {
    u64::try_from(kodo_netstack::serial::wire_len(bytes)).map_or(u64::MAX, |bytes| bytes * 10)
}

/// The kind of a heartbeat path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum PathKind {
    /// A crossover cable, or a network that only the nodes use.
    Crossover,
    /// The public network.
    Lan,
    /// A null-modem cable.
    Serial,
    /// A partition on a shared disk. To a node it is one more line, after its serial ones.
    Disk,
}

/// Adds the settings that are left out of the serialized Node, if the file sets them.
pub(super) fn hash_newer_settings(nodes: &[Node], hash: &mut FileHasher) {
    for node in nodes {
        if let Some(number) = &node.serial_number {
            hash.add("serial number", &(&node.name, number));
        }
        for (at, nic) in node.nics.iter().enumerate() {
            if let Some(settings) = nic.newer_settings() {
                hash.add("port", &(&node.name, at, settings));
            }
            if nic.link != Default::default() {
                hash.add("link", &(&node.name, at, &nic.link));
            }
            if nic.tuning != Default::default() {
                hash.add("tuning", &(&node.name, at, nic.tuning));
            }
        }
        if let Some(partition) = &node.heartbeat_partition {
            hash.add("heartbeat partition", &(&node.name, partition));
        }
    }
    for node in nodes.iter().filter(|node| !node.fences.is_empty()) {
        // A password can be guessed, but not by this hash: the random keys are in it too.
        let passwords: Vec<&str> =
            node.fences.iter().map(|fence| fence.password.expose()).collect();
        hash.add("fences", &(&node.name, &node.fences, passwords));
    }
}
