//! Recovery within a group: the order of restarts after a member failed, and when a failed start is
//! final.
//!
//! The group goes on running where it is. The members after the failed one were started on top of
//! it, so they are stopped, the last one first, and started again once it runs. The failed member's
//! supervisor restarts it, after a back-off that starts with the failure, so both proceed in
//! parallel. An address stays bound meanwhile: nothing in it could be restarted, and another check
//! for an address conflict would only keep clients away longer.

use super::Engine;
use crate::group::{BanCause, Member};
use crate::surface::{Event, Phase, Reason};
use crate::types::{GroupId, Now, ResourceId};

/// How a failed start became known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartFailure {
    Overdue,
    Reported,
}

impl Engine {
    /// A running member failed: the members after it are stopped, and started again after it.
    pub(super) fn member_failed(&mut self, now: Now, id: GroupId, resource: ResourceId) {
        if !self.is_pinned(id) {
            self.redo_from(now, id, self.place_in(id, resource) + 1);
        }
    }

    /// Handles a failed start. An overdue member may still come up, so it is stopped. Depending on
    /// the file, the group is banned from this node for a while, or the failure is counted and the
    /// start repeated.
    pub(super) fn start_failed(&mut self, now: Now, resource: ResourceId, failure: StartFailure) {
        self.outbox.log(Event::StartFailed { resource, overdue: failure == StartFailure::Overdue });
        // Counts as up until its stop is confirmed.
        self.resources[resource.index()] =
            if failure == StartFailure::Overdue { Member::Failed } else { Member::Idle };
        let Some(id) = self.group_of(resource) else {
            return;
        };
        let fatal = self.config.groups[id.index()].start_failure_is_fatal || self.is_pinned(id);
        if fatal {
            self.ban(now, id);
            if self.config.exclusivity(resource).is_gated() {
                self.groups[id.index()].banned_for = BanCause::Unbound;
            }
        } else {
            self.count_failure(now, id, resource);
        }
        let active = matches!(self.groups[id.index()].phase, Phase::Starting | Phase::Running);
        if active && self.groups[id.index()].banned_until.is_some() {
            self.end(now, id, Reason::Failover);
            self.advance(now, id);
        } else if active {
            let group = &mut self.groups[id.index()];
            group.phase = Phase::Starting;
            group.reason = Reason::Recover;
            self.redo_from(now, id, self.place_in(id, resource));
            self.advance(now, id);
        }
    }

    /// A member's position in its group.
    fn place_in(&self, id: GroupId, resource: ResourceId) -> usize {
        let mut members = self.config.groups[id.index()].members.iter();
        members.position(|member| *member == resource).unwrap_or(0)
    }

    /// Stops this member and all after it, and then starts them again in order.
    fn redo_from(&mut self, now: Now, id: GroupId, at: usize) {
        let phase = self.groups[id.index()].phase;
        let nothing = self.last_to_stop(id, at).is_none();
        if nothing || !matches!(phase, Phase::Starting | Phase::Running) {
            return;
        }
        let group = &mut self.groups[id.index()];
        let earlier = group.redo.map_or(at, |redo| redo.min(at));
        group.redo = Some(earlier);
        group.phase = Phase::Starting;
        group.since = now;
        group.reason = Reason::Recover;
        self.changed();
    }

    /// Continues the stops before a new start. False if nothing is left to stop.
    pub(super) fn redo(&mut self, now: Now, id: GroupId) -> bool {
        let Some(at) = self.groups[id.index()].redo else {
            return false;
        };
        let next = self.last_to_stop(id, at);
        match next {
            Some(resource) => self.stop(now, resource, Reason::Recover),
            None => self.groups[id.index()].redo = None,
        }
        next.is_some()
    }

    /// The last member from `at` on that is up and must be stopped.
    fn last_to_stop(&self, id: GroupId, at: usize) -> Option<ResourceId> {
        let up = |resource: &&ResourceId| {
            let gated = self.config.exclusivity(**resource).is_gated();
            match self.resources[resource.index()] {
                Member::Idle => false,
                Member::Starting { .. } | Member::Running | Member::Blocked => !gated,
                Member::Failed | Member::Stopping { .. } | Member::Stuck => true,
            }
        };
        let members = &self.config.groups[id.index()].members;
        members[at.min(members.len())..].iter().rev().find(up).copied()
    }
}
