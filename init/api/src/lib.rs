//! The JSON of the admin API: its types, and their translation from the node's own types.
//!
//! The API server and the `kodo` command share these types. Durations are whole milliseconds. Boot
//! ids are hexadecimal strings, because a JavaScript number cannot hold them. Readers skip unknown
//! fields and read unknown words as `unknown`, so that an older `kodo` still shows a newer node.

mod acme;
mod balancer;
mod bgp;
mod diagnosis;
mod events;
mod files;
mod filter;
mod from_node;
mod health;
mod holdup;
mod image;
#[cfg(feature = "json")]
mod json;
mod keys;
mod limit;
mod net;
mod order;
mod overview;
mod problem;
mod refusal;
mod timeouts;
mod volume;

pub use acme::AcmeCertificate;
pub use balancer::{Balancer, ConnectionTable, Server, ServerState};
pub use bgp::{PEERING_TRIAL, Peering, PeeringTrial, TrialState};
pub use diagnosis::{
    Attempt, CAPTURE, CONNECTIONS, CONNECTIONS_DELETE, Capture, Connection, ConnectionKind,
    LONGEST_STREAM, Line, NET_TEST, NetTest, PROCESSES, Process, Processes, Selection,
};
pub use events::{
    ALERT_TEST, EVENTS, Event, EventKind, Events, Failover, KERNEL_LOG, OUTPUT, Output, OutputLine,
};
pub use files::{
    API_CERTIFICATE, Applied, FILES, FILES_OFFER, Install, Storage, certificate_concern, expiry,
};
pub use filter::{
    FILTER, FILTER_TRIAL, Filter, FilterDrop, FilterRule, FilterSummary, ForwardedTable,
};
pub use health::{judge, load_concerns};
pub use holdup::Holdup;
pub use image::{
    ACTIVE_ROLLBACK, Defect, IMAGE, IMAGE_CLEAR, IMAGE_DIFF, IMAGE_REBOOT, IMAGE_START, NETWORK,
    Rollback, Slots, Trial,
};
pub use keys::KeyStep;
pub use limit::{Limit, LimitKind};
pub use net::{
    BondMember, DegradedBond, LinkCounters, NET, Net, NetLink, NetNeighbour, NetQueues, NetRoute,
    Vlan,
};
pub use order::{DrillKind, HaltKind, Order};
pub use overview::{
    Clock, Cpu, HISTORY, History, Interface, MACHINE, METRICS, Machine, MemberInfo, NodeReport,
    OVERVIEW, Overview, Prediction, SIMULATE, Sample, Step,
};
pub use problem::{CRITICAL_DAYS, Problem, Reason};
pub use refusal::{Error, FileRefused};
pub use timeouts::{MOST_EXTRA_TIME, extra_time, transfer_time};
pub use volume::{
    ArchiveStep, Bytes, CopyState, Direction, Resync, VOLUME_ARCHIVE, Volume, VolumeAction,
    VolumeKind, VolumeOrder,
};

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// `GET`: the node's [`Status`].
pub const STATUS: &str = "/v1/status";
/// `GET`: a page of the node's [`Log`], from line `?from=N`.
pub const LOG: &str = "/v1/log";
/// `GET`: the node's [`PeerReport`]. For other nodes.
pub const ACTIVE: &str = "/v1/active";
/// `GET`: the sealed update that led to the active configuration. For other nodes.
pub const ACTIVE_UPDATE: &str = "/v1/active/update";
/// `POST`: stages a sealed update.
pub const FILE: &str = "/v1/file";
/// `POST`: compares a sealed update with the running configuration, and does not stage it.
pub const FILE_DIFF: &str = "/v1/file/diff";
/// `POST`: the machine stores the cluster's keys in its firmware.
pub const ENROL: &str = "/v1/enrol";
/// `POST`: a [`VolumeOrder`].
pub const VOLUME: &str = "/v1/volume";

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
    pub active: Option<Active>,
    /// The image that the node started from; `null` if that was neither a `kodo.img` nor an image
    /// from `kodo boot-server`.
    #[serde(default)]
    pub image: Option<Slots>,
    /// The node's network cards and disk controllers; empty from an older node.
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
    /// Hash of the cluster file that is staged on the node and waits for an operator's order.
    #[serde(default)]
    pub staged: Option<String>,
    /// Members that are not ready yet for the new cluster file.
    #[serde(default)]
    pub waits_for: Vec<String>,
    /// The view that is installed on this node.
    pub view: Option<View>,
    /// Why this node is ill: the reading and its limit. Empty when it is well.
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
    /// The least time that was left of this node's lease in the last five to ten minutes. Absent if it
    /// held no group then, or if its lease never expires.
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
fn first_release() -> String {
    "0.1.0".to_owned()
}

