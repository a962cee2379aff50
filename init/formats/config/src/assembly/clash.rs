//! Finds rules that cannot all hold, by running the engine's own placement.
//!
//! With all nodes healthy, each group must have a place. If one has none, the search leaves out the
//! rules one after the other. A rule stays out if some group still has no place without it. The
//! remaining rules conflict, and each of them is needed for that. This module also warns if a group
//! has no place with one node less.

use core::ops::Range;

use kodo_engine::config::Config;
use kodo_engine::placement::{Nodes, Scene, State, place};
use kodo_engine::{NodeId, NodeSet};

use crate::cluster::Cluster;
use crate::diagnostic::Sink;
use crate::features::group::rules::{Rule, What, runners, without};
use crate::shared::words;

/// Reports each set of conflicting rules, or else the first node that cannot be spared. `names` are
/// the places of the groups' names.
pub(crate) fn validate(
    sink: &mut Sink<'_>,
    cluster: &Cluster,
    rules: Vec<Rule>,
    names: &[Range<usize>],
) {
    let whole = cluster.engine(0);
    let all = NodeSet::first(cluster.nodes.len());
    let mut left = rules;
    let mut clean = true;
    while let Some((clash, homeless)) = clash(cluster, &whole, &left) {
        clean = false;
        report(sink, cluster, &clash, &homeless);
        // Another conflict may have nothing to do with this one.
        left.retain(|rule| clash.iter().all(|told| told.what != rule.what));
    }
    if clean {
        spare(sink, cluster, &whole, all, names);
    }
}

/// The smallest set of rules that leaves groups without a place, and these groups.
fn clash(cluster: &Cluster, whole: &Config, rules: &[Rule]) -> Option<(Vec<Rule>, Vec<usize>)> {
    let all = NodeSet::first(cluster.nodes.len());
    let homeless = |kept: &[Rule]| {
        let counts = |what| kept.iter().any(|rule| rule.what == what);
        homeless(&without(cluster, whole, counts), all, CloneNeeds::AllPlaces)
    };
    let mut kept = rules.to_vec();
    if homeless(&kept).is_empty() {
        return None;
    }
    let mut drop = |spared: &dyn Fn(&Rule) -> bool| {
        let fewer: Vec<_> = kept.iter().filter(|rule| !spared(rule)).cloned().collect();
        if !homeless(&fewer).is_empty() {
            kept = fewer;
        }
    };
    for kind in 0..What::KINDS {
        drop(&|rule| rule.what.kind() == kind);
    }
    for rule in rules {
        drop(&|other| other.what == rule.what);
    }
    let groups = homeless(&kept);
    (!kept.is_empty()).then_some((kept, groups))
}

/// When a clone counts as placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CloneNeeds {
    AllPlaces,
    OnePlace,
}

/// The groups without a place, if these members are healthy and nothing runs yet.
fn homeless(config: &Config, members: NodeSet, clones: CloneNeeds) -> Vec<usize> {
    let states: Vec<_> = config
        .groups
        .iter()
        .map(|_| State { known: members, first: true, ..State::default() })
        .collect();
    let placed = place(&Scene {
        groups: &config.groups,
        colocations: &config.colocations,
        capacity: &config.capacity,
        nodes: Nodes { members, reachable: members, found: members, ..Nodes::default() },
        states: &states,
    });
    let groups = config.groups.iter().zip(&placed).enumerate();
    groups
        .filter(|(_, (group, placed))| {
            let wanted = group.clones.filter(|_| clones == CloneNeeds::AllPlaces).unwrap_or(1);
            placed.nodes.len() < usize::from(wanted.max(1))
        })
        .map(|(at, _)| at)
        .collect()
}

/// Reports that the rules in `clash` leave the groups in `homeless` without a placement.
fn report(sink: &mut Sink<'_>, cluster: &Cluster, clash: &[Rule], homeless: &[usize]) {
    let name = |group: &usize| format!("`{}`", cluster.groups[*group].name);
    let groups = words::and(&homeless.iter().map(name).collect::<Vec<_>>());
    let has = if homeless.len() == 1 { "has" } else { "have" };
    let (first, rest) = clash.split_first().unwrap_or_else(|| unreachable!("a clash has rules"));
    let nodes = match runners(cluster).count() {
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
    let heavy = |rule: &Rule| matches!(rule.what, What::Capacity(_) | What::Weight(_));
    let help = if clash.iter().any(heavy) {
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
fn spare(
    sink: &mut Sink<'_>,
    cluster: &Cluster,
    whole: &Config,
    all: NodeSet,
    names: &[Range<usize>],
) {
    if runners(cluster).count() < 2 {
        return;
    }
    let fails = |node: NodeId| {
        let others = all.without(node);
        // A group that prefers a single node was already reported for that.
        let several = |group: &usize| cluster.groups[*group].prefer.len() > 1;
        let lost = homeless(whole, others, CloneNeeds::OnePlace);
        let lost = lost.into_iter().find(several)?;
        let roomy = without(cluster, whole, |what| !matches!(what, What::Capacity(_)));
        let room = !homeless(&roomy, others, CloneNeeds::OnePlace).contains(&lost);
        Some((node, lost, room))
    };
    let Some((node, group, room)) = runners(cluster).find_map(fails) else {
        return;
    };
    let node = &cluster.nodes[node.index()].name;
    let (what, help) = if room {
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
