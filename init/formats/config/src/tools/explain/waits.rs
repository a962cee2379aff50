//! How long clients wait after each kind of failure.

use kodo_engine::config::Failback;
use kodo_settings::network::BOND_MONITOR;
use kodo_settings::time::ExactDuration;

use super::bounds::{TimeLimits, group_kinds};
use super::page::{Page, ms};
use super::routed;
use crate::cluster::{Cluster, Group, Member, Nic, Service, SplitBrain};

/// Explains every failure of a single machine or cable.
pub(super) fn explain_failures(page: &mut Page, cluster: &Cluster, bounds: &TimeLimits) {
    let place = match cluster.runners().count() {
        1 => "again".to_owned(),
        _ => format!("on {}", other_node_text(cluster)),
    };
    page.heading("Outage for clients, by failure");
    page.paragraph(&format!(
        "S is the time that the members of the group need to start {place}, one after the \
         other: for the built-in server tens of milliseconds on real machines, tenths of a \
         second under emulation. Open connections are lost; new ones succeed after the time \
         shown."
    ));
    if cluster.runners().count() < 2 {
        page.case(
            "The only node that runs groups fails",
            "until it is back",
            "No failover: no other node may run the groups.",
        );
    } else {
        explain_node_failures(page, cluster, bounds);
        explain_planned_moves(page, cluster, bounds);
        explain_volume_failures(page, cluster);
        routed::explain_failures(page, cluster, bounds);
        explain_unreachable_servers(page, cluster);
    }
    for service in &cluster.services {
        explain_service_failures(page, cluster, service);
    }
    explain_boot_with_missing_nodes(page, cluster, bounds);
    if cluster.groups.iter().any(|group| group.failback == Failback::Auto) {
        page.case(
            "The preferred node returns (failback = \"auto\")",
            "as with kodo move",
            "One switchover, when the node is a healthy member.",
        );
    }
    let delayed = |group: &Group| matches!(group.failback, Failback::Delayed(_));
    if cluster.groups.iter().any(delayed) {
        page.case(
            "The preferred node returns (failback = \"delayed\")",
            "as with kodo move",
            "One switchover, when the node has been a healthy member for the group's \
             failback_delay.",
        );
    }
}

/// Whether a planned move of the group causes no outage, because the old node keeps serving until
/// the new node does.
pub(super) fn moves_unnoticed(cluster: &Cluster, group: &Group) -> bool {
    let promoted = group.promotes.map(|of| &cluster.groups[of].members);
    let mut services = promoted.into_iter().flatten().filter_map(|member| member.service());
    // A volume is mounted on one node at a time.
    let mounts = group.members.iter().any(|member| member.volume().is_some());
    !group.guarded
        && group.clones.is_none()
        && !services.any(|at| cluster.services[at].promotable)
        && !mounts
        && !routed::is_routed(cluster, group)
}

/// How long a carrier must stay down before groups fail over.
pub(super) fn carrier_delay(cluster: &Cluster) -> core::time::Duration {
    kodo_engine::limits::CUT_OFF.min(cluster.timing.warntime)
}

