//! Which replicas of mirrored volumes may serve. A resync takes no time, and a witness has a state
//! directory.

use kodo_engine::config::Config;
use kodo_engine::limits::SWITCH_SETTLES;
use kodo_engine::types::{GroupId, NodeId, NodeSet};

use super::PredictedState;

/// The replicas that may serve alone after a reboot, if they were in sync before it.
pub(super) fn after_boot(config: &Config, group: GroupId) -> NodeSet {
    let pair = config.replicas(group);
    if config.keeps_state && config.arbiter(pair).is_some() { pair } else { NodeSet::EMPTY }
}

impl PredictedState {
    /// The member whose replica may be older than that of its missing partner.
    pub(super) fn old_replicas(&self, group: GroupId) -> NodeSet {
        let present = self.config.replicas(group).both(self.nodes.members);
        let runs = self.states[group.index()].holders;
        if present.len() == 1 {
            present.minus(self.current[group.index()]).minus(runs)
        } else {
            NodeSet::EMPTY
        }
    }

    /// Forgets that a failed node's replicas are current. The mark of a replica that has written
    /// alone stays.
    pub(super) fn forget_current_replicas(&mut self, node: NodeId) {
        for group in self.config.group_ids() {
            let pair = self.config.replicas(group);
            let current = &mut self.current[group.index()];
            let has_mark =
                *current == NodeSet::only(node) && self.states[group.index()].holders == *current;
            if pair.contains(node) && !has_mark && after_boot(&self.config, group).is_empty() {
                *current = current.without(node);
            }
        }
    }

    /// Updates which replicas are current: those of two members are in sync, and one that serves
    /// alone leaves the other behind.
    pub(super) fn update_current_replicas(&mut self) {
        for group in self.config.group_ids() {
            let present = self.config.replicas(group).both(self.nodes.members);
            if present.len() == 2 || !present.both(self.states[group.index()].holders).is_empty() {
                self.current[group.index()] = present;
            }
        }
    }

    /// A remark if a node that loses its clients has a volume, which does not move at once.
    pub(super) fn switch_remark(&self, node: NodeId) -> Option<String> {
        let is_data = |member| self.config.exclusivity(member).is_data();
        let mut groups = self.config.groups.iter().zip(&self.states);
        let has_volume = groups.any(|(group, state)| {
            state.holders.contains(node) && group.members.iter().copied().any(is_data)
        });
        has_volume.then(|| {
            format!(
                "a group with a volume stays if the other nodes lose their clients within {} s, as \
                 when a switch reboots",
                SWITCH_SETTLES.as_secs()
            )
        })
    }
}
