//! The state that each group should have on this node: the plan, combined with the order between
//! groups.
//!
//! A group that must start after another one runs only while that one runs where the plan wants it.
//! A group that others need stops only after them. Every node reads this from the same plan and
//! from the others' heartbeats, so no further message is needed. The run stage starts and stops
//! groups.

use super::Engine;
use crate::codec::SenderState;
use crate::config::{Affinity, Order};
use crate::surface::{ActionReason, AssignmentCause, GroupPhase, MemberState};
use crate::types::{GroupId, NodeId, NodeSet, Now};

/// The state that a group should have on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DesiredState {
    Run(AssignmentCause),
    /// Stop it, or leave it stopped.
    Stop(ActionReason),
    /// Stop it at once.
    Yield,
    /// Leave it as it is: no plan covers it yet, or it must not be touched.
    AsIs,
}

/// Whether the groups that a group needs are running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DependencyState {
    /// All are running.
    Met,
    /// One is not running yet: the group goes on if it runs, and otherwise waits.
    Pending(GroupId),
    /// One is missing: the group must not run.
    Missing(GroupId),
}

impl Engine {
    /// The state that a group should have on this node now.
    pub(super) fn desired_state(&mut self, now: Now, id: GroupId) -> DesiredState {
        if !self.is_clone(id) && !self.holds_lease(now) {
            return DesiredState::Yield;
        }
        let me = self.config.me;
        let desired = match self.plan.lines[id.index()] {
            _ if self.role() == MemberState::Leaving => DesiredState::Stop(ActionReason::Shutdown),
            _ if self.is_pinned(id) => self.desired_while_pinned(id),
            _ if self.must_stop_for_new_file(id) => DesiredState::Stop(ActionReason::Move),
            _ if self.handing_over => self.desired_during_handover(id),
            None => DesiredState::AsIs,
            // This plan is older than the ban. The coordinator makes a new one.
            Some(line)
                if line.nodes.contains(me)
                    && (self.is_barred(id) || self.is_replica_outdated(id)) =>
            {
                DesiredState::AsIs
            }
            Some(line) if line.nodes.contains(me) => self.desired_by_dependencies(id, line.cause),
            Some(line) => DesiredState::Stop(line.cause.reason()),
        };
        match desired {
            // A group waits for its dependents to stop first, unless it has lost its role. They
            // cannot see that loss, so they would never stop.
            DesiredState::Stop(_) if self.has_running_dependents(id) && !self.has_lost_role(id) => {
                DesiredState::AsIs
            }
            desired => desired,
        }
    }

    /// The desired state of a group that is unmanaged or in maintenance. It stays as it is, except
    /// that it resumes after an expired lease if the plan assigns it to no other node.
    fn desired_while_pinned(&self, id: GroupId) -> DesiredState {
        let is_free = self.plan.lines[id.index()]
            .is_some_and(|line| line.nodes.without(self.config.me).is_empty());
        let resumes = self.would_resume(id)
            && is_free
            && !self.must_stop_for_new_file(id)
            && !self.is_barred(id)
            && !self.is_replica_outdated(id)
            && !matches!(self.check_dependencies(id), DependencyState::Missing(_));
        if resumes { DesiredState::Run(AssignmentCause::Failover) } else { DesiredState::AsIs }
    }

    /// The state of a group that the plan places here, given the groups that it needs.
    fn desired_by_dependencies(&mut self, id: GroupId, cause: AssignmentCause) -> DesiredState {
        let (desired, missing) = match self.check_dependencies(id) {
            DependencyState::Met if self.is_blocked_by_departing_group(id) => {
                (DesiredState::AsIs, None)
            }
            DependencyState::Met => (DesiredState::Run(cause), None),
            DependencyState::Pending(first) => (DesiredState::AsIs, Some(first)),
            DependencyState::Missing(first) if self.promotes(id, first) => {
                (DesiredState::Stop(ActionReason::Failover), Some(first))
            }
            DependencyState::Missing(first) => {
                (DesiredState::Stop(ActionReason::Move), Some(first))
            }
        };
        self.note_awaited_group(id, missing);
        desired
    }

    /// Whether the groups that must or should start before this one are running.
    fn check_dependencies(&self, id: GroupId) -> DependencyState {
        if let Some((clone, _)) = self.config.promoted(id)
            && !self.may_have_role(id)
        {
            return DependencyState::Missing(clone);
        }
        let orders = self.config.orders.iter().filter(|order| order.then == id);
        let mut needs = DependencyState::Met;
        for order in orders {
            if self.keeps_running(order.first, &mut 0) {
                continue;
            }
            if order.must {
                return DependencyState::Missing(order.first);
            }
            let wanted = self.plan.lines[order.first.index()];
            if wanted.is_some_and(|line| !line.nodes.is_empty()) {
                needs = DependencyState::Pending(order.first);
            }
        }
        needs
    }

