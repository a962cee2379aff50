//! Volumes: their status and the commands for them.

use std::fmt;
use std::time::Duration;

use kodo_engine::surface::{self, RecordStorage};
use kodo_node::io;
use kodo_node::status::VolumeStatus;
use serde::{Deserialize, Serialize};

use crate::from_node::ms;
use kodo_settings::time::span;

/// A volume or synced directory on the node that answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Volume {
    /// Its name.
    pub name: String,
    /// The node with the other replica of a mirrored volume.
    pub peer: Option<String>,
    /// The state of the replica on this node.
    pub copy: CopyState,
    /// Whether writes stall until it is certain that the other node cannot take over.
    pub frozen: bool,
    /// Whether its requests wait for a disk, on this node or the other one.
    #[serde(default)]
    pub stalled: bool,
    /// What the replica on this node waits for or risks; `null` if it is in sync, or nothing is to
    /// say.
    pub risk: Option<ReplicaRisk>,
    /// How the witness or voter keeps the record of current replicas; `null` if there is no such
    /// machine, or it has not answered yet.
    pub record: Option<RecordState>,
    /// Whether it is mounted on this node.
    pub mounted: bool,
    /// Progress of a resync between the two replicas; `null` if there is none.
    pub resync: Option<Resync>,
    /// Where its data is.
    #[serde(default)]
    pub kind: VolumeKind,
    /// Bytes of the volume, or of the files in a synced directory.
    #[serde(default)]
    pub size: u64,
    /// Progress of a comparison of the two replicas; `null` if there is none.
    pub comparison: Option<Resync>,
    /// Bytes on this node that are known to differ from the other replica.
    #[serde(default)]
    pub differing: u64,
    /// Time since this replica was last in sync; `null` if it is, or never was since the boot.
    pub apart_ms: Option<u64>,
    /// Whether each replica has writes that the other one lacks.
    #[serde(default)]
    pub diverged: bool,
    /// Whether a comparison found differences that wait for an operator's `discard`.
    #[serde(default)]
    pub contested: bool,
    /// What keeps the replicas from being used or connected, with the remedy; `null` if nothing
    /// does.
    pub problem: Option<String>,
    /// Bytes that services can still write; `null` unless it is mounted on this node.
    pub free: Option<u64>,
    /// Percent of its space or its inodes that are used, whichever is higher; `null` like `free`.
    pub used_percent: Option<u8>,
    /// Errors that the mounted file system has recorded since its last check.
    #[serde(default)]
    pub file_system_errors: u32,
}

/// Where the data of a volume is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum VolumeKind {
    /// On a disk of each of two nodes.
    #[default]
    Mirrored,
    /// On a disk that the nodes share.
    Shared,
    /// In the memory of each node: a `[[sync]]`.
    Synced,
    /// A kind that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// State of a replica of a volume. A shared disk is either unusable or in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum CopyState {
    /// Missing, failed, outdated, or not complete yet.
    Unusable,
    /// Complete, but the other replica may be newer.
    Unsure,
    /// In sync with the other replica.
    InSync,
    /// The other replica is outdated.
    Alone,
    /// A state that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// What a replica that is not in sync waits for or risks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ReplicaRisk {
    /// It is current, and serves once the other node can no longer take over.
    AwaitsTakeover,
    /// Only the witness or voter can confirm that it is current.
    AwaitsArbiter,
    /// The witness or voter has recorded that the other replica writes alone.
    LeftBehind,
    /// It writes alone, and neither the other node nor the witness or voter knows that.
    Unrecorded,
    /// Nothing can prove that it may write alone.
    #[serde(other)]
    Unproven,
}

/// How the record of current replicas is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum RecordState {
    /// On a disk.
    OnDisk,
    /// Only in memory: the witness has no state directory, or the voter no state partition.
    InMemory,
    /// It does not exist yet, or does not name both replicas although they are in sync.
    NotYet,
    /// The witness cannot write to its state directory.
    Failing,
    /// Not at all, because a machine runs an older release.
    OlderRelease,
    /// A state that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// Progress of a resync or comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Resync {
    /// Percent that are done.
    pub done: u8,
    /// The time left; `null` while it cannot be estimated.
    pub left_ms: Option<u64>,
}

/// The body for [`VOLUME`](crate::VOLUME).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct VolumeOrder {
    /// The volume's name.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub volume: kodo_node::status::Name,
    /// The action for the node that answers.
    pub action: VolumeAction,
}

