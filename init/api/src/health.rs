//! Judges from a status whether the cluster is healthy, and if not, what is wrong.
//!
//! Owns the sentences that the web page, the command and scripts all show, so that they never
//! disagree. Reads one node's status alone and changes nothing in the cluster.

use crate::{
    AddressConflict, Balancer, BarCause, ClusterRole, Disk, Gate, Group, GroupState, Health, Node,
    NodeHealth, PathState, Problem, Reason, Slots, Status, Witness, WitnessWord,
};

/// Fills `health`, `concerns`, `problems` and `notes` from the other fields.
pub fn judge(status: &mut Status) {
    let mut concerns = Vec::new();
    let mut notes = Vec::new();
    let own = &status.node;
    if let Some(text) = crate::holdup::concern(status) {
        concerns.push(Reason::NoQuorum.of("", text));
    } else if status.view.is_none() {
        let why = "it has just booted, has no quorum, or was excluded by the others";
        concerns.push(Reason::NoQuorum.of("", format!("{own} is not a cluster member: {why}")));
    }
    if status.maintenance {
        let what = "nothing is started, stopped, moved or failed over";
        concerns.push(
            Reason::Maintenance
                .of("", format!("maintenance is on: {what}, until `kodo maintenance off`")),
        );
    }
    for group in &status.groups {
        check_group(status, group, &mut concerns, &mut notes);
    }
    for node in &status.nodes {
        check_node(status, node, &mut concerns);
    }
    check_network(status, &mut concerns);
    if status.watchdog.is_none() {
        concerns.push(
            Reason::NoWatchdog
                .of("", format!("{own} has no watchdog: if it hangs, nothing resets it")),
        );
    }
    for volume in &status.volumes {
        let group = status
            .groups
            .iter()
            .find(|group| group.members.iter().any(|member| member.name == volume.name));
        // A node asks for the proof that its replica is current only if it may start the group.
        let waits = status.maintenance
            && volume.kind == crate::VolumeKind::Mirrored
            && volume.copy == crate::CopyState::Unsure
            && !volume.mounted
            && !volume.diverged
            && volume.problem.is_none();
        let advice = if waits { ". Try `kodo maintenance off` first" } else { "" };
        concerns.extend(
            volume.concern(own).map(|text| {
                Reason::Replica.of(group.map_or("", |group| &group.name), text + advice)
            }),
        );
        concerns
            .extend(volume.usage_concern().map(|text| Reason::VolumeUsage.of(&volume.name, text)));
    }
    concerns.extend(status.balancers.iter().flat_map(Balancer::concerns));
    concerns.extend(load_concerns(status).map(|text| Reason::Overload.of("", text)));
    for Node { name, .. } in &status.nodes {
        concerns.extend(
            status.forwarded_gap(name).map(|text| Reason::ConnectionTable.of("", text).at(name)),
        );
    }
    let unfiltered = status.filter.iter().flat_map(|filter| &filter.problem);
    concerns.extend(unfiltered.map(|why| Reason::Rules.of("filter", format!("{own}: {why}"))));
    check_certificates(status, &mut concerns);
    notes.extend(status.clock.as_ref().and_then(|clock| {
        match (clock.synchronized?, &clock.problem) {
            (true, None) => None,
            (true, Some(problem)) => Some(format!("{own}: {problem}")),
            (false, Some(problem)) => Some(format!("{own} cannot know the time of day: {problem}")),
            (false, None) => {
                Some(format!("no NTP server answers {own}: its time of day may be wrong"))
            }
        }
    }));
    let applied = status.active.iter().flat_map(|active| &active.applied);
    concerns.extend(applied.flat_map(|applied| applied.concerns(own)));
    concerns
        .extend(status.witness.as_ref().and_then(witness).map(|text| Reason::Witness.of("", text)));
    concerns.extend(status.image.iter().flat_map(Slots::concerns));
    if status.gate == Gate::None {
        notes.push(format!(
            "{own} has no gate: if it hangs, it answers for its VIPs until its watchdog fires"
        ));
    }
    for node in &status.nodes {
        if let Some(theirs) = node.release.as_ref().filter(|theirs| **theirs != status.release) {
            let (name, ours) = (&node.name, &status.release);
            notes.push(format!("{name} runs kodo {theirs}, and {own} runs {ours}"));
        }
    }
    let counters = &status.counters;
    let attacks = [
        (counters.forged, "signed with a wrong key"),
        (counters.replayed, "that were replayed"),
        (counters.twin, "from a duplicate node"),
    ];
    let attacks = attacks.iter().filter(|(count, _)| *count > 0);
    notes.extend(attacks.map(|(count, what)| format!("{own} rejected {count} heartbeats {what}")));
    (status.health, status.concerns, status.problems, status.notes) =
        (Health::Healthy, Vec::new(), Vec::new(), notes);
    concerns.into_iter().for_each(|problem| status.add_problem(problem));
}

