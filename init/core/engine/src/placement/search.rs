//! The search for the best arrangement of the groups that one node at a time holds.
//!
//! Branch and bound: groups are placed one after the other, the most important first, and each
//! tries its best place first. A branch that cannot beat the best known arrangement is skipped.
//! Without conflicts, the first descent is the answer. After [`limits::TRIES`] the best known one
//! is taken. [`ArrangementRank`] alone compares arrangements.

use heapless::Vec;

use super::{FreeCapacity, PlacementChange, PlacementInput, PlacementResult};
use crate::config::{Affinity, Colocation};
use crate::limits;
use crate::surface::AssignmentCause;
use crate::types::{GroupId, NodeId, NodeSet};

/// The value of an arrangement: the first field that differs decides. Sets have one bit for each
/// group, higher for a more important one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct ArrangementRank {
    /// Groups that run.
    placed: u64,
    /// The groups of `placed` on a node that may run them.
    on_fit_nodes: u64,
    /// The groups of `on_fit_nodes` that clients reach.
    served: u64,
    /// Number of groups that stay, or go to a requested place.
    kept: u32,
    /// The set of those groups.
    kept_groups: u64,
    /// The sum of all scores.
    score: i64,
}

impl ArrangementRank {
    /// The value of two disjoint parts of an arrangement together. If each part is better, the sum
    /// is.
    fn plus(self, other: ArrangementRank) -> ArrangementRank {
        ArrangementRank {
            placed: self.placed | other.placed,
            on_fit_nodes: self.on_fit_nodes | other.on_fit_nodes,
            served: self.served | other.served,
            kept: self.kept + other.kept,
            kept_groups: self.kept_groups | other.kept_groups,
            score: self.score + other.score,
        }
    }
}

/// A group to place.
struct GroupRow {
    group: usize,
    weight: u16,
    /// The possible places and the value of each by itself, the best first.
    choices: Vec<(NodeId, ArrangementRank), { limits::NODES + 1 }>,
    /// Colocations with earlier rows.
    colocations: Vec<RowColocation, { 2 * limits::PLACED }>,
}

/// A colocation with an earlier row.
#[derive(Clone, Copy, Debug)]
struct RowColocation {
    row: u8,
    /// Whether the group of the later row follows.
    follows: bool,
    affinity: Affinity,
}

struct Search {
    rows: Vec<GroupRow, { limits::PLACED }>,
    /// The most that the rows from each one on can add.
    upper_bound: [ArrangementRank; limits::PLACED + 1],
    room: FreeCapacity,
    at: [Option<NodeId>; limits::PLACED],
    best: Option<(ArrangementRank, [Option<NodeId>; limits::PLACED])>,
    tries: usize,
}

/// Places all remaining groups. `order` is by importance.
pub(super) fn arrange(
    scene: &PlacementInput<'_>,
    order: &[usize],
    room: FreeCapacity,
    placed: &mut [PlacementResult],
) {
    let mut search = Search {
        rows: Vec::new(),
        upper_bound: [ArrangementRank::default(); limits::PLACED + 1],
        room,
        at: [None; limits::PLACED],
        best: None,
        tries: 0,
    };
    let free = |group: &usize| !scene.is_placed_before_search(*group);
    for group in order.iter().copied().filter(free) {
        let row = build_row(scene, group, placed, &search.rows);
        let pushed = search.rows.push(row);
        debug_assert!(pushed.is_ok(), "each group comes once");
    }
    search.compute_upper_bounds();
    search.descend(0, ArrangementRank::default());
    let Some((_, at)) = search.best else {
        return;
    };
    for (row, node) in search.rows.iter().zip(at) {
        placed[row.group] = PlacementResult {
            nodes: node.map_or(NodeSet::EMPTY, NodeSet::only),
            step: step_for(scene, row.group, node, placed),
        };
    }
}

