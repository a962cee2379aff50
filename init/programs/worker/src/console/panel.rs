//! The status panel: the state of the node on one screen, in plain ANSI.

use std::fmt::Write;
use std::time::Duration;

use kodo_api::Problem;
use kodo_engine::surface::{Health, PathState};
use kodo_node::status::{DiskStatus, GroupState, GroupStatus, NodeRole, NodeStatus, Status};
use kodo_processes::console::{Link, MachineSummary, PortState};

use super::printable;
use super::wrap::wrap;

const RESET: &str = "\x1b[0m";
const BOLD: &str = "\x1b[1m";
const GREEN: &str = "\x1b[32m";
const YELLOW: &str = "\x1b[33m";
const RED: &str = "\x1b[31m";
/// Hides the cursor and moves it to the upper left corner.
const HOME: &str = "\x1b[?25l\x1b[H";
/// Clears the rest of a line, and the rest of the screen.
const CLEAR_REST_OF_LINE: &str = "\x1b[K\r\n";
const CLEAR_REST_OF_SCREEN: &str = "\x1b[J";

/// Reasons for a degraded cluster that are shown.
const MAX_CONCERNS: usize = 3;

/// The text of the screen, drawn from its upper left corner.
pub(super) fn render(
    status: &Status,
    machine: &MachineSummary,
    problems: &[Problem],
    recent: &[String],
    size: Option<(u16, u16)>,
) -> String {
    let (rows, columns) =
        size.map_or((25, 80), |(rows, columns)| (usize::from(rows), usize::from(columns)));
    // Writing to the last row or column would scroll.
    let rows = rows.saturating_sub(1);
    let columns = columns.saturating_sub(1);
    let mut text = summary_lines(status, machine, problems);
    text.push(format!("last event: {}", printable(&status.last_event)));
    text.push(String::new());
    let mut lines: Vec<String> = text.iter().flat_map(|line| wrap(line, columns)).collect();
    lines.truncate(rows);
    // The newest log lines get the rows that are left.
    let log: Vec<String> = recent.iter().flat_map(|line| wrap(line, columns)).collect();
    lines.extend_from_slice(&log[log.len().saturating_sub(rows - lines.len())..]);
    format!("{HOME}{}{CLEAR_REST_OF_LINE}{CLEAR_REST_OF_SCREEN}", lines.join(CLEAR_REST_OF_LINE))
}

/// The cluster's health by the rules of `kodo status`, and the first reasons if it is degraded.
/// `problems` come from the admin process, which knows more than PID 1, but lags behind and may not
/// be running.
fn health_lines(status: &Status, machine: &MachineSummary, problems: &[Problem]) -> Vec<String> {
    let mut judged = kodo_api::Status::from(status);
    judged.image.clone_from(&machine.image);
    kodo_api::judge(&mut judged, &machine.faults);
    judged.prefer_problems(problems);
    let concerns = judged.concerns;
    let mut lines = vec![match concerns.len() {
        0 => format!("cluster {GREEN}healthy{RESET}"),
        1..=MAX_CONCERNS => format!("cluster {RED}DEGRADED{RESET}"),
        all => format!("cluster {RED}DEGRADED{RESET}: `kodo status` lists all {all} reasons"),
    }];
    lines.extend(concerns.iter().take(MAX_CONCERNS).map(|why| format!("- {}", printable(why))));
    lines
}

/// The machine's NICs and addresses.
fn network_lines(machine: &MachineSummary) -> Vec<String> {
    let port = |port: &PortState| {
        let link = match &port.link {
            Link::Present { mac, carrier: true } => format!("{mac}  {GREEN}up{RESET}"),
            Link::Present { mac, carrier: false } => format!("{mac}  {RED}no carrier{RESET}"),
            Link::Missing(id) => format!("{RED}no NIC {id} on this machine{RESET}"),
        };
        let addresses = port.addresses.iter().map(|(address, len)| format!("  {address}/{len}"));
        format!("{}  {link}{}", port.role, addresses.collect::<String>())
    };
    let mut lines: Vec<String> = machine.ports.iter().map(port).collect();
    let unused = machine.unused_nics.iter().map(|(name, mac)| format!("  {name} {mac}"));
    let vips = machine.vips.iter().map(|vip| format!("  {vip}"));
    for (title, list) in
        [("NICs not in the cluster file:", unused.collect::<String>()), ("VIPs:", vips.collect())]
    {
        if !list.is_empty() {
            lines.push(format!("{title}{list}"));
        }
    }
    lines
}

