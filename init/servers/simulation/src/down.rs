//! What becomes of a group that is down: it is retried, or an operator holds it down.

use kodo_config::words::and;
use kodo_engine::types::{GroupId, NodeSet};

use super::PredictedState;

impl PredictedState {
    /// The nodes that lift their ban of a group after a back-off.
    pub(super) fn retried_on(&self, group: GroupId) -> NodeSet {
        let is_down =
            |id: GroupId| self.states[id.index()].planned.is_empty() && !self.is_pinned(id.index());
        if self.is_pinned(group.index()) || !self.config.needs_retry(group, is_down) {
            return NodeSet::EMPTY;
        }
        let able = self.nodes.members.minus(self.nodes.leaving).minus(self.nodes.standby);
        self.states[group.index()].banned.both(able)
    }

    /// What happens next to a group that is down, if it does not just wait for a node.
    pub fn outlook(&self, group: GroupId) -> Option<String> {
        if self.maintenance {
            return Some("it stays down because maintenance is on".to_owned());
        }
        if self.unmanaged[group.index()] {
            return Some("it stays down because it is unmanaged".to_owned());
        }
        if let Some(node) = self.old_replicas(group).lowest() {
            let name = &self.config.nodes[node.index()];
            let has_arbiter = self.config.arbiter(self.config.replicas(group)).is_some();
            let hint = if has_arbiter && !self.config.keeps_state {
                "; this assumes no state partition, but a node that boots from kodo.img has one"
            } else {
                ""
            };
            return Some(format!("it stays down because the replica on {name} may be old{hint}"));
        }
        let nodes = self.retried_on(group).iter().map(|node| &self.config.nodes[node.index()]);
        let nodes: Vec<_> = nodes.collect();
        (!nodes.is_empty())
            .then(|| format!("it is retried on {} after a back-off (--wait)", and(&nodes)))
    }
}