/// Adds a problem for each BGP session that is down, and for each node that is known to be cut off
/// from the public network.
fn check_network(status: &Status, concerns: &mut Vec<Problem>) {
    let own = &status.node;
    if !status.reachable {
        concerns
            .push(Reason::Unreachable.of("", format!("{own} does not reach the public network")));
    }
    for peering in &status.bgp {
        concerns.extend(
            peering.problem().map(|why| {
                Reason::PeeringDown.of(&peering.peer.to_string(), format!("{own}: {why}"))
            }),
        );
    }
    let is_cut_off = |node: &&Node| {
        node.name != *own
            && matches!(node.role, ClusterRole::Active | ClusterRole::Standby)
            && node.placement.is_some_and(|placement| !placement.reachable)
    };
    for Node { name, .. } in
        status.nodes.iter().filter(|_| !status.bgp.is_empty()).filter(is_cut_off)
    {
        let text = format!(
            "{name} has no BGP session, or does not reach the public network: see `kodo net`"
        );
        concerns.push(Reason::Reported.of("", text).at(name));
    }
}

/// Adds the problems of the ACME certificates and of the API's certificate.
fn check_certificates(status: &Status, concerns: &mut Vec<Problem>) {
    let now = status.clock.as_ref().map_or(0, |clock| (clock.time_ms / 1000).cast_signed());
    for certificate in &status.acme {
        let reason = if certificate.is_critical(now) {
            Reason::CertificateEnding
        } else {
            Reason::Certificate
        };
        concerns.extend(certificate.concern().map(|text| reason.of(&certificate.proxy, text)));
    }
    if let Some(days) = status.certificate_days.filter(|_| status.certificate_due) {
        let text = crate::certificate_concern(crate::API_CERTIFICATE, &status.node, days);
        concerns.push(Reason::of_certificate(days).of(crate::API_CERTIFICATE, text));
    }
}

/// One sentence for each busy service of the node that sent `status`, and for each limit that this
/// node is near.
pub fn load_concerns(status: &Status) -> impl Iterator<Item = String> {
    let own = &status.node;
    let members = status.groups.iter().flat_map(|group| &group.members);
    let busy = members.filter_map(move |member| {
        Some(format!("{} on {own} {}", member.name, member.busy.as_ref()?))
    });
    busy.chain(status.limits.iter().filter_map(|limit| limit.concern(own)))
}