    /// Whether a group keeps running where it is: it runs as planned, and so does every group that
    /// it needs, directly or indirectly. If not, the group is only waiting for its dependents to
    /// stop. `seen` has a bit for each group already visited.
    pub(super) fn keeps_running(&self, id: GroupId, seen: &mut u64) -> bool {
        if *seen & 1 << id.index() != 0 {
            return true;
        }
        *seen |= 1 << id.index();
        let mut needed = self.config.orders.iter().filter(|order| order.then == id && order.must);
        self.runs_as_planned(id)
            && (self.is_pinned(id) || needed.all(|order| self.keeps_running(order.first, seen)))
    }

    /// Whether a group that the plan removes from this node is still here, and group `id` must not
    /// run beside it or does not fit beside it.
    fn is_blocked_by_departing_group(&self, id: GroupId) -> bool {
        let config = &self.config;
        let me = config.me;
        let all = || config.group_ids();
        let is_here =
            |group: &GroupId| *group != id && self.groups[group.index()].phase != GroupPhase::Idle;
        let leaves = |group: GroupId| {
            let line = self.plan.lines[group.index()];
            !line.is_some_and(|line| line.nodes.contains(me))
        };
        let must_be_apart = |other: GroupId| {
            config.colocations.iter().any(|pair| {
                let both = (pair.group, pair.with);
                pair.affinity == Affinity::Never && (both == (id, other) || both == (other, id))
            })
        };
        let weight = |group: GroupId| u32::from(config.groups[group.index()].weight);
        let used_capacity: u32 = all().filter(is_here).map(weight).sum();
        let is_full =
            weight(id) > 0 && used_capacity + weight(id) > u32::from(config.capacity[me.index()]);
        let mut leaving = all().filter(is_here).filter(|group| leaves(*group));
        leaving.any(|other| must_be_apart(other) || (is_full && weight(other) > 0))
    }

    /// Groups that need this one still run, here or on another member. A node that leaves does not
    /// wait for a group whose stop failed.
    fn has_running_dependents(&self, id: GroupId) -> bool {
        let me = self.config.me;
        let leaving = self.role() == MemberState::Leaving;
        let others = self.planned_nodes(id).without(me);
        let has_other_instance = self.is_clone(id) && self.runs_on_one_of(others, id);
        let is_dependent = |order: &&Order| order.first == id && order.must;
        let runs = |order: &Order| {
            let members = if self.promotes(order.then, id) {
                // The other instances may stop.
                NodeSet::only(me)
            } else if has_other_instance {
                NodeSet::EMPTY
            } else {
                self.members()
            };
            let up = |node: NodeId| match self.phase_on(node, order.then) {
                GroupPhase::Idle => false,
                GroupPhase::Blocked => !leaving,
                _ => true,
            };
            // A dependent group that is unmanaged or in maintenance stops only at shutdown. Until
            // then, only the instance that it promotes waits for it.
            let waits = self.promotes(order.then, id) || !self.is_pinned(order.then);
            members.iter().any(|node| up(node) && (waits || (leaving && node == me)))
        };
        self.config.orders.iter().filter(is_dependent).any(runs)
    }

    /// The group runs on a node where the plan wants it. For a clone, one instance is enough.
    fn runs_as_planned(&self, id: GroupId) -> bool {
        // The plan leaves a group that is unmanaged or in maintenance on its node, even if that
        // node is shutting down.
        let remains = |node: &NodeId| {
            self.peer_report(*node).is_none_or(|reported| reported.standing != SenderState::Leaving)
        };
        self.runs_on_one_of(self.planned_nodes(id).iter().filter(remains).collect(), id)
    }

    fn planned_nodes(&self, id: GroupId) -> NodeSet {
        self.plan.nodes(id)
    }

    fn runs_on_one_of(&self, nodes: NodeSet, id: GroupId) -> bool {
        let mut nodes = nodes.iter();
        nodes.any(|node| self.phase_on(node, id) == GroupPhase::Running)
    }

    /// A group's phase on a node, as far as heard.
    pub(super) fn phase_on(&self, node: NodeId, id: GroupId) -> GroupPhase {
        if node == self.config.me {
            return self.groups[id.index()].phase;
        }
        let report = self.peer_report(node).and_then(|reported| reported.groups[id.index()]);
        report.map_or(GroupPhase::Idle, |report| report.phase)
    }

    /// It runs on several nodes at once. Nothing of it is exclusive, so it needs no lease.
    pub(super) fn is_clone(&self, id: GroupId) -> bool {
        self.config.groups[id.index()].clones.is_some()
    }

    /// Whether a group is unmanaged or in maintenance, and so must not be touched.
    pub(super) fn is_pinned(&self, id: GroupId) -> bool {
        self.registers.maintenance() || self.registers.unmanaged(id)
    }
}
