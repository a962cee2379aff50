//! Checks that the chosen `split_brain` can decide at all: votes, halves, and the timings that a
//! witness and guarded groups need.

use core::time::Duration;

use kodo_engine::timing::wait_bound;
use kodo_settings::time::Show;
use toml::Spanned;

use super::witness::WitnessChecked;
use crate::cluster::timing::guard;
use crate::cluster::{EvenSplit, SplitBrain};
use crate::diagnostic::Sink;
use crate::features::general::General;
use crate::features::group::Groups;
use crate::features::node::{Node, Nodes};
use crate::features::timing;
use crate::features::timing::watchdog::WatchdogChecked;

/// How long a restarted witness grants nothing by default. Its earlier grants may still be valid
/// for as long.
const HOLD_OFF: Duration = Duration::from_secs(60);

/// Timings and watchdog, if both could be read.
pub(crate) type Clocks<'a> = Option<(&'a timing::Checked, &'a WatchdogChecked)>;

pub(crate) fn total(nodes: &Nodes) -> u32 {
    nodes.list.iter().map(weight).sum()
}

fn weight(node: &Node) -> u32 {
    u32::from(*node.votes.get_ref())
}

/// Checks the votes, and the rule for two halves.
pub(crate) fn validate(sink: &mut Sink<'_>, general: &General, nodes: &Nodes) {
    let Some(policy) = &general.split_brain else {
        return;
    };
    if let Some(even) = &general.even_split
        && *policy.get_ref() != SplitBrain::Quorum
    {
        sink.error(even, "`even_split` requires `split_brain = \"quorum\"`")
            .see(policy, "this policy also decides an even split")
            .help("remove the line");
    }
    if !nodes.complete {
        return;
    }
    match policy.get_ref() {
        SplitBrain::Accept => idle_votes(sink, policy, nodes),
        SplitBrain::Ping => ping(sink, policy, nodes),
        SplitBrain::Quorum => quorum(sink, policy, general, nodes),
        SplitBrain::Witness => witness(sink, policy, nodes),
        SplitBrain::Fence => fence(sink, policy, nodes),
    }
}

/// Warns of votes that nobody counts.
fn idle_votes(sink: &mut Sink<'_>, policy: &Spanned<SplitBrain>, nodes: &Nodes) {
    let voter = nodes.list.iter().find_map(|node| node.voter.clone());
    let votes =
        nodes.list.iter().find(|node| node.votes.span() != node.span).map(|node| node.votes.span());
    let (place, what, help) = match (voter, votes) {
        (Some(voter), _) => (voter, "this voter has no effect", "remove the node"),
        (None, Some(votes)) => (votes, "these votes have no effect", "remove the line"),
        (None, None) => return,
    };
    sink.warning(place, what)
        .see(policy, "this policy does not count votes")
        .help(format!("write `split_brain = \"quorum\"`, or {help}"));
}

/// Checks that each of two nodes can switch the other one off.
fn fence(sink: &mut Sink<'_>, policy: &Spanned<SplitBrain>, nodes: &Nodes) {
    let runners = nodes.list.iter().filter(|node| node.runs()).count();
    if (nodes.list.len(), runners) != (2, 2) {
        sink.error(policy, "`split_brain = \"fence\"` is for two nodes that both run groups")
            .because(
                "with three sides in a network partition, a minority could power off the \
                 majority",
            )
            .help("write `split_brain = \"quorum\"`: with a third vote no fencing is needed");
        return;
    }
    if let Some(bare) = nodes.list.iter().find(|node| node.fences.is_empty()) {
        sink.error(&bare.span, format!("{} cannot be fenced", bare.title()))
            .see(policy, "this policy fails over only after a confirmed power-off")
            .help("add its BMC in a `[[node.fence]]`");
    }
    idle_votes(sink, policy, nodes);
}

fn ping(sink: &mut Sink<'_>, policy: &Spanned<SplitBrain>, nodes: &Nodes) {
    let runners = nodes.list.iter().filter(|node| node.runs()).count();
    if (nodes.list.len(), runners) != (2, 2) {
        let item = sink
            .error(policy, "`split_brain = \"ping\"` is for two nodes that both run groups")
            .because(
                "ping targets answer every node that reaches them: they show which of two nodes is \
             isolated, but cannot choose among several sides",
            );
        match total(nodes) {
            0..3 => {
                item.help("write `split_brain = \"accept\"`: a single node cannot be partitioned")
            }
            _ => item.help(
                "write `split_brain = \"quorum\"`; the `ping` targets may stay, and still move \
                 groups away from a node that is off the LAN",
            ),
        };
        return;
    }
    if let Some(odd) = nodes.list.iter().find(|node| weight(node) != 1) {
        sink.error(&odd.votes, "with \"ping\" each of the two nodes has one vote")
            .because(
                "the node with more votes would decide alone, and the ping targets would never be \
             used",
            )
            .help("remove the line");
    }
}

fn quorum(sink: &mut Sink<'_>, policy: &Spanned<SplitBrain>, general: &General, nodes: &Nodes) {
    let total = total(nodes);
    if total < 2 {
        return too_few(sink, policy, nodes);
    }
    if total == 2 {
        sink.error(policy, "`split_brain = \"quorum\"` with 2 votes in the file")
            .because(
                "a majority of two votes needs both, so the loss of either node would stop the \
                 other",
            )
            .help(
                "add a third node, which may be a small one with `voter = true`; or for two \
                 nodes write \"witness\", \"fence\" or \"ping\"",
            );
        return;
    }
    let even = total.is_multiple_of(2);
    if let Some(rule) = &general.even_split
        && !even
    {
        sink.error(rule, format!("{total} votes cannot split evenly"))
            .because("with an odd number of votes, one of two sides always has a majority")
            .help("remove the line");
        return;
    }
    let first = general.even_split.as_ref();
    let first = first.is_some_and(|rule| *rule.get_ref() == EvenSplit::First);
    for (at, node) in nodes.list.iter().enumerate() {
        let tie = weight(node) * 2 == total && !(first && at > 0);
        if weight(node) * 2 > total || tie {
            indispensable(sink, node, total);
        }
    }
}