/// Explains planned moves, and the failures of the LAN.
fn explain_planned_moves(page: &mut Page, cluster: &Cluster, bounds: &TimeLimits) {
    let other = other_node_text(cluster);
    let gapless = |group: &&Group| moves_unnoticed(cluster, group);
    let names: Vec<&str> =
        cluster.groups.iter().filter(gapless).map(|group| group.name.as_str()).collect();
    let others = cluster.groups.iter().any(|group| group.clones.is_none() && !gapless(&group));
    if !names.is_empty() {
        page.case(
            &format!("kodo move, kodo standby or a failback of {}", names.join(", ")),
            "none",
            &format!(
                "The old node answers until {other} does, and open connections finish on the \
                 old node. Its services stop 2s after the group has left, or 30s for services \
                 that run everywhere."
            ),
        );
    }
    page.case(
        match (names.is_empty(), others) {
            (true, _) => "kodo move, kodo standby, graceful shutdown",
            (false, true) => "The same for other groups, and a graceful shutdown",
            (false, false) => "Graceful shutdown",
        },
        "stop + S",
        &format!(
            "The members stop in reverse order, so a VIP that is listed last stops first; an \
             immediate heartbeat notifies {other}. A service that ignores TERM is killed after \
             its stop_timeout."
        ),
    );
    let lan = if cluster.ping.is_empty() {
        "The carrier must stay down for this long; then the groups fail over. A LAN \
             failure behind the switch is not detected, because the file has no `ping` \
             targets."
            .to_owned()
    } else {
        format!(
            "The carrier must stay down for this long; then the groups fail over. If the LAN \
             fails behind the switch, the carrier stays up and unanswered pings detect the \
             failure, which takes up to {} longer.",
            ExactDuration(
                kodo_engine::limits::PING_SILENCE * bounds.deadtime + cluster.timing.warntime
            )
        )
    };
    let carrier_wait = carrier_delay(cluster);
    let wait = format!("{} + stop + S", ms(carrier_wait));
    page.case("The active node's LAN cable is pulled, another path is up", &wait, &lan);
    explain_bonds_and_announcements(page, cluster, carrier_wait);
    page.case("The pulled cable is gigabit copper (1000BASE-T)", &format!("up to {} more", ms(Nic::LATE_CARRIER)),
"The NIC may report the lost carrier this late. Until then, a bond also keeps sending into that cable.");
}

/// Adds the case of a node that cannot reach its real servers to the page, if the cluster has any.
fn explain_unreachable_servers(page: &mut Page, cluster: &Cluster) {
    let routes = cluster.proxies.iter().flat_map(|proxy| &proxy.routes);
    let routes = routes
        .filter(|route| route.servers.iter().any(|server| !server.address.ip().is_loopback()));
    let checks = cluster
        .balancers
        .iter()
        .flat_map(|balancer| &balancer.checks)
        .chain(routes.map(|route| &route.check));
    if let Some(noticed) =
        checks.map(|check| (check.interval + check.timeout) * u32::from(check.fall.max(2))).max()
    {
        page.case(
            "A node reaches no server of a balancer or route, and another node does",
            &format!("up to {} + stop + S", ms(noticed + kodo_engine::limits::SERVER_STATE_DELAY)),
            "The health checks fail, and the other nodes confirm that theirs do not. Then the group fails over, or the node \
             withdraws its route.",
        );
    }
}

/// The waits that bonds and many addresses add.
fn explain_bonds_and_announcements(
    page: &mut Page,
    cluster: &Cluster,
    carrier_wait: core::time::Duration,
) {
    let monitor = BOND_MONITOR;
    if cluster.nodes.iter().flat_map(|node| &node.nics).any(|nic| nic.bond.is_some()) {
        let text = "The bond uses its other members, and nothing fails over. An 802.3ad member \
             that is silent with its carrier up is dropped only after 3s.";
        page.case("A member of a bond loses its carrier", &ms(monitor).to_string(), text);
        let wait = format!("{} + stop + S", ms(monitor + carrier_wait));
        let text = "The bond notices it first, and then counts as a pulled cable.";
        page.case("All members of the active node's LAN bond lose their carrier", &wait, text);
    }
    let announcing = cluster.sending_time(1);
    if !announcing.is_zero() {
        let text = format!(
            "Added to S for the last address: a node sends {} announcements a second \
             (`announce_rate`).",
            cluster.announce_rate
        );
        let case = format!("All {} addresses move at once", cluster.announced_addresses());
        page.case(&case, &ms(announcing).to_string(), &text);
    }
}

/// The node that takes over, as text.
fn other_node_text(cluster: &Cluster) -> &'static str {
    match cluster.runners().count() {
        2 => "the other node",
        _ => "another node",
    }
}

