//! Translates the node's own status into JSON.

use std::time::Duration;

use kodo_engine::{NodeId, NodeSet, surface};
use kodo_node::{io, status};

use super::{
    AddressConflict, Bar, BarCause, ClusterRole, Counters, Disk, DrillKind, Fitness, Gate, Group,
    GroupFacts, GroupState, HaltKind, Health, Level, LogLine, Member, Node, NodeFacts, NodeHealth,
    PastAlert, Path, PathState, Preference, Status, View, Volume, Watchdog, Witness, WitnessWord,
};

pub(crate) fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl From<&status::Status> for Status {
    fn from(node: &status::Status) -> Status {
        let nodes = |(id, one)| self::node(node, one, id);
        let groups = |(at, group)| self::group(node, at, group);
        let mut status = Status {
            schema: 1,
            cluster: node.cluster.to_string(),
            node: node.node.to_string(),
            release: String::new(),
            uptime_ms: ms(node.uptime),
            file: super::hash(node.file),
            role: node.role.into(),
            health: Health::Healthy,
            concerns: Vec::new(),
            problems: Vec::new(),
            notes: Vec::new(),
            staged: node.next.staged.map(super::hash),
            waits_for: names(node, node.next.waits_for),
            view: node.view.as_ref().map(|view| self::view(node, view)),
            active: None,
            image: None,
            devices: Vec::new(),
            illness: node.health_cause.to_string(),
            reachable: node.reachable,
            address_conflicts: node.strangers.iter().map(address_conflict).collect(),
            witness: node.witness.as_ref().map(Witness::from),
            watchdog: node.watchdog.as_ref().map(|(name, granted)| Watchdog {
                name: name.to_string(),
                timeout_ms: ms(*granted),
            }),
            gate: if node.gate { Gate::Kernel } else { Gate::None },
            holdup: node.holdup.map(Into::into),
            lease_margin_ms: node.lease_margin.map(ms),
            maintenance: node.maintenance,
            nodes: (0..).map(NodeId).zip(&node.nodes).map(nodes).collect(),
            groups: node.groups.iter().enumerate().map(groups).collect(),
            volumes: node.volumes.iter().map(|volume| Volume::new(volume, node.uptime)).collect(),
            counters: Counters {
                forged: node.counters.forged,
                malformed: node.counters.malformed,
                replayed: node.counters.replayed,
                stale: node.counters.stale,
                twin: node.counters.twin,
                noise: node.counters.noise,
                unsent: node.counters.unsent,
            },
            last_event: node.last_event.to_string(),
            alerts: node.alerts,
            balancers: Vec::new(),
            limits: Vec::new(),
            loaded: std::collections::BTreeMap::new(),
            clock: None,
            certificate_days: None,
            certificate_due: false,
            acme: Vec::new(),
            jobs: Vec::new(),
            filter: None,
            bgp: Vec::new(),
            bgp_trial: None,
            forwarded: None,
            last_alert: node
                .last_alert
                .as_ref()
                .map(|(ago, text)| PastAlert { ago_ms: ms(*ago), text: text.to_string() }),
        };
        crate::judge(&mut status, &[]);
        status
    }
}

fn view(node: &status::Status, view: &status::View) -> View {
    let members = view.members.iter();
    View {
        epoch: view.epoch,
        members: members.map(ToString::to_string).collect(),
        written_off: names(node, view.written_off),
    }
}

fn address_conflict(foreign_host: &status::ForeignHost) -> AddressConflict {
    AddressConflict {
        address: foreign_host.address.to_string(),
        mac: foreign_host.mac.to_string(),
        group: foreign_host.group.to_string(),
        server: None,
    }
}

