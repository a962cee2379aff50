//! Where each group should run: a pure function of the coordinator's knowledge.
//!
//! Owns the criteria for and against a node. Time-dependent conditions (damping, settling, delays)
//! come in as sets of nodes.
//!
//! Placement compares whole arrangements of all groups, and takes the best one. The first of these
//! criteria that differs decides. Within a criterion, a more important group counts more than all
//! less important ones together:
//!
//! 1. More important groups run at all.
//! 2. They run on nodes that may run them. If the only node left is the one where the group failed,
//!    or one that another view put on standby, the holder keeps the group there rather than stop
//!    it.
//! 3. Clients reach them. A group's present node counts as reachable until it has been without
//!    clients for the settling time (within the damping window: always). Another node counts once
//!    it has had clients for that long. For a group that runs nowhere yet, only the present state
//!    matters.
//! 4. Fewer groups leave their place; of as many, less important ones. A requested place is as good
//!    as the present one: the node of an operator's open command, or a better node by `failback`.
//!    This holds for the group itself, for a group that it must be with, and for the order of a
//!    group that must be with it. No other group leaves its place for a command. If as many groups
//!    leave in two arrangements, a command that stays open counts like a group that leaves.
//!    Commands that cannot be fulfilled at once are fulfilled one after the other.
//! 5. The sum of scores is higher: locations, promotion scores, stickiness at the present place,
//!    colocations, and before all of them an operator's last command.
//!
//! If arrangements are still equal, the most important group gets the best place for itself, then
//! the next one, and so on. Of equal places, the node that comes first in the file wins.
//!
//! A group is more important if it has the higher priority, or comes first in the file. A group
//! that another one must be with is as important as that one. `failback` considers only locations,
//! promotion scores, orders and stickiness: a colocation alone moves nothing that runs.
//!
//! `Must` and `Never` colocations, capacities and locations hold in every arrangement. Unmanaged
//! groups are the exception: they are placed first, where they are, and the others get what is
//! left. Then come clones, each by itself and the most important first: on nodes where they run
//! already, then where clients reach them, then by score. The groups that one node holds get the
//! remaining room, however important they are.
//!
//! The search is exact up to [`limits::TRIES`] partial arrangements. After that the best one found
//! is taken, which is never worse than giving each group in turn the best place that is left.
//! `kodo-config` refuses cycles of `Must` colocations, and clones that follow another group.

mod search;
#[cfg(test)]
mod tests;
mod why;

use heapless::Vec;
use serde::{Deserialize, Serialize};

use crate::config::{Affinity, Colocation, Failback, Group};
use crate::limits;
use crate::surface::AssignmentCause;
use crate::types::{NodeId, NodeSet};

pub use why::{Reasons, Verdict, reasons, verdict};

/// The complete input of placement.
#[derive(Clone, Copy, Debug)]
pub struct PlacementInput<'a> {
    /// The groups of the file.
    pub groups: &'a [Group],
    /// The colocations of the file.
    pub colocations: &'a [Colocation],
    /// The capacity of each node of the file.
    pub capacity: &'a [u16],
    /// The state of the nodes.
    pub nodes: NodeStates,
    /// The state of each group, in the order of `groups`.
    pub states: &'a [GroupInput],
}

/// The state of the nodes, the same for all groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStates {
    /// Members of the view.
    pub members: NodeSet,
    /// Nodes that leave, or were refused as a second machine.
    pub leaving: NodeSet,
    /// Nodes that operators put on standby, or that are in quarantine.
    pub standby: NodeSet,
    /// The nodes of `standby` that are in quarantine.
    pub quarantined: NodeSet,
    /// The nodes of `standby` whose standby came from another view by a merge, not by a command in
    /// this one.
    pub foreign: NodeSet,
    /// Nodes that clients reach.
    pub reachable: NodeSet,
    /// Nodes that clients have not reached for the settling time.
    pub lost: NodeSet,
    /// Nodes that clients have reached for the settling time. When the LAN comes back, one node
    /// notices it first, and that is not a reason to move.
    pub found: NodeSet,
    /// Nodes that clients lost within the damping window: no failback to them yet.
    pub unsteady: NodeSet,
    /// Nodes that keep dropping out. A group without a node avoids them.
    #[serde(default)]
    pub flapping: NodeSet,
    /// The nodes run different files: no voluntary moves.
    pub frozen: bool,
}

