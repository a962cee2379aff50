//! A failed stop: the node resets itself, or the group is blocked.
//!
//! Owns the blocked group. It stays as it is until an operator has looked (`cleanup` tries the stop
//! again), or until the stuck resource turns out to be down. Its claim remains meanwhile, so no
//! other node takes over a resource that may still act here. When this node's lease ends, the
//! release must finish within the bound that the others count on, or the node resets itself. So
//! promise 1 holds. A node that leaves with a stuck resource resets itself too.

use super::Engine;
use crate::config::OnStopFailure;
use crate::group::ResourceState;
use crate::surface::{Event, GroupPhase, MemberState, ResetReason};
use crate::types::{GroupId, NodeId, Now, ResourceId};

impl Engine {
    /// Handles a stop that failed or timed out: blocks the group, or resets the node.
    pub(super) fn handle_stop_failure(&mut self, now: Now, resource: ResourceId) {
        let blocks =
            |id: &GroupId| self.config.groups[id.index()].on_stop_failure == OnStopFailure::Block;
        let id = self.group_of(resource).filter(blocks);
        let Some(id) = id.filter(|_| self.role() == MemberState::Member) else {
            return self.outbox.request_reset(ResetReason::StopFailed, Some(resource));
        };
        self.resources[resource.index()] = ResourceState::Stuck;
        self.block(now, id);
        self.outbox.log(Event::StopBlocked { group: id, resource });
    }

    /// Marks a group as blocked. Nothing of it is started or stopped any more.
    pub(super) fn block(&mut self, now: Now, id: GroupId) {
        let group = &mut self.groups[id.index()];
        group.phase = GroupPhase::Blocked;
        group.since = now;
        group.restart_at_member = None;
        self.note_change();
    }

    /// Retries the stop of a blocked group. A stuck resource counts as up until its stop is
    /// confirmed.
    pub(super) fn unblock(&mut self, now: Now, id: GroupId) {
        if self.groups[id.index()].phase != GroupPhase::Blocked {
            return;
        }
        for resource in self.config.groups[id.index()].members.clone() {
            if self.resources[resource.index()] == ResourceState::Stuck {
                self.resources[resource.index()] = ResourceState::Failed;
            }
        }
        let reason = self.groups[id.index()].reason;
        self.stop_group(now, id, reason);
    }

    /// Continues the stop of a blocked group, because its stuck resource is down after all.
    pub(super) fn handle_stuck_resource_stopped(&mut self, now: Now, resource: ResourceId) {
        self.resources[resource.index()] = ResourceState::Idle;
        if let Some(id) = self.group_of(resource)
            && self.groups[id.index()].phase == GroupPhase::Blocked
            && !self.has_stuck_resource(id)
        {
            self.unblock(now, id);
        }
    }

    pub(super) fn has_stuck_resource(&self, id: GroupId) -> bool {
        let members = &self.config.groups[id.index()].members;
        let mut members = members.iter();
        members.any(|member| self.resources[member.index()] == ResourceState::Stuck)
    }

    /// A node that leaves with a stuck resource resets itself: the machine is about to go down
    /// anyway.
    pub(super) fn reset_if_leaving_while_stuck(&mut self) {
        let members = self.resources.iter();
        let stuck = members.enumerate().find(|(_, member)| **member == ResourceState::Stuck);
        if let Some((n, _)) = stuck.filter(|_| self.role() == MemberState::Leaving) {
            self.outbox.request_reset(ResetReason::StopFailed, Some(ResourceId::from_index(n)));
        }
    }

    /// The member of the view on which a group is blocked and may still act. The group's place is
    /// there, whatever the plan says.
    pub(super) fn blocked_on(&self, id: GroupId) -> Option<NodeId> {
        let members = self.members();
        let may_act = |node: &NodeId| self.claim_of(*node, id).may_act();
        let blocked = |node: &NodeId| self.phase_on(*node, id) == GroupPhase::Blocked;
        members.iter().filter(blocked).find(may_act)
    }
}
