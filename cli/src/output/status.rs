//! Formats a status for a terminal.
//!
//! Owns the layout. Words for trouble are in capitals, so that they stand out without colour, on
//! any terminal and in any mail. Problems come last, where the reader looks when the command is
//! done.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use itertools::Itertools as _;
use kodo_api::{
    Clock, ClusterRole, Disk, Gate, Group, GroupState, Health, MemberInfo, Node, NodeHealth, Path,
    PathState, Status, Witness, WitnessWord,
};

use crate::output::table::table;
use crate::output::text::{counted, format_minute, format_timestamp, place, printable};
use crate::output::{balancers, volume};
use kodo_settings::time::span;

/// The most addresses that a group's row shows.
const ADDRESSES: usize = 3;

/// How much of a status is shown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DetailLevel {
    Brief,
    /// With release, time, view number and counters.
    Verbose,
}

/// Formats the groups, nodes, paths and alerts of a status. `members` supplies the addresses of the
/// VIPs, and may be empty.
pub(crate) fn render_status(
    status: &Status,
    members: &BTreeMap<String, MemberInfo>,
    detail: DetailLevel,
) -> String {
    let mut out = String::new();
    let health = match status.health {
        Health::Healthy => "healthy",
        Health::Degraded => "DEGRADED",
    };
    let cluster = &status.cluster;
    let node = &status.node;
    let up = span(status.uptime_ms);
    let _ = writeln!(out, "{cluster}: {health}, as {node} sees it, up {up}");
    if status.maintenance {
        out.push_str("MAINTENANCE: nothing is started, stopped or moved\n");
    }
    let groups =
        status.groups.iter().map(|group| group_row(status, group, addresses(group, members)));
    let nodes = status.nodes.iter().map(|node| node_row(status, node));
    let peers = status.nodes.iter().filter(|node| !node.paths.is_empty());
    let _ = write!(out, "\nGROUPS\n{}\nNODES\n{}", table(groups), table(nodes));
    let paths = table(peers.map(path_row));
    if !paths.is_empty() {
        let _ = write!(out, "\nPATHS\n{paths}");
    }
    let volumes = table(status.volumes.iter().map(|volume| volume::row(&volume.name, volume)));
    if !volumes.is_empty() {
        let _ = write!(out, "\nVOLUMES on {}\n{volumes}", status.node);
    }
    if !status.balancers.is_empty() {
        let _ = write!(out, "\nBALANCERS on {}\n{}", status.node, balancers::show(status));
    }
    let versions = table(version_rows(status, detail).into_iter());
    if !versions.is_empty() {
        let _ = write!(out, "\nVERSIONS\n{versions}");
    }
    let facts = footer(status, detail);
    if !facts.is_empty() {
        let _ = write!(out, "\n{facts}");
    }
    if !status.concerns.is_empty() {
        out.push_str("\nALERTS\n");
        for concern in &status.concerns {
            let _ = writeln!(out, "  {concern}");
        }
    }
    out.lines().map(|line| printable(line) + "\n").collect()
}

/// One row for each version of a service, with the nodes that have it. A brief status leaves out
/// the services that have their image's version everywhere.
fn version_rows(status: &Status, detail: DetailLevel) -> Vec<Vec<String>> {
    let mut services = BTreeMap::<_, BTreeMap<_, Vec<&str>>>::new();
    for node in &status.nodes {
        for (service, version) in node.versions.iter().filter(|(_, version)| !version.id.is_empty())
        {
            let deployed = version.deployed_at.zip(version.deployed_by.as_ref());
            let origin = deployed.map(|(at, by)| format!("deployed {} by {by}", format_minute(at)));
            services
                .entry(service)
                .or_default()
                .entry((&version.id, origin))
                .or_default()
                .push(&node.name);
        }
    }
    services.retain(|_, versions| {
        detail == DetailLevel::Verbose
            || versions.len() > 1
            || versions.keys().any(|(_, origin)| origin.is_some())
    });
    let mut rows = Vec::new();
    for (service, versions) in services {
        for ((id, origin), nodes) in versions {
            let origin = origin.unwrap_or_else(|| "from the image".into());
            rows.push(vec![
                service.clone(),
                id.clone(),
                format!("on {}", nodes.join(", ")),
                origin,
            ]);
        }
    }
    rows
}

