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
use super::outbox::Queued;
use super::place::Plan;
use crate::codec::Assigned;
use crate::config::Config;
use crate::group::{Group, Member};
use crate::operator::{Key, Stamp, mark};
use crate::peer::{Incarnation, Reported};
use crate::schedule::Timer;
use crate::staging::{GroupSet, Unfit};
use crate::surface::{Event, MemberState, Phase, Reason, Refusal, View};
use crate::types::{GroupId, NodeId, NodeSet, Now};
use crate::unhashed::Unhashed;
use crate::{limits, staging};

/// The change from one cluster file to the next.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct FileChange {
    /// The staged file, and the hash of the file that was active before the present one.
    staged: Option<Staged>,
    left_file: Unhashed<Option<u64>>,
    wanted: Option<Wanted>,
    /// Peers with a different cluster file, as far as heard. Since when the files differ. Peers
    /// whose difference was logged.
    pub(super) other_file: NodeSet,
    files_differ_since: [Option<Now>; limits::NODES],
    logged_files: Unhashed<NodeSet>,
}

/// A staged cluster file.
#[derive(Clone, Debug, Hash)]
struct Staged {
    config: Config,
    /// Groups of the active file that must be down when this one becomes active.
    parts: GroupSet,
}

/// The newest command for a file, and since when it is known here.
#[derive(Clone, Copy, Debug, Hash)]
struct Wanted {
    stamp: Stamp,
    file: u32,
    since: Now,
    /// Members that are not ready, while the change is pending.
    unready: NodeSet,
}

impl Staged {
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
    pub fn stage(&mut self, now: Now, next: &Config) -> Result<(), Unfit> {
        self.enter(now);
        let fit = self.examine(next);
        if fit.is_ok() {
            self.changed();
        }
        self.decide(now);
        fit
    }

    /// Activates a cluster file at once. For a node that finds the file that was active before it
    /// booted. While the node has agreed to no view, no other node counts on it, so all keys may
    /// differ.
    ///
    /// # Errors
    /// The reason for the refusal. Nothing has changed then.
    pub fn begin_with(&mut self, now: Now, next: &Config) -> Result<(), Unfit> {
        self.enter(now);
        let begun = self.go_over(now, next);
        self.decide(now);
        begun
    }

    fn go_over(&mut self, now: Now, next: &Config) -> Result<(), Unfit> {
        if self.views.agreed() != 0 {
            return Err(Unfit::Busy);
        }
        let parts = staging::compare_alone(&self.config, next)?;
        if next.file_hash != self.config.file_hash {
            self.file_change.staged = Some(Staged { config: next.clone(), parts });
            self.adopt(now, &[]);
        }
        Ok(())
    }

    fn examine(&mut self, next: &Config) -> Result<(), Unfit> {
        let voted = self.views.ballot().map(|ballot| ballot.file);
        if self.file_change.staged.as_ref().is_some_and(|staged| voted == Some(staged.mark()))
            && !self.runs(voted)
        {
            return Err(Unfit::Busy);
        }
        if next.file_hash == self.config.file_hash {
            if next.keys != self.config.keys {
                return Err(Unfit::Keys);
            }
            self.file_change.staged = None;
            return Ok(());
        }
        let parts = staging::compare(&self.config, next)?;
        let hash = next.file_hash;
        self.file_change.staged = Some(Staged { config: next.clone(), parts });
        self.outbox.log(Event::Staged { hash });
        Ok(())
    }

    /// The hash of the file staged here.
    pub fn staged(&self) -> Option<u64> {
        Some(self.file_change.staged.as_ref()?.config.file_hash)
    }

    /// Members that the change of the file waits for, as far as heard. Empty if no change is under
    /// way.
    pub fn switch_waits_for(&self) -> NodeSet {
        match self.wanted_file() {
            Some(file) if self.file() != file => self.unready(file),
            _ => NodeSet::EMPTY,
        }
    }

    /// The active file's mark in heartbeats.
    pub(super) fn file(&self) -> u32 {
        mark(self.config.file_hash)
    }

    fn runs(&self, file: Option<u32>) -> bool {
        file == Some(self.file())
    }

    /// The staged file's mark, for the heartbeats. 0 without one.
    pub(super) fn next_file(&self) -> u32 {
        self.file_change.staged.as_ref().map_or(0, Staged::mark)
    }

