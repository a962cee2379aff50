//! The engine's inputs and outputs.
//!
//! Owns these types, and decides nothing. The result of an effect comes back as an input: that of
//! `Start` and `Stop` as a [`ResourceReport`].

use heapless::Vec;
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::operator::RegisterKey;
use crate::placement::Reasons;
use crate::table::Block;
use crate::types::{BootId, GroupId, NodeId, NodeSet, Now, PathId, ResourceId};
use crate::witness::{GrantHolder, WitnessFrame, WitnessVerdict};

/// One heartbeat, encoded and authenticated.
pub type Frame = Vec<u8, { limits::HEARTBEAT }>;

/// An effect for the caller to perform, in the order of `poll_effect`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "no allocation; one exists at a time")]
pub enum Effect {
    /// Send a heartbeat on a path.
    Send(PathId, Frame),
    /// Send a question to the witness. Pass the answer to [`crate::Engine::handle_witness`].
    Ask(WitnessFrame),
    /// Start a resource; answered by [`ResourceReport`].
    Start(ResourceId, ActionReason),
    /// Stop a resource; answered by [`ResourceReport`].
    Stop(ResourceId, ActionReason),
    /// Check early whether something would prevent a start here (at warntime).
    Prepare(ResourceId),
    /// Announce to the network again that the resource is here (a split healed, or a peer gave
    /// way).
    Announce(ResourceId),
    /// The resource may send and receive until then, on this node's boot clock. The kernel's gate
    /// then closes by itself. This comes before the request to start or to stop the resource.
    Gate(ResourceId, Now),
    /// Switch a node off. Pass the result to [`crate::Engine::handle_fenced`].
    Fence(NodeId),
    /// Find out whether a node is off. Pass the result to [`crate::Engine::handle_power`].
    QueryPower(NodeId),
    /// The replica here may mark the other one as outdated and accept writes alone.
    GoAlone(ResourceId),
    /// Write this to the state partition, over the older of its two slots. Report the result to
    /// [`crate::Engine::handle_written`] with this serial number. At most one write is under way.
    Persist(u64, Block),
    /// Feed the hardware watchdog: every stage of the decision loop has run.
    FeedWatchdog,
    /// This node cannot keep its promises: reset it now.
    ResetSelf(ResetReason),
    /// The staged cluster file with this hash is active from here on. Ids of groups belong to the
    /// old file in earlier effects, and to the new one in later effects.
    Adopted(u64),
    /// Log and show a decision with its evidence, or an alert.
    Log(Event),
}

/// Why a resource is started or stopped. Programs see this reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ActionReason {
    /// First start of the group after boot of the cluster.
    Start,
    /// The former holder is dead, restarted or gave up.
    Failover,
    /// Back to a more preferred node.
    Failback,
    /// An operator moved it, or sent a node to standby.
    Move,
    /// Restarted in place after a failure.
    Recover,
    /// The lease ended, or a newer holder was seen: give way.
    Yield,
    /// The node shuts down.
    Shutdown,
}

impl ActionReason {
    /// Whether nothing has failed, so that there is time to hand the clients over.
    #[must_use]
    pub fn is_planned(self) -> bool {
        matches!(self, ActionReason::Move | ActionReason::Failback | ActionReason::Shutdown)
    }
}

/// The result of an action, or a change of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceReport {
    /// It runs, and others can use it.
    Started,
    /// It is confirmed down.
    Stopped,
    /// A start failed, and the resource is confirmed down.
    StartFailed,
    /// A stop failed. The resource may still act.
    StopFailed,
    /// It ran and failed. Its supervisor restarts it in place.
    Failed,
    /// It was killed to end its role in time, which is not a failure. Its supervisor restarts it in
    /// place.
    Deposed,
    /// An operator restarts it in place. It cannot be promoted until it has recovered.
    Restarting,
    /// It failed and was restarted in place; it runs again.
    Recovered,
    /// A machine outside the cluster uses its address. It is not active here until that ends.
    Obstructed,
    /// The obstruction is gone. The resource is not wanted here at present.
    Cleared,
}

