//! Stage five: groups and resources. Which run here, and which must not.
//!
//! Owns every start and stop. A start needs the plan, a lease, and the certainty that no other node
//! may still act as a holder. A stop needs nothing. A lost lease or a newer tenure stops the
//! exclusive resources first, all at once.

use super::Engine;
use super::desired_state::DesiredState;
use super::outbox::QueuedEffect;
use crate::claims::{self, ClaimVerdict, TenureClaim, TenureState};
use crate::codec::SenderState;
use crate::config::{SplitBrain, TieBreaker};
use crate::engine::recover::StartFailure;
use crate::group::{self, ResourceState};
use crate::limits;
use crate::membership::QuorumAuthority;
use crate::schedule::Timer;
use crate::surface::{
    ActionReason, AssignmentCause, Event, GroupPhase, MemberState, ReleaseProof, ResetReason, View,
};
use crate::types::{GroupId, NodeId, Now, ResourceId};

impl Engine {
    /// Runs the stage: takes each group one step towards its desired state.
    pub(super) fn run_groups(&mut self, now: Now) {
        self.schedule.clear(Timer::Run);
        for n in 0..self.config.groups.len() {
            let group = GroupId::from_index(n);
            self.update_unguarded(group);
            self.expire_bans(now, group);
            self.watch_servers(now, group);
            self.update_fitness_report(group);
            self.resolve_claim_conflicts(now, group);
            let desired = self.desired_state(now, group);
            self.watch_suspension(now, group, desired);
            match (desired, self.groups[n].phase) {
                (DesiredState::Run(cause), _)
                    if self.is_at_rest(group) && self.may_take(now, group) =>
                {
                    self.start_group(now, group, cause);
                }
                (DesiredState::Stop(reason), GroupPhase::Starting | GroupPhase::Running) => {
                    if self.must_stop_for_new_file(group) {
                        self.outbox.log(Event::Parts { group });
                    }
                    self.stop_group(now, group, reason);
                }
                // A group that no node can run at present is still meant to run.
                (DesiredState::Stop(_), _) => {
                    self.groups[n].is_interrupted &= self.plan.nodes(group).is_empty()
                        && !self.registers.standby(self.config.me);
                }
                (DesiredState::Yield, GroupPhase::Starting | GroupPhase::Running) => {
                    self.mark_interrupted(now, group);
                    self.give_way(now, group);
                }
                (DesiredState::Yield, GroupPhase::Stopping | GroupPhase::Blocked) => {
                    self.give_way(now, group);
                }
                _ => {}
            }
            self.update_replica(now, group);
            self.advance_group(now, group);
            self.watch_release(now, group);
        }
        self.watch_resource_timeouts(now);
        self.fence_silent_nodes(now);
        self.finish_leaving(now);
    }

    /// Logs when this node's watchdog no longer keeps the bound of a guarded group.
    fn update_unguarded(&mut self, id: GroupId) {
        let unguarded = self.role() == MemberState::Member && self.lacks_required_watchdog(id);
        if unguarded != self.groups[id.index()].unguarded {
            self.groups[id.index()].unguarded = unguarded;
            if unguarded {
                let granted = self.watchdog();
                self.outbox.log(Event::Unguarded { group: id, granted });
            }
            self.note_change();
        }
    }

    /// Decides who gives way when another holder is heard.
    fn resolve_claim_conflicts(&mut self, now: Now, id: GroupId) {
        for peer in self.other_nodes() {
            let Some(theirs) = self.peer_report(peer).map(|reported| reported.claim(id)) else {
                continue;
            };
            let ours = self.groups[id.index()].claim;
            match claims::judge(&ours, self.config.me, &theirs, peer) {
                // Another node holds the group already, so there is no time for an orderly stop.
                ClaimVerdict::NoConflict
                    if self.groups[id.index()].phase == GroupPhase::Stopping
                        && theirs.hold == TenureState::Holding
                        && ours.over != Some((theirs.tenure, peer)) =>
                {
                    self.give_way(now, id);
                }
                ClaimVerdict::NoConflict => {}
                ClaimVerdict::Superseded => {
                    self.outbox.log(Event::Superseded {
                        group: id,
                        epoch: ours.tenure,
                        by: peer,
                        newer: theirs.tenure,
                    });
                    self.give_way(now, id);
                }
                // Where votes decide, the newer view has the decisions that the older one missed.
                ClaimVerdict::Unrelated
                    if self.counts_votes() && self.has_newer_view_than(now, peer) => {}
                ClaimVerdict::Unrelated => {
                    self.outbox.log(Event::Conflict {
                        group: id,
                        peer,
                        ours: ours.tenure,
                        theirs: theirs.tenure,
                    });
                    self.give_way(now, id);
                }
                ClaimVerdict::Kept => {
                    let rival = Some((theirs.tenure, peer));
                    if self.groups[id.index()].kept != rival {
                        self.groups[id.index()].kept = rival;
                        self.outbox.log(Event::Kept { group: id, from: peer });
                        self.announce(id);
                        self.note_change();
                    }
                }
            }
        }
    }

