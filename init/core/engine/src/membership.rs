//! Views as pure functions: who coordinates, who may decide, which nodes hear each other.
//!
//! The engine keeps the state. Members are (node, incarnation): a view names nodes, and a node
//! installs a view only if the coordinator's echo confirms its present incarnation.
//!
//! Any two sets of nodes that an [`Electorate`] lets decide have a node in common, or both need the
//! arbiter. The guarantee of a single owner rests on that.

use crate::config::{Config, SplitBrain, TieBreaker};
use crate::surface::View;
use crate::types::{NodeId, NodeSet};

/// The report of a node that takes part. An observer has no view.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ParticipantReport {
    pub(crate) node: NodeId,
    pub(crate) view: Option<View>,
    /// It holds a lease. A view that is newer without a lease belongs to a node that rebooted or
    /// was cut off.
    pub(crate) leased: bool,
    /// An observer that may decide without the missing nodes.
    pub(crate) alone: bool,
}

/// The coordinator among the nodes that take part. A node with a lease comes first, then the
/// members of the newest view, then observers that need not wait. The lowest id wins a tie.
pub(crate) fn coordinator(participants: impl Iterator<Item = ParticipantReport>) -> Option<NodeId> {
    let rank = |participant: &ParticipantReport| {
        (
            participant.leased,
            participant.view.map_or(0, |view| view.epoch),
            participant.alone,
            core::cmp::Reverse(participant.node),
        )
    };
    participants.max_by_key(rank).map(|participant| participant.node)
}

/// Whether proposal `a` wins over `b`: the newer one does, or the one by the lower id.
pub(crate) fn outranks(a: &View, b: &View) -> bool {
    (a.epoch, core::cmp::Reverse(a.coordinator)) > (b.epoch, core::cmp::Reverse(b.coordinator))
}

/// Whether a set of nodes may decide for the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuorumAuthority {
    /// It may.
    HasQuorum,
    /// Exactly half of the votes: it may if an arbiter votes for it.
    NeedsArbiter,
    /// It may not.
    NoQuorum,
}

/// All votes, and how they decide.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Electorate<'a> {
    pub(crate) rule: SplitBrain,
    /// Votes by node.
    pub(crate) votes: &'a [u8],
    /// Nodes that operators declared dead. Their votes do not count.
    pub(crate) written_off: NodeSet,
}

impl Electorate<'_> {
    /// Whether `set` may decide.
    pub(crate) fn authority(&self, set: NodeSet) -> QuorumAuthority {
        let SplitBrain::Votes(tie) = self.rule else {
            return QuorumAuthority::HasQuorum;
        };
        match (2 * self.weight(set)).cmp(&self.total()) {
            core::cmp::Ordering::Greater => QuorumAuthority::HasQuorum,
            core::cmp::Ordering::Less => QuorumAuthority::NoQuorum,
            core::cmp::Ordering::Equal => match tie {
                TieBreaker::First if set.contains(NodeId(0)) => QuorumAuthority::HasQuorum,
                TieBreaker::Nobody | TieBreaker::First => QuorumAuthority::NoQuorum,
                TieBreaker::Arbiter { .. } => QuorumAuthority::NeedsArbiter,
            },
        }
    }

    /// The votes of `set`.
    pub(crate) fn weight(&self, set: NodeSet) -> u32 {
        let counted = set.minus(self.written_off).iter();
        counted.filter_map(|node| self.votes.get(node.index())).map(|votes| u32::from(*votes)).sum()
    }

    /// All votes that count.
    pub(crate) fn total(&self) -> u32 {
        let all: u32 = self.votes.iter().map(|votes| u32::from(*votes)).sum();
        all - Electorate { written_off: NodeSet::EMPTY, ..*self }.weight(self.written_off)
    }
}

impl Config {
    /// Whether `members` may decide for the cluster without hearing the other nodes. With exactly
    /// half of the votes and an arbiter, this assumes that the arbiter votes for them.
    pub fn decides(&self, members: NodeSet, written_off: NodeSet) -> bool {
        let cluster = Electorate { rule: self.split_brain, votes: &self.votes, written_off };
        cluster.authority(members) != QuorumAuthority::NoQuorum
    }
}

