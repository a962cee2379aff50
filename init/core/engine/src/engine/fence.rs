//! Power fencing: silent nodes are switched off before anything is taken over from them.
//!
//! With this policy silence proves nothing. A holder keeps its groups, whoever it hears, and a
//! taker begins only when the holder was switched off for certain ([`ReleaseProof::Fenced`]). Two
//! nodes that no longer hear each other must not switch each other off. So they wait for different
//! times.
//!
//! A fenced node boots again, and must not fence its peer in return while the partition lasts. So a
//! node fences only a peer that it has *met* (shared a view with) since its boot. For any other
//! peer, it only queries the power state.

use super::Engine;
use super::outbox::QueuedEffect;
use crate::config::SplitBrain;
use crate::limits;

use crate::schedule::Timer;
use crate::surface::{Event, ReleaseProof};
use crate::types::{GroupId, NodeId, Now};

impl Engine {
    /// Whether only a power-off proves that a silent node holds nothing.
    pub(super) fn uses_fencing(&self) -> bool {
        self.config.split_brain == SplitBrain::Fence
    }

    /// Requests the power-off of nodes that are silent and may still hold something.
    pub(super) fn fence_silent_nodes(&mut self, now: Now) {
        if !self.uses_fencing()
            || self.view().is_none()
            || self.outsiders().is_empty()
            || self.abstains()
        {
            return;
        }
        for node in self.outsiders().iter() {
            // A new incarnation holds no group, but may have borrowed a right before it fell
            // silent.
            let is_harmless =
                |gone| gone != ReleaseProof::Restarted || !self.waits_for_right_of(node);
            if self.live_incarnation(node).is_some()
                || self.proof_gone(now, node).is_some_and(is_harmless)
            {
                continue;
            }
            let powers_off = self.may_power_off(node);
            let wait = self.fence_wait(now, node);
            let absent = &mut self.grants.absent[node.index()];
            // The wait is chosen once. A change that both nodes see could make both due at once.
            let at = if powers_off {
                absent.lets_peer_first |= absent.fence_at.is_none() && wait > limits::FENCE_GRACE;
                *absent.fence_at.get_or_insert(now + wait)
            } else {
                absent.query_at
            };
            if now < at {
                self.schedule.set(Timer::Run, at);
            } else if powers_off {
                absent.fence_at = Some(now + limits::FENCE_AGAIN);
                self.outbox.push(QueuedEffect::Fence(node));
                self.outbox.log(Event::Fencing { peer: node });
            } else {
                absent.query_at = now + limits::POWER_AGAIN;
                self.outbox.push(QueuedEffect::QueryPower(node));
            }
        }
    }

    /// Whether this node may fence `peer`: the two have shared a view since this node booted, or
    /// `peer` cannot be serving because this node holds a group or has all current data.
    pub(super) fn may_power_off(&self, peer: NodeId) -> bool {
        // False if there is no exclusive group.
        let has_all_data =
            self.exclusive_groups().map(|id| self.has_only_current_replica(id)).min() == Some(true);
        !self.views.joined_at(peer).is_zero() || self.holds_any() || has_all_data
    }

    /// How long to wait before fencing. The active node comes first, unless it has lost its clients
    /// or its peer has the only current replica. The two nodes get different times even if a cut
    /// has hidden the peer's last start or stop, except a stop of a group that may run nowhere.
    fn fence_wait(&self, now: Now, peer: NodeId) -> Now {
        let me = self.config.me;
        let last = self.incarnation(peer).map(|incarnation| &incarnation.reported);
        let ours = |id: GroupId| self.groups[id.index()].claim.may_act();
        let theirs = |id: GroupId| last.is_some_and(|reported| reported.claim(id).may_act());
        let groups = || self.exclusive_groups();
        let is_fit = self.holds_any()
            && !self.is_cut_off(me)
            && self.incarnation(peer).is_none_or(|peer| now >= peer.may_fence_until)
            && !groups().any(|id| theirs(id) && !self.may_have_current_replica(me, id));
        let is_down = |id: GroupId| {
            last.and_then(|reported| reported.groups[id.index()]?.assigned)
                .is_some_and(|line| line.nodes.is_empty())
                && !theirs(id)
        };
        if is_fit && (me < peer || groups().all(|id| ours(id) || is_down(id))) {
            return limits::FENCE_GRACE;
        }
        // The number of `FENCE_WAIT`s: the node that is less able to serve waits longer, and the
        // node ids break a tie.
        let waits = if self.is_cut_off(me) && !self.holds_any() {
            4 + u32::from(me < peer)
        } else if groups().any(theirs)
            && (me > peer || groups().all(|id| theirs(id) || is_down(id)))
        {
            1
        } else {
            2 + u32::from(me < peer)
        };
        limits::FENCE_WAIT * waits
    }

    /// Notes that a peer joins the view again. If it was the first to fence, its request may still
    /// be under way. So it stays the first for a while, even if its groups move here.
    pub(super) fn note_return_from_partition(&mut self, now: Now, peer: NodeId) {
        let absent = &self.grants.absent[peer.index()];
        if absent.lets_peer_first
            && absent.gone.is_none()
            && let Some(incarnation) = &mut self.detection.peers[peer.index()].incarnation
        {
            incarnation.may_fence_until = now + limits::FENCE_WAIT;
        }
    }

    /// Takes the answer to a query: whether a node is off for certain.
    pub fn handle_power(&mut self, now: Now, node: NodeId, off: bool) {
        self.begin_input(now);
        // If the node has appeared since the query, it is powered on and the result is stale.
        if self.views.joined_at(node).is_zero() && self.live_incarnation(node).is_none() {
            let is_logged =
                core::mem::replace(&mut *self.grants.absent[node.index()].is_logged, true);
            if off || !is_logged {
                self.outbox.log(Event::Unmet { peer: node, off });
            }
            if off {
                self.note_powered_off(now, node);
            }
        }
        self.finish_input(now);
    }

    fn note_powered_off(&mut self, now: Now, node: NodeId) {
        self.grants.prove_gone(now, node, ReleaseProof::Fenced);
        self.end_lending(node);
        self.note_change();
    }

    /// Takes the result of a request to switch a node off: whether it is off for certain.
    ///
    /// It also counts if the node came back while the request was under way, since it was hit all
    /// the same. A second request could hit its next boot, and so on for ever. Its next heartbeat
    /// ends the proof.
    pub fn handle_fenced(&mut self, now: Now, node: NodeId, off: bool) {
        self.begin_input(now);
        if off || self.live_incarnation(node).is_none() {
            self.outbox.log(Event::Fenced { peer: node, off });
        }
        if off {
            self.note_powered_off(now, node);
        }
        self.finish_input(now);
    }
}