    /// Whether this node holds a lease under a newer view than a peer's.
    fn has_newer_view_than(&self, now: Now, peer: NodeId) -> bool {
        let theirs = self.peer_report(peer).and_then(|reported| reported.view);
        let epoch = |view: Option<View>| view.map_or(0, |view| view.epoch);
        self.holds_lease(now) && epoch(self.view()) > epoch(theirs)
    }

    /// Whether no other node may still act as a holder.
    pub(super) fn may_take(&mut self, now: Now, id: GroupId) -> bool {
        if self.is_clone(id) {
            return true;
        }
        let me = self.config.me;
        // When this node voted for a newer view, it reported that it holds nothing. This must stay
        // true.
        let mut is_allowed = self.views.ballot().is_none_or(|ballot| ballot.coordinator == me);
        let guarded = self.config.groups[id.index()].guarded;
        let window =
            (limits::MISSED * self.config.timing.keepalive).max(self.grants.wait_bound(guarded));
        // A member's last report is not always enough. A member that no longer receives this node's
        // heartbeats may have continued alone, or with the arbiter's vote.
        let trusts_reports = self.policy_allows_one_side_only() && self.witness.is_none();
        for node in self.other_nodes() {
            // Another incarnation of that node wants to join. Its claims are not known yet.
            is_allowed &= !self.detection.peers[node.index()].has_proven_candidate(now, window);
            is_allowed &= if self.is_member(node) {
                self.has_released(node, id) && (trusts_reports || self.is_renewing_lease(now, node))
            } else {
                self.outsider_holds_nothing(now, node, guarded)
                    && !self.competes_from_other_view(node, id)
            };
        }
        is_allowed
    }

    /// Whether a node outside the view holds nothing any more. No member has an outstanding grant
    /// to it, so its lease and release are over. It might have a lease by the arbiter instead,
    /// unless this view may decide or the node is certainly gone.
    pub(super) fn outsider_holds_nothing(&mut self, now: Now, node: NodeId, guarded: bool) -> bool {
        let until = self.grants.outstanding_until(node, self.grants.wait_bound(guarded));
        let until = until.unwrap_or(Now::ZERO);
        self.schedule.set(Timer::Run, until);
        let outstanding = |member: NodeId| {
            self.peer_report(member).is_none_or(|reported| {
                let outstanding =
                    if guarded { reported.outstanding_guarded } else { reported.outstanding };
                reported.view != self.view() || outstanding.contains(node)
            })
        };
        let members = self.members();
        now >= until
            && !self.other_members().iter().any(outstanding)
            && (self.proof_gone(now, node).is_some()
                || (!self.uses_fencing() && self.may_decide(now, members)))
    }

    /// Proof beyond silence that a node holds nothing. It is valid for W only, of its file or this
    /// node's: after its hold-back, a new incarnation may decide for itself. Where nodes are
    /// fenced, it would have to switch this one off first.
    pub(super) fn proof_gone(&self, now: Now, node: NodeId) -> Option<ReleaseProof> {
        let (gone, at) = self.grants.absent[node.index()].gone?;
        let incarnation = self.incarnation(node);
        let theirs =
            incarnation.map_or(self.grants.longest, |incarnation| incarnation.reported.bound);
        let is_permanent = self.uses_fencing()
            || matches!(gone, ReleaseProof::DeclaredDead | ReleaseProof::Fenced);
        (is_permanent || now < at + self.grants.longest.min(theirs)).then_some(gone)
    }