    /// The file that operators ordered, if any.
    fn wanted_file(&self) -> Option<u32> {
        let (file, _) = self.registers.file()?;
        (file != 0).then_some(file)
    }

    /// Checks an operator's command to use a file, and spreads it.
    pub(super) fn want_file(&mut self, hash: u64) -> Result<(), Refusal> {
        let me = self.config.me;
        let Some(view) = self.view().filter(|_| self.role() == MemberState::Member) else {
            return Err(Refusal::NotNow);
        };
        let file = mark(hash);
        let here = hash == self.config.file_hash || self.staged() == Some(hash);
        if !here {
            return Err(Refusal::NotStaged(me));
        }
        let mut others = view.members.without(me).iter();
        if let Some(node) = others.find(|node| !self.has(*node, file)) {
            return Err(Refusal::NotStaged(node));
        }
        let known = |incarnation: &Incarnation| {
            [hash, self.config.file_hash].contains(&incarnation.reported.file)
        };
        let fellows = self.fellows();
        let mut incarnations = fellows.iter().filter_map(|node| self.alive(node));
        if !incarnations.all(known) {
            return Err(Refusal::Frozen);
        }
        let parts = self.file_change.staged.as_ref().map(|staged| staged.parts);
        let parts = |id: &GroupId| parts.is_some_and(|parts| parts.contains(*id));
        let groups = self.config.group_ids();
        for id in groups.filter(parts) {
            let is = |what: fn(Phase) -> bool| {
                let mut members = view.members.iter();
                members.any(|node| what(self.phase_on(node, id)))
            };
            if is(|phase| phase == Phase::Blocked) {
                return Err(Refusal::Blocked);
            }
            if self.is_pinned(id) && is(|phase| phase != Phase::Idle) {
                return Err(Refusal::Untouched);
            }
        }
        self.order(Key::File, file);
        Ok(())
    }

    /// Whether a member has a file active or staged, as far as heard.
    fn has(&self, node: NodeId, file: u32) -> bool {
        let reported = self.reported(node);
        reported.is_some_and(|reported| mark(reported.file) == file || reported.next == file)
    }

    /// Whether another member has a file active.
    fn is_run_by_a_fellow(&self, file: u32) -> bool {
        let fellows = self.fellows();
        let mut incarnations = fellows.iter().filter_map(|node| self.alive(node));
        incarnations.any(|incarnation| mark(incarnation.reported.file) == file)
    }

    /// Members for which a file is neither active nor ready.
    fn unready(&self, file: u32) -> NodeSet {
        let me = self.config.me;
        let ready = |node: NodeId| {
            if node == me {
                return self.file() == file
                    || (self.next_file() == file && self.is_clear_of_file());
            }
            self.reported(node).is_some_and(|reported| {
                mark(reported.file) == file || (reported.next == file && reported.ready)
            })
        };
        let members = self.members();
        members.iter().filter(|node| !ready(*node)).collect()
    }

    /// Whether the switch to the staged file is due, so that the groups that it changes must stop
    /// now. Either the view already runs the file, or an operator has requested it and every member
    /// has it. If a member lacked the file, the stops would be in vain.
    pub(super) fn is_called_for(&self) -> bool {
        let (Some(staged), Some(view)) = (&self.file_change.staged, self.view()) else {
            return false;
        };
        let file = staged.mark();
        let mut fellows = view.members.without(self.config.me).iter();
        view.file == file
            || (self.wanted_file() == Some(file)
                && self.has_all_that_stay()
                && fellows.all(|node| self.has(node, file)))
    }

    /// Whether a group must be down for the staged file now.
    pub(super) fn is_parting(&self, id: GroupId) -> bool {
        let parts =
            self.file_change.staged.as_ref().is_some_and(|staged| staged.parts.contains(id));
        parts && self.is_called_for()
    }

    /// Whether all groups that the staged file changes are down, and stay so.
    pub(super) fn is_clear_of_file(&self) -> bool {
        let mut ids = self.groups.iter().zip((0..).map(GroupId));
        let down = |staged: &Staged| {
            ids.all(|(group, id)| {
                let idle = group.phase == Phase::Idle && !group.claim.may_act();
                idle || !staged.parts.contains(id)
            })
        };
        self.is_called_for() && self.file_change.staged.as_ref().is_some_and(down)
    }