/// The state of one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupInput {
    /// Members whose file has the group.
    pub known: NodeSet,
    /// Nodes where it must not run at present, because of failures or an address conflict.
    pub banned: NodeSet,
    /// Nodes that are too unhealthy for it.
    pub unhealthy: NodeSet,
    /// Nodes that reach fewer of its servers than others do.
    pub cut_off: NodeSet,
    /// The nodes that hold it, or run it if it is a clone.
    pub holders: NodeSet,
    /// For a clone: the nodes of `holders` on which it has finished its start.
    pub running: NodeSet,
    /// Its nodes in the present plan.
    pub planned: NodeSet,
    /// An operator's preferred node, and whether that command is still open.
    pub prefer: Option<(NodeId, bool)>,
    /// Nodes that returned too recently for a delayed failback.
    pub waiting: NodeSet,
    /// It must not move for reachability at present: it did so lately, or it has data and a port
    /// has just failed or returned.
    pub damped: bool,
    /// No node held it before.
    pub first: bool,
    /// It must not be touched: it stays where it is, or down.
    pub pinned: bool,
    /// Nodes without an instance that it could promote. Empty for a group that promotes nothing.
    pub unfit: NodeSet,
    /// The promotion score of each node's instance.
    pub scores: [i16; limits::NODES],
}

/// The result of placement for one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlacementResult {
    /// One node, or none; several for a clone.
    pub nodes: NodeSet,
    /// The change for the group.
    pub step: PlacementChange,
}

impl PlacementResult {
    /// The node of a group that is not a clone.
    pub fn node(self) -> Option<NodeId> {
        self.nodes.lowest()
    }
}

/// The change that placement decides for a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PlacementChange {
    /// It stays where it is planned, or where it is.
    Stay,
    /// It goes to the new place.
    Go(AssignmentCause),
    /// Its holder keeps it although no node may run it.
    Keep,
    /// No node may run it.
    #[default]
    Nowhere,
}

/// The score of an operator's lasting preference: more than all scores of a file together.
const PREFERRED: i64 = 1 << 40;

/// Places all groups.
///
/// # Panics
/// If there are more than [`limits::PLACED`] groups, or not one state for each.
pub fn place(scene: &PlacementInput<'_>) -> Vec<PlacementResult, { limits::PLACED }> {
    assert!(
        scene.groups.len() <= limits::PLACED && scene.groups.len() == scene.states.len(),
        "one state for each group"
    );
    let mut placed: Vec<PlacementResult, { limits::PLACED }> =
        scene.groups.iter().map(|_| PlacementResult::default()).collect();
    let mut room = FreeCapacity::new(scene);
    let pinned = |group: usize| scene.states[group].pinned;
    for (group, slot) in placed.iter_mut().enumerate().filter(|(n, _)| pinned(*n)) {
        *slot = place_pinned(scene, group, &mut room);
    }
    let order = order_by_importance(scene);
    for group in order.iter().copied() {
        if scene.groups[group].clones.is_some() && !pinned(group) {
            placed[group] = place_clone(scene, group, &placed, &mut room);
        }
    }
    search::arrange(scene, &order, room, &mut placed);
    placed
}

/// The groups, the most important first. A group that another one must be with is as important as
/// that one.
fn order_by_importance(scene: &PlacementInput<'_>) -> Vec<usize, { limits::PLACED }> {
    let mut ranked: Vec<usize, { limits::PLACED }> = (0..scene.groups.len()).collect();
    ranked
        .sort_unstable_by_key(|group| (core::cmp::Reverse(scene.groups[*group].priority), *group));
    let mut order = Vec::new();
    let mut seen = 0u64;
    for group in ranked {
        append_with_dependencies(scene, group, &mut seen, &mut order);
    }
    order
}

/// Appends a group after those that it must be with. Each is added once, so a cycle ends.
fn append_with_dependencies(
    scene: &PlacementInput<'_>,
    group: usize,
    seen: &mut u64,
    order: &mut Vec<usize, { limits::PLACED }>,
) {
    if *seen & (1 << group) != 0 {
        return;
    }
    *seen |= 1 << group;
    let needs = |pair: &&Colocation| pair.group.index() == group && pair.affinity == Affinity::Must;
    for pair in scene.colocations.iter().filter(needs) {
        append_with_dependencies(scene, pair.with.index(), seen, order);
    }
    let pushed = order.push(group);
    debug_assert!(pushed.is_ok(), "each group comes once");
}

/// The capacity left on each node.
#[derive(Clone, Copy, Debug)]
struct FreeCapacity([u16; limits::NODES]);