/// Explains a power loss, a reboot and a hang of the active node.
fn explain_node_failures(page: &mut Page, cluster: &Cluster, bounds: &TimeLimits) {
    let kinds = group_kinds(cluster);
    let subject = match cluster.nodes.len() {
        2 => "The other node receives",
        _ => "The other nodes receive",
    };
    for (guarded, group_names) in &kinds {
        let wait = if *guarded {
            "the data might still be written, so the guarded wait"
        } else {
            "deadtime"
        };
        page.case(
            &format!("Power loss or kernel panic of the active node{group_names}"),
            &bounds.range(*guarded),
            &format!(
                "{subject} no more heartbeats: {wait}, counted from the last heartbeat, which \
                 arrived up to one keepalive before the failure."
            ),
        );
    }
    for (guarded, group_names) in &kinds {
        let [_, latest] = bounds.takeover(*guarded);
        page.case(
            &format!("The active node reboots in less than that{group_names}"),
            &format!("at most {} + S", ms(latest)),
            "Its first heartbeat after the reboot proves that its groups have stopped, so the \
             wait ends early.",
        );
    }
    for (guarded, group_names) in &kinds {
        let stuck = if *guarded {
            format!(
                "As with power loss: the watchdog resets the node within {}, and the guarded wait includes that.",
                ms(cluster.watchdog.timeout + bounds.keepalive)
            )
        } else {
            format!(
                "As with power loss. Its kernel keeps running, but the gate on its NIC blocks \
                 the VIPs {} after {}; the watchdog resets the node within {}.",
                ms(bounds.lease),
                match cluster.split_brain {
                    SplitBrain::Accept | SplitBrain::Fence =>
                        "the last iteration of its decision loop",
                    _ => "the last acknowledged heartbeat",
                },
                ms(cluster.watchdog.timeout + bounds.keepalive)
            )
        };
        page.case(
            &format!("PID 1 of the active node hangs{group_names}"),
            &bounds.range(*guarded),
            &stuck,
        );
    }
}

/// Explains the failure of a service.
fn explain_service_failures(page: &mut Page, cluster: &Cluster, service: &Service) {
    let is_this_service = |member: &Member| {
        member.service().is_some_and(|at| cluster.services[at].name == service.name)
    };
    let own = cluster.groups.iter().position(|group| group.members.iter().any(is_this_service));
    let promoted = own.is_some() && cluster.groups.iter().any(|group| group.promotes == own);
    let own = own.map(|at| &cluster.groups[at]);
    let has_several_instances =
        |clone: &Group| clone.clones > Some(1) && clone.prefer.len() + clone.locations.len() > 1;
    let has_standby = promoted && own.is_some_and(has_several_instances);
    let threshold = match own {
        _ if has_standby => {
            format!(
                " Meanwhile its clients go to the instance on {}, if that instance is healthy.",
                other_node_text(cluster)
            )
        }
        Some(group) => format!(
            " After {} failures the group {}; the count is cleared after {} without a failure.",
            group.migration_threshold,
            match cluster.runners().count() {
                1 => "stays down".to_owned(),
                _ => format!("moves to {}", other_node_text(cluster)),
            },
            ExactDuration(group.failure_timeout)
        ),
        None => String::new(),
    };
    page.case(
        &format!("Service {} crashes", service.name),
        &if has_standby {
            "stop + S".to_owned()
        } else {
            format!("{} + its start", ExactDuration(service.backoff_min))
        },
        &format!(
            "Detected at once and restarted in place after backoff_min; repeated crashes wait \
             longer, up to {}.{threshold}",
            ExactDuration(service.backoff_max)
        ),
    );
    let probe = &service.probe;
    let fall = u32::from(probe.fall);
    let noticed = probe.interval.max(probe.timeout) * fall + probe.timeout;
    page.case(
        &format!("Service {} hangs", service.name),
        &if has_standby {
            format!("up to {} + stop + S", ExactDuration(noticed))
        } else {
            format!("up to {} + its start", ExactDuration(noticed + service.backoff_min))
        },
        &format!(
            "{fall} consecutive failed health checks, one every {}, each with a timeout of {}. \
             Then it is killed and restarted.",
            ExactDuration(probe.interval),
            ExactDuration(probe.timeout)
        ),
    );
}

