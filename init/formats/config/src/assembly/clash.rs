//! Finds rules that cannot all hold, by running the engine's own placement.
//!
//! With all nodes healthy, each group must have a place. If one has none, the search leaves out the
//! rules one after the other. A rule stays out if some group still has no place without it. The
//! remaining rules conflict, and each of them is needed for that. This module also warns if a group
//! has no place with one node less.

use core::ops::Range;

use kodo_engine::config::Config;
use kodo_engine::placement::{GroupInput, NodeStates, PlacementInput, place};
use kodo_engine::{NodeId, NodeSet};

use crate::cluster::Cluster;
use crate::diagnostic::DiagnosticSink;
use crate::features::group::rules::{PlacementRule, RuleSubject, config_with_rules, non_voters};
use crate::shared::words;

/// Reports each set of conflicting rules. If there is none, warns of the first node whose loss
/// leaves a group without a place. `names` are the places of the groups' names.
pub(crate) fn validate(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    rules: Vec<PlacementRule>,
    names: &[Range<usize>],
) {
    let full_config = cluster.engine(0);
    let all = NodeSet::first(cluster.nodes.len());
    let mut remaining = rules;
    let mut is_conflict_free = true;
    while let Some((clash, unplaced)) = smallest_conflict(cluster, &full_config, &remaining) {
        is_conflict_free = false;
        report_conflict(sink, cluster, &clash, &unplaced);
        // Another conflict may have nothing to do with this one.
        remaining.retain(|rule| clash.iter().all(|reported| reported.subject != rule.subject));
    }
    if is_conflict_free {
        warn_if_not_redundant(sink, cluster, &full_config, all, names);
    }
}

/// The smallest set of rules that leaves groups without a place, and these groups.
fn smallest_conflict(
    cluster: &Cluster,
    full_config: &Config,
    rules: &[PlacementRule],
) -> Option<(Vec<PlacementRule>, Vec<usize>)> {
    let all = NodeSet::first(cluster.nodes.len());
    let unplaced_with = |kept: &[PlacementRule]| {
        let counts = |subject| kept.iter().any(|rule| rule.subject == subject);
        unplaced_groups(
            &config_with_rules(cluster, full_config, counts),
            all,
            CloneRequirement::AllPlaces,
        )
    };
    let mut kept = rules.to_vec();
    if unplaced_with(&kept).is_empty() {
        return None;
    }
    let mut try_without = |is_left_out: &dyn Fn(&PlacementRule) -> bool| {
        let fewer: Vec<_> = kept.iter().filter(|rule| !is_left_out(rule)).cloned().collect();
        if !unplaced_with(&fewer).is_empty() {
            kept = fewer;
        }
    };
    // Leave out whole kinds of rules first, and then single rules.
    for kind in 0..RuleSubject::KINDS {
        try_without(&|rule| rule.subject.kind() == kind);
    }
    for rule in rules {
        try_without(&|other| other.subject == rule.subject);
    }
    let groups = unplaced_with(&kept);
    (!kept.is_empty()).then_some((kept, groups))
}

/// When a clone counts as placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CloneRequirement {
    AllPlaces,
    OnePlace,
}

/// The groups without a place, if these members are healthy and nothing runs yet.
fn unplaced_groups(config: &Config, members: NodeSet, clones: CloneRequirement) -> Vec<usize> {
    let states: Vec<_> = config
        .groups
        .iter()
        .map(|_| GroupInput { known: members, first: true, ..GroupInput::default() })
        .collect();
    let placed = place(&PlacementInput {
        groups: &config.groups,
        colocations: &config.colocations,
        capacity: &config.capacity,
        nodes: NodeStates { members, reachable: members, found: members, ..NodeStates::default() },
        states: &states,
    });
    let groups = config.groups.iter().zip(&placed).enumerate();
    groups
        .filter(|(_, (group, placed))| {
            let wanted =
                group.clones.filter(|_| clones == CloneRequirement::AllPlaces).unwrap_or(1);
            placed.nodes.len() < usize::from(wanted.max(1))
        })
        .map(|(at, _)| at)
        .collect()
}

/// Reports that the rules in `clash` leave the groups in `unplaced` without a placement.
fn report_conflict(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    clash: &[PlacementRule],
    unplaced: &[usize],
) {
    let name = |group: &usize| format!("`{}`", cluster.groups[*group].name);
    let groups = words::and(&unplaced.iter().map(name).collect::<Vec<_>>());
    let has = if unplaced.len() == 1 { "has" } else { "have" };
    let (first, rest) = clash.split_first().unwrap_or_else(|| unreachable!("a clash has rules"));
    let nodes = match non_voters(cluster).count() {
        1 => "the only node".to_owned(),
        2 => "both nodes".to_owned(),
        more => format!("all {more} nodes"),
    };
    let (message, rules, other) = match rest {
        [] => (
            format!("{groups} {has} no placement"),
            "this rule",
            "without this rule a placement exists",
        ),
        _ => (
            format!("{groups} {has} no placement: {} rules conflict", clash.len()),
            "all of these rules",
            "without any one of them a placement exists",
        ),
    };
    let why =
        format!("with {nodes} healthy, no placement of the groups satisfies {rules}; {other}");
    let is_about_capacity = |rule: &PlacementRule| {
        matches!(rule.subject, RuleSubject::Capacity(_) | RuleSubject::Weight(_))
    };
    let help = if clash.iter().any(is_about_capacity) {
        "add a node, raise a `capacity` or lower a `weight`, or let a group run elsewhere"
    } else if rest.is_empty() {
        "remove the rule, or write a numeric score if it is only a preference"
    } else {
        "change one of them; if a \"must\" or \"never\" is only a preference, write a \
             numeric score"
    };
    let item =
        sink.error(first.place.clone(), message).label(first.text.as_str()).because(why).help(help);
    for rule in rest {
        item.see(&rule.place, rule.text.as_str());
    }
}

/// Warns of the first node without which a group has no place.
fn warn_if_not_redundant(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    full_config: &Config,
    all: NodeSet,
    names: &[Range<usize>],
) {
    if non_voters(cluster).count() < 2 {
        return;
    }
    let group_lost_without = |node: NodeId| {
        let others = all.without(node);
        // A group that prefers a single node was already reported for that.
        let prefers_several_nodes = |group: &usize| cluster.groups[*group].prefer.len() > 1;
        let lost = unplaced_groups(full_config, others, CloneRequirement::OnePlace);
        let lost = lost.into_iter().find(prefers_several_nodes)?;
        let without_capacities = config_with_rules(cluster, full_config, |what| {
            !matches!(what, RuleSubject::Capacity(_))
        });
        let lacks_capacity =
            !unplaced_groups(&without_capacities, others, CloneRequirement::OnePlace)
                .contains(&lost);
        Some((node, lost, lacks_capacity))
    };
    let Some((node, group, lacks_capacity)) = non_voters(cluster).find_map(group_lost_without)
    else {
        return;
    };
    let node = &cluster.nodes[node.index()].name;
    let (what, help) = if lacks_capacity {
        (
            "node with enough capacity",
            "give the other nodes more `capacity`, or add a node; `priority` decides which \
             groups run while capacity is short",
        )
    } else {
        (
            "placement",
            "let it run on another node, or replace a \"must\" or \"never\" by a numeric \
                 score",
        )
    };
    sink.warning(
        &names[group],
        format!(
            "no N+1 redundancy: if {node} fails, `{}` has no {what}",
            cluster.groups[group].name
        ),
    )
    .because("the remaining nodes cannot run all groups under these rules")
    .help(help);
}
