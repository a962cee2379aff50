//! Messages between PID 1 and the volume helper.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kodo_api::{ArchiveStep, VolumeAction};
use kodo_engine::{Key, NodeId, NodeSet};
use kodo_node::fact::LogClass;
use kodo_node::io::{ActError, Action, Line, ReplicaStatus, Token, VolumeFacts, VolumeId};
use kodo_node::status::Name;
use kodo_settings::volume::{BootDisk, Partition};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToVolume {
    /// All volumes by their ids, `None` for one that is never used here; the first secrets; and the
    /// disk for heartbeats. The first message, sent when all other drivers are loaded.
    Setup(Vec<Option<VolumeSetup>>, Secrets, Option<HeartbeatSetup>),
    /// The secrets of a new cluster file.
    Secrets(Secrets),
    /// Mount or unmount a volume. Answered by `Done`.
    Act(Token, Action),
    /// Carry out an operator's command. Answered by `CommandDone`.
    OperatorCommand(Token, VolumeId, VolumeAction),
    /// Answer the question with this number: the replica here may write alone.
    GoAlone(VolumeId, u32),
    /// A request of an export or import, sealed in the attached memory. Answered by `CommandDone`,
    /// and in that memory.
    Archive(VolumeId, RelayedArchiveStep),
    /// Store the record of the job with this title on the volume.
    Job(VolumeId, String, crate::svc::JobRecord),
    /// A question of the storage helper. The channel for the reply is attached.
    Ask(VolumeId, crate::storage::VolumeQuery),
    /// The situation of a volume's group has changed.
    Situation(VolumeId, VolumeGroupState),
}

/// What the node knows of a volume's group. It may be a second old.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeGroupState {
    /// The volume's services are held, and are down.
    pub is_held: bool,
    /// Another node holds the group.
    pub is_elsewhere: bool,
    /// All of the group runs there.
    pub is_served_elsewhere: bool,
}

/// Each list has one secret for each key of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secrets {
    /// The shared secrets by which replicas authenticate each other.
    pub replication: Vec<kodo_settings::Secret>,
    /// These seal exports and imports.
    pub archive: Vec<Key>,
    /// These seal commands for disks.
    pub disks: Vec<Key>,
}

/// A step of an export or import that PID 1 relays to the volume helper.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RelayedArchiveStep {
    pub token: Token,
    pub operator: Name,
    pub step: ArchiveStep,
    /// The volume's services are held, and are down.
    pub held: bool,
}

/// Settings of a volume that this node may use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSetup {
    pub name: String,
    pub store: StoreSetup,
    /// Time for a mount, with the check of the file system.
    pub start_timeout: Duration,
    /// Directories with synchronous writes, relative to the volume's root.
    pub durable: Vec<String>,
    /// The services' persistent directories, relative to the volume's root, with user and group
    /// ids.
    pub owners: Vec<(String, (u32, u32))>,
    pub has_backup: bool,
}

impl VolumeSetup {
    /// Its partition, unless it is in memory.
    pub fn partition(&self) -> Option<&Partition> {
        match &self.store {
            StoreSetup::Mirrored(mirror) => Some(&mirror.partition),
            StoreSetup::Shared(shared) => Some(&shared.partition),
            StoreSetup::Synced(_) => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoreSetup {
    Mirrored(MirrorSetup),
    Shared(SharedSetup),
    Synced(SyncSetup),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorSetup {
    pub partition: Partition,
    /// The end of the replication here.
    pub own: SocketAddr,
    /// The end at the other node.
    pub peer: SocketAddr,
    /// That node.
    pub node: NodeId,
    /// The name of the crossover between the ends, and the other node's address on the LAN, which
    /// replaces it.
    pub fallback: Option<(String, IpAddr)>,
    /// Whether this node does what only one of the two may do.
    pub first: bool,
    /// Days between two comparisons of the replicas; `None` for never.
    pub compare: Option<u32>,
    /// A disk that does not answer for this long has failed.
    pub disk_timeout: Duration,
    /// The partition that this node makes by itself.
    pub boot_disk: Option<BootDisk>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedSetup {
    pub partition: Partition,
    /// The cluster's id, which is a part of its reservation keys.
    pub cluster: u32,
    pub own: NodeId,
    /// The other nodes that may use it.
    pub others: NodeSet,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncSetup {
    /// Bytes of its files at most.
    pub size: u64,
    /// The user and group of its files.
    pub owner: (u32, u32),
    /// All addresses of the other nodes. The port is the same here.
    pub peers: Vec<SocketAddr>,
}

/// Settings of the heartbeat path over a shared disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatSetup {
    pub partition: String,
    /// The line that it is to the node.
    pub line: Line,
    pub own: NodeId,
    pub others: NodeSet,
    pub keepalive: Duration,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromVolume {
    /// The replica here has this state. If it asks, the number is that of its newest question.
    Copy(VolumeId, ReplicaStatus, u32),
    Facts(VolumeId, VolumeFacts),
    /// To `Act`.
    Done(Token, Result<(), ActError>),
    /// Stop the volume's services and keep them down, or start them again.
    Hold(VolumeId, bool),
    /// To `OperatorCommand` and `Archive`: done or begun, or why not.
    CommandDone(Token, Result<(), String>),
    /// The disk carries heartbeats. Attached is a stream that works like a serial line.
    Line(Line),
    /// A lasting problem of the volume with this name begins, or with `None` ends.
    Fault(kodo_api::Reason, String, Option<String>),
    /// The [records of jobs](crate::svc::JobRecords) on the volume are attached, as memory.
    Jobs(VolumeId),
    /// DRBD holds a request that it will never complete. Only a reset ends the wait for it.
    RequestLost,
    Log(LogClass, String),
}
