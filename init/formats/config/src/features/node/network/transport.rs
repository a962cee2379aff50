//! Whether heartbeats can arrive on the network paths.

use super::nic::Nic;
use crate::cluster::{Path, PathEnd, PathKind, Transport};
use crate::diagnostic::DiagnosticSink;
use crate::features::node::Node;
use crate::shared::value::Choice as _;

fn port_at(nodes: &[Node], end: PathEnd) -> &Nic {
    &nodes[end.node].nics[end.port]
}

/// The transport of the ports of one network. They must agree on it.
pub(super) fn common_transport(
    sink: &mut DiagnosticSink<'_>,
    nodes: &[Node],
    ends: &[PathEnd],
) -> Transport {
    let [first, others @ ..] = ends else { return Transport::None };
    let title = nodes[first.node].display_name();
    let first = port_at(nodes, *first);
    let others = || others.iter().map(|end| port_at(nodes, *end));
    let place = |nic: &Nic| nic.heartbeat.as_ref().map_or(nic.span.clone(), toml::Spanned::span);
    let word = first.transport().word();
    if let Some(differing) = others().find(|nic| nic.transport() != first.transport()) {
        sink.error(place(differing), "the nodes disagree on the heartbeats of this network")
            .see(place(first), format!("\"{word}\" on {title}"))
            .help("write the same `heartbeat` on this port of every node");
    } else if first.transport() == Transport::Udp {
        check_udp_routes(sink, nodes, ends);
    }
    if let Some(differing) = others().find(|nic| nic.mtu != first.mtu) {
        sink.warning(&differing.span, "the nodes have different MTUs on this network")
            .see(&first.span, format!("the port of {title}"))
            .because("large packets may be lost after a failover")
            .help("write the same `mtu` on this port of every node");
    }
    let retagged = others().filter(|nic| shares_network(nic, first)).find_map(|nic| {
        nic.vlan.as_ref().zip(first.vlan.as_ref()).filter(|(own, other)| own != other)
    });
    if let Some((own, other)) = retagged {
        sink.warning(own, "the nodes have different VLAN ids for one network")
            .see(other, format!("on {title}"))
            .help("write the same `vlan`, unless the switches translate it");
    }
    first.transport()
}

/// Refuses UDP heartbeats without a route.
fn check_udp_routes(sink: &mut DiagnosticSink<'_>, nodes: &[Node], ends: &[PathEnd]) {
    let ports: Vec<_> =
        ends.iter().filter_map(|end| Some((*end, port_at(nodes, *end).without_spans()?))).collect();
    for (here, own) in &ports {
        let mut others = ports.iter().filter(|(there, _)| there != here);
        if let Some((there, _)) = others.find(|(_, other)| own.udp_peer(other).is_none()) {
            let [from, to] = [here, there].map(|end| nodes[end.node].display_name());
            sink.error(&port_at(nodes, *here).span, format!("{from} has no route to {to} on this port"))
                .see(&port_at(nodes, *there).span, "UDP heartbeats go to an address of this port")
                .help("give both ports an `address`, and a `gateway` or `routes` if their networks differ");
            return;
        }
    }
}

/// Whether two ports have addresses in one network.
pub(crate) fn shares_network(one: &Nic, other: &Nic) -> bool {
    other
        .addresses
        .iter()
        .any(|address| one.address_in_network_of(address.get_ref().address).is_some())
}

/// Warns of two nodes whose only paths are Ethernet heartbeats between different IP networks.
pub(super) fn warn_of_unroutable_heartbeats(
    sink: &mut DiagnosticSink<'_>,
    nodes: &[Node],
    paths: &[Path],
) {
    let ports = |path: &Path, pair: [usize; 2]| {
        let [one, other] = pair.map(|node| path.ends.iter().find(|end| end.node == node));
        Some([*one?, *other?])
    };
    let mut pairs = (0..nodes.len()).flat_map(|other| (0..other).map(move |one| [one, other]));
    let apart = pairs.find_map(|pair| {
        let mut first = None;
        for (path, ends) in paths.iter().filter_map(|path| Some((path, ports(path, pair)?))) {
            if path.kind != PathKind::Lan {
                return None;
            }
            let [one, other] = ends.map(|end| port_at(nodes, end));
            if one.transport() == Transport::Udp || shares_network(one, other) {
                return None;
            }
            first.get_or_insert([one, other]);
        }
        Some((pair.map(|node| nodes[node].display_name()), first?))
    });
    if let Some(([a, b], [one, other])) = apart {
        sink.warning(&other.span, format!("heartbeats between {a} and {b} may never arrive"))
            .see(&one.span, "this port is in another IP network")
            .because("Ethernet heartbeats do not cross a router, so each node would consider the other dead")
            .help("write `heartbeat = \"udp\"` on this port of every node");
    }
}
