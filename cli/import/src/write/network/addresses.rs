//! Gives each node its own addresses: those of the old files, or placeholders.

use std::collections::BTreeSet;
use std::net::IpAddr;

use kodo_config::cluster::Cidr;
use kodo_netstack::limits::ADDRESSES;

use super::{End, Net, Network, Port};
use crate::model::draft::Draft;

const PLACEHOLDER: &str = "the node's own address";
const OWNER: &str = "which node has this address";
const PREFIX: &str = "the prefix length";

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
        used.extend(network.taken.iter().copied().map(Net::host));
        let port = &mut network.ports[at];
        let taken = &mut network.taken;
        port.ends = vec![End::default(); draft.nodes.len()];
        from_files(port, draft, &others);
        let fallback = Net::placeholder(&used).filter(|_| !port.crossover || port.udp);
        let has_gateway = gateway.is_some_and(|gateway| port.holds(gateway));
        complete(port, fallback, taken, at == 0 && !has_gateway);
    }
}

/// Assigns the addresses that the files have, at most one in each network. `others` belong to other
/// machines.
fn from_files(port: &mut Port, draft: &mut Draft, others: &BTreeSet<IpAddr>) {
    let owner = |name: &Option<String>| {
        let name = &draft.find(name.as_ref()?)?.name;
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
        let net = port.nets.iter().find(|net| net.takes(address) && !others.contains(&address));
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
        end.doubts.extend(net.guessed.then_some(PREFIX));
        end.doubts.extend(node.is_none().then_some(OWNER));
    }
}

/// Adds placeholders, until all nodes have an address in the same networks. `fallback` is used if
/// the port has no network with room for them, and for a `gateway`.
fn complete(port: &mut Port, fallback: Option<Net>, taken: &mut BTreeSet<IpAddr>, gateway: bool) {
    let own = port.ends.iter().flat_map(|end| &end.addresses);
    let own: Vec<IpAddr> = own.map(|own| own.address).collect();
    // Where the files have the nodes' addresses, VIPs in other networks were outside of them.
    let is_used = |net: &Net| own.iter().any(|own| net.holds(*own));
    let is_open = |net: &Net| !own.iter().any(|own| own.is_ipv4() == net.is_v4());
    let mut nets: Vec<Net> = port.nets.iter().copied().filter(is_used).collect();
    nets.extend(port.nets.iter().filter(|net| is_open(net) && !port.routed));
    for net in nets {
        fill(port, net, taken, usize::from(gateway));
    }
    if let Some(net) = fallback.filter(|_| port.ends.iter().any(|end| end.addresses.is_empty())) {
        port.nets.push(net);
        fill(port, net, taken, 0);
    }
}

/// Gives an address in `net` to every node without one, if `spare` more addresses stay free.
fn fill(port: &mut Port, net: Net, taken: &mut BTreeSet<IpAddr>, spare: usize) {
    let lacks =
        |end: &&mut End| !end.addresses.iter().any(|own| port.routed || net.holds(own.address));
    let ends: Vec<&mut End> = port.ends.iter_mut().filter(lacks).collect();
    let mut free: Vec<IpAddr> = net.free(taken).take(ends.len() + 1).collect();
    if free.len() < ends.len() + spare || ends.iter().any(|end| end.addresses.len() == ADDRESSES) {
        // A network is useless unless all nodes are in it.
        for end in port.ends.iter_mut().filter(|_| !port.routed) {
            end.addresses.retain(|own| !net.holds(own.address));
        }
        return;
    }
    // The first address of a network is usually the gateway's.
    if free.len() > ends.len() && Some(free[0]) == net.free(&BTreeSet::new()).next() {
        free.remove(0);
    }
    for (end, address) in ends.into_iter().zip(free) {
        taken.insert(address);
        end.addresses.push(Cidr { address, ..net.of });
        end.doubts.insert(PLACEHOLDER);
        end.doubts.extend(net.guessed.then_some(PREFIX));
    }
}
