//! Finds the port for each network between the nodes: a LAN with VIPs, or a further port.

use std::net::IpAddr;

use super::subnet::is_unicast;
use super::{Network, Port, Subnet, note_interface};
use crate::model::draft::Draft;
use crate::model::network::{NetworkUse, NodeAddress, NodeNetwork};
use crate::model::note::SourceLocation;

/// Adds the operator's addresses, the heartbeat media and DRBD's addresses, in this order.
pub(super) fn add(network: &mut Network, draft: &mut Draft) {
    let has_vips = draft.vips().next().is_some();
    let mut media = std::mem::take(&mut draft.media);
    for medium in &mut media {
        medium.addresses.retain(|own| is_unicast(own.address));
    }
    let addresses = network.machines.iter();
    let addresses =
        addresses.map(|node| NodeAddress { node: Some(node.name.clone()), address: node.address });
    let addresses = addresses.collect();
    let place = SourceLocation::new("--machine", 1);
    let given = NodeNetwork { traffic: NetworkUse::Other, interface: None, addresses, place };
    network.described = find_port(network, &given).unwrap_or(0);
    attach(network, draft, network.described, &given);
    // Certain matches first, so that a guess does not take their port.
    media.sort_by_cached_key(|medium| {
        (medium.traffic == NetworkUse::Other, find_port(network, medium).is_none())
    });
    for medium in &media {
        if let Some(interface) = &medium.interface
            && let Some(why) = interface.why_unsupported()
        {
            draft.note(&medium.place, &format!("heartbeats on {}", interface.name), why);
            continue;
        }
        let found = find_port(network, medium).or_else(|| guess_port(network, medium, has_vips));
        let further =
            Port { crossover: true, interface: medium.interface.clone(), ..Port::default() };
        let is_known = found.is_some_and(|at| network.ports[at].interface.is_some());
        match found.map_or_else(|| network.push(further), Ok) {
            Ok(at) => {
                if let Some(interface) = &medium.interface
                    && network.ports[at].interface.is_none()
                    && !network.ports.iter().any(|port| port.is_on_interface(interface))
                {
                    if has_vips && interface.vlan.is_some() {
                        let why = "the VIPs name no interface: they are put on this VLAN";
                        draft.note_guessed(&medium.place, &interface.name, why);
                    }
                    network.ports[at].interface = Some(interface.clone());
                }
                if let Some(interface) = medium.interface.as_ref().filter(|_| !is_known) {
                    note_interface(draft, interface, &medium.place);
                }
                attach(network, draft, at, medium);
            }
            Err(why) => draft.note(&medium.place, "this network between the nodes", &why),
        }
    }
    let has_second = network.machines.iter().any(|node| node.macs.len() > 1);
    if has_second && !network.ports.iter().any(|port| port.crossover) {
        let added = network.push(Port { crossover: true, ..Port::default() });
        if let Err(why) = added {
            draft.note(&given.place, "the second MAC address", &why);
        }
    }
}

/// The port that has a medium's addresses or its interface.
fn find_port(network: &Network, medium: &NodeNetwork) -> Option<usize> {
    let has_address = |port: &Port| medium.addresses.iter().any(|own| port.contains(own.address));
    let has_name = |port: &Port| {
        medium.interface.as_ref().is_some_and(|interface| port.is_on_interface(interface))
    };
    let ports = || network.ports.iter();
    ports().position(has_address).or_else(|| ports().position(has_name))
}

/// Finds a port whose known properties do not contradict the medium.
fn guess_port(network: &Network, medium: &NodeNetwork, has_vips: bool) -> Option<usize> {
    network.ports.iter().position(|port| {
        let fits = port.interface.is_none() || medium.interface.is_none();
        let is_free = medium.addresses.is_empty() || port.nets.is_empty() && !has_vips;
        match medium.traffic {
            NetworkUse::Other => port.crossover && port.nets.is_empty(),
            _ => fits && is_free && !port.heartbeats,
        }
    })
}

/// Adds a medium's networks, addresses and heartbeats to the port at `at`.
fn attach(network: &mut Network, draft: &Draft, at: usize, medium: &NodeNetwork) {
    let mut used = network.nets();
    let known = used.len();
    used.extend(draft.vips().filter(|vip| vip.lan != at).map(|vip| Subnet::host(vip.address)));
    let mut routed = false;
    for v4 in [true, false] {
        let addresses = medium.addresses.iter().map(|own| own.address);
        let addresses: Vec<IpAddr> = addresses.filter(|address| address.is_ipv4() == v4).collect();
        let mut nets: Vec<Subnet> = Vec::new();
        for address in &addresses {
            if nets.iter().any(|net| net.contains(*address)) {
                continue;
            }
            let net = used[..known].iter().find(|net| net.contains(*address)).copied();
            let net = net.or_else(|| Subnet::guess_around(&addresses, &used));
            let net = net.or_else(|| Subnet::guess_around(&[*address], &used));
            nets.extend(net);
            used.extend(net);
        }
        routed |= nets.len() > 1;
        nets.retain(|net| network.ports.iter().all(|port| net.overlaps_none_of(&port.nets)));
        network.ports[at].nets.append(&mut nets);
    }
    let port = &mut network.ports[at];
    port.known.extend(medium.addresses.iter().map(|own| (own.clone(), medium.place.clone())));
    port.heartbeats |= medium.traffic != NetworkUse::Other;
    port.udp |= routed || medium.traffic == NetworkUse::Udp;
    port.routed |= routed;
    // A crossover has no router.
    port.crossover &= !routed;
}