/// The state of this node's replica of a mirrored resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReplicaStatus {
    /// Whether it may be used.
    pub state: ReplicaState,
    /// Its writes are frozen, or it waits to become the primary: it asks whether the other replica
    /// may be marked as outdated. [`Effect::GoAlone`] is the answer.
    pub asks: bool,
    /// Its requests wait for a disk, here or on the other node.
    pub is_stalled: bool,
    /// It may have writes that the other replica lacks. Without the mark, the other one's disk has
    /// failed.
    pub is_ahead: bool,
    /// The replication's name for its data. It changes when the replica gets ahead, or is
    /// overwritten.
    pub data_id: u32,
    /// The name from before it got ahead, until a resync begins.
    pub earlier_id: Option<u32>,
}

/// What keeps a replica that is not in sync from serving, or from being the only one that can.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaRisk {
    /// It is current, and serves once the other node can no longer take over.
    AwaitsTakeover,
    /// It has a right to promote, which only the arbiter can confirm.
    AwaitsArbiter,
    /// The arbiter has recorded that the other replica writes alone.
    LeftBehind,
    /// Nothing shows whether it is current, or nothing can end the other replica's right.
    Unproven,
    /// It writes alone, and neither the arbiter nor the other node knows that.
    Unrecorded,
}

/// How the arbiter keeps the record of a mirrored volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordStorage {
    /// The record outlasts a reboot of the arbiter.
    OnDisk,
    /// The arbiter has no state directory or state partition.
    InMemory,
    /// There is no record, or it does not name both replicas although they are in sync.
    NotYet,
    /// The witness cannot write to its state directory.
    Failing,
    /// The arbiter or the other node runs a release without records.
    OlderRelease,
}

/// Whether a replica may be used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ReplicaState {
    /// Missing, failed, known to be outdated, or the target of a resync that has not ended.
    #[default]
    Unusable,
    /// Complete, but the other replica may be newer.
    Unsure,
    /// Connected and in sync with the other replica. This disk does not say that the other is
    /// outdated.
    Synced,
    /// This disk says that the other replica is outdated: this one may serve by itself.
    Alone,
}

/// Why a group must not run on a node at present.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementBan {
    /// It failed there. Lasts for this long, until `cleanup`, or until new files are applied.
    Failed(Now),
    /// Another machine has one of its addresses. Lasts until that machine is gone.
    Address,
    /// It is guarded, and the node's watchdog does not keep the bound that others count on.
    Watchdog,
    /// The other replica of its data may be newer. Lasts until the replicas are in sync.
    Copy,
    /// The node needs the witness's vote, and only the other members hear the witness.
    Witness,
}

/// Why this node may not start groups, although nodes are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TakeoverBlocker {
    /// It has no lease.
    Quorum,
    /// Its peer is not fenced yet.
    Fencing,
    /// It does not fence a peer that it has not met since its boot.
    UnmetPeer,
}

/// An operator's command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Move everything off a node, and run nothing there until `online`.
    Standby(NodeId, bool),
    /// Run a group on this node, and prefer the node from now on, unless the move is one-time.
    Move(GroupId, NodeId, bool),
    /// Start, stop and judge nothing until maintenance ends. Leases still count: a node that hears
    /// no other releases its exclusive resources.
    Maintenance(bool),
    /// Manage a group again, or only watch it.
    Manage(GroupId, bool),
    /// The operator declares the silent nodes dead: do not wait for evidence, and do not count
    /// their votes until they are heard again.
    TakeoverAnyway,
    /// Under a transitional file: count votes without the last node, which has left.
    Shrink,
    /// Forget a group's fail counts on every node.
    Cleanup(GroupId),
    /// Stop everything and leave the view in order. The node powers off afterwards.
    Leave,
    /// Use the cluster file with this hash, which every member has staged.
    Adopt(u64),
    /// Set or clear the mark with this tag, which is not 0. Its meaning is the caller's.
    Mark(u32, bool),
}

/// The confirmation of an accepted command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ack {
    /// Number of nodes in the view that will receive it, this one included.
    pub nodes: u8,
    /// The nodes among them that should keep it through a loss of power, by the present state of
    /// their disks. [`crate::Engine::keeps`] confirms it later.
    pub disks: NodeSet,
}

