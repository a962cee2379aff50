//! A failed stop: the node resets itself, or the group is blocked.
//!
//! Owns the blocked group. It stays as it is until an operator has looked (`cleanup` tries the stop
//! again), or until the stuck resource turns out to be down. Its claim stands meanwhile, so no
//! other node takes over a resource that may still act here. When this node's lease ends, the
//! release must finish within the bound that the others count on, or the node resets itself. So
//! promise 1 holds. A node that leaves with a stuck resource resets itself too.

use super::Engine;
use crate::config::OnStopFailure;
use crate::group::Member;
use crate::surface::{Event, Fatal, MemberState, Phase};
use crate::types::{GroupId, NodeId, Now, ResourceId};

impl Engine {
    /// A stop failed, or took too long.
    pub(super) fn stop_failed(&mut self, now: Now, resource: ResourceId) {
        let blocks =
            |id: &GroupId| self.config.groups[id.index()].on_stop_failure == OnStopFailure::Block;
        let id = self.group_of(resource).filter(blocks);
        let Some(id) = id.filter(|_| self.role() == MemberState::Member) else {
            return self.outbox.reset(Fatal::StopFailed, Some(resource));
        };
        self.resources[resource.index()] = Member::Stuck;
        self.block(now, id);
        self.outbox.log(Event::StopBlocked { group: id, resource });
    }

    /// Marks a group as blocked. Nothing of it is started or stopped any more.
    pub(super) fn block(&mut self, now: Now, id: GroupId) {
        let group = &mut self.groups[id.index()];
        group.phase = Phase::Blocked;
        group.since = now;
        group.redo = None;
        self.changed();
    }

    /// An operator orders another try. A stuck resource counts as up until its stop is confirmed.
    pub(super) fn unblock(&mut self, now: Now, id: GroupId) {
        if self.groups[id.index()].phase != Phase::Blocked {
            return;
        }
        for resource in self.config.groups[id.index()].members.clone() {
            if self.resources[resource.index()] == Member::Stuck {
                self.resources[resource.index()] = Member::Failed;
            }
        }
        let reason = self.groups[id.index()].reason;
        self.end(now, id, reason);
    }

    /// The stuck resource is down after all: the stop of its group goes on.
    pub(super) fn stuck_no_more(&mut self, now: Now, resource: ResourceId) {
        self.resources[resource.index()] = Member::Idle;
        if let Some(id) = self.group_of(resource)
            && self.groups[id.index()].phase == Phase::Blocked
            && !self.has_stuck(id)
        {
            self.unblock(now, id);
        }
    }

    pub(super) fn has_stuck(&self, id: GroupId) -> bool {
        let members = &self.config.groups[id.index()].members;
        let mut members = members.iter();
        members.any(|member| self.resources[member.index()] == Member::Stuck)
    }

    /// A node that leaves with a stuck resource resets itself: the machine is about to go down
    /// anyway.
    pub(super) fn leaves_stuck(&mut self) {
        let members = self.resources.iter();
        let stuck = members.enumerate().find(|(_, member)| **member == Member::Stuck);
        if let Some((n, _)) = stuck.filter(|_| self.role() == MemberState::Leaving) {
            self.outbox.reset(Fatal::StopFailed, Some(ResourceId::from_index(n)));
        }
    }

    /// The member of the view on which a group is blocked and may still act. The group's place is
    /// there, whatever the plan says.
    pub(super) fn blocked_on(&self, id: GroupId) -> Option<NodeId> {
        let members = self.members();
        let acts = |node: &NodeId| self.claim_of(*node, id).may_act();
        let blocked = |node: &NodeId| self.phase_on(*node, id) == Phase::Blocked;
        members.iter().filter(blocked).find(acts)
    }
}