/// `GET /v1/active`: what a node reports about itself to the other nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PeerReport {
    /// Its active configuration.
    #[serde(flatten)]
    pub active: Active,
    /// Version and build of kodo on it.
    #[serde(default = "first_release")]
    pub release: String,
    /// Its bonds that have lost members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub degraded_bonds: Vec<DegradedBond>,
}

/// The active configuration of a node: its cluster file, and the files that its services serve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Active {
    /// Hash of the cluster file.
    pub file: String,
    /// Hash of the configuration in the node's image. Nodes whose images have the same cluster file
    /// and the same `files` have the same hash.
    pub image: String,
    /// Number of updates since the image was built.
    pub number: u64,
    /// For each service, the digest of the files that `files` names for it.
    pub files: BTreeMap<String, String>,
    /// Whether the configuration is installed and stored on this node; absent from an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied: Option<Applied>,
}

impl Active {
    /// Whether a node with this configuration missed an update that the node with `other` has.
    #[must_use]
    pub fn misses(&self, other: &Active) -> bool {
        self.image == other.image && self.number < other.number
    }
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

/// A network card or a disk controller.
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
    /// A network card.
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
    /// The node is ill.
    Red,
    /// A health that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// State of a group, or of a member of a group, on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum GroupState {
    /// Nothing of it runs on this node.
    Stopped,
    /// It is starting.
    Starting,
    /// All of it runs on this node.
    Started,
    /// It is stopping.
    Stopping,
    /// This node may not start it at present.
    Blocked,
    /// A state that only a newer node knows.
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
    /// Its health. The cluster file can keep groups away from ill nodes.
    #[serde(default)]
    pub health: NodeHealth,
    /// Whether its state partition keeps operators' orders, as far as known.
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
    /// Its standby order came from another view, after a split.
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
    /// The partition works, but does not hold all orders yet.
    Writing,
    /// The partition holds all orders. They survive a power loss.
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

/// One group, as seen by the node that answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Group {
    /// Its name in the cluster file.
    pub name: String,
    /// False while the cluster only watches it, and does not start, stop or move it.
    #[serde(default = "yes")]
    pub managed: bool,
    /// Number of nodes that run it at once when all is well; `null` if a single node holds it.
    #[serde(default)]
    pub clones: Option<u8>,
    /// The node that holds it; `null` for a clone.
    pub holder: Option<String>,
    /// Nodes on which all of it runs. A clone has several.
    #[serde(default)]
    pub nodes: Vec<String>,
    /// The clone of which this group promotes an instance.
    #[serde(default)]
    pub promotes: Option<String>,
    /// Nodes whose instance it could promote, with their promotion scores.
    #[serde(default)]
    pub promotion: Vec<Fitness>,
    /// The group that must run before the answering node starts this one.
    #[serde(default)]
    pub waits_for: Option<String>,
    /// The node on which it could not be stopped. It stays there until `cleanup`.
    #[serde(default)]
    pub stuck_on: Option<String>,
    /// Epoch of the current holder's tenure.
    pub epoch: u64,
    /// Its state on the answering node.
    pub state: GroupState,
    /// Number of its failures on the answering node.
    pub failures: u8,
    /// Why the answering node may not run it at present, unless a stop failed.
    #[serde(default)]
    pub barred: Option<Bar>,
    /// Facts that placement uses; `null` from an older node.
    #[serde(default)]
    pub placement: Option<GroupFacts>,
    /// Its members on the answering node.
    pub members: Vec<Member>,
}

