//! What the volume helper reports about a volume, for the status.

use kodo_engine::Now;
use serde::{Deserialize, Serialize};

/// Where the data of a volume is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeKind {
    /// On a disk of each of two nodes.
    #[default]
    Mirrored,
    /// On a disk that the nodes share.
    Shared,
    /// In the memory of each node.
    Synced,
}

/// Facts about a volume for operators. No decision depends on them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeFacts {
    /// Where its data is.
    pub kind: VolumeKind,
    /// Bytes of the volume, or of the files in a synced directory.
    pub size: u64,
    /// Progress of a resync.
    pub resync: Option<Resync>,
    /// Progress of a comparison of the replicas.
    pub comparison: Option<Resync>,
    /// Bytes here that are known to differ from the other replica.
    pub differing: u64,
    /// Since when the replica here is not in sync; zero if it never was since the boot.
    pub apart_since: Option<Now>,
    /// Each replica has writes that the other one lacks.
    pub diverged: bool,
    /// A comparison found differences. No resync overwrites them until an operator has chosen.
    pub contested: bool,
    /// What keeps the replicas from being used or connected.
    pub problem: Option<MirrorProblem>,
    /// The state of the file system, while it is mounted here.
    pub usage: Option<FileSystemUsage>,
}

/// The state of a mounted file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSystemUsage {
    /// Bytes that services can still write.
    pub free: u64,
    /// Percent of its space or its inodes that are used, whichever is higher.
    pub used: u8,
    /// Errors that it has recorded since its last check.
    pub errors: u32,
}

impl FileSystemUsage {
    /// From this percentage on, the volume is reported as nearly full.
    pub const FULL: u8 = 90;
}

/// A problem of a mirrored volume that needs an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorProblem {
    /// The replica here has no intact file system.
    Damaged,
    /// The same, but it is in use, and no other replica is current.
    DamagedInUse,
    /// The disk here has larger sectors than the file system.
    SectorSize,
    /// The only current replica failed while it was copied to the other node.
    Unreadable,
    /// The partition of the other node is smaller than the volume.
    PeerTooSmall,
    /// The two replicas have never been in sync with each other.
    Unrelated,
    /// No disk of this node has the partition.
    NoPartition,
    /// The partition has other data, or is too small for any volume.
    ForeignPartition,
    /// Several partitions have its name.
    SeveralPartitions,
    /// DRBD does not have the partition yet, or has not taken it.
    Unattached,
}

impl MirrorProblem {
    /// The problem and its remedy, for operators.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Damaged => {
                "the replica on this node has no intact file system and is not used: see Repairs in docs/configure/volumes.md"
            }
            Self::DamagedInUse => {
                "the only current replica is damaged at its start: back up its data while it is mounted"
            }
            Self::SectorSize => {
                "the disk on this node has larger sectors than the file system: `kodo disk use` one with 512-byte sectors"
            }
            Self::Unreadable => {
                "the ONLY current replica has a read error, so the resync is stopped. Keep its disk, and back up the data"
            }
            Self::PeerTooSmall => {
                "the other node's partition is too small: give that node a larger disk with `kodo disk use NODE SERIAL VOLUME`"
            }
            Self::Unrelated => {
                "the replicas hold unrelated data: erase the one that does not belong here with `kodo disk erase NODE SERIAL --partition NAME`"
            }
            Self::NoPartition => {
                "no disk has its partition. `kodo disk` lists the disks; `kodo disk use NODE SERIAL VOLUME` makes the partition on one. A node that runs from the ISO may need `kodo disk install` first"
            }
            Self::ForeignPartition => {
                "its partition is neither blank nor a replica, and is left alone. If `kodo disk` shows nothing of value there, run `kodo disk erase NODE SERIAL --partition NAME`"
            }
            Self::Unattached => {
                "its partition is not attached yet. If that lasts, see `kodo log --warnings`"
            }
            Self::SeveralPartitions => {
                "several partitions have its partition's name, so none is used: see `kodo disk`; `kodo disk use NODE SERIAL VOLUME` keeps the one on that disk. While the other node serves, any of them will do"
            }
        }
    }
}

/// Progress of a resync or comparison. `ReplicaState::Unusable` says that the replica here is the
/// target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resync {
    /// Percent that are done.
    pub done: u8,
    /// The time left, once it can be estimated.
    pub left: Option<Now>,
}