/// Explains the failures that concern only groups with a volume.
fn explain_volume_failures(page: &mut Page, cluster: &Cluster) {
    if !cluster.volumes.is_empty() {
        page.case(
            "A node with a volume in use loses its LAN carrier",
            &format!("{} + stop + S", ms(kodo_engine::limits::SWITCH_SETTLES)),
            "The group stays if the other nodes lose their carrier in this time, as when a switch \
             reboots.",
        );
    }
    for volume in cluster.volumes.iter().filter(|volume| volume.is_mirrored()) {
        page.case(
            &format!("The active node's disk of {} stalls", volume.name),
            &format!("the stall, up to {} + S", ms(volume.disk_timeout)),
            "Writes wait and nothing is restarted. After disk_timeout the group fails over.",
        );
    }
}

/// What a mirrored volume needs, if one of its nodes boots without the other.
fn volume_without_partner(cluster: &Cluster) -> &'static str {
    let has_witness = cluster.split_brain == SplitBrain::Witness;
    if !cluster.volumes.iter().any(crate::cluster::Volume::is_mirrored) {
        ""
    } else if cluster.nodes.len() + usize::from(has_witness) != 3 {
        " A mirrored volume waits for its other node, unless it ran degraded on this one."
    } else if has_witness {
        " A mirrored volume starts if its replica was current, the node has a state partition, and \
         the witness a state directory."
    } else {
        " A mirrored volume starts if its replica was current, and both nodes that boot have a \
         state partition."
    }
}

/// Explains a boot at which another node is missing.
fn explain_boot_with_missing_nodes(page: &mut Page, cluster: &Cluster, bounds: &TimeLimits) {
    let timing = &cluster.timing;
    let longest = (timing.linkwait + cluster.initdead()).max(bounds.hold_back);
    let wait = format!("up to {} + S", ms(longest));
    let end = "An operator who knows that the other nodes are down can end the wait with kodo \
         takeover-anyway.";
    let (what, why) = match (cluster.split_brain, cluster.nodes.len()) {
        (_, 1) => return,
        (SplitBrain::Quorum, _) => (
            "A majority boots, the other nodes are down",
            "linkwait and initdead, from the end of the kernel's boot. A minority waits until \
             it has quorum.",
        ),
        (SplitBrain::Witness, _) => (
            "One half boots, the other half is down",
            "linkwait and initdead, from the end of the kernel's boot, if the witness votes \
             for it. If the witness has restarted as well, its hold-off comes first.",
        ),
        (SplitBrain::Ping, _) => (
            "One node boots alone, the other node is down",
            "linkwait and initdead, from the end of the kernel's boot, if it reaches the ping \
             targets.",
        ),
        (SplitBrain::Fence, _) => (
            "One node boots alone, the other node is off",
            "linkwait and initdead, from the end of the kernel's boot; then the BMC confirms \
             that the other node is off.",
        ),
        (SplitBrain::Accept, 2) => (
            "One node boots alone, the other node is down",
            "linkwait and initdead, from the end of the kernel's boot.",
        ),
        (SplitBrain::Accept, _) => (
            "Some nodes boot, the others are down",
            "linkwait and initdead, from the end of the kernel's boot.",
        ),
    };
    page.case(what, &wait, &format!("{why} {end}{}", volume_without_partner(cluster)));
}

