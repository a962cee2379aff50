//! Change of the cluster file while the cluster runs.
//!
//! Owns the staged file, the command to use it, and the moment of activation. The groups that the
//! new file changes ([`crate::staging`]) stop first, and stay down. A member that has stopped them
//! is *ready*, and reports that. When all members are ready, the coordinator proposes a view of the
//! same members under the new file ([`View::file`]). A node activates the file when it installs
//! that view. From then on groups, resources, rules and keys are the new file's. The state of each
//! group is carried over by its tag. Tenures, outstanding grants, leases, incarnations and views
//! stay as they are.
//!
//! A member that is not ready does not vote for such a view. A member that voted begins nothing
//! before that view is installed or void. So no member begins under the new file what another one
//! still runs under the old file, even if the two files name it differently. A node that missed the
//! change activates the file when it has it and is ready; the file is named in the view that the
//! node joined. The run stage starts and stops groups.

use super::Engine;
use super::outbox::QueuedEffect;
use super::place::PlacementPlan;
use crate::codec::Assignment;
use crate::config::Config;
use crate::group::{GroupState, ResourceState};
use crate::operator::{RegisterKey, RegisterVersion, mark};
use crate::peer::{Incarnation, PeerReport};
use crate::schedule::Timer;
use crate::staging::{GroupSet, StagingError};
use crate::surface::{ActionReason, Event, GroupPhase, MemberState, Refusal, View};
use crate::types::{GroupId, NodeId, NodeSet, Now};
use crate::unhashed::Unhashed;
use crate::{limits, staging};

/// The change from one cluster file to the next.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct FileChange {
    /// The staged file, and the hash of the file that was active before the present one.
    staged: Option<StagedFile>,
    previous_file: Unhashed<Option<u64>>,
    wanted: Option<FileRequest>,
    /// Peers with a different cluster file, as far as heard.
    pub(super) other_file: NodeSet,
    files_differ_since: [Option<Now>; limits::NODES],
    /// Peers whose different file was logged.
    logged_files: Unhashed<NodeSet>,
}

/// A staged cluster file.
#[derive(Clone, Debug, Hash)]
struct StagedFile {
    config: Config,
    /// Groups of the active file that must be down when this one becomes active.
    must_stop: GroupSet,
}

/// The newest command for a file, and since when it is known here.
#[derive(Clone, Copy, Debug, Hash)]
struct FileRequest {
    stamp: RegisterVersion,
    file: u32,
    since: Now,
    /// Members that are not ready, while the change is pending.
    unready: NodeSet,
}

impl StagedFile {
    fn mark(&self) -> u32 {
        mark(self.config.file_hash)
    }
}

impl Engine {
    /// Stages a cluster file, in place of one that was staged before. If it is the active file,
    /// nothing stays staged.
    ///
    /// # Errors
    /// The reason why the running cluster cannot change to it. Nothing has changed then.
    pub fn stage(&mut self, now: Now, next: &Config) -> Result<(), StagingError> {
        self.begin_input(now);
        let result = self.check_and_stage(next);
        if result.is_ok() {
            self.note_change();
        }
        self.finish_input(now);
        result
    }

    /// Activates a cluster file at once. For a node that finds the file that was active before it
    /// booted. While the node has agreed to no view, no other node counts on it, so all keys may
    /// differ.
    ///
    /// # Errors
    /// The reason for the refusal. Nothing has changed then.
    pub fn activate_at_boot(&mut self, now: Now, next: &Config) -> Result<(), StagingError> {
        self.begin_input(now);
        let result = self.activate_unless_in_view(now, next);
        self.finish_input(now);
        result
    }

    /// Activates a file at once, unless this node has agreed to a view.
    fn activate_unless_in_view(&mut self, now: Now, next: &Config) -> Result<(), StagingError> {
        if self.views.agreed_epoch() != 0 {
            return Err(StagingError::Busy);
        }
        let must_stop = staging::compare_without_keys(&self.config, next)?;
        if next.file_hash != self.config.file_hash {
            self.file_change.staged = Some(StagedFile { config: next.clone(), must_stop });
            self.activate_staged_file(now, &[]);
        }
        Ok(())
    }