/// The lines below the tables: staged file, BGP, witness, last alert and notes.
fn footer(status: &Status, detail: DetailLevel) -> String {
    let mut out =
        if detail == DetailLevel::Verbose { verbose_lines(status) } else { String::new() };
    if let Some(staged) = &status.staged {
        let _ = write!(out, "cluster file: {}, staged {staged}", status.file);
        if !status.waits_for.is_empty() {
            let _ = write!(out, ", waits for {}", status.waits_for.join(", "));
        } else {
            out.push_str("; if no `kodo apply` is running, run it again");
        }
        out.push('\n');
    }
    out += &peerings(&status.node, &status.bgp);
    if let Some(witness) = &status.witness {
        let _ = writeln!(out, "witness: {}", self::witness(witness));
    }
    if detail == DetailLevel::Verbose || status.health == Health::Degraded {
        if let Some(alert) = &status.last_alert {
            let _ = writeln!(out, "last alert: {} ago, {}", span(alert.ago_ms), alert.text);
        }
        if !status.last_event.is_empty() {
            let _ = writeln!(out, "last event: {}", status.last_event);
        }
    }
    for note in &status.notes {
        let _ = writeln!(out, "note: {note}");
    }
    out
}

/// The lines that only `--verbose` shows.
fn verbose_lines(status: &Status) -> String {
    let mut out = format!("release: {}\n", status.release);
    if let Some(time) = &status.clock {
        let _ = writeln!(out, "time: {}", clock(status, time));
    }
    if let Some(view) = &status.view {
        let _ = writeln!(out, "view {}: {}", view.epoch, view.members.join(", "));
    }
    if let Some(watchdog) = &status.watchdog {
        let _ = writeln!(out, "watchdog: {}, {}", watchdog.name, span(watchdog.timeout_ms));
    }
    match status.gate {
        Gate::Kernel => out.push_str("gate: kernel\n"),
        Gate::None => out.push_str("gate: none\n"),
        Gate::Unknown => {}
    }
    let rejected = rejected(status);
    if !rejected.is_empty() {
        let _ = writeln!(out, "rejected since boot: {rejected}");
    }
    out
}

/// Formats the witness's state: `192.168.0.5, reachable for 3 min, votes for node1`.
fn witness(witness: &Witness) -> String {
    let address = &witness.address;
    let since = match (witness.reachable, witness.since_ms) {
        (true, since) => span(since.unwrap_or(0)),
        (false, Some(since)) => return format!("{address}, NO ANSWER for {}", span(since)),
        (false, None) => return format!("{address}, NEVER ANSWERED"),
    };
    let word = match witness.word {
        WitnessWord::HoldingOff => ", HOLDING OFF after its start",
        WitnessWord::WaitTooLong => ", ITS HOLD-OFF IS TOO SHORT",
        _ => "",
    };
    let holder = witness.holder.as_deref().unwrap_or("nobody");
    format!("{address}, reachable for {since}{word}, votes for {holder}")
}

/// The first addresses of a group's VIPs.
fn addresses(group: &Group, members: &BTreeMap<String, MemberInfo>) -> String {
    let vips = group
        .members
        .iter()
        .filter_map(|member| members.get(&member.name))
        .filter(|member| member.kind == "vip");
    let mut all = vips.flat_map(|vip| vip.detail.split(", "));
    let shown = all.by_ref().take(ADDRESSES).join(", ");
    if all.next().is_some() { shown + ", ..." } else { shown }
}

