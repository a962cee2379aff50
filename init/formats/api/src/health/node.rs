//! The problems of a node, of its witness, and of its quorum.

use crate::{
    ClusterRole, DegradedBond, Disk, Holdup, Node, NodeHealth, PathState, Problem, Reason, Status,
    Witness, WitnessWord,
};
use kodo_settings::time::span;

/// Why the witness could not decide the next split, if so.
pub(super) fn witness_concern(witness: &Witness) -> Option<String> {
    let address = &witness.address;
    if !witness.reachable {
        let since =
            witness.since_ms.map_or("yet".to_owned(), |since| format!("for {}", span(since)));
        return Some(format!(
            "the witness {address} has not answered {since}: if half of the nodes fail, the rest has no quorum"
        ));
    }
    match witness.word {
        WitnessWord::HoldingOff => {
            Some(format!("the witness {address} has just started and does not vote yet"))
        }
        WitnessWord::WaitTooLong => Some(format!(
            "the witness {address} never votes for this cluster: its --hold-off is too short"
)),
_ => witness.slow_round_trip_ms.map(|round_trip| format!("the witness {address} answers after {round_trip} ms, too late to keep a lease if a node fails: use a closer witness, or a longer `deadtime`")),
    }
}

/// Adds the problems of one node: its membership, health, files and heartbeat paths.
pub(super) fn check_node(status: &Status, node: &Node, concerns: &mut Vec<Problem>) {
    let name = &node.name;
    let this_node = &status.node;
    let mut report = |reason: Reason, what: &str| {
        concerns.push(reason.of("", format!("{name} {what}")).at(name));
    };
    match (node.role, node.silent_ms) {
        (ClusterRole::Dead, None) => report(Reason::NodeAbsent, "has sent no heartbeat yet"),
        (ClusterRole::Dead, Some(silent)) => {
            report(Reason::NodeAbsent, &format!("is dead: silent for {}", span(silent)));
        }
        (ClusterRole::Observer, _) => {
            report(
                Reason::NodeAbsent,
                "is not a member: it has just booted, or not every member receives its heartbeats",
            );
        }
        (ClusterRole::Refused, _) => {
            report(Reason::NodeRefused, "is refused: another machine has the same identity");
        }
        (ClusterRole::Active | ClusterRole::Standby | ClusterRole::Unknown, _) => {}
    }
    if node.quarantined {
        let consequence = if node.quarantine_waived {
            "runs groups only as long as no other node can,"
        } else {
            "takes nothing"
        };
        report(
            Reason::Quarantine,
            &format!(
                "is in quarantine: it failed too often, and {consequence} until `kodo online {name}`"
            ),
        );
    }
    // Heartbeats carry only the colour, not the reason. The node's report adds that.
    let why = if name == this_node && !status.illness.is_empty() {
        format!(": {}", status.illness)
    } else {
        String::new()
    };
    match node.health {
        NodeHealth::Green | NodeHealth::Unknown => {}
        NodeHealth::Yellow => report(Reason::Hardware, &format!("is degraded{why}")),
        NodeHealth::Red => report(Reason::Hardware, &format!("is unhealthy{why}")),
    }
    let mut add =
        |reason: Reason, subject: &str, text| concerns.push(reason.of(subject, text).at(name));
    if node.disk == Disk::Failing {
        add(
            Reason::StatePartition,
            "",
            format!("{name}'s state partition does not answer: it cannot save operator settings"),
        );
    }
    if node.standby {
        add(
            Reason::Standby,
            "",
            format!("{name} was put on standby and runs no groups until `kodo online {name}`"),
        );
    }
    if !node.other_files.is_empty() {
        let services = node.other_files.join(", ");
        add(
            Reason::OtherFiles,
            "",
            format!(
                "{name} has other `files` for {services} than {this_node}: finish `kodo update` if one has begun, or else run `kodo apply`"
            ),
        );
    }
    for bond in &node.degraded_bonds {
        add(Reason::Bond, &bond.port, bond.concern(name));
    }
    if !node.same_file {
        add(
            Reason::OtherFiles,
            "",
            format!("{name} runs another cluster file: manual moves are refused"),
        );
    }
    if node.role == ClusterRole::Dead {
        return;
    }
    if let Some(text) = status.connection_table_warning(node) {
        add(Reason::ConnectionTable, "", text);
    }
    for path in node.paths.iter().filter(|_| name != this_node) {
        let state = match path.state {
            PathState::Up | PathState::Unknown => continue,
            PathState::OneWay => "works one way only",
            PathState::Down => "is down",
        };
        add(Reason::PathDown, &path.name, format!("path {} to {name} {state}", path.name));
    }
}

/// Explains why the node does not take over from missing nodes, and what the operator can do.
/// `None` if nothing blocks a takeover.
pub(super) fn takeover_obstacle(status: &Status) -> Option<String> {
    let dead = status.nodes.iter().filter(|node| node.role == ClusterRole::Dead);
    let this_node = &status.node;
    let dead = dead.map(|node| node.name.as_str()).collect::<Vec<_>>().join(", ");
    let by_hand =
        format!("power {dead} off by hand, then run `kodo takeover-anyway` on {this_node}");
    let holds_off =
        |witness: &Witness| witness.reachable && witness.word == WitnessWord::HoldingOff;
    match status.holdup? {
        Holdup::Quorum if status.witness.as_ref().is_some_and(holds_off) => Some(format!(
            "{this_node} has no quorum until the witness votes again: wait for the end of its hold-off"
        )),
        Holdup::Quorum => Some(format!(
            "{this_node} starts no group without quorum, because {dead} may be serving. If clients are not served, {by_hand}"
        )),
        Holdup::Fencing => Some(format!(
            "{this_node} takes nothing over until {dead} is fenced. If the BMC does not answer, {by_hand}"
        )),
        Holdup::UnmetPeer => Some(format!(
            "{this_node} does not fence {dead}, which has not joined since {this_node} booted and may be serving. \
             If clients are not served, run `kodo fence {dead} off --file FILE`; without a BMC, {by_hand}"
        )),
        Holdup::Unknown => None,
    }
}

impl DegradedBond {
    /// The sentence for the status.
    pub(crate) fn concern(&self, node: &str) -> String {
        let DegradedBond { port, members, lost } = self;
        let count = lost.len();
        let lost = lost.join(", ");
        format!(
            "the bond of {port} on {node} has lost {count} of {members} members ({lost}): check \
             the cable and the switch port; `kodo net` shows the links"
        )
    }
}
