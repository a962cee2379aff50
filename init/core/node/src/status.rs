//! The node's status, as the console, the API and the tests see it.
//!
//! Owns the types only. Durations are ages or uptimes on this node's clock.

use alloc::vec::Vec;
use heapless::String;
use kodo_engine::placement::{GroupInput, NodeStates};
use kodo_engine::surface::{Health, PathState, TakeoverBlocker};
use kodo_engine::{NodeSet, Now};
use serde::{Deserialize, Serialize};

use crate::limits;
pub use crate::text::{Name, name};
use crate::volume_facts::VolumeFacts;
pub use kodo_engine::surface::PlacementBan;
use kodo_engine::surface::ReplicaStatus;
use kodo_resource::service::ServiceDiagnosis;

/// The status of a node and of the cluster as this node sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// Cluster name.
    pub cluster: Name,
    /// This node.
    pub node: Name,
    /// Time since boot.
    pub uptime: Now,
    /// Hash of the active cluster file.
    pub file: u64,
    /// The state of this node in the cluster.
    pub role: NodeRole,
    /// The view installed here. `None` before the first one.
    pub view: Option<View>,
    /// The cluster file to be activated next.
    pub next: NextFile,
    /// Whether maintenance mode is on: no group is started, stopped or moved.
    pub maintenance: bool,
    /// Placement's input about the nodes.
    pub sees: NodeStates,
    /// All nodes of the cluster file, this one included.
    pub nodes: Vec<NodeStatus>,
    /// All groups of the cluster file.
    pub groups: Vec<GroupStatus>,
    /// The members of all groups, in their order.
    pub members: Vec<MemberStatus>,
    /// The volumes, as they are on this node.
    pub volumes: Vec<VolumeStatus>,
    /// The watchdog's name and the timeout that its driver granted.
    pub watchdog: Option<(Name, Now)>,
    /// Whether the kernel's gate is in place, which silences the VIPs of a stuck node.
    pub gate: bool,
    /// What keeps this node from taking over from missing nodes.
    pub holdup: Option<TakeoverBlocker>,
    /// The least time that was left of the lease lately.
    pub lease_margin: Option<Now>,
    /// Why this node is unhealthy. Empty if it is healthy.
    pub health_cause: String<{ limits::HEALTH_CAUSE }>,
    /// Whether the public network is reachable, as far as known.
    pub reachable: bool,
    /// The cluster's addresses for which machines outside the cluster answer, as seen from here.
    pub strangers: Vec<ForeignHost>,
    /// The witness, where there is one.
    pub witness: Option<WitnessStatus>,
    /// Frames that were rejected, by reason, and errors on paths.
    pub counters: Counters,
    /// The newest log line's text.
    pub last_event: String<{ limits::LOG_TEXT }>,
    /// Alerts in the log since boot.
    pub alerts: u32,
    /// The marks that operators have set: the tags of drained servers.
    pub marks: Vec<u32>,
    /// The newest alert, and its age.
    pub last_alert: Option<(Now, String<{ limits::LOG_TEXT }>)>,
}

impl Status {
    /// The members of the group at this position.
    pub fn members_of(&self, group: usize) -> impl Iterator<Item = &MemberStatus> {
        self.members.iter().filter(move |member| usize::from(member.group) == group)
    }
}

/// A volume on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeStatus {
    /// From the cluster file.
    pub name: Name,
    /// The node with the other replica, if it is mirrored.
    pub peer: Option<Name>,
    /// The state of the replica here.
    pub replica: ReplicaStatus,
    /// Whether it is mounted here.
    pub mounted: bool,
    /// Its size, and how its replicas differ.
    pub facts: VolumeFacts,
    /// What its replica waits for or risks, unless it is in sync.
    pub risk: Option<kodo_engine::surface::ReplicaRisk>,
    /// How the arbiter keeps its record.
    pub keeping: Option<kodo_engine::surface::RecordStorage>,
}

/// The cluster file that follows the active one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextFile {
    /// Hash of the staged file.
    pub staged: Option<u64>,
    /// Members that are not ready for the ordered file, by position in [`Status::nodes`]. The
    /// activation waits for them. Empty if none is in progress.
    pub waits_for: NodeSet,
}

/// An address conflict: a machine outside the cluster answers for one of its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignHost {
    /// The address.
    pub address: String<{ limits::ADDRESS }>,
    /// The machine's hardware address.
    pub mac: String<{ limits::MAC }>,
    /// The group that the address belongs to.
    pub group: Name,
}

/// The witness, as seen from here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessStatus {
    /// Its address.
    pub address: String<{ limits::ADDRESS }>,
    /// Whether it answers.
    pub reachable: bool,
    /// For how long it has answered, or not. `None` if it has not answered since boot.
    pub since: Option<Now>,
    /// The incarnation of the witness that answered last.
    pub life: Option<u64>,
    /// Its latest answer.
    pub word: WitnessWord,
    /// The round trip to it, if that is too long to sustain a lease.
    pub slow: Option<Now>,
    /// The node that it votes for.
    pub holder: Option<Name>,
}