    /// Whether a node outside the view is heard and holds the group, or could take it by a view of
    /// its own. Then the views merge first. It cannot take the group if this view decides by votes:
    /// its own view then decides nothing any more.
    fn competes_from_other_view(&self, node: NodeId, id: GroupId) -> bool {
        let members = self.members();
        let voted = self.counts_votes()
            && (self.witness.is_some()
                || self.electorate().authority(members) == QuorumAuthority::HasQuorum);
        self.peer_report(node).is_some_and(|reported| {
            let apart = reported.view.is_some() && reported.standing == SenderState::Member;
            // The views cannot merge while it misses a member of this one. If all of its own
            // members hear this node, they wait, so this node need not.
            let waits = self.config.split_brain == SplitBrain::Accept
                && reported.mesh.contains(self.config.me)
                && !members.minus(reported.mesh).is_empty()
                && reported.view.is_some_and(|view| view.members.minus(self.mesh()).is_empty());
            reported.claim(id).may_act() || (apart && !voted && !waits)
        })
    }

    /// Whether a member reports under this node's plan that it does not hold the group. A member
    /// that never runs the group need not follow the plan.
    fn has_released(&self, node: NodeId, id: GroupId) -> bool {
        let runs = self.config.groups[id.index()].may_run(node)
            || self.file_change.other_file.contains(node);
        self.peer_report(node).is_some_and(|reported| {
            let follows = reported.plan == self.plan.version || !runs;
            reported.view == self.view() && follows && !reported.claim(id).may_act()
        })
    }

    /// Whether a part of the cluster can be outvoted. Not in a pair with an arbiter, where both
    /// halves have equal votes.
    pub(super) fn counts_votes(&self) -> bool {
        let arbiter =
            matches!(self.split_brain_policy(), SplitBrain::Votes(TieBreaker::Arbiter { .. }));
        let pair = arbiter && self.node_count() == 2;
        !self.policy_needs_no_quorum() && !pair
    }

    /// Whether every node may decide without asking anybody.
    pub(super) fn policy_needs_no_quorum(&self) -> bool {
        matches!(self.split_brain_policy(), SplitBrain::Accept | SplitBrain::Fence)
    }

    /// Whether at most one part of the cluster may decide, whichever links are cut.
    pub(super) fn policy_allows_one_side_only(&self) -> bool {
        !matches!(
            self.split_brain_policy(),
            SplitBrain::Accept | SplitBrain::Votes(TieBreaker::Arbiter { exclusive: false })
        )
    }

    /// Begins a new tenure and starts the group. An instance of a clone has no tenure.
    pub(super) fn start_group(&mut self, now: Now, id: GroupId, cause: AssignmentCause) {
        let reason = cause.reason();
        let group = &mut self.groups[id.index()];
        group.phase = GroupPhase::Starting;
        group.since = now;
        group.reason = reason;
        self.note_change();
        let is_restart = self.is_last_holder(self.config.me, id);
        if self.is_clone(id) {
            return self.outbox.log(Event::Starting { group: id, epoch: 0, reason });
        }
        let epoch = self.views.next_epoch();
        let me = self.config.me;
        let resumes = self.would_resume(id);
        let over = self.groups[id.index()].newest_tenure_of_others(me);
        let group = &mut self.groups[id.index()];
        group.claim = TenureClaim { hold: TenureState::Holding, tenure: epoch, over };
        group.yielding = false;
        group.release_by = None;
        group.kept = None;
        group.is_interrupted = false;
        group.suspended_until = None;
        // Log whether this is a resumption, a restart, a takeover or an ordinary start.
        let released = |node: NodeId| {
            let reported = self.peer_report(node);
            self.is_member(node)
                && reported.is_some_and(|reported| reported.claim(id).hold == TenureState::Released)
        };
        match over {
            _ if resumes => self.outbox.log(Event::Resumed { group: id, epoch }),
            _ if is_restart => {
                let reason =
                    if reason == ActionReason::Failover { ActionReason::Recover } else { reason };
                self.outbox.log(Event::Starting { group: id, epoch, reason });
            }
            Some((_, from)) if !released(from) => {
                let gone = self.proof_gone(now, from).unwrap_or(ReleaseProof::Silent);
                let removed = self.grants.absent[from.index()].evidence;
                let mut evidence = removed.unwrap_or_else(|| self.evidence(now, from, gone));
                evidence.gone = gone;
                evidence.ping = self.ping_age(now);
                if gone == ReleaseProof::Silent && self.live_incarnation(from).is_none() {
                    evidence.silent = self.silent(now, from);
                }
                self.outbox.log(Event::Takeover { group: id, from, epoch, evidence });
            }
            _ => self.outbox.log(Event::Starting { group: id, epoch, reason }),
        }
    }

