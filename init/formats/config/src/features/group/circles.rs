//! Cycles of orders, and of "must" colocations.
//!
//! Each cycle is reported once, at the rule that closes it, with the shortest path round it.

use core::ops::Range;

use super::Groups;
use crate::diagnostic::{Diagnostic, Sink};
use crate::shared::words;

/// A directed edge between two groups, and the place of its rule in the file.
#[derive(Clone, Debug)]
pub(crate) struct Edge {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) place: Range<usize>,
}

/// Reports cycles of orders, and of groups that must run with each other.
pub(crate) fn validate(sink: &mut Sink<'_>, groups: &Groups, [orders, follows]: &[Vec<Edge>; 2]) {
    for circle in closed(orders) {
        report(sink, groups, &circle, "have a cyclic start order", "starts before")
            .because("each group starts after another one in the cycle, so none can start first")
            .help("remove one of these order constraints");
    }
    for circle in closed(follows) {
        report(sink, groups, &circle, "have cyclic colocations", "follows")
            .because(
                "a group is placed after the group that it must run with, so none can be \
                 placed first. One direction is enough: the dependent group follows the other",
            )
            .help("remove one of these colocations; name the more important group in `with`");
    }
}

/// Finds every edge that closes a cycle with earlier ones. Returns the edges of each cycle in their
/// order round it. Later searches leave the closing edge out.
fn closed(edges: &[Edge]) -> Vec<Vec<&Edge>> {
    let mut known: Vec<&Edge> = Vec::new();
    let mut circles = Vec::new();
    for edge in edges {
        // `constraints` reports a pair that is joined twice.
        if known.iter().any(|old| (old.from, old.to) == (edge.from, edge.to)) {
            continue;
        }
        match way(&known, edge.to, edge.from) {
            Some(back) => circles.push([vec![edge], back].concat()),
            None => known.push(edge),
        }
    }
    circles
}

/// The shortest path from one group to another.
fn way<'a>(edges: &[&'a Edge], from: usize, to: usize) -> Option<Vec<&'a Edge>> {
    let mut ways: Vec<(usize, Vec<&Edge>)> = vec![(from, Vec::new())];
    let mut next = 0;
    while let Some((at, path)) = ways.get(next).cloned() {
        if at == to {
            return Some(path);
        }
        for edge in edges.iter().filter(|edge| edge.from == at) {
            if ways.iter().all(|(known, _)| *known != edge.to) {
                ways.push((edge.to, [&path[..], &[*edge]].concat()));
            }
        }
        next += 1;
    }
    None
}

/// Reports a cycle as one error with a label at each of its rules. The message is the groups' names
/// followed by `what`, and `verb` joins the two groups in each label.
fn report<'s>(
    sink: &'s mut Sink<'_>,
    groups: &Groups,
    circle: &[&Edge],
    what: &str,
    verb: &str,
) -> &'s mut Diagnostic {
    let name = |group: usize| &groups.list[group].name;
    let names: Vec<_> = circle.iter().map(|edge| format!("`{}`", name(edge.from))).collect();
    let step = |edge: &Edge| format!("`{}` {verb} `{}`", name(edge.from), name(edge.to));
    let item = sink
        .error(circle[0].place.clone(), format!("{} {what}", words::and(&names)))
        .label(step(circle[0]));
    circle[1..].iter().fold(item, |item, edge| item.see(&edge.place, step(edge)))
}
