//! The status of a node.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    AcmeCertificate, ActiveConfiguration, Balancer, Clock, ClusterRole, FilterSummary,
    ForwardedTable, Group, Holdup, Limit, Node, Peering, PeeringTrial, Problem, Slots, Volume,
};

/// `GET`: the node's [`Status`].
pub const STATUS: &str = "/v1/status";

/// `GET /v1/status`: the state of the cluster as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Status {
    /// Version of this format: 1.
    pub schema: u8,
    /// Name of the cluster.
    pub cluster: String,
    /// Name of the node that answers.
    pub node: String,
    /// Version and build of kodo on that node.
    #[serde(default = "first_release")]
    pub release: String,
    /// Time since the node booted.
    pub uptime_ms: u64,
    /// Hash of the cluster file that the node runs.
    #[serde(default)]
    pub file: String,
    /// The active configuration of the node; `null` from an older node.
    #[serde(default)]
    pub active: Option<ActiveConfiguration>,
    /// The image that the node started from; `null` if that was neither a `kodo.img` nor an image
    /// from `kodo boot-server`.
    #[serde(default)]
    pub image: Option<Slots>,
    /// The node's NICs and disk controllers; empty from an older node.
    #[serde(default)]
    pub devices: Vec<Device>,
    /// Role of the node in the cluster.
    pub role: ClusterRole,
    /// Whether everything is as it should be. `concerns` has the reasons if not.
    pub health: Health,
    /// Everything that keeps the cluster from being healthy, worst first; empty when healthy.
    pub concerns: Vec<String>,
    /// The same with their reasons; absent from an older node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
    /// Remarks that are worth a look, but do not make the cluster unhealthy.
    pub notes: Vec<String>,
    /// Hash of the cluster file that is staged on the node and waits for an operator's command.
    #[serde(default)]
    pub staged: Option<String>,
    /// Members that are not ready yet for the new cluster file.
    #[serde(default)]
    pub waits_for: Vec<String>,
    /// The view that is installed on this node.
    pub view: Option<View>,
    /// Why this node is unhealthy: the reading and its limit. Empty when it is healthy.
    #[serde(default)]
    pub illness: String,
    /// Whether this node reaches the public network, as far as known.
    pub reachable: bool,
    /// Cluster addresses for which a machine outside the cluster answers, as this node sees it.
    #[serde(default)]
    pub address_conflicts: Vec<AddressConflict>,
    /// The witness, if the cluster has one.
    #[serde(default)]
    pub witness: Option<Witness>,
    /// The hardware watchdog of this node.
    pub watchdog: Option<Watchdog>,
    /// The mechanism that silences the VIPs of this node when it is stuck.
    #[serde(default)]
    pub gate: Gate,
    /// What keeps this node from taking over from missing nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holdup: Option<Holdup>,
    /// The least time that was left of this node's lease in the last five to ten minutes. Absent if
    /// it held no group then, or if its lease never expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_margin_ms: Option<u64>,
    /// Whether maintenance is on: the cluster starts, stops and moves nothing.
    #[serde(default)]
    pub maintenance: bool,
    /// All nodes of the cluster file.
    pub nodes: Vec<Node>,
    /// All groups of the cluster file.
    pub groups: Vec<Group>,
    /// Volumes and synced directories, as they are on this node; empty from an older node.
    #[serde(default)]
    pub volumes: Vec<Volume>,
    /// Frames that were rejected or lost since boot.
    pub counters: Counters,
    /// The newest log line.
    pub last_event: String,
    /// Number of alerts in the node's log since boot. An alert that is over shows nowhere else.
    #[serde(default)]
    pub alerts: u32,
    /// The newest alert.
    #[serde(default)]
    pub last_alert: Option<PastAlert>,
    /// Balancers and the routes of proxies, as this node sees them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub balancers: Vec<Balancer>,
    /// The limits that load can reach on this node, measured every few seconds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<Limit>,
    /// For each proxy service that runs here, the digest of the files that its worker has loaded.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub loaded: BTreeMap<String, String>,
    /// The node's time of day; absent from an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<Clock>,
    /// Days until the API's certificate expires; absent without TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_days: Option<i64>,
    /// Whether it is due for renewal: in its last 30 days, or in the last third of a shorter life.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub certificate_due: bool,
    /// The certificates of proxies with `acme`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acme: Vec<AcmeCertificate>,
    /// The scheduled jobs of the services and backups that run on this node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<super::Job>,
    /// The packet filter; absent without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<FilterSummary>,
    /// The replication of forwarded connections; absent without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forwarded: Option<ForwardedTable>,
    /// This node's BGP sessions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bgp: Vec<Peering>,
    /// The trial of a staged file's BGP peers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bgp_trial: Option<PeeringTrial>,
}

