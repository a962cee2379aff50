//! In a network partition, prefers the side that is able to run the groups.
//!
//! Determines which groups a node could serve. A side that could serve none neither fences nor
//! requests the witness's vote. A node that reaches two sides votes for the side that could serve
//! more. Safety does not depend on this module: it only withholds requests and votes.

use super::Engine;
use crate::codec::SenderState;
use crate::config::Affinity;
use crate::membership::{self, QuorumAuthority};
use crate::surface::TakeoverBlocker;
use crate::types::{GroupId, NodeId, NodeSet, Now};

impl Engine {
    /// The groups that one node at a time holds. Clones need no right to serve.
    pub(super) fn exclusive_groups(&self) -> impl Iterator<Item = GroupId> + '_ {
        self.config.group_ids().filter(|id| !self.is_clone(*id))
    }

    /// Whether `node` could serve a group if its side had quorum, judging by its last report.
    fn could_serve(&self, node: NodeId, id: GroupId) -> bool {
        if !self.may_have_current_replica(node, id) {
            return false;
        }
        self.claim_of(node, id).may_act()
            || (self.config.groups[id.index()].may_run(node)
                && !self.is_banned_on(node, id)
                && if !self.is_pinned(id) {
                    !self.registers.standby(node)
                } else if node == self.config.me {
                    self.would_resume(id)
                } else {
                    self.is_last_holder(node, id)
                })
    }

    /// Whether a group is currently banned from `node`, judging by that node's last report.
    pub(super) fn is_banned_on(&self, node: NodeId, id: GroupId) -> bool {
        if node == self.config.me {
            self.is_barred(id)
        } else {
            self.peer_report(node)
                .and_then(|reported| reported.groups[id.index()])
                .is_some_and(|report| report.banned)
        }
    }

    /// The groups that any of these nodes could serve, one bit each.
    fn servable_groups(&self, side: NodeSet) -> u64 {
        let groups = self
            .exclusive_groups()
            .filter(|id| side.iter().any(|node| self.could_serve(node, *id)));
        let mut all = groups.fold(0, |all, id| all | 1 << id.index());
        // Remove each stopped group that depends on a group which this side cannot serve.
        let has = |all: u64, id: GroupId| all & 1 << id.index() != 0;
        while let Some((id, _)) = self.dependencies().find(|(id, needed)| {
            has(all, *id)
                && !has(all, *needed)
                && !self.is_clone(*needed)
                && !side.iter().any(|node| self.claim_of(node, *id).may_act())
        }) {
            all &= !(1 << id.index());
        }
        all
    }

    /// All mandatory orders and colocations, as pairs of a group and the group that it needs.
    fn dependencies(&self) -> impl Iterator<Item = (GroupId, GroupId)> + '_ {
        let orders = self.config.orders.iter().filter(|order| order.must);
        let pairs = self.config.colocations.iter().filter(|pair| pair.affinity == Affinity::Must);
        orders
            .map(|order| (order.then, order.first))
            .chain(pairs.map(|pair| (pair.group, pair.with)))
    }

    /// Whether this node leaves the right to serve to the nodes that it does not hear.
    pub(super) fn abstains(&self) -> bool {
        self.exclusive_groups().next().is_some()
            && self.servable_groups(self.mesh().with(self.config.me)) == 0
    }

    /// Whether this node backs another one against `node`: the two do not reach each other, and the
    /// side of that rival could serve every group that the side of `node` could, and more.
    ///
    /// Three nodes are involved: this node receives heartbeats from both `node` and the rival, and
    /// must choose between them. If the result is true, this node does not vote for the views that
    /// `node` proposes, and leaves `node` out of its own proposals.
    pub(super) fn prefers_rival_of(&self, node: NodeId) -> bool {
        let Some(reported) = self.peer_report(node) else {
            return false;
        };
        let is_rival = |rival: &NodeId| {
            self.peer_report(*rival).is_some_and(|rival_report| {
                matches!(rival_report.standing, SenderState::Ready | SenderState::Member)
                    && !(rival_report.mesh.contains(node) && reported.mesh.contains(*rival))
            })
        };
        self.other_nodes().filter(|rival| *rival != node).filter(is_rival).any(|rival| {
            // Bit sets of groups: `own` for the side of `node`, `theirs` for the rival's side.
            let own = self.groups_servable_by_side_of(node);
            let theirs = self.groups_servable_by_side_of(rival);
            // Heartbeats do not show whether a stopped group that is unmanaged or in maintenance
            // would resume. So compare only the `sure` groups, unless those are equal.
            let sure = !self.stopped_pinned_groups();
            let (own, theirs) = if own & sure == theirs & sure {
                (own, theirs)
            } else {
                (own & sure, theirs & sure)
            };
            own != theirs && own & theirs == own
        })
    }

    /// The groups that are unmanaged or in maintenance and that no node holds, one bit each.
    fn stopped_pinned_groups(&self) -> u64 {
        let is_held =
            |id: GroupId| self.config.node_ids().any(|node| self.claim_of(node, id).may_act());
        self.exclusive_groups()
            .filter(|id| self.is_pinned(*id) && !is_held(*id))
            .fold(0, |all, id| all | 1 << id.index())
    }

    /// The groups that the side of `node` could serve, one bit each. The side is `node` and those
    /// of its neighbours that all reach each other. Only nodes that reach the clients can serve,
    /// and only if the side has quorum without an arbiter.
    fn groups_servable_by_side_of(&self, node: NodeId) -> u64 {
        let mesh = self.neighbours();
        let near = |node: NodeId| mesh[node.index()];
        let side = membership::clique(node, near(node), NodeSet::EMPTY, near);
        let is_reached =
            |node: &NodeId| self.detection.clients[node.index()].reachable == Some(true);
        match self.electorate().authority(side) {
            QuorumAuthority::HasQuorum => {
                self.servable_groups(side.iter().filter(is_reached).collect())
            }
            QuorumAuthority::NeedsArbiter | QuorumAuthority::NoQuorum => 0,
        }
    }

    /// Why this node does not take over from missing nodes. `None` if nothing blocks it, if it
    /// could serve no group anyway, or if it is still waiting for its peers after its boot.
    pub fn holdup(&self, now: Now) -> Option<TakeoverBlocker> {
        let mut missing = self.other_nodes().filter(|node| self.live_incarnation(*node).is_none());
        let peer = missing.find(|node| self.proof_gone(now, *node).is_none())?;
        if self.abstains() || (self.view().is_none() && !self.views.has_waited()) {
            None
        } else if self.uses_fencing() {
            Some(if self.may_power_off(peer) {
                TakeoverBlocker::Fencing
            } else {
                TakeoverBlocker::UnmetPeer
            })
        } else {
            (!self.holds_lease(now)).then_some(TakeoverBlocker::Quorum)
        }
    }
}