    /// The file that a view of these members would activate: it is ordered, and all of them run it
    /// or are ready.
    pub(super) fn switches_to(&self, members: NodeSet) -> Option<u32> {
        let view = self.view()?;
        let file = self.wanted_file()?;
        let all = members == view.members && self.unready(file).is_empty();
        (all && view.file != file).then_some(file)
    }

    /// The file of the next view: the one to activate, else that of the present view while a member
    /// runs it.
    pub(super) fn file_of(&self, members: NodeSet) -> u32 {
        let runs = |file: &u32| *file == self.file() || self.is_run_by_a_fellow(*file);
        let present = self.view().map(|view| view.file).filter(runs);
        let switch = self.switches_to(members);
        switch.or(present).unwrap_or(self.file())
    }

    /// Whether a proposal would change this very view to a file for which this node is not ready.
    pub(super) fn declines_file(&self, author: &Reported, ballot: &View) -> bool {
        let Some(view) = self.view() else {
            return false;
        };
        let switch = author.view == self.view() && ballot.file != view.file;
        let ready = self.next_file() == ballot.file && self.is_clear_of_file();
        switch && !ready && self.file() != ballot.file
    }

    /// Follows the command for a file: activates a file that the view already runs, and withdraws
    /// a command that takes too long.
    pub(super) fn switch(&mut self, now: Now) {
        self.watch_files(now);
        if self.is_called_for() {
            self.pledge_full_count();
        }
        if self.may_adopt() {
            let lines = self.plan.lines.clone();
            self.adopt(now, &lines);
        }
        self.record_request(now);
        let Some(Wanted { file, since, .. }) =
            self.file_change.wanted.filter(|wanted| wanted.file != 0)
        else {
            return;
        };
        let unready = self.unready(file);
        if let Some(wanted) = &mut self.file_change.wanted {
            wanted.unready = unready;
        }
        let leads = self.views.view().is_some_and(|view| view.coordinator == self.config.me);
        if !leads || self.file() == file || self.is_run_by_a_fellow(file) {
            return;
        }
        let until = since + self.switch_bound();
        self.schedule.set(Timer::Agree, until);
        let voting = self.views.ballot().is_some_and(|ballot| ballot.file == file);
        if now >= until && !voting {
            self.order(Key::File, 0);
            self.record_request(now);
        }
    }

    /// How long a command may take: the stops that it needs, and the votes.
    fn switch_bound(&self) -> Now {
        let parts = |id: GroupId| {
            self.file_change.staged.as_ref().is_none_or(|staged| staged.parts.contains(id))
        };
        let groups = self.config.groups.iter().zip((0..).map(GroupId));
        let members = groups.filter(|(_, id)| parts(*id)).flat_map(|(group, _)| &group.members);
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
            && before.file == self.next_file()
        {
            let unready = before.unready;
            self.outbox.log(Event::Withdrawn { unready });
        }
        self.file_change.wanted = Some(Wanted { stamp, file, since: now, unready: NodeSet::EMPTY });
        self.changed();
    }

    /// Whether this node is ready and its view runs the staged file.
    pub(super) fn may_adopt(&self) -> bool {
        let file = self.view().map(|view| view.file);
        file == Some(self.next_file()) && self.is_clear_of_file()
    }

    /// Activates the staged file. `lines` is the plan so far.
    pub(super) fn adopt(&mut self, now: Now, lines: &[Option<Assigned>]) {
        let Some(Staged { config, parts }) = self.file_change.staged.take() else {
            return;
        };
        let from = staging::matched(&self.config, &config);
        self.gates.adopt(&self.config, &config);
        let old = core::mem::replace(&mut self.config, config);
        self.size = super::resize::Size::new(&self.config);
        self.codec.adopt(&self.config);
        self.registers.adopt(&self.config);
        self.resources.resize(self.config.resources.len(), Member::Idle).expect("same capacity");
        self.carry_groups(&old, &from, parts);
        self.place_replicas();
        self.carry_plan(&from, lines);
        self.grants.adopt(&self.config);
        if let Some(witness) = &mut self.witness {
            witness.wait(self.grants.longest);
        }
        for node in self.others() {
            if let Some(incarnation) = &mut self.detection.peers[node.index()].incarnation {
                incarnation.reported.regroup(&from);
                let hash = incarnation.reported.file;
                self.note_file(now, node, hash);
            }
        }
        *self.file_change.left_file = Some(old.file_hash);
        let hash = self.config.file_hash;
        let before = old.file_hash;
        self.outbox.push(Queued::Adopted(hash));
        self.outbox.log(Event::Adopted { hash, before });
        self.stop_dropped(now);
        self.forget_failures();
        self.changed();
    }

