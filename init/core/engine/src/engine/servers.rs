//! A node that reaches no server of a group's balancer or route gives way to a node that does.
//!
//! Owns that decision. Nodes compare how many of the group's balancers and routes they cannot
//! serve. Each reports the worst number that its health checks allow, and judges itself by the best
//! one, so servers that fail for all nodes move nothing. Placement moves a group away from a node
//! that gives way; a clone stays, and its routes are withdrawn.
//!
//! Heartbeats carry the number and the decision in
//! [`GroupEntry::fit`](crate::codec::GroupEntry::fit), where older releases ignore them. A group
//! that promotes uses the line of its clone. One with mirrored data has no room there, and takes no
//! part.

use core::cmp::Reverse;

use super::Engine;
use crate::codec::SenderState;
use crate::limits;
use crate::schedule::Timer;
use crate::surface::{Event, GroupPhase, UnservedCounts};
use crate::types::{GroupId, NodeId, NodeSet, Now};

/// This node's state for one group.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct ServerComparison {
    /// `None` if the group has no balancer and no route.
    own: Option<UnservedCounts>,
    /// The lowest number of the other nodes, and how many have it.
    best: Option<(u16, Reverse<u8>)>,
    /// When that number last fell, or one more node reached it.
    improved_at: Now,
    /// Since when it is certainly worse than another node.
    worse_since: Option<Now>,
    /// When it gives way, unless the other nodes are no better by then.
    due_at: Option<Now>,
    gives_way: bool,
    /// It gives way until then even if it is as good as the others.
    held_until: Now,
    /// How often in a row it gave way again soon after its return.
    repeats: u8,
}

impl ServerComparison {
    /// Encodes this node's report for heartbeats: bit 0 is `gives_way`, and the higher bits count
    /// the balancers and routes that it possibly cannot serve. `None` if the group has none.
    fn encode_report(&self) -> Option<i16> {
        let count = self.own?.possibly.min(i16::MAX.cast_unsigned() / 2).cast_signed();
        Some(count << 1 | i16::from(self.gives_way))
    }

    /// Updates whether this node gives way. `counts` are those of unserved balancers and routes on
    /// the other nodes that do not give way.
    fn compare(&mut self, now: Now, counts: impl Iterator<Item = u16>) {
        let best = counts.fold(None, |best, count| match best {
            Some((lowest, Reverse(nodes))) if lowest == count => Some((count, Reverse(nodes + 1))),
            Some((lowest, _)) if lowest < count => best,
            _ => Some((count, Reverse(1))),
        });
        let before = core::mem::replace(&mut self.best, best);
        if best.is_some() && (before.is_none() || best < before) {
            self.improved_at = now;
        }
        let Some((own, (best, _))) = self.own.zip(best) else {
            self.gives_way = false;
            self.worse_since = None;
            self.due_at = None;
            return;
        };
        if !self.gives_way {
            self.worse_since = (own.certainly > best).then(|| self.worse_since.unwrap_or(now));
            // Nodes notice a failure of the servers nearly at once, and their return up to a round
            // apart.
            self.due_at = self.worse_since.map(|since| {
                let may_have_returned =
                    since < self.improved_at + own.round + limits::SERVER_STATE_DELAY;
                let longer = if may_have_returned || own.is_hasty { own.round } else { Now::ZERO };
                since + limits::SERVER_STATE_DELAY + longer
            });
            if self.due_at.take_if(|at| now >= *at).is_none() {
                return;
            }
            self.worse_since = None;
            let is_repeat =
                !self.held_until.is_zero() && now < self.held_until + limits::GIVE_WAY_LONGEST;
            self.repeats = if is_repeat { self.repeats.saturating_add(1) } else { 0 };
        }
        if own.possibly > best {
            let hold =
                limits::GIVE_WAY_FIRST.saturating_mul(2u32.saturating_pow(self.repeats.into()));
            self.held_until = now + hold.min(limits::GIVE_WAY_LONGEST);
        }
        self.gives_way = own.possibly >= best && now < self.held_until;
    }
}

impl Engine {
    /// Takes the results of the health checks of a group's servers. `None` if it has none.
    pub fn handle_servers(&mut self, now: Now, id: GroupId, unserved: Option<UnservedCounts>) {
        if core::mem::replace(&mut self.groups[id.index()].servers.own, unserved) != unserved {
            self.begin_input(now);
            self.finish_input(now);
        }
    }