fn group_row(status: &Status, group: &Group, addresses: String) -> Vec<String> {
    let down = matches!(group.state, GroupState::Stopped | GroupState::Blocked);
    let here = match group.clones {
        Some(_) => !down,
        None => group.holder.as_ref() == Some(&status.node),
    };
    let place = place(group);
    let state = |state: GroupState| match state {
        GroupState::Started => "started",
        GroupState::Starting => "STARTING",
        GroupState::Stopping => "STOPPING",
        GroupState::Stopped => "STOPPED",
        GroupState::Blocked => "BLOCKED",
        GroupState::Unknown => "UNKNOWN",
    };
    let members = if here {
        let member = |member: &kodo_api::Member| match member.state {
            GroupState::Started => member.name.clone(),
            other => format!("{} {}", member.name, state(other)),
        };
        group.members.iter().map(member).join(", ")
    } else if group.state == GroupState::Blocked {
        format!("BLOCKED on {}", status.node)
    } else {
        String::new()
    };
    let mut remarks = Vec::new();
    if let Some(clone) = &group.promotes {
        // If no instance reports a score, the zeros would tell nothing.
        let has_scores = group.promotion.iter().any(|fit| fit.score != 0);
        let mut fit = group.promotion.iter().map(|fit| {
            if has_scores { format!("{} ({})", fit.node, fit.score) } else { fit.node.clone() }
        });
        let fit = fit.join(", ");
        remarks.push(if fit.is_empty() {
            format!("NO INSTANCE of {clone} is ready")
        } else {
            format!("{clone} is ready on {fit}")
        });
    }
    if let Some(first) = &group.waits_for {
        remarks.push(format!("WAITS for {first} on {}", status.node));
    }
    if let Some(node) = &group.stuck_on {
        remarks.push(format!("CANNOT BE STOPPED on {node}"));
    }
    if !group.managed {
        remarks.push("UNMANAGED".to_owned());
    }
    if let Some(facts) = &group.placement {
        if !facts.banned.is_empty() {
            remarks.push(format!("BANNED from {}", facts.banned.join(", ")));
        }
        if let Some(preference) = &facts.prefer {
            remarks.push(if preference.once && !preference.pending {
                format!("moved to {} once", preference.node)
            } else {
                format!("preferred on {} (operator)", preference.node)
            });
        }
    }
    match group.failures {
        0 => {}
        1 => remarks.push(format!("1 failure on {}", status.node)),
        n => remarks.push(format!("{n} failures on {}", status.node)),
    }
    let running = if here { state(group.state) } else { "" };
    let name = group.name.clone();
    let remarks = remarks.join(", ");
    vec![name, place, addresses, running.to_owned(), members, remarks]
}

fn node_row(status: &Status, node: &Node) -> Vec<String> {
    let role = match node.role {
        ClusterRole::Active => "active",
        ClusterRole::Standby => "standby",
        ClusterRole::Observer => "OBSERVER (not a member yet)",
        ClusterRole::Refused => "REFUSED (duplicate identity)",
        ClusterRole::Dead => "DEAD",
        ClusterRole::Unknown => "UNKNOWN",
    };
    let last_heartbeat = match node.silent_ms {
        _ if node.name == status.node => "queried node".to_owned(),
        Some(silent) => format!("last heartbeat {} ago", span(silent)),
        None => "no heartbeat yet".to_owned(),
    };
    let mut remarks = Vec::new();
    if node.standby {
        remarks.push("ON STANDBY (operator)");
    }
    if node.quarantined {
        remarks.push("IN QUARANTINE");
    }
    match node.health {
        NodeHealth::Yellow => remarks.push("HEALTH YELLOW"),
        NodeHealth::Red => remarks.push("HEALTH RED"),
        NodeHealth::Green | NodeHealth::Unknown => {}
    }
    match node.disk {
        Disk::None | Disk::Unknown => {}
        Disk::Kept => remarks.push("settings saved"),
        Disk::Writing => remarks.push("saving settings"),
        Disk::Failing => remarks.push("STATE PARTITION FAILS"),
    }
    if node.release.as_ref().is_some_and(|theirs| *theirs != status.release) {
        remarks.push("OTHER RELEASE");
    }
    if !node.same_file {
        remarks.push("OTHER CLUSTER FILE");
    }
    let name = node.name.clone();
    let remarks = remarks.join(", ");
    vec![name, role.to_owned(), last_heartbeat, remarks]
}

fn path_row(node: &Node) -> Vec<String> {
    let path = |path: &Path| {
        let state = match path.state {
            PathState::Up => "up",
            PathState::OneWay => "ONE WAY",
            PathState::Down => "DOWN",
            PathState::Unknown => "UNKNOWN",
        };
        format!("{} {state}", path.name)
    };
    std::iter::once(format!("to {}", node.name)).chain(node.paths.iter().map(path)).collect()
}

fn rejected(status: &Status) -> String {
    let counters = &status.counters;
    counted(&[
        (counters.forged, "forged"),
        (counters.malformed, "malformed"),
        (counters.replayed, "replayed"),
        (counters.stale, "stale"),
        (counters.twin, "from a duplicate node"),
        (counters.noise, "bytes of noise"),
        (counters.unsent, "own frames that could not be sent, as before a link is up"),
    ])
}