/// Why a command was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// The cluster file has no such node or group.
    Unknown,
    /// The target is not a member of the view.
    NotMember,
    /// The target is on standby, or the group is banned there, or no instance runs there that the
    /// group could promote.
    NotEligible,
    /// Takeover-anyway, but every other node is heard and so alive.
    PeerAlive,
    /// The nodes run different cluster files: voluntary moves are frozen.
    Frozen,
    /// Maintenance, or the group is unmanaged: nothing is moved.
    Untouched,
    /// The group's stop failed on a node. It stays there until an operator has looked.
    Blocked,
    /// Takeover-anyway or adopt on a node that is leaving, refused as a second machine, or in no
    /// view.
    NotNow,
    /// This member has not staged the ordered cluster file.
    NotStaged(NodeId),
    /// All places for marks are in use.
    Full,
}

/// Why a node resets itself. These are failures of the environment; a bug is an assertion instead.
/// The number is printed. Other nodes get the position, so a new reason comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum ResetReason {
    /// A resource could not be stopped in time.
    StopFailed = 1,
    /// The lease ended and the release was not confirmed within its bound.
    ReleaseOverdue = 2,
    /// A privileged helper died or stopped answering.
    HelperLost = 3,
    /// An operator's test.
    Drill = 4,
    /// The disk under data that is in use has failed, or was taken away.
    DiskLost = 5,
    /// A volume must be given up while its writes are paused, so it cannot be unmounted.
    VolumeFrozen = 6,
    /// DRBD holds a request that it will never complete.
    RequestLost = 7,
}

/// The severity of an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Level {
    /// Normal operation: a member joined, a group started.
    Info,
    /// Needs a look the next morning: a late heartbeat, a path down.
    Warn,
    /// Needs action at once: takeover, failed stop, duplicate identity.
    Alert,
}

