//! Handles reports about resources.
//!
//! Owns failure counting. An outdated report changes nothing, such as a start that succeeded while
//! the stop is under way: the answer to the newer request follows.

use super::Engine;
use crate::engine::recover::StartFailure;
use crate::group::{BanCause, ResourceState};
use crate::limits;
use crate::surface::{Event, GroupPhase, ResourceReport};
use crate::types::{GroupId, Now, ResourceId};

impl Engine {
    /// Takes a report about a resource. Unknown ids are ignored.
    pub fn handle_report(&mut self, now: Now, resource: ResourceId, report: ResourceReport) {
        self.begin_input(now);
        if resource.index() < self.config.resources.len() {
            self.apply_report(now, resource, report);
        }
        self.finish_input(now);
    }

    /// Changes a resource's state by a report, and handles the consequences for its group.
    fn apply_report(&mut self, now: Now, resource: ResourceId, report: ResourceReport) {
        let n = resource.index();
        match (self.resources[n], report) {
            (_, ResourceReport::StopFailed) => self.handle_stop_failure(now, resource),
            (ResourceState::Stuck, ResourceReport::Stopped) => {
                self.handle_stuck_resource_stopped(now, resource);
            }
            (ResourceState::Stopping { .. }, ResourceReport::Stopped) => {
                self.resources[n] = ResourceState::Idle;
            }
            (
                ResourceState::Starting { .. } | ResourceState::Running,
                ResourceReport::Obstructed,
            ) => {
                let starting = self.resources[n] != ResourceState::Running;
                self.resources[n] = ResourceState::Blocked;
                self.outbox.log(Event::Obstructed { resource });
                if let Some(group) = self.group_of(resource) {
                    let own = &mut self.groups[group.index()];
                    // An address that is added to a running group waits alone.
                    if own.phase == GroupPhase::Running && starting {
                        return;
                    }
                    if own.phase == GroupPhase::Running {
                        own.phase = GroupPhase::Starting;
                        own.since = now;
                    }
                    self.ban_for_address_conflict(group);
                }
            }
            (_, ResourceReport::Obstructed) => self.outbox.log(Event::Obstructed { resource }),
            (_, ResourceReport::Cleared) => self.shorten_address_ban(now, resource),
            (ResourceState::Starting { .. }, ResourceReport::Started) => {
                self.resources[n] = ResourceState::Running;
            }
            (ResourceState::Blocked, ResourceReport::Started) => {
                self.resources[n] = ResourceState::Running;
                if let Some(group) = self.group_of(resource) {
                    self.unban(group);
                }
            }
            (ResourceState::Failed, ResourceReport::Started | ResourceReport::Recovered) => {
                self.resources[n] = ResourceState::Running;
                self.outbox.log(Event::Recovered { resource });
            }
            // The answer to an older request, or a report without a change.
            (ResourceState::Idle | ResourceState::Stopping { .. } | ResourceState::Stuck, _)
            | (_, ResourceReport::Started | ResourceReport::Recovered) => {}
            (_, ResourceReport::StartFailed | ResourceReport::Stopped)
                if self.is_role(resource) =>
            {
                let pinned = self.group_of(resource).is_some_and(|id| self.is_pinned(id));
                // An unmanaged group goes on without the role until it is managed again.
                self.resources[n] =
                    if pinned { ResourceState::Failed } else { ResourceState::Idle };
                self.lose_role(now, resource);
            }
            // It may need the member before it, which must not be stopped for that.
            (ResourceState::Starting { .. }, ResourceReport::StartFailed)
                if let Some(id) = self.group_of(resource)
                    && self.may_start_early(id, resource)
                    && !self.is_pinned(id) =>
            {
                self.outbox.log(Event::EarlyStartFailed { resource });
                self.resources[n] = ResourceState::Idle;
                self.groups[id.index()].starts_in_order = true;
            }
            // The resource is down without a request, and its supervisor does not restart it.
            (_, ResourceReport::StartFailed | ResourceReport::Stopped) => {
                self.handle_start_failure(now, resource, StartFailure::Reported);
            }
            (_, ResourceReport::Restarting) => self.resources[n] = ResourceState::Failed,
            (_, ResourceReport::Deposed) => {
                self.resources[n] = ResourceState::Failed;
                if let Some(group) = self.group_of(resource) {
                    self.restart_members_after(now, group, resource);
                }
            }
            (_, ResourceReport::Failed) => {
                self.resources[n] = ResourceState::Failed;
                if let Some(group) = self.group_of(resource) {
                    self.count_failure(now, group, resource);
                    self.restart_members_after(now, group, resource);
                }
                self.fail_role_of_instance(now, resource);
            }
        }
    }

    /// Counts and logs a failure, and bans the group when it reaches `migration_threshold`.
    pub(super) fn count_failure(&mut self, now: Now, id: GroupId, resource: ResourceId) {
        let threshold = self.config.groups[id.index()].migration_threshold;
        let is_counted = !self.is_pinned(id);
        let group = &mut self.groups[id.index()];
        if is_counted {
            group.failures = group.failures.saturating_add(1);
            group.failed_at = now;
        }
        let failures = group.failures;
        let active = matches!(group.phase, GroupPhase::Starting | GroupPhase::Running);
        self.outbox.log(Event::Failed { resource, failures, threshold });
        if is_counted && threshold > 0 && failures >= threshold && active {
            self.ban(now, id);
        }
    }

    /// Bans a group from this node because of an address conflict. Another node may not see the
    /// other machine. The ban ends with the conflict.
    fn ban_for_address_conflict(&mut self, id: GroupId) {
        let group = &mut self.groups[id.index()];
        group.banned_until = Some(limits::LONGEST);
        group.banned_for = BanCause::AddressConflict;
        self.note_change();
    }

    /// Ends a ban because of an address soon, now that the address is free.
    fn shorten_address_ban(&mut self, now: Now, resource: ResourceId) {
        let Some(id) = self.group_of(resource) else {
            return;
        };
        let group = &mut self.groups[id.index()];
        if let Some(until) = &mut group.banned_until
            && group.banned_for != BanCause::Failure
        {
            *until = now + limits::ADDRESS_FREE;
        }
    }
}
