//! The rules of a file that can leave a group without a place, each with its place in the file.
//!
//! Owns the text for each rule, and the configuration of the cluster without it. `clash` does the
//! checks.

use core::ops::Range;

use kodo_engine::NodeId;
use kodo_engine::config::{Affinity, Config};

use super::Groups;
use super::constraints::Constraints;
use crate::cluster::{Cluster, Location, LocationScore};
use crate::features::node::Nodes;
use crate::shared::words;

/// A rule that restricts placement, with its place in the file and its text for messages.
#[derive(Clone, Debug)]
pub(crate) struct PlacementRule {
    pub(crate) subject: RuleSubject,
    pub(crate) place: Range<usize>,
    pub(crate) text: String,
}

/// The subject of a rule. All numbers are positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RuleSubject {
    /// The capacity of a node.
    Capacity(usize),
    /// The weight of a group.
    Weight(usize),
    /// The number of nodes on which a group runs.
    Clones(usize),
    /// The nodes that a group prefers; it runs on no others.
    Prefer(usize),
    /// A group that never runs on a node.
    Never(usize, usize),
    /// A colocation by "must" or "never".
    Colocation(usize),
}

impl RuleSubject {
    /// The kind of the rule. `clash` leaves out whole kinds first, so that conflicting rules are of
    /// few kinds.
    pub(crate) fn kind(self) -> usize {
        match self {
            Self::Capacity(_) | Self::Weight(_) => 0,
            Self::Clones(_) => 1,
            Self::Prefer(_) | Self::Never(..) => 2,
            Self::Colocation(_) => 3,
        }
    }

    /// The number of kinds.
    pub(crate) const KINDS: usize = 4;
}

/// All rules of a file, in its order.
pub(crate) fn placement_rules(
    nodes: &Nodes,
    groups: &Groups,
    constraints: &Constraints,
) -> Vec<PlacementRule> {
    let title = |node: usize| nodes.list[node].display_name();
    let mut rules = Vec::new();
    let mut add = |subject, place: &Range<usize>, text: String| {
        let place = place.clone();
        rules.push(PlacementRule { subject, place, text });
    };
    for (at, node) in nodes.list.iter().enumerate() {
        if let Some(capacity) = &node.capacity {
            let text = format!("{} has a capacity of {}", title(at), capacity.get_ref());
            add(RuleSubject::Capacity(at), &capacity.span(), text);
        }
    }
    for (at, (group, places)) in groups.list.iter().zip(&groups.places).enumerate() {
        let name = &group.name;
        if let Some(place) = &places.prefer {
            let preferred: Vec<_> = group.prefer.iter().map(|node| title(*node)).collect();
            let text = format!("`{name}` runs on {} only", words::and(&preferred));
            add(RuleSubject::Prefer(at), place, text);
        }
        if let Some(place) = &places.weight {
            let text = format!("`{name}` has a weight of {}", group.weight);
            add(RuleSubject::Weight(at), place, text);
        }
        if let Some((place, count)) = places.clones.as_ref().zip(group.clones) {
            let text = format!("`{name}` runs on {count} nodes at once");
            add(RuleSubject::Clones(at), place, text);
        }
        for node in &places.never {
            let text = format!("`{name}` never runs on {}", title(*node.get_ref()));
            add(RuleSubject::Never(at, *node.get_ref()), &node.span(), text);
        }
    }
    for (at, pair) in constraints.colocations.iter().enumerate() {
        let name = |group: usize| &groups.list[group].name;
        let one = name(pair.get_ref().group);
        let other = name(pair.get_ref().with);
        let text = match pair.get_ref().affinity {
            Affinity::Must => format!("`{one}` must run with `{other}`"),
            Affinity::Never => format!("`{one}` never runs with `{other}`"),
            Affinity::Score(_) => continue,
        };
        add(RuleSubject::Colocation(at), &pair.span(), text);
    }
    rules.sort_by_key(|rule| rule.place.start);
    rules
}

/// A copy of `full_config` with only those rules for which `counts` is true.
pub(crate) fn config_with_rules(
    cluster: &Cluster,
    full_config: &Config,
    counts: impl Fn(RuleSubject) -> bool,
) -> Config {
    let mut config = full_config.clone();
    for (at, (rule, group)) in config.groups.iter_mut().zip(&cluster.groups).enumerate() {
        for (node, score) in rule.location.iter_mut().enumerate() {
            let worth = LocationScore::Never;
            let never = group.locations.contains(&Location { node, worth });
            let is_excluded = cluster.nodes[node].voter
                || (never && counts(RuleSubject::Never(at, node)))
                || (!group.prefer.contains(&node) && counts(RuleSubject::Prefer(at)));
            *score = if is_excluded { None } else { Some(score.unwrap_or(0)) };
        }
        if !counts(RuleSubject::Weight(at)) {
            rule.weight = 0;
        }
        if !counts(RuleSubject::Clones(at)) {
            rule.clones = None;
        }
    }
    for (node, capacity) in config.capacity.iter_mut().enumerate() {
        if !counts(RuleSubject::Capacity(node)) {
            *capacity = u16::MAX;
        }
    }
    let mut at = 0;
    config.colocations.retain(|pair| {
        at += 1;
        matches!(pair.affinity, Affinity::Score(_)) || counts(RuleSubject::Colocation(at - 1))
    });
    config
}

/// The nodes that may run groups.
pub(crate) fn non_voters(cluster: &Cluster) -> impl Iterator<Item = NodeId> {
    let nodes = cluster.nodes.iter().enumerate();
    nodes.filter(|(_, node)| !node.voter).map(|(at, _)| NodeId::from_index(at))
}