/// Explains a network partition between running nodes.
pub(super) fn explain_partition(page: &mut Page, cluster: &Cluster, bounds: &TimeLimits) {
    if cluster.nodes.len() < 2 {
        return;
    }
    page.heading(match cluster.nodes.len() {
        2 => "Network partition between two running nodes",
        _ => "Network partition between two parts of the cluster",
    });
    match cluster.split_brain {
        SplitBrain::Accept => page.paragraph(
            "split_brain = \"accept\": the active node keeps its groups, and every other side \
             also starts them after deadtime (split brain). Several nodes answer for the VIPs \
             until a path returns; then all but one release them within one keepalive.",
        ),
        SplitBrain::Fence => page.paragraph(
            "split_brain = \"fence\": the active node keeps its groups and fences the other \
             node. If both are active, the first node of the file fences. If the BMC confirms \
             nothing, the active node still keeps its groups, and there is no failover.",
        ),
        SplitBrain::Ping => explain_partition_cases(
            page,
            cluster,
            bounds,
            &PolicyTexts {
                rule: "\"ping\": the node that reaches the ping targets serves. If both do, both \
                 serve until a path returns; then one releases its groups within one \
                 keepalive.",
                active_side_wins: "The active node reaches the ping targets, the other node does not",
                other_side_wins: "The other node reaches the ping targets, the active node does not",
                no_side_wins: "Neither node reaches the ping targets",
                only_arbiter_lost: Some("Only the ping targets are lost"),
            },
        ),
        SplitBrain::Quorum => explain_partition_cases(
            page,
            cluster,
            bounds,
            &PolicyTexts {
                rule: "\"quorum\": the side with more than half of the votes serves; in an even \
                 split, the half that `even_split` selects, or neither.",
                active_side_wins: "The active node is on the side with quorum",
                other_side_wins: "The active node is on another side",
                no_side_wins: "No side has quorum",
                only_arbiter_lost: None,
            },
        ),
        SplitBrain::Witness => explain_partition_cases(
            page,
            cluster,
            bounds,
            &PolicyTexts {
                rule: "\"witness\": the side with more than half of the votes serves; in an even \
                 split, the half that the witness votes for. The active node queries the \
                 witness as soon as its heartbeats go unacknowledged, so its half gets the \
                 vote if both halves reach the witness.",
                active_side_wins: "The active node's half reaches the witness",
                other_side_wins: "Only the other half reaches the witness",
                no_side_wins: "Neither half reaches the witness",
                only_arbiter_lost: Some("Only the witness is lost"),
            },
        ),
    }
}

/// The texts for the cases of a policy.
struct PolicyTexts {
    rule: &'static str,
    active_side_wins: &'static str,
    other_side_wins: &'static str,
    no_side_wins: &'static str,
    only_arbiter_lost: Option<&'static str>,
}

/// Explains each outcome of a partition under a policy that chooses one side.
fn explain_partition_cases(
    page: &mut Page,
    cluster: &Cluster,
    bounds: &TimeLimits,
    texts: &PolicyTexts,
) {
    page.paragraph(&format!("split_brain = {}", texts.rule));
    page.case(texts.active_side_wins, "none", "Nothing moves.");
    for (guarded, group_names) in group_kinds(cluster) {
        let stops = if guarded {
            format!(
                "its VIPs are silent {} (L and R), and all members are stopped or the node is \
                 reset {} (L and guard), after the last acknowledged heartbeat",
                ms(bounds.lease + bounds.release),
                ms(bounds.lease + bounds.guard)
            )
        } else {
            format!(
                "its VIPs are silent {} (L and R) after the last acknowledged heartbeat",
                ms(bounds.lease + bounds.release)
            )
        };
        page.case(
            &format!("{}{group_names}", texts.other_side_wins),
            &bounds.range(guarded),
            &format!(
                "The active node releases its groups: {stops}. The other side takes over as \
                 with power loss."
            ),
        );
    }
    page.case(
        texts.no_side_wins,
        "until it ends",
        "The active node releases its groups, and there is no failover until a path returns or \
         an operator who knows that the other nodes are down runs kodo takeover-anyway.",
    );
    if let Some(lost) = texts.only_arbiter_lost {
        page.case(lost, "none", "Nothing moves while the nodes exchange heartbeats.");
    }
}

/// Explains that the `fast` profile needs proof.
pub(super) fn explain_fast_profile(page: &mut Page) {
    page.paragraph("");
    page.paragraph(
        "Profile \"fast\" leaves little margin on a busy machine. Test it on your hardware \
         first: `cargo xtask bench quiet --from fast` counts false alarms.",
    );
}