/// The latest answer of a witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WitnessWord {
    /// No answer yet.
    None,
    /// No node here needs its decision.
    Idle,
    /// It votes for this node.
    Granted,
    /// It votes for another node.
    Taken,
    /// It has just started and votes for no node yet.
    HoldingOff,
    /// Its hold-off is too short for this cluster, so it never votes for a node.
    WaitTooLong,
}

/// The state of a node in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeRole {
    /// Just booted: it exchanges heartbeats, but takes no part in decisions.
    Observer,
    /// A member of the view that holds no group.
    Standby,
    /// A member that runs at least one group.
    Active,
    /// Refused, because another machine has the same identity.
    Refused,
    /// Silent or never heard. Only for other nodes.
    Dead,
}

/// An installed view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// Grows with every change.
    pub epoch: u64,
    /// Names of its members.
    pub members: Vec<Name>,
    /// Nodes that operators declared dead, by position in [`Status::nodes`].
    pub written_off: NodeSet,
}

/// One node as seen from here.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// From the cluster file.
    pub name: Name,
    /// Its state in the cluster.
    pub role: NodeRole,
    /// Whether an operator put it on standby.
    pub standby: bool,
    /// Whether it died too often. Such a node runs nothing while others can, until an operator
    /// sets it `online`.
    pub quarantined: bool,
    /// Its health, as far as it reports it.
    pub health: Health,
    /// Its state partition.
    pub disk: DiskStatus,
    /// Whether any part of any group runs, starts or stops there.
    pub carries: bool,
    /// Its boot id, once confirmed.
    pub boot: Option<u64>,
    /// Time since its last fresh heartbeat.
    pub silent: Option<Now>,
    /// False if it runs another cluster file.
    pub same_file: bool,
    /// Paths between it and this node. Empty for this node itself.
    pub paths: Vec<PathStatus>,
}

/// Whether a node's state partition holds the operators' commands, as far as known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskStatus {
    /// The cluster file gives it no state partition, or the node is not heard or still boots.
    #[default]
    None,
    /// The partition was not found or read yet, or writes to it fail.
    Failing,
    /// The partition works, but does not hold all commands yet.
    Writing,
    /// The partition holds all commands, so they survive a power loss.
    Kept,
}

/// One path to another node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PathStatus {
    /// From the cluster file: `crossover`, `lan`, `serial`.
    pub name: Name,
    /// Up, one-way or down.
    pub state: PathState,
}

/// One group as seen from here.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// From the cluster file.
    pub name: Name,
    /// False if the group is only monitored: it is never started, stopped or moved.
    pub managed: bool,
    /// Number of nodes on which it runs at once. `None` if a single node holds it.
    pub clones: Option<u8>,
    /// The node that holds it, as far as known here. Clones have no holder.
    pub holder: Option<Name>,
    /// Nodes on which all of it runs, by position in [`Status::nodes`].
    pub runs_on: NodeSet,
    /// The clone whose instance it promotes.
    pub promotes: Option<Name>,
    /// The group that must run before this one can start here.
    pub waits_for: Option<Name>,
    /// The node on which its stop failed. It stays there until `cleanup`.
    pub stuck_on: Option<Name>,
    /// Epoch of the present tenure.
    pub epoch: u64,
    /// Its state on this node.
    pub state: GroupState,
    /// Failures counted on this node.
    pub failures: u8,
    /// Why it may not run here at present. Does not cover a failed stop.
    pub bar: Option<PlacementBan>,
    /// Placement's input about the group.
    pub sees: GroupInput,
    /// Whether the operator's move command is forgotten when the group moves again.
    pub once: bool,
}

/// The state of a group, or of a member, on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GroupState {
    /// No part of it runs here.
    Stopped,
    /// It starts.
    Starting,
    /// All of it runs here.
    Started,
    /// It stops.
    Stopping,
    /// One of its members may not start here now (fail count, address conflict).
    Blocked,
}

/// One member of a group on this node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// Its group, by position in [`Status::groups`].
    pub group: u8,
    /// From the cluster file.
    pub name: Name,
    /// Its state on this node.
    pub state: GroupState,
    /// Why it counts as busy, if it is a service that does.
    pub busy: Option<ServiceDiagnosis>,
}

/// Numbers of rejected and lost frames since boot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// Frames whose authentication code matches no accepted key.
    pub forged: u32,
    /// Frames of another format, or that do not decode.
    pub malformed: u32,
    /// Frames with an old sequence number, or of a superseded incarnation.
    pub replayed: u32,
    /// Authentic frames that are not fresh: they echo nothing recent.
    pub stale: u32,
    /// Frames of a second machine with the same identity.
    pub twin: u32,
    /// Bytes on serial lines that belong to no valid frame.
    pub noise: u32,
    /// Heartbeats that could not be sent (queue full, no carrier).
    pub unsent: u32,
}