/// A decision with its evidence, or an observation. The engine logs nothing else.
/// The module `text` formats it with the file's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(
    missing_docs,
    reason = "fields are named after what they hold; durations are ages, `epoch` is a tenure's or view's"
)]
pub enum Event {
    /// A peer's path changed its state.
    Path { peer: NodeId, path: PathId, state: PathState },
    /// A path's carrier at this end came or went.
    Carrier { path: PathId, up: bool },
    /// Clients began or ceased to reach this node.
    Reachable { yes: bool, ping: Option<Now> },
    /// This node's health changed.
    Health { health: Health },
    /// An incarnation of a peer proved itself by an echo, and no earlier one was known.
    Heard { peer: NodeId, boot: BootId, uptime: Now },
    /// A peer is late: silent for longer than warntime.
    Late { peer: NodeId, silent: Now },
    /// A late or dead peer is heard again in the same incarnation.
    Back { peer: NodeId, silent: Now },
    /// A peer is dead: silent for deadtime on every path.
    Dead { peer: NodeId, evidence: PeerLossEvidence },
    /// A peer restarted: a new boot id whose uptime is shorter than the silence of the old one.
    Restarted { peer: NodeId, old: BootId, new: BootId, uptime: Now, silent: Now },
    /// Two machines have the same identity. The second one is refused.
    Twin { node: NodeId, kept: BootId, refused: BootId },
    /// This machine is the second one with its identity and gives everything up; or the other one
    /// is gone, and this one may take part again.
    Refused { yes: bool, other: BootId },
    /// A peer runs another cluster file, so voluntary moves are frozen; or the same file again.
    OtherFile { peer: NodeId, yes: bool, hash: u64 },
    /// A new cluster file is staged here. It becomes active by an operator's command.
    Staged { hash: u64 },
    /// A group stops because the staged cluster file changes it.
    Parts { group: GroupId },
    /// This cluster file is active from now on.
    Adopted { hash: u64, before: u64 },
    /// The change to another cluster file was withdrawn. These members were not ready.
    Withdrawn { unready: NodeSet },
    /// This loop did not run for `gap`. Silence of other nodes in that time proves nothing.
    Stalled { gap: Now },
    /// A fresh node starts to wait for the others before it may decide alone.
    Waiting { until: Now },
    /// A node that hears no other node decides alone from now on.
    Alone { evidence: PeerLossEvidence },
    /// The nodes that this one hears have too few votes to decide.
    NoQuorum { heard: NodeSet, votes: u32, of: u32 },
    /// A silent peer should be removed, but the arbiter does not vote for this node: no decision.
    NoEvidence { peer: NodeId, ping: Option<Now> },
    /// A view was installed here.
    View { epoch: u64, members: NodeSet },
    /// The others had a view without this node for the length of a lease, so it gave up its own
    /// view.
    LeftOut { epoch: u64 },
    /// A node did not answer a proposal in time. The proposal is repeated without it.
    Unanswered { peer: NodeId, epoch: u64 },
    /// The coordinator (this node) assigns a group to another node, or a clone to several. With the
    /// reasons against the other nodes.
    Plan { group: GroupId, to: NodeSet, cause: AssignmentCause, reasons: Reasons },
    /// This node takes a group from a node that no longer holds it. With the evidence for that.
    Takeover { group: GroupId, from: NodeId, epoch: u64, evidence: PeerLossEvidence },
    /// This node begins to start a group.
    Starting { group: GroupId, epoch: u64, reason: ActionReason },
    /// A group that should run here waits until another one runs where it should.
    Awaits { group: GroupId, first: GroupId },
    /// All of a group runs here.
    Started { group: GroupId, took: Now },
    /// This node begins to stop a group.
    Stopping { group: GroupId, reason: ActionReason },
    /// The group's exclusive resources are confirmed down. Another node may take it.
    Released { group: GroupId, epoch: u64 },
    /// No resource of a group runs here any more.
    Stopped { group: GroupId },
    /// A peer holds the group by a tenure that names this node's as superseded: give way at once.
    Superseded { group: GroupId, epoch: u64, by: NodeId, newer: u64 },
    /// Two unrelated tenures met: both nodes give way.
    Conflict { group: GroupId, peer: NodeId, ours: u64, theirs: u64 },
    /// This node's tenure names the peer's as superseded: it keeps the group and announces it
    /// again.
    Kept { group: GroupId, from: NodeId },
    /// The lease ended: neither a peer nor the arbiter renewed it. `late` is the longest time
    /// within that lease for which this loop did not run.
    LeaseEnded { peer: Option<Now>, ping: Option<Now>, late: Now },
    /// The lease is back, and no other node has taken the group meanwhile.
    Resumed { group: GroupId, epoch: u64 },
    /// This node can run no group, so it leaves the witness's vote to a silent peer.
    Abstains { peer: NodeId },
    /// The power state of a peer that has not joined since this node booted.
    Unmet { peer: NodeId, off: bool },
    /// A setting made on this node was overridden by one made on `by` during a network partition.
    Overridden { key: RegisterKey, by: NodeId },
    /// A resource ran and failed. With the number of failures on this node.
    Failed { resource: ResourceId, failures: u8, threshold: u8 },
    /// A failed resource runs again in place.
    Recovered { resource: ResourceId },
    /// A stop failed, and the file says that the group is left as it is.
    StopBlocked { group: GroupId, resource: ResourceId },
    /// A start failed, or took too long.
    StartFailed { resource: ResourceId, overdue: bool },
    /// A member that may start early has failed to, and gets a start in order.
    EarlyStartFailed { resource: ResourceId },
    /// A machine outside the cluster uses an address that this node wants to start.
    Obstructed { resource: ResourceId },
    /// A group must not run here until this time, or may run here again.
    Banned { group: GroupId, until: Option<Now> },
    /// The ban of a group is lifted here, because it keeps a group down.
    Retrying { group: GroupId, attempt: u8 },
    /// A group is down and stays so, because of maintenance or else because it is unmanaged.
    HeldDown { group: GroupId, maintenance: bool },
    /// No node may run a group. A present holder keeps it.
    NoEligible { group: GroupId, kept: Option<NodeId>, reasons: Reasons },
    /// This node gives way because it reaches fewer of a group's servers than another one, or no
    /// longer does.
    CutOff { group: GroupId, yes: bool },
    /// A guarded group must not run here: the watchdog would fire too late, or not at all.
    Unguarded { group: GroupId, granted: Option<Now> },
    /// A node died so often that it runs nothing until an operator puts it online, unless no other
    /// node is left.
    Quarantined { node: NodeId, exits: u8 },
    /// The replica of the group's data here may be older than the other one, or can be used again.
    ReplicaOld { group: GroupId, yes: bool },
    /// The other replica is out of reach. Writes stall until its node can no longer take over.
    ReplicaWaits { group: GroupId, left: Now },
    /// The replica here goes on alone. The other one is outdated from now on.
    ReplicaAlone { group: GroupId },
    /// A silent node is being switched off, because it may still hold something.
    Fencing { peer: NodeId },
    /// The result: whether it is off for certain.
    Fenced { peer: NodeId, off: bool },
    /// An operator's command was accepted here.
    Commanded { command: Command },
    /// The state partition was read, with this many earlier commands.
    Restored { settings: u8, serial: u64 },
    /// Operators had another cluster file in use before this boot, by the state partition. The
    /// image's file is active now.
    ImageFile,
    /// The state partition does not work.
    Disk { trouble: DiskFailure },
    /// The state partition works again, and holds all commands.
    DiskWorks,
    /// This node has left the view in order.
    Left,
    /// The hardware watchdog is open.
    Watchdog { granted: Now },
    /// Frames were rejected. Logged at most once per ten seconds and reason.
    Rejected { reject: RejectReason, path: PathId, total: u32 },
    /// The witness answers, or has not answered for this long.
    Witness { yes: bool, silent: Option<Now> },
    /// The witness restarted, and grants nothing during its hold-off.
    WitnessRestarted,
    /// The witness's answer to a request for a grant, if it is new.
    WitnessAnswered { word: WitnessVerdict, holder: Option<GrantHolder> },
    /// Answers from the witness's address were rejected. Logged at most once per ten seconds.
    WitnessRejected { reject: RejectReason, total: u32 },
    /// This node resets itself.
    Reset { fatal: ResetReason, resource: Option<ResourceId> },
    /// This many log lines were dropped because the queue was full.
    Dropped { lines: u32 },
}

