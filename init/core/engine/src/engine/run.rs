//! Stage five: groups and resources. Which run here, and which must not.
//!
//! Owns every start and stop. A start needs the plan, a lease, and the certainty that no other node
//! may still act as a holder. A stop needs nothing. A lost lease or a newer tenure stops the
//! exclusive resources first, all at once.

use super::Engine;
use super::desired_state::Desired;
use super::outbox::Queued;
use crate::claims::{self, Claim, Hold, Verdict};
use crate::codec::Standing;
use crate::config::{SplitBrain, Tie};
use crate::engine::recover::StartFailure;
use crate::group::{self, Member};
use crate::limits;
use crate::membership::Authority;
use crate::schedule::Timer;
use crate::surface::{Cause, Event, Fatal, Gone, MemberState, Phase, Reason, View};
use crate::types::{GroupId, NodeId, Now, ResourceId};

impl Engine {
    pub(super) fn run(&mut self, now: Now) {
        self.schedule.clear(Timer::Run);
        for n in 0..self.config.groups.len() {
            let group = GroupId::from_index(n);
            self.watch_guard(group);
            self.expire_bans(now, group);
            self.watch_servers(now, group);
            self.weigh(group);
            self.meet(now, group);
            let desired = self.desired_state(now, group);
            self.watch_suspension(now, group, desired);
            match (desired, self.groups[n].phase) {
                (Desired::Run(cause), _) if self.is_at_rest(group) && self.may_take(now, group) => {
                    self.begin(now, group, cause);
                }
                (Desired::Rest(reason), Phase::Starting | Phase::Running) => {
                    if self.is_parting(group) {
                        self.outbox.log(Event::Parts { group });
                    }
                    self.end(now, group, reason);
                }
                // A group that no node can run at present is still meant to run.
                (Desired::Rest(_), _) => {
                    self.groups[n].is_interrupted &= self.plan.nodes(group).is_empty()
                        && !self.registers.standby(self.config.me);
                }
                (Desired::Yield, Phase::Starting | Phase::Running) => {
                    self.interrupt(now, group);
                    self.give_way(now, group);
                }
                (Desired::Yield, Phase::Stopping | Phase::Blocked) => self.give_way(now, group),
                _ => {}
            }
            self.tend_replica(now, group);
            self.advance(now, group);
            self.watch_release(now, group);
        }
        self.watch_members(now);
        self.fence(now);
        self.leave(now);
    }

    /// Logs when this node's watchdog no longer keeps the bound of a guarded group.
    fn watch_guard(&mut self, id: GroupId) {
        let unguarded = self.role() == MemberState::Member && self.is_unguarded(id);
        if unguarded != self.groups[id.index()].unguarded {
            self.groups[id.index()].unguarded = unguarded;
            if unguarded {
                let granted = self.watchdog();
                self.outbox.log(Event::Unguarded { group: id, granted });
            }
            self.changed();
        }
    }

    /// Decides who gives way when another holder is heard.
    fn meet(&mut self, now: Now, id: GroupId) {
        for peer in self.others() {
            let Some(theirs) = self.reported(peer).map(|reported| reported.claim(id)) else {
                continue;
            };
            let ours = self.groups[id.index()].claim;
            match claims::judge(&ours, self.config.me, &theirs, peer) {
                // Another node holds the group already, so there is no time for an orderly stop.
                Verdict::Peace
                    if self.groups[id.index()].phase == Phase::Stopping
                        && theirs.hold == Hold::Holding
                        && ours.over != Some((theirs.tenure, peer)) =>
                {
                    self.give_way(now, id);
                }
                Verdict::Peace => {}
                Verdict::Superseded => {
                    self.outbox.log(Event::Superseded {
                        group: id,
                        epoch: ours.tenure,
                        by: peer,
                        newer: theirs.tenure,
                    });
                    self.give_way(now, id);
                }
                // Where votes decide, the newer view has the decisions that the older one missed.
                Verdict::Unrelated if self.counts_votes() && self.is_newer_than(now, peer) => {}
                Verdict::Unrelated => {
                    self.outbox.log(Event::Conflict {
                        group: id,
                        peer,
                        ours: ours.tenure,
                        theirs: theirs.tenure,
                    });
                    self.give_way(now, id);
                }
                Verdict::Kept => {
                    let against = Some((theirs.tenure, peer));
                    if self.groups[id.index()].kept != against {
                        self.groups[id.index()].kept = against;
                        self.outbox.log(Event::Kept { group: id, from: peer });
                        self.announce(id);
                        self.changed();
                    }
                }
            }
        }
    }

