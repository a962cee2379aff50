//! The tables and traps of Heartbeat's LINUX-HA-MIB, for sites whose monitoring reads them.
//!
//! As with Heartbeat, each node sends the traps for what it observes, and their variables have no
//! row index.

use async_snmp::{Value, VarBind};
use kodo_api::{ClusterRole, Event, EventKind, Group, GroupState, Overview, PathState};

use super::Notification;
use super::objects::{Objects, counter, integer, string};

const ROOT: &[u32] = &[1, 3, 6, 1, 4, 1, 4682];
/// The numbers of the tables.
const NODES: u32 = 2;
const PATHS: u32 = 3;
const MEMBERS: u32 = 6;
const RESOURCES: u32 = 8;

/// Values of the status columns.
const NODE_UP: i32 = 2;
const NODE_ACTIVE: i32 = 3;
const NODE_DEAD: i32 = 4;
const PATH_UP: i32 = 1;
const PATH_DOWN: i32 = 2;
const JOINED: i32 = 2;
const LEFT: i32 = 3;
const STOPPED: i32 = 1;
const STARTED: i32 = 2;
const SLAVE: i32 = 3;
const MASTER: i32 = 4;

/// The OID of a table's entry.
fn entry_oid(table: u32) -> Vec<u32> {
    [ROOT, &[table, 1]].concat()
}

/// Adds the objects of LINUX-HA-MIB. The MIB defines the numbers of the columns.
pub(super) fn add_tables(objects: &mut Objects, overview: &Overview) {
    const NORMAL: i32 = 1;
    let status = &overview.status;
    let live = status.nodes.iter().filter(|node| node.role != ClusterRole::Dead).count();
    let counts = [(1, counter(status.nodes.len() as u64)), (2, counter(live as u64))];
    objects.add_scalars(&[ROOT, &[1]].concat(), counts);
    for (index, node) in (1..).zip(&status.nodes) {
        let state = match node.role {
            ClusterRole::Active | ClusterRole::Standby => NODE_ACTIVE,
            ClusterRole::Dead => NODE_DEAD,
            _ => NODE_UP,
        };
        let name = || (2, string(&node.name));
        objects.add_row(
            &entry_oid(NODES),
            &[index],
            [name(), (3, integer(NORMAL)), (4, integer(state))],
        );
        for (number, path) in (1..).zip(&node.paths) {
            let state = if path.state == PathState::Up { PATH_UP } else { PATH_DOWN };
            let cells = [(2, string(&path.name)), (3, integer(state))];
            objects.add_row(&entry_oid(PATHS), &[index, number], cells);
        }
        let is_member = status.view.as_ref().is_some_and(|view| view.members.contains(&node.name));
        let (member, change) = if is_member { (2, JOINED) } else { (1, LEFT) };
        objects.add_row(
            &entry_oid(MEMBERS),
            &[index],
            [name(), (5, integer(member)), (6, integer(change))],
        );
    }
    let mut index = 0;
    for group in &status.groups {
        let places = match &group.nodes[..] {
            [] => vec![group.holder.clone().unwrap_or_default()],
            nodes => nodes.to_vec(),
        };
        for node in &places {
            add_resource_rows(objects, &mut index, overview, group, node);
        }
    }
}

/// Adds the rows of a group on one node, and of its members.
fn add_resource_rows(
    objects: &mut Objects,
    index: &mut u32,
    overview: &Overview,
    group: &Group,
    node: &String,
) {
    const PRIMITIVE: i32 = 1;
    const GROUP: i32 = 2;
    const CLONE: i32 = 3;
    const MASTER_SLAVE: i32 = 4;
    let mut groups = overview.status.groups.iter();
    let (kind, running) = match groups.find(|other| other.promotes.as_ref() == Some(&group.name)) {
        Some(promoter) if promoter.nodes.contains(node) => (MASTER_SLAVE, MASTER),
        Some(_) => (MASTER_SLAVE, SLAVE),
        None if group.clones.is_some() => (CLONE, STARTED),
        None => (GROUP, STARTED),
    };
    let report = overview.reports.get(node);
    let failures = report.and_then(|report| report.failures.get(&group.name)).copied().unwrap_or(0);
    let mut row = |name: &str, kind: i32, runs: bool, parent: &str| {
        *index += 1;
        objects.add_row(
            &entry_oid(RESOURCES),
            &[*index],
            [
                (2, string(name)),
                (3, integer(kind)),
                (4, string(node)),
                (5, integer(if runs { running } else { STOPPED })),
                (6, integer(group.managed)),
                (7, integer(failures)),
                (8, string(parent)),
            ],
        );
    };
    let runs = group.nodes.contains(node);
    row(&group.name, kind, runs, "");
    for member in &group.members {
        let state = report.and_then(|report| report.members.get(&member.name));
        row(&member.name, PRIMITIVE, runs || state == Some(&GroupState::Started), &group.name);
    }
}

/// Builds a trap. Each of the `variables` is a table, a column and a value.
fn trap<const N: usize>(number: u32, variables: [(u32, u32, Value); N]) -> Notification {
    let bind =
        |(table, column, value)| VarBind::new([ROOT, &[table, 1, column]].concat().into(), value);
    Notification {
        oid: [ROOT, &[900, number]].concat().into(),
        variables: variables.map(bind).into(),
    }
}

pub(crate) fn agent_online(node: &str) -> Notification {
    trap(7, [(NODES, 2, string(node))])
}

/// The traps for an event of this node.
pub(crate) fn traps(event: &Event) -> Vec<Notification> {
    let peer = || (NODES, 2, string(&event.peer));
    let node = |state: i32, change: i32| {
        vec![
            trap(1, [peer(), (NODES, 4, integer(state))]),
            trap(5, [peer(), (MEMBERS, 6, integer(change))]),
        ]
    };
    let path = |state: i32| {
        vec![trap(3, [peer(), (PATHS, 2, string(&event.subject)), (PATHS, 3, integer(state))])]
    };
    let resource = |state: i32| {
        let name = string(&event.subject);
        let node = string(&event.node);
        vec![trap(11, [(RESOURCES, 2, name), (RESOURCES, 4, node), (RESOURCES, 5, integer(state))])]
    };
    match event.kind {
        EventKind::NodeUp => node(NODE_ACTIVE, JOINED),
        EventKind::NodeDead => node(NODE_DEAD, LEFT),
        EventKind::NodeLeft if !event.peer.is_empty() => node(NODE_DEAD, LEFT),
        EventKind::PathUp => path(PATH_UP),
        EventKind::PathDown => path(PATH_DOWN),
        EventKind::GroupStarted | EventKind::MemberStarted | EventKind::ServiceRecovered => {
            resource(STARTED)
        }
        EventKind::GroupStopped | EventKind::ServiceFailed => resource(STOPPED),
        EventKind::NodeLeft => vec![trap(9, [(NODES, 2, string(&event.node))])],
        _ => Vec::new(),
    }
}