    /// Checks that the running cluster can change to a file, and stages it.
    fn check_and_stage(&mut self, next: &Config) -> Result<(), StagingError> {
        let voted = self.views.ballot().map(|ballot| ballot.file);
        if self.file_change.staged.as_ref().is_some_and(|staged| voted == Some(staged.mark()))
            && !self.is_active_file(voted)
        {
            return Err(StagingError::Busy);
        }
        if next.file_hash == self.config.file_hash {
            if next.keys != self.config.keys {
                return Err(StagingError::Keys);
            }
            self.file_change.staged = None;
            return Ok(());
        }
        let must_stop = staging::compare(&self.config, next)?;
        let hash = next.file_hash;
        self.file_change.staged = Some(StagedFile { config: next.clone(), must_stop });
        self.outbox.log(Event::Staged { hash });
        Ok(())
    }

    /// The hash of the file staged here.
    pub fn staged(&self) -> Option<u64> {
        Some(self.file_change.staged.as_ref()?.config.file_hash)
    }

    /// Members that the change of the file waits for, as far as heard. Empty if no change is under
    /// way.
    pub fn members_delaying_file_change(&self) -> NodeSet {
        match self.requested_file() {
            Some(file) if self.active_file_mark() != file => self.unready_members(file),
            _ => NodeSet::EMPTY,
        }
    }

    /// The active file's mark in heartbeats.
    pub(super) fn active_file_mark(&self) -> u32 {
        mark(self.config.file_hash)
    }

    fn is_active_file(&self, file: Option<u32>) -> bool {
        file == Some(self.active_file_mark())
    }

    /// The staged file's mark, for the heartbeats. 0 without one.
    pub(super) fn staged_file_mark(&self) -> u32 {
        self.file_change.staged.as_ref().map_or(0, StagedFile::mark)
    }

    /// The mark of the file that an operator has requested, if any.
    fn requested_file(&self) -> Option<u32> {
        let (file, _) = self.registers.file()?;
        (file != 0).then_some(file)
    }

    /// Checks an operator's command to use a file, and spreads it.
    pub(super) fn request_file(&mut self, hash: u64) -> Result<(), Refusal> {
        let me = self.config.me;
        let Some(view) = self.view().filter(|_| self.role() == MemberState::Member) else {
            return Err(Refusal::NotNow);
        };
        let file = mark(hash);
        let is_here = hash == self.config.file_hash || self.staged() == Some(hash);
        if !is_here {
            return Err(Refusal::NotStaged(me));
        }
        let mut others = view.members.without(me).iter();
        if let Some(node) = others.find(|node| !self.has_file(*node, file)) {
            return Err(Refusal::NotStaged(node));
        }
        let known = |incarnation: &Incarnation| {
            [hash, self.config.file_hash].contains(&incarnation.reported.file)
        };
        let others = self.other_members();
        let mut incarnations = others.iter().filter_map(|node| self.live_incarnation(node));
        if !incarnations.all(known) {
            return Err(Refusal::Frozen);
        }
        let must_stop = self.file_change.staged.as_ref().map(|staged| staged.must_stop);
        let must_stop = |id: &GroupId| must_stop.is_some_and(|must_stop| must_stop.contains(*id));
        let groups = self.config.group_ids();
        for id in groups.filter(must_stop) {
            let is_any_member = |has_phase: fn(GroupPhase) -> bool| {
                let mut members = view.members.iter();
                members.any(|node| has_phase(self.phase_on(node, id)))
            };
            if is_any_member(|phase| phase == GroupPhase::Blocked) {
                return Err(Refusal::Blocked);
            }
            if self.is_pinned(id) && is_any_member(|phase| phase != GroupPhase::Idle) {
                return Err(Refusal::Untouched);
            }
        }
        self.write_setting(RegisterKey::File, file);
        Ok(())
    }

    /// Whether a member has a file active or staged, as far as heard.
    fn has_file(&self, node: NodeId, file: u32) -> bool {
        let reported = self.peer_report(node);
        reported.is_some_and(|reported| mark(reported.file) == file || reported.next == file)
    }