    /// Stops a group in order.
    pub(super) fn stop_group(&mut self, now: Now, id: GroupId, reason: ActionReason) {
        let exclusive = !self.is_clone(id);
        let group = &mut self.groups[id.index()];
        if exclusive && group.claim.may_act() {
            group.claim.hold = TenureState::Releasing;
        }
        group.restart_at_member = None;
        group.phase = GroupPhase::Stopping;
        group.since = now;
        group.reason = reason;
        self.outbox.log(Event::Stopping { group: id, reason });
        self.note_change();
    }

    /// Stops the exclusive resources at once, then the rest.
    fn give_way(&mut self, now: Now, id: GroupId) {
        if self.groups[id.index()].yielding || !self.groups[id.index()].claim.may_act() {
            return;
        }
        if self.groups[id.index()].phase != GroupPhase::Stopping {
            self.stop_group(now, id, ActionReason::Yield);
        }
        // A guarded group stops in order. If that is late, the reset ends it in time. The other
        // nodes count from the end of the lease, which may have come while this loop stalled.
        let since = self.lease_end().map_or(now, |end| end.clamp(self.gates.ticked, now));
        let release_by = if self.config.groups[id.index()].guarded {
            since + self.config.timing.guard - self.reset_margin()
        } else {
            now + self.config.timing.release
        };
        let group = &mut self.groups[id.index()];
        group.yielding = true;
        group.reason = ActionReason::Yield;
        group.release_by = Some(release_by);
        for resource in self.config.groups[id.index()].members.clone() {
            if self.config.exclusivity(resource).stops_at_once() {
                self.make_demotion_urgent(resource);
                self.stop_resource(now, resource, ActionReason::Yield);
            }
        }
    }

    /// Logs once that a group waits for another one.
    pub(super) fn note_awaited_group(&mut self, id: GroupId, first: Option<GroupId>) {
        let known = core::mem::replace(&mut self.groups[id.index()].awaits, first);
        if let Some(first) = first.filter(|first| known != Some(*first)) {
            self.outbox.log(Event::Awaits { group: id, first });
        }
    }

    /// Requests the stop of a resource, unless it is down or already stopping.
    pub(super) fn stop_resource(&mut self, now: Now, resource: ResourceId, reason: ActionReason) {
        let member = &mut self.resources[resource.index()];
        if !matches!(
            member,
            ResourceState::Idle | ResourceState::Stopping { .. } | ResourceState::Stuck
        ) {
            *member = ResourceState::Stopping {
                by: now + self.config.resources[resource.index()].stop_timeout,
            };
            self.close_gate(now, resource);
            self.outbox.push(QueuedEffect::Stop(resource, reason));
        }
    }

    /// Takes the next step of a start or stop under way.
    pub(super) fn advance_group(&mut self, now: Now, id: GroupId) {
        match self.groups[id.index()].phase {
            GroupPhase::Starting => self.advance_start(now, id),
            GroupPhase::Stopping => self.advance_stop(now, id),
            GroupPhase::Blocked => self.release_if_down(id),
            GroupPhase::Running => self.start_added_resources(now, id),
            GroupPhase::Idle => {}
        }
    }

    /// Starts the addresses that a new cluster file added to a running group. The group stays
    /// running meanwhile, so the groups that depend on it are not disturbed.
    fn start_added_resources(&mut self, now: Now, id: GroupId) {
        for n in 0..self.config.groups[id.index()].members.len() {
            let resource = self.config.groups[id.index()].members[n];
            if self.resources[resource.index()] == ResourceState::Idle
                && self.config.exclusivity(resource).is_gated()
                && self.holds_lease(now)
                && !self.is_pinned(id)
            {
                self.start_resource(now, resource, ActionReason::Start);
            }
        }
    }

