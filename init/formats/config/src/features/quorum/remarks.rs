//! Warnings and notes on the guarantees and limits of the chosen policies.

use kodo_engine::timing::wait_bound;
use kodo_settings::time::ExactDuration;
use toml::Spanned;

use super::split::{TimingAndWatchdog, total_votes};
use crate::cluster::timing::guarded_release_time;
use crate::cluster::{EvenSplit, SplitBrain, Timing};
use crate::diagnostic::DiagnosticSink;
use crate::features::general::ClusterSettings;
use crate::features::group::Groups;
use crate::features::node::Nodes;
use crate::features::timing;

/// Stalls up to this length are common. keepalived survives them at ten advertisements a second.
const COMMON_STALL: core::time::Duration = core::time::Duration::from_millis(260);
const SPREAD_ADVICE: &str =
    "spread the nodes over switches and power feeds, so that the loss of one leaves a majority";

/// Adds notes and warnings on the limits of the split-brain policy, of drills, and of groups that
/// are not guarded.
pub(crate) fn add_remarks(
    sink: &mut DiagnosticSink<'_>,
    general: &ClusterSettings,
    nodes: &Nodes,
    groups: &Groups,
    clocks: TimingAndWatchdog<'_>,
) {
    let Some(policy) = &general.split_brain else {
        return;
    };
    if nodes.list.len() > 1 {
        match policy.get_ref() {
            SplitBrain::Accept => note_accept_policy(sink, policy, general, nodes),
            SplitBrain::Ping => note_ping_policy(sink, policy, general),
            SplitBrain::Quorum => note_quorum_policy(sink, policy, general, nodes),
            SplitBrain::Witness => note_witness_policy(sink, policy),
            SplitBrain::Fence => note_fence_policy(sink, policy),
        }
    }
    if let Some(drills) = &general.drills
        && *drills.get_ref()
    {
        sink.note(drills, "failure drills are enabled")
            .because(
                "anyone with a token can use `kodo drill` to kill services, panic the kernel \
                 or hang PID 1 of a node",
            )
            .help("remove `drills` when testing is finished");
    }
    if let (Some((timing, watchdog)), Some(place)) = (clocks, &groups.without_vip) {
        let timeout = ExactDuration(watchdog.value.timeout);
        sink.note(
            place,
            format!("if PID 1 hangs, this group may run on two nodes for up to {timeout}"),
        )
        .because(format!(
            "the NIC's gate cannot silence a group without a VIP: its processes run until the \
             watchdog ({timeout}) resets the machine, and another node takes over after {}",
            ExactDuration(timing.value.deadtime)
        ))
        .help("give it a VIP, or write `guarded = true` if it must never run twice");
    }
    if let (Some((timing, watchdog)), Some(place)) = (clocks, &groups.unguarded_promotion) {
        if timing.value.profile.is_tight() && !timing.value.written.release {
            let release = ExactDuration(timing.value.release);
            sink.warning(
                place,
                format!(
                    "profile \"{}\" leaves {release} to kill a promoted instance",
                    timing.value.profile.word()
                ),
            )
            .because("a node that has lost its lease resets itself if that takes longer")
            .help("write `release = \"50ms\"` in [timing], with a `deadtime` of 260ms or more");
        }
        let guard = guarded_release_time(&timing.value, &watchdog.value);
        let timeout = ExactDuration(watchdog.value.timeout);
        sink.note(
            place,
            format!("if PID 1 hangs, two instances may be promoted for up to {timeout}"),
        )
        .because(format!(
            "the NIC's gate silences the VIP, so clients reach only one instance; but the old \
             process runs until the watchdog ({timeout}) resets the machine, and another \
             instance is promoted after {}",
            ExactDuration(timing.value.deadtime)
        ))
        .help(format!(
            "write `guarded = true` if two instances must never be promoted at once; promotion \
             then waits for {}",
            ExactDuration(timing::ceil_ms(wait_bound(timing.value.lease, guard)))
        ));
    }
}

/// Warns if a profile other than the default does not survive a common stall, and a needless
/// failover is expensive because the cluster has volumes, roles or fencing.
pub(crate) fn warn_of_short_stall_tolerance(
    sink: &mut DiagnosticSink<'_>,
    general: &ClusterSettings,
    timing: &Timing,
    has_volumes: bool,
    has_roles: bool,
) {
    let Some(profile) = general
        .profile
        .as_ref()
        .filter(|profile| *profile.get_ref() != crate::cluster::Profile::Default)
    else {
        return;
    };
    let fences =
        general.split_brain.as_ref().is_some_and(|policy| *policy.get_ref() == SplitBrain::Fence);
    let costs = [
        (has_volumes, "a volume's services are restarted, or their node is reset"),
        (has_roles, "the promoted instance loses its role"),
        (fences, "the node counts as dead, and is fenced if the stall lasts"),
    ];
    let stall = timing.survived_stall();
    if let Some((_, cost)) = costs.iter().find(|(applies, _)| *applies && stall < COMMON_STALL) {
        sink.warning(profile, format!("profile \"{}\" survives a stall of only {}", timing.profile.word(), ExactDuration(stall)))
.because(format!("firmware, a hypervisor or load can stall a node for longer; then {cost}"))
.help("write `profile = \"patient\"`, without `deadtime` in [timing]; a running cluster needs `kodo update` for that");
    }
}

