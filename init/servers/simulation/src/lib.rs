//! Simulates a cluster: applies events one by one, and runs placement after each.
//!
//! Translates events into input for placement, and the result into stops and starts, in the file's
//! order. The engine's own placement decides. There is no time: every stop and start succeeds at
//! once, and states that end with time (damping, settling, a delayed failback) last until an event
//! ends them. If an arbiter settles ties, it answers, and decides for the nodes that are present.
//! Talks to no node.

#[cfg(test)]
mod cases;
mod down;
mod file;
mod replicas;
mod running;
mod words;

use kodo_config::Cluster;
use kodo_engine::config::{Config, Failback, OnStopFailure, Order};
use kodo_engine::placement::{
    GroupInput, NodeStates, PlacementChange, PlacementInput, PlacementResult, Reasons, Verdict,
    place, reasons, verdict,
};
use kodo_engine::surface::{AssignmentCause, Health};
use kodo_engine::types::{GroupId, NodeId, NodeSet};

pub use words::{Event, action, group, judged, node, pair};

/// State of a cluster after all actions.
#[derive(Clone, Debug)]
pub struct PredictedState {
    config: Config,
    /// The nodes as placement sees them, without quarantine and differences between files.
    nodes: NodeStates,
    quarantined: NodeSet,
    health: Vec<Health>,
    /// For each group, the node on which it could not be stopped.
    stuck: Vec<Option<NodeId>>,
    /// Nodes that run another file than the rest.
    other_file: NodeSet,
    maintenance: bool,
    unmanaged: Vec<bool>,
    /// Placement's input for each group. `placement_input` fills in `pinned` and the fields that
    /// the nodes derive together.
    states: Vec<GroupInput>,
    placed: Vec<PlacementResult>,
    /// For each group, the reasons for its place; empty before the first placement.
    reasons: Vec<Reasons>,
    /// Groups whose preferred node holds for one move only.
    once: Vec<bool>,
    /// Groups that the switch to another file stopped, and that must start again.
    changed: Vec<bool>,
    /// An instance that has just failed and is restarting.
    crashed: Option<(GroupId, NodeId)>,
    /// For each group with a mirrored volume, the replicas that can prove alone that they are
    /// current.
    current: Vec<NodeSet>,
    /// Nothing was placed yet, so a group without a place must be reported.
    fresh: bool,
    /// Nodes that operators confirmed as dead. Their votes do not count.
    written_off: NodeSet,
    /// The members have enough votes to decide.
    decided: bool,
}

/// An action of a node on a group, or a report about the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The node stops the group.
    Stop(GroupId, NodeId),
    /// The node starts the group.
    Start(GroupId, NodeId, StartReason),
    /// The group stays where it may not run, because there is no better place.
    Keep(GroupId, NodeId),
    /// The group has no place any more.
    Down(GroupId),
    /// The first group has a place, and waits until the second one runs.
    Wait(GroupId, GroupId),
    /// False: too few nodes are left to decide. True: enough are back.
    Quorum(bool),
}

impl Action {
    /// The group that this action starts.
    pub fn starts(self) -> Option<GroupId> {
        match self {
            Action::Start(group, ..) => Some(group),
            _ => None,
        }
    }
}

/// Why a group starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartReason {
    /// Placement decided so.
    Placed(AssignmentCause),
    /// The other group, which it needs, was started before it.
    After(GroupId),
    /// The new file redefines it.
    Changed,
}

/// The engine's configuration from a file. It is the first node's, but nothing here depends on the
/// node.
///
/// # Errors
/// When the file has no node.
pub fn config(file: &Cluster) -> Result<Config, String> {
    let first = file.nodes.first().ok_or("the file has no node")?;
    let node = file.node(&first.name).map_err(|error| error.to_string())?;
    Ok(node.engine)
}

impl PredictedState {
    /// A healthy cluster in which nothing runs yet, without the nodes in `down`.
    pub fn new(config: Config, down: NodeSet) -> PredictedState {
        let members = NodeSet::first(config.nodes.len()).minus(down);
        let groups = config.groups.len();
        let state = GroupInput { first: true, ..GroupInput::default() };
        PredictedState {
            nodes: NodeStates {
                members,
                reachable: members,
                found: members,
                ..NodeStates::default()
            },
            quarantined: NodeSet::EMPTY,
            health: vec![Health::Green; config.nodes.len()],
            stuck: vec![None; groups],
            other_file: NodeSet::EMPTY,
            maintenance: false,
            unmanaged: vec![false; groups],
            states: vec![state; groups],
            placed: vec![PlacementResult::default(); groups],
            reasons: Vec::new(),
            once: vec![false; groups],
            changed: vec![false; groups],
            crashed: None,
            current: config.group_ids().map(|id| replicas::after_boot(&config, id)).collect(),
            fresh: true,
            written_off: NodeSet::EMPTY,
            decided: true,
            config,
        }
    }

