//! `kodo filter`: a node's rules, with their lines and counters, and the packets that they have
//! dropped.

use kodo_api::{Filter, FilterDrop, FilterRule};

use crate::cluster::access::NodeAccess;
use crate::cluster::each::on_each;
use crate::error::Error;
use crate::output::table::table;
use crate::output::terminal::print;
use crate::output::text::{endpoint, format_timestamp};

/// Drops that are shown below the rules.
const RECENT: usize = 15;

pub(crate) fn run(drops: bool, json: bool, access: &NodeAccess) -> Result<(), Error> {
    on_each(access, |node, named| {
        if json {
            print(&format!("{:#}\n", node.get::<serde_json::Value>(kodo_api::FILTER)?))
        } else {
            print(&show(named, &node.get(kodo_api::FILTER)?, drops))
        }
    })
}

/// The cells of one row in the table of dropped packets.
fn drop_row(drop: &FilterDrop) -> Vec<String> {
    let FilterDrop { packets, chain, line, reason, port, protocol, .. } = drop;
    vec![
        format_timestamp(drop.time_ms),
        format!("{packets} x"),
        port.clone(),
        format!("{protocol} {} -> {}", endpoint(drop.source), endpoint(drop.destination)),
        format!("{chain}, line {line}: {reason}"),
    ]
}

/// Formats a node's drop counters, its rules and its recent drops. `only_drops` leaves out the
/// rules, and lists all sampled drops.
fn show(node: &str, filter: &Filter, only_drops: bool) -> String {
    let Some(summary) = &filter.summary else {
        return format!("{node} has no packet filter: every port that listens is open\n");
    };
    let mut out = format!(
        "{node} has dropped {} packets for itself and {} for other hosts\n",
        summary.dropped_input, summary.dropped_forward
    );
    out.extend(summary.problem.iter().map(|why| format!("warning: {why}\n")));
    let row = |rule: &FilterRule| {
        vec![
            format!("line {}", rule.line),
            format!("{} packets", rule.packets),
            rule.reason.clone(),
            rule.rule.clone(),
        ]
    };
    out.extend(
        filter
            .rules
            .chunk_by(|one, other| one.chain == other.chain)
            .filter(|_| !only_drops)
            .map(|all| format!("\n{}\n{}", all[0].chain, table(all.iter().map(row)))),
    );
    let hidden = if only_drops { 0 } else { filter.drops.len().saturating_sub(RECENT) };
    if !filter.drops.is_empty() {
        let more =
            if hidden > 0 { format!("; --drops shows {hidden} more") } else { String::new() };
        out += &format!(
            "\nrecent drops (a sample{more})\n{}",
            table(filter.drops[hidden..].iter().map(drop_row))
        );
    }
    out + "\n"
}
