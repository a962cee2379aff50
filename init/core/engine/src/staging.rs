//! Compares a new cluster file with the active one.
//!
//! Owns two questions: whether a running cluster may change from one file to the other, and which
//! groups must be down at that moment. Groups are matched by [`tag`]. Resources keep their slot
//! (`kodo_node::Config::assign_slots`). A slot has a new resource if the name or the definition
//! differs.

use core::fmt;

use heapless::Vec;
use serde::{Deserialize, Serialize};

use crate::config::{Config, ConfigFault, Group, Path};
use crate::limits;
use crate::operator::tag;
use crate::types::{GroupId, ResourceId};

/// Why a cluster file cannot be staged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StagingError {
    /// No engine can run it.
    Fault(ConfigFault),
    /// It changes something that needs a reboot.
    Fixed(FixedSetting),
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
pub enum FixedSetting {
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

impl fmt::Display for FixedSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FixedSetting::Cluster => "the cluster's name",
            FixedSetting::Me => "which node this is",
            FixedSetting::Nodes => "the nodes",
            FixedSetting::Votes => "the votes",
            FixedSetting::Timing => "the timing, or the watchdog",
            FixedSetting::SplitBrain => "split_brain",
            FixedSetting::Witness => "the witness",
            FixedSetting::Ping => "whether there are ping targets",
            FixedSetting::Paths => "the heartbeat paths",
            FixedSetting::State => "the state partition",
        })
    }
}

impl fmt::Display for StagingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StagingError::Fault(fault) => write!(f, "no node can run it: {fault}"),
            StagingError::Fixed(fixed) => write!(f, "it changes {fixed}: that requires new images"),
            StagingError::Slot(resource) => {
                write!(f, "resource #{} no longer has its slot", resource.0)
            }
            StagingError::NewKey => f.write_str(
                "the running file does not accept the key that the new one signs with: \
                 add it as the second key first, apply that file, then swap the two",
            ),
            StagingError::OldKey => f.write_str(
                "the new file does not accept the key that the running one signs with: \
                 keep it as the second key until the file with the new key first is active",
            ),
            StagingError::Keys => f.write_str("it has the running file's hash, and other keys"),
            StagingError::Busy => f.write_str("the staged file is being activated: try again"),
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
pub(crate) type OldGroupIds = Vec<Option<GroupId>, { limits::GROUPS }>;

/// The groups of `old` that stop when a cluster changes to `new`. Resources must have the same
/// slots in both.
///
/// # Errors
/// The reason why the cluster cannot change.
pub fn groups_to_stop(
    old: &Config,
    new: &Config,
) -> Result<impl Iterator<Item = GroupId>, StagingError> {
    let must_stop = compare(old, new)?;
    let groups = old.group_ids();
    Ok(groups.filter(move |group| must_stop.contains(*group)))
}

/// Matches the groups of two files by their names' tags.
pub(crate) fn match_groups(old: &Config, new: &Config) -> OldGroupIds {
    new.groups.iter().map(|group| find_by_tag(old, group).map(|(id, _)| id)).collect()
}

/// Whether a cluster that runs `old` may change to `new`, and which groups of `old` must be down
/// then: those that are dropped or redefined, and those that must not run without them.
pub(crate) fn compare(old: &Config, new: &Config) -> Result<GroupSet, StagingError> {
    let must_stop = compare_without_keys(old, new)?;
    if !old.keys.contains(&new.keys[0]) {
        return Err(StagingError::NewKey);
    }
    if !new.keys.contains(&old.keys[0]) {
        return Err(StagingError::OldKey);
    }
    Ok(must_stop)
}

/// The same for a node that no other node counts on yet. The keys need not match.
pub(crate) fn compare_without_keys(old: &Config, new: &Config) -> Result<GroupSet, StagingError> {
    if let Some(fixed) = changed_fixed_setting(old, new) {
        return Err(StagingError::Fixed(fixed));
    }
    if let Some(fault) = new.fault() {
        return Err(StagingError::Fault(fault));
    }
    for (n, old_resource) in old.resources.iter().enumerate() {
        let new_resource = new.resources.get(n);
        if new_resource
            .is_none_or(|new_resource| new_resource.exclusivity != old_resource.exclusivity)
        {
            return Err(StagingError::Slot(ResourceId::from_index(n)));
        }
    }
    let mut must_stop = GroupSet::default();
    for (n, group) in old.groups.iter().enumerate() {
        let same = find_by_tag(new, group)
            .is_some_and(|(_, new_group)| may_keep_running(old, group, new, new_group));
        if !same {
            must_stop.add(GroupId::from_index(n));
        }
    }
    // Each round adds at least one group, or was the last one needed.
    for _ in 0..old.groups.len() {
        for order in old.orders.iter().filter(|order| order.must) {
            if must_stop.contains(order.first) {
                must_stop.add(order.then);
            }
        }
    }
    Ok(must_stop)
}

/// The group of `config` whose name has the same tag as `group`'s.
fn find_by_tag<'a>(config: &'a Config, group: &Group) -> Option<(GroupId, &'a Group)> {
    let wanted = tag(&group.name);
    let mut groups = config.groups.iter().enumerate();
    let (n, found) = groups.find(|(_, other)| tag(&other.name) == wanted)?;
    Some((GroupId::from_index(n), found))
}

/// Whether a group may go on running across the change. Settings about its place may differ. It may
/// also get new addresses, and lose those that no group has afterwards.
fn may_keep_running(old: &Config, old_group: &Group, new: &Config, new_group: &Group) -> bool {
    let nature = |group: &Group| (group.guarded, group.clones.is_some());
    let resource = |id: &ResourceId| {
        let before = &old.resources[id.index()];
        let after = &new.resources[id.index()];
        (&before.name, before.spec_hash) == (&after.name, after.spec_hash)
    };
    let lacks = |file: &Config, id: &ResourceId| {
        let gated = new.exclusivity(*id).is_gated();
        gated && !file.groups.iter().any(|group| group.members.contains(id))
    };
    let before = old_group.members.iter().filter(|id| !lacks(new, id));
    let after = new_group.members.iter().filter(|id| !lacks(old, id));
    nature(old_group) == nature(new_group)
        && before.eq(after)
        && old_group.members.iter().all(resource)
}

/// The first setting that differs between the files and that only a reboot can change.
fn changed_fixed_setting(old: &Config, new: &Config) -> Option<FixedSetting> {
    // The interval and budget of a serial line depend on the number of groups.
    let wires = |config: &Config| -> Vec<_, { limits::PATHS }> {
        let wire = |path: &Path| (path.name.clone(), path.ends);
        config.paths.iter().map(wire).collect()
    };
    let same = [
        (old.cluster_id == new.cluster_id, FixedSetting::Cluster),
        (old.me == new.me, FixedSetting::Me),
        (old.nodes == new.nodes, FixedSetting::Nodes),
        (old.votes == new.votes, FixedSetting::Votes),
        // The default of `initdead` depends on it.
        (old.split_brain == new.split_brain, FixedSetting::SplitBrain),
        (old.timing == new.timing, FixedSetting::Timing),
        (old.witness_key == new.witness_key, FixedSetting::Witness),
        (old.witness_id == new.witness_id, FixedSetting::Witness),
        (old.pings == new.pings, FixedSetting::Ping),
        (wires(old) == wires(new), FixedSetting::Paths),
        (old.keeps_state == new.keeps_state, FixedSetting::State),
    ];
    let mut differing = same.into_iter().filter(|(same, _)| !same);
    differing.next().map(|(_, fixed)| fixed)
}
