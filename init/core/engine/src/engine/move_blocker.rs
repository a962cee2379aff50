//! Why a group is not on the node where an operator wants it now.
//!
//! Runs placement with everything that this node knows, as the coordinator does. Nothing is decided
//! here, and the command stays open. [`crate::text`] owns the wording.

use super::Engine;
use crate::placement::{self, Verdict};
use crate::types::{GroupId, NodeId, NodeSet};

/// Why a group does not go to the node where an operator wants it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MoveBlocker {
    /// The group.
    pub group: GroupId,
    /// The node where it is wanted.
    pub node: NodeId,
    /// The reasons against that node. If there is none, another group would have to leave.
    pub why: Verdict,
    /// The nodes where it runs meanwhile.
    pub runs: NodeSet,
}

impl Engine {
    /// Why a group does not go to a node where an operator wants it, as things are now. `None` if
    /// it goes there or is there.
    pub fn move_blocker(&mut self, group: GroupId, node: NodeId) -> Option<MoveBlocker> {
        let members = self.view()?.members;
        let nodes = self.survey_nodes(self.schedule.now, members, &mut |_| {});
        let states = self.group_inputs(self.schedule.now, members, &mut |_| {});
        let scene = self.placement_input(nodes, &states);
        let placed = placement::place(&scene);
        let runs = placed.get(group.index())?.nodes;
        (!runs.contains(node)).then(|| MoveBlocker {
            group,
            node,
            why: placement::verdict(&scene, &placed, group.index(), node),
            runs,
        })
    }
}