/// Nodes of `set` that all hear each other, with `me` always among them. While some do not hear
/// each other, one node is left out: first those outside `members`, then the one with the most
/// missing neighbours, then the highest id. `neighbours` returns the nodes that a node hears and
/// that hear it; it is never called for `me`.
pub(crate) fn clique(
    me: NodeId,
    set: NodeSet,
    members: NodeSet,
    neighbours: impl Fn(NodeId) -> NodeSet,
) -> NodeSet {
    let mut set = set.with(me);
    loop {
        let missing = |node: NodeId| {
            let others = set.without(me).without(node);
            others.minus(neighbours(node)).len()
        };
        let worst = set
            .without(me)
            .iter()
            .map(|node| (!members.contains(node), missing(node), node))
            .filter(|(_, gaps, _)| *gaps > 0)
            .max();
        match worst {
            Some((_, _, node)) => set = set.without(node),
            None => return set,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn participant(node: u8, epoch: u64) -> ParticipantReport {
        let node = NodeId(node);
        let view = View {
            epoch,
            members: NodeSet::only(node),
            coordinator: node,
            written_off: NodeSet::EMPTY,
            file: 1,
        };
        ParticipantReport { node, view: (epoch > 0).then_some(view), leased: false, alone: false }
    }

    #[track_caller]
    fn check(participants: &[(u8, u64)], expect: u8) {
        let participants = participants.iter().map(|(node, epoch)| participant(*node, *epoch));
        assert_eq!(coordinator(participants), Some(NodeId(expect)));
    }

    #[test]
    fn coordinator_has_the_newest_view_then_the_lowest_id() {
        check(&[(0, 0), (1, 0)], 0);
        check(&[(0, 0), (1, 3)], 1);
        check(&[(0, 3), (1, 3)], 0);
        check(&[(0, 6), (1, 7)], 1);
        check(&[(1, 7), (0, 6)], 1);
        check(&[(2, 7), (1, 7), (0, 6)], 1);
    }

    fn electorate(rule: SplitBrain, votes: &[u8]) -> Electorate<'_> {
        Electorate { rule, votes, written_off: NodeSet::EMPTY }
    }

    #[test]
    fn coordinator_with_a_lease_or_a_finished_boot_wait_comes_first() {
        let stale = participant(0, 9);
        let holder = ParticipantReport { leased: true, ..participant(1, 1) };
        assert_eq!(coordinator([stale, holder].into_iter()), Some(NodeId(1)));
        let ready = ParticipantReport { alone: true, ..participant(1, 0) };
        assert_eq!(coordinator([participant(0, 0), ready].into_iter()), Some(NodeId(1)));
    }

    #[track_caller]
    fn may(rule: SplitBrain, votes: &[u8], set: u32, expect: QuorumAuthority) {
        let found = electorate(rule, votes).authority(NodeSet(set));
        assert_eq!(found, expect, "{rule:?} {votes:?} {set:b}");
    }

    #[test]
    fn single_node_of_a_pair_needs_the_arbiter() {
        for rule in [SplitBrain::PING, SplitBrain::WITNESS] {
            may(rule, &[1, 1], 0b01, QuorumAuthority::NeedsArbiter);
            may(rule, &[1, 1], 0b11, QuorumAuthority::HasQuorum);
        }
        may(SplitBrain::Accept, &[1, 1], 0b10, QuorumAuthority::HasQuorum);
    }

    #[test]
    fn more_than_half_decides_and_a_tie_goes_where_the_file_says() {
        let first = SplitBrain::Votes(TieBreaker::First);
        may(SplitBrain::QUORUM, &[1, 1, 1], 0b110, QuorumAuthority::HasQuorum);
        may(SplitBrain::QUORUM, &[1, 1, 1], 0b001, QuorumAuthority::NoQuorum);
        may(SplitBrain::QUORUM, &[1, 1, 1, 1], 0b0011, QuorumAuthority::NoQuorum);
        may(first, &[1, 1, 1, 1], 0b0011, QuorumAuthority::HasQuorum);
        may(first, &[1, 1, 1, 1], 0b1100, QuorumAuthority::NoQuorum);
        may(SplitBrain::QUORUM, &[3, 1, 1], 0b001, QuorumAuthority::HasQuorum);
        may(SplitBrain::QUORUM, &[1, 1, 0], 0b101, QuorumAuthority::NoQuorum);
    }

    #[test]
    fn votes_of_written_off_nodes_do_not_count() {
        let mut cluster = electorate(SplitBrain::QUORUM, &[1, 1, 1, 1, 1]);
        assert_eq!(cluster.authority(NodeSet(0b11)), QuorumAuthority::NoQuorum);
        cluster.written_off = NodeSet(0b11100);
        assert_eq!(cluster.authority(NodeSet(0b11)), QuorumAuthority::HasQuorum);
    }

    proptest! {
        #[test]
        fn any_two_quorums_intersect(
            votes in proptest::collection::vec(0u8..5, 1..12), a: u32, b: u32, first: bool,
        ) {
            let rule = if first { SplitBrain::Votes(TieBreaker::First) } else { SplitBrain::QUORUM };
            let all = NodeSet::first(votes.len());
            let (a, b) = (NodeSet(a & all.0), NodeSet(b & all.0));
            let own = |set| electorate(rule, &votes).authority(set) == QuorumAuthority::HasQuorum;
            if own(a) && own(b) {
                prop_assert!(a.0 & b.0 != 0, "{a:?} and {b:?} of {votes:?}");
            }
        }

        #[test]
        fn clique_is_fully_connected(set: u32, members: u32, gaps in proptest::collection::vec((0u8..32, 0u8..32), 0..60)) {
            let (me, set) = (NodeId(3), NodeSet(set));
            let hear = |a: NodeId, b: NodeId| !gaps.iter().any(|(x, y)| {
                (NodeId(*x), NodeId(*y)) == (a, b) || (NodeId(*y), NodeId(*x)) == (a, b)
            });
            let near = |a: NodeId| NodeSet::first(32).iter().filter(|b| hear(a, *b)).collect();
            let found = clique(me, set, NodeSet(members), near);
            prop_assert!(found.contains(me) && found.is_subset(set.with(me)));
            for a in found.without(me).iter() {
                for b in found.without(me).without(a).iter() {
                    prop_assert!(hear(a, b));
                }
            }
        }
    }

    #[test]
    fn clique_drops_the_worst_connected_node_and_prefers_members() {
        // Node 0 calls; nodes 1 and 2 do not hear each other.
        let near = |node: NodeId| NodeSet([0b111, 0b011, 0b101][node.index()]);
        let all = NodeSet(0b111);
        assert_eq!(clique(NodeId(0), all, all, near), NodeSet(0b011));
        assert_eq!(
            clique(NodeId(0), all, NodeSet(0b101), near),
            NodeSet(0b101),
            "a newcomer does not displace a member"
        );
    }
}
