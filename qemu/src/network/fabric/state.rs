//! The reported state of cables, and the names of their directions.

use std::fmt;
use std::sync::Arc;

use serde::Serialize;

use super::StationPlug;
use crate::network::flow::Counters;

/// The carrier at one end of a cable changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CarrierChange {
    pub cable: Arc<str>,
    /// The name of the end.
    pub end: Arc<str>,
    /// The plug there; `None` at a switch.
    pub plug: Option<StationPlug>,
    /// Whether there is carrier now.
    pub up: bool,
    /// Whether the device at this end is on.
    pub powered: bool,
}

/// The state of one direction of a cable.
#[derive(Clone, Debug, Serialize)]
pub struct FlowState {
    /// The sending end.
    pub from: Arc<str>,
    /// Counts of its frames, by result.
    pub counters: Counters,
    /// The faults in force, as text; empty if there are none.
    pub faults: String,
}

/// The state of one cable.
#[derive(Clone, Debug, Serialize)]
pub struct CableState {
    pub name: Arc<str>,
    /// Whether the cable is cut.
    pub cut: bool,
    /// Whether each end has carrier, in the order of `flows`.
    pub carrier: [bool; 2],
    pub flows: [FlowState; 2],
}

/// A split in one direction: one station does not hear another, on any path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct OneWaySplit {
    /// The sender, whose frames are dropped.
    pub from: Arc<str>,
    /// The station that does not get them.
    pub to: Arc<str>,
    /// The only switch or direct cable with this split; `None` for all.
    pub on: Option<Arc<str>>,
}

impl OneWaySplit {
    /// Whether it drops a frame from `from` to `to` here.
    pub(super) fn blocks(&self, here: &str, from: &str, to: &str) -> bool {
        *self.from == *from && *self.to == *to && self.on.as_deref().is_none_or(|only| only == here)
    }

    /// Whether it drops all frames that `other` drops.
    pub(super) fn covers(&self, other: &Self) -> bool {
        self.from == other.from && self.to == other.to && (self.on.is_none() || self.on == other.on)
    }

    /// Formats several splits briefly: `node1 and node3, node1 -> node2 on lan`. The first of these
    /// stands for a split in each direction.
    pub(crate) fn describe_all(splits: &[Self]) -> Vec<String> {
        let mirrored = |part: &Self| {
            let mirror = |other: &Self| {
                other.from == part.to && other.to == part.from && other.on == part.on
            };
            splits.iter().position(mirror)
        };
        let descriptions = splits.iter().enumerate().filter_map(|(at, part)| {
            let on = part.on.as_ref().map(|on| format!(" on {on}"));
            let on = on.unwrap_or_default();
            match mirrored(part) {
                Some(other) if other < at => None,
                Some(_) => Some(format!("{} and {}{on}", part.from, part.to)),
                None => Some(format!("{part}")),
            }
        });
        descriptions.collect()
    }
}

/// Formats `node1 -> node3 on lan`.
impl fmt::Display for OneWaySplit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} -> {}", self.from, self.to)?;
        match &self.on {
            Some(on) => write!(f, " on {on}"),
            None => Ok(()),
        }
    }
}

/// One direction of a cable, or both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Both directions.
    Both,
    /// Frames from this end.
    From(String),
    /// Frames to this end.
    To(String),
}