/// The version of all nodes that do not report one.
pub(super) fn first_release() -> String {
    "0.1.0".to_owned()
}

/// An alert in a node's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PastAlert {
    /// Time since the alert.
    pub ago_ms: u64,
    /// The event and its cause.
    pub text: String,
}

/// Whether everything is as it should be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Health {
    /// Every group runs, and the cluster would survive the next fault.
    Healthy,
    /// Something is wrong, even if every group still runs.
    #[serde(other)]
    Degraded,
}

/// A NIC or a disk controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Device {
    /// Kind of the device.
    pub kind: DeviceKind,
    /// Its address on the PCI bus.
    pub place: String,
    /// PCI vendor and device id, four digits each.
    pub id: String,
    /// The kernel driver; `null` if the image has none.
    pub driver: Option<String>,
}

/// Kind of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum DeviceKind {
    /// A NIC.
    Network,
    /// A disk controller.
    Disk,
}

/// The mechanism that silences a node's VIPs when the node is stuck.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Gate {
    /// A BPF program in the kernel, as soon as the lease ends.
    Kernel,
    /// Nothing, until the watchdog resets the node.
    None,
    /// An older node does not report it, or a newer node reports a value unknown here.
    #[default]
    #[serde(other)]
    Unknown,
}

/// An installed view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct View {
    /// Number of the view. It grows with every change.
    pub epoch: u64,
    /// Names of the members.
    pub members: Vec<String>,
    /// Nodes that an operator confirmed as dead. Their votes do not count.
    #[serde(default)]
    pub written_off: Vec<String>,
}

/// A machine outside the cluster that answers for a cluster address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AddressConflict {
    /// The address.
    pub address: String,
    /// MAC address of that machine.
    pub mac: String,
    /// The group that owns the address.
    pub group: String,
    /// The address of that machine, if it is a real server of a balancer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
}

/// The witness as seen by the node that answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Witness {
    /// Address on which the witness listens.
    pub address: String,
    /// Whether the witness answers.
    pub reachable: bool,
    /// How long the witness has answered, or has not answered; `null` if it never answered.
    pub since_ms: Option<u64>,
    /// Id of the witness's current run. It changes with each restart.
    pub life: Option<String>,
    /// The last answer of the witness.
    pub word: WitnessWord,
    /// The round trip to the witness, only while it is too long to sustain a lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slow_round_trip_ms: Option<u64>,
    /// The node that has the witness's grant.
    pub holder: Option<String>,
}

/// The last answer of a witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum WitnessWord {
    /// No answer yet.
    None,
    /// The node does not need a grant.
    Idle,
    /// The witness grants the node's request.
    Granted,
    /// The witness has granted another node's request.
    Taken,
    /// The witness has just started and grants nothing yet.
    HoldingOff,
    /// The witness never grants this cluster anything, because its hold-off is too short.
    WaitTooLong,
    /// An answer that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// The hardware watchdog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Watchdog {
    /// Name of the watchdog, from its driver.
    pub name: String,
    /// The timeout that the driver granted.
    pub timeout_ms: u64,
}

/// Frames that were rejected or lost since boot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Counters {
    /// Frames whose MAC matches no accepted key.
    pub forged: u32,
    /// Frames of other protocols, or frames that do not decode.
    pub malformed: u32,
    /// Frames with an old sequence number, or from a superseded incarnation.
    pub replayed: u32,
    /// Authentic frames that echo nothing recent.
    pub stale: u32,
    /// Frames from a second machine with the same identity.
    pub twin: u32,
    /// Bytes on serial lines that belong to no valid frame.
    pub noise: u32,
    /// Heartbeats that could not be sent.
    pub unsent: u32,
}
