//! Stage four: the plan. The coordinator makes it, the members follow it.
//!
//! Owns the plan under the present view. Each plan has a version, and members report in every
//! heartbeat which one they follow. A group is started only when all members follow the plan that
//! says so, so that no member still acts on an older one. The run stage starts and stops groups.

use super::Engine;
use crate::claims::Hold;
use crate::codec::{Assigned, Standing};
use crate::config::{Affinity, Failback};
use crate::limits;
use crate::placement::{self, Nodes, Placed, Reasons, Scene, State, Step};
use crate::schedule::Timer;
use crate::surface::{Cause, Event, MemberState, Phase};
use crate::types::{GroupId, NodeId, NodeSet, Now};
use crate::unhashed::Unhashed;
use heapless::Vec;

/// The state of each group of the file.
type States = Vec<State, { limits::GROUPS }>;

/// The plan's line for each group of the file.
pub(super) type Lines = Vec<Option<Assigned>, { limits::GROUPS }>;

/// Where the coordinator wants each group, under the present view.
#[derive(Clone, Debug, Hash)]
pub(super) struct Plan {
    pub(super) version: u32,
    pub(super) lines: Lines,
    /// The input for which placement last confirmed these lines. Most heartbeats do not change it.
    confirmed: Unhashed<Option<(Nodes, States)>>,
}

impl Plan {
    pub(super) fn new(version: u32, lines: Lines) -> Plan {
        Plan { version, lines, confirmed: Unhashed(None) }
    }

    /// A plan that has no line for any of so many groups.
    pub(super) fn empty(groups: usize) -> Plan {
        Plan::new(0, core::iter::repeat_n(None, groups).collect())
    }

    /// The nodes that should run a group.
    pub(super) fn nodes(&self, group: GroupId) -> NodeSet {
        self.lines[group.index()].map_or(NodeSet::EMPTY, |line| line.nodes)
    }
}

impl Engine {
    pub(super) fn place(&mut self, now: Now) {
        self.schedule.clear(Timer::Place);
        let Some(view) = self.view() else {
            return;
        };
        if view.coordinator == self.config.me {
            if self.all_report() {
                self.make_plan(now, view.members);
            }
        } else {
            self.adopt_plan(now, view.coordinator);
        }
    }

    /// Every other member is heard under this very view.
    fn all_report(&self) -> bool {
        self.fellows()
            .iter()
            .all(|node| self.reported(node).is_some_and(|reported| reported.view == self.view()))
    }

    /// The members run different cluster files.
    pub(super) fn is_frozen(&self) -> bool {
        self.view().is_some_and(|view| {
            view.members.iter().any(|node| self.file_change.other_file.contains(node))
        })
    }