    /// The group whose heartbeat entry carries the server report of group `id`: the clone that `id`
    /// promotes, or else `id` itself. `None` if that entry is needed for something else.
    fn group_carrying_server_report(&self, id: GroupId) -> Option<GroupId> {
        match self.config.promoted(id) {
            Some((clone, _)) => self.groups[clone.index()].servers.own.is_none().then_some(clone),
            None => self.data_resource(id).is_none().then_some(id),
        }
    }

    /// The server report that this node sends in the heartbeat entry of group `carrier`: that
    /// group's own, or that of a group which promotes it. Only for groups without mirrored data or
    /// a role.
    pub(super) fn server_report(&self, carrier: GroupId) -> Option<i16> {
        let report = |id: GroupId| self.groups[id.index()].servers.encode_report();
        report(carrier).or_else(|| {
            self.config.group_ids().filter(|id| self.promotes(*id, carrier)).find_map(report)
        })
    }

    /// A node's latest report for a group: how many balancers and routes it possibly cannot serve,
    /// and whether it gives way. `None` without a report.
    fn unserved_on(&self, node: NodeId, id: GroupId) -> Option<(u16, bool)> {
        let carrier = self.group_carrying_server_report(id)?;
        let report = if node == self.config.me {
            self.groups[id.index()].servers.encode_report()
        } else {
            self.peer_report(node)?.groups[carrier.index()]?.fit
        };
        report.map(|bits| ((bits >> 1).cast_unsigned(), bits & 1 != 0))
    }

    /// The other members that may run a group and do not give way, each with its count of unserved
    /// balancers and routes.
    fn serving_members(&self, id: GroupId) -> impl Iterator<Item = (NodeId, u16)> {
        let group = &self.config.groups[id.index()];
        self.other_members().iter().filter(|node| group.may_run(*node)).filter_map(move |node| {
            let (count, gives_way) = self.unserved_on(node, id)?;
            (!gives_way).then_some((node, count))
        })
    }

    /// Decides whether this node gives way for a group because another node reaches more of its
    /// servers, and logs a change.
    pub(super) fn watch_servers(&mut self, now: Now, id: GroupId) {
        let compares = self.groups[id.index()].servers.own.is_some()
            && self.config.groups[id.index()].may_run(self.config.me);
        let mut servers = self.groups[id.index()].servers;
        let before = servers.gives_way;
        let others = compares.then(|| self.serving_members(id).map(|(_, count)| count));
        servers.compare(now, others.into_iter().flatten());
        self.groups[id.index()].servers = servers;
        if let Some(at) = servers.due_at {
            self.schedule.set(Timer::Run, at);
        }
        if servers.gives_way != before {
            self.outbox.log(Event::CutOff { group: id, yes: !before });
            self.note_change();
        }
    }

    /// Those of `members` that give way for a group, because they are cut off from its servers.
    pub(super) fn nodes_cut_off_from_servers(&self, id: GroupId, members: NodeSet) -> NodeSet {
        members
            .iter()
            .filter(|node| self.unserved_on(*node, id).is_some_and(|(_, gives_way)| gives_way))
            .collect()
    }

    /// Whether this node should stop attracting the clients of a clone: it gives way, the clone is
    /// not pinned, and a reachable member that does not give way runs it.
    pub fn leaves_clients_to_others(&self, id: GroupId) -> bool {
        let serves = |node: NodeId| {
            let is_reachable = self
                .peer_report(node)
                .is_some_and(|report| report.reachable && report.standing == SenderState::Member);
            is_reachable && self.phase_on(node, id) == GroupPhase::Running
        };
        self.groups[id.index()].servers.gives_way
            && !self.is_pinned(id)
            && self.serving_members(id).any(|(node, _)| serves(node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second node sees the servers return before the first has reported their failure, so the
    /// lowest count never changes.
    #[test]
    fn server_recovery_on_a_second_node_delays_giving_way() {
        let round = Now::from_secs(4);
        let since = Now::from_secs(100);
        let own = UnservedCounts { certainly: 1, possibly: 1, round, is_hasty: false };
        let mut servers = ServerComparison::default();
        servers.compare(Now::ZERO, [0, 1].into_iter());
        servers.own = Some(own);
        servers.compare(since, [0, 1].into_iter());
        assert_eq!(servers.due_at, Some(since + limits::SERVER_STATE_DELAY));
        for counts in [[0, 0], [1, 0], [0, 0]] {
            servers.compare(since + limits::SERVER_STATE_DELAY / 2, counts.into_iter());
            assert_eq!(servers.due_at, Some(since + limits::SERVER_STATE_DELAY + round));
        }
        servers.compare(since + limits::SERVER_STATE_DELAY + round, [0, 0].into_iter());
        assert!(servers.gives_way);
    }
}
