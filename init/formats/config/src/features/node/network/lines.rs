//! Serial lines: the node at the other end of each, and the shortest keepalive of each.

use core::time::Duration;

use kodo_engine::timing::is_too_slow;
use kodo_engine::{codec, limits};
use kodo_settings::time::ExactDuration;
use toml::Spanned;

use super::paths::{numbered_name, report_missing_end};
use super::serial::Serial;
use crate::cluster::node::serial_bits;
use crate::cluster::{Path, PathEnd, PathKind};
use crate::diagnostic::DiagnosticSink;
use crate::features::node::Node;
use crate::features::timing;
use crate::shared::value::closest_match;

/// How many incarnations a heartbeat on a serial line echoes: the peer's, and a new one that is not
/// confirmed yet.
const ECHOES: usize = 2;
/// Bytes for the operators' registers, which are sent one at a time in turn.
const GOSSIP_BYTES: usize = 24;
/// Heartbeats may use at most one part in `SHARE` of a line's rate.
const SHARE: u64 = 2;

/// The largest heartbeat on a serial line, for a file with this many groups.
fn serial_budget(groups: usize) -> usize {
    (codec::floor(groups.min(limits::GROUPS), ECHOES) + GOSSIP_BYTES).min(limits::FRAME)
}

/// The most groups whose heartbeat fits on a line.
pub(crate) const MAX_GROUPS: usize = 32;

const _: () = assert!(codec::floor(MAX_GROUPS, ECHOES) + GOSSIP_BYTES <= limits::FRAME, "they fit");

/// Refuses serial links and heartbeat disks in a file with too many groups for them. Returns
/// whether the groups fit.
pub(super) fn check_group_count(
    sink: &mut DiagnosticSink<'_>,
    nodes: &[Node],
    groups: usize,
) -> bool {
    let mut places = nodes.iter().flat_map(|node| {
        let links = node.serial.iter().map(|line| line.span.clone());
        links.chain(node.heartbeat_partition.iter().map(Spanned::span))
    });
    let Some(place) = places.next().filter(|_| groups > MAX_GROUPS) else { return true };
    sink.error(place, format!("this path cannot carry the heartbeats of {groups} groups"))
        .because(format!("a serial link or heartbeat disk has room for {MAX_GROUPS}"))
        .help("use a second network instead, or join VIPs into fewer groups");
    false
}

/// The shortest keepalive of a line, rounded up to a millisecond.
fn min_keepalive(budget: usize, baud: u32) -> Duration {
    let bits = serial_bits(budget) * SHARE;
    Duration::from_millis((bits * 1_000).div_ceil(u64::from(baud.max(1))))
}

/// One end of a line: its node, its position on that node, and the node at the other end.
struct LineEnd<'a> {
    end: PathEnd,
    peer: usize,
    table: &'a Serial,
}