    fn make_plan(&mut self, now: Now, members: NodeSet) {
        let mut timers = self.schedule.clone();
        let wake = &mut |at| timers.set(Timer::Place, at);
        let nodes = self.survey(now, members, wake);
        let states = self.states(now, members, wake);
        self.schedule = timers;
        if self.plan.confirmed.as_ref().is_some_and(|old| old.0 == nodes && old.1 == states) {
            return;
        }
        let scene = self.scene(nodes, &states);
        let placed = placement::place(&scene);
        let mut lines = self.plan.lines.clone();
        let mut news = [None; limits::GROUPS];
        for (n, (slot, placed_now)) in lines.iter_mut().zip(&placed).enumerate() {
            let line = assigned(*placed_now, *slot);
            if slot.replace(line) != Some(line) {
                news[n] = Some((*placed_now, line, placement::reasons(&scene, &placed, n)));
            }
        }
        for (n, news) in news.iter().enumerate() {
            if let Some((placed, line, reasons)) = news {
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
    pub(super) fn states(&self, now: Now, members: NodeSet, wake: &mut impl FnMut(Now)) -> States {
        self.config.group_ids().map(|group| self.state(now, group, members, wake)).collect()
    }

    /// The complete input for placement.
    pub(super) fn scene<'a>(&'a self, nodes: Nodes, states: &'a [State]) -> Scene<'a> {
        Scene {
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
        placed: Placed,
        line: Assigned,
        reasons: Reasons,
    ) {
        let before = self.plan.lines[group.index()];
        let moved = before.is_none_or(|before| before.nodes != line.nodes);
        if moved && matches!(placed.step, Step::Go(..)) {
            self.outbox.log(Event::Plan { group, to: line.nodes, cause: line.cause, reasons });
        }
        let unplaced = matches!(placed.step, Step::Keep | Step::Nowhere)
            && !self.is_settling(group)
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
        let Some(reported) = self.reported(coordinator) else {
            return;
        };
        if reported.view != self.view() || reported.plan <= self.plan.version {
            return;
        }
        let version = reported.plan;
        let lines =
            reported.groups.iter().map(|word| word.and_then(|word| word.assigned)).collect();
        self.follow_plan(now, version, lines);
    }

    fn follow_plan(&mut self, now: Now, version: u32, lines: Lines) {
        for (n, line) in lines.iter().enumerate() {
            let health = line.is_some_and(|line| line.cause == Cause::Health);
            if health && self.plan.lines[n] != *line {
                let recent = self.groups[n].damping.filter(|(at, lasts)| now < *at + *lasts * 2);
                let doubled = recent.map(|(_, lasts)| limits::DAMPING_LONGEST.min(lasts * 2));
                let first = limits::DAMPING * self.config.timing.deadtime;
                self.groups[n].damping = Some((now, first.max(doubled.unwrap_or_default())));
            }
            let wish = self.registers.prefer(GroupId::from_index(n));
            let Some(wish) = wish else { continue };
            let is_held_down = self.is_pinned(GroupId::from_index(n))
                && line.is_some_and(|line| line.nodes.is_empty());
            if is_held_down || self.blocked_on(GroupId::from_index(n)).is_some() {
                // The group has not arrived, so the command stays open until it has.
                self.groups[n].obeyed = 0;
            } else if line.is_some_and(|line| line.nodes.contains(wish.node)) {
                self.groups[n].obeyed = wish.epoch;
            } else if self.groups[n].obeyed == wish.epoch {
                self.groups[n].left = wish.epoch;
            }
        }
        self.plan = Plan::new(version, lines);
        self.changed();
    }

    /// The nodes as placement would see them from here. The coordinator places by this; any other
    /// member would do the same.
    pub fn sees_nodes(&self, now: Now) -> Nodes {
        let members = self.members();
        self.survey(now, members, &mut |_| {})
    }

    /// A group as placement would see it from here.
    pub fn sees_group(&self, now: Now, group: GroupId) -> State {
        let members = self.members();
        self.state(now, group, members, &mut |_| {})
    }

    /// The state of the nodes, as input for placement; the same for all groups. Calls `wake` with
    /// each time at which it changes without any input.
    pub(super) fn survey(&self, now: Now, members: NodeSet, wake: &mut impl FnMut(Now)) -> Nodes {
        let timing = self.config.timing;
        let mut survey = Nodes { members, frozen: self.is_frozen(), ..Nodes::default() };
        let quarantined = self.quarantined(members);
        let steady = limits::STEADY.max(limits::DAMPING * timing.deadtime);
        for node in members.iter() {
            let me = node == self.config.me;
            let leaves = if me {
                self.role() != MemberState::Member
            } else {
                let standing = self.reported(node).map(|reported| reported.standing);
                standing != Some(Standing::Member)
            };
            let clients = self.detection.clients[node.index()];
            let patience = if self.is_cut_off(node) {
                limits::CUT_OFF.min(timing.warntime)
            } else {
                timing.warntime
            };
            let lost_at = clients.lost_since.map(|since| since + patience);
            let found_at = clients.found_since.map(|since| since + timing.warntime);
            let steady_at = clients.flapped_at.map(|at| at + steady);
            let trusted_at = clients.drops_out_until();
            [lost_at, found_at, steady_at, trusted_at].into_iter().flatten().for_each(&mut *wake);
            let marks = [
                (&mut survey.leaving, leaves || self.hands_over(node)),
                (&mut survey.standby, self.registers.standby(node) || quarantined.contains(node)),
                (&mut survey.quarantined, quarantined.contains(node)),
                (&mut survey.foreign, self.registers.standby_is_foreign(node)),
                (&mut survey.reachable, clients.reachable == Some(true)),
                (&mut survey.lost, lost_at.is_some_and(|at| now >= at)),
                (&mut survey.found, found_at.is_some_and(|at| now >= at)),
                (&mut survey.unsteady, steady_at.is_some_and(|at| now < at)),
                (&mut survey.flapping, trusted_at.is_some_and(|at| now < at)),
            ];
            for (set, yes) in marks {
                if yes {
                    *set = set.with(node);
                }
            }
        }
        survey
    }

    /// Members in quarantine. None if no other node is left to run groups.
    fn quarantined(&self, members: NodeSet) -> NodeSet {
        let quarantined = |node: &NodeId| self.registers.quarantined(*node);
        let standby = |node: &NodeId| self.registers.standby(*node);
        let out: NodeSet = members.iter().filter(quarantined).collect();
        let able = members.minus(out);
        let able = able.iter().filter(|node| !standby(node) && self.runs_any(*node));
        match able.count() {
            0 => NodeSet::EMPTY,
            _ => out,
        }
    }

    /// Whether the file lets a node run any group. A voter runs none.
    fn runs_any(&self, node: NodeId) -> bool {
        self.config.groups.iter().any(|group| group.may_run(node))
    }

    /// The state of one group, as input for placement.
    fn state(
        &self,
        now: Now,
        group: GroupId,
        members: NodeSet,
        wake: &mut impl FnMut(Now),
    ) -> State {
        let n = group.index();
        let damped_until = self.groups[n].damping.map(|(at, lasts)| at + lasts);
        let damped_until = damped_until.max(self.switch_settles_at(group, members));
        damped_until.into_iter().for_each(&mut *wake);

        let waiting = self.waiting(now, group, members, wake);
        let clone = self.is_clone(group);
        let (unfit, scores) = self.promotions(group, members);
        let unfit = unfit.union(self.old_replicas(group, members));
        let me = self.config.me;
        let own = &self.groups[n];
        let word = |node: NodeId| self.reported(node).and_then(|reported| reported.groups[n]);
        let has = |node: &NodeId| *node == me || word(*node).is_some();
        let banned = |node: &NodeId| self.is_banned_on(*node, group);
        let rule = self.config.groups[n].health;
        let unhealthy = |node: &NodeId| rule.bars(self.health(*node));
        let holds = |node: &NodeId| {
            if clone {
                let phase = self.phase_on(*node, group);
                return matches!(phase, Phase::Starting | Phase::Running);
            }
            let hold = if *node == me {
                own.claim.hold
            } else {
                word(*node).map_or(Hold::Never, |word| word.claim.hold)
            };
            hold == Hold::Holding
        };
        let runs = |node: &NodeId| clone && self.phase_on(*node, group) == Phase::Running;
        let tenure = own.claim.tenure.max(own.known.iter().copied().max().unwrap_or(0));
        let planned = self.plan.lines[n].map_or(NodeSet::EMPTY, |line| line.nodes);
        let prefer = self.registers.prefer(group).and_then(|wish| {
            let pending = tenure < wish.epoch && own.obeyed != wish.epoch;
            // A one-time move holds until something else moves the group on.
            let holds = planned.contains(wish.node) && own.left != wish.epoch;
            (pending || wish.lasting || holds).then_some((wish.node, pending))
        });
        // While a group is unmanaged or in maintenance, a planned start does not begin.
        let has_begun = |node: &NodeId| {
            clone || !self.is_pinned(group) || holds(node) || self.is_last_holder(*node, group)
        };
        // A group that cannot be stopped stays where it is, whatever the plan was.
        let stuck = if clone { None } else { self.blocked_on(group).map(NodeSet::only) };
        State {
            known: members.iter().filter(has).collect(),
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
            cut_off: self.cut_off(group, members),
            unfit,
            scores,
        }
    }

    /// Until when a group stays on a node that has lost its clients, because a move would take a
    /// volume along and the other nodes' ports may follow. A port that flaps is no such event.
    fn switch_settles_at(&self, group: GroupId, members: NodeSet) -> Option<Now> {
        let bound = self.config.colocations.iter().filter(|pair| pair.affinity == Affinity::Must);
        let mut companions = bound.filter(|pair| [pair.group, pair.with].contains(&group));
        let has_data = |id| self.data(id).is_some();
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
    fn waiting(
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
fn assigned(placed: Placed, before: Option<Assigned>) -> Assigned {
    let cause = match placed.step {
        Step::Go(cause) => cause,
        Step::Stay | Step::Keep => before.map_or(Cause::Failover, |line| line.cause),
        Step::Nowhere => Cause::Move,
    };
    Assigned { nodes: placed.nodes, cause }
}