    /// Whether another member has a file active.
    fn is_active_on_other_member(&self, file: u32) -> bool {
        let others = self.other_members();
        let mut incarnations = others.iter().filter_map(|node| self.live_incarnation(node));
        incarnations.any(|incarnation| mark(incarnation.reported.file) == file)
    }

    /// Members for which a file is neither active nor ready.
    fn unready_members(&self, file: u32) -> NodeSet {
        let me = self.config.me;
        let ready = |node: NodeId| {
            if node == me {
                return self.active_file_mark() == file
                    || (self.staged_file_mark() == file && self.is_ready_for_staged_file());
            }
            self.peer_report(node).is_some_and(|reported| {
                mark(reported.file) == file || (reported.next == file && reported.ready)
            })
        };
        let members = self.members();
        members.iter().filter(|node| !ready(*node)).collect()
    }

    /// Whether the switch to the staged file is due, so that the groups that it changes must stop
    /// now. Either the view already runs the file, or an operator has requested it and every member
    /// has it. If a member lacked the file, the stops would be in vain.
    pub(super) fn is_file_switch_due(&self) -> bool {
        let (Some(staged), Some(view)) = (&self.file_change.staged, self.view()) else {
            return false;
        };
        let file = staged.mark();
        let mut others = view.members.without(self.config.me).iter();
        view.file == file
            || (self.requested_file() == Some(file)
                && self.has_all_remaining_nodes()
                && others.all(|node| self.has_file(node, file)))
    }

    /// Whether a group must be down for the staged file now.
    pub(super) fn must_stop_for_new_file(&self, id: GroupId) -> bool {
        let must_stop =
            self.file_change.staged.as_ref().is_some_and(|staged| staged.must_stop.contains(id));
        must_stop && self.is_file_switch_due()
    }

    /// Whether all groups that the staged file changes are down, and stay so.
    pub(super) fn is_ready_for_staged_file(&self) -> bool {
        let mut ids = self.groups.iter().zip((0..).map(GroupId));
        let down = |staged: &StagedFile| {
            ids.all(|(group, id)| {
                let idle = group.phase == GroupPhase::Idle && !group.claim.may_act();
                idle || !staged.must_stop.contains(id)
            })
        };
        self.is_file_switch_due() && self.file_change.staged.as_ref().is_some_and(down)
    }

    /// The file that a view of these members would activate: it is ordered, and all of them run it
    /// or are ready.
    pub(super) fn file_to_switch_to(&self, members: NodeSet) -> Option<u32> {
        let view = self.view()?;
        let file = self.requested_file()?;
        let all = members == view.members && self.unready_members(file).is_empty();
        (all && view.file != file).then_some(file)
    }

    /// The file of the next view: the one to activate, else that of the present view while a member
    /// runs it.
    pub(super) fn file_for_view(&self, members: NodeSet) -> u32 {
        let runs =
            |file: &u32| *file == self.active_file_mark() || self.is_active_on_other_member(*file);
        let present = self.view().map(|view| view.file).filter(runs);
        let switch = self.file_to_switch_to(members);
        switch.or(present).unwrap_or(self.active_file_mark())
    }

    /// Whether a proposal would change this very view to a file for which this node is not ready.
    pub(super) fn declines_file(&self, author: &PeerReport, ballot: &View) -> bool {
        let Some(view) = self.view() else {
            return false;
        };
        let switch = author.view == self.view() && ballot.file != view.file;
        let ready = self.staged_file_mark() == ballot.file && self.is_ready_for_staged_file();
        switch && !ready && self.active_file_mark() != ballot.file
    }