    fn start_resource(&mut self, now: Now, resource: ResourceId, reason: ActionReason) {
        let by = now + self.config.resources[resource.index()].start_timeout;
        self.resources[resource.index()] = ResourceState::Starting { by };
        self.note_mount(resource);
        // The resource may send as soon as it is told to start.
        self.open_gate(now, resource);
        self.outbox.push(QueuedEffect::Start(resource, reason));
    }

    /// Whether a resource may start while the member before it is still starting.
    pub(super) fn may_start_early(&self, id: GroupId, resource: ResourceId) -> bool {
        let file = &self.config.resources[resource.index()];
        file.starts_early
            && !file.exclusivity.is_exclusive()
            && !self.groups[id.index()].starts_in_order
    }

    /// Starts a group's next members in order, and marks the group as running once all are up.
    fn advance_start(&mut self, now: Now, id: GroupId) {
        if self.advance_restart(now, id) {
            return;
        }
        let mut is_waiting = false;
        for resource in self.config.groups[id.index()].members.clone() {
            let is_shared = !self.config.exclusivity(resource).is_exclusive();
            if is_waiting && !self.may_start_early(id, resource) {
                return;
            }
            match self.resources[resource.index()] {
                ResourceState::Running => {}
                ResourceState::Idle => {
                    self.start_resource(now, resource, self.groups[id.index()].reason);
                    is_waiting = true;
                }
                ResourceState::Starting { .. } => is_waiting = true,
                ResourceState::Failed
                | ResourceState::Blocked
                | ResourceState::Stopping { .. }
                | ResourceState::Stuck => {
                    return;
                }
            }
            if is_waiting && !is_shared {
                return;
            }
        }
        if is_waiting {
            return;
        }
        let took = now - self.groups[id.index()].since;
        self.groups[id.index()].phase = GroupPhase::Running;
        self.groups[id.index()].since = now;
        self.groups[id.index()].starts_in_order = false;
        self.outbox.log(Event::Started { group: id, took });
        self.note_change();
    }

    /// Stops a group's next member in reverse order, and marks the group as idle once all are down.
    fn advance_stop(&mut self, now: Now, id: GroupId) {
        let reason = self.groups[id.index()].reason;
        let file = &self.config.groups[id.index()];
        let down = |resource: &ResourceId| self.resources[resource.index()] == ResourceState::Idle;
        let next = file.members.iter().rev().find(|resource| !down(resource)).copied();
        // The other nodes rely on a guarded group being released in time. So do not wait for a
        // resource behind a closed gate, whose stop a driver can delay.
        let hurries = file.guarded && self.groups[id.index()].yielding;
        let is_skipped = |resource: &&ResourceId| {
            down(resource) || (hurries && self.stops_behind_gate(**resource))
        };
        if let Some(&resource) = file.members.iter().rfind(|resource| !is_skipped(resource))
            && self.groups[id.index()].suspended_until.is_none()
        {
            self.stop_resource(now, resource, reason);
        }
        self.release_if_down(id);
        if next.is_some_and(|next| self.resources[next.index()] == ResourceState::Stuck) {
            self.block(now, id);
        }
        if next.is_none() {
            let group = &mut self.groups[id.index()];
            group.phase = GroupPhase::Idle;
            group.since = now;
            group.yielding = false;
            self.outbox.log(Event::Stopped { group: id });
            self.note_change();
        }
    }

    /// Releases the group once its exclusive resources are confirmed down. Another node may take it
    /// then.
    fn release_if_down(&mut self, id: GroupId) {
        let down = |resource: ResourceId| self.resources[resource.index()] == ResourceState::Idle;
        let released =
            group::exclusive_resources(&self.config, &self.config.groups[id.index()]).all(down);
        let group = &mut self.groups[id.index()];
        if released && group.claim.hold == TenureState::Releasing {
            group.claim.hold = TenureState::Released;
            group.release_by = None;
            let epoch = group.claim.tenure;
            self.outbox.log(Event::Released { group: id, epoch });
            self.note_change();
        }
    }

