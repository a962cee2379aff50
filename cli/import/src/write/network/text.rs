//! Writes the `[[node.nic]]` tables of a node.

use std::fmt::Write as _;

use super::{Network, NodePort, Port};
use crate::model::names::{quoted, quoted_list};
use crate::model::network::Interface;

/// Prefix of a placeholder for an unknown MAC address.
const NO_MAC: &str = "02:00:00:00";

impl Network {
    /// Whether the operator described this node.
    pub(crate) fn describes(&self, name: &str) -> bool {
        self.machines.iter().any(|machine| machine.name == name)
    }

    /// Whether any heartbeats use UDP.
    pub(crate) fn has_udp(&self) -> bool {
        self.ports.iter().any(|port| port.udp)
    }
}

/// Writes the `[[node.nic]]` tables of the node with this index and name.
pub(crate) fn write_ports(out: &mut String, network: &Network, node: usize, name: &str) {
    for (at, port) in network.ports.iter().enumerate() {
        let old_name =
            port.interface.as_ref().map(|interface| format!("   # was {}", interface.name));
        let role = if port.crossover {
            "\"crossover\"   # a cable or switch between the nodes only"
        } else {
            "\"lan\""
        };
        let _ = writeln!(out, "\n[[node.nic]]{}\nrole = {role}", old_name.unwrap_or_default());
        write_mac_or_bond(out, network, network.first_port_on_device(at), (node, name));
        if let Some(vlan) = port.interface.as_ref().and_then(|interface| interface.vlan) {
            let _ = writeln!(out, "vlan = {vlan}");
        }
        if let Some(end) = port.ends.get(node) {
            write_addresses(out, port, end);
        }
        // By default, the first port on a NIC or bond carries heartbeats, and later LANs do not.
        let path = network.heartbeat_port(at);
        if path == at && port.udp {
            out.push_str("heartbeat = \"udp\"\n");
        } else if path > at {
            out.push_str("heartbeat = \"none\"\n");
        } else if path == at && network.first_port_on_device(at) != at {
            out.push_str("heartbeat = \"ethernet\"\n");
        }
        if let Some(place) = &port.forward {
            let mark = "REPLACE: forwards what [filter] allows, or all without one; guessed from";
            let _ = writeln!(out, "forward = true   # {mark} {place}");
        }
    }
}

/// Writes the `mac` or `bond` of the port `wire`, and of all VLANs beside it.
fn write_mac_or_bond(
    out: &mut String,
    network: &Network,
    wire: usize,
    (node, name): (usize, &str),
) {
    let is_bond = |at: usize| network.ports[at].interface.as_ref().is_some_and(Interface::is_bond);
    let earlier = (0..wire).filter(|at| network.first_port_on_device(*at) == *at);
    let earlier: usize = earlier.map(|at| 1 + usize::from(is_bond(at))).sum();
    let placeholder = |nic: usize| format!("{NO_MAC}:{:02x}:{:02x}", node + 1, earlier + nic);
    let crossover = network.ports.iter().position(|port| port.crossover);
    let described = [Some(network.described), crossover]
        .map(|at| at.map(|at| network.first_port_on_device(at)));
    let machine = network.machines.iter().find(|machine| machine.name == name);
    let mut macs = machine.into_iter().flat_map(|machine| machine.macs.iter().zip(described));
    let given = macs.find(|(_, at)| *at == Some(wire)).map(|(mac, _)| mac.clone());
    let mark = if given.is_some() { "" } else { "   # REPLACE: the NIC's MAC address" };
    let first = given.unwrap_or_else(|| placeholder(1));
    let _ = if is_bond(wire) {
        writeln!(
            out,
            "bond = [{}]   # REPLACE: the MAC addresses of the bond's NICs\n\
             bond_mode = \"active-backup\"   # REPLACE: \"802.3ad\" if the switch uses LACP",
            quoted_list([first, placeholder(2)])
        )
    } else {
        writeln!(out, "mac = {}{mark}", quoted(first))
    };
}

/// Writes a port's `address`, `gateway` and `routes`, and marks the guessed ones `REPLACE`.
fn write_addresses(out: &mut String, port: &Port, end: &NodePort) {
    let mut write_list = |key: &str, values: Vec<String>, review_hints: &[&str]| {
        let mark = if review_hints.is_empty() { "" } else { "   # REPLACE: " };
        if !values.is_empty() {
            let _ = writeln!(
                out,
                "{key} = [{}]{mark}{}",
                quoted_list(values),
                review_hints.join(", and ")
            );
        }
    };
    let review_hints: Vec<&str> = end.review_hints.iter().copied().collect();
    write_list("address", end.addresses.iter().map(ToString::to_string).collect(), &review_hints);
    let review_hint = end.gateway_guessed.then_some("the network's gateway");
    write_list(
        "gateway",
        end.gateways.iter().map(ToString::to_string).collect(),
        review_hint.as_slice(),
    );
    let old = port.routes.iter().filter_map(|route| Some((route.to?, route.via)));
    let routes = end.routes.iter().copied().chain(old).map(|(to, via)| format!("{to} via {via}"));
    let review_hint = (!end.routes.is_empty()).then_some("the router to the other nodes");
    write_list("routes", routes.collect(), review_hint.as_slice());
}
