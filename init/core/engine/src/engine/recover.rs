//! Recovery within a group: the order of restarts after a member failed, and when a failed start is
//! final.
//!
//! The group goes on running where it is. The members after the failed one were started on top of
//! it, so they are stopped, the last one first, and started again once it runs. The failed member's
//! supervisor restarts it, after a back-off that starts with the failure, so both proceed in
//! parallel. An address stays bound meanwhile: nothing in it could be restarted, and another check
//! for an address conflict would only keep clients away longer.

use super::Engine;
use crate::group::{BanCause, ResourceState};
use crate::surface::{ActionReason, Event, GroupPhase};
use crate::types::{GroupId, Now, ResourceId};

/// How a failed start became known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartFailure {
    Overdue,
    Reported,
}

impl Engine {
    /// A running member failed: the members after it are stopped, and started again after it.
    pub(super) fn restart_members_after(&mut self, now: Now, id: GroupId, resource: ResourceId) {
        if !self.is_pinned(id) {
            self.restart_from(now, id, self.position_in_group(id, resource) + 1);
        }
    }

    /// Handles a failed start. An overdue member may still come up, so it is stopped. Depending on
    /// the file, the group is banned from this node for a while, or the failure is counted and the
    /// start repeated.
    pub(super) fn handle_start_failure(
        &mut self,
        now: Now,
        resource: ResourceId,
        failure: StartFailure,
    ) {
        self.outbox.log(Event::StartFailed { resource, overdue: failure == StartFailure::Overdue });
        // Counts as up until its stop is confirmed.
        self.resources[resource.index()] = if failure == StartFailure::Overdue {
            ResourceState::Failed
        } else {
            ResourceState::Idle
        };
        let Some(id) = self.group_of(resource) else {
            return;
        };
        let fatal = self.config.groups[id.index()].start_failure_is_fatal || self.is_pinned(id);
        if fatal {
            self.ban(now, id);
            if self.config.exclusivity(resource).is_gated() {
                self.groups[id.index()].banned_for = BanCause::BindFailed;
            }
        } else {
            self.count_failure(now, id, resource);
        }
        let active =
            matches!(self.groups[id.index()].phase, GroupPhase::Starting | GroupPhase::Running);
        if active && self.groups[id.index()].banned_until.is_some() {
            self.stop_group(now, id, ActionReason::Failover);
            self.advance_group(now, id);
        } else if active {
            let group = &mut self.groups[id.index()];
            group.phase = GroupPhase::Starting;
            group.reason = ActionReason::Recover;
            self.restart_from(now, id, self.position_in_group(id, resource));
            self.advance_group(now, id);
        }
    }

    /// A member's position in its group.
    fn position_in_group(&self, id: GroupId, resource: ResourceId) -> usize {
        let mut members = self.config.groups[id.index()].members.iter();
        members.position(|member| *member == resource).unwrap_or(0)
    }

    /// Stops this member and all after it, and then starts them again in order.
    fn restart_from(&mut self, now: Now, id: GroupId, at: usize) {
        let phase = self.groups[id.index()].phase;
        let has_nothing_to_stop = self.last_to_stop(id, at).is_none();
        if has_nothing_to_stop || !matches!(phase, GroupPhase::Starting | GroupPhase::Running) {
            return;
        }
        let group = &mut self.groups[id.index()];
        let earlier =
            group.restart_at_member.map_or(at, |restart_at_member| restart_at_member.min(at));
        group.restart_at_member = Some(earlier);
        group.phase = GroupPhase::Starting;
        group.since = now;
        group.reason = ActionReason::Recover;
        self.note_change();
    }

    /// Continues the stops before a new start. False if nothing is left to stop.
    pub(super) fn advance_restart(&mut self, now: Now, id: GroupId) -> bool {
        let Some(at) = self.groups[id.index()].restart_at_member else {
            return false;
        };
        let next = self.last_to_stop(id, at);
        match next {
            Some(resource) => self.stop_resource(now, resource, ActionReason::Recover),
            None => self.groups[id.index()].restart_at_member = None,
        }
        next.is_some()
    }

    /// The last member from `at` on that is up and must be stopped.
    fn last_to_stop(&self, id: GroupId, at: usize) -> Option<ResourceId> {
        let up = |resource: &&ResourceId| {
            let gated = self.config.exclusivity(**resource).is_gated();
            match self.resources[resource.index()] {
                ResourceState::Idle => false,
                ResourceState::Starting { .. }
                | ResourceState::Running
                | ResourceState::Blocked => !gated,
                ResourceState::Failed | ResourceState::Stopping { .. } | ResourceState::Stuck => {
                    true
                }
            }
        };
        let members = &self.config.groups[id.index()].members;
        members[at.min(members.len())..].iter().rev().find(up).copied()
    }
}
