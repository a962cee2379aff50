//! The proof, without a time limit, that the partner's replica is not ahead of the one here.
//!
//! A right to promote expires, and a holder has none after its release. So each node also reports
//! that it is *level*: its replica has not run degraded since it was last in sync, and will not until
//! the node's lease was renewed after it has withdrawn this report. Whoever renews that lease has
//! seen the withdrawal. So the replica here is current if it was in sync, the partner's last report
//! was "level", and nobody else can have renewed the partner's lease since a withdrawal:
//!
//! - the partner is a member, and so would need a vote for a view without this node; or
//! - nodes are fenced: the partner would have powered this node off first; or
//! - a majority has a view without the partner, and its last report to each of them was "level"; or
//! - the witness votes for this node, and has not voted for the partner since this node last held
//!   the group, or had a right to promote.
//!
//! The majority is one of all nodes. A node that an operator has declared dead may have been the
//! only one to see the withdrawal.
//!
//! A node that has served since the partner's last report need not have received "level" itself.
//! Older releases never report it, so only the witness proves anything about them.

use super::{Engine, HOPEFUL, LEVEL, RELAYS_LEVEL, RIGHT, USABLE};
use crate::codec::Acceptance;
use crate::membership::Authority;
use crate::surface::{CopyState, CopyStatus, Phase};
use crate::types::{BootId, GroupId, NodeId, NodeSet, Now};
use crate::witness::{Answer, Word};

/// The history of the replica here, in this incarnation.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Level {
    /// It was in sync, and has been intact since.
    was_synced: bool,
    /// It may have run degraded since.
    pub(super) may_be_ahead: bool,
    /// The group ran here while the partner was dead, and the partner has not been heard since. So
    /// this node has renewed no lease under which the partner could have gone ahead.
    served_apart: bool,
    /// Since when the replica has been requesting permission to run degraded.
    asked_at: Option<Now>,
    /// The partner's present incarnation may have heard, as a member, that this node is level.
    pub(super) is_promised: bool,
    /// The partner's incarnation that has made the same promise to this node.
    pub(super) promised_by: Option<BootId>,
    /// The witness's incarnation and its stamp of the partner's newest vote, from when the replica
    /// here was known to be current. `None` once either has changed.
    witnessed: Option<(u64, u64)>,
    /// Until this time, the witness's vote for this node prevents a vote for the partner.
    voted_until: Now,
}

impl Level {
    /// Updates the history with a new status of the local replica.
    pub(super) fn hear_copy(&mut self, now: Now, copy: CopyStatus) {
        self.asked_at = copy.asks.then(|| self.asked_at.unwrap_or(now));
        match copy.state {
            CopyState::Synced if !copy.asks => (self.was_synced, self.may_be_ahead) = (true, false),
            CopyState::Unusable => self.was_synced = false,
            CopyState::Alone => self.may_be_ahead = true,
            CopyState::Synced | CopyState::Unsure => {}
        }
    }

    /// Takes an answer of the witness. A vote in it would last until `lease_end`.
    pub(super) fn hear_witness(&mut self, answer: &Answer, is_current: bool, lease_end: Now) {
        let shown = answer.last_rival.map(|stamp| (answer.challenge.life, stamp));
        self.witnessed = shown.filter(|_| is_current || shown == self.witnessed);
        if answer.word == Word::Granted {
            self.voted_until = lease_end;
        }
    }

    pub(super) fn is_level(&self) -> bool {
        self.was_synced && !self.may_be_ahead && self.asked_at.is_none()
    }
}

impl Engine {
    /// Whether a node's last report on its replica has one of these bits, even if the node is dead.
    fn has_reported(&self, node: NodeId, id: GroupId, bits: i16) -> bool {
        let last = self.incarnation(node).map(|incarnation| &incarnation.reported);
        let last = last.filter(|reported| reported.acceptance == Acceptance::Confirmed);
        last.and_then(|reported| reported.groups[id.index()]?.fit)
            .is_some_and(|said| said & bits != 0)
    }

    /// Whether a node's last report was "level", and this node may rely on that.
    fn has_promised_level(&self, node: NodeId, id: GroupId) -> bool {
        self.has_reported(node, id, LEVEL) && self.shares_quorum_with(node)
    }

    /// Whether a node's lease ends when this node gets one without it. After `takeover-anyway` a node
    /// renews its lease with fewer votes, which only the members of its view know.
    pub(super) fn shares_quorum_with(&self, node: NodeId) -> bool {
        let view = self.incarnation(node).and_then(|incarnation| incarnation.reported.view);
        self.fences()
            || view.is_none_or(|view| {
                view.written_off.is_empty() || view.members.contains(self.config.me)
            })
    }