/// The choices of a group.
fn build_row(
    scene: &PlacementInput<'_>,
    group: usize,
    placed: &[PlacementResult],
    before: &[GroupRow],
) -> GroupRow {
    let rule = &scene.groups[group];
    let state = &scene.states[group];
    let bit = 1 << (limits::PLACED - 1 - before.len());
    let here = scene.current_nodes(group).lowest();
    let beside = scene.nodes_allowed_by_colocation(group, placed);
    let open = scene.eligible(group).both(beside);
    let home = here.filter(|node| open.contains(*node));
    let preferred = requested_node(scene, group, placed);
    let drawn = equally_good_nodes(scene, group, placed);
    let steady = open.both(scene.nodes.reachable).minus(scene.nodes.flapping);
    let serves = |node: NodeId| match home {
        Some(home) if home == node => state.damped || !scene.nodes.lost.contains(home),
        Some(_) => scene.nodes.found.contains(node),
        None if steady.is_empty() => scene.nodes.reachable.contains(node),
        None => steady.contains(node),
    };
    let mut choices: Vec<(NodeId, ArrangementRank), { limits::NODES + 1 }> = Vec::new();
    let stuck = here.filter(|node| {
        home.is_none() && beside.contains(*node) && scene.holder_keeps_as_last_resort(group, *node)
    });
    for node in open.iter() {
        let stays = home == Some(node);
        let asked = preferred == Some(node);
        let kept = stays || asked || drawn.contains(node);
        let sticky = if stays { i64::from(rule.stickiness) } else { 0 };
        let value = ArrangementRank {
            placed: bit,
            on_fit_nodes: bit,
            served: if serves(node) { bit } else { 0 },
            kept: u32::from(kept),
            kept_groups: if asked || (kept && preferred.is_none()) { bit } else { 0 },
            score: scene.node_score(group, node)
                + scene.colocation_score(group, node, placed)
                + sticky,
        };
        let _ = choices.push((node, value));
    }
    if let Some(node) = stuck {
        let value = ArrangementRank {
            placed: bit,
            kept: 1,
            kept_groups: bit,
            ..ArrangementRank::default()
        };
        let _ = choices.push((node, value));
    }
    choices.sort_unstable_by_key(|(node, value)| (core::cmp::Reverse(*value), *node));
    GroupRow {
        group,
        weight: rule.weight,
        choices,
        colocations: colocations_with_earlier(scene, group, before),
    }
}

/// The present node of a group, if it may stay there.
fn valid_current_node(
    scene: &PlacementInput<'_>,
    group: usize,
    placed: &[PlacementResult],
) -> Option<NodeId> {
    let open = allowed_nodes(scene, group, placed);
    let here = scene.current_nodes(group).lowest();
    here.filter(|node| open.contains(*node))
}

/// Nodes that may run a group, given the groups placed before the search.
fn allowed_nodes(scene: &PlacementInput<'_>, group: usize, placed: &[PlacementResult]) -> NodeSet {
    scene.eligible(group).both(scene.nodes_allowed_by_colocation(group, placed))
}

/// The node of an operator's open command for a group, if the group can go there.
fn requested_node(
    scene: &PlacementInput<'_>,
    group: usize,
    placed: &[PlacementResult],
) -> Option<NodeId> {
    let (node, pending) = scene.states[group].prefer?;
    let can = allowed_nodes(scene, group, placed).contains(node);
    let open = pending && !scene.nodes.frozen && can;
    (open && valid_current_node(scene, group, placed) != Some(node)).then_some(node)
}

/// Nodes that are as good as a group's present place: by `failback`, with a group that it must be
/// with, and by the command for a group that must be with it.
fn equally_good_nodes(
    scene: &PlacementInput<'_>,
    group: usize,
    placed: &[PlacementResult],
) -> NodeSet {
    let better = |group: usize| match valid_current_node(scene, group, placed) {
        Some(home) => scene.failback_targets(group, home, allowed_nodes(scene, group, placed)),
        None => NodeSet::EMPTY,
    };
    let wanted =
        |group: usize| requested_node(scene, group, placed).map_or(NodeSet::EMPTY, NodeSet::only);
    let free = |other: &usize| !scene.is_placed_before_search(*other);
    let leads = must_colocated_groups(scene, group, |pair| (pair.group, pair.with));
    let leads = leads.filter(free).map(|lead| better(lead).union(wanted(lead)));
    let follows = must_colocated_groups(scene, group, |pair| (pair.with, pair.group));
    let follows = follows.filter(free).map(wanted);
    leads.chain(follows).fold(better(group), NodeSet::union)
}

/// The groups linked to a group by `Must` colocations in one direction, one after the other.
fn must_colocated_groups(
    scene: &PlacementInput<'_>,
    group: usize,
    ends: impl Fn(&Colocation) -> (GroupId, GroupId),
) -> impl Iterator<Item = usize> {
    let mut found = 1u64 << group;
    loop {
        let musts = scene.colocations.iter();
        let musts = musts.filter(|pair| pair.affinity == Affinity::Must).map(&ends);
        let more = musts
            .fold(found, |found, (from, to)| found | (found >> from.index() & 1) << to.index());
        if more == found {
            break;
        }
        found = more;
    }
    (0..scene.groups.len()).filter(move |other| *other != group && found >> other & 1 == 1)
}

