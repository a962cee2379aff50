//! The differences between the nodes of two files.

use crate::cluster::{Nic, Node, Path, Serial, Transport};
use crate::features::fence;
use crate::shared::changes::{
    ChangeCost, ChangeList, Place, Row, comma_list, describe_secret, duration_text, or_none,
};
use crate::shared::value::Choice as _;

/// Compares heartbeat paths. They follow from the nodes, which are compared elsewhere, but the
/// keepalive of a serial line also depends on the number of groups.
pub(crate) fn compare_paths(list: &mut ChangeList, old: &[Path], new: &[Path]) {
    let rows = |path: &Path| {
        let Path { name: _, kind: _, index: _, ends: _, keepalive, budget: _, public } = path;
        vec![
            ("keepalive", ChangeCost::Nothing, duration_text(*keepalive)),
            ("carries VIPs", ChangeCost::Nothing, public.to_string()),
        ]
    };
    for path in new {
        if let Some(was) = old.iter().find(|known| known.name == path.name) {
            list.rows(Place::named("path", &path.name), [was, path].map(rows));
        }
    }
}

/// Adds the differences between the nodes to `list`. A node's settings are compared only if it has
/// the same name and position in both files.
pub(crate) fn compare(list: &mut ChangeList, old: &[Node], new: &[Node]) {
    let images = ChangeCost::Images;
    let order = |nodes: &[Node]| {
        let names = nodes.iter().map(|node| &node.name);
        vec![("names in order", images, comma_list(names))]
    };
    list.rows("nodes", [old, new].map(order));
    let both = old.iter().zip(new);
    for (was, becomes) in both.filter(|(was, becomes)| was.name == becomes.name) {
        let place = Place::named("node", &was.name);
        list.rows(place.clone(), [was, becomes].map(node_rows));
        for at in 0..was.nics.len().max(becomes.nics.len()) {
            let [was, becomes] = [was, becomes].map(|node| node.nics.get(at).map(describe_port));
            list.push(place.key(format!("nic {}", at + 1)), was, becomes, images);
        }
        for at in 0..was.serial.len().max(becomes.serial.len()) {
            let [was, becomes] =
                [was, becomes].map(|node| node.serial.get(at).map(describe_serial_link));
            list.push(place.key(format!("serial {}", at + 1)), was, becomes, images);
        }
        for at in 0..was.fences.len().max(becomes.fences.len()) {
            let place = place.key(format!("fence {}", at + 1));
            let both = [was, becomes].map(|node| node.fences.get(at));
            let [was, becomes] = both.map(|fence| fence.map(fence::summary));
            list.push(place.clone(), was, becomes, ChangeCost::Nothing);
            if let [Some(was), Some(becomes)] = both {
                let password = |other| {
                    vec![("password", ChangeCost::Nothing, describe_secret("password", other))]
                };
                list.rows(place, [false, was.password != becomes.password].map(password));
            }
        }
    }
}

/// The node's own settings, without its ports, serial links and BMCs.
fn node_rows(node: &Node) -> Vec<Row> {
    let Node {
        name: _,
        votes,
        voter,
        capacity,
        nics: _,
        serial: _,
        fences: _,
        state_partition,
        heartbeat_partition,
        serial_number,
    } = node;
    let capacity = match *capacity {
        u16::MAX => "no limit".to_owned(),
        some => some.to_string(),
    };
    let images = ChangeCost::Images;
    vec![
        ("votes", images, votes.to_string()),
        ("voter", images, voter.to_string()),
        ("capacity", ChangeCost::Nothing, capacity),
        ("state_partition", images, or_none(state_partition)),
        ("heartbeat_partition", images, or_none(heartbeat_partition)),
        ("serial_number", images, or_none(serial_number)),
    ]
}

/// Describes a port's settings in one line, for a list of changes.
pub(crate) fn describe_port(nic: &Nic) -> String {
    let Nic {
        role,
        id: _,
        addresses,
        gateways,
        bond,
        vlan,
        mtu,
        routes,
        heartbeat,
        forward,
        dhcp,
        tuning,
        link,
    } = nic;
    let addresses = if *dhcp { "by DHCP".to_owned() } else { comma_list(addresses) };
    let nics = comma_list(nic.nics());
    let parts = [
        Some(format!(
            "{} {nics}, addresses {addresses}, gateways {}",
            role.word(),
            comma_list(gateways)
        )),
        bond.as_ref().map(|bond| format!("{} bond", bond.mode.word())),
        vlan.map(|vlan| format!("VLAN {vlan}")),
        mtu.map(|mtu| format!("MTU {mtu}")),
        (!routes.is_empty()).then(|| format!("routes {}", comma_list(routes))),
        (*heartbeat != Transport::Ethernet).then(|| format!("heartbeat {}", heartbeat.word())),
        tuning.rings[0].map(|entries| format!("rx_ring {entries}")),
        tuning.rings[1].map(|entries| format!("tx_ring {entries}")),
        tuning.hashes_ports.then(|| "bond_hash layer3+4".to_owned()),
        forward.then(|| "forwards".to_owned()),
    ];
    comma_list(parts.into_iter().chain(super::network::link::describe(link)).flatten())
}

fn describe_serial_link(serial: &Serial) -> String {
    let Serial { device, baud } = serial;
    format!("{device} at {baud} baud")
}