    /// Resets the node if a release is not confirmed in time and may still act.
    fn watch_release(&mut self, now: Now, id: GroupId) {
        let release_by = self.groups[id.index()].release_by;
        if let Some(by) = release_by.filter(|_| !self.is_silenced(id)) {
            self.schedule.set(Timer::Run, by);
            if now >= by {
                self.outbox.request_reset(ResetReason::ReleaseOverdue, None);
            }
        }
    }

    /// Handles starts and stops that take too long.
    fn watch_resource_timeouts(&mut self, now: Now) {
        self.extend_timeouts_of_members(now);
        for resource in self.config.resource_ids() {
            match self.resources[resource.index()] {
                ResourceState::Starting { by } if now >= by => {
                    self.handle_start_failure(now, resource, StartFailure::Overdue);
                }
                ResourceState::Stopping { by } if now >= by => {
                    self.handle_stop_failure(now, resource);
                }
                ResourceState::Starting { by } | ResourceState::Stopping { by } => {
                    self.schedule.set(Timer::Run, by);
                }
                ResourceState::Idle
                | ResourceState::Running
                | ResourceState::Failed
                | ResourceState::Blocked
                | ResourceState::Stuck => {}
            }
        }
        self.reset_if_leaving_while_stuck();
    }

    /// Whether a resource has started early, and a member before it is not running yet.
    pub fn awaits_earlier_member(&self, resource: ResourceId) -> bool {
        let is_starting = |member: &ResourceId| {
            matches!(self.resources[member.index()], ResourceState::Starting { .. })
        };
        self.config.resources[resource.index()].starts_early
            && is_starting(&resource)
            && self.group_of(resource).is_some_and(|id| {
                let members = self.config.groups[id.index()].members.iter();
                members.take_while(|member| **member != resource).any(is_starting)
            })
    }

    /// Begins the time limits again for resources that wait for their volume, or for an earlier
    /// member.
    fn extend_timeouts_of_members(&mut self, now: Now) {
        for id in self.config.group_ids() {
            let is_blocked = self.is_blocked_by_volume(id);
            for resource in &self.config.groups[id.index()].members {
                if !is_blocked && !self.awaits_earlier_member(*resource) {
                    continue;
                }
                let file = &self.config.resources[resource.index()];
                match &mut self.resources[resource.index()] {
                    _ if file.exclusivity.stops_at_once() => {}
                    ResourceState::Starting { by } => *by = now + file.start_timeout,
                    ResourceState::Stopping { by } => *by = now + file.stop_timeout,
                    _ => {}
                }
            }
        }
    }

    /// Whether the group must not run here at present, for one of these reasons:
    /// - It needs a watchdog, and this node's cannot guarantee a reset in time.
    /// - It has failed here.
    /// - Its stop has failed.
    /// - Only other members can get the witness's vote for a lease.
    pub(super) fn is_barred(&self, id: GroupId) -> bool {
        let group = &self.groups[id.index()];
        let blocked = group.phase == GroupPhase::Blocked;
        self.lacks_required_watchdog(id)
            || group.banned_until.is_some()
            || blocked
            || self.misses_witness_vote(id)
    }

    pub(super) fn group_of(&self, resource: ResourceId) -> Option<GroupId> {
        self.config
            .groups
            .iter()
            .position(|group| group.members.contains(&resource))
            .map(GroupId::from_index)
    }

    /// Completes leaving, once everything is down and no other node counts on this one.
    fn finish_leaving(&mut self, now: Now) {
        if self.role() != MemberState::Leaving
            || self.groups.iter().any(|group| group.phase != GroupPhase::Idle)
        {
            return;
        }
        let stopped_at = self.groups.iter().map(|group| group.since).max().unwrap_or(now);
        let deadline = stopped_at.max(self.views.leaving_since()) + self.config.timing.deadtime;
        self.schedule.set(Timer::Run, deadline);
        let counted_on = self.other_members().iter().any(|node| {
            let reported = self.peer_report(node);
            reported.is_some_and(|reported| {
                reported.view.is_some_and(|view| view.members.contains(self.config.me))
            })
        });
        if !counted_on || now >= deadline {
            self.views.leave_view(MemberState::Left);
            self.outbox.log(Event::Left);
            self.note_change();
        }
    }
}
