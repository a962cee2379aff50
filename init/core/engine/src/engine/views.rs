//! The view of this node, and its votes on the way there.
//!
//! Owns epochs. The newest known epoch only grows, and the node never agrees to a view as old as
//! one that it agreed to before. [`super::eligibility`] decides who may be in a view, and
//! [`super::agree`] who proposes one. The fields are private: each transition has one method.

use crate::limits;
use crate::rng::Rng;
use crate::surface::{MemberState, View};
use crate::types::{NodeId, NodeSet, Now};
use crate::unhashed::Unhashed;

/// This node's role, view and votes.
#[derive(Clone, Debug, Hash)]
pub(super) struct MembershipState {
    role: MemberState,
    /// The view installed here, and since when.
    view: Option<View>,
    view_since: Now,
    /// The proposal agreed to, or made here, and since when.
    ballot: Option<View>,
    ballot_since: Now,
    /// The newest epoch agreed to or installed here. Later ones must be newer.
    agreed: u64,
    /// The newest epoch of views and tenures known.
    epoch: u64,
    boot_wait: BootWait,
    /// Since when other nodes that are heard have a view without this one.
    left_out: Option<Now>,
    /// Since when members do not all hear each other.
    mesh_gap_since: Option<Now>,
    /// Since when this node leaves by an operator's command.
    leaving_since: Now,
    /// When each node last became a member of this node's view.
    joined_at: [Now; limits::NODES],
    backoff: [Backoff; limits::NODES],
    rng: Rng,
    /// Nodes that an operator declared dead on this node, and that no node has heard since.
    declared_dead: NodeSet,
    /// Nodes whose votes do not count: those written off by the newest view installed here, except
    /// those that came back by a view voted for since. Outlives the view.
    written_off: NodeSet,
    /// The newest view voted for by which some of them come back. Kept until it is installed, or
    /// until its author shows that it never was.
    pledged: Option<View>,
    /// The members of a view that this node would propose, if the arbiter voted for them.
    half: NodeSet,
    /// Missing votes were already logged.
    lacks_quorum: Unhashed<bool>,
}

/// The wait for the other nodes after boot.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct BootWait {
    until: Option<Now>,
    over: bool,
}

/// A node that did not answer a proposal, or that other members did not hear.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct Backoff {
    until: Now,
    step: u32,
    /// When it last failed to answer or to be heard.
    at: Now,
}

impl MembershipState {
    pub(super) fn new(seed: u64, now: Now) -> MembershipState {
        MembershipState {
            role: MemberState::Observer,
            view: None,
            view_since: now,
            ballot: None,
            ballot_since: now,
            agreed: 0,
            epoch: 0,
            boot_wait: BootWait::default(),
            left_out: None,
            mesh_gap_since: None,
            leaving_since: now,
            joined_at: [Now::ZERO; limits::NODES],
            backoff: [Backoff::default(); limits::NODES],
            rng: Rng::new(seed),
            declared_dead: NodeSet::EMPTY,
            written_off: NodeSet::EMPTY,
            pledged: None,
            half: NodeSet::EMPTY,
            lacks_quorum: Unhashed::default(),
        }
    }

    pub(super) fn role(&self) -> MemberState {
        self.role
    }

    pub(super) fn view(&self) -> Option<View> {
        self.view
    }

    pub(super) fn view_since(&self) -> Now {
        self.view_since
    }

    pub(super) fn ballot(&self) -> Option<View> {
        self.ballot
    }

    pub(super) fn ballot_since(&self) -> Now {
        self.ballot_since
    }

    pub(super) fn agreed_epoch(&self) -> u64 {
        self.agreed
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch
    }

    /// When the wait for the other nodes ends, if it has begun.
    pub(super) fn waits_until(&self) -> Option<Now> {
        self.boot_wait.until
    }

    /// Whether the wait for the other nodes is over.
    pub(super) fn has_waited(&self) -> bool {
        self.boot_wait.over
    }

    pub(super) fn leaving_since(&self) -> Now {
        self.leaving_since
    }

    pub(super) fn joined_at(&self, node: NodeId) -> Now {
        self.joined_at[node.index()]
    }

    /// Until when a node is excluded from proposals.
    pub(super) fn backoff_until(&self, node: NodeId) -> Now {
        self.backoff[node.index()].until
    }

    pub(super) fn declared_dead(&self) -> NodeSet {
        self.declared_dead
    }

    pub(super) fn pledged(&self) -> Option<View> {
        self.pledged
    }

    /// Begins the wait for the other nodes after boot.
    pub(super) fn begin_wait(&mut self, until: Now) {
        self.boot_wait.until = Some(until);
    }

    /// Discards the wait so far. It begins again when the links are ready.
    pub(super) fn restart_wait(&mut self) {
        self.boot_wait.until = None;
    }

    /// Records whether the wait is over. A link that has just come up prolongs it.
    pub(super) fn note_wait(&mut self, over: bool) {
        self.boot_wait.over = over;
    }

    /// Takes an epoch that is newer than all known ones.
    pub(super) fn next_epoch(&mut self) -> u64 {
        self.epoch += 1;
        self.epoch
    }

    /// Proposes a view, whose epoch is newer than all known ones.
    pub(super) fn propose(&mut self, now: Now, ballot: View) {
        self.observe_epoch(ballot.epoch);
        self.ballot = Some(ballot);
        self.ballot_since = now;
    }