/// `POST`: a sealed request of an export or import. The query is an [`ArchiveStep`].
pub const VOLUME_ARCHIVE: &str = "/v1/volume/archive";

/// The place of a request in an export or import.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ArchiveStep {
    /// The volume's name.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub volume: kodo_node::status::Name,
    /// Export or import.
    pub direction: Direction,
    /// Counts the requests of one transfer from 0.
    pub number: u64,
}

/// The way that the files of a volume take.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    /// From the volume to the operator.
    Export,
    /// From the operator to the volume.
    Import,
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Direction::Export => "export",
            Direction::Import => "import",
        })
    }
}

/// An action on a node's replica of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "kebab-case")]
pub enum VolumeAction {
    /// Compare the two replicas block by block, while the volume is in use.
    Compare,
    /// Enlarge the partitions and the file system into the free space behind them.
    Grow,
    /// Overwrite the replica on NODE with the other one, after a split brain or a comparison that
    /// found differences.
    Discard,
    /// Let the replica on NODE serve although it may be old, because the other one is lost for
    /// good.
    Vouch,
    /// Copy the blocks that a comparison found to differ from this replica to the other one. `kodo`
    /// sends it for a `discard` of that replica.
    #[cfg_attr(feature = "clap", value(skip))]
    Keep,
}

impl From<io::Resync> for Resync {
    fn from(progress: io::Resync) -> Resync {
        Resync { done: progress.done, left_ms: progress.left.map(ms) }
    }
}

impl fmt::Display for Resync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} % done", self.done)?;
        self.left_ms.map_or(Ok(()), |left| write!(f, ", {} left", span(left)))
    }
}

impl Volume {
    pub(crate) fn new(volume: &VolumeStatus, uptime: Duration) -> Volume {
        let facts = volume.facts;
        let kind = match facts.kind {
            io::VolumeKind::Mirrored => VolumeKind::Mirrored,
            io::VolumeKind::Shared => VolumeKind::Shared,
            io::VolumeKind::Synced => VolumeKind::Synced,
        };
        let apart = facts.apart_since.filter(|since| !since.is_zero());
        Volume {
            name: volume.name.to_string(),
            peer: volume.peer.as_ref().map(ToString::to_string),
            copy: match volume.replica.state {
                io::ReplicaState::Unusable => CopyState::Unusable,
                io::ReplicaState::Unsure => CopyState::Unsure,
                io::ReplicaState::Alone if kind == VolumeKind::Mirrored => CopyState::Alone,
                io::ReplicaState::Alone if facts.apart_since.is_some() => CopyState::Unsure,
                io::ReplicaState::Alone | io::ReplicaState::Synced => CopyState::InSync,
            },
            frozen: volume.replica.asks,
            stalled: volume.replica.is_stalled,
            risk: volume.risk.map(|risk| match risk {
                surface::ReplicaRisk::AwaitsTakeover => ReplicaRisk::AwaitsTakeover,
                surface::ReplicaRisk::AwaitsArbiter => ReplicaRisk::AwaitsArbiter,
                surface::ReplicaRisk::LeftBehind => ReplicaRisk::LeftBehind,
                surface::ReplicaRisk::Unproven => ReplicaRisk::Unproven,
                surface::ReplicaRisk::Unrecorded => ReplicaRisk::Unrecorded,
            }),
            record: volume.keeping.map(|keeping| match keeping {
                RecordStorage::OnDisk => RecordState::OnDisk,
                RecordStorage::InMemory => RecordState::InMemory,
                RecordStorage::NotYet => RecordState::NotYet,
                RecordStorage::Failing => RecordState::Failing,
                RecordStorage::OlderRelease => RecordState::OlderRelease,
            }),
            mounted: volume.mounted,
            resync: facts.resync.map(Resync::from),
            kind,
            size: facts.size,
            comparison: facts.comparison.map(Resync::from),
            differing: facts.differing,
            apart_ms: apart.map(|since| ms(uptime.saturating_sub(since))),
            diverged: facts.diverged,
            contested: facts.contested,
            problem: facts.problem.map(|problem| problem.text().to_owned()),
            free: facts.usage.map(|usage| usage.free),
            used_percent: facts.usage.map(|usage| usage.used),
            file_system_errors: facts.usage.map_or(0, |usage| usage.errors),
        }
    }
}

/// `POST`: a [`VolumeOrder`].
pub const VOLUME: &str = "/v1/volume";
