//! Judges from a status whether the cluster is healthy, and if not, what is wrong.
//!
//! Owns the sentences that the web page, the command and scripts all show, so that they never
//! disagree. Reads one node's status alone and changes nothing in the cluster.

use crate::{
    AddressConflict, Balancer, BarCause, ClusterRole, Disk, Gate, Group, GroupState, Health, Node,
    NodeHealth, PathState, Slots, Status, Witness, WitnessWord,
};

/// Fills `health`, `concerns` and `notes` from the other fields.
pub fn judge(status: &mut Status) {
    let mut concerns = Vec::new();
    let mut notes = Vec::new();
    let own = &status.node;
    if status.view.is_none() {
        concerns.push(format!(
            "{own} is not a cluster member: it has just booted, has no quorum, or was excluded by the others"
        ));
    }
    if status.maintenance {
        let what = "nothing is started, stopped, moved or failed over";
        concerns.push(format!("maintenance is on: {what}, until `kodo maintenance off`"));
    }
    for group in &status.groups {
        check_group(status, group, &mut concerns, &mut notes);
    }
    for node in &status.nodes {
        check_node(status, node, &mut concerns);
    }
    if !status.reachable {
        concerns.push(format!("{own} does not reach the public network"));
    }
    concerns.extend(status.bgp.iter().filter_map(|it| Some(format!("{own}: {}", it.problem()?))));
    let is_cut_off = |it: &&Node| {
        it.name != *own
            && matches!(it.role, ClusterRole::Active | ClusterRole::Standby)
            && it.placement.is_some_and(|it| !it.reachable)
    };
    concerns.extend(
        status.nodes.iter().filter(|_| !status.bgp.is_empty()).filter(is_cut_off).map(|it| {
            format!("{} has no BGP session, or does not reach the public network", it.name)
        }),
    );
    if status.watchdog.is_none() {
        concerns.push(format!("{own} has no watchdog: if it hangs, nothing resets it"));
    }
    concerns.extend(status.volumes.iter().filter_map(|volume| volume.concern(own)));
    concerns.extend(status.balancers.iter().flat_map(Balancer::concerns));
    concerns.extend(load_concerns(status));
    concerns.extend(status.nodes.iter().filter_map(|it| status.forwarded_gap(&it.name)));
    concerns
        .extend(status.filter.iter().flat_map(|it| &it.problem).map(|why| format!("{own}: {why}")));
    concerns.extend(status.acme.iter().filter_map(crate::AcmeCertificate::concern));
    if let Some(days) = status.certificate_days.filter(|_| status.certificate_due) {
        concerns.push(crate::certificate_concern(crate::API_CERTIFICATE, own, days));
    }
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
    concerns.extend(status.witness.as_ref().and_then(witness));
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
    status.health = match concerns.is_empty() {
        true => Health::Healthy,
        false => Health::Degraded,
    };
    (status.concerns, status.notes) = (concerns, notes);
}

/// The busy services of the node that answers, and the limits that it is near.
pub fn load_concerns(status: &Status) -> impl Iterator<Item = String> {
    let own = &status.node;
    let members = status.groups.iter().flat_map(|group| &group.members);
    let busy =
        members.filter_map(move |it| Some(format!("{} on {own} {}", it.name, it.busy.as_ref()?)));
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
        _ => None,
    }
}

