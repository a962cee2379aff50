//! Gives each node its own addresses: those of the old files, or placeholders.

use std::collections::BTreeSet;
use std::net::IpAddr;

use kodo_config::cluster::Cidr;
use kodo_netstack::limits::ADDRESSES;

use super::{Network, NodePort, Port, Subnet};
use crate::model::draft::Draft;

const PLACEHOLDER: &str = "the node's own address";
const OWNER: &str = "which node has this address";
const PREFIX: &str = "the prefix length";

/// Gives every node an address on each port: that of the old files, or a placeholder.
pub(super) fn assign(network: &mut Network, draft: &mut Draft, gateway: Option<IpAddr>) {
    let bmcs = draft.fences.iter().filter_map(|fence| fence.address.clone().ok());
    let routers = draft.routes.iter().map(|route| route.via).chain(gateway);
    let pings = draft.ping.iter().map(|(address, _)| *address);
    let others = draft.vips().map(|vip| vip.address).chain(bmcs).chain(routers).chain(pings);
    let others: BTreeSet<IpAddr> = others.collect();
    let known = network.ports.iter().flat_map(|port| &port.known).map(|(own, _)| own.address);
    network.taken = known.chain(others.iter().copied()).chain(draft.servers()).collect();
    for at in 0..network.ports.len() {
        let mut used = network.nets();
        used.extend(network.taken.iter().copied().map(Subnet::host));
        let port = &mut network.ports[at];
        let taken = &mut network.taken;
        port.ends = vec![NodePort::default(); draft.nodes.len()];
        assign_known_addresses(port, draft, &others);
        let fallback = Subnet::placeholder(&used).filter(|_| !port.crossover || port.udp);
        let has_gateway = gateway.is_some_and(|gateway| port.contains(gateway));
        add_placeholders(port, fallback, taken, at == 0 && !has_gateway);
    }
}

/// Assigns the addresses that the files have, at most one in each network. `others` belong to other
/// machines.
fn assign_known_addresses(port: &mut Port, draft: &mut Draft, others: &BTreeSet<IpAddr>) {
    let owner = |name: &Option<String>| {
        let name = &draft.find_node(name.as_ref()?)?.name;
        draft.nodes.iter().position(|node| node.name == *name)
    };
    let known = port.known.iter().map(|(own, place)| (owner(&own.node), own.address, place));
    let mut known: Vec<_> = known.collect();
    known.sort_by_key(|(node, ..)| node.is_none());
    // Between routers, each node has one address, and all are of one family.
    let family = known.first().filter(|_| port.routed).map(|(_, first, _)| first.is_ipv4());
    let mut seen = BTreeSet::new();
    for (node, address, place) in known {
        if !seen.insert(address) {
            continue;
        }
        let net =
            port.nets.iter().find(|net| net.is_host_address(address) && !others.contains(&address));
        let lacks = |at: &usize| {
            let own = &port.ends[*at].addresses;
            match family {
                Some(v4) => own.is_empty() && address.is_ipv4() == v4,
                None => own.len() < ADDRESSES && !own.iter().any(|own| own.contains(address)),
            }
        };
        let nodes = (0..port.ends.len()).filter(|at| node.is_none_or(|node| node == *at));
        let nodes: Vec<usize> = nodes.filter(lacks).collect();
        let (Some(net), Some(at)) = (net, nodes.first()) else {
            let why = "not used as a node's address: it is not free, or the node has another one";
            draft.note(place, &address.to_string(), why);
            continue;
        };
        let end = &mut port.ends[*at];
        end.addresses.push(Cidr { address, ..net.of });
        end.review_hints.extend(net.guessed.then_some(PREFIX));
        end.review_hints.extend(node.is_none().then_some(OWNER));
    }
}

/// Adds placeholders, until all nodes have an address in the same networks. `fallback` is used if
/// the port has no network with room for them, and for a `gateway`.
fn add_placeholders(
    port: &mut Port,
    fallback: Option<Subnet>,
    taken: &mut BTreeSet<IpAddr>,
    gateway: bool,
) {
    let own = port.ends.iter().flat_map(|end| &end.addresses);
    let own: Vec<IpAddr> = own.map(|own| own.address).collect();
    // Where the files have the nodes' addresses, VIPs in other networks were outside of them.
    let is_used = |net: &Subnet| own.iter().any(|own| net.contains(*own));
    let is_open = |net: &Subnet| !own.iter().any(|own| own.is_ipv4() == net.is_v4());
    let mut nets: Vec<Subnet> = port.nets.iter().copied().filter(is_used).collect();
    nets.extend(port.nets.iter().filter(|net| is_open(net) && !port.routed));
    for net in nets {
        fill_network(port, net, taken, usize::from(gateway));
    }
    if let Some(net) = fallback.filter(|_| port.ends.iter().any(|end| end.addresses.is_empty())) {
        port.nets.push(net);
        fill_network(port, net, taken, 0);
    }
}

/// Gives an address in `net` to every node without one, if `reserve` more addresses stay free.
fn fill_network(port: &mut Port, net: Subnet, taken: &mut BTreeSet<IpAddr>, reserve: usize) {
    let lacks = |end: &&mut NodePort| {
        !end.addresses.iter().any(|own| port.routed || net.contains(own.address))
    };
    let ends: Vec<&mut NodePort> = port.ends.iter_mut().filter(lacks).collect();
    let mut free: Vec<IpAddr> = net.free_addresses(taken).take(ends.len() + 1).collect();
    if free.len() < ends.len() + reserve || ends.iter().any(|end| end.addresses.len() == ADDRESSES)
    {
        // A network is useless unless all nodes are in it.
        for end in port.ends.iter_mut().filter(|_| !port.routed) {
            end.addresses.retain(|own| !net.contains(own.address));
        }
        return;
    }
    // The first address of a network is usually the gateway's.
    if free.len() > ends.len() && Some(free[0]) == net.free_addresses(&BTreeSet::new()).next() {
        free.remove(0);
    }
    for (end, address) in ends.into_iter().zip(free) {
        taken.insert(address);
        end.addresses.push(Cidr { address, ..net.of });
        end.review_hints.insert(PLACEHOLDER);
        end.review_hints.extend(net.guessed.then_some(PREFIX));
    }
}