fn witness(sink: &mut Sink<'_>, policy: &Spanned<SplitBrain>, nodes: &Nodes) {
    let total = total(nodes);
    if total < 2 {
        return too_few(sink, policy, nodes);
    }
    if !total.is_multiple_of(2) {
        sink.error(policy, format!("with {total} votes the witness is never queried"))
            .because(
                "the witness breaks a tie between two halves, which needs an even number of \
                 votes",
            )
            .help("write `split_brain = \"quorum\"` without a `[witness]`, or change `votes`");
        return;
    }
    for node in nodes.list.iter().filter(|node| weight(node) * 2 > total) {
        indispensable(sink, node, total);
    }
}

/// Refuses a policy that counts votes if there are not two.
fn too_few(sink: &mut Sink<'_>, policy: &Spanned<SplitBrain>, nodes: &Nodes) {
    let total = total(nodes);
    let item = sink
        .error(
            policy.span(),
            match total {
                0 => "no node has a vote".to_owned(),
                _ => "there is only one vote".to_owned(),
            },
        )
        .because("this policy counts the votes of the nodes that can reach each other");
    match nodes.list.len() {
        1 => item.help("write `split_brain = \"accept\"`: a single node cannot be partitioned"),
        _ => item.help("omit `votes`, so that each node has one vote"),
    };
}

/// Warns of a node without which the others can never decide.
fn indispensable(sink: &mut Sink<'_>, node: &Node, total: u32) {
    sink.warning(
        &node.votes,
        format!(
            "{} is a single point of failure: it has {} of {total} votes",
            node.title(),
            weight(node)
        ),
    )
    .because("the other nodes together have no quorum, so there is no failover when it fails")
    .help("give it fewer votes, or the others more");
}

/// Checks the timings against the needs of a witness and of guarded groups.
pub(crate) fn clocks(
    sink: &mut Sink<'_>,
    general: &General,
    witness: Option<&WitnessChecked>,
    groups: &Groups,
    clocks: Clocks<'_>,
) {
    let Some((timing, watchdog)) = clocks else {
        return;
    };
    let lease = timing.value.lease;
    let deadtime = timing.value.deadtime;
    let guarded = wait_bound(lease, guard(&timing.value, &watchdog.value));
    if witness.is_some() && deadtime > HOLD_OFF {
        sink.error(
            &timing.deadtime,
            format!(
                "`deadtime` {} is longer than a witness's hold-off of {}",
                Show(deadtime),
                Show(HOLD_OFF)
            ),
        )
        .because(
            "a restarted witness has forgotten its votes, and casts none until its hold-off \
             has expired",
        )
        .help(format!("write a deadtime of {} or less", Show(HOLD_OFF)));
    } else if let Some(place) = &groups.guarded
        && witness.is_some()
        && guarded > HOLD_OFF
    {
        sink.error(
            place,
            format!(
                "a guarded group may fail over only after {}, longer than a witness's hold-off \
                 of {}",
                Show(timing::ceil_ms(guarded)),
                Show(HOLD_OFF)
            ),
        )
        .see(&timing.deadtime, "the lease is derived from this")
        .because(
            "a restarted witness has forgotten its votes, and casts none until its hold-off \
             has expired",
        )
        .help("write a shorter watchdog `timeout`, or a shorter `deadtime`");
    }
    if let Some(place) = &groups.guarded {
        self::guarded(sink, general, watchdog, place);
    }
}

/// Checks that a guarded group's data can have only one owner.
fn guarded(
    sink: &mut Sink<'_>,
    general: &General,
    watchdog: &WatchdogChecked,
    place: &core::ops::Range<usize>,
) {
    if let Some(softdog) = &watchdog.softdog {
        sink.error(place, "a guarded group needs a hardware watchdog")
            .see(softdog, "this allows the kernel's software watchdog instead")
            .because(
                "another node takes over when the watchdog must have reset this node, but the \
                 software watchdog stops if the kernel hangs",
            )
            .help("remove `softdog`, or `guarded`");
    }
    let Some(policy) = &general.split_brain else {
        return;
    };
    match policy.get_ref() {
        SplitBrain::Accept => {
            sink.error(place, "`guarded` cannot protect this group")
                .see(policy, "in a network partition every side runs it")
                .because(
                    "`guarded` guarantees a single owner of the data, but \"accept\" allows \
                     split brain",
                )
                .help("write `split_brain = \"quorum\"` or \"witness\", or remove `guarded`");
        }
        SplitBrain::Ping => {
            sink.warning(place, "this guarded group can run on both nodes")
                .see(policy, "if both nodes reach the ping targets")
                .because(
                    "ping targets detect isolation, but do not prevent split brain: both nodes \
                     own the data if every heartbeat path is cut and both still reach the \
                     targets",
                )
                .help("write \"witness\", or add a third vote and write \"quorum\"");
        }
        SplitBrain::Quorum | SplitBrain::Witness | SplitBrain::Fence => {}
    }
}