fn note_accept_policy(
    sink: &mut DiagnosticSink<'_>,
    policy: &Spanned<SplitBrain>,
    general: &ClusterSettings,
    nodes: &Nodes,
) {
    let (message, both, better) = if nodes.list.len() > 2 {
        (
            "in a network partition, every side runs the groups (split brain)",
            "several sides are up, each answers",
            "quorum",
        )
    } else {
        (
            "in a network partition, both nodes run the groups (split brain)",
            "both nodes are up, both answer",
            "ping",
        )
    };
    let evidence = if general.ping.is_empty() {
        "Without `ping` targets, only a lost carrier shows that a node is off the LAN"
    } else {
        "The `ping` targets still move groups away from a node that is off the LAN"
    };
    sink.note(policy, message)
        .because(format!(
            "\"accept\" guarantees that an isolated node always serves. It does not prevent \
             split brain: when every heartbeat path is cut and {both} for the VIPs until a \
             path returns. This is harmless for static pages, but never for data"
        ))
        .help(format!("add independent heartbeat paths, or use \"{better}\". {evidence}"));
}

fn note_ping_policy(
    sink: &mut DiagnosticSink<'_>,
    policy: &Spanned<SplitBrain>,
    general: &ClusterSettings,
) {
    let targets: Vec<_> = general.ping.iter().map(|target| target.get_ref().to_string()).collect();
    sink.note(policy, "in a network partition, the side that reaches the ping targets serves")
        .because(format!(
            "\"ping\" guarantees that a node that cannot reach {} releases its groups before \
             the other node takes them. It detects isolation, but does not prevent split \
             brain: if every heartbeat path is cut and both nodes still reach the targets (a \
             switch that drops heartbeat frames but passes IP), both serve; if neither does, \
             neither serves",
            targets.join(", ")
        ))
        .help(
            "keep a crossover cable or serial link beside the LAN, so that no single fault \
             partitions the cluster",
        );
}

fn note_quorum_policy(
    sink: &mut DiagnosticSink<'_>,
    policy: &Spanned<SplitBrain>,
    general: &ClusterSettings,
    nodes: &Nodes,
) {
    let total = total_votes(nodes);
    let need = total / 2 + 1;
    let even = general.even_split.as_ref().map(|rule| *rule.get_ref());
    let first = nodes.list.first().map_or("the first node", |node| node.display_name());
    let (who, help) = match even {
        Some(EvenSplit::First) => (
            format!("that has neither {need} of {total} votes nor half of them including {first}"),
            SPREAD_ADVICE,
        ),
        None if total.is_multiple_of(2) => (
            format!("without {need} of {total} votes"),
            "in an even split both halves stop: use an odd number of votes, or write \
             `even_split = \"first\"` to favour the half with the first node of the file",
        ),
        _ => (format!("without {need} of {total} votes"), SPREAD_ADVICE),
    };
    sink.note(
        policy,
        format!("in a network partition, the side with more than half of the {total} votes serves"),
    )
    .because(format!(
        "\"quorum\" prevents split brain: a side {who} releases its groups before another side \
         takes them. It does not guarantee service: if no side has quorum, no node serves"
    ))
    .help(help);
}

fn note_fence_policy(sink: &mut DiagnosticSink<'_>, policy: &Spanned<SplitBrain>) {
    sink.note(policy, "in a network partition, one node powers off the other (STONITH)")
        .because(
            "\"fence\" prevents split brain: a node takes over a group only after the other \
             machine is confirmed off. It does not guarantee service: if a machine loses power \
             together with its BMC, its groups do not fail over, and the other node's writes to \
             mirrored volumes pause. One command ends both: `kodo takeover-anyway`",
        )
        .help("give the BMCs a power feed and a switch that do not fail with the nodes");
}

fn note_witness_policy(sink: &mut DiagnosticSink<'_>, policy: &Spanned<SplitBrain>) {
    sink.note(policy, "in a network partition, the half that the witness votes for serves")
        .because(
            "\"witness\" prevents split brain: the witness votes for at most one half at a \
             time, and the other half releases its groups first. It does not guarantee \
             service: a half that reaches neither the other half nor the witness stops. Losing \
             only the witness has no effect",
        )
        .help("run `kodo witness` on a machine that shares neither power feed nor switch with the nodes");
}
