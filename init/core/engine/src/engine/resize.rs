//! Adds or removes the last node while the cluster runs.
//!
//! In between, the nodes run a *transitional* file: the larger cluster's, with the smaller one's
//! policy in [`Config::split_brain_without_last`]. They count votes in one of two ways:
//!
//! - *small*, exactly like nodes with the smaller file, so that they can be rebooted in turn;
//! - *full*, like the larger file, but without admitting the last node. Each such quorum is a small
//!   one too.
//!
//! A small quorum and one with the last node can be disjoint, so they must never exist at the same
//! time. Small counting begins only by a command when the last node is gone, and spreads by
//! heartbeats. It ends on every node before that node is ready for the larger file, and the switch
//! needs all of them.

use super::Engine;
use crate::config::{Config, SplitBrain};
use crate::surface::Refusal;
use crate::types::{NodeId, NodeSet, Now};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum VoteCounting {
    Full,
    Small,
    /// Full, and heartbeats do not change that: other nodes may run the larger file already.
    Pledged,
}

#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct ClusterSize {
    count: VoteCounting,
    /// [`Config::terms`] of the file, and of the smaller cluster.
    full: u32,
    small: Option<u32>,
}

impl ClusterSize {
    pub(super) fn new(config: &Config) -> ClusterSize {
        let nodes = config.nodes.len();
        ClusterSize {
            count: VoteCounting::Full,
            full: config.terms(nodes, config.split_brain),
            small: config.split_brain_without_last.map(|rule| config.terms(nodes - 1, rule)),
        }
    }

    /// The [`Config::terms`] hash that this node sends in its heartbeats: the smaller cluster's
    /// while it counts small.
    pub(super) fn terms(self) -> u32 {
        self.small.filter(|_| self.count == VoteCounting::Small).unwrap_or(self.full)
    }

    /// Whether this node can share a view with a peer that sends this [`Config::terms`] hash.
    pub(super) fn accepts(self, terms: u32) -> bool {
        terms == self.full || Some(terms) == self.small
    }
}

impl Engine {
    /// The number of nodes whose votes count.
    pub(super) fn node_count(&self) -> usize {
        self.config.nodes.len() - usize::from(self.size.count == VoteCounting::Small)
    }

    /// The nodes whose votes count.
    pub(super) fn counted_nodes(&self) -> NodeSet {
        NodeSet::first(self.node_count())
    }

    /// The split-brain policy in force: the smaller cluster's while this node counts small.
    pub(super) fn split_brain_policy(&self) -> SplitBrain {
        self.config
            .split_brain_without_last
            .filter(|_| self.size.count == VoteCounting::Small)
            .unwrap_or(self.config.split_brain)
    }

    /// The node that is being added or removed.
    fn node_in_transit(&self) -> Option<NodeId> {
        self.config
            .split_brain_without_last
            .map(|_| NodeId::from_index(self.config.nodes.len() - 1))
    }

    /// Whether `node` is being added or removed and takes no part at present: this node counts
    /// small, or no known view contains `node`. Such a node sends no heartbeats, and any from it
    /// are ignored.
    pub(super) fn is_kept_out(&self, node: NodeId) -> bool {
        self.node_in_transit() == Some(node) && {
            let theirs = self
                .other_nodes()
                .filter(|other| *other != node)
                .filter_map(|other| self.peer_report(other)?.view);
            self.size.count == VoteCounting::Small
                || !theirs.chain(self.view()).any(|view| view.members.contains(node))
        }
    }

    /// Whether the view contains every node except the one that is being added or removed. Leaving
    /// a transitional file needs all of them. Always true with any other file.
    pub(super) fn has_all_remaining_nodes(&self) -> bool {
        self.node_in_transit()
            .is_none_or(|last| NodeSet::first(last.index()).is_subset(self.members()))
    }

    /// Switches to small counting if a peer's `terms` show that it counts small, unless the last
    /// node is this node or a member.
    pub(super) fn follow_peer_counting(&mut self, terms: u32) {
        if self.size.count == VoteCounting::Full
            && self.size.small == Some(terms)
            && self
                .node_in_transit()
                .is_some_and(|last| last != self.config.me && !self.is_member(last))
        {
            self.size.count = VoteCounting::Small;
            self.note_change();
        }
    }

    /// Switches to full counting, and keeps heartbeats from undoing that. Called when this node
    /// prepares for a file that admits the last node.
    pub(super) fn pledge_full_count(&mut self) {
        if self.node_in_transit().is_some()
            && core::mem::replace(&mut self.size.count, VoteCounting::Pledged)
                == VoteCounting::Small
        {
            self.note_change();
        }
    }

    /// Switches to small counting on the operator's command. Refused until the last node is gone
    /// and its leases have expired, and while a change of file is under way. The operator must have
    /// checked that all other nodes have stored the transitional file.
    pub(super) fn shrink(&mut self, now: Now) -> Result<(), Refusal> {
        let last = self.node_in_transit().ok_or(Refusal::NotNow)?;
        let is_clear = |node| {
            self.same_file(node)
                && self.peer_report(node).is_some_and(|report| {
                    report.view == self.view() && !report.outstanding_guarded.contains(last)
                })
        };
        let is_gone = self.members() == NodeSet::first(last.index())
            && self.live_incarnation(last).is_none()
            && self.grants.outstanding(now, NodeSet::only(last), self.grants.longest).is_empty()
            && self.other_members().iter().all(is_clear);
        if self.size.count != VoteCounting::Small && (!is_gone || self.is_file_switch_due()) {
            return Err(Refusal::NotNow);
        }
        self.size.count = VoteCounting::Small;
        Ok(())
    }
}