    /// The simulated cluster's configuration.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The nodes that run a group.
    pub fn runs(&self, group: GroupId) -> NodeSet {
        self.states[group.index()].holders
    }

    /// Sets the nodes that run these groups, without placement.
    pub fn put(&mut self, runs: &[(GroupId, NodeId)]) {
        for (group, _) in runs {
            self.states[group.index()].holders = NodeSet::EMPTY;
        }
        for (group, node) in runs {
            let state = &mut self.states[group.index()];
            state.holders = state.holders.with(*node);
            state.planned = state.holders;
            state.first = false;
            self.placed[group.index()] =
                PlacementResult { nodes: state.holders, step: PlacementChange::Stay };
        }
    }

    /// Placement's verdict on each node for a group, in the present state.
    pub fn why(&self, group: GroupId) -> Vec<(NodeId, Verdict)> {
        let (nodes, states) = self.placement_input();
        let scene = self.scene(nodes, &states);
        let all = NodeSet::first(self.config.nodes.len());
        all.iter().map(|node| (node, verdict(&scene, &self.placed, group.index(), node))).collect()
    }

    /// Why a group was placed on this node and not on another, in the words of the cluster's log.
    pub fn because(&self, group: GroupId) -> Option<String> {
        let reasons = self.reasons.get(group.index())?;
        let mut text = String::new();
        // writing to a String cannot fail
        let _ = reasons.text(&self.config, &mut text);
        (!reasons.is_empty()).then_some(text)
    }

    /// Applies an event. [`PredictedState::settle`] returns the actions that follow, and
    /// [`PredictedState::apply`] handles another file. Returns a remark if the nodes would refuse
    /// the event, or if it has another effect.
    ///
    /// # Errors
    /// When the cluster file does not have what `value` names.
    pub fn happen(&mut self, event: Event, value: &str) -> Result<Option<String>, String> {
        let refused = |why: &str| Ok(Some(format!("refused: {why}")));
        // Each event needs one of these.
        let node = node(&self.config, value);
        let group = group(&self.config, value);
        let pair = pair(&self.config, value);
        let nodes = &mut self.nodes;
        match event {
            Event::Fail => self.fail(node?),
            Event::Join => self.join(node?),
            Event::Leave => nodes.leaving = nodes.leaving.with(node?),
            Event::Standby if !self.other_file.is_empty() => {
                return node.and(refused("the nodes run different files"));
            }
            Event::Standby => nodes.standby = nodes.standby.with(node?),
            Event::StandbyElsewhere => {
                let node = node?;
                nodes.standby = nodes.standby.with(node);
                nodes.foreign = nodes.foreign.with(node);
            }
            Event::Online => {
                let node = node?;
                nodes.standby = nodes.standby.without(node);
                nodes.foreign = nodes.foreign.without(node);
                self.quarantined = self.quarantined.without(node);
            }
            Event::Quarantine => self.quarantined = self.quarantined.with(node?),
            Event::Red => self.health[node?.index()] = Health::Red,
            Event::Yellow => self.health[node?.index()] = Health::Yellow,
            Event::Green => self.health[node?.index()] = Health::Green,
            Event::Stuck => {
                let (group, node) = pair?;
                if self.config.groups[group.index()].on_stop_failure != OnStopFailure::Block {
                    return Ok(Some("the node resets itself: see `fail`".to_owned()));
                }
                let holds = self.states[group.index()].holders.contains(node);
                self.stuck[group.index()] = holds.then_some(node);
            }
            Event::LoseClients => {
                let node = node?;
                nodes.reachable = nodes.reachable.without(node);
                nodes.found = nodes.found.without(node);
                nodes.lost = nodes.lost.with(node);
                nodes.unsteady = nodes.unsteady.with(node);
                return Ok(self.switch_remark(node));
            }
            Event::RegainClients => {
                let node = node?;
                nodes.reachable = nodes.reachable.with(node);
                nodes.found = nodes.found.with(node);
                nodes.lost = nodes.lost.without(node);
            }
            Event::OtherFile => self.other_file = self.other_file.with(node?),
            Event::SameFile => self.other_file = self.other_file.without(node?),
            Event::Broken => {
                let (group, node) = pair?;
                let banned = &mut self.states[group.index()].banned;
                *banned = banned.with(node);
            }
            Event::Stop => {
                let group = words::group_with(&self.config, value)?;
                let state = &mut self.states[group.index()];
                state.banned = state.banned.union(state.holders);
            }
            Event::Crash => {
                let (group, node) = pair?;
                let runs = self.states[group.index()].holders.contains(node);
                self.crashed = runs.then_some((group, node));
            }
            Event::Promotion => {
                let (group, node, score) = words::score(&self.config, value)?;
                if self.config.promoted(group).is_none() {
                    return refused("the group has no promoted role");
                }
                let state = &mut self.states[group.index()];
                state.scores[node.index()] = score.max(0);
                state.unfit =
                    if score < 0 { state.unfit.with(node) } else { state.unfit.without(node) };
            }
            Event::Cleanup => {
                let group = group?.index();
                self.states[group].banned = NodeSet::EMPTY;
                self.stuck[group] = None;
            }
            Event::Move | Event::MoveOnce => {
                let (group, node) = pair?;
                if let Some(why) = self.move_refusal(group, node) {
                    return refused(why);
                }
                self.states[group.index()].prefer = Some((node, true));
                self.once[group.index()] = event == Event::MoveOnce;
            }
            Event::Maintenance => {
                self.maintenance = match value {
                    "on" => true,
                    "off" => false,
                    _ => return Err(format!("`{value}` is neither on nor off")),
                }
            }
            Event::Unmanage => self.unmanaged[group?.index()] = true,
            Event::Manage => self.unmanaged[group?.index()] = false,
            Event::Wait => {
                nodes.unsteady = nodes.unsteady.minus(nodes.reachable);
                for state in &mut self.states {
                    state.waiting = NodeSet::EMPTY;
                    state.damped = false;
                }
                for group in self.config.group_ids() {
                    let retried = self.retried_on(group);
                    let banned = &mut self.states[group.index()].banned;
                    *banned = banned.minus(retried);
                }
            }
            Event::Apply => {}
        }
        Ok(None)
    }

