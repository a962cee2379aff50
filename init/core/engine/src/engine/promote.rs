//! Roles: one instance of a clone is promoted.
//!
//! Owns the additional state of a group that promotes: whether the instance here can be promoted,
//! the promotion score of each instance, and the handling of a lost role. The role itself is a
//! resource like any other, started by promoting and stopped by demoting. The lease and the plan
//! decide who may have it, as for every exclusive resource.

use super::Engine;
use super::outbox::Queued;
use crate::group::Member;
use crate::limits;
use crate::surface::{Phase, Reason};
use crate::types::{GroupId, NodeId, NodeSet, Now, ResourceId};

impl Engine {
    /// Takes the promotion score of an instance on this node. An instance with a score below zero
    /// must not be promoted. Unknown ids and resources without a role are ignored.
    pub fn handle_promotion(&mut self, now: Now, instance: ResourceId, score: i16) {
        self.enter(now);
        let mut all = self.config.group_ids();
        let of = |group: &GroupId| {
            let promoted = self.config.promoted(*group);
            promoted.is_some_and(|(_, of)| of == instance)
        };
        let Some(group) = all.find(of) else { return };
        let known = &mut self.groups[group.index()].promotion;
        if *known != score {
            *known = score;
            self.decide(now);
        }
    }

    /// What heartbeats say of a promotion here: the state of the replica of mirrored data, or the
    /// score of the instance. Other groups report whether this node reaches their servers.
    pub(super) fn fit(&self, id: GroupId) -> Option<i16> {
        match self.data(id) {
            Some(_) => self.replica_report(id),
            None if self.config.promoted(id).is_some() => self.own_fitness(id),
            None => self.server_report(id),
        }
    }

    /// Requests a heartbeat when [`Engine::fit`] has changed.
    pub(super) fn weigh(&mut self, id: GroupId) {
        let fit = self.fit(id);
        if core::mem::replace(&mut self.groups[id.index()].fit, fit) != fit {
            self.changed();
        }
    }

    /// The score of the instance here for a group that promotes. `None` if it cannot be promoted.
    pub(super) fn own_fitness(&self, id: GroupId) -> Option<i16> {
        let (clone, instance) = self.config.promoted(id)?;
        let well = self.resources[instance.index()] == Member::Running
            && self.groups[clone.index()].phase == Phase::Running;
        let score = self.groups[id.index()].promotion;
        (well && score >= 0).then_some(score)
    }

    pub(super) fn promotes(&self, id: GroupId, clone: GroupId) -> bool {
        let promoted = self.config.promoted(id);
        promoted.is_some_and(|(of, _)| of == clone)
    }

    /// Whether the instance here can be promoted, and has not lost the role if it had it.
    pub(super) fn may_have_role(&self, id: GroupId) -> bool {
        self.own_fitness(id).is_some() && !self.has_lost_role(id)
    }

    pub(super) fn has_lost_role(&self, id: GroupId) -> bool {
        let mut members = self.config.groups[id.index()].members.iter();
        members
            .any(|member| self.is_role(*member) && self.resources[member.index()] == Member::Failed)
    }

    pub(super) fn is_role(&self, resource: ResourceId) -> bool {
        self.config.exclusivity(resource).promotes().is_some()
    }

    /// Members without an instance that can be promoted, and the scores of the others.
    pub(super) fn promotions(
        &self,
        id: GroupId,
        members: NodeSet,
    ) -> (NodeSet, [i16; limits::NODES]) {
        let mut scores = [0; limits::NODES];
        if self.config.promoted(id).is_none() {
            return (NodeSet::EMPTY, scores);
        }
        if self.is_settling(id) {
            return (members, scores);
        }
        let mut unfit = NodeSet::EMPTY;
        for node in members.iter() {
            match self.fitness(node, id) {
                Some(score) => scores[node.index()] = score,
                None => unfit = unfit.with(node),
            }
        }
        (unfit, scores)
    }

    /// The score of a node's instance, as far as heard. `None` if it cannot be promoted.
    pub(super) fn fitness(&self, node: NodeId, id: GroupId) -> Option<i16> {
        if node == self.config.me {
            return self.own_fitness(id);
        }
        (*self.reported(node)?.groups.get(id.index())?)?.fit
    }

    /// Whether the first promotion must wait: nothing was ever promoted, and instances are still
    /// starting, so the best score is not known yet. This ends, because a start that takes too long
    /// fails.
    pub(super) fn is_settling(&self, id: GroupId) -> bool {
        let Some((clone, _)) = self.config.promoted(id) else {
            return false;
        };
        let group = &self.groups[id.index()];
        if group.claim.tenure > 0 || group.known.iter().any(|tenure| *tenure > 0) {
            return false;
        }
        let planned = self.plan.nodes(clone);
        let begins = |node: NodeId| match self.phase_on(node, clone) {
            Phase::Starting => true,
            // It does not follow this plan yet. One that does may wait for ever.
            Phase::Idle => !self.follows(node),
            Phase::Running | Phase::Stopping | Phase::Blocked => false,
        };
        planned.is_empty() || planned.iter().any(begins)
    }

    /// Whether a member is known to follow the present plan.
    fn follows(&self, node: NodeId) -> bool {
        let reported = self.reported(node);
        node == self.config.me
            || reported.is_some_and(|reported| reported.plan == self.plan.version)
    }

    /// Repeats the stop of a role that is being demoted, now as urgent.
    pub(super) fn make_demotion_urgent(&mut self, resource: ResourceId) {
        let stopping = matches!(self.resources[resource.index()], Member::Stopping { .. });
        if stopping && self.is_role(resource) {
            self.outbox.push(Queued::Stop(resource, Reason::Yield));
        }
    }

    /// Handles the failure of an instance. If it has the role or is being promoted, the role is
    /// lost.
    pub(super) fn fail_role(&mut self, now: Now, instance: ResourceId) {
        let of = |n: &usize| self.config.resources[*n].exclusivity.promotes() == Some(instance);
        let role = (0..self.config.resources.len()).find(of);
        let up = |n: &usize| !matches!(self.resources[*n], Member::Idle | Member::Failed);
        if let Some(role) = role.filter(up) {
            self.lose_role(now, ResourceId::from_index(role));
        }
    }

    /// Handles the loss of a role: the promoted instance failed, or its promotion did. The instance
    /// is restarted as an ordinary one, and its group stops here. Placement chooses among the
    /// remaining instances.
    pub(super) fn lose_role(&mut self, now: Now, role: ResourceId) {
        let Some(id) = self.group_of(role) else {
            return;
        };
        let active = matches!(self.groups[id.index()].phase, Phase::Starting | Phase::Running);
        if active {
            self.count_failure(now, id, role);
        }
        if active && !self.is_pinned(id) {
            self.end(now, id, Reason::Failover);
            self.advance(now, id);
        }
    }
}