/// The panel's lines above the log: this node, its network, its peers and the groups.
fn summary_lines(status: &Status, machine: &MachineSummary, problems: &[Problem]) -> Vec<String> {
    let mut lines = Vec::new();
    lines.push(format!(
        "{BOLD}kodo{RESET}  cluster {BOLD}{}{RESET}  node {BOLD}{}{RESET}  {}  up {}",
        status.cluster,
        status.node,
        coloured_role(status.role),
        format_uptime(status.uptime)
    ));
    let image =
        machine.image.as_ref().map(|image| format!("  image {}  slot {}", image.image, image.slot));
    lines.push(format!("release {}{}", crate::RELEASE, image.unwrap_or_default()));
    lines.extend(network_lines(machine));
    let watchdog = match &status.watchdog {
        Some((name, granted)) => format!("{name}, {} s", granted.as_secs()),
        None => format!("{RED}none{RESET}"),
    };
    let lan = if status.reachable {
        "reachable".to_owned()
    } else {
        format!("{RED}not reachable{RESET}")
    };
    let witness = match &status.witness {
        None => String::new(),
        Some(witness) if witness.reachable => "   witness reachable".to_owned(),
        Some(_) => format!("   witness {RED}not reachable{RESET}"),
    };
    let gate = if status.gate { String::new() } else { format!("   gate {RED}none{RESET}") };
    lines.push(format!("watchdog {watchdog}{gate}   public network {lan}{witness}"));
    if status.maintenance {
        lines.push(format!("{YELLOW}maintenance: nothing is started, stopped or moved{RESET}"));
    }
    lines.extend(health_lines(status, machine, problems));
    lines.push(String::new());
    for node in status.nodes.iter().filter(|node| node.name != status.node) {
        lines.push(peer_line(node));
    }
    let itself = |node: &&NodeStatus| node.name == status.node;
    for node in status.nodes.iter().filter(itself) {
        let mut reasons = standby_reasons(node);
        if !status.health_cause.is_empty() {
            let _ = write!(reasons, "  {}", status.health_cause);
        }
        if !reasons.is_empty() {
            lines.push(format!("this node{reasons}"));
        }
    }
    for (at, group) in status.groups.iter().enumerate() {
        let (colour, state) = state_colour_and_label(group.state);
        let mut line = format!(
            "group {BOLD}{}{RESET}  on {BOLD}{}{RESET}  here {colour}{state}{RESET}",
            group.name,
            active_nodes(status, group)
        );
        let strangers = status.strangers.iter();
        for stranger in strangers.filter(|stranger| stranger.group == group.name) {
            let address = &stranger.address;
            let mac = &stranger.mac;
            let _ = write!(line, "  {RED}{mac} answers for {address}{RESET}");
        }
        if let Some(first) = &group.waits_for {
            let _ = write!(line, "  {YELLOW}waits for {first}{RESET}");
        }
        if let Some(node) = &group.stuck_on {
            let _ = write!(line, "  {RED}cannot be stopped on {node}{RESET}");
        }
        if !group.managed {
            let _ = write!(line, "  {YELLOW}not managed{RESET}");
        }
        for member in status.members_of(at) {
            let (colour, label) = state_colour_and_label(member.state);
            let _ = write!(line, "  {} {colour}{label}{RESET}", member.name);
        }
        if group.failures > 0 {
            let _ = write!(line, "  {YELLOW}{} failure(s){RESET}", group.failures);
        }
        lines.push(line);
    }
    lines.push(String::new());
    lines
}

/// The node that holds a group, or the nodes that run its clones.
fn active_nodes(status: &Status, group: &GroupStatus) -> String {
    let Some(clones) = group.clones else {
        let holder = group.holder.as_ref();
        return holder.map_or("nobody", |name| name.as_str()).to_owned();
    };
    let runs_on = group.runs_on.iter();
    let names = runs_on.filter_map(|at| status.nodes.get(at.index()));
    let names: Vec<&str> = names.map(|node| node.name.as_str()).collect();
    if names.is_empty() {
        format!("nobody, 0 of {clones}")
    } else {
        format!("{}, {} of {clones}", names.join(" "), names.len())
    }
}

/// Why a node takes no groups.
fn standby_reasons(node: &NodeStatus) -> String {
    let mut text = String::new();
    if node.standby {
        let _ = write!(text, "  {YELLOW}standby by operator{RESET}");
    }
    if node.health != Health::Green {
        let _ = write!(text, "  {RED}unhealthy{RESET}");
    }
    if node.quarantined {
        let _ = write!(text, "  {RED}in quarantine{RESET}");
    }
    if node.disk == DiskStatus::Failing {
        let _ = write!(text, "  {RED}state partition fails{RESET}");
    }
    text
}

fn peer_line(node: &NodeStatus) -> String {
    let name = &node.name;
    let role = coloured_role(node.role);
    let reasons = standby_reasons(node);
    let mut line = format!("peer {BOLD}{name}{RESET}  {role}{reasons}");
    if let Some(silent) = node.silent {
        let _ = write!(line, "  heartbeat {} ms ago", silent.as_millis());
    }
    if !node.same_file {
        let _ = write!(line, "  {YELLOW}other cluster file{RESET}");
    }
    for path in &node.paths {
        let (colour, label) = match path.state {
            PathState::Up => (GREEN, "up"),
            PathState::OneWay => (YELLOW, "one-way"),
            PathState::Down => (RED, "down"),
        };
        let _ = write!(line, "  {} {colour}{label}{RESET}", path.name);
    }
    line
}

fn coloured_role(role: NodeRole) -> String {
    let (colour, label) = match role {
        NodeRole::Observer => (YELLOW, "observer"),
        NodeRole::Standby => (GREEN, "standby"),
        NodeRole::Active => (GREEN, "active"),
        NodeRole::Refused => (RED, "refused"),
        NodeRole::Dead => (RED, "dead"),
    };
    format!("{colour}{label}{RESET}")
}

fn state_colour_and_label(state: GroupState) -> (&'static str, &'static str) {
    match state {
        GroupState::Stopped => ("", "stopped"),
        GroupState::Starting => (YELLOW, "starting"),
        GroupState::Started => (GREEN, "started"),
        GroupState::Stopping => (YELLOW, "stopping"),
        GroupState::Blocked => (RED, "blocked"),
    }
}

/// Formats an uptime. Two units, so that the screen visibly changes while the node runs.
fn format_uptime(time: Duration) -> String {
    let seconds = time.as_secs();
    let hours = seconds / 3600 % 24;
    let minutes = seconds / 60 % 60;
    match (seconds / 86_400, hours) {
        (0, 0) => format!("{minutes} min {} s", seconds % 60),
        (0, _) => format!("{hours} h {minutes} min"),
        (days, _) => format!("{days} d {hours} h"),
    }
}

#[cfg(test)]
mod tests;
