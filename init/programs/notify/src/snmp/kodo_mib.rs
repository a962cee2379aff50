//! The objects and notifications of `docs/KODO-MIB.txt`.

use async_snmp::VarBind;
use kodo_api::{ClusterRole, CopyState, Health, Overview, PathState, ServerState, Status};

use super::Notification;
use super::objects::{Objects, counter, gauge, integer, string, truth};
use crate::alert::Alert;

/// Provisional: a place in Net-SNMP's tree for trials, until kodo has an enterprise number.
pub(super) const ROOT: &[u32] = &[1, 3, 6, 1, 4, 1, 8072, 9999, 9999, 5580];

/// The OID with these arcs below [`ROOT`].
fn kodo_oid(arcs: &[u32]) -> Vec<u32> {
    [ROOT, arcs].concat()
}

pub(super) fn notification(alert: &Alert) -> Notification {
    let event = &alert.event;
    let values = [
        string(&alert.id()),
        string(&alert.cluster),
        string(&event.node),
        integer(alert.severity as i32),
        string(&event.subject),
        string(&event.peer),
        string(&event.text),
    ];
    let bind = |(number, value)| VarBind::new(kodo_oid(&[2, number, 0]).into(), value);
    let variables = (1..).zip(values).map(bind).collect();
    Notification { oid: kodo_oid(&[0, alert.notification]).into(), variables }
}

/// Adds the objects of KODO-MIB. The MIB defines the numbers of the columns and values.
pub(super) fn add_tables(objects: &mut Objects, overview: &Overview) {
    let status = &overview.status;

    objects.add_scalars(
        &kodo_oid(&[1, 1]),
        [
            (1, string(&status.cluster)),
            (2, truth(status.health == Health::Healthy)),
            (3, string(status.concerns.first().map_or("", String::as_str))),
            (4, truth(status.view.is_some())),
            (5, truth(status.maintenance)),
            (6, gauge(status.groups_down())),
            (7, counter(status.alerts.into())),
            (
                8,
                gauge(
                    overview
                        .failovers
                        .first()
                        .and_then(|failover| failover.duration_ms)
                        .unwrap_or(0),
                ),
            ),
        ],
    );
    add_node_table(objects, status);
    for (index, group) in (1..).zip(&status.groups) {
        objects.add_row(
            &kodo_oid(&[1, 3, 1]),
            &[index],
            [
                (2, string(&group.name)),
                (3, string(&group.nodes.join(" "))),
                (4, gauge(group.nodes.len())),
                (5, gauge(group.clones.unwrap_or(1))),
            ],
        );
    }
    for (index, volume) in (1..).zip(&status.volumes) {
        let replica = match volume.copy {
            CopyState::InSync => 1,
            CopyState::Alone => 2,
            CopyState::Unsure => 3,
            CopyState::Unusable | CopyState::Unknown => 4,
        };
        objects.add_row(
            &kodo_oid(&[1, 4, 1]),
            &[index],
            [
                (2, string(&volume.name)),
                (3, integer(replica)),
                (4, truth(volume.mounted)),
                (5, truth(volume.diverged)),
            ],
        );
    }
    add_server_table(objects, status);
}

fn add_node_table(objects: &mut Objects, status: &Status) {
    for (index, node) in (1..).zip(&status.nodes) {
        let role = match node.role {
            ClusterRole::Active => 1,
            ClusterRole::Standby => 2,
            ClusterRole::Observer | ClusterRole::Unknown => 3,
            ClusterRole::Refused => 4,
            ClusterRole::Dead => 5,
        };
        let up = node.paths.iter().filter(|path| path.state == PathState::Up).count();
        objects.add_row(
            &kodo_oid(&[1, 2, 1]),
            &[index],
            [
                (2, string(&node.name)),
                (3, integer(role)),
                (4, truth(node.standby)),
                (5, gauge(node.paths.len())),
                (6, gauge(up)),
            ],
        );
    }
}

fn add_server_table(objects: &mut Objects, status: &Status) {
    for (index, balancer) in (1..).zip(&status.balancers) {
        for (number, server) in (1..).zip(&balancer.servers) {
            let state = match server.state {
                ServerState::Up => 1,
                ServerState::Down => 2,
                ServerState::Drained => 3,
                ServerState::Spare => 4,
                ServerState::Unknown => 5,
            };
            objects.add_row(
                &kodo_oid(&[1, 5, 1]),
                &[index, number],
                [
                    (3, string(&balancer.name)),
                    (4, string(&server.address)),
                    (5, integer(state)),
                    (6, gauge(server.connections)),
                ],
            );
        }
    }
}