fn bar(bar: status::PlacementBan) -> Bar {
    let (by, left_ms) = match bar {
        status::PlacementBan::Failed(left) => (BarCause::Failure, Some(ms(left))),
        status::PlacementBan::Address => (BarCause::Address, None),
        status::PlacementBan::Watchdog => (BarCause::Watchdog, None),
        status::PlacementBan::Copy => (BarCause::Copy, None),
        status::PlacementBan::Witness => (BarCause::Witness, None),
    };
    Bar { by, left_ms }
}

impl From<&status::WitnessStatus> for Witness {
    fn from(witness: &status::WitnessStatus) -> Witness {
        Witness {
            address: witness.address.to_string(),
            reachable: witness.reachable,
            since_ms: witness.since.map(ms),
            life: witness.life.map(|life| format!("{life:016x}")),
            slow_round_trip_ms: witness.slow.map(ms),
            word: match witness.word {
                status::WitnessWord::None => WitnessWord::None,
                status::WitnessWord::Idle => WitnessWord::Idle,
                status::WitnessWord::Granted => WitnessWord::Granted,
                status::WitnessWord::Taken => WitnessWord::Taken,
                status::WitnessWord::HoldingOff => WitnessWord::HoldingOff,
                status::WitnessWord::WaitTooLong => WitnessWord::WaitTooLong,
            },
            holder: witness.holder.as_ref().map(ToString::to_string),
        }
    }
}

fn node(status: &status::Status, node: &status::NodeStatus, id: NodeId) -> Node {
    let facts = &status.sees;
    let path =
        |path: &status::PathStatus| Path { name: path.name.to_string(), state: path.state.into() };
    Node {
        name: node.name.to_string(),
        role: node.role.into(),
        standby: node.standby,
        quarantined: node.quarantined,
        quarantine_waived: node.quarantined
            && facts.members.contains(id)
            && !facts.quarantined.contains(id),
        health: node.health.into(),
        disk: node.disk.into(),
        carries: node.carries,
        boot: node.boot.map(|boot| format!("{boot:016x}")),
        silent_ms: node.silent.map(ms),
        release: None,
        same_file: node.same_file,
        other_files: Vec::new(),
        versions: Default::default(),
        degraded_bonds: Vec::new(),
        clock_ahead_ms: None,
        table: None,
        placement: Some(NodeFacts {
            leaving: facts.leaving.contains(id),
            foreign: facts.foreign.contains(id),
            reachable: facts.reachable.contains(id),
            lost: facts.lost.contains(id),
            found: facts.found.contains(id),
            unsteady: facts.unsteady.contains(id),
        }),
        paths: node.paths.iter().map(path).collect(),
    }
}

impl From<status::DiskStatus> for Disk {
    fn from(disk: status::DiskStatus) -> Disk {
        match disk {
            status::DiskStatus::None => Disk::None,
            status::DiskStatus::Failing => Disk::Failing,
            status::DiskStatus::Writing => Disk::Writing,
            status::DiskStatus::Kept => Disk::Kept,
        }
    }
}

/// Names of the nodes, in the file's order.
fn names(status: &status::Status, nodes: NodeSet) -> Vec<String> {
    let known = nodes.iter().filter_map(|at| status.nodes.get(at.index()));
    known.map(|node| node.name.to_string()).collect()
}

/// Nodes whose instance a group could promote, with their promotion scores.
fn promotion(node: &status::Status, group: &status::GroupStatus) -> Vec<Fitness> {
    let facts = &group.sees;
    let fit = facts.known.minus(facts.unfit);
    let fit = fit.iter().filter(|_| group.promotes.is_some());
    let fitness = |at: NodeId| {
        Some(Fitness {
            node: node.nodes.get(at.index())?.name.to_string(),
            score: *facts.scores.get(at.index())?,
        })
    };
    fit.filter_map(fitness).collect()
}