    /// Whether this node holds a lease under a newer view than a peer's.
    fn is_newer_than(&self, now: Now, peer: NodeId) -> bool {
        let theirs = self.reported(peer).and_then(|reported| reported.view);
        let epoch = |view: Option<View>| view.map_or(0, |view| view.epoch);
        self.holds_lease(now) && epoch(self.view()) > epoch(theirs)
    }

    /// Whether no other node may still act as a holder.
    pub(super) fn may_take(&mut self, now: Now, id: GroupId) -> bool {
        // When this node voted for a newer view, it reported that it holds nothing. This must stay
        // true.
        if self.is_clone(id) {
            return true;
        }
        let me = self.config.me;
        let mut may = self.views.ballot().is_none_or(|ballot| ballot.coordinator == me);
        let guarded = self.config.groups[id.index()].guarded;
        let window = (limits::MISSED * self.config.timing.keepalive).max(self.grants.wait(guarded));
        // A member's last report is not always enough. A member that no longer receives this node's
        // heartbeats may have continued alone, or with the arbiter's vote.
        let trusts_reports = self.is_exclusive() && self.witness.is_none();
        for node in self.others() {
            // Another incarnation of that node wants to join. Its claims are not known yet.
            may &= !self.detection.peers[node.index()].knocks(now, window);
            may &= if self.is_member(node) {
                self.has_let_go(node, id) && (trusts_reports || self.renews(now, node))
            } else {
                self.is_clear(now, node, guarded) && !self.decides_apart(node, id)
            };
        }
        may
    }

    /// Whether a node outside the view holds nothing any more. No member has an outstanding grant
    /// to it, so its lease and release are over. It might have a lease by the arbiter instead,
    /// unless this view may decide or the node is certainly gone.
    pub(super) fn is_clear(&mut self, now: Now, node: NodeId, guarded: bool) -> bool {
        let until = self.grants.until(node, self.grants.wait(guarded));
        let until = until.unwrap_or(Now::ZERO);
        self.schedule.set(Timer::Run, until);
        let outstanding = |fellow: NodeId| {
            self.reported(fellow).is_none_or(|reported| {
                let outstanding =
                    if guarded { reported.outstanding_guarded } else { reported.outstanding };
                reported.view != self.view() || outstanding.contains(node)
            })
        };
        let members = self.members();
        now >= until
            && !self.fellows().iter().any(outstanding)
            && (self.gone(now, node).is_some() || (!self.fences() && self.may_decide(now, members)))
    }

    /// Proof beyond silence that a node holds nothing. It is valid for W only, of its file or this
    /// node's: after its hold-back, a new incarnation may decide for itself. Where nodes are
    /// fenced, it would have to switch this one off first.
    pub(super) fn gone(&self, now: Now, node: NodeId) -> Option<Gone> {
        let (gone, at) = self.grants.absent[node.index()].gone?;
        let incarnation = self.incarnation(node);
        let theirs =
            incarnation.map_or(self.grants.longest, |incarnation| incarnation.reported.bound);
        let lasts = self.fences() || matches!(gone, Gone::DeclaredDead | Gone::Fenced);
        (lasts || now < at + self.grants.longest.min(theirs)).then_some(gone)
    }