/// Pairs the two ends of every serial link into a path. Clears `is_complete` if an end is missing.
pub(crate) fn serial_paths(
    sink: &mut DiagnosticSink<'_>,
    nodes: &[Node],
    timing: &timing::CheckedTiming,
    groups: usize,
    is_complete: &mut bool,
) -> Vec<Path> {
    let budget = serial_budget(groups);
    let mut all = Vec::new();
    let mut has_unknown_peer = false;
    for (node, table) in nodes.iter().enumerate() {
        for (port, line) in table.serial.iter().enumerate() {
            match find_peer(sink, nodes, node, line) {
                Some(peer) => all.push(LineEnd { end: PathEnd { node, port }, peer, table: line }),
                None => has_unknown_peer = true,
            }
        }
    }
    // The other end of an unreadable line would be reported as missing.
    if has_unknown_peer {
        *is_complete = false;
        return Vec::new();
    }
    // Between each two nodes, the n-th link of one belongs to the n-th link of the other.
    let mut paths = Vec::new();
    for one in 0..nodes.len() {
        for other in one + 1..nodes.len() {
            let from = |node, peer| {
                let ends = all.iter();
                ends.filter(move |line: &&LineEnd<'_>| line.end.node == node && line.peer == peer)
                    .collect::<Vec<_>>()
            };
            let here = from(one, other);
            let there = from(other, one);
            let paired = here.len().min(there.len());
            let unpaired = here.get(paired).map(|line| (line, one, other));
            let unpaired = unpaired.or_else(|| there.get(paired).map(|line| (line, other, one)));
            if let Some((line, has, lacks)) = unpaired {
                let place = (&line.table.span, &nodes[has]);
                let why = match nodes.len() {
                    2 => {
                        "the first serial links of all nodes form one path, the second ones \
                         another, and so on"
                    }
                    _ => {
                        "the first serial links between two nodes form one path, the second \
                         ones another, and so on"
                    }
                };
                report_missing_end(sink, place, &[&nodes[lacks]], ("serial link", why), paired);
                *is_complete = false;
            }
            for (index, (a, b)) in here.iter().zip(&there).enumerate() {
                let keepalive = choose_keepalive(sink, [a.table, b.table], timing, budget);
                let name = numbered_name("serial", index);
                paths.push(Path {
                    name: match nodes.len() {
                        2 => name,
                        _ => format!(
                            "{name}-{}-{}",
                            nodes[one].display_name(),
                            nodes[other].display_name()
                        ),
                    },
                    kind: PathKind::Serial,
                    index,
                    ends: vec![a.end, b.end],
                    keepalive,
                    budget,
                    public: false,
                });
            }
        }
    }
    paths
}

/// The node at the other end of a line.
fn find_peer(
    sink: &mut DiagnosticSink<'_>,
    nodes: &[Node],
    node: usize,
    line: &Serial,
) -> Option<usize> {
    let others: Vec<_> = (0..nodes.len()).filter(|other| *other != node).collect();
    let titles: Vec<_> = others.iter().map(|other| nodes[*other].display_name()).collect();
    let Some(peer) = &line.peer else {
        match others[..] {
            [only] => return Some(only),
            [] => sink
                .error(line.span.clone(), "there is no node at the other end of this serial link")
                .help("remove it, or write a `[[node]]` table for the other machine"),
            _ => sink
                .error(line.span.clone(), "this serial link has no `peer`")
                .because("a null-modem cable joins two nodes, and the file has more than two")
                .help(format!(
                    "add `peer = \"{}\"`, or another of {}",
                    titles[0],
                    titles.join(", ")
                )),
        };
        return None;
    };
    let name = peer.get_ref().as_str();
    let found = others.iter().find(|other| nodes[**other].display_name() == name);
    if let Some(found) = found {
        return Some(*found);
    }
    let others = format!("the other nodes are: {}", titles.join(", "));
    if nodes[node].display_name() == name {
        sink.error(peer, format!("{name} is this node itself"))
            .because("`peer` names the node at the other end of the cable")
            .help(others);
        return None;
    }
    let item = sink.error(peer, format!("there is no node `{name}`"));
    match closest_match(name, titles.iter().copied()) {
        Some(near) => item.help(format!("did you mean `{near}`?")).fix(format!("\"{near}\"")),
        None => item.help(others),
    };
    None
}

/// The keepalive of one serial line: as written, or as long as the line needs.
fn choose_keepalive(
    sink: &mut DiagnosticSink<'_>,
    ends: [&Serial; 2],
    timing: &timing::CheckedTiming,
    budget: usize,
) -> Duration {
    let [a, b] = ends;
    if a.baud.get_ref() != b.baud.get_ref() {
        sink.error(
            &b.baud,
            format!("{} baud here, {} at the other end", b.baud.get_ref(), a.baud.get_ref()),
        )
        .see(&a.baud, "the other end")
        .because("both ends of a serial link must use the same baud rate")
        .help("write the same `baud` at both ends");
    }
    let written: Vec<&Spanned<Duration>> =
        ends.iter().filter_map(|end| end.keepalive.as_ref()).collect();
    if let [one, other] = written[..]
        && one.get_ref() != other.get_ref()
    {
        sink.error(other, "the two ends of this serial link have different keepalives")
            .see(one, "the other end")
            .help("write it at one end only, or the same value at both");
    }
    let baud = (*a.baud.get_ref()).min(*b.baud.get_ref());
    let shortest_allowed = min_keepalive(budget, baud);
    let keepalive = timing.value.keepalive;
    let why = format!(
        "a heartbeat takes up to {} bits, and heartbeats may use half of the link's rate, so \
         that they never queue",
        serial_bits(budget)
    );
    let chosen = match written.first() {
        Some(written) if *written.get_ref() < keepalive => {
            sink.error(
                written,
                format!(
                    "this keepalive is shorter than the cluster's {}",
                    ExactDuration(keepalive)
                ),
            )
            .see(&timing.keepalive, "the cluster's")
            .help("omit it, or write a longer one");
            return keepalive;
        }
        Some(written) if *written.get_ref() < shortest_allowed => {
            sink.error(
                written,
                format!(
                    "{} needs more than half of the link's {baud} baud",
                    ExactDuration(*written.get_ref())
                ),
            )
            .because(why)
            .help(format!(
                "write {} or more, omit it, or raise `baud`",
                ExactDuration(shortest_allowed)
            ));
            return shortest_allowed;
        }
        Some(written) => *written.get_ref(),
        None => keepalive.max(shortest_allowed),
    };
    let is_deadtime_valid = timing.value.deadtime > keepalive * 2;
    if is_deadtime_valid && timing.value.deadtime <= chosen * 2 {
        sink.error(
            &a.baud,
            format!(
                "this serial link is too slow: it carries a heartbeat every {}, and `deadtime` \
                 is {}",
                ExactDuration(chosen),
                ExactDuration(timing.value.deadtime)
            ),
        )
        .see(&timing.deadtime, "deadtime is derived from this")
        .because(format!("deadtime must be more than two heartbeat intervals of every path; {why}"))
        .help("raise `baud` at both ends, write a longer `deadtime`, or remove the link");
    } else if is_too_slow(timing.value.lease, keepalive, chosen) {
        sink.note(
            &a.span,
            "groups may stop briefly if this serial link is the last heartbeat path",
        )
        .because(format!(
            "it carries a heartbeat only every {}, and the active node's lease lasts {}. This does \
                 not concern `split_brain = \"accept\"` or `\"fence\"`",
            ExactDuration(chosen),
            ExactDuration(timing.value.lease)
        ))
        .help("write a longer `deadtime`, or raise `baud` and omit the link's `keepalive`");
    } else if chosen > keepalive && written.is_empty() {
        sink.note(
            &a.span,
            format!(
                "heartbeats on this serial link are sent every {}, not every {}",
                ExactDuration(chosen),
                ExactDuration(keepalive)
            ),
        )
        .because(why)
        .help("raise `baud` at both ends for the shorter interval");
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_use_at_most_half_of_a_serial_link() {
        for (groups, baud) in [(1, 9_600), (8, 115_200)] {
            let budget = serial_budget(groups);
            let bits = serial_bits(budget) * 1_000 * SHARE;
            let keepalive = u64::try_from(min_keepalive(budget, baud).as_millis()).unwrap();
            assert!(bits <= keepalive * u64::from(baud));
            assert!(bits > (keepalive - 1) * u64::from(baud));
        }
    }
}
