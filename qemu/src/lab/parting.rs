//! Partial network splits: two stations do not hear each other, while all others do.
//!
//! Owns splits that need more than a cut cable. For example, two of three machines on one switch
//! can be kept apart, in both directions or in one. Carriers stay up; only frames and serial bytes
//! between the two are dropped.

use std::fmt;
use std::sync::Arc;

use super::Lab;
use crate::error::{Error, Result};
use crate::network::fabric::{Fabric, OneWaySplit};

/// Two stations that are kept apart. A station is a machine or a host, such as `gateway` and
/// `client`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StationPartition {
    from: Arc<str>,
    to: Arc<str>,
    one_way: bool,
    on: Option<Arc<str>>,
}

impl StationPartition {
    /// Drops everything between the two, in both directions.
    pub fn between(one: &str, other: &str) -> Self {
        Self { from: one.into(), to: other.into(), one_way: false, on: None }
    }

    /// Drops only what the first station sends to the second.
    pub fn one_way(from: &str, to: &str) -> Self {
        Self { one_way: true, ..Self::between(from, to) }
    }

    /// Limits the split to this switch (`lan`, `crossover`), or to this direct cable between the
    /// two.
    #[must_use]
    pub fn on(self, way: &str) -> Self {
        Self { on: Some(way.into()), ..self }
    }

    fn directions(&self) -> Vec<OneWaySplit> {
        let part = |from: &Arc<str>, to: &Arc<str>| OneWaySplit {
            from: Arc::clone(from),
            to: Arc::clone(to),
            on: self.on.clone(),
        };
        let mut ways = vec![part(&self.from, &self.to)];
        if !self.one_way {
            ways.push(part(&self.to, &self.from));
        }
        ways
    }
}

/// In the syntax of the commands: `node1 node3`, `node1 -> node3 on lan`.
impl fmt::Display for StationPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let arrow = if self.one_way { " -> " } else { " " };
        write!(f, "{}{arrow}{}", self.from, self.to)?;
        match &self.on {
            Some(on) => write!(f, " on {on}"),
            None => Ok(()),
        }
    }
}

impl Lab {
    /// Keeps two stations apart.
    pub fn part(&self, parting: &StationPartition) -> Result<()> {
        self.validate_parting(parting)?;
        self.note(format!("part {parting}"));
        self.core.change_fabric(|fabric| {
            parting.directions().into_iter().for_each(|way| fabric.add_split(way));
        });
        Ok(())
    }

    /// Ends the split between two stations on all ways; with [`StationPartition::one_way`], only in
    /// that direction. Cuts and faults of cables stay.
    pub(crate) fn join(&self, parting: &StationPartition) -> Result<()> {
        self.validate_parting(parting)?;
        self.note(format!("heal {parting}"));
        self.core.change_fabric(|fabric| {
            for way in parting.directions() {
                fabric.remove_split(&way.from, &way.to);
            }
        });
        Ok(())
    }

    /// Puts all cables back, and ends all faults and splits.
    pub fn heal_all(&self) {
        self.note("heal all");
        self.core.change_fabric(Fabric::heal_all);
    }

    /// Fails unless the stations exist and differ, and the switch or cable exists.
    fn validate_parting(&self, parting: &StationPartition) -> Result<()> {
        let (stations, ways) =
            self.core.pump.with(|world| (world.fabric.stations(), world.fabric.split_locations()));
        let ends = [&parting.from, &parting.to];
        if let Some(station) = ends.into_iter().find(|end| !stations.contains(*end)) {
            return Err(Error::unknown("station", station, stations));
        }
        if parting.from == parting.to {
            let why = format!("`{}` cannot be kept apart from itself", parting.from);
            return Err(Error::Command(why));
        }
        match &parting.on {
            Some(on) if !ways.contains(on) => Err(Error::unknown("way between stations", on, ways)),
            _ => Ok(()),
        }
    }
}