    /// Removes a node from the cluster, with all that it ran and remembered.
    fn fail(&mut self, node: NodeId) {
        self.update_current_replicas();
        self.forget_current_replicas(node);
        let nodes = &mut self.nodes;
        for set in [
            &mut nodes.members,
            &mut nodes.leaving,
            &mut nodes.reachable,
            &mut nodes.found,
            &mut nodes.lost,
            &mut nodes.unsteady,
            &mut self.other_file,
        ] {
            *set = set.without(node);
        }
        self.health[node.index()] = Health::Green;
        for stuck in &mut self.stuck {
            *stuck = stuck.filter(|on| *on != node);
        }
        for state in &mut self.states {
            state.holders = state.holders.without(node);
            // its failure counts were in its memory
            state.banned = state.banned.without(node);
            state.cut_off = state.cut_off.without(node);
            // so were the scores of its instances
            state.unfit = state.unfit.without(node);
            state.scores[node.index()] = 0;
        }
    }

    /// Adds a node to the cluster, and starts the delayed failbacks to it.
    fn join(&mut self, node: NodeId) {
        if self.nodes.members.contains(node) {
            return;
        }
        let nodes = &mut self.nodes;
        for set in [&mut nodes.members, &mut nodes.reachable, &mut nodes.found] {
            *set = set.with(node);
        }
        for (state, group) in self.states.iter_mut().zip(&self.config.groups) {
            if matches!(group.failback, Failback::Delayed(_)) {
                state.waiting = state.waiting.with(node);
            }
        }
    }

