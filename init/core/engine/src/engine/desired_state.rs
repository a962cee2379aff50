//! The state that each group should have on this node: the plan, combined with the order between
//! groups.
//!
//! A group that must start after another one runs only while that one runs where the plan wants it.
//! A group that others need stops only after them. Every node reads this from the same plan and
//! from the others' heartbeats, so no further message is needed. The run stage starts and stops
//! groups.

use super::Engine;
use crate::codec::Standing;
use crate::config::{Affinity, Order};
use crate::surface::{Cause, MemberState, Phase, Reason};
use crate::types::{GroupId, NodeId, NodeSet, Now};

/// The state that a group should have on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Desired {
    Run(Cause),
    /// Stop it, or leave it stopped.
    Rest(Reason),
    /// Stop it at once.
    Yield,
    /// Leave it as it is: no plan covers it yet, or it must not be touched.
    AsIs,
}

/// Whether the groups that a group needs are running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Needs {
    /// All are running.
    Met,
    /// One is not running yet: the group goes on if it runs, and otherwise waits.
    Soon(GroupId),
    /// One is missing: the group must not run.
    Missing(GroupId),
}

impl Engine {
    pub(super) fn desired_state(&mut self, now: Now, id: GroupId) -> Desired {
        if !self.is_clone(id) && !self.holds_lease(now) {
            return Desired::Yield;
        }
        let me = self.config.me;
        let wish = match self.plan.lines[id.index()] {
            _ if self.role() == MemberState::Leaving => Desired::Rest(Reason::Shutdown),
            _ if self.is_pinned(id) => self.while_pinned(id),
            _ if self.is_parting(id) => Desired::Rest(Reason::Move),
            _ if self.handing_over => self.while_handing_over(id),
            None => Desired::AsIs,
            // This plan is older than the ban. The coordinator makes a new one.
            Some(line)
                if line.nodes.contains(me) && (self.is_barred(id) || self.is_replica_old(id)) =>
            {
                Desired::AsIs
            }
            Some(line) if line.nodes.contains(me) => self.in_order(id, line.cause),
            Some(line) => Desired::Rest(line.cause.reason()),
        };
        match wish {
            // A group waits for its dependents to stop first, unless it has lost its role. They
            // cannot see that loss, so they would never stop.
            Desired::Rest(_) if self.is_needed(id) && !self.has_lost_role(id) => Desired::AsIs,
            wish => wish,
        }
    }

    /// The desired state of a group that is unmanaged or in maintenance. It stays as it is, except
    /// that it resumes after an expired lease if the plan assigns it to no other node.
    fn while_pinned(&self, id: GroupId) -> Desired {
        let is_free = self.plan.lines[id.index()]
            .is_some_and(|line| line.nodes.without(self.config.me).is_empty());
        let resumes = self.would_resume(id)
            && is_free
            && !self.is_parting(id)
            && !self.is_barred(id)
            && !self.is_replica_old(id)
            && !matches!(self.needs(id), Needs::Missing(_));
        if resumes { Desired::Run(Cause::Failover) } else { Desired::AsIs }
    }

    /// The state of a group that the plan places here, given the groups that it needs.
    fn in_order(&mut self, id: GroupId, cause: Cause) -> Desired {
        let (wish, missing) = match self.needs(id) {
            Needs::Met if self.is_crowded(id) => (Desired::AsIs, None),
            Needs::Met => (Desired::Run(cause), None),
            Needs::Soon(first) => (Desired::AsIs, Some(first)),
            Needs::Missing(first) if self.promotes(id, first) => {
                (Desired::Rest(Reason::Failover), Some(first))
            }
            Needs::Missing(first) => (Desired::Rest(Reason::Move), Some(first)),
        };
        self.awaits(id, missing);
        wish
    }

    fn needs(&self, id: GroupId) -> Needs {
        if let Some((clone, _)) = self.config.promoted(id)
            && !self.may_have_role(id)
        {
            return Needs::Missing(clone);
        }
        let orders = self.config.orders.iter().filter(|order| order.then == id);
        let mut needs = Needs::Met;
        for order in orders {
            if self.stays(order.first, &mut 0) {
                continue;
            }
            if order.must {
                return Needs::Missing(order.first);
            }
            let wanted = self.plan.lines[order.first.index()];
            if wanted.is_some_and(|line| !line.nodes.is_empty()) {
                needs = Needs::Soon(order.first);
            }
        }
        needs
    }