/// A failure of a state partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFailure {
    /// Not found, or not read, for this long since boot.
    Unread(Now),
    /// It holds data of another program, so it is not touched.
    Foreign,
    /// It holds tables, but none can be read: damaged, of another cluster, or signed by an earlier
    /// key. They are overwritten.
    Unreadable,
    /// A write was not confirmed for this long.
    Overdue(Now),
    /// The kernel refused a write with this errno.
    Refused(i32),
    /// The disk, the partition, or the helper that writes to it is gone.
    Gone,
}

/// The observations when a peer was given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerLossEvidence {
    /// The proof that it holds nothing.
    pub gone: ReleaseProof,
    /// Time since its last fresh heartbeat. `None` if it was never heard.
    pub silent: Option<Now>,
    /// The state of each path towards it.
    pub paths: [PathEvidence; limits::PATHS],
    /// Age of the newest answered ping request.
    pub ping: Option<Now>,
}

/// The proof that a peer holds nothing any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReleaseProof {
    /// It was silent for deadtime, and for W.
    Silent,
    /// It restarted, and a new incarnation holds nothing.
    Restarted,
    /// It reported that it holds nothing, and left.
    Left,
    /// An operator declared it dead.
    DeclaredDead,
    /// It was switched off.
    Fenced,
}

/// How many balancers and routes of a group have no server that this node reaches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UnservedCounts {
    /// Those whose servers are all down, and have failed their newest health checks too.
    pub certainly: u16,
    /// Those without a server that is up and has passed its newest health check.
    pub possibly: u16,
    /// The longest interval of these checks, with its timeout.
    pub round: Now,
    /// Whether one failed check takes a server down.
    pub is_hasty: bool,
}

impl UnservedCounts {
    /// Combines the reports for two sets of a group's balancers and routes.
    #[must_use]
    pub fn and(self, other: UnservedCounts) -> UnservedCounts {
        UnservedCounts {
            certainly: self.certainly.saturating_add(other.certainly),
            possibly: self.possibly.saturating_add(other.possibly),
            round: self.round.max(other.round),
            is_hasty: self.is_hasty || other.is_hasty,
        }
    }
}