/// Why the witness could not decide the next split, if so.
fn witness(witness: &Witness) -> Option<String> {
    let address = &witness.address;
    if !witness.reachable {
        let since =
            witness.since_ms.map_or("yet".to_owned(), |since| format!("for {}", seconds(since)));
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

fn check_group(
    status: &Status,
    group: &Group,
    concerns: &mut Vec<Problem>,
    notes: &mut Vec<String>,
) {
    let name = &group.name;
    let conflicts = status.address_conflicts.iter();
    let conflicts = conflicts.filter(|conflict| conflict.group == *name);
    concerns.extend(conflicts.map(|conflict| {
        Reason::AddressConflict.of(name, address_conflict(status, group, conflict))
    }));
    concerns.extend(placement_problem(status, group).map(|(reason, text)| reason.of(name, text)));
    if group.state == GroupState::Started {
        for member in group.members.iter().filter(|member| member.state == GroupState::Starting) {
            let text = format!(
                "{} is down on {}: it is being restarted, or waits for an export or import",
                member.name, status.node
            );
            concerns.push(Reason::GroupUnsettled.of(name, text));
        }
    }
    if !group.managed {
        let so = "it is only monitored, and does not fail over";
        concerns.push(
            Reason::Unmanaged
                .of(name, format!("{name} is not managed: {so}, until `kodo manage {name}`")),
        );
    }
    if let Some(node) = &group.stuck_on {
        let text = format!(
            "{name} could not be stopped on {node}: it stays blocked there until `kodo cleanup {name}`"
        );
        concerns.push(Reason::GroupStuck.of(name, text));
    }
    let facts = group.placement.iter();
    let banned = facts.flat_map(|facts| &facts.banned);
    let banned = banned.filter(|node| group.stuck_on.as_ref() != Some(*node));
    concerns.extend(banned.filter_map(|node| {
        Some(Reason::GroupBanned.of(name, barred(status, group, node)?).at(node))
    }));
    for node in group.placement.iter().flat_map(|facts| &facts.cut_off) {
        let reason = if *node == status.node { Reason::CutOff } else { Reason::Reported };
        let text = format!(
            "{node} reaches no server of a balancer or route of {name}, or did not until a moment ago: it leaves the clients to other nodes"
        );
        concerns.push(reason.of(name, text).at(node));
    }
    if group.failures > 0 {
        let times = if group.failures == 1 { "time" } else { "times" };
        notes.push(format!("{name} failed {} {times} on {}", group.failures, status.node));
    }
}

/// The sentence about a machine outside the cluster that answers for an address of a group.
fn address_conflict(status: &Status, group: &Group, conflict: &AddressConflict) -> String {
    let AddressConflict { address, mac, .. } = conflict;
    let (name, node) = (&group.name, &status.node);
    let so = match group.holder.as_ref() == Some(node) {
        true if group.state == GroupState::Started => {
            format!("clients may reach that host instead of {name}")
        }
        true => format!("{name} waits for it on {node}"),
        false => format!("{node} cannot serve {name}"),
    };
    if let Some(server) = &conflict.server {
        return format!(
            "the real server {server} ({mac}) answers ARP for {address}: {so}; set arp_ignore=1 \
             and arp_announce=2 there, and keep the address on lo"
        );
    }
    format!(
        "another host, {mac}, answers for {address}: {so}; power it off or give it another address"
    )
}

/// Why a group may not run on a node; `None` if another sentence says it already.
fn barred(status: &Status, group: &Group, node: &str) -> Option<String> {
    let name = &group.name;
    let bar = group.barred.filter(|_| node == status.node);
    let why = match bar.map(|bar| (bar.by, bar.left_ms)) {
        Some((BarCause::Address, _)) => {
            let mut known = status.address_conflicts.iter();
            if known.any(|conflict| conflict.group == *name) {
                return None;
            }
            "another host had its address until a moment ago".to_owned()
        }
        Some((BarCause::Failure, left)) => format!(
            "it failed there; fix the cause, then `kodo cleanup {name}`, or wait {}",
            seconds(left.unwrap_or(0))
        ),
        Some((BarCause::Watchdog, _)) => {
            "it is guarded, and the watchdog there fires too late, or there is none".to_owned()
        }
        Some((BarCause::Copy, _)) => "the replica there is missing, or may be outdated".to_owned(),
        Some((BarCause::Unknown, _)) | None => format!("the status of {node} says why"),
    };
    Some(format!("{name} may not run on {node} at present: {why}"))
}

/// The reason and the sentence if a group does not run where or as it should.
fn placement_problem(status: &Status, group: &Group) -> Option<(Reason, String)> {
    let (name, own) = (&group.name, &status.node);
    let waits = group.waits_for.as_ref();
    let waits = waits.map_or(String::new(), |first| format!(": {own} waits for {first}"));
    match (&group.holder, group.clones) {
        (_, Some(clones)) if !group.nodes.is_empty() => {
            let few = group.nodes.len() < usize::from(clones);
            let nodes = group.nodes.join(", ");
            few.then(|| {
                (
                    Reason::TooFewClones,
                    format!("{name} runs on {nodes} only, and should on {clones} nodes{waits}"),
                )
            })
        }
        (_, Some(_)) | (None, None) => {
            Some((Reason::GroupDown, format!("{name} runs nowhere{waits}")))
        }
        (Some(holder), None) if holder == own => match group.state {
            GroupState::Started => None,
            GroupState::Blocked if group.stuck_on.is_some() => None,
            state => {
                Some((Reason::GroupUnsettled, format!("{name} is {} on {holder}", state.word())))
            }
        },
        (Some(holder), None) => {
            let mut nodes = status.nodes.iter();
            let dead = nodes.any(|node| node.name == *holder && node.role == ClusterRole::Dead);
            dead.then(|| {
                (Reason::GroupDown, format!("{name} was last seen on {holder}, which is silent"))
            })
        }
    }
}

/// Adds the problems of one node: its membership, health, files and heartbeat paths.
fn check_node(status: &Status, node: &Node, concerns: &mut Vec<Problem>) {
    let (name, own) = (&node.name, &status.node);
    let mut report = |reason: Reason, what: &str| {
        concerns.push(reason.of("", format!("{name} {what}")).at(name));
    };
    match (node.role, node.silent_ms) {
        (ClusterRole::Dead, None) => report(Reason::NodeAbsent, "has sent no heartbeat yet"),
        (ClusterRole::Dead, Some(silent)) => {
            report(Reason::NodeAbsent, &format!("is dead: silent for {}", seconds(silent)));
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
        let so = match node.quarantine_waived {
            true => "runs groups only as long as no other node can,",
            false => "takes nothing",
        };
        report(
            Reason::Quarantine,
            &format!("is in quarantine: it failed too often, and {so} until `kodo online {name}`"),
        );
    }
    // Heartbeats carry only the colour, not the reason.
    let why = match name == own && !status.illness.is_empty() {
        true => &status.illness,
        false => "its own status says why",
    };
    match node.health {
        NodeHealth::Green | NodeHealth::Unknown => {}
        NodeHealth::Yellow => report(Reason::Hardware, &format!("is degraded: {why}")),
        NodeHealth::Red => report(Reason::Hardware, &format!("is unhealthy: {why}")),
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
                "{name} has other `files` for {services} than {own}: `kodo apply` gives both the same"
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
    if let Some(text) = status.table_gap(node) {
        add(Reason::ConnectionTable, "", text);
    }
    for path in node.paths.iter().filter(|_| name != own) {
        let state = match path.state {
            PathState::Up | PathState::Unknown => continue,
            PathState::OneWay => "works one way only",
            PathState::Down => "is down",
        };
        add(Reason::PathDown, &path.name, format!("path {} to {name} {state}", path.name));
    }
}

/// `1500` as `1.5 s`: whole seconds from ten on.
pub(crate) fn seconds(ms: u64) -> String {
    if ms < 10_000 {
        format!("{}.{} s", ms / 1000, ms % 1000 / 100)
    } else {
        format!("{} s", ms / 1000)
    }
}

impl Group {
    /// Whether `node` is the group's active node, or runs one of its clones.
    #[must_use]
    pub fn is_on(&self, node: &str) -> bool {
        self.holder.iter().chain(&self.nodes).any(|name| name == node)
    }
}

impl GroupState {
    /// The word for it in a sentence.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            GroupState::Stopped => "stopped",
            GroupState::Starting => "starting",
            GroupState::Started => "started",
            GroupState::Stopping => "stopping",
            GroupState::Blocked => "blocked",
            GroupState::Unknown => "in a state that this program does not know",
        }
    }
}