    /// Follows the command for a file: activates a file that the view already runs, and withdraws
    /// a command that takes too long.
    pub(super) fn advance_file_change(&mut self, now: Now) {
        self.log_file_mismatches(now);
        if self.is_file_switch_due() {
            self.pledge_full_count();
        }
        if self.may_activate_staged_file() {
            let lines = self.plan.lines.clone();
            self.activate_staged_file(now, &lines);
        }
        self.record_request(now);
        let Some(FileRequest { file, since, .. }) =
            self.file_change.wanted.filter(|wanted| wanted.file != 0)
        else {
            return;
        };
        let unready = self.unready_members(file);
        if let Some(wanted) = &mut self.file_change.wanted {
            wanted.unready = unready;
        }
        let is_coordinator =
            self.views.view().is_some_and(|view| view.coordinator == self.config.me);
        if !is_coordinator
            || self.active_file_mark() == file
            || self.is_active_on_other_member(file)
        {
            return;
        }
        let until = since + self.file_change_timeout();
        self.schedule.set(Timer::Agree, until);
        let voting = self.views.ballot().is_some_and(|ballot| ballot.file == file);
        if now >= until && !voting {
            self.write_setting(RegisterKey::File, 0);
            self.record_request(now);
        }
    }

    /// How long a command may take: the stops that it needs, and the votes.
    fn file_change_timeout(&self) -> Now {
        let must_stop = |id: GroupId| {
            self.file_change.staged.as_ref().is_none_or(|staged| staged.must_stop.contains(id))
        };
        let groups = self.config.groups.iter().zip((0..).map(GroupId));
        let members = groups.filter(|(_, id)| must_stop(*id)).flat_map(|(group, _)| &group.members);
        let stops = members.map(|member| self.config.resources[member.index()].stop_timeout);
        limits::SWITCH * self.config.timing.deadtime + stops.sum::<Now>()
    }

    /// Records a new command, and logs the end of the former one.
    fn record_request(&mut self, now: Now) {
        let Some((file, stamp)) = self.registers.file() else {
            return;
        };
        if self.file_change.wanted.is_some_and(|wanted| wanted.stamp == stamp) {
            return;
        }
        if let Some(before) = self.file_change.wanted.filter(|before| before.file != file)
            && before.file == self.staged_file_mark()
        {
            let unready = before.unready;
            self.outbox.log(Event::Withdrawn { unready });
        }
        self.file_change.wanted =
            Some(FileRequest { stamp, file, since: now, unready: NodeSet::EMPTY });
        self.note_change();
    }

    /// Whether this node is ready and its view runs the staged file.
    pub(super) fn may_activate_staged_file(&self) -> bool {
        let file = self.view().map(|view| view.file);
        file == Some(self.staged_file_mark()) && self.is_ready_for_staged_file()
    }

    /// Activates the staged file. `lines` is the plan so far.
    pub(super) fn activate_staged_file(&mut self, now: Now, lines: &[Option<Assignment>]) {
        let Some(StagedFile { config, must_stop }) = self.file_change.staged.take() else {
            return;
        };
        let from = staging::match_groups(&self.config, &config);
        self.gates.adopt(&self.config, &config);
        let old = core::mem::replace(&mut self.config, config);
        self.size = super::resize::ClusterSize::new(&self.config);
        self.codec.adopt_keys(&self.config);
        self.registers.adopt(&self.config);
        self.resources
            .resize(self.config.resources.len(), ResourceState::Idle)
            .expect("same capacity");
        self.carry_over_groups(&old, &from, must_stop);
        self.locate_replicas();
        self.carry_over_plan(&from, lines);
        self.grants.adopt(&self.config);
        if let Some(witness) = &mut self.witness {
            witness.set_wait(self.grants.longest);
        }
        for node in self.other_nodes() {
            if let Some(incarnation) = &mut self.detection.peers[node.index()].incarnation {
                incarnation.reported.regroup(&from);
                let hash = incarnation.reported.file;
                self.note_peer_file(now, node, hash);
            }
        }
        *self.file_change.previous_file = Some(old.file_hash);
        let hash = self.config.file_hash;
        let before = old.file_hash;
        self.outbox.push(QueuedEffect::Adopted(hash));
        self.outbox.log(Event::Adopted { hash, before });
        self.stop_removed_resources(now);
        self.forget_failures();
        self.note_change();
    }

    /// Stops the addresses that were removed from groups which go on running. No other group has
    /// them ([`crate::staging`]), so nothing waits for that.
    fn stop_removed_resources(&mut self, now: Now) {
        for resource in self.config.resource_ids() {
            if self.group_of(resource).is_none() {
                self.stop_resource(now, resource, ActionReason::Move);
            }
        }
    }

