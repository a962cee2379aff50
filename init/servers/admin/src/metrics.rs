//! `/metrics`, in the classic text format of Prometheus.
//!
//! Every state has a series with the value 0 or 1, but a problem has a series only while it lasts.
//! Each node reports its own view of the cluster; the rules in `docs/prometheus` combine them.

mod families;

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};

use kodo_api::{
    ClusterRole, CopyState, Failover, Health, Machine, NodeDisk, PathState, Scope, ServerState,
    Severity, Status,
};

use self::families::*;
pub use self::families::{FAMILIES, Family};

/// Writes metrics, and remembers the family of the next series.
#[derive(Default)]
struct MetricsWriter {
    out: String,
    family: &'static str,
    labels: &'static [&'static str],
}

impl MetricsWriter {
    /// Begins a family. Those that end in `_total` are counters.
    fn begin_family(&mut self, &Family { name, labels, help }: &Family) -> &mut MetricsWriter {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        let _ = writeln!(self.out, "# HELP kodo_{name} {help}\n# TYPE kodo_{name} {kind}");
        self.family = name;
        self.labels = labels;
        self
    }

    /// Writes one series of the current family.
    fn value(&mut self, labels: &[(&str, &str)], value: impl Display) {
        debug_assert!(labels.iter().all(|(name, _)| self.labels.contains(name)), "{labels:?}");
        let escaped =
            |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let labels: Vec<String> =
            labels.iter().map(|(name, text)| format!("{name}=\"{}\"", escaped(text))).collect();
        let labels =
            if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
        let _ = writeln!(self.out, "kodo_{}{labels} {value}", self.family);
    }

    /// Writes one series with the value 0 or 1.
    fn flag(&mut self, labels: &[(&str, &str)], is: bool) {
        self.value(labels, u8::from(is));
    }
}

/// A count of thousandths or hundredths, as a decimal number.
fn decimal(count: u64, digits: u32) -> String {
    let unit = 10_u64.pow(digits);
    let digits = digits as usize;
    format!("{}.{:0digits$}", count / unit, count % unit)
}

/// All metrics. `counts` has the failovers to this node, by group.
#[must_use]
pub fn text(
    status: &Status,
    machine: Option<&Machine>,
    disks: &[NodeDisk],
    counts: &BTreeMap<String, u64>,
    failovers: &[Failover],
) -> String {
    let mut text = MetricsWriter::default();
    write_own_metrics(&mut text, status);
    write_problem_metrics(&mut text, status);
    write_node_metrics(&mut text, status);
    write_group_metrics(&mut text, status, counts, failovers);
    write_volume_metrics(&mut text, status);
    write_disk_metrics(&mut text, disks);
    write_job_metrics(&mut text, status);
    write_balancer_metrics(&mut text, status);
    write_load_metrics(&mut text, status);
    machine.inspect(|machine| self::write_machine_metrics(&mut text, machine));
    text.out
}

fn write_problem_metrics(text: &mut MetricsWriter, status: &Status) {
    // Several problems can have the same labels, and a repeated series would fail the scrape.
    let mut counts = BTreeMap::<_, u32>::new();
    for problem in &status.problems {
        let is_own = problem.peer.is_empty()
            && matches!(problem.reason.scope(), Scope::OneNode | Scope::EachNode);
        let is_critical = problem.severity == Some(Severity::Critical);
        let labels = [
            ("reason", problem.kind().word()),
            ("subject", &problem.subject),
            ("node", if is_own { &status.node } else { &problem.peer }),
            ("severity", if is_critical { "critical" } else { "warning" }),
        ];
        *counts.entry(labels).or_default() += 1;
    }
    text.begin_family(&PROBLEMS);
    counts.iter().for_each(|(labels, count)| text.value(labels, count));
}