    /// Whether a node outside the view is heard and holds the group, or could take it by a view of
    /// its own. Then the views merge first. It cannot take the group if this view decides by votes:
    /// its own view then decides nothing any more.
    fn decides_apart(&self, node: NodeId, id: GroupId) -> bool {
        let members = self.members();
        let voted = self.counts_votes()
            && (self.witness.is_some() || self.electorate().authority(members) == Authority::Own);
        self.reported(node).is_some_and(|reported| {
            let apart = reported.view.is_some() && reported.standing == Standing::Member;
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
    fn has_let_go(&self, node: NodeId, id: GroupId) -> bool {
        let runs = self.config.groups[id.index()].may_run(node)
            || self.file_change.other_file.contains(node);
        self.reported(node).is_some_and(|reported| {
            let follows = reported.plan == self.plan.version || !runs;
            reported.view == self.view() && follows && !reported.claim(id).may_act()
        })
    }

    /// Whether a part of the cluster can be outvoted. Not in a pair with an arbiter, where both
    /// halves have equal votes.
    pub(super) fn counts_votes(&self) -> bool {
        let arbiter = matches!(self.rule(), SplitBrain::Votes(Tie::Arbiter { .. }));
        let pair = arbiter && self.node_count() == 2;
        !self.decides_alone() && !pair
    }

    /// Whether every node may decide without asking anybody.
    pub(super) fn decides_alone(&self) -> bool {
        matches!(self.rule(), SplitBrain::Accept | SplitBrain::Fence)
    }

    /// Whether at most one part of the cluster may decide, whichever links are cut.
    pub(super) fn is_exclusive(&self) -> bool {
        !matches!(
            self.rule(),
            SplitBrain::Accept | SplitBrain::Votes(Tie::Arbiter { exclusive: false })
        )
    }

    /// Begins a new tenure and starts the group. An instance of a clone has no tenure.
    pub(super) fn begin(&mut self, now: Now, id: GroupId, cause: Cause) {
        let reason = cause.reason();
        let group = &mut self.groups[id.index()];
        group.phase = Phase::Starting;
        group.since = now;
        group.reason = reason;
        self.changed();
        let is_restart = self.is_last_holder(self.config.me, id);
        if self.is_clone(id) {
            return self.outbox.log(Event::Starting { group: id, epoch: 0, reason });
        }
        let epoch = self.views.next_epoch();
        let me = self.config.me;
        let resumes = self.would_resume(id);
        let over = self.groups[id.index()].newest_other(me);
        let group = &mut self.groups[id.index()];
        group.claim = Claim { hold: Hold::Holding, tenure: epoch, over };
        group.yielding = false;
        group.release_by = None;
        group.kept = None;
        group.is_interrupted = false;
        group.suspended_until = None;
        let released = |node: NodeId| {
            let reported = self.reported(node);
            self.is_member(node)
                && reported.is_some_and(|reported| reported.claim(id).hold == Hold::Released)
        };
        match over {
            _ if resumes => self.outbox.log(Event::Resumed { group: id, epoch }),
            _ if is_restart => {
                let reason = if reason == Reason::Failover { Reason::Recover } else { reason };
                self.outbox.log(Event::Starting { group: id, epoch, reason });
            }
            Some((_, from)) if !released(from) => {
                let gone = self.gone(now, from).unwrap_or(Gone::Silent);
                let removed = self.grants.absent[from.index()].evidence;
                let mut evidence = removed.unwrap_or_else(|| self.evidence(now, from, gone));
                evidence.gone = gone;
                evidence.ping = self.ping_age(now);
                if gone == Gone::Silent && self.alive(from).is_none() {
                    evidence.silent = self.silent(now, from);
                }
                self.outbox.log(Event::Takeover { group: id, from, epoch, evidence });
            }
            _ => self.outbox.log(Event::Starting { group: id, epoch, reason }),
        }
    }

    /// Stops a group in order.
    pub(super) fn end(&mut self, now: Now, id: GroupId, reason: Reason) {
        let exclusive = !self.is_clone(id);
        let group = &mut self.groups[id.index()];
        if exclusive && group.claim.may_act() {
            group.claim.hold = Hold::Releasing;
        }
        group.redo = None;
        group.phase = Phase::Stopping;
        group.since = now;
        group.reason = reason;
        self.outbox.log(Event::Stopping { group: id, reason });
        self.changed();
    }

    /// Stops the exclusive resources at once, then the rest.
    fn give_way(&mut self, now: Now, id: GroupId) {
        if self.groups[id.index()].yielding || !self.groups[id.index()].claim.may_act() {
            return;
        }
        if self.groups[id.index()].phase != Phase::Stopping {
            self.end(now, id, Reason::Yield);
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
        group.reason = Reason::Yield;
        group.release_by = Some(release_by);
        for resource in self.config.groups[id.index()].members.clone() {
            if self.config.exclusivity(resource).stops_at_once() {
                self.make_demotion_urgent(resource);
                self.stop(now, resource, Reason::Yield);
            }
        }
    }

    /// Logs once that a group waits for another one.
    pub(super) fn awaits(&mut self, id: GroupId, first: Option<GroupId>) {
        let known = core::mem::replace(&mut self.groups[id.index()].awaits, first);
        if let Some(first) = first.filter(|first| known != Some(*first)) {
            self.outbox.log(Event::Awaits { group: id, first });
        }
    }

    /// Requests the stop of a resource, unless it is down or already stopping.
    pub(super) fn stop(&mut self, now: Now, resource: ResourceId, reason: Reason) {
        let member = &mut self.resources[resource.index()];
        if !matches!(member, Member::Idle | Member::Stopping { .. } | Member::Stuck) {
            *member =
                Member::Stopping { by: now + self.config.resources[resource.index()].stop_timeout };
            self.close_gate(now, resource);
            self.outbox.push(Queued::Stop(resource, reason));
        }
    }

    /// Takes the next step of a start or stop under way.
    pub(super) fn advance(&mut self, now: Now, id: GroupId) {
        match self.groups[id.index()].phase {
            Phase::Starting => self.advance_start(now, id),
            Phase::Stopping => self.advance_stop(now, id),
            Phase::Blocked => self.let_go(id),
            Phase::Running => self.start_added(now, id),
            Phase::Idle => {}
        }
    }

    /// Starts the addresses that a new cluster file added to a running group. The group stays
    /// running meanwhile, so the groups that depend on it are not disturbed.
    fn start_added(&mut self, now: Now, id: GroupId) {
        for n in 0..self.config.groups[id.index()].members.len() {
            let resource = self.config.groups[id.index()].members[n];
            if self.resources[resource.index()] == Member::Idle
                && self.config.exclusivity(resource).is_gated()
                && self.holds_lease(now)
                && !self.is_pinned(id)
            {
                self.start(now, resource, Reason::Start);
            }
        }
    }

    fn start(&mut self, now: Now, resource: ResourceId, reason: Reason) {
        let by = now + self.config.resources[resource.index()].start_timeout;
        self.resources[resource.index()] = Member::Starting { by };
        self.note_mount(resource);
        // The resource may send as soon as it is told to start.
        self.open_gate(now, resource);
        self.outbox.push(Queued::Start(resource, reason));
    }

    pub(super) fn may_start_early(&self, id: GroupId, resource: ResourceId) -> bool {
        let file = &self.config.resources[resource.index()];
        file.starts_early
            && !file.exclusivity.is_exclusive()
            && !self.groups[id.index()].starts_in_order
    }

    fn advance_start(&mut self, now: Now, id: GroupId) {
        if self.redo(now, id) {
            return;
        }
        let mut is_waiting = false;
        for resource in self.config.groups[id.index()].members.clone() {
            let is_shared = !self.config.exclusivity(resource).is_exclusive();
            if is_waiting && !self.may_start_early(id, resource) {
                return;
            }
            match self.resources[resource.index()] {
                Member::Running => {}
                Member::Idle => {
                    self.start(now, resource, self.groups[id.index()].reason);
                    is_waiting = true;
                }
                Member::Starting { .. } => is_waiting = true,
                Member::Failed | Member::Blocked | Member::Stopping { .. } | Member::Stuck => {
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
        self.groups[id.index()].phase = Phase::Running;
        self.groups[id.index()].since = now;
        self.groups[id.index()].starts_in_order = false;
        self.outbox.log(Event::Started { group: id, took });
        self.changed();
    }

    fn advance_stop(&mut self, now: Now, id: GroupId) {
        let reason = self.groups[id.index()].reason;
        let file = &self.config.groups[id.index()];
        let down = |resource: &ResourceId| self.resources[resource.index()] == Member::Idle;
        let next = file.members.iter().rev().find(|resource| !down(resource)).copied();
        // The other nodes rely on a guarded group being released in time. So do not wait for a
        // resource behind a closed gate, whose stop a driver can delay.
        let hurries = file.guarded && self.groups[id.index()].yielding;
        let is_passed = |resource: &&ResourceId| {
            down(resource) || (hurries && self.stops_behind_gate(**resource))
        };
        if let Some(&resource) = file.members.iter().rfind(|resource| !is_passed(resource))
            && self.groups[id.index()].suspended_until.is_none()
        {
            self.stop(now, resource, reason);
        }
        self.let_go(id);
        if next.is_some_and(|next| self.resources[next.index()] == Member::Stuck) {
            self.block(now, id);
        }
        if next.is_none() {
            let group = &mut self.groups[id.index()];
            group.phase = Phase::Idle;
            group.since = now;
            group.yielding = false;
            self.outbox.log(Event::Stopped { group: id });
            self.changed();
        }
    }

    /// Releases the group once its exclusive resources are confirmed down. Another node may take it
    /// then.
    fn let_go(&mut self, id: GroupId) {
        let down = |resource: ResourceId| self.resources[resource.index()] == Member::Idle;
        let released = group::exclusive(&self.config, &self.config.groups[id.index()]).all(down);
        let group = &mut self.groups[id.index()];
        if released && group.claim.hold == Hold::Releasing {
            group.claim.hold = Hold::Released;
            group.release_by = None;
            let epoch = group.claim.tenure;
            self.outbox.log(Event::Released { group: id, epoch });
            self.changed();
        }
    }

    /// Resets the node if a release is not confirmed in time and may still act.
    fn watch_release(&mut self, now: Now, id: GroupId) {
        let release_by = self.groups[id.index()].release_by;
        if let Some(by) = release_by.filter(|_| !self.is_silenced(id)) {
            self.schedule.set(Timer::Run, by);
            if now >= by {
                self.outbox.reset(Fatal::ReleaseOverdue, None);
            }
        }
    }

    /// Handles starts and stops that take too long.
    fn watch_members(&mut self, now: Now) {
        self.extend_timeouts_of_members(now);
        for resource in self.config.resource_ids() {
            match self.resources[resource.index()] {
                Member::Starting { by } if now >= by => {
                    self.start_failed(now, resource, StartFailure::Overdue);
                }
                Member::Stopping { by } if now >= by => {
                    self.stop_failed(now, resource);
                }
                Member::Starting { by } | Member::Stopping { by } => {
                    self.schedule.set(Timer::Run, by);
                }
                Member::Idle
                | Member::Running
                | Member::Failed
                | Member::Blocked
                | Member::Stuck => {}
            }
        }
        self.leaves_stuck();
    }

    /// Whether a resource has started early, and a member before it is not running yet.
    pub fn awaits_earlier_member(&self, resource: ResourceId) -> bool {
        let is_starting =
            |member: &ResourceId| matches!(self.resources[member.index()], Member::Starting { .. });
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
                    Member::Starting { by } => *by = now + file.start_timeout,
                    Member::Stopping { by } => *by = now + file.stop_timeout,
                    _ => {}
                }
            }
        }
    }

    /// Whether the group must not run here at present: it failed, its stop failed, it is guarded
    /// and this node's watchdog does not keep the bound that others count on, or only other members
    /// can get a lease.
    pub(super) fn is_barred(&self, id: GroupId) -> bool {
        let group = &self.groups[id.index()];
        let blocked = group.phase == Phase::Blocked;
        self.is_unguarded(id)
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
    fn leave(&mut self, now: Now) {
        if self.role() != MemberState::Leaving
            || self.groups.iter().any(|group| group.phase != Phase::Idle)
        {
            return;
        }
        let stopped_at = self.groups.iter().map(|group| group.since).max().unwrap_or(now);
        let patience = stopped_at.max(self.views.leaving_since()) + self.config.timing.deadtime;
        self.schedule.set(Timer::Run, patience);
        let counted_on = self.fellows().iter().any(|node| {
            let reported = self.reported(node);
            reported.is_some_and(|reported| {
                reported.view.is_some_and(|view| view.members.contains(self.config.me))
            })
        });
        if !counted_on || now >= patience {
            self.views.give_up(MemberState::Left);
            self.outbox.log(Event::Left);
            self.changed();
        }
    }
}