    /// Carries the state of each group over to the group with the same tag. A group that was
    /// redefined has no failures yet, but its tenures still count.
    fn carry_over_groups(
        &mut self,
        old_config: &Config,
        from: &staging::OldGroupIds,
        must_stop: GroupSet,
    ) {
        let old =
            core::mem::replace(&mut self.groups, from.iter().map(|_| GroupState::new()).collect());
        for ((group, from), new_group) in self.groups.iter_mut().zip(from).zip(&self.config.groups)
        {
            let Some(from) = from else { continue };
            *group = old[from.index()].clone();
            group.awaits = None;
            // The members may have other positions now.
            let later = |at: usize| old_config.groups[from.index()].members.iter().skip(at);
            let position =
                |at| new_group.members.iter().position(|member| later(at).any(|old| old == member));
            group.restart_at_member = group.restart_at_member.and_then(position);
            if must_stop.contains(*from) {
                group.failures = 0;
                group.banned_until = None;
                group.unguarded = false;
                group.unplaced = false;
            }
        }
    }

    /// Starts the coordinator's new plan from where groups were, as far as they may still run
    /// there. It is newer than any plan of this view. The other members wait for it.
    fn carry_over_plan(&mut self, from: &staging::OldGroupIds, lines: &[Option<Assignment>]) {
        let is_coordinator =
            self.views.view().is_some_and(|view| view.coordinator == self.config.me);
        let before =
            core::mem::replace(&mut self.plan, PlacementPlan::empty(self.config.groups.len()));
        if !is_coordinator {
            return;
        }
        self.plan.version = before.version + 1;
        for (n, group) in self.config.groups.iter().enumerate() {
            let line = from[n].and_then(|from| *lines.get(from.index())?);
            let is_allowed = |line: &Assignment| line.nodes.iter().all(|node| group.may_run(node));
            self.plan.lines[n] = line.filter(is_allowed);
        }
    }

    /// Records which file a peer runs.
    pub(super) fn note_peer_file(&mut self, now: Now, peer: NodeId, hash: u64) {
        let differs = hash != self.config.file_hash;
        if differs == self.file_change.other_file.contains(peer) {
            return;
        }
        self.file_change.files_differ_since[peer.index()] = differs.then_some(now);
        self.file_change.other_file = if differs {
            self.file_change.other_file.with(peer)
        } else {
            self.file_change.other_file.without(peer)
        };
        self.note_change();
    }

    /// Logs that a peer runs another file. During a change of the file, one of the two nodes
    /// activates it a little earlier, and that is not logged. Nor is the file of a booting node's
    /// image, which it runs until it has loaded the applied one.
    fn log_file_mismatches(&mut self, now: Now) {
        let settle = limits::SWITCH * self.config.timing.deadtime;
        for peer in self.other_nodes() {
            let is_logged = self.file_change.logged_files.contains(peer);
            let Some(since) = self.file_change.files_differ_since[peer.index()] else {
                if is_logged {
                    *self.file_change.logged_files = self.file_change.logged_files.without(peer);
                    let hash = self.config.file_hash;
                    self.outbox.log(Event::OtherFile { peer, yes: false, hash });
                }
                continue;
            };
            let Some(incarnation) = &self.detection.peers[peer.index()].incarnation else {
                continue;
            };
            let hash = incarnation.reported.file;
            let switching = [self.staged(), *self.file_change.previous_file].contains(&Some(hash));
            let roles = [self.role(), incarnation.reported.standing.role()];
            let wait = match (roles.contains(&MemberState::Observer), switching) {
                (true, _) => limits::LOAD_FILE.max(settle),
                (false, true) => settle,
                (false, false) => Now::ZERO,
            };
            if is_logged || now < since + wait {
                self.schedule.set(Timer::Agree, since + wait);
                continue;
            }
            *self.file_change.logged_files = self.file_change.logged_files.with(peer);
            self.outbox.log(Event::OtherFile { peer, yes: true, hash });
        }
    }
}
