//! Roles: one instance of a clone is promoted.
//!
//! Owns the additional state of a group that promotes: whether the instance here can be promoted,
//! the promotion score of each instance, and the handling of a lost role. The role itself is a
//! resource like any other, started by promoting and stopped by demoting. The lease and the plan
//! decide who may have it, as for every exclusive resource.

use super::Engine;
use super::outbox::QueuedEffect;
use crate::group::ResourceState;
use crate::limits;
use crate::surface::{ActionReason, GroupPhase};
use crate::types::{GroupId, NodeId, NodeSet, Now, ResourceId};

impl Engine {
    /// Takes the promotion score of an instance on this node. An instance with a score below zero
    /// must not be promoted. Unknown ids and resources without a role are ignored.
    pub fn handle_promotion(&mut self, now: Now, instance: ResourceId, score: i16) {
        self.begin_input(now);
        let mut all = self.config.group_ids();
        let promotes_instance = |group: &GroupId| {
            let promoted = self.config.promoted(*group);
            promoted.is_some_and(|(_, resource)| resource == instance)
        };
        let Some(group) = all.find(promotes_instance) else { return };
        let known = &mut self.groups[group.index()].promotion;
        if *known != score {
            *known = score;
            self.finish_input(now);
        }
    }

    /// The `fit` field of a group in heartbeats: the state of the replica of mirrored data, or the
    /// score of the instance. Other groups report whether this node reaches their servers.
    pub(super) fn fitness_report(&self, id: GroupId) -> Option<i16> {
        match self.data_resource(id) {
            Some(_) => self.replica_report(id),
            None if self.config.promoted(id).is_some() => self.own_promotion_score(id),
            None => self.server_report(id),
        }
    }

    /// Requests a heartbeat when [`Engine::fitness_report`] has changed.
    pub(super) fn update_fitness_report(&mut self, id: GroupId) {
        let fit = self.fitness_report(id);
        if core::mem::replace(&mut self.groups[id.index()].fit, fit) != fit {
            self.note_change();
        }
    }

    /// The score of the instance here for a group that promotes. `None` if it cannot be promoted.
    pub(super) fn own_promotion_score(&self, id: GroupId) -> Option<i16> {
        let (clone, instance) = self.config.promoted(id)?;
        let is_running = self.resources[instance.index()] == ResourceState::Running
            && self.groups[clone.index()].phase == GroupPhase::Running;
        let score = self.groups[id.index()].promotion;
        (is_running && score >= 0).then_some(score)
    }

    /// Whether group `id` promotes an instance of `clone`.
    pub(super) fn promotes(&self, id: GroupId, clone: GroupId) -> bool {
        let promoted = self.config.promoted(id);
        promoted.is_some_and(|(promoted_clone, _)| promoted_clone == clone)
    }

    /// Whether the instance here can be promoted, and has not lost the role if it had it.
    pub(super) fn may_have_role(&self, id: GroupId) -> bool {
        self.own_promotion_score(id).is_some() && !self.has_lost_role(id)
    }

    pub(super) fn has_lost_role(&self, id: GroupId) -> bool {
        let mut members = self.config.groups[id.index()].members.iter();
        members.any(|member| {
            self.is_role(*member) && self.resources[member.index()] == ResourceState::Failed
        })
    }

    /// Whether a resource is the promoted role of an instance.
    pub(super) fn is_role(&self, resource: ResourceId) -> bool {
        self.config.exclusivity(resource).promotes().is_some()
    }

    /// Members without an instance that can be promoted, and the scores of the others.
    pub(super) fn promotion_scores(
        &self,
        id: GroupId,
        members: NodeSet,
    ) -> (NodeSet, [i16; limits::NODES]) {
        let mut scores = [0; limits::NODES];
        if self.config.promoted(id).is_none() {
            return (NodeSet::EMPTY, scores);
        }
        if self.first_promotion_must_wait(id) {
            return (members, scores);
        }
        let mut unfit = NodeSet::EMPTY;
        for node in members.iter() {
            match self.promotion_score(node, id) {
                Some(score) => scores[node.index()] = score,
                None => unfit = unfit.with(node),
            }
        }
        (unfit, scores)
    }

    /// The score of a node's instance, as far as heard. `None` if it cannot be promoted.
    pub(super) fn promotion_score(&self, node: NodeId, id: GroupId) -> Option<i16> {
        if node == self.config.me {
            return self.own_promotion_score(id);
        }
        (*self.peer_report(node)?.groups.get(id.index())?)?.fit
    }

    /// Whether the first promotion must wait: nothing was ever promoted, and instances are still
    /// starting, so the best score is not known yet. This ends, because a start that takes too long
    /// fails.
    pub(super) fn first_promotion_must_wait(&self, id: GroupId) -> bool {
        let Some((clone, _)) = self.config.promoted(id) else {
            return false;
        };
        let group = &self.groups[id.index()];
        if group.claim.tenure > 0 || group.known.iter().any(|tenure| *tenure > 0) {
            return false;
        }
        let planned = self.plan.nodes(clone);
        let begins = |node: NodeId| match self.phase_on(node, clone) {
            GroupPhase::Starting => true,
            // It does not follow this plan yet. One that does may wait for ever.
            GroupPhase::Idle => !self.follows_plan(node),
            GroupPhase::Running | GroupPhase::Stopping | GroupPhase::Blocked => false,
        };
        planned.is_empty() || planned.iter().any(begins)
    }

    /// Whether a member is known to follow the present plan.
    fn follows_plan(&self, node: NodeId) -> bool {
        let reported = self.peer_report(node);
        node == self.config.me
            || reported.is_some_and(|reported| reported.plan == self.plan.version)
    }

    /// Repeats the stop of a role that is being demoted, now as urgent.
    pub(super) fn make_demotion_urgent(&mut self, resource: ResourceId) {
        let stopping = matches!(self.resources[resource.index()], ResourceState::Stopping { .. });
        if stopping && self.is_role(resource) {
            self.outbox.push(QueuedEffect::Stop(resource, ActionReason::Yield));
        }
    }

    /// Handles the failure of an instance. If it has the role or is being promoted, the role is
    /// lost.
    pub(super) fn fail_role_of_instance(&mut self, now: Now, instance: ResourceId) {
        let is_its_role =
            |n: &usize| self.config.resources[*n].exclusivity.promotes() == Some(instance);
        let role = (0..self.config.resources.len()).find(is_its_role);
        let is_up =
            |n: &usize| !matches!(self.resources[*n], ResourceState::Idle | ResourceState::Failed);
        if let Some(role) = role.filter(is_up) {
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
        let active =
            matches!(self.groups[id.index()].phase, GroupPhase::Starting | GroupPhase::Running);
        if active {
            self.count_failure(now, id, role);
        }
        if active && !self.is_pinned(id) {
            self.stop_group(now, id, ActionReason::Failover);
            self.advance_group(now, id);
        }
    }
}
