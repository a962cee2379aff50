//! Stage four: the plan. The coordinator makes it, the members follow it.
//!
//! Owns the plan under the present view. Each plan has a version, and members report in every
//! heartbeat which one they follow. A group is started only when all members follow the plan that
//! says so, so that no member still acts on an older one. The run stage starts and stops groups.

use super::Engine;
use crate::claims::TenureState;
use crate::codec::{Assignment, SenderState};
use crate::config::{Affinity, Failback};
use crate::group::MoveDamping;
use crate::limits;
use crate::placement::{
    self, GroupInput, NodeStates, PlacementChange, PlacementInput, PlacementResult, Reasons,
};
use crate::schedule::Timer;
use crate::surface::{AssignmentCause, Event, GroupPhase, MemberState};
use crate::types::{GroupId, NodeId, NodeSet, Now};
use crate::unhashed::Unhashed;
use heapless::Vec;

/// The state of each group of the file.
type States = Vec<GroupInput, { limits::GROUPS }>;

/// The plan's line for each group of the file.
pub(super) type PlanLines = Vec<Option<Assignment>, { limits::GROUPS }>;

/// Where the coordinator wants each group, under the present view.
#[derive(Clone, Debug, Hash)]
pub(super) struct PlacementPlan {
    pub(super) version: u32,
    pub(super) lines: PlanLines,
    /// The input for which placement last confirmed these lines. Most heartbeats do not change it.
    confirmed: Unhashed<Option<(NodeStates, States)>>,
}

impl PlacementPlan {
    pub(super) fn new(version: u32, lines: PlanLines) -> PlacementPlan {
        PlacementPlan { version, lines, confirmed: Unhashed(None) }
    }

    /// A plan that has no line for any of so many groups.
    pub(super) fn empty(groups: usize) -> PlacementPlan {
        PlacementPlan::new(0, core::iter::repeat_n(None, groups).collect())
    }

    /// The nodes that should run a group.
    pub(super) fn nodes(&self, group: GroupId) -> NodeSet {
        self.lines[group.index()].map_or(NodeSet::EMPTY, |line| line.nodes)
    }
}

impl Engine {
    /// Runs the stage: the coordinator makes the plan, and any other member adopts it.
    pub(super) fn place(&mut self, now: Now) {
        self.schedule.clear(Timer::Place);
        let Some(view) = self.view() else {
            return;
        };
        if view.coordinator == self.config.me {
            if self.all_members_report_view() {
                self.make_plan(now, view.members);
            }
        } else {
            self.adopt_plan(now, view.coordinator);
        }
    }

    /// Every other member is heard under this very view.
    fn all_members_report_view(&self) -> bool {
        self.other_members()
            .iter()
            .all(|node| self.peer_report(node).is_some_and(|reported| reported.view == self.view()))
    }

    /// The members run different cluster files.
    pub(super) fn has_mixed_files(&self) -> bool {
        self.view().is_some_and(|view| {
            view.members.iter().any(|node| self.file_change.other_file.contains(node))
        })
    }

    /// Runs placement, and publishes a new plan if the result differs from the present one.
    fn make_plan(&mut self, now: Now, members: NodeSet) {
        let mut timers = self.schedule.clone();
        let wake = &mut |at| timers.set(Timer::Place, at);
        let nodes = self.survey_nodes(now, members, wake);
        let states = self.group_inputs(now, members, wake);
        self.schedule = timers;
        if self
            .plan
            .confirmed
            .as_ref()
            .is_some_and(|(old_nodes, old_states)| *old_nodes == nodes && *old_states == states)
        {
            return;
        }
        let scene = self.placement_input(nodes, &states);
        let placed = placement::place(&scene);
        let mut lines = self.plan.lines.clone();
        let mut changes = [None; limits::GROUPS];
        for (n, (slot, placed_now)) in lines.iter_mut().zip(&placed).enumerate() {
            let line = assigned(*placed_now, *slot);
            if slot.replace(line) != Some(line) {
                changes[n] = Some((*placed_now, line, placement::reasons(&scene, &placed, n)));
            }
        }
        for (n, change) in changes.iter().enumerate() {
            if let Some((placed, line, reasons)) = change {
                self.log_placement(now, GroupId::from_index(n), *placed, *line, *reasons);
            }
        }
        if lines != self.plan.lines {
            self.follow_plan(now, self.plan.version + 1, lines);
        } else {
            *self.plan.confirmed = Some((nodes, states));
        }
    }