fn group(node: &status::Status, at: usize, group: &status::GroupStatus) -> Group {
    let member = |member: &status::MemberStatus| Member {
        name: member.name.to_string(),
        state: member.state.into(),
        busy: member.busy.map(|finding| kodo_node::FindingText(finding).to_string()),
    };
    let facts = &group.sees;
    let prefer = |(at, pending): (NodeId, bool)| {
        let node = node.nodes.get(at.index())?;
        Some(Preference { node: node.name.to_string(), pending, once: group.once })
    };
    Group {
        name: group.name.to_string(),
        managed: group.managed,
        clones: group.clones,
        holder: group.holder.as_ref().map(ToString::to_string),
        nodes: names(node, group.runs_on),
        promotes: group.promotes.as_ref().map(ToString::to_string),
        promotion: promotion(node, group),
        waits_for: group.waits_for.as_ref().map(ToString::to_string),
        stuck_on: group.stuck_on.as_ref().map(ToString::to_string),
        epoch: group.epoch,
        state: group.state.into(),
        failures: group.failures,
        barred: group.bar.map(bar),
        placement: Some(GroupFacts {
            planned: names(node, facts.planned),
            holders: names(node, facts.holders),
            banned: names(node, facts.banned),
            cut_off: names(node, facts.cut_off),
            waiting: names(node, facts.waiting),
            prefer: facts.prefer.and_then(prefer),
            damped: facts.damped,
            first: facts.first,
        }),
        members: node.members_of(at).map(member).collect(),
    }
}

impl From<status::NodeRole> for ClusterRole {
    fn from(role: status::NodeRole) -> ClusterRole {
        match role {
            status::NodeRole::Observer => ClusterRole::Observer,
            status::NodeRole::Standby => ClusterRole::Standby,
            status::NodeRole::Active => ClusterRole::Active,
            status::NodeRole::Refused => ClusterRole::Refused,
            status::NodeRole::Dead => ClusterRole::Dead,
        }
    }
}

impl From<surface::Health> for NodeHealth {
    fn from(health: surface::Health) -> NodeHealth {
        match health {
            surface::Health::Green => NodeHealth::Green,
            surface::Health::Yellow => NodeHealth::Yellow,
            surface::Health::Red => NodeHealth::Red,
        }
    }
}

impl From<surface::PathState> for PathState {
    fn from(state: surface::PathState) -> PathState {
        match state {
            surface::PathState::Up => PathState::Up,
            surface::PathState::OneWay => PathState::OneWay,
            surface::PathState::Down => PathState::Down,
        }
    }
}

impl From<status::GroupState> for GroupState {
    fn from(state: status::GroupState) -> GroupState {
        match state {
            status::GroupState::Stopped => GroupState::Stopped,
            status::GroupState::Starting => GroupState::Starting,
            status::GroupState::Started => GroupState::Started,
            status::GroupState::Stopping => GroupState::Stopping,
            status::GroupState::Blocked => GroupState::Blocked,
        }
    }
}

impl From<&io::LogLine> for LogLine {
    fn from(line: &io::LogLine) -> LogLine {
        LogLine {
            seq: line.seq,
            at_us: u64::try_from(line.at.as_micros()).unwrap_or(u64::MAX),
            level: match line.level {
                surface::Level::Info => Level::Info,
                surface::Level::Warn => Level::Warn,
                surface::Level::Alert => Level::Alert,
            },
            text: line.text.to_string(),
        }
    }
}

impl From<DrillKind> for io::Drill {
    fn from(kind: DrillKind) -> io::Drill {
        match kind {
            DrillKind::ServiceKill => io::Drill::ServiceKill,
            DrillKind::KernelPanic => io::Drill::KernelPanic,
            DrillKind::Pid1Stuck => io::Drill::Pid1Stuck,
            DrillKind::Pid1Dies => io::Drill::Pid1Dies,
        }
    }
}

impl From<HaltKind> for io::HaltAction {
    fn from(kind: HaltKind) -> io::HaltAction {
        match kind {
            HaltKind::PowerOff => io::HaltAction::PowerOff,
            HaltKind::Reboot => io::HaltAction::Reboot,
        }
    }
}
