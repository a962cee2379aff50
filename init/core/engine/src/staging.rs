//! Compares a new cluster file with the active one.
//!
//! Owns two questions: whether a running cluster may change from one file to the other, and which
//! groups must be down at that moment. Groups are matched by [`tag`]. Resources keep their slot
//! (`kodo_node::Config::assign_slots`). A slot has a new resource if the name or the definition
//! differs.

use core::fmt;

use heapless::Vec;
use serde::{Deserialize, Serialize};

use crate::config::{Config, Fault, Group, Path};
use crate::limits;
use crate::operator::tag;
use crate::types::{GroupId, ResourceId};

/// Why a cluster file cannot be staged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unfit {
    /// No engine can run it.
    Fault(Fault),
    /// It changes something that needs a reboot.
    Fixed(Fixed),
    /// The slot of a resource of the active file is gone, or has another kind.
    Slot(ResourceId),
    /// The active file does not accept the key that this one signs with. Nodes that already changed
    /// would not be heard.
    NewKey,
    /// This file does not accept the key that the active one signs with. Nodes that have not
    /// changed yet would not be heard.
    OldKey,
    /// It has the active file's hash, but other keys.
    Keys,
    /// This node has voted to activate the file staged here, and is about to do so.
    Busy,
}

/// Settings that only a reboot with new images changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each is spelled out by its Display")]
pub enum Fixed {
    Cluster,
    Me,
    Nodes,
    Votes,
    Timing,
    SplitBrain,
    Witness,
    Ping,
    Paths,
    State,
}

impl fmt::Display for Fixed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fixed::Cluster => "the cluster's name",
            Fixed::Me => "which node this is",
            Fixed::Nodes => "the nodes",
            Fixed::Votes => "the votes",
            Fixed::Timing => "the timing, or the watchdog",
            Fixed::SplitBrain => "split_brain",
            Fixed::Witness => "the witness",
            Fixed::Ping => "whether there are ping targets",
            Fixed::Paths => "the heartbeat paths",
            Fixed::State => "the state partition",
        })
    }
}

impl fmt::Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unfit::Fault(fault) => write!(f, "no node can run it: {fault}"),
            Unfit::Fixed(fixed) => write!(f, "it changes {fixed}: that requires new images"),
            Unfit::Slot(resource) => write!(f, "resource #{} no longer has its slot", resource.0),
            Unfit::NewKey => f.write_str(
                "the running file does not accept the key that the new one signs with: \
                 add it as the second key first, apply that file, then swap the two",
            ),
            Unfit::OldKey => f.write_str(
                "the new file does not accept the key that the running one signs with: \
                 keep it as the second key until the file with the new key first is active",
            ),
            Unfit::Keys => f.write_str("it has the running file's hash, and other keys"),
            Unfit::Busy => f.write_str("the staged file is being activated: try again"),
        }
    }
}

/// Groups of one file, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct GroupSet(u64);

impl GroupSet {
    pub(crate) fn contains(self, group: GroupId) -> bool {
        self.0 & 1 << group.0 != 0
    }

    fn add(&mut self, group: GroupId) {
        self.0 |= 1 << group.0;
    }
}

/// For each group of the new file: its id in the old file.
pub(crate) type From = Vec<Option<GroupId>, { limits::GROUPS }>;

/// The groups of `old` that stop when a cluster changes to `new`. Resources must have the same
/// slots in both.
///
/// # Errors
/// The reason why the cluster cannot change.
pub fn parting(old: &Config, new: &Config) -> Result<impl Iterator<Item = GroupId>, Unfit> {
    let parts = compare(old, new)?;
    let groups = old.group_ids();
    Ok(groups.filter(move |group| parts.contains(*group)))
}

/// Matches the groups of two files by their names' tags.
pub(crate) fn matched(old: &Config, new: &Config) -> From {
    new.groups.iter().map(|group| twin(old, group).map(|(id, _)| id)).collect()
}