    /// The state of all groups, as input for placement.
    pub(super) fn group_inputs(
        &self,
        now: Now,
        members: NodeSet,
        wake: &mut impl FnMut(Now),
    ) -> States {
        self.config.group_ids().map(|group| self.group_input(now, group, members, wake)).collect()
    }

    /// The complete input for placement.
    pub(super) fn placement_input<'a>(
        &'a self,
        nodes: NodeStates,
        states: &'a [GroupInput],
    ) -> PlacementInput<'a> {
        PlacementInput {
            groups: &self.config.groups,
            colocations: &self.config.colocations,
            capacity: &self.config.capacity,
            nodes,
            states,
        }
    }

    /// Logs a group's new placement with its reasons, or that no node can take the group. Only
    /// changes are logged. `line` is the group's entry in the new plan.
    fn log_placement(
        &mut self,
        now: Now,
        group: GroupId,
        placed: PlacementResult,
        line: Assignment,
        reasons: Reasons,
    ) {
        let before = self.plan.lines[group.index()];
        let moved = before.is_none_or(|before| before.nodes != line.nodes);
        if moved && matches!(placed.step, PlacementChange::Go(..)) {
            self.outbox.log(Event::Plan { group, to: line.nodes, cause: line.cause, reasons });
        }
        let unplaced = matches!(placed.step, PlacementChange::Keep | PlacementChange::Nowhere)
            && !self.first_promotion_must_wait(group)
            && !self.is_connecting(now, group);
        let known = core::mem::replace(&mut self.groups[group.index()].unplaced, unplaced);
        if unplaced && !known && self.is_pinned(group) {
            let maintenance = self.registers.maintenance();
            self.outbox.log(Event::HeldDown { group, maintenance });
        } else if unplaced && !known {
            self.outbox.log(Event::NoEligible { group, kept: line.nodes.lowest(), reasons });
        }
    }

    /// Takes over the coordinator's plan if it is of this view and newer than the present one.
    fn adopt_plan(&mut self, now: Now, coordinator: NodeId) {
        let Some(reported) = self.peer_report(coordinator) else {
            return;
        };
        if reported.view != self.view() || reported.plan <= self.plan.version {
            return;
        }
        let version = reported.plan;
        let lines = reported
            .groups
            .iter()
            .map(|report| report.and_then(|report| report.assigned))
            .collect();
        self.follow_plan(now, version, lines);
    }

    /// Installs a plan, and updates each group's damping and the state of its requested move.
    fn follow_plan(&mut self, now: Now, version: u32, lines: PlanLines) {
        for (n, line) in lines.iter().enumerate() {
            let is_for_reachability =
                line.is_some_and(|line| line.cause == AssignmentCause::Health);
            if is_for_reachability && self.plan.lines[n] != *line {
                let recent =
                    self.groups[n].damping.filter(|last| now < last.since + last.lasts * 2);
                let doubled = recent.map(|last| limits::DAMPING_LONGEST.min(last.lasts * 2));
                let first = limits::DAMPING * self.config.timing.deadtime;
                let lasts = first.max(doubled.unwrap_or_default());
                self.groups[n].damping = Some(MoveDamping { since: now, lasts });
            }
            let preference = self.registers.prefer(GroupId::from_index(n));
            let Some(preference) = preference else { continue };
            let is_held_down = self.is_pinned(GroupId::from_index(n))
                && line.is_some_and(|line| line.nodes.is_empty());
            if is_held_down || self.blocked_on(GroupId::from_index(n)).is_some() {
                // The group has not arrived, so the command stays open until it has.
                self.groups[n].fulfilled_epoch = 0;
            } else if line.is_some_and(|line| line.nodes.contains(preference.node)) {
                self.groups[n].fulfilled_epoch = preference.epoch;
            } else if self.groups[n].fulfilled_epoch == preference.epoch {
                self.groups[n].abandoned_epoch = preference.epoch;
            }
        }
        self.plan = PlacementPlan::new(version, lines);
        self.note_change();
    }

    /// The nodes as placement would see them from here. The coordinator places by this; any other
    /// member would do the same.
    pub fn placement_nodes(&self, now: Now) -> NodeStates {
        let members = self.members();
        self.survey_nodes(now, members, &mut |_| {})
    }

    /// A group as placement would see it from here.
    pub fn placement_state(&self, now: Now, group: GroupId) -> GroupInput {
        let members = self.members();
        self.group_input(now, group, members, &mut |_| {})
    }

    /// The state of the nodes, as input for placement; the same for all groups. Calls `wake` with
    /// each time at which it changes without any input.
    pub(super) fn survey_nodes(
        &self,
        now: Now,
        members: NodeSet,
        wake: &mut impl FnMut(Now),
    ) -> NodeStates {
        let timing = self.config.timing;
        let mut survey =
            NodeStates { members, frozen: self.has_mixed_files(), ..NodeStates::default() };
        let quarantined = self.quarantined_members(members);
        let steady = limits::STEADY.max(limits::DAMPING * timing.deadtime);
        for node in members.iter() {
            let me = node == self.config.me;
            let leaves = if me {
                self.role() != MemberState::Member
            } else {
                let standing = self.peer_report(node).map(|reported| reported.standing);
                standing != Some(SenderState::Member)
            };
            let clients = self.detection.clients[node.index()];
            let grace = if self.is_cut_off(node) {
                limits::CUT_OFF.min(timing.warntime)
            } else {
                timing.warntime
            };
            let lost_at = clients.lost_since.map(|since| since + grace);
            let found_at = clients.found_since.map(|since| since + timing.warntime);
            let steady_at = clients.flapped_at.map(|at| at + steady);
            let trusted_at = clients.drops_out_until();
            [lost_at, found_at, steady_at, trusted_at].into_iter().flatten().for_each(&mut *wake);
            let conditions = [
                (&mut survey.leaving, leaves || self.is_handing_over(node)),
                (&mut survey.standby, self.registers.standby(node) || quarantined.contains(node)),
                (&mut survey.quarantined, quarantined.contains(node)),
                (&mut survey.foreign, self.registers.standby_is_foreign(node)),
                (&mut survey.reachable, clients.reachable == Some(true)),
                (&mut survey.lost, lost_at.is_some_and(|at| now >= at)),
                (&mut survey.found, found_at.is_some_and(|at| now >= at)),
                (&mut survey.unsteady, steady_at.is_some_and(|at| now < at)),
                (&mut survey.flapping, trusted_at.is_some_and(|at| now < at)),
            ];
            for (set, is_marked) in conditions {
                if is_marked {
                    *set = set.with(node);
                }
            }
        }
        survey
    }

    /// Members in quarantine. None if no other node is left to run groups.
    fn quarantined_members(&self, members: NodeSet) -> NodeSet {
        let quarantined = |node: &NodeId| self.registers.quarantined(*node);
        let standby = |node: &NodeId| self.registers.standby(*node);
        let out: NodeSet = members.iter().filter(quarantined).collect();
        let able = members.minus(out);
        let able = able.iter().filter(|node| !standby(node) && self.may_run_any_group(*node));
        if able.count() == 0 { NodeSet::EMPTY } else { out }
    }

    /// Whether the file lets a node run any group. A voter runs none.
    fn may_run_any_group(&self, node: NodeId) -> bool {
        self.config.groups.iter().any(|group| group.may_run(node))
    }

    /// The state of one group, as input for placement.
    fn group_input(
        &self,
        now: Now,
        group: GroupId,
        members: NodeSet,
        wake: &mut impl FnMut(Now),
    ) -> GroupInput {
        let n = group.index();
        let damped_until = self.groups[n].damping.map(|damping| damping.since + damping.lasts);
        let damped_until = damped_until.max(self.switch_settles_at(group, members));
        damped_until.into_iter().for_each(&mut *wake);

        let waiting = self.nodes_in_failback_delay(now, group, members, wake);
        let clone = self.is_clone(group);
        let (unfit, scores) = self.promotion_scores(group, members);
        let unfit = unfit.union(self.outdated_replicas(group, members));
        let me = self.config.me;
        let own = &self.groups[n];
        let report = |node: NodeId| self.peer_report(node).and_then(|reported| reported.groups[n]);
        let has_group = |node: &NodeId| *node == me || report(*node).is_some();
        let banned = |node: &NodeId| self.is_banned_on(*node, group);
        let rule = self.config.groups[n].health;
        let unhealthy = |node: &NodeId| rule.bars(self.health(*node));
        let holds = |node: &NodeId| {
            if clone {
                let phase = self.phase_on(*node, group);
                return matches!(phase, GroupPhase::Starting | GroupPhase::Running);
            }
            let hold = if *node == me {
                own.claim.hold
            } else {
                report(*node).map_or(TenureState::Never, |report| report.claim.hold)
            };
            hold == TenureState::Holding
        };
        let runs = |node: &NodeId| clone && self.phase_on(*node, group) == GroupPhase::Running;
        let tenure = own.claim.tenure.max(own.known.iter().copied().max().unwrap_or(0));
        let planned = self.plan.lines[n].map_or(NodeSet::EMPTY, |line| line.nodes);
        let prefer = self.registers.prefer(group).and_then(|preference| {
            let pending = tenure < preference.epoch && own.fulfilled_epoch != preference.epoch;
            // A one-time move holds until something else moves the group on.
            let holds =
                planned.contains(preference.node) && own.abandoned_epoch != preference.epoch;
            (pending || preference.lasting || holds).then_some((preference.node, pending))
        });
        // While a group is unmanaged or in maintenance, a planned start does not begin.
        let has_begun = |node: &NodeId| {
            clone || !self.is_pinned(group) || holds(node) || self.is_last_holder(*node, group)
        };
        // A group that cannot be stopped stays where it is, whatever the plan was.
        let stuck = if clone { None } else { self.blocked_on(group).map(NodeSet::only) };
        GroupInput {
            known: members.iter().filter(has_group).collect(),
            banned: members.iter().filter(banned).collect(),
            unhealthy: members.iter().filter(unhealthy).collect(),
            holders: stuck.unwrap_or_else(|| members.iter().filter(holds).collect()),
            running: members.iter().filter(runs).collect(),
            planned: stuck.unwrap_or_else(|| planned.iter().filter(has_begun).collect()),
            prefer,
            waiting,
            damped: damped_until.is_some_and(|until| now < until),
            first: clone || tenure == 0,
            pinned: self.is_pinned(group) || stuck.is_some(),
            cut_off: self.nodes_cut_off_from_servers(group, members),
            unfit,
            scores,
        }
    }

    /// Until when a group stays on a node that has lost its clients, because a move would take a
    /// volume along and the other nodes' ports may follow. A flapping port does not count.
    fn switch_settles_at(&self, group: GroupId, members: NodeSet) -> Option<Now> {
        let bound = self.config.colocations.iter().filter(|pair| pair.affinity == Affinity::Must);
        let mut companions = bound.filter(|pair| [pair.group, pair.with].contains(&group));
        let has_data = |id| self.data_resource(id).is_some();
        if !has_data(group) && !companions.any(|pair| has_data(pair.group) || has_data(pair.with)) {
            return None;
        }
        let runners =
            members.iter().filter(|node| self.config.groups[group.index()].may_run(*node));
        let changed_at = runners.filter_map(|node| {
            let clients = self.detection.clients[node.index()];
            clients.lost_since.or(clients.found_since).filter(|_| !clients.flaps)
        });
        changed_at.max().map(|at| at + limits::SWITCH_SETTLES)
    }

    /// Members that returned too recently for a delayed failback of a group.
    fn nodes_in_failback_delay(
        &self,
        now: Now,
        group: GroupId,
        members: NodeSet,
        wake: &mut impl FnMut(Now),
    ) -> NodeSet {
        let Failback::Delayed(delay) = self.config.groups[group.index()].failback else {
            return NodeSet::EMPTY;
        };
        let mut waiting = NodeSet::EMPTY;
        for node in members.iter() {
            let over = self.views.joined_at(node) + delay;
            if now < over {
                wake(over);
                waiting = waiting.with(node);
            }
        }
        waiting
    }
}

/// A plan's line for the result of placement. A group that stays keeps its cause.
fn assigned(placed: PlacementResult, before: Option<Assignment>) -> Assignment {
    let cause = match placed.step {
        PlacementChange::Go(cause) => cause,
        PlacementChange::Stay | PlacementChange::Keep => {
            before.map_or(AssignmentCause::Failover, |line| line.cause)
        }
        PlacementChange::Nowhere => AssignmentCause::Move,
    };
    Assignment { nodes: placed.nodes, cause }
}
