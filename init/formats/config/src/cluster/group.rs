//! Groups, and the rules for their placement.

use core::time::Duration;

use kodo_engine::config::{Affinity, Failback, HealthRule, OnStopFailure};
use serde::Serialize;

use super::identity::FileHasher;

/// An ordered set of resources that runs on one node, or as a clone on several.
#[derive(Clone, Debug, Serialize)]
pub struct Group {
    /// Its name.
    pub name: String,
    /// The group holds data: the whole group is exclusive, not only its VIPs.
    pub guarded: bool,
    /// Its members, in start order.
    pub members: Vec<Member>,
    /// The positions of the nodes that may run it, the best first.
    pub prefer: Vec<usize>,
    /// Further scores of single nodes, in the order of the nodes.
    pub locations: Vec<Location>,
    /// If two groups cannot both run, the one with the higher priority does.
    pub priority: i16,
    /// How much of a node's capacity the group takes.
    pub weight: u16,
    /// For a clone: on how many nodes it runs at once.
    pub clones: Option<u8>,
    /// The position of the clone of which this group promotes an instance, or uses one for its
    /// clients. That role is the group's first member.
    pub promotes: Option<usize>,
    /// How much better another node must be before the group moves there by itself.
    pub stickiness: i32,
    /// What happens when a better node returns.
    pub failback: Failback,
    /// The number of failures on one node after which the group leaves it.
    pub migration_threshold: u8,
    /// The time without a new failure after which the count is forgotten.
    pub failure_timeout: Duration,
    /// Which unhealthy nodes the group avoids.
    pub health: HealthRule,
    /// Whether a failed start bans the node at once. Otherwise it counts as one more failure.
    pub start_failure_is_fatal: bool,
    /// Whether it is tried again on banned nodes while it is down.
    #[serde(skip)]
    pub retry_when_down: bool,
    /// Whether it stops while its services that run everywhere, and its proxies, are healthy on no
    /// node.
    #[serde(skip)]
    pub requires_services: bool,
    /// Without that requirement: the position of the clone that has those services.
    #[serde(skip)]
    pub optional_clone: Option<usize>,
    /// What happens if a stop fails.
    pub on_stop_failure: OnStopFailure,
}

/// A member of a group, by its position in the list of its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Member {
    /// The position in [`Cluster::services`](super::Cluster::services).
    Service(usize),
    /// The position in [`Cluster::vips`](super::Cluster::vips).
    Vip(usize),
    /// The position in [`Cluster::volumes`](super::Cluster::volumes).
    Volume(usize),
}

impl Member {
    /// The position among the services, if the member is one.
    #[must_use]
    pub fn service(self) -> Option<usize> {
        match self {
            Self::Service(at) => Some(at),
            Self::Vip(_) | Self::Volume(_) => None,
        }
    }

    /// The position among the volumes, if the member is a volume.
    pub(crate) fn volume(self) -> Option<usize> {
        match self {
            Self::Volume(at) => Some(at),
            Self::Service(_) | Self::Vip(_) => None,
        }
    }
}

/// The score of one node for one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Location {
    /// The position of the node.
    pub node: usize,
    /// The score.
    pub worth: LocationScore,
}

/// The score of a node for a group, beside its rank in [`Group::prefer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum LocationScore {
    /// The group never runs there.
    Never,
    /// The node is better by so much, or worse.
    Score(i32),
}

/// Two groups that run on the same node, or on different ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Colocation {
    /// The position of the group that follows.
    pub group: usize,
    /// The position of the group that it follows.
    pub with: usize,
    /// How strong the rule is.
    pub affinity: Affinity,
}

/// A rule that one group starts after another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Order {
    /// The position of the group that starts first and stops last.
    pub first: usize,
    /// The position of the group that starts once `first` runs.
    pub then: usize,
    /// Whether `then` stops when `first` stops. Otherwise the order applies only if both start or
    /// stop anyway.
    pub must: bool,
}

impl Group {
    /// Whether the group may run on the node at this position.
    #[must_use]
    pub fn may_run(&self, node: usize) -> bool {
        let never = Location { node, worth: LocationScore::Never };
        self.prefer.contains(&node) && !self.locations.contains(&never)
    }
}

/// Adds the settings that are left out of the serialized Group, if the file sets them.
pub(super) fn hash_newer_settings(groups: &[Group], hash: &mut FileHasher) {
    for group in groups.iter().filter(|group| !group.retry_when_down) {
        hash.add("no retry", &group.name);
    }
    for group in groups.iter().filter(|group| group.optional_clone.is_some()) {
        hash.add("optional clone", &(&group.name, group.optional_clone));
    }
}
