//! The view of this node, and its votes on the way there.
//!
//! Owns epochs. The newest known epoch only grows, and the node never agrees to a view as old as
//! one that it agreed to before. [`super::eligibility`] decides who may be in a view, and
//! [`super::agree`] who proposes one.

use crate::config::Config;
use crate::limits;
use crate::rng::Rng;
use crate::surface::{MemberState, View};
use crate::types::{NodeId, NodeSet, Now};
use crate::unhashed::Unhashed;

/// This node's role, view and votes.
#[derive(Clone, Debug, Hash)]
pub(super) struct Views {
    pub(super) role: MemberState,
    /// The view installed here, and since when.
    pub(super) view: Option<View>,
    pub(super) view_since: Now,
    /// The proposal agreed to, or made here, and since when.
    pub(super) ballot: Option<View>,
    pub(super) ballot_since: Now,
    /// The newest epoch agreed to or installed here. Later ones must be newer.
    pub(super) agreed: u64,
    /// The newest epoch of views and tenures known.
    pub(super) epoch: u64,
    /// [`Config::terms`], for every heartbeat.
    pub(super) terms: u32,
    pub(super) lonely: Lonely,
    /// Since when other nodes that are heard have a view without this one.
    pub(super) left_out: Option<Now>,
    /// Since when members do not all hear each other.
    pub(super) torn_since: Option<Now>,
    /// Since when this node leaves by an operator's order.
    pub(super) leaving_since: Now,
    /// When each node last became a member of this node's view.
    pub(super) joined_at: [Now; limits::NODES],
    pub(super) backoff: [Backoff; limits::NODES],
    rng: Rng,
    /// Nodes that an operator declared dead on this node, and that no node has heard since.
    pub(super) declared_dead: NodeSet,
    /// Nodes whose votes do not count: those written off by the newest view installed here, except
    /// those that came back by a view voted for since. Outlives the view.
    pub(super) written_off: NodeSet,
    /// The newest view voted for by which some of them come back. Kept until it is installed, or
    /// until its author shows that it never was.
    pub(super) pledged: Option<View>,
    /// Missing votes were already logged.
    pub(super) short: Unhashed<bool>,
}

/// The wait for the other nodes after boot.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Lonely {
    pub(super) until: Option<Now>,
    pub(super) over: bool,
}

/// A node that did not answer a proposal, or that other members did not hear.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Backoff {
    pub(super) until: Now,
    step: u32,
    /// When it last failed to answer or to be heard.
    at: Now,
}

impl Views {
    pub(super) fn new(config: &Config, seed: u64, now: Now) -> Views {
        Views {
            role: MemberState::Observer,
            view: None,
            view_since: now,
            ballot: None,
            ballot_since: now,
            agreed: 0,
            epoch: 0,
            terms: config.terms(),
            lonely: Lonely::default(),
            left_out: None,
            torn_since: None,
            leaving_since: now,
            joined_at: [Now::ZERO; limits::NODES],
            backoff: [Backoff::default(); limits::NODES],
            rng: Rng::new(seed),
            declared_dead: NodeSet::EMPTY,
            written_off: NodeSet::EMPTY,
            pledged: None,
            short: Unhashed::default(),
        }
    }

    /// Records an epoch that others know.
    pub(super) fn see(&mut self, epoch: u64) {
        self.epoch = self.epoch.max(epoch);
    }

    /// Agrees to a proposal of another node.
    pub(super) fn vote(&mut self, now: Now, ballot: View) {
        self.pledge(ballot);
        self.agreed = ballot.epoch;
        self.see(ballot.epoch);
        (self.ballot, self.ballot_since) = (Some(ballot), now);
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
        (self.view, self.view_since) = (Some(view), now);
        (self.written_off, self.pledged) = (view.written_off, None);
        (self.ballot, self.torn_since) = (None, None);
        *self.short = false;
        self.agreed = self.agreed.max(view.epoch);
        self.see(view.epoch);
        if self.role != MemberState::Leaving {
            self.role = MemberState::Member;
        }
    }

    /// Leaves the view.
    pub(super) fn give_up(&mut self, role: MemberState) {
        self.role = role;
        (self.view, self.ballot) = (None, None);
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

    /// A node is in the view again. Its back-off is reset if its last fault was long ago.
    pub(super) fn welcome(&mut self, now: Now, node: NodeId, deadtime: Now) {
        let backoff = &mut self.backoff[node.index()];
        backoff.until = Now::ZERO;
        if now >= backoff.at + limits::BACKOFF * deadtime {
            *backoff = Backoff::default();
        }
    }
}
