//! What the page, metrics and SNMP need beside the status: all nodes' reports, load and
//! predictions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Failover, GroupState, Status, Volume};

/// `GET`: the [`Overview`].
pub const OVERVIEW: &str = "/v1/overview";
/// `GET`: the [`History`] of the last hour.
pub const HISTORY: &str = "/v1/history";
/// `GET`: the node's [`Machine`].
pub const MACHINE: &str = "/v1/machine";
/// `GET`: the [`Prediction`] for `?event=E&value=V`, as in `kodo simulate --E V`: `move` and
/// `GROUP=NODE`, `standby` or `online` and a node, `maintenance` and `on` or `off`.
pub const SIMULATE: &str = "/v1/simulate";
/// `GET`: metrics in Prometheus' text format.
pub const METRICS: &str = "/metrics";

/// The whole cluster, as far as the answering node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Overview {
    /// The node's status.
    pub status: Status,
    /// The name of the token in the request.
    pub user: String,
    /// Whether that token may change things.
    pub operator: bool,
    /// The addresses of each node's API, without the port.
    pub addresses: BTreeMap<String, Vec<String>>,
    /// What each member of a group is, by its name.
    pub members: BTreeMap<String, MemberInfo>,
    /// The nodes that may run each group.
    pub candidates: BTreeMap<String, Vec<String>>,
    /// The newest report of each node that has sent one, also if it is dead now.
    pub reports: BTreeMap<String, NodeReport>,
    /// The latest failovers, newest first.
    pub failovers: Vec<Failover>,
}

/// A member of a group in the cluster file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberInfo {
    /// `service`, `vip`, `volume` or `role`.
    pub kind: String,
    /// The port of a service, or the addresses of a VIP.
    pub detail: String,
}

/// What only a node itself knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeReport {
    /// Time since the report was made.
    pub age_ms: u64,
    /// The node's uptime then.
    pub uptime_ms: u64,
    /// The state of each member there that is not stopped.
    pub members: BTreeMap<String, GroupState>,
    /// The failures of each group there that has any.
    pub failures: BTreeMap<String, u8>,
    /// Its volumes.
    pub volumes: Vec<Volume>,
    /// Its disks, if it has examined them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disks: Vec<crate::NodeDisk>,
    /// Its newest sample.
    pub load: Option<Sample>,
    /// Its busy services, and the limits that it is near.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overload: Vec<String>,
    /// Its bonds that have lost members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub degraded_bonds: Vec<crate::DegradedBond>,
    /// Its last rollback, unless that was cleared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<crate::Rollback>,
}

/// A node's load, averaged since the previous sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Sample {
    /// Milliseconds since 1970 (UTC).
    pub time_ms: u64,
    /// Percent of the processors' time.
    pub cpu: u8,
    /// Percent of the memory.
    pub memory: u8,
    /// Bytes a second, received and sent.
    pub network: u64,
    /// Bytes a second, read and written.
    pub disk: u64,
}

/// One sample every 30 s for an hour, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct History {
    /// By node. A node that was silent has a gap.
    pub nodes: BTreeMap<String, Vec<Sample>>,
    /// Open connections of the first 64 real servers, by the balancer's name, a space, and the
    /// server's address. The last value is the newest.
    pub servers: BTreeMap<String, Vec<u64>>,
}

/// The counters of a node's machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Machine {
    /// Time since its boot.
    pub uptime_ms: u64,
    /// The load averages of 1, 5 and 15 minutes, in hundredths.
    pub load: [u32; 3],
    /// Its processors.
    pub cpus: Vec<Cpu>,
    /// Bytes of memory.
    pub memory_total: u64,
    /// Bytes that are unused.
    pub memory_free: u64,
    /// Bytes that programs could get.
    pub memory_available: u64,
    /// Bytes of the page cache, and of files in memory.
    pub memory_cached: u64,
    /// Bytes of files in memory, such as the root file systems. They cannot be reclaimed.
    #[serde(default)]
    pub memory_shared: u64,
    /// Bytes that its disks have read and written.
    pub disk_bytes: u64,
    /// Its network interfaces.
    pub interfaces: Vec<Interface>,
}

/// The time of one processor since the boot, in hundredths of a second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Cpu {
    /// In programs.
    pub user: u64,
    /// In the kernel.
    pub system: u64,
    /// Idle, or waiting for a disk.
    pub idle: u64,
}

/// A network interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Interface {
    /// The kernel's index.
    pub index: u32,
    /// The kernel's name.
    pub name: String,
    /// The port of the cluster file; may be empty.
    pub port: String,
    /// Whether it is a NIC, and not a bond, a VLAN or the loopback.
    pub physical: bool,
    /// Its hardware address.
    pub mac: [u8; 6],
    /// Its MTU.
    pub mtu: u32,
    /// Its speed in Mbit/s; 0 if the driver does not report it.
    pub speed_mbps: u32,
    /// Whether it is administratively down, as is a NIC that the cluster file does not use.
    #[serde(default)]
    pub disabled: bool,
    /// Whether it has carrier.
    pub carrier: bool,
    /// What it has received.
    pub received: crate::LinkCounters,
    /// What it has sent.
    pub sent: crate::LinkCounters,
}

/// A node's time of day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Clock {
    /// Milliseconds since 1970 (UTC).
    pub time_ms: u64,
    /// Whether NTP servers have confirmed it within the last hour, and not disputed it since;
    /// `null` if the file names none.
    pub synchronized: Option<bool>,
    /// What is wrong with the servers' answers, if anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// What the cluster would do after a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Prediction {
    /// Why the command would be refused.
    pub refused: Option<String>,
    /// The actions, in their order.
    pub steps: Vec<Step>,
}

/// One predicted action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Step {
    /// `start`, `stop`, `keep` (no other node may run it), `down`, `wait` or `quorum`.
    pub action: String,
    /// The group; may be empty.
    pub group: String,
    /// The node; may be empty.
    pub node: String,
    /// The line of `kodo simulate`.
    pub text: String,
}