fn check_group(
    status: &Status,
    group: &Group,
    concerns: &mut Vec<String>,
    notes: &mut Vec<String>,
) {
    let name = &group.name;
    let conflicts = status.address_conflicts.iter();
    let conflicts = conflicts.filter(|conflict| conflict.group == *name);
    concerns.extend(conflicts.map(|conflict| address_conflict(status, group, conflict)));
    concerns.extend(place(status, group));
    if group.state == GroupState::Started {
        let down = group.members.iter().filter(|member| member.state == GroupState::Starting);
        concerns.extend(down.map(|member| {
            format!(
                "{} is down on {}: it is being restarted, or waits for an export or import",
                member.name, status.node
            )
        }));
    }
    if !group.managed {
        concerns.push(format!(
            "{name} is not managed: it is only monitored, and does not fail over, until \
             `kodo manage {name}`"
        ));
    }
    if let Some(node) = &group.stuck_on {
        concerns.push(format!(
            "{name} could not be stopped on {node}: it stays blocked there until \
             `kodo cleanup {name}`"
        ));
    }
    let facts = group.placement.iter();
    let banned = facts.flat_map(|facts| &facts.banned);
    let banned = banned.filter(|node| group.stuck_on.as_ref() != Some(*node));
    concerns.extend(banned.filter_map(|node| barred(status, group, node)));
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

/// Why a group does not run as it should, if so.
fn place(status: &Status, group: &Group) -> Option<String> {
    let (name, own) = (&group.name, &status.node);
    let waits = group.waits_for.as_ref();
    let waits = waits.map_or(String::new(), |first| format!(": {own} waits for {first}"));
    match (&group.holder, group.clones) {
        (_, Some(clones)) if !group.nodes.is_empty() => {
            let few = group.nodes.len() < usize::from(clones);
            let nodes = group.nodes.join(", ");
            few.then(|| format!("{name} runs on {nodes} only, and should on {clones} nodes{waits}"))
        }
        (_, Some(_)) | (None, None) => Some(format!("{name} runs nowhere{waits}")),
        (Some(holder), None) if holder == own => match group.state {
            GroupState::Started => None,
            GroupState::Blocked if group.stuck_on.is_some() => None,
            state => Some(format!("{name} is {} on {holder}", state.word())),
        },
        (Some(holder), None) => {
            let mut nodes = status.nodes.iter();
            let dead = nodes.any(|node| node.name == *holder && node.role == ClusterRole::Dead);
            dead.then(|| format!("{name} was last seen on {holder}, which is silent"))
        }
    }
}

fn check_node(status: &Status, node: &Node, concerns: &mut Vec<String>) {
    let (name, own) = (&node.name, &status.node);
    let mut is = |what: &str| concerns.push(format!("{name} {what}"));
    match (node.role, node.silent_ms) {
        (ClusterRole::Dead, None) => is("has sent no heartbeat yet"),
        (ClusterRole::Dead, Some(silent)) => {
            is(&format!("is dead: silent for {}", seconds(silent)));
        }
        (ClusterRole::Observer, _) => {
            is("is not a member: it has just booted, or not every member receives its heartbeats");
        }
        (ClusterRole::Refused, _) => is("is refused: another machine has the same identity"),
        (ClusterRole::Active | ClusterRole::Standby | ClusterRole::Unknown, _) => {}
    }
    if node.quarantined {
        let so = match node.quarantine_waived {
            true => "runs groups only as long as no other node can,",
            false => "takes nothing",
        };
        is(&format!("is in quarantine: it failed too often, and {so} until `kodo online {name}`"));
    }
    // Heartbeats carry only the colour, not the reason.
    let why = match name == own && !status.illness.is_empty() {
        true => &status.illness,
        false => "its own status says why",
    };
    match node.health {
        NodeHealth::Green | NodeHealth::Unknown => {}
        NodeHealth::Yellow => is(&format!("is degraded: {why}")),
        NodeHealth::Red => is(&format!("is unhealthy: {why}")),
    }
    if node.disk == Disk::Failing {
        concerns.push(format!(
            "{name}'s state partition does not answer: it cannot save operator settings"
        ));
    }
    if node.standby {
        concerns.push(format!(
            "{name} was put on standby and runs no groups until `kodo online {name}`"
        ));
    }
    if !node.other_files.is_empty() {
        let services = node.other_files.join(", ");
        concerns.push(format!(
            "{name} has other `files` for {services} than {own}: `kodo apply` gives both the same"
        ));
    }
    concerns.extend(node.degraded_bonds.iter().map(|bond| bond.concern(name)));
    if !node.same_file {
        concerns.push(format!("{name} runs another cluster file: manual moves are refused"));
    }
    if node.role == ClusterRole::Dead {
        return;
    }
    concerns.extend(status.table_gap(node));
    if name == own {
        return;
    }
    concerns.extend(node.paths.iter().filter_map(|path| match path.state {
        PathState::Up | PathState::Unknown => None,
        PathState::OneWay => Some(format!("path {} to {name} works one way only", path.name)),
        PathState::Down => Some(format!("path {} to {name} is down", path.name)),
    }));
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
    /// Whether this node holds it, or runs one of its clones.
    #[must_use]
    pub fn is_on(&self, node: &str) -> bool {
        self.holder.iter().chain(&self.nodes).any(|it| it == node)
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