    /// Stops the addresses that were removed from groups which go on running. No other group has
    /// them ([`crate::staging`]), so nothing waits for that.
    fn stop_dropped(&mut self, now: Now) {
        for resource in self.config.resource_ids() {
            if self.group_of(resource).is_none() {
                self.stop(now, resource, Reason::Move);
            }
        }
    }

    /// Carries the state of each group over to the group with the same tag. A group that was
    /// redefined has no failures yet, but its tenures still count.
    fn carry_groups(&mut self, file: &Config, from: &staging::From, parts: GroupSet) {
        let old = core::mem::replace(&mut self.groups, from.iter().map(|_| Group::new()).collect());
        for ((group, from), is) in self.groups.iter_mut().zip(from).zip(&self.config.groups) {
            let Some(from) = from else { continue };
            *group = old[from.index()].clone();
            group.awaits = None;
            // The members may have other positions now.
            let later = |at: usize| file.groups[from.index()].members.iter().skip(at);
            let position =
                |at| is.members.iter().position(|member| later(at).any(|old| old == member));
            group.redo = group.redo.and_then(position);
            if parts.contains(*from) {
                group.failures = 0;
                group.banned_until = None;
                group.unguarded = false;
                group.unplaced = false;
            }
        }
    }

    /// Starts the coordinator's new plan from where groups were, as far as they may still run
    /// there. It is newer than any plan of this view. The other members wait for it.
    fn carry_plan(&mut self, from: &staging::From, lines: &[Option<Assigned>]) {
        let leads = self.views.view().is_some_and(|view| view.coordinator == self.config.me);
        let before = core::mem::replace(&mut self.plan, Plan::empty(self.config.groups.len()));
        if !leads {
            return;
        }
        self.plan.version = before.version + 1;
        for (n, group) in self.config.groups.iter().enumerate() {
            let line = from[n].and_then(|from| *lines.get(from.index())?);
            let may = |line: &Assigned| line.nodes.iter().all(|node| group.may_run(node));
            self.plan.lines[n] = line.filter(may);
        }
    }

    /// Records which file a peer runs.
    pub(super) fn note_file(&mut self, now: Now, peer: NodeId, hash: u64) {
        let yes = hash != self.config.file_hash;
        if yes == self.file_change.other_file.contains(peer) {
            return;
        }
        self.file_change.files_differ_since[peer.index()] = yes.then_some(now);
        self.file_change.other_file = if yes {
            self.file_change.other_file.with(peer)
        } else {
            self.file_change.other_file.without(peer)
        };
        self.changed();
    }

    /// Logs that a peer runs another file. During a change of the file, one of the two nodes
    /// activates it a little earlier, and that is not logged. Nor is the file of a booting node's
    /// image, which it runs until it has loaded the applied one.
    fn watch_files(&mut self, now: Now) {
        let settle = limits::SWITCH * self.config.timing.deadtime;
        for peer in self.others() {
            let told = self.file_change.logged_files.contains(peer);
            let Some(since) = self.file_change.files_differ_since[peer.index()] else {
                if told {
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
            let switching = [self.staged(), *self.file_change.left_file].contains(&Some(hash));
            let roles = [self.role(), incarnation.reported.standing.role()];
            let wait = match (roles.contains(&MemberState::Observer), switching) {
                (true, _) => limits::LOAD_FILE.max(settle),
                (false, true) => settle,
                (false, false) => Now::ZERO,
            };
            if told || now < since + wait {
                self.schedule.set(Timer::Agree, since + wait);
                continue;
            }
            *self.file_change.logged_files = self.file_change.logged_files.with(peer);
            self.outbox.log(Event::OtherFile { peer, yes: true, hash });
        }
    }
}