    /// Whether a group keeps running where it is: it runs as planned, and so does every group that
    /// it needs, directly or indirectly. If not, the group is only waiting for its dependents to
    /// stop. `seen` has a bit for each group already visited.
    pub(super) fn stays(&self, id: GroupId, seen: &mut u64) -> bool {
        if *seen & 1 << id.index() != 0 {
            return true;
        }
        *seen |= 1 << id.index();
        let mut needed = self.config.orders.iter().filter(|order| order.then == id && order.must);
        self.runs_as_planned(id)
            && (self.is_pinned(id) || needed.all(|order| self.stays(order.first, seen)))
    }

    /// A group that the plan removes from this node is still here, and this one must not run beside
    /// it, or does not fit beside it.
    fn is_crowded(&self, id: GroupId) -> bool {
        let config = &self.config;
        let me = config.me;
        let all = || config.group_ids();
        let here =
            |group: &GroupId| *group != id && self.groups[group.index()].phase != Phase::Idle;
        let leaves = |group: GroupId| {
            let line = self.plan.lines[group.index()];
            !line.is_some_and(|line| line.nodes.contains(me))
        };
        let never = |other: GroupId| {
            config.colocations.iter().any(|pair| {
                let both = (pair.group, pair.with);
                pair.affinity == Affinity::Never && (both == (id, other) || both == (other, id))
            })
        };
        let weight = |group: GroupId| u32::from(config.groups[group.index()].weight);
        let carried: u32 = all().filter(here).map(weight).sum();
        let full = weight(id) > 0 && carried + weight(id) > u32::from(config.capacity[me.index()]);
        let mut leaving = all().filter(here).filter(|group| leaves(*group));
        leaving.any(|other| never(other) || (full && weight(other) > 0))
    }

    /// Groups that need this one still run, here or on another member. A node that leaves does not
    /// wait for a group whose stop failed.
    fn is_needed(&self, id: GroupId) -> bool {
        let me = self.config.me;
        let leaving = self.role() == MemberState::Leaving;
        let others = self.wanted_on(id).without(me);
        let replaced = self.is_clone(id) && self.runs_on_one_of(others, id);
        let follows = |order: &&Order| order.first == id && order.must;
        let runs = |order: &Order| {
            let members = if self.promotes(order.then, id) {
                // The other instances may stop.
                NodeSet::only(me)
            } else if replaced {
                NodeSet::EMPTY
            } else {
                self.members()
            };
            let up = |node: NodeId| match self.phase_on(node, order.then) {
                Phase::Idle => false,
                Phase::Blocked => !leaving,
                _ => true,
            };
            // A dependent group that is unmanaged or in maintenance stops only at shutdown. Until
            // then, only the instance that it promotes waits for it.
            let waits = self.promotes(order.then, id) || !self.is_pinned(order.then);
            members.iter().any(|node| up(node) && (waits || (leaving && node == me)))
        };
        self.config.orders.iter().filter(follows).any(runs)
    }

    /// The group runs on a node where the plan wants it. For a clone, one instance is enough.
    fn runs_as_planned(&self, id: GroupId) -> bool {
        // The plan leaves a group that is unmanaged or in maintenance on its node, even if that
        // node is shutting down.
        let remains = |node: &NodeId| {
            self.reported(*node).is_none_or(|reported| reported.standing != Standing::Leaving)
        };
        self.runs_on_one_of(self.wanted_on(id).iter().filter(remains).collect(), id)
    }

    fn wanted_on(&self, id: GroupId) -> NodeSet {
        self.plan.nodes(id)
    }

    fn runs_on_one_of(&self, nodes: NodeSet, id: GroupId) -> bool {
        let mut nodes = nodes.iter();
        nodes.any(|node| self.phase_on(node, id) == Phase::Running)
    }

    /// A group's phase on a node, as far as heard.
    pub(super) fn phase_on(&self, node: NodeId, id: GroupId) -> Phase {
        if node == self.config.me {
            return self.groups[id.index()].phase;
        }
        let word = self.reported(node).and_then(|reported| reported.groups[id.index()]);
        word.map_or(Phase::Idle, |word| word.phase)
    }

    /// It runs on several nodes at once. Nothing of it is exclusive, so it needs no lease.
    pub(super) fn is_clone(&self, id: GroupId) -> bool {
        self.config.groups[id.index()].clones.is_some()
    }

    /// Operators ordered that it is left alone.
    pub(super) fn is_pinned(&self, id: GroupId) -> bool {
        self.registers.maintenance() || self.registers.unmanaged(id)
    }
}