impl FreeCapacity {
    fn new(scene: &PlacementInput<'_>) -> FreeCapacity {
        let mut room = [0; limits::NODES];
        for (slot, capacity) in room.iter_mut().zip(scene.capacity) {
            *slot = *capacity;
        }
        FreeCapacity(room)
    }

    fn fits(&self, node: NodeId, weight: u16) -> bool {
        self.0[node.index()] >= weight
    }

    /// Saturates, because an unmanaged group stays even where it does not fit.
    fn take(&mut self, node: NodeId, weight: u16) {
        let slot = &mut self.0[node.index()];
        *slot = slot.saturating_sub(weight);
    }

    fn give_back(&mut self, node: NodeId, weight: u16) {
        self.0[node.index()] += weight;
    }
}

impl PlacementInput<'_> {
    /// The nodes where a group is, or is about to be.
    fn current_nodes(&self, group: usize) -> NodeSet {
        let state = &self.states[group];
        let planned = state.planned.both(self.nodes.members);
        if planned.is_empty() || self.groups[group].clones.is_some() {
            planned.union(state.holders.both(self.nodes.members))
        } else {
            planned
        }
    }

    /// Nodes that may run a group, regardless of the other groups.
    fn eligible(&self, group: usize) -> NodeSet {
        self.permitted(group).minus(self.without_instance(group)).minus(self.without_servers(group))
    }

    /// Nodes that a group avoids because they do not reach its servers. There are none unless the
    /// group could go to another node. A clone stays, so that its health checks go on.
    fn without_servers(&self, group: usize) -> NodeSet {
        let cut_off = self.states[group].cut_off;
        if cut_off.is_empty() || self.groups[group].clones.is_some() {
            return NodeSet::EMPTY;
        }
        let others = self.permitted(group).minus(self.without_instance(group)).minus(cut_off);
        if others.both(self.nodes.reachable).is_empty() { NodeSet::EMPTY } else { cut_off }
    }

    /// Nodes that a group avoids because its optional clone has failed there. There are none unless
    /// the group could go to a running instance.
    fn without_instance(&self, group: usize) -> NodeSet {
        let Some(clone) = self.groups[group].optional_clone else { return NodeSet::EMPTY };
        let clone = &self.states[clone.index()];
        let served = clone.running.minus(clone.banned).both(self.nodes.reachable);
        if served.both(self.permitted(group)).is_empty() { NodeSet::EMPTY } else { clone.banned }
    }

    /// Nodes that neither the file nor the group's own state bars it from.
    fn permitted(&self, group: usize) -> NodeSet {
        let nodes = &self.nodes;
        let may = |node: &NodeId| self.groups[group].may_run(*node);
        let state = &self.states[group];
        let barred = nodes.leaving.union(nodes.standby);
        let barred = barred.union(state.banned).union(state.unhealthy);
        let barred = barred.union(state.unfit);
        let known = state.known.both(nodes.members).minus(barred);
        known.iter().filter(may).collect()
    }

    /// A node's score for a group: from the file, the promotion score, and operators' commands.
    fn node_score(&self, group: usize, node: NodeId) -> i64 {
        let preferred = self.states[group].prefer.map(|(node, _)| node);
        let file = self.groups[group].score(node).map_or(0, i64::from);
        let fit = i64::from(self.states[group].scores[node.index()]);
        file + fit + if preferred == Some(node) { PREFERRED } else { 0 }
    }

    /// Nodes to which a group that is `here` goes by itself.
    fn failback_targets(&self, group: usize, here: NodeId, eligible: NodeSet) -> NodeSet {
        let nodes = &self.nodes;
        let state = &self.states[group];
        let late = match self.groups[group].failback {
            Failback::Auto => NodeSet::EMPTY,
            Failback::Delayed(_) => state.waiting,
            Failback::Manual => return NodeSet::EMPTY,
        };
        if nodes.frozen {
            return NodeSet::EMPTY;
        }
        let steady = eligible.both(nodes.found).minus(nodes.unsteady).minus(late);
        // A group does not leave a running instance of its optional clone for a node without one.
        let instances =
            self.groups[group].optional_clone.map(|clone| self.states[clone.index()].running);
        let steady =
            instances.filter(|all| all.contains(here)).map_or(steady, |all| all.both(steady));
        let enough = self.node_score(group, here) + i64::from(self.groups[group].stickiness);
        let worth = |node: &NodeId| self.node_score(group, *node) > enough;
        steady.without(here).iter().filter(worth).collect()
    }

    /// Whether a group's holder keeps it because no other node may run it.
    fn holder_keeps_as_last_resort(&self, group: usize, here: NodeId) -> bool {
        let nodes = &self.nodes;
        let must_leave = nodes.leaving.contains(here)
            || (nodes.standby.contains(here) && nodes.foreign.is_empty());
        let holds = self.states[group].holders.contains(here);
        let may_run = self.groups[group].may_run(here) && !self.states[group].unfit.contains(here);
        holds && !must_leave && may_run
    }

    /// Whether a group is placed before the search: clones, and groups that must not be touched.
    fn is_placed_before_search(&self, group: usize) -> bool {
        self.groups[group].clones.is_some() || self.states[group].pinned
    }

    /// Nodes that the groups placed before the search leave open for a group.
    fn nodes_allowed_by_colocation(&self, group: usize, placed: &[PlacementResult]) -> NodeSet {
        let all = NodeSet::first(self.capacity.len());
        self.colocations.iter().fold(all, |open, pair| {
            let one = pair.group.index();
            let other = pair.with.index();
            match pair.affinity {
                Affinity::Must if one == group && self.is_placed_before_search(other) => {
                    open.both(placed[other].nodes)
                }
                Affinity::Never if one == group && self.is_placed_before_search(other) => {
                    open.minus(placed[other].nodes)
                }
                Affinity::Never if other == group && self.is_placed_before_search(one) => {
                    open.minus(placed[one].nodes)
                }
                Affinity::Must | Affinity::Never | Affinity::Score(_) => open,
            }
        })
    }

    /// The colocation score of a node, from the groups placed before the search.
    fn colocation_score(&self, group: usize, node: NodeId, placed: &[PlacementResult]) -> i64 {
        let worth = |pair: &Colocation| {
            let one = pair.group.index();
            let other = pair.with.index();
            let there =
                |of: usize| self.is_placed_before_search(of) && placed[of].nodes.contains(node);
            match pair.affinity {
                Affinity::Score(score) if one == group && there(other) => Some(score),
                Affinity::Score(score) if other == group && there(one) => Some(score),
                Affinity::Must | Affinity::Never | Affinity::Score(_) => None,
            }
        };
        self.colocations.iter().filter_map(worth).map(i64::from).sum()
    }
}