/// Whether a cluster that runs `old` may change to `new`, and which groups of `old` must be down
/// then: those that are dropped or redefined, and those that must not run without them.
pub(crate) fn compare(old: &Config, new: &Config) -> Result<GroupSet, Unfit> {
    let parts = compare_alone(old, new)?;
    if !old.keys.contains(&new.keys[0]) {
        return Err(Unfit::NewKey);
    }
    if !new.keys.contains(&old.keys[0]) {
        return Err(Unfit::OldKey);
    }
    Ok(parts)
}

/// The same for a node that no other node counts on yet. The keys need not match.
pub(crate) fn compare_alone(old: &Config, new: &Config) -> Result<GroupSet, Unfit> {
    if let Some(fixed) = fixed(old, new) {
        return Err(Unfit::Fixed(fixed));
    }
    if let Some(fault) = new.fault() {
        return Err(Unfit::Fault(fault));
    }
    for (n, was) in old.resources.iter().enumerate() {
        let is = new.resources.get(n);
        if is.is_none_or(|is| is.exclusivity != was.exclusivity) {
            return Err(Unfit::Slot(ResourceId::from_index(n)));
        }
    }
    let mut parts = GroupSet::default();
    for (n, group) in old.groups.iter().enumerate() {
        let same = twin(new, group).is_some_and(|(_, twin)| is_same(old, group, new, twin));
        if !same {
            parts.add(GroupId::from_index(n));
        }
    }
    // Each round adds at least one group, or was the last one needed.
    for _ in 0..old.groups.len() {
        for order in old.orders.iter().filter(|order| order.must) {
            if parts.contains(order.first) {
                parts.add(order.then);
            }
        }
    }
    Ok(parts)
}

fn twin<'a>(config: &'a Config, group: &Group) -> Option<(GroupId, &'a Group)> {
    let wanted = tag(&group.name);
    let mut groups = config.groups.iter().enumerate();
    let (n, found) = groups.find(|(_, other)| tag(&other.name) == wanted)?;
    Some((GroupId::from_index(n), found))
}

/// Whether a group may go on running across the change. Settings about its place may differ. It may
/// also get new addresses, and lose those that no group has afterwards.
fn is_same(old: &Config, was: &Group, new: &Config, is: &Group) -> bool {
    let nature = |group: &Group| (group.guarded, group.clones.is_some());
    let resource = |id: &ResourceId| {
        let was = &old.resources[id.index()];
        let is = &new.resources[id.index()];
        (&was.name, was.spec_hash) == (&is.name, is.spec_hash)
    };
    let lacks = |file: &Config, id: &ResourceId| {
        let gated = new.exclusivity(*id).is_gated();
        gated && !file.groups.iter().any(|group| group.members.contains(id))
    };
    let before = was.members.iter().filter(|id| !lacks(new, id));
    let after = is.members.iter().filter(|id| !lacks(old, id));
    nature(was) == nature(is) && before.eq(after) && was.members.iter().all(resource)
}

fn fixed(old: &Config, new: &Config) -> Option<Fixed> {
    // The interval and budget of a serial line depend on the number of groups.
    let wires = |config: &Config| -> Vec<_, { limits::PATHS }> {
        let wire = |path: &Path| (path.name.clone(), path.ends);
        config.paths.iter().map(wire).collect()
    };
    let same = [
        (old.cluster_id == new.cluster_id, Fixed::Cluster),
        (old.me == new.me, Fixed::Me),
        (old.nodes == new.nodes, Fixed::Nodes),
        (old.votes == new.votes, Fixed::Votes),
        // The default of `initdead` depends on it.
        (old.split_brain == new.split_brain, Fixed::SplitBrain),
        (old.timing == new.timing, Fixed::Timing),
        (old.witness_key == new.witness_key, Fixed::Witness),
        (old.witness_id == new.witness_id, Fixed::Witness),
        (old.pings == new.pings, Fixed::Ping),
        (wires(old) == wires(new), Fixed::Paths),
        (old.keeps_state == new.keeps_state, Fixed::State),
    ];
    let mut differing = same.into_iter().filter(|(same, _)| !same);
    differing.next().map(|(_, fixed)| fixed)
}