    /// Why the engine would refuse an operator's command to move a group.
    fn move_refusal(&self, group: GroupId, node: NodeId) -> Option<&'static str> {
        let state = &self.states[group.index()];
        Some(if !self.config.groups[group.index()].may_run(node) {
            "the file does not let it run there"
        } else if !self.other_file.is_empty() {
            "the nodes run different files"
        } else if self.stuck[group.index()].is_some() {
            "it could not be stopped, and stays where it is until `cleanup`"
        } else if self.is_pinned(group.index()) {
            "it is unmanaged or in maintenance"
        } else if !self.nodes.members.contains(node) {
            "the node is not a member"
        } else if state.banned.contains(node) || self.nodes.standby.contains(node) {
            "the node is on standby, or the group failed there"
        } else if !self.has_instance(group, node) {
            "no instance or data is ready there"
        } else {
            return None;
        })
    }

    /// Whether a node has an instance that this group could promote. True if the group promotes
    /// none.
    fn has_instance(&self, group: GroupId, node: NodeId) -> bool {
        let Some((clone, _)) = self.config.promoted(group) else {
            return true;
        };
        let runs = self.states[clone.index()].holders.contains(node);
        runs && !self.states[group.index()].unfit.contains(node)
    }

    /// Whether a group must stay as it is: in maintenance, unmanaged, or stuck after a failed stop.
    fn is_pinned(&self, group: usize) -> bool {
        self.maintenance || self.unmanaged[group] || self.stuck[group].is_some()
    }

    /// Computes placement's input: the nodes, and the state of each group.
    fn placement_input(&self) -> (NodeStates, Vec<GroupInput>) {
        let mut nodes = self.nodes;
        let out = self.quarantined.both(nodes.members);
        let groups = &self.config.groups;
        let able = nodes.members.minus(out).minus(nodes.standby);
        let able =
            |node: NodeId| groups.iter().any(|group| group.may_run(node)) && able.contains(node);
        // quarantine never leaves a cluster without a node that can run groups
        if nodes.members.iter().any(able) {
            nodes.standby = nodes.standby.union(out);
            nodes.quarantined = out;
        }
        nodes.frozen = !self.other_file.is_empty();
        let unhealthy = |group: usize| {
            let rule = groups[group].health;
            let is_barred = |node: &NodeId| rule.bars(self.health[node.index()]);
            nodes.members.iter().filter(is_barred).collect()
        };
        // nodes without an instance; the first promotion waits for all nodes
        let lacking = |n: usize| match self.config.promoted(GroupId::from_index(n)) {
            Some((clone, _)) if !self.states[n].first => {
                let run = self.states[clone.index()].holders;
                let crashed = self.crashed.filter(|(of, _)| *of == clone);
                nodes.members.minus(crashed.map_or(run, |(_, node)| run.without(node)))
            }
            _ => NodeSet::EMPTY,
        };
        let state = |(n, state): (usize, &GroupInput)| GroupInput {
            unfit: state.unfit.union(lacking(n)).union(self.old_replicas(GroupId::from_index(n))),
            running: state.holders,
            known: nodes.members,
            unhealthy: unhealthy(n),
            first: state.first || self.config.groups[n].clones.is_some(),
            pinned: self.is_pinned(n),
            ..*state
        };
        let states = self.states.iter().enumerate().map(state).collect();
        (nodes, states)
    }

    fn scene<'a>(&'a self, nodes: NodeStates, states: &'a [GroupInput]) -> PlacementInput<'a> {
        PlacementInput {
            groups: &self.config.groups,
            colocations: &self.config.colocations,
            capacity: &self.config.capacity,
            nodes,
            states,
        }
    }

    /// Returns the actions that follow from the present state, in order, and carries them out at
    /// once.
    pub fn settle(&mut self) -> Vec<Action> {
        let staying = self.nodes.members.minus(self.nodes.leaving);
        let decides = self.config.decides(staying, self.written_off);
        let quorum_change = (decides != self.decided).then_some(Action::Quorum(decides));
        self.decided = decides;
        let done = if decides { self.run_placements() } else { self.stop_without_quorum() };
        self.update_current_replicas();
        quorum_change.into_iter().chain(done).collect()
    }

    /// Stops the groups that need a lease, because there is no quorum. Places nothing new.
    fn stop_without_quorum(&mut self) -> Vec<Action> {
        let mut stops = Vec::new();
        for group in self.start_order().into_iter().rev() {
            if self.config.groups[group].clones.is_some() {
                continue;
            }
            let holders = core::mem::take(&mut self.states[group].holders);
            let stop = |node| Action::Stop(GroupId::from_index(group), node);
            stops.extend(holders.iter().map(stop));
        }
        stops
    }

    /// Runs placement twice if a group promotes instances, because only a running instance can be
    /// promoted.
    fn run_placements(&mut self) -> Vec<Action> {
        let mut done = self.run_placement();
        let mut groups = (0..self.config.groups.len()).map(GroupId::from_index);
        if groups.any(|group| self.config.promoted(group).is_some()) {
            self.crashed = None;
            done.extend(self.run_placement());
        }
        done
    }

    /// Runs placement once, and returns the stops in reverse start order, then the starts.
    fn run_placement(&mut self) -> Vec<Action> {
        let (nodes, states) = self.placement_input();
        let scene = self.scene(nodes, &states);
        let placed = place(&scene).to_vec();
        let why = (0..placed.len()).map(|group| reasons(&scene, &placed, group));
        self.reasons = why.collect();
        let sequence = self.start_order();
        let runs: Vec<NodeSet> = self.states.iter().map(|state| state.holders).collect();
        let mut stops = Vec::new();
        let mut starts = Vec::new();
        // groups that do not run, or whose run was interrupted
        let mut halted = vec![false; placed.len()];
        for group in sequence.iter().copied() {
            let id = GroupId::from_index(group);
            let before = runs[group];
            let after = placed[group].nodes;
            // An order may keep the group down (`missing`), or make it restart (`again`).
            let missing = self.mandatory_orders(group).find(|order| {
                let first = order.first.index();
                !self.is_pinned(group) && self.states[first].holders.is_empty()
            });
            let again = self
                .mandatory_orders(group)
                .find(|order| halted[order.first.index()] && !self.is_pinned(group));
            let goal = match missing {
                Some(_) => NodeSet::EMPTY,
                None if self.is_pinned(group) => before,
                None => after,
            };
            let kept = if again.is_some() { NodeSet::EMPTY } else { before.both(goal) };
            halted[group] = kept.is_empty();
            stops.push(before.minus(kept).iter().map(move |node| Action::Stop(id, node)));
            let why = match (placed[group].step, again) {
                (PlacementChange::Go(cause), _) => StartReason::Placed(cause),
                (_, Some(order)) => StartReason::After(order.first),
                _ if self.changed[group] => StartReason::Changed,
                // it waited for another group, or for its node to return
                (_, None) => StartReason::Placed(AssignmentCause::Start),
            };
            let new = goal.minus(kept).iter();
            starts.extend(new.map(|node| Action::Start(id, node, why)));
            starts.extend(self.placement_report(group, before, placed[group], missing));
            self.states[group].holders = goal;
        }
        self.store_placement(&placed);
        let stops = stops.into_iter().rev().flatten();
        stops.chain(starts).collect()
    }

    /// The report on a group that is not well placed, if it is new.
    fn placement_report(
        &self,
        group: usize,
        before: NodeSet,
        placed: PlacementResult,
        missing: Option<Order>,
    ) -> Option<Action> {
        let id = GroupId::from_index(group);
        let old = self.placed[group];
        let down = placed.step == PlacementChange::Nowhere;
        match (placed.step, missing) {
            (PlacementChange::Keep, _) if old != placed => {
                placed.node().map(|node| Action::Keep(id, node))
            }
            _ if down && !(old.nodes.is_empty() && before.is_empty() && !self.fresh) => {
                Some(Action::Down(id))
            }
            _ if down => None,
            (_, Some(order)) if !before.is_empty() || old.nodes != placed.nodes => {
                Some(Action::Wait(id, order.first))
            }
            _ => None,
        }
    }

    /// Stores the result of a placement as the state for the next one.
    fn store_placement(&mut self, placed: &[PlacementResult]) {
        for (n, placed) in placed.iter().enumerate() {
            let state = &mut self.states[n];
            state.planned = placed.nodes;
            state.first &= state.holders.is_empty();
            state.damped |= placed.step == PlacementChange::Go(AssignmentCause::Health);
            match &mut state.prefer {
                Some((node, pending)) if placed.nodes.contains(*node) => *pending = false,
                // A preference for one move ends when the group moves on.
                Some((_, false)) if self.once[n] => state.prefer = None,
                _ => {}
            }
        }
        self.placed = placed.to_vec();
        self.changed.fill(false);
        self.fresh = false;
    }

    /// Mandatory orders in which this group comes second.
    fn mandatory_orders(&self, group: usize) -> impl Iterator<Item = Order> {
        let orders = self.config.orders.iter().copied();
        orders.filter(move |order| order.must && order.then.index() == group)
    }

    /// All groups, each after those that start before it; otherwise in the file's order.
    fn start_order(&self) -> Vec<usize> {
        let mut left: Vec<usize> = (0..self.config.groups.len()).collect();
        let mut sequence = Vec::new();
        while !left.is_empty() {
            let waits = |group: usize| {
                let orders = self.config.orders.iter();
                let mut firsts = orders.filter(|order| order.then.index() == group);
                firsts.any(|order| left.contains(&order.first.index()))
            };
            let next = left.iter().position(|group| !waits(*group));
            // the file's parser refuses circles
            sequence.push(left.remove(next.unwrap_or(0)));
        }
        sequence
    }
}