/// Leaves a group that must not be touched where it is, whether it fits or not.
fn place_pinned(
    scene: &PlacementInput<'_>,
    group: usize,
    room: &mut FreeCapacity,
) -> PlacementResult {
    let here = scene.current_nodes(group);
    let nodes = match scene.groups[group].clones {
        Some(_) => here,
        None => here.lowest().map_or(NodeSet::EMPTY, NodeSet::only),
    };
    for node in nodes.iter() {
        room.take(node, scene.groups[group].weight);
    }
    let step = if nodes.is_empty() { PlacementChange::Nowhere } else { PlacementChange::Stay };
    PlacementResult { nodes, step }
}

/// Places the instances of a clone: where they run already, then where clients reach them, then by
/// score.
fn place_clone(
    scene: &PlacementInput<'_>,
    group: usize,
    placed: &[PlacementResult],
    room: &mut FreeCapacity,
) -> PlacementResult {
    let rule = &scene.groups[group];
    let here = scene.current_nodes(group);
    let open = scene.eligible(group).both(scene.nodes_allowed_by_colocation(group, placed));
    let mut best: Vec<NodeId, { limits::NODES }> = open.iter().collect();
    best.sort_unstable_by_key(|node| {
        let score = scene.node_score(group, *node) + scene.colocation_score(group, *node, placed);
        let is_new = !here.contains(*node);
        let is_unreachable = !scene.nodes.reachable.contains(*node);
        (is_new, is_unreachable, core::cmp::Reverse(score), *node)
    });
    let wanted = usize::from(rule.clones.unwrap_or(u8::MAX));
    let fits = |node: &NodeId| room.fits(*node, rule.weight);
    let nodes: NodeSet = best.into_iter().filter(fits).take(wanted).collect();
    for node in nodes.iter() {
        room.take(node, rule.weight);
    }
    let step = match (nodes.is_empty(), nodes == here) {
        (true, _) => PlacementChange::Nowhere,
        (false, true) => PlacementChange::Stay,
        (false, false) if scene.states[group].first => PlacementChange::Go(AssignmentCause::Start),
        (false, false) => PlacementChange::Go(AssignmentCause::Failover),
    };
    PlacementResult { nodes, step }
}
