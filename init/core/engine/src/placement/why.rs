//! The reasons for a placement, as shown to people afterwards.
//!
//! Owns the order in which reasons are given. Each node is judged against the final arrangement of
//! all groups.

use super::{PlacementInput, PlacementResult};
use crate::config::Affinity;
use crate::limits;
use crate::types::{GroupId, NodeId, NodeSet};

/// The reason against a group on a node, or the node's score for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The node is not a member of the view.
    NotMember,
    /// The node's file lacks the group.
    OtherFile,
    /// The file does not let it run there.
    Never,
    /// The node leaves, or was refused as a second machine.
    Leaving,
    /// The node is on standby.
    Standby,
    /// The group failed there, or another machine has its address.
    Banned,
    /// The node is too unhealthy for it.
    Unhealthy,
    /// The node reaches fewer of its servers than others do.
    CutOff,
    /// No instance that it could promote runs there.
    Unfit,
    /// A group that it must be with runs elsewhere, or nowhere.
    Without(GroupId),
    /// A group that it must not be with runs there.
    Apart(GroupId),
    /// The node has no room for it.
    Full {
        /// The group's weight.
        weight: u16,
        /// The capacity left.
        free: u16,
    },
    /// It may run there.
    Open {
        /// The score by location, colocations and stickiness, without an operator's preference.
        score: i32,
        /// Whether clients reach the node.
        serves: bool,
    },
}

/// The reason against `group` (an index) on `node`, given the places of all groups.
pub fn verdict(
    scene: &PlacementInput<'_>,
    placed: &[PlacementResult],
    group: usize,
    node: NodeId,
) -> Verdict {
    let rule = &scene.groups[group];
    let state = &scene.states[group];
    let nodes = &scene.nodes;
    if !nodes.members.contains(node) {
        return Verdict::NotMember;
    }
    if !state.known.contains(node) {
        return Verdict::OtherFile;
    }
    if !rule.may_run(node) {
        return Verdict::Never;
    }
    let sets = [
        (nodes.leaving, Verdict::Leaving),
        (nodes.standby, Verdict::Standby),
        (state.banned.union(scene.without_instance(group)), Verdict::Banned),
        (state.unhealthy, Verdict::Unhealthy),
        (scene.without_servers(group), Verdict::CutOff),
        (state.unfit, Verdict::Unfit),
    ];
    if let Some((_, verdict)) = sets.iter().find(|(set, _)| set.contains(node)) {
        return *verdict;
    }
    let mut score = scene.node_score(group, node);
    if state.prefer.is_some_and(|(preferred, _)| preferred == node) {
        score -= super::PREFERRED;
    }
    for pair in scene.colocations {
        let one = pair.group.index();
        let other = pair.with.index();
        let partner = if one == group {
            other
        } else if other == group {
            one
        } else {
            continue;
        };
        let there = placed[partner].nodes.contains(node);
        match pair.affinity {
            Affinity::Must if one == group && !there => return Verdict::Without(pair.with),
            Affinity::Never if there => {
                let id = if one == group { pair.with } else { pair.group };
                return Verdict::Apart(id);
            }
            Affinity::Score(worth) if there => score += i64::from(worth),
            Affinity::Must | Affinity::Never | Affinity::Score(_) => {}
        }
    }
    let free = free_capacity(scene, placed, group, node);
    if free < rule.weight {
        return Verdict::Full { weight: rule.weight, free };
    }
    if scene.current_nodes(group).contains(node) {
        score += i64::from(rule.stickiness);
    }
    Verdict::Open {
        score: i32::try_from(score).unwrap_or(if score < 0 { i32::MIN } else { i32::MAX }),
        serves: nodes.reachable.contains(node),
    }
}

/// Why a group goes where it goes: the score of its place, and the reason against each other node.
/// Bounded in size, because it is logged with the decision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reasons {
    /// The score of the place, if another node was open.
    pub worth: Option<i32>,
    /// Nodes with the same verdict together, in the file's order. Nodes that the file excludes come
    /// last.
    pub others: [Option<(Verdict, NodeSet)>; limits::REASONS],
    /// Nodes for which there was no room.
    pub more: NodeSet,
}

impl Reasons {
    /// There was only one choice.
    pub fn is_empty(&self) -> bool {
        self.worth.is_none() && self.others[0].is_none()
    }

    fn add(&mut self, verdict: Verdict, node: NodeId) {
        for slot in &mut self.others {
            let (known, nodes) = slot.get_or_insert((verdict, NodeSet::EMPTY));
            if *known == verdict {
                *nodes = nodes.with(node);
                return;
            }
        }
        self.more = self.more.with(node);
    }
}

/// Why `group` (an index) is where it was `placed`, and on no other node.
pub fn reasons(scene: &PlacementInput<'_>, placed: &[PlacementResult], group: usize) -> Reasons {
    let mut reasons = Reasons::default();
    let taken = placed[group].nodes;
    let all = NodeSet::first(scene.capacity.len());
    let judge = |node| verdict(scene, placed, group, node);
    let never = |node: &NodeId| !scene.groups[group].may_run(*node);
    let others = all.minus(taken);
    let late: NodeSet = others.iter().filter(never).collect();
    let mut choice = false;
    for node in others.minus(late).iter().chain(late.iter()) {
        let verdict = judge(node);
        choice |= matches!(verdict, Verdict::Open { .. });
        reasons.add(verdict, node);
    }
    if let Some(Verdict::Open { score, .. }) = taken.lowest().map(judge).filter(|_| choice) {
        reasons.worth = Some(score);
    }
    reasons
}

/// The capacity of a node that the other groups leave.
fn free_capacity(
    scene: &PlacementInput<'_>,
    placed: &[PlacementResult],
    group: usize,
    node: NodeId,
) -> u16 {
    let others = scene.groups.iter().zip(placed).enumerate();
    let used = others.filter(|(n, (_, placed))| *n != group && placed.nodes.contains(node));
    let used = used.map(|(_, (rule, _))| rule.weight);
    let capacity = scene.capacity.get(node.index()).copied().unwrap_or(0);
    used.fold(capacity, u16::saturating_sub)
}