/// The state of a path towards a peer, as evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathEvidence {
    /// The path does not join the two nodes.
    Elsewhere,
    /// The path has no carrier at this end.
    NoCarrier,
    /// The path has carrier, but the peer is not heard.
    Silent,
    /// Heard one way only.
    OneWay,
    /// Heard both ways.
    Up,
}

/// The health of a node, like Pacemaker's node health.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum Health {
    /// No problem is known.
    #[default]
    Green,
    /// The node is under strain.
    Yellow,
    /// The node is unhealthy, and its groups are in danger.
    Red,
}

/// The state of a group on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum GroupPhase {
    /// No resource of it runs.
    Idle,
    /// Its members start in order.
    Starting,
    /// All of it was started.
    Running,
    /// Its members stop in reverse order.
    Stopping,
    /// A stop failed. The group stays as it is, and nothing more is done to it.
    Blocked,
}

/// Why the coordinator assigned a group to a node. Part of the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AssignmentCause {
    /// No node held it before.
    Start,
    /// Its holder died, failed, or left.
    Failover,
    /// A more preferred node is back.
    Failback,
    /// An operator's command.
    Move,
    /// Clients no longer reach its holder, but they reach the target.
    Health,
    /// It makes room for a more important group, or follows one that it must be with.
    Displaced,
}

impl AssignmentCause {
    /// The reason that programs see.
    pub fn reason(self) -> ActionReason {
        match self {
            AssignmentCause::Start => ActionReason::Start,
            AssignmentCause::Failover | AssignmentCause::Health => ActionReason::Failover,
            AssignmentCause::Failback => ActionReason::Failback,
            AssignmentCause::Move | AssignmentCause::Displaced => ActionReason::Move,
        }
    }
}

/// Why a frame changed nothing. Counted in [`crate::counters::RejectCounters`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RejectReason {
    /// Too short, another version, or a body that does not decode to valid values.
    Malformed,
    /// The frame is of another cluster.
    OtherCluster,
    /// No accepted key made its MAC.
    Forged,
    /// It was sent on another path than the one on which it arrived.
    WrongPath,
    /// This node sent it itself.
    Own,
    /// Its sequence number is not newer than the newest heard, or its incarnation is superseded.
    Replayed,
    /// Authentic, but it echoes nothing that this node sent within deadtime.
    Stale,
    /// It comes from a second machine with the same identity.
    Twin,
}

/// A node's role in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MemberState {
    /// Just booted: sends and receives heartbeats, but decides nothing.
    Observer,
    /// In a view: votes, grants leases, may hold groups.
    Member,
    /// Stops everything, then leaves.
    Leaving,
    /// Left in order. The machine may power off.
    Left,
    /// Another machine with this identity was there first.
    Refused,
}

/// A view: a set of nodes that agreed to decide together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct View {
    /// Grows with every view among nodes that share memory.
    pub epoch: u64,
    /// Its members.
    pub members: NodeSet,
    /// The node that proposed it, and plans its groups.
    pub coordinator: NodeId,
    /// Nodes that operators declared dead. Their votes do not count in this view.
    pub written_off: NodeSet,
    /// The [`crate::operator::mark`] of the cluster file that its members agreed on.
    pub file: u32,
}

/// The state of a group or a resource on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunState {
    /// No resource of it runs here.
    Stopped,
    /// It is starting.
    Starting,
    /// It runs here.
    Started,
    /// It is stopping.
    Stopping,
    /// It must not run here at present, because of failures or an address conflict. Or a stop
    /// failed, and nothing more is done to it.
    Blocked,
}

/// A group as seen from here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// The holder, as far as this node knows.
    pub holder: Option<NodeId>,
    /// The epoch of the newest tenure; 0 before the first.
    pub epoch: u64,
    /// Its state on this node.
    pub state: RunState,
    /// Failures counted on this node.
    pub failures: u8,
    /// True while it must not run here.
    pub banned: bool,
    /// The reason for that, unless a stop failed.
    pub bar: Option<PlacementBan>,
}

/// The state of a path towards one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PathState {
    /// Heard both ways.
    Up,
    /// Heard one way only.
    OneWay,
    /// Not heard, or no carrier.
    Down,
}