    /// The two nodes with a replica, each with its bit of [`RELAYS_LEVEL`].
    fn replicas(&self, id: GroupId) -> impl Iterator<Item = (NodeId, i16)> + '_ {
        let nodes = self.config.node_ids();
        nodes.filter(move |node| self.config.groups[id.index()].may_run(*node)).zip(RELAYS_LEVEL)
    }

    /// The [`RELAYS_LEVEL`] bits for this node's heartbeat: one for each other node with a replica
    /// whose last report was "level".
    pub(super) fn relayed(&self, id: GroupId) -> i16 {
        self.replicas(id)
            .filter(|(node, _)| self.has_promised_level(*node, id))
            .map(|(_, bit)| bit)
            .sum()
    }

    /// Records whether the group runs here without the partner.
    pub(super) fn watch_level(&mut self, now: Now, id: GroupId) {
        let is_apart =
            !self.fences() && self.partner(id).is_some_and(|partner| self.alive(partner).is_none());
        let serves = self.groups[id.index()].phase == Phase::Running && self.holds_lease(now);
        let level = &mut self.groups[id.index()].copies.level;
        level.served_apart = is_apart && (serves || level.served_apart);
    }

    /// Whether the local replica meets all conditions of this module's proof, except perhaps the
    /// one that the arbiter must confirm.
    pub(super) fn is_hopeful(&self, id: GroupId) -> bool {
        let copies = &self.groups[id.index()].copies;
        copies.level.was_synced
            && !copies.doubted
            && self.partner(id).is_some_and(|partner| {
                (self.has_promised_level(partner, id) || self.has_served_apart(id, partner))
                    && (!self.awaits_vote()
                        || copies.level.witnessed.is_some()
                        || self.is_heard(partner))
            })
    }

    fn has_served_apart(&self, id: GroupId, partner: NodeId) -> bool {
        self.groups[id.index()].copies.level.served_apart && self.alive(partner).is_none()
    }

    /// Whether the partner's replica is proven not to be ahead of the local replica. The module's
    /// documentation has the conditions.
    pub(super) fn is_unrivalled(&self, id: GroupId) -> bool {
        let partner = self.replicas(id).find(|(node, _)| *node != self.config.me);
        let Some((partner, bit)) = partner.filter(|_| self.is_hopeful(id)) else { return false };
        let relays = |node: NodeId| {
            self.same_file(node)
                && self.has_reported(node, id, bit)
                && self.reported(node).is_some_and(|reported| reported.view == self.view())
        };
        if self.fences() {
            // The partner waits for the acknowledgement of members only.
            self.groups[id.index()].copies.level.promised_by == self.boot_of(partner)
        } else if self.is_heard(partner) {
            true
        } else if self.awaits_vote() {
            self.schedule.now < self.groups[id.index()].copies.level.voted_until
        } else {
            self.counts_votes()
                && self.electorate_without(NodeSet::EMPTY).authority(self.members())
                    == Authority::Own
                && self.fellows().iter().all(relays)
        }
    }

    /// Whether the withdrawal of this node's "level" report has been acknowledged. Only then may
    /// the local replica run degraded.
    pub(super) fn is_withdrawal_seen(&self, id: GroupId) -> bool {
        let level = &self.groups[id.index()].copies.level;
        let Some(asked) = level.asked_at else { return false };
        match self.fences() {
            true => {
                !level.is_promised
                    || self.partner(id).and_then(|partner| self.incarnation(partner)?.renewed)
                        > Some(asked)
            }
            false => self.lease.is_renewed_since(asked, self.config.timing.lease),
        }
    }

    /// Whether a node's replica is current, or an arbiter could still prove that. Always true for a
    /// group without data.
    pub(in crate::engine) fn may_have_current_copy(&self, node: NodeId, id: GroupId) -> bool {
        if self.data(id).is_none() {
            return true;
        }
        let has = |node: NodeId, bits: i16| match node == self.config.me {
            true => self.copy_word(id) & bits != 0,
            false => self.has_reported(node, id, bits),
        };
        has(node, USABLE | RIGHT)
            || (has(node, HOPEFUL)
                && self
                    .replicas(id)
                    .all(|(other, _)| other == node || node == self.config.me || has(other, LEVEL)))
    }
}
