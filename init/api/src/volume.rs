//! Volumes: their status, what is wrong with them, and the orders for them.

use std::fmt;
use std::time::Duration;

use kodo_node::io;
use kodo_node::status::VolumeStatus;
use serde::{Deserialize, Serialize};

use crate::from_node::ms;
use crate::health::seconds;

/// A volume or synced directory on the node that answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Its name.
    pub name: String,
    /// The state of the copy on this node.
    pub copy: CopyState,
    /// Whether writes stand still until it is certain that the other node cannot take over.
    pub frozen: bool,
    /// Whether it is mounted on this node.
    pub mounted: bool,
    /// Progress of a resync between the two copies; `null` if there is none.
    pub resync: Option<Resync>,
    /// Where its data is.
    #[serde(default)]
    pub kind: VolumeKind,
    /// Bytes of the volume, or of the files in a synced directory.
    #[serde(default)]
    pub size: u64,
    /// Progress of a comparison of the two copies; `null` if there is none.
    pub comparison: Option<Resync>,
    /// Bytes on this node that are known to differ from the other copy.
    #[serde(default)]
    pub differing: u64,
    /// Time since this copy was last in sync; `null` if it is, or never was since the boot.
    pub apart_ms: Option<u64>,
    /// Whether each copy has writes that the other one lacks.
    #[serde(default)]
    pub diverged: bool,
}

/// Where the data of a volume is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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

/// State of a copy of a volume. A shared disk is either unusable or in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CopyState {
    /// Missing, failed, outdated, or not complete yet.
    Unusable,
    /// Complete, but the other copy may be newer.
    Unsure,
    /// In sync with the other copy.
    InSync,
    /// The other copy is outdated.
    Alone,
    /// A state that only a newer node knows.
    #[serde(other)]
    Unknown,
}

/// Progress of a resync or comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resync {
    /// Percent that are done.
    pub done: u8,
    /// The time left; `null` while it cannot be estimated.
    pub left_ms: Option<u64>,
}

/// The body for [`VOLUME`](crate::VOLUME).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeOrder {
    /// The volume's name.
    pub volume: kodo_node::status::Name,
    /// The action for the node that answers.
    pub action: VolumeAction,
}

/// An action on a node's copy of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "kebab-case")]
pub enum VolumeAction {
    /// Compare the two copies block by block, while the volume is in use.
    Compare,
    /// Enlarge partitions and file system into the free space behind them.
    Grow,
    /// Overwrite the copy on NODE with the other one, after they have diverged or were found to
    /// differ.
    Discard,
    /// Let the copy on NODE serve although it may be old, because the other one is lost for good.
    Vouch,
}

/// A number of bytes, shown in the largest unit that it reaches.
#[derive(Clone, Copy, Debug)]
pub struct Bytes(pub u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut units = [(40, "TiB"), (30, "GiB"), (20, "MiB")].into_iter();
        match units.find(|(shift, _)| self.0 >> shift > 0) {
            Some((shift, unit)) => {
                let tenths = (u128::from(self.0) * 10) >> shift;
                write!(f, "{}.{} {unit}", tenths / 10, tenths % 10)
            }
            None => write!(f, "{} KiB", self.0.div_ceil(1024)),
        }
    }
}

impl From<io::Resync> for Resync {
    fn from(progress: io::Resync) -> Resync {
        Resync { done: progress.done, left_ms: progress.left.map(ms) }
    }
}

impl fmt::Display for Resync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} % done", self.done)?;
        self.left_ms.map_or(Ok(()), |left| write!(f, ", {} left", seconds(left)))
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
            copy: match volume.copy.state {
                io::CopyState::Unusable => CopyState::Unusable,
                io::CopyState::Unsure => CopyState::Unsure,
                io::CopyState::Alone if kind == VolumeKind::Mirrored => CopyState::Alone,
                io::CopyState::Alone if facts.apart_since.is_some() => CopyState::Unsure,
                io::CopyState::Alone | io::CopyState::Synced => CopyState::InSync,
            },
            frozen: volume.copy.asks,
            mounted: volume.mounted,
            resync: facts.resync.map(Resync::from),
            kind,
            size: facts.size,
            comparison: facts.comparison.map(Resync::from),
            differing: facts.differing,
            apart_ms: apart.map(|since| ms(uptime.saturating_sub(since))),
            diverged: facts.diverged,
        }
    }

    /// How much was written to this copy alone, and since when.
    #[must_use]
    pub fn generation(&self) -> String {
        let since = match self.apart_ms {
            Some(apart) => format!("in the last {}", seconds(apart)),
            None => "since before its node started".to_owned(),
        };
        format!("up to {} changed {since}", Bytes(self.differing))
    }

    /// Why it would not survive the next fault, if so. `node` is the one that answers.
    pub(crate) fn concern(&self, node: &str) -> Option<String> {
        let name = &self.name;
        let discard = format!("`kodo volume {name} discard NODE` names the copy that loses");
        Some(match (self.copy, self.resync) {
            _ if self.frozen && self.mounted => format!(
                "writes to {name} stand still on {node}: the other copy is out of reach, and its \
                 node may still take over"
            ),
            _ if self.diverged => format!(
                "the copies of {name} have diverged; on {node} {}. {discard}",
                self.generation()
            ),
            (CopyState::InSync, None) if self.differing > 0 => {
                format!("the copies of {name} differ in {}. {discard}", Bytes(self.differing))
            }
            (CopyState::InSync | CopyState::Unknown, _) => return None,
            (CopyState::Alone, Some(progress)) => {
                format!("{name} is being copied from {node} to the other node: {progress}")
            }
            (_, Some(progress)) => format!("{name} is being copied to {node}: {progress}"),
            (CopyState::Alone, None) => format!(
                "the copy of {name} on {node} is the only current one: the other node is out of reach"
            ),
            (CopyState::Unsure, None) if self.kind == VolumeKind::Synced => {
                format!("{name} on {node} is not in sync with the other nodes: see its log")
            }
            (CopyState::Unsure, None) => {
                format!("{node} does not know whether its copy of {name} is current")
            }
            (CopyState::Unusable, None) if self.kind == VolumeKind::Shared => {
                format!("{node} cannot use the shared disk of {name}: see its log")
            }
            (CopyState::Unusable, None) => {
                format!("{node} has no usable copy of {name}: see its log")
            }
        })
    }
}