    /// Withdraws this node's proposal or vote. A pledge stays.
    pub(super) fn drop_ballot(&mut self) {
        self.ballot = None;
    }

    /// Ends the pledge, because its view was never installed.
    pub(super) fn drop_pledge(&mut self) {
        self.pledged = None;
    }

    /// Records whether the other nodes have a view without this one, and returns since when.
    pub(super) fn note_left_out(&mut self, now: Now, left_out: bool) -> Option<Now> {
        self.left_out = left_out.then(|| self.left_out.unwrap_or(now));
        self.left_out
    }

    /// Gives up a view that the other nodes have replaced.
    pub(super) fn void_view(&mut self) {
        self.left_out = None;
        self.leave_view(MemberState::Observer);
        // This node already waited for the others after its boot.
        self.boot_wait.over = true;
    }

    /// Records whether some members cannot reach each other, and returns since when.
    pub(super) fn note_mesh_gap(&mut self, now: Now, has_gap: bool) -> Option<Now> {
        self.mesh_gap_since = has_gap.then(|| self.mesh_gap_since.unwrap_or(now));
        self.mesh_gap_since
    }

    pub(super) fn arbiter_half(&self) -> NodeSet {
        self.half
    }

    /// Records the members of a view that needs the arbiter, or that there is no such view.
    pub(super) fn set_arbiter_half(&mut self, members: NodeSet) {
        self.half = members;
    }

    /// Records whether votes are missing. True if that has changed.
    pub(super) fn note_missing_quorum(&mut self, lacks_quorum: bool) -> bool {
        core::mem::replace(&mut *self.lacks_quorum, lacks_quorum) != lacks_quorum
    }

    /// Records that a node has become a member of this node's view.
    pub(super) fn note_joined(&mut self, now: Now, node: NodeId) {
        self.joined_at[node.index()] = now;
    }

    /// Records the nodes that an operator declared dead, in place of earlier ones.
    pub(super) fn declare_dead(&mut self, nodes: NodeSet) {
        self.declared_dead = nodes;
    }

    /// Records that these nodes are alive, whatever an operator declared.
    pub(super) fn note_alive(&mut self, nodes: NodeSet) {
        self.declared_dead = self.declared_dead.minus(nodes);
    }

    /// Begins a graceful shutdown, unless the node has left already.
    pub(super) fn begin_leaving(&mut self, now: Now) {
        if self.role != MemberState::Left {
            self.role = MemberState::Leaving;
            self.leaving_since = now;
            self.ballot = None;
        }
    }

    /// Starts over as after a boot, because the duplicate of this node is gone.
    pub(super) fn become_observer_again(&mut self) {
        self.role = MemberState::Observer;
        self.boot_wait = BootWait::default();
    }

    /// Records an epoch that others know.
    pub(super) fn observe_epoch(&mut self, epoch: u64) {
        self.epoch = self.epoch.max(epoch);
    }

    /// Agrees to a proposal of another node.
    pub(super) fn vote(&mut self, now: Now, ballot: View) {
        self.pledge(ballot);
        self.agreed = ballot.epoch;
        self.observe_epoch(ballot.epoch);
        self.ballot = Some(ballot);
        self.ballot_since = now;
    }

    /// Counts the votes of nodes that come back by a view from this vote on, because other nodes
    /// may already install the view.
    fn pledge(&mut self, ballot: View) {
        if let Some(before) = self.pledged
            && before.coordinator != ballot.coordinator
        {
            // Two authors: whichever view is installed, this node voted for it.
            self.written_off = self.written_off.both(before.written_off);
        }
        self.pledged = Some(ballot);
    }

    /// Nodes whose votes do not count at present.
    pub(super) fn not_counted(&self) -> NodeSet {
        let pledged = self.pledged.map(|view| view.written_off);
        pledged.map_or(self.written_off, |off| self.written_off.both(off))
    }

    pub(super) fn install(&mut self, now: Now, view: View) {
        self.view = Some(view);
        self.view_since = now;
        self.written_off = view.written_off;
        self.pledged = None;
        self.ballot = None;
        self.mesh_gap_since = None;
        *self.lacks_quorum = false;
        self.agreed = self.agreed.max(view.epoch);
        self.observe_epoch(view.epoch);
        if self.role != MemberState::Leaving {
            self.role = MemberState::Member;
        }
    }

    /// Leaves the view.
    pub(super) fn leave_view(&mut self, role: MemberState) {
        self.role = role;
        self.view = None;
        self.ballot = None;
    }

    /// Excludes a node from proposals for a while, longer each time.
    pub(super) fn back_off(&mut self, now: Now, node: NodeId, deadtime: Now) {
        let backoff = &mut self.backoff[node.index()];
        *backoff = Backoff {
            until: now + self.rng.jitter(deadtime * (1 << backoff.step)),
            step: (backoff.step + 1).min(limits::BACKOFF.ilog2()),
            at: now,
        };
    }

    /// Ends a new member's back-off, and resets its length if the last fault was long ago.
    pub(super) fn end_backoff(&mut self, now: Now, node: NodeId, deadtime: Now) {
        let backoff = &mut self.backoff[node.index()];
        backoff.until = Now::ZERO;
        if now >= backoff.at + limits::BACKOFF * deadtime {
            *backoff = Backoff::default();
        }
    }
}
