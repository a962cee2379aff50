//! Bans: a group that failed on this node must not run here for a while.
//!
//! Owns the beginning and the end of bans for failures. A ban sends the group to a better node. If
//! there is none, it only prolongs the outage, so the node lifts it after a back-off and the group
//! is tried again. Each node decides that for itself from the plan, whichever release made the
//! plan.

use super::Engine;
use crate::group::{BanCause, ResourceState};
use crate::limits;
use crate::schedule::Timer;
use crate::surface::{Event, GroupPhase, MemberState};
use crate::types::{GroupId, Now};

impl Engine {
    /// Records that a cluster file or the files of a resource were replaced. Earlier
    /// failures say nothing about the new files, so their counts and bans end.
    pub fn handle_new_files(&mut self, now: Now) {
        self.begin_input(now);
        self.forget_failures();
        self.finish_input(now);
    }

    /// Resets all fail counts, and lifts all bans except those for address conflicts.
    pub(super) fn forget_failures(&mut self) {
        for id in self.config.group_ids() {
            let group = &mut self.groups[id.index()];
            group.failures = 0;
            group.retries = 0;
            if group.banned_for != BanCause::AddressConflict {
                self.unban(id);
            }
        }
    }

    /// Bans the group from this node until its failure timeout.
    pub(super) fn ban(&mut self, now: Now, id: GroupId) {
        let timeout = self.config.groups[id.index()].failure_timeout;
        let until = now + timeout;
        let group = &mut self.groups[id.index()];
        let is_new = group.banned_until.is_none();
        if now >= group.banned_at + timeout {
            group.retries = 0;
        }
        group.banned_until = Some(until);
        group.banned_for = BanCause::Failure;
        group.banned_at = now;
        if is_new {
            self.outbox.log(Event::Banned { group: id, until: Some(until) });
        }
        self.schedule.set(Timer::Run, until);
        self.note_change();
    }

    pub(super) fn unban(&mut self, id: GroupId) {
        if self.groups[id.index()].banned_until.take().is_some() {
            self.outbox.log(Event::Banned { group: id, until: None });
            self.note_change();
        }
    }

    /// Ends fail counts and bans after their time, by an operator's command, or for a retry.
    pub(super) fn expire_bans(&mut self, now: Now, id: GroupId) {
        let file = &self.config.groups[id.index()];
        let cleanup = self.registers.cleanup(id);
        let is_down = file
            .members
            .iter()
            .any(|member| self.resources[member.index()] == ResourceState::Failed);
        let group = &mut self.groups[id.index()];
        // The back-off before a restart does not count as time without a failure.
        if is_down && group.failures > 0 {
            group.failed_at = now;
        }
        let is_cleaned_up = cleanup > group.cleaned;
        group.cleaned = cleanup.max(group.cleaned);
        let has_timed_out = group.failures > 0 && now >= group.failed_at + file.failure_timeout;
        if is_cleaned_up || has_timed_out {
            group.failures = 0;
        } else if group.failures > 0 {
            self.schedule.set(Timer::Run, group.failed_at + file.failure_timeout);
        }
        let until = group.banned_until;
        let cause = group.banned_for;
        if is_cleaned_up {
            group.retries = 0;
            self.unblock(now, id);
        }
        let Some(until) = until else {
            return;
        };
        // If no other node can run it, it starts here and waits for the address.
        if is_cleaned_up
            || now >= until
            || (cause == BanCause::AddressConflict && self.is_unplaced(id))
        {
            return self.unban(id);
        }
        match self.retry_at(id) {
            Some(at) if now >= at => {
                let group = &mut self.groups[id.index()];
                group.banned_until = None;
                group.retries = group.retries.saturating_add(1);
                self.outbox.log(Event::Retrying { group: id, attempt: group.retries });
                self.note_change();
            }
            at => self.schedule.set(Timer::Run, at.map_or(until, |at| at.min(until))),
        }
    }

    /// When a banned group is tried here again. `None` if no retry is planned.
    pub(super) fn retry_at(&self, id: GroupId) -> Option<Now> {
        let group = &self.groups[id.index()];
        let is_down = |id: GroupId| self.is_unplaced(id) && !self.is_pinned(id);
        let may_retry = group.banned_for != BanCause::AddressConflict
            && group.phase == GroupPhase::Idle
            && self.role() == MemberState::Member
            && !self.registers.standby(self.config.me)
            && !self.is_pinned(id)
            && self.config.needs_retry(id, is_down);
        let back_off =
            limits::RETRY_FIRST.saturating_mul(2u32.saturating_pow(group.retries.into()));
        may_retry.then(|| group.banned_at + back_off.min(limits::RETRY_LONGEST))
    }

    /// Whether the plan has no node for a group, or there is no new plan because this node
    /// abstains.
    fn is_unplaced(&self, id: GroupId) -> bool {
        self.plan.lines[id.index()].is_some_and(|line| line.nodes.is_empty())
            || (self.witness.is_some() && !self.holds_lease(self.schedule.now) && self.abstains())
    }
}