fn write_own_metrics(text: &mut MetricsWriter, status: &Status) {
    let labels =
        [("cluster", &*status.cluster), ("node", &status.node), ("release", &status.release)];
    text.begin_family(&INFO).value(&labels, 1);
    text.begin_family(&HEALTHY).flag(&[], status.health == Health::Healthy);
    text.begin_family(&MEMBER).flag(&[], status.view.is_some());
    text.begin_family(&MAINTENANCE).flag(&[], status.maintenance);
    text.begin_family(&UPTIME_SECONDS).value(&[], decimal(status.uptime_ms, 3));
    text.begin_family(&ALERTS_TOTAL).value(&[], status.alerts);
    text.begin_family(&HEARTBEATS_REJECTED_TOTAL);
    let counters = status.counters;
    for (reason, count) in [
        ("forged", counters.forged),
        ("malformed", counters.malformed),
        ("replayed", counters.replayed),
        ("stale", counters.stale),
        ("duplicate", counters.twin),
    ] {
        text.value(&[("reason", reason)], count);
    }
    if let Some(margin) = status.lease_margin_ms {
        text.begin_family(&LEASE_MARGIN_SECONDS).value(&[], decimal(margin, 3));
    }
    if let Some(witness) = &status.witness {
        text.begin_family(&WITNESS_UP).flag(&[], witness.reachable);
    }
    if let Some(is) = status.clock.as_ref().and_then(|clock| clock.synchronized) {
        text.begin_family(&CLOCK_SYNCHRONIZED).flag(&[], is);
    }
    if let Some(days) = status.certificate_days {
        text.begin_family(&API_CERTIFICATE_EXPIRY_SECONDS).value(&[], days * 86_400);
    }
    if !status.bgp.is_empty() {
        text.begin_family(&PEERING_UP);
        for session in &status.bgp {
            let bfd = (!session.bfd_off).then_some(("bfd", session.bfd));
            for (protocol, is_up) in [("bgp", session.established)].into_iter().chain(bfd) {
                text.value(
                    &[("peer", &session.peer.to_string()), ("protocol", protocol)],
                    u8::from(is_up),
                );
            }
        }
    }
    if let Some(filter) = &status.filter {
        text.begin_family(&FILTER_DROPPED_PACKETS_TOTAL);
        text.value(&[("chain", "input")], filter.dropped_input);
        text.value(&[("chain", "forward")], filter.dropped_forward);
    }
    if !status.acme.is_empty() {
        text.begin_family(&ACME_CERTIFICATE_EXPIRY_TIMESTAMP_SECONDS);
        for acme in &status.acme {
            text.value(&[("proxy", &acme.proxy)], acme.expires.unwrap_or(0));
        }
        text.begin_family(&ACME_FAILED_ORDERS);
        for acme in &status.acme {
            text.value(&[("proxy", &acme.proxy)], acme.failed_orders);
        }
    }
}

fn write_node_metrics(text: &mut MetricsWriter, status: &Status) {
    text.begin_family(&NODE_UP);
    for node in &status.nodes {
        text.flag(
            &[("node", &node.name)],
            matches!(node.role, ClusterRole::Active | ClusterRole::Standby),
        );
    }
    text.begin_family(&NODE_STANDBY);
    status
        .nodes
        .iter()
        .for_each(|node| text.flag(&[("node", &node.name)], node.standby || node.quarantined));
    text.begin_family(&PATH_UP);
    for node in &status.nodes {
        node.paths.iter().for_each(|path| {
            text.flag(&[("node", &node.name), ("path", &path.name)], path.state == PathState::Up);
        });
    }
}

fn write_group_metrics(
    text: &mut MetricsWriter,
    status: &Status,
    counts: &BTreeMap<String, u64>,
    failovers: &[Failover],
) {
    text.begin_family(&GROUP_RUNNING);
    for group in &status.groups {
        status.nodes.iter().for_each(|node| {
            text.flag(
                &[("group", &group.name), ("node", &node.name)],
                group.nodes.contains(&node.name),
            );
        });
    }
    text.begin_family(&GROUP_FAILURES);
    status.groups.iter().for_each(|group| text.value(&[("group", &group.name)], group.failures));
    text.begin_family(&FAILOVERS_TOTAL);
    status.groups.iter().for_each(|group| {
        text.value(&[("group", &group.name)], counts.get(&group.name).unwrap_or(&0));
    });
    text.begin_family(&FAILOVER_DURATION_SECONDS);
    for group in &status.groups {
        let latest = failovers
            .iter()
            .filter(|failover| failover.group == group.name)
            .find_map(|failover| failover.duration_ms);
        text.value(&[("group", &group.name)], decimal(latest.unwrap_or(0), 3));
    }
}

fn write_volume_metrics(text: &mut MetricsWriter, status: &Status) {
    text.begin_family(&VOLUME_SYNCED);
    let mirrored =
        status.volumes.iter().filter(|volume| volume.kind == kodo_api::VolumeKind::Mirrored);
    mirrored.for_each(|volume| {
        text.flag(&[("volume", &volume.name)], volume.copy == CopyState::InSync);
    });
    text.begin_family(&VOLUME_USED_RATIO);
    for (volume, used) in
        status.volumes.iter().filter_map(|volume| Some((volume, volume.used_percent?)))
    {
        text.value(&[("volume", &volume.name)], decimal(used.into(), 2));
    }
}