/// Colocations with groups that are placed before this one.
fn colocations_with_earlier(
    scene: &PlacementInput<'_>,
    group: usize,
    before: &[GroupRow],
) -> Vec<RowColocation, { 2 * limits::PLACED }> {
    let find = |of: usize| before.iter().position(|row| row.group == of);
    let mut colocations = Vec::new();
    for pair in scene.colocations {
        let one = pair.group.index();
        let other = pair.with.index();
        let tie = if one == group {
            find(other).map(|row| (row, true))
        } else if other == group {
            find(one).map(|row| (row, false))
        } else {
            None
        };
        let Some((row, follows)) = tie else { continue };
        let pushed = colocations.push(RowColocation {
            row: u8::try_from(row).unwrap_or(u8::MAX),
            follows,
            affinity: pair.affinity,
        });
        assert!(pushed.is_ok(), "two groups are joined once each way");
    }
    colocations
}

impl Search {
    /// Computes the most that the rows from each one on could add without conflicts.
    fn compute_upper_bounds(&mut self) {
        for n in (0..self.rows.len()).rev() {
            let row = &self.rows[n];
            let bonuses = row.colocations.iter().map(|tie| match tie.affinity {
                Affinity::Score(score) => i64::from(score.max(0)),
                Affinity::Must | Affinity::Never => 0,
            });
            let alone = row.choices.first().map_or(ArrangementRank::default(), |(_, value)| *value);
            let upper_bound =
                ArrangementRank { score: bonuses.sum(), ..ArrangementRank::default() };
            self.upper_bound[n] = self.upper_bound[n + 1].plus(alone).plus(upper_bound);
        }
    }

    /// Tries the places of row `n` and of those after it. `value` is that of the rows before.
    fn descend(&mut self, n: usize, value: ArrangementRank) {
        let known = self.best.as_ref().map(|(value, _)| *value);
        if known.is_some_and(|known| {
            value.plus(self.upper_bound[n]) <= known || self.tries >= limits::TRIES
        }) {
            return;
        }
        self.tries += 1;
        if n == self.rows.len() {
            if known.is_none_or(|known| value > known) {
                self.best = Some((value, self.at));
            }
            return;
        }
        for choice in 0..self.rows[n].choices.len() {
            let row = &self.rows[n];
            let (node, worth) = row.choices[choice];
            let Some(colocation_score) = self.colocation_score(n, Some(node)) else {
                continue;
            };
            let weight = row.weight;
            if !self.room.fits(node, weight) {
                continue;
            }
            self.room.take(node, weight);
            self.at[n] = Some(node);
            let score = ArrangementRank { score: colocation_score, ..ArrangementRank::default() };
            self.descend(n + 1, value.plus(worth).plus(score));
            self.at[n] = None;
            self.room.give_back(node, weight);
        }
        if self.colocation_score(n, None).is_some() {
            self.descend(n + 1, value);
        }
    }

    /// The colocation score of a place, given the earlier rows. `None` if the place is forbidden.
    fn colocation_score(&self, n: usize, node: Option<NodeId>) -> Option<i64> {
        let mut sum = 0;
        for tie in &self.rows[n].colocations {
            let other = self.at[usize::from(tie.row)];
            let same = node.is_some() && other == node;
            let (follower, leader) = if tie.follows { (node, other) } else { (other, node) };
            match tie.affinity {
                Affinity::Must if follower.is_some() && follower != leader => return None,
                Affinity::Never if same => return None,
                Affinity::Score(score) if same => sum += i64::from(score),
                Affinity::Must | Affinity::Never | Affinity::Score(_) => {}
            }
        }
        Some(sum)
    }
}

/// The change that a place means for a group.
fn step_for(
    scene: &PlacementInput<'_>,
    group: usize,
    node: Option<NodeId>,
    placed: &[PlacementResult],
) -> PlacementChange {
    let state = &scene.states[group];
    let here = scene.current_nodes(group).lowest();
    let open = scene.eligible(group);
    let Some(node) = node else {
        return PlacementChange::Nowhere;
    };
    let Some(from) = here else {
        let cause = if state.first { AssignmentCause::Start } else { AssignmentCause::Failover };
        return PlacementChange::Go(cause);
    };
    if from == node {
        return if open.contains(node) { PlacementChange::Stay } else { PlacementChange::Keep };
    }
    let lost = scene.nodes.lost.contains(from) && !state.damped;
    let must_leave = scene.nodes.standby.minus(scene.nodes.quarantined);
    let must_leave = must_leave.union(scene.nodes.leaving);
    PlacementChange::Go(
        if (state.prefer == Some((node, true)) && !scene.nodes.frozen) || must_leave.contains(from)
        {
            AssignmentCause::Move
        } else if !open.contains(from) {
            AssignmentCause::Failover
        } else if !scene.nodes_allowed_by_colocation(group, placed).contains(from) {
            AssignmentCause::Displaced
        } else if lost && scene.nodes.found.contains(node) {
            AssignmentCause::Health
        } else if scene.failback_targets(group, from, open).contains(node) {
            AssignmentCause::Failback
        } else {
            AssignmentCause::Displaced
        },
    )
}
