//! The node that has a group after this one, or had it before.
//!
//! Owns questions only. An address can change hands without a gap if both nodes know of each other.

use super::Engine;
use crate::claims::Hold;
use crate::surface::{MemberState, Phase, Reason};
use crate::types::{GroupId, NodeId};

impl Engine {
    /// The member that takes over a group which stops here as planned, while that member is well.
    pub fn successor(&self, id: GroupId) -> Option<NodeId> {
        let own = &self.groups[id.index()];
        let planned = matches!(own.reason, Reason::Move | Reason::Failback);
        let orderly = planned && own.phase == Phase::Stopping && self.role() == MemberState::Member;
        let assigned = self.plan.lines[id.index()].map(|line| line.nodes);
        let next = assigned?.without(self.config.me).iter().next()?;
        (orderly && self.is_heard(next)).then_some(next)
    }

    /// The member that released a group to this node, and may still answer for it.
    pub fn predecessor(&self, id: GroupId) -> Option<NodeId> {
        let (_, from) = self.groups[id.index()].claim.over?;
        let incarnation = self.alive(from)?;
        let released = incarnation.reported.claim(id).hold == Hold::Released;
        (released && self.is_heard(from)).then_some(from)
    }

    /// The other node that holds a group, as far as heard, and whether all of the group is up
    /// there.
    pub fn holder(&self, id: GroupId) -> Option<(NodeId, bool)> {
        self.others().find_map(|node| {
            let reported = &self.alive(node)?.reported;
            let word = reported.groups[id.index()].filter(|word| word.claim.hold == Hold::Holding);
            word.map(|word| (node, word.phase == Phase::Running))
        })
    }

    fn is_heard(&self, node: NodeId) -> bool {
        self.is_member(node) && self.alive(node).is_some()
    }
}
