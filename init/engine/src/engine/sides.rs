//! When nodes do not reach each other, the right to serve goes to a side that can use it.
//!
//! Owns the question which groups a node could serve. A side that could serve none neither fences nor
//! requests the witness's vote. A node that hears two sides backs the one that could serve more.
//! No promise of safety depends on any of this: it only withholds requests and votes.

use super::Engine;
use crate::codec::Standing;
use crate::config::Affinity;
use crate::membership::{self, Authority};
use crate::surface::Holdup;
use crate::types::{GroupId, NodeId, NodeSet, Now};

impl Engine {
    /// The groups that one node at a time holds. Clones need no right to serve.
    pub(super) fn exclusive_groups(&self) -> impl Iterator<Item = GroupId> + '_ {
        self.config.group_ids().filter(|id| !self.is_clone(*id))
    }

    /// Whether a node would serve a group if its side could decide, as far as heard.
    fn could_serve(&self, node: NodeId, id: GroupId) -> bool {
        self.claim_of(node, id).may_act()
            || (self.config.groups[id.index()].may_run(node)
                && self.may_have_current_copy(node, id)
                && !self.is_banned_on(node, id)
                && match self.is_pinned(id) {
                    true if node == self.config.me => self.would_resume(id),
                    true => self.is_last_holder(node, id),
                    false => !self.registers.standby(node),
                })
    }

    /// Whether a group must not run on a node at present, as far as heard.
    pub(super) fn is_banned_on(&self, node: NodeId, id: GroupId) -> bool {
        match node == self.config.me {
            true => self.is_barred(id),
            false => self
                .reported(node)
                .and_then(|reported| reported.groups[id.index()])
                .is_some_and(|word| word.banned),
        }
    }

    /// The groups that any of these nodes could serve, one bit each.
    fn servable(&self, side: NodeSet) -> u64 {
        let groups = self
            .exclusive_groups()
            .filter(|id| side.iter().any(|node| self.could_serve(node, *id)));
        let mut all = groups.fold(0, |all, id| all | 1 << id.index());
        // Those that need a group which these nodes lack do not count either, once they have stopped.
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

    /// Each group with one without which it must not run.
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
            && self.servable(self.mesh().with(self.config.me)) == 0
    }

    /// Whether this node backs another one against `node`: the two do not reach each other, and the
    /// other one's side could serve all groups of this one's side, and more.
    pub(super) fn passes_over(&self, node: NodeId) -> bool {
        let Some(reported) = self.reported(node) else {
            return false;
        };
        let is_apart = |rival: &NodeId| {
            self.reported(*rival).is_some_and(|theirs| {
                matches!(theirs.standing, Standing::Ready | Standing::Member)
                    && !(theirs.mesh.contains(node) && reported.mesh.contains(*rival))
            })
        };
        self.others().filter(|rival| *rival != node).filter(is_apart).any(|rival| {
            let (own, theirs) = (self.prospects(node), self.prospects(rival));
            // Heartbeats do not say whether a stopped group would resume, so it only breaks a tie.
            let sure = !self.held_down();
            let (own, theirs) = if own & sure == theirs & sure {
                (own, theirs)
            } else {
                (own & sure, theirs & sure)
            };
            own != theirs && own & theirs == own
        })
    }

    /// The groups that must not be touched and that no node holds, one bit each.
    fn held_down(&self) -> u64 {
        let is_held =
            |id: GroupId| self.config.node_ids().any(|node| self.claim_of(node, id).may_act());
        self.exclusive_groups()
            .filter(|id| self.is_pinned(*id) && !is_held(*id))
            .fold(0, |all, id| all | 1 << id.index())
    }

    /// The groups that clients would get from a view around this node.
    fn prospects(&self, node: NodeId) -> u64 {
        let mesh = self.neighbours();
        let near = |node: NodeId| mesh[node.index()];
        let side = membership::clique(node, near(node), NodeSet::EMPTY, near);
        let is_reached =
            |node: &NodeId| self.detection.clients[node.index()].reachable == Some(true);
        match self.electorate().authority(side) {
            Authority::Own => self.servable(side.iter().filter(is_reached).collect()),
            Authority::Asks | Authority::None => 0,
        }
    }

    /// What keeps this node from taking over from missing nodes, if it could serve otherwise.
    pub fn holdup(&self, now: Now) -> Option<Holdup> {
        let mut missing = self.others().filter(|node| self.alive(*node).is_none());
        let peer = missing.find(|node| self.gone(now, *node).is_none())?;
        if self.abstains() || (self.view().is_none() && !self.views.has_waited()) {
            None
        } else if self.fences() {
            Some(if self.may_power_off(peer) { Holdup::Fencing } else { Holdup::UnmetPeer })
        } else {
            (!self.holds_lease(now)).then_some(Holdup::Quorum)
        }
    }
}