/// Why a group may not run on a node at present.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Bar {
    /// The cause.
    pub by: BarCause,
    /// Time until the bar ends by itself; `null` if it ends with its cause.
    pub left_ms: Option<u64>,
}

/// The cause that bars a group from a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum BarCause {
    /// The group failed there. `cleanup` ends the bar early.
    Failure,
    /// A machine outside the cluster uses one of its addresses.
    Address,
    /// The group is guarded, and the node has no watchdog, or one that would fire too late.
    Watchdog,
    /// Its mirrored data: the copy on the other node may be newer.
    Copy,
    /// A cause that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// Facts about a group that placement uses. All fields but the flags are names of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct GroupFacts {
    /// Nodes that the plan chose for it.
    pub planned: Vec<String>,
    /// Its holder; for a clone, the nodes that run it.
    pub holders: Vec<String>,
    /// Members that may not run it at present.
    pub banned: Vec<String>,
    /// Nodes that give way, because they reach fewer of its servers than others do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cut_off: Vec<String>,
    /// Members that returned too recently for a delayed failback.
    pub waiting: Vec<String>,
    /// The node that an operator prefers for it.
    pub prefer: Option<Preference>,
    /// It was moved for reachability within the damping window.
    pub damped: bool,
    /// No node has held it before.
    pub first: bool,
}

/// The node that an operator prefers for a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Preference {
    /// Name of the node.
    pub node: String,
    /// The group has not reached the node yet.
    pub pending: bool,
    /// The preference ends when the group moves again.
    pub once: bool,
}

/// Promotion score of a node's instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Fitness {
    /// Name of the node.
    pub node: String,
    /// The score that the instance reports. The highest is promoted first.
    pub score: i16,
}

/// Default for a field that older nodes do not send.
fn yes() -> bool {
    true
}

/// One member of a group on the node that answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Member {
    /// Its name in the cluster file.
    pub name: String,
    /// Its state on the node.
    pub state: GroupState,
    /// For a service that is busy: the rest of a sentence that says how.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub busy: Option<String>,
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

/// `GET /v1/log?from=N`: a page of the node's log, oldest line first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Log {
    /// As many lines as fit; empty when there are no newer ones.
    pub lines: Vec<LogLine>,
    /// Value of `from` for the next page.
    pub next: u64,
}

/// One line of the node's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LogLine {
    /// Number of the line, from 0 at boot. A gap means that lines were lost.
    pub seq: u64,
    /// Time since boot, in microseconds.
    pub at_us: u64,
    /// Severity.
    pub level: Level,
    /// The event and its cause.
    pub text: String,
}

/// Severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// Normal operation.
    Info,
    /// Needs a look the next morning.
    Warn,
    /// Needs attention at once, even at night. Also stands for levels that only a newer node knows.
    #[serde(other)]
    Alert,
}

impl Level {
    /// The word for it in a log.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Level::Info => "info",
            Level::Warn => "warn",
            Level::Alert => "ALERT",
        }
    }
}

/// The answer to a cluster file that the node can run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FileRead {
    /// Hash of the file.
    pub hash: String,
    /// Differences from the running file, one per line; empty if the files are the same.
    pub changes: Vec<String>,
    /// Whether the file is staged on the node and can become active.
    pub staged: bool,
    /// Absent if the keys stay, and in releases before 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_step: Option<KeyStep>,
}

/// A hash as the API writes it.
#[must_use]
pub fn hash(hash: u64) -> String {
    format!("{hash:016x}")
}

/// The answer to an accepted order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Done {
    /// Number of nodes that the order reaches, the answering one included.
    pub nodes: u8,
    /// Number of nodes in the cluster file.
    pub of: u8,
    /// The event that would make the cluster forget the order; empty if there is nothing to forget.
    pub forgotten_by: String,
    /// Why the order is not carried out yet, and what happens instead; empty if nothing prevents
    /// it.
    #[serde(default)]
    pub warning: String,
    /// Nodes whose disks will keep the order through a power loss of all nodes. A disk has it once
    /// the node's `disk` in the status is `kept`.
    #[serde(default)]
    pub kept_on: Vec<String>,
}