fn write_job_metrics(text: &mut MetricsWriter, status: &Status) {
    if status.jobs.is_empty() {
        return;
    }
    let all =
        || status.jobs.iter().map(|job| ([("service", &*job.service), ("name", &*job.name)], job));
    text.begin_family(&JOB_LAST_SUCCESS_TIMESTAMP_SECONDS);
    all().for_each(|(labels, job)| text.value(&labels, job.last_success.unwrap_or(0)));
    text.begin_family(&JOB_MAX_AGE_SECONDS);
    for (labels, age) in all().filter_map(|(labels, job)| Some((labels, job.max_age?))) {
        text.value(&labels, age);
    }
}

fn write_disk_metrics(text: &mut MetricsWriter, disks: &[NodeDisk]) {
    let all = || disks.iter().filter_map(|disk| Some(([("serial", &*disk.serial)], disk.health?)));
    if all().next().is_none() {
        return;
    }
    text.begin_family(&DISK_HEALTHY);
    all().for_each(|(labels, health)| text.flag(&labels, health.concern().is_none()));
    text.begin_family(&DISK_WEAR_RATIO);
    for (labels, health) in all() {
        health.wear_percent.inspect(|wear| text.value(&labels, decimal((*wear).into(), 2)));
    }
    text.begin_family(&DISK_MEDIA_ERRORS);
    for (labels, health) in all() {
        health.media_errors.inspect(|errors| text.value(&labels, errors));
    }
}

fn write_balancer_metrics(text: &mut MetricsWriter, status: &Status) {
    let servers = || {
        status.balancers.iter().flat_map(|balancer| {
            balancer.servers.iter().map(move |server| {
                ([("balancer", &*balancer.name), ("server", &*server.address)], server)
            })
        })
    };
    text.begin_family(&SERVER_STATE);
    let states = [
        ("up", ServerState::Up),
        ("down", ServerState::Down),
        ("drained", ServerState::Drained),
        ("spare", ServerState::Spare),
        ("unknown", ServerState::Unknown),
    ];
    for ([balancer, address], server) in servers() {
        // Regular servers have no such label.
        let emergency = server.emergency.then_some(("emergency", "true"));
        for (word, state) in states {
            let labels = [&[balancer, address, ("state", word)], emergency.as_slice()].concat();
            text.flag(&labels, server.state == state);
        }
    }
    text.begin_family(&SERVER_WEIGHT);
    servers().for_each(|(labels, server)| text.value(&labels, server.weight));
    text.begin_family(&SERVER_CONNECTIONS);
    servers().for_each(|(labels, server)| text.value(&labels, server.connections));
    text.begin_family(&CONNECTION_TABLE_COMPLETE);
    for (node, table) in status.nodes.iter().filter_map(|node| Some((node, node.table?))) {
        text.flag(&[("node", &node.name)], table.complete);
    }
}

/// Writes the node's limits, their use, and which group members are busy.
fn write_load_metrics(text: &mut MetricsWriter, status: &Status) {
    let all = || {
        status
            .limits
            .iter()
            .map(|limit| ([("limit", limit.kind.word()), ("service", &*limit.service)], limit))
    };
    text.begin_family(&LIMIT);
    all().for_each(|(labels, limit)| text.value(&labels, limit.limit));
    text.begin_family(&LIMIT_USED);
    all().for_each(|(labels, limit)| text.value(&labels, limit.used));
    text.begin_family(&MEMBER_BUSY);
    for group in &status.groups {
        for member in &group.members {
            text.flag(&[("group", &group.name), ("member", &member.name)], member.busy.is_some());
        }
    }
}

fn write_machine_metrics(text: &mut MetricsWriter, machine: &Machine) {
    let sum = |time: fn(&kodo_api::Cpu) -> u64| decimal(machine.cpus.iter().map(time).sum(), 2);
    text.begin_family(&CPU_SECONDS_TOTAL);
    for (mode, time) in [
        ("user", sum(|cpu| cpu.user)),
        ("system", sum(|cpu| cpu.system)),
        ("idle", sum(|cpu| cpu.idle)),
    ] {
        text.value(&[("mode", mode)], time);
    }
    text.begin_family(&MEMORY_BYTES).value(&[], machine.memory_total);
    text.begin_family(&MEMORY_AVAILABLE_BYTES).value(&[], machine.memory_available);
    text.begin_family(&DISK_BYTES_TOTAL).value(&[], machine.disk_bytes);
    let sides = || {
        machine.interfaces.iter().flat_map(|nic| {
            [("received", &nic.received), ("sent", &nic.sent)]
                .map(|(way, counters)| ([("interface", &*nic.name), ("direction", way)], counters))
        })
    };
    text.begin_family(&NETWORK_BYTES_TOTAL);
    sides().for_each(|(labels, side)| text.value(&labels, side.bytes));
    text.begin_family(&NETWORK_ERRORS_TOTAL);
    sides().for_each(|(labels, side)| text.value(&labels, side.errors));
}
