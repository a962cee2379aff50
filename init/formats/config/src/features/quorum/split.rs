//! Checks that the chosen `split_brain` can decide at all: votes, halves, and the timings that a
//! witness and guarded groups need.

use core::time::Duration;

use kodo_engine::timing::wait_bound;
use kodo_settings::time::ExactDuration;
use toml::Spanned;

use super::witness::CheckedWitness;
use crate::cluster::timing::guarded_release_time;
use crate::cluster::{EvenSplit, SplitBrain};
use crate::diagnostic::DiagnosticSink;
use crate::features::general::ClusterSettings;
use crate::features::group::Groups;
use crate::features::node::{Node, Nodes};
use crate::features::timing;
use crate::features::timing::watchdog::CheckedWatchdog;

/// How long a restarted witness grants nothing by default. Its earlier grants may still be valid
/// for as long.
const HOLD_OFF: Duration = Duration::from_secs(60);

/// Timings and watchdog, if both could be read.
pub(crate) type TimingAndWatchdog<'a> = Option<(&'a timing::CheckedTiming, &'a CheckedWatchdog)>;

pub(crate) fn total_votes(nodes: &Nodes) -> u32 {
    nodes.list.iter().map(votes_of).sum()
}

fn votes_of(node: &Node) -> u32 {
    u32::from(*node.votes.get_ref())
}

/// Checks the votes, and the rule for two halves.
pub(crate) fn validate(sink: &mut DiagnosticSink<'_>, general: &ClusterSettings, nodes: &Nodes) {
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
        SplitBrain::Accept => warn_of_unused_votes(sink, policy, nodes),
        SplitBrain::Ping => check_ping_policy(sink, policy, nodes),
        SplitBrain::Quorum => check_quorum_policy(sink, policy, general, nodes),
        SplitBrain::Witness => check_witness_policy(sink, policy, nodes),
        SplitBrain::Fence => check_fence_policy(sink, policy, nodes),
    }
}

/// Warns of votes that nobody counts.
fn warn_of_unused_votes(
    sink: &mut DiagnosticSink<'_>,
    policy: &Spanned<SplitBrain>,
    nodes: &Nodes,
) {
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
fn check_fence_policy(sink: &mut DiagnosticSink<'_>, policy: &Spanned<SplitBrain>, nodes: &Nodes) {
    let runners = nodes.list.iter().filter(|node| node.runs_groups()).count();
    if (nodes.list.len(), runners) != (2, 2) {
        sink.error(policy, "`split_brain = \"fence\"` is for two nodes that both run groups")
            .because(
                "with three sides in a network partition, a minority could power off the \
                 majority",
            )
            .help("write `split_brain = \"quorum\"`: with a third vote no fencing is needed");
        return;
    }
    if let Some(without_bmc) = nodes.list.iter().find(|node| node.fences.is_empty()) {
        sink.error(&without_bmc.span, format!("{} cannot be fenced", without_bmc.display_name()))
            .see(policy, "this policy fails over only after a confirmed power-off")
            .help("add its BMC in a `[[node.fence]]`");
    }
    warn_of_unused_votes(sink, policy, nodes);
}

/// Checks that there are two nodes that run groups, with one vote each.
fn check_ping_policy(sink: &mut DiagnosticSink<'_>, policy: &Spanned<SplitBrain>, nodes: &Nodes) {
    let runners = nodes.list.iter().filter(|node| node.runs_groups()).count();
    if (nodes.list.len(), runners) != (2, 2) {
        let item = sink
            .error(policy, "`split_brain = \"ping\"` is for two nodes that both run groups")
            .because(
                "ping targets answer every node that reaches them: they show which of two nodes is \
             isolated, but cannot choose among several sides",
            );
        match total_votes(nodes) {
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
    if let Some(odd) = nodes.list.iter().find(|node| votes_of(node) != 1) {
        sink.error(&odd.votes, "with \"ping\" each of the two nodes has one vote")
            .because(
                "the node with more votes would decide alone, and the ping targets would never be \
             used",
            )
            .help("remove the line");
    }
}

/// Checks that a majority can survive the loss of a node, and that `even_split` can apply.
fn check_quorum_policy(
    sink: &mut DiagnosticSink<'_>,
    policy: &Spanned<SplitBrain>,
    general: &ClusterSettings,
    nodes: &Nodes,
) {
    let total = total_votes(nodes);
    if total < 2 {
        return refuse_too_few_votes(sink, policy, nodes);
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
        let tie = votes_of(node) * 2 == total && !(first && at > 0);
        if votes_of(node) * 2 > total || tie {
            warn_of_indispensable_node(sink, node, total);
        }
    }
}

/// Checks that the votes can split into two equal halves.
fn check_witness_policy(
    sink: &mut DiagnosticSink<'_>,
    policy: &Spanned<SplitBrain>,
    nodes: &Nodes,
) {
    let total = total_votes(nodes);
    if total < 2 {
        return refuse_too_few_votes(sink, policy, nodes);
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
    for node in nodes.list.iter().filter(|node| votes_of(node) * 2 > total) {
        warn_of_indispensable_node(sink, node, total);
    }
}

/// Refuses a policy that counts votes if there are not two.
fn refuse_too_few_votes(
    sink: &mut DiagnosticSink<'_>,
    policy: &Spanned<SplitBrain>,
    nodes: &Nodes,
) {
    let total = total_votes(nodes);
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
fn warn_of_indispensable_node(sink: &mut DiagnosticSink<'_>, node: &Node, total: u32) {
    sink.warning(
        &node.votes,
        format!(
            "{} is a single point of failure: it has {} of {total} votes",
            node.display_name(),
            votes_of(node)
        ),
    )
    .because("the other nodes together have no quorum, so there is no failover when it fails")
    .help("give it fewer votes, or the others more");
}

/// Checks the timings against the needs of a witness and of guarded groups.
pub(crate) fn check_timings(
    sink: &mut DiagnosticSink<'_>,
    general: &ClusterSettings,
    witness: Option<&CheckedWitness>,
    groups: &Groups,
    clocks: TimingAndWatchdog<'_>,
) {
    let Some((timing, watchdog)) = clocks else {
        return;
    };
    let lease = timing.value.lease;
    let deadtime = timing.value.deadtime;
    let guarded_wait = wait_bound(lease, guarded_release_time(&timing.value, &watchdog.value));
    if witness.is_some() && deadtime > HOLD_OFF {
        sink.error(
            &timing.deadtime,
            format!(
                "`deadtime` {} is longer than a witness's hold-off of {}",
                ExactDuration(deadtime),
                ExactDuration(HOLD_OFF)
            ),
        )
        .because(
            "a restarted witness has forgotten its votes, and casts none until its hold-off \
             has expired",
        )
        .help(format!("write a deadtime of {} or less", ExactDuration(HOLD_OFF)));
    } else if let Some(place) = &groups.guarded
        && witness.is_some()
        && guarded_wait > HOLD_OFF
    {
        sink.error(
            place,
            format!(
                "a guarded group may fail over only after {}, longer than a witness's hold-off \
                 of {}",
                ExactDuration(timing::ceil_ms(guarded_wait)),
                ExactDuration(HOLD_OFF)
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
        self::check_guarded_group(sink, general, watchdog, place);
    }
}

/// Checks that a guarded group's data can have only one owner.
fn check_guarded_group(
    sink: &mut DiagnosticSink<'_>,
    general: &ClusterSettings,
    watchdog: &CheckedWatchdog,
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
