//! Cycles of orders, and of "must" colocations.
//!
//! Each cycle is reported once, at the rule that closes it, with the shortest path round it.

use core::ops::Range;

use super::Groups;
use crate::diagnostic::{Diagnostic, DiagnosticSink};
use crate::shared::words;

/// A directed edge between two groups, and the place of its rule in the file.
#[derive(Clone, Debug)]
pub(crate) struct Edge {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) place: Range<usize>,
}

/// Reports cycles of orders, and of groups that must run with each other.
pub(crate) fn validate(
    sink: &mut DiagnosticSink<'_>,
    groups: &Groups,
    [orders, follows]: &[Vec<Edge>; 2],
) {
    for cycle in find_cycles(orders) {
        report_cycle(sink, groups, &cycle, "have a cyclic start order", "starts before")
            .because("each group starts after another one in the cycle, so none can start first")
            .help("remove one of these order constraints");
    }
    for cycle in find_cycles(follows) {
        report_cycle(sink, groups, &cycle, "have cyclic colocations", "follows")
            .because(
                "a group is placed after the group that it must run with, so none can be \
                 placed first. One direction is enough: the dependent group follows the other",
            )
            .help("remove one of these colocations; name the more important group in `with`");
    }
}

/// Finds every edge that closes a cycle with earlier ones. Returns the edges of each cycle in their
/// order round it. Later searches leave the closing edge out.
fn find_cycles(edges: &[Edge]) -> Vec<Vec<&Edge>> {
    let mut known: Vec<&Edge> = Vec::new();
    let mut cycles = Vec::new();
    for edge in edges {
        // `constraints` reports a pair that is joined twice.
        if known.iter().any(|old| (old.from, old.to) == (edge.from, edge.to)) {
            continue;
        }
        match shortest_path(&known, edge.to, edge.from) {
            Some(back) => cycles.push([vec![edge], back].concat()),
            None => known.push(edge),
        }
    }
    cycles
}

/// The shortest path from one group to another.
fn shortest_path<'a>(edges: &[&'a Edge], from: usize, to: usize) -> Option<Vec<&'a Edge>> {
    let mut reached: Vec<(usize, Vec<&Edge>)> = vec![(from, Vec::new())];
    let mut next = 0;
    while let Some((at, path)) = reached.get(next).cloned() {
        if at == to {
            return Some(path);
        }
        for edge in edges.iter().filter(|edge| edge.from == at) {
            if reached.iter().all(|(known, _)| *known != edge.to) {
                reached.push((edge.to, [&path[..], &[*edge]].concat()));
            }
        }
        next += 1;
    }
    None
}

/// Reports a cycle as one error with a label at each of its rules. The message is the groups' names
/// followed by `what`, and `verb` joins the two groups in each label.
fn report_cycle<'s>(
    sink: &'s mut DiagnosticSink<'_>,
    groups: &Groups,
    cycle: &[&Edge],
    what: &str,
    verb: &str,
) -> &'s mut Diagnostic {
    let name = |group: usize| &groups.list[group].name;
    let names: Vec<_> = cycle.iter().map(|edge| format!("`{}`", name(edge.from))).collect();
    let step = |edge: &Edge| format!("`{}` {verb} `{}`", name(edge.from), name(edge.to));
    let item = sink
        .error(cycle[0].place.clone(), format!("{} {what}", words::and(&names)))
        .label(step(cycle[0]));
    cycle[1..].iter().fold(item, |item, edge| item.see(&edge.place, step(edge)))
}
