//! `kodo filter`: a node's rules, with their lines and counters.

use kodo_api::{Filter, FilterRule};

use crate::table::table;

pub(crate) fn show(node: &str, filter: &Filter) -> String {
    let Some(summary) = &filter.summary else {
        return format!("{node} has no packet filter: every port that listens is open\n");
    };
    let mut out = format!(
        "{node} has dropped {} packets for itself and {} for other hosts\n",
        summary.dropped_input, summary.dropped_forward
    );
    out.extend(summary.problem.iter().map(|why| format!("warning: {why}\n")));
    let row = |it: &FilterRule| {
        vec![
            format!("line {}", it.line),
            format!("{} packets", it.packets),
            it.reason.clone(),
            it.rule.clone(),
        ]
    };
    out.extend(
        filter
            .rules
            .chunk_by(|one, other| one.chain == other.chain)
            .map(|all| format!("\n{}\n{}", all[0].chain, table(all.iter().map(row)))),
    );
    out
}