/// `2026-03-01T12:00:00.000Z, set by NTP; node2 is 3 ms ahead`
fn clock(status: &Status, clock: &Clock) -> String {
    let source = match clock.synchronized {
        Some(true) => ", set by NTP",
        Some(false) if clock.problem.is_some() => ", NOT SYNCHRONIZED",
        Some(false) => ", NO ANSWER FROM NTP",
        None => "",
    };
    let others = status.nodes.iter().filter(|node| node.name != status.node);
    let differences = others.filter_map(|node| Some((node, node.clock_ahead_ms?)));
    let farthest = differences.max_by_key(|(_, ms)| ms.unsigned_abs());
    let difference = farthest.map(|(node, ms)| {
        let side = if ms < 0 { "behind" } else { "ahead" };
        format!("; {} is {} {side}", node.name, span(ms.unsigned_abs()))
    });
    format!("{}{source}{}", format_timestamp(clock.time_ms), difference.unwrap_or_default())
}

/// The table of a node's BGP sessions, if it has any.
pub(crate) fn peerings(node: &str, all: &[kodo_api::Peering]) -> String {
    let rows = all.iter().map(|session| {
        vec![
            session.peer.to_string(),
            format!("AS {}", session.asn),
            match (session.bfd_off, session.bfd) {
                (true, _) => "no BFD",
                (false, true) => "BFD up",
                (false, false) => "BFD DOWN",
            }
            .to_owned(),
            session.state.clone(),
        ]
    });
    if all.is_empty() { String::new() } else { format!("\nBGP of {node}\n{}\n", table(rows)) }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    use serde_json::{Value, json};

    pub(crate) fn healthy() -> Value {
        let path = |name: &str| json!({"name": name, "state": "up"});
        json!({
            "schema": 1, "cluster": "web", "node": "node1", "uptime_ms": 754_321, "role": "active",
            "health": "healthy", "concerns": [], "notes": [],
            "view": {"epoch": 3, "members": ["node1", "node2"]},
            "reachable": true, "watchdog": {"name": "i6300esb", "timeout_ms": 5000},
            "gate": "kernel",
            "nodes": [
                {"name": "node1", "role": "active", "standby": false, "boot": "01",
                 "silent_ms": null, "same_file": true, "paths": []},
                {"name": "node2", "role": "standby", "standby": false, "boot": "02",
                 "silent_ms": 120, "same_file": true,
                 "paths": [path("crossover"), path("lan"), path("serial")]},
            ],
            "groups": [
                {"name": "www", "holder": "node1", "epoch": 2, "state": "started", "failures": 0,
                 "members": [{"name": "web", "state": "started"}, {"name": "vip", "state": "started"}]},
            ],
            "counters": {},
            "last_event": "www: started on node1",
        })
    }

    fn status(status: &Status) -> String {
        render_status(status, &BTreeMap::new(), DetailLevel::Verbose)
    }

    #[test]
    fn brief_status_has_addresses_and_no_counters() {
        let vip = MemberInfo { kind: "vip".into(), detail: "192.168.0.33".into() };
        let shown = render_status(
            &serde_json::from_value(healthy()).unwrap(),
            &[("vip".into(), vip)].into(),
            DetailLevel::Brief,
        );
        assert!(
            shown.contains("www   on node1   192.168.0.33") && shown.contains("PATHS"),
            "{shown}"
        );
        assert!(!shown.contains("view") && !shown.contains("last event"), "{shown}");
    }

    fn check(value: Value, expected: &str) {
        let read: Status = serde_json::from_value(value).unwrap();
        let shown = status(&read);
        assert_eq!(shown, expected, "shown:\n{shown}");
    }

    #[test]
    fn renders_a_healthy_pair() {
        let expected = "\
web: healthy, as node1 sees it, up 12 min

GROUPS
  www   on node1   started   web, vip

NODES
  node1   active    queried node
  node2   standby   last heartbeat 120 ms ago

PATHS
  to node2   crossover up   lan up   serial up

release: 0.1.0
view 3: node1, node2
watchdog: i6300esb, 5 s
gate: kernel
last event: www: started on node1
";
        check(healthy(), expected);
    }

    #[test]
    fn a_node_with_another_release_is_named() {
        let mut value = healthy();
        value["release"] = json!("0.2.0+aa");
        value["nodes"][0]["release"] = json!("0.2.0+aa");
        value["nodes"][1]["release"] = json!("0.1.0");
        let mut read: Status = serde_json::from_value(value).unwrap();
        kodo_api::judge(&mut read, &[]);
        let shown = status(&read);
        assert_eq!(shown.matches("OTHER RELEASE").count(), 1, "{shown}");
        assert!(shown.contains("note: node2 runs kodo 0.1.0, and node1 runs 0.2.0+aa"), "{shown}");
    }

    #[test]
    fn an_alert_that_is_over_is_shown() {
        let mut value = healthy();
        value["last_alert"] = json!({"ago_ms": 180_000, "text": "node2 is dead"});
        let shown = status(&serde_json::from_value(value).unwrap());
        assert!(shown.contains("\nlast alert: 3 min ago, node2 is dead\n"), "{shown}");
    }

    #[test]
    fn witness_line_shows_reachability_and_vote() {
        let line = |witness: Value| {
            let mut value = healthy();
            value["witness"] = witness;
            let shown = status(&serde_json::from_value(value).unwrap());
            let line = shown.lines().find(|line| line.starts_with("witness"));
            line.map(str::to_owned)
        };
        let witness = |reachable: bool, since: Value, word: &str, holder: Value| {
            json!({"address": "192.168.0.5", "reachable": reachable, "since_ms": since,
                   "life": "01", "word": word, "holder": holder})
        };
        for (value, expected) in [
            (
                witness(true, json!(180_000), "taken", json!("node2")),
                "witness: 192.168.0.5, reachable for 3 min, votes for node2",
            ),
            (
                witness(true, json!(1_000), "holding-off", json!(null)),
                "witness: 192.168.0.5, reachable for 1 s, HOLDING OFF after its start, votes for nobody",
            ),
            (
                witness(false, json!(12_000), "idle", json!(null)),
                "witness: 192.168.0.5, NO ANSWER for 12 s",
            ),
            (
                witness(false, json!(null), "none", json!(null)),
                "witness: 192.168.0.5, NEVER ANSWERED",
            ),
        ] {
            assert_eq!(line(value).as_deref(), Some(expected));
        }
        assert_eq!(line(json!(null)), None);
    }

    #[test]
    fn renders_the_standbys_view() {
        let mut value = healthy();
        value["node"] = json!("node2");
        value["nodes"][1]["silent_ms"] = json!(null);
        value["nodes"][1]["paths"] = json!([]);
        value["nodes"][0]["silent_ms"] = json!(80);
        value["nodes"][0]["paths"] = json!([{"name": "crossover", "state": "up"}]);
        value["groups"][0]["state"] = json!("stopped");
        let expected = "\
web: healthy, as node2 sees it, up 12 min

GROUPS
  www   on node1

NODES
  node1   active    last heartbeat 80 ms ago
  node2   standby   queried node

PATHS
  to node1   crossover up

release: 0.1.0
view 3: node1, node2
watchdog: i6300esb, 5 s
gate: kernel
last event: www: started on node1
";
        check(value, expected);
    }

    #[test]
    fn renders_a_dead_peer_after_a_failover() {
        let mut value = healthy();
        value["health"] = json!("degraded");
        value["concerns"] = json!(["node2 is dead: silent for 12 s"]);
        value["notes"] = json!(["www failed 2 times on node1"]);
        value["groups"][0]["failures"] = json!(2);
        value["nodes"][1]["role"] = json!("dead");
        value["nodes"][1]["silent_ms"] = json!(12_345);
        value["nodes"][1]["standby"] = json!(true);
        for path in value["nodes"][1]["paths"].as_array_mut().unwrap() {
            path["state"] = json!("down");
        }
        value["view"] = json!({"epoch": 4, "members": ["node1"]});
        value["counters"] = json!({"forged": 3, "noise": 17});
        let expected = "\
web: DEGRADED, as node1 sees it, up 12 min

GROUPS
  www   on node1   started   web, vip   2 failures on node1

NODES
  node1   active   queried node
  node2   DEAD     last heartbeat 12 s ago   ON STANDBY (operator)

PATHS
  to node2   crossover DOWN   lan DOWN   serial DOWN

release: 0.1.0
view 4: node1
watchdog: i6300esb, 5 s
gate: kernel
rejected since boot: 3 forged, 17 bytes of noise
last event: www: started on node1
note: www failed 2 times on node1

ALERTS
  node2 is dead: silent for 12 s
";
        check(value, expected);
    }

    #[test]
    fn renders_an_observer_with_a_blocked_group() {
        let mut value = healthy();
        value["health"] = json!("degraded");
        value["concerns"] = json!(["www runs nowhere", "node2 has sent no heartbeat yet"]);
        value["view"] = json!(null);
        value["watchdog"] = json!(null);
        value["last_event"] = json!("");
        value["groups"][0]["holder"] = json!(null);
        value["groups"][0]["state"] = json!("blocked");
        value["nodes"][0]["role"] = json!("observer");
        value["nodes"][1]["role"] = json!("dead");
        value["nodes"][1]["silent_ms"] = json!(null);
        value["nodes"][1]["same_file"] = json!(false);
        value["nodes"][1]["paths"][0]["state"] = json!("one-way");
        value["nodes"][1]["paths"][1]["state"] = json!("sideways");
        let expected = "\
web: DEGRADED, as node1 sees it, up 12 min

GROUPS
  www   NOWHERE   BLOCKED on node1

NODES
  node1   OBSERVER (not a member yet)   queried node
  node2   DEAD                          no heartbeat yet   OTHER CLUSTER FILE

PATHS
  to node2   crossover ONE WAY   lan UNKNOWN   serial up

release: 0.1.0
gate: none

ALERTS
  www runs nowhere
  node2 has sent no heartbeat yet
";
        value["gate"] = json!("none");
        check(value, expected);
    }

    #[test]
    fn renders_maintenance_bans_and_waiting_groups() {
        let mut value = healthy();
        value["maintenance"] = json!(true);
        value["nodes"][1]["quarantined"] = json!(true);
        value["nodes"][1]["health"] = json!("red");
        value["nodes"][0]["disk"] = json!("kept");
        value["nodes"][1]["disk"] = json!("failing");
        let www = value["groups"][0].clone();
        let group = |name: &str, edit: Value| {
            let mut group = www.clone();
            group["name"] = json!(name);
            let group = group.as_object_mut().unwrap();
            group.extend(edit.as_object().unwrap().clone());
            json!(group)
        };
        value["groups"] = json!([
            group("dns", json!({"holder": null, "clones": 2, "nodes": ["node1", "node2"]})),
            group(
                "ntp",
                json!({"holder": null, "clones": 2, "nodes": ["node2"],
                                "state": "stopped", "waits_for": "dns"})
            ),
            group(
                "www",
                json!({"managed": false, "failures": 1, "placement": {
                "planned": ["node1"], "holders": ["node1"], "banned": ["node2"], "waiting": [],
                "prefer": {"node": "node2", "pending": true, "once": false},
                "damped": false, "first": false}})
            ),
            group("db", json!({"holder": null, "state": "stopped", "waits_for": "www"})),
            group("mail", json!({"holder": "node2", "state": "stopped", "stuck_on": "node2"})),
            group(
                "one",
                json!({"promotes": "dns", "members": [{"name": "dns role", "state": "started"}],
                       "promotion": [{"node": "node1", "score": 5}, {"node": "node2", "score": 0}]})
            ),
            group("two", json!({"promotes": "dns", "holder": null, "state": "stopped"})),
        ]);
        let read: Status = serde_json::from_value(value).unwrap();
        let expected = "\
web: healthy, as node1 sees it, up 12 min
MAINTENANCE: nothing is started, stopped or moved

GROUPS
  dns    on node1, node2          started   web, vip
  ntp    on node2 (ONLY 1 of 2)                        WAITS for dns on node1
  www    on node1                 started   web, vip   UNMANAGED, BANNED from node2, preferred on node2 (operator), 1 failure on node1
  db     NOWHERE                                       WAITS for www on node1
  mail   on node2                                      CANNOT BE STOPPED on node2
  one    on node1                 started   dns role   dns is ready on node1 (5), node2 (0)
  two    NOWHERE                                       NO INSTANCE of dns is ready

NODES
  node1   active    queried node                settings saved
  node2   standby   last heartbeat 120 ms ago   IN QUARANTINE, HEALTH RED, STATE PARTITION FAILS
";
        let shown = status(&read);
        assert!(shown.starts_with(expected), "shown:\n{shown}");
    }

    #[test]
    fn one_time_move_is_a_preference_only_while_pending() {
        let remark = |pending: bool| {
            let mut value = healthy();
            value["groups"][0]["placement"] = json!({
                "planned": ["node1"], "holders": ["node1"], "banned": [], "waiting": [],
                "prefer": {"node": "node1", "pending": pending, "once": true},
                "damped": false, "first": false,
            });
            status(&serde_json::from_value(value).unwrap())
        };
        assert!(remark(true).contains("   preferred on node1 (operator)\n"));
        assert!(remark(false).contains("   moved to node1 once\n"));
    }

    #[test]
    fn renders_a_starting_group() {
        let mut value = healthy();
        value["groups"][0]["state"] = json!("starting");
        value["groups"][0]["members"][1]["state"] = json!("starting");
        let read: Status = serde_json::from_value(value).unwrap();
        let shown = status(&read);
        assert!(shown.contains("  www   on node1   STARTING   web, vip STARTING\n"), "{shown}");
    }
}
