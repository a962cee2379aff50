//! Gateways, routes and forwarding.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::{Network, Port, Subnet};
use crate::model::balancer::ForwardingMethod;
use crate::model::draft::Draft;
use crate::model::group::Member;
use crate::model::network::Route;
use crate::model::note::SourceLocation;
use crate::write::refused::{refusal, validate_nodes};

/// Sets the default gateways: the operator's, those of the old files, or a guess.
pub(super) fn add_gateways(network: &mut Network, draft: &mut Draft, given: Option<IpAddr>) {
    let place = SourceLocation::new("--gateway", 1);
    let given =
        given.map(|via| Route { to: None, via, floating: false, label: via.to_string(), place });
    let defaults = draft.routes.extract_if(.., |route| route.to.is_none());
    let defaults: Vec<Route> = given.into_iter().chain(defaults).collect();
    let mut chosen: Vec<(usize, IpAddr)> = Vec::new();
    for route in defaults {
        let same_family = chosen.iter().find(|(_, via)| via.is_ipv4() == route.via.is_ipv4());
        let why = match (same_family, gateway_port(network, draft, route.via)) {
            (Some((_, via)), _) if *via == route.via => continue,
            (Some((_, via)), _) => format!("a node has one default gateway: {via}"),
            (None, None) => {
                "this router is not a host in a network of all nodes or of a VIP".to_owned()
            }
            (None, Some(at)) => {
                chosen.push((at, route.via));
                note_permanent(draft, &route);
                continue;
            }
        };
        draft.note_lost(&route.place, &route.label, &why);
    }
    let guessed = chosen.is_empty();
    if guessed {
        let in_own_network = |(address, _): &(IpAddr, SourceLocation)| {
            let at = gateway_port(network, draft, *address)?;
            network.ports[at].own_network(*address).map(|_| (at, *address))
        };
        chosen.extend(draft.ping.iter().find_map(in_own_network));
    }
    let home = chosen.first().map_or(0, |(at, _)| *at);
    for (at, via) in chosen.iter().copied() {
        for end in &mut network.ports[at].ends {
            end.gateways.push(via);
            end.gateway_guessed = guessed;
        }
    }
    for (at, port) in network.ports.iter_mut().enumerate() {
        add_placeholders(port, &mut network.taken, chosen.is_empty() && at == home);
    }
    let Some(end) = network.ports[home].ends.first() else { return };
    network.home = end.addresses.first().map(|own| Subnet::new(own.address, own.prefix));
    // A gateway in a VIP's network is reachable only from the active node.
    let is_near = |via: &IpAddr| end.addresses.iter().any(|own| own.contains(*via));
    let free = network.home.and_then(|net| net.free_addresses(&network.taken).next());
    network.ping =
        end.gateways.iter().copied().find(is_near).or(free).or(end.gateways.first().copied());
    network.taken.extend(network.ping);
}

/// The LAN on which this address can be the gateway.
fn gateway_port(network: &Network, draft: &Draft, via: IpAddr) -> Option<usize> {
    let at = network.ports.iter().position(|port| !port.crossover && port.contains(via))?;
    let port = &network.ports[at];
    let nets = draft.vips().filter_map(|vip| Some(Subnet::new(vip.address, vip.prefix?)));
    let is_reached = nets.chain(port.own_network(via)).any(|net| net.is_host_address(via));
    (is_reached && draft.vips().all(|vip| vip.address != via)).then_some(at)
}

/// Adds a placeholder for each node's router: as its `gateway`, or else in routes to those nodes
/// that are in other networks.
fn add_placeholders(port: &mut Port, taken: &mut BTreeSet<IpAddr>, gateway: bool) {
    let own = port.ends.iter().filter_map(|end| end.addresses.first());
    let nets: Vec<Subnet> = own.map(|own| Subnet::new(own.address, own.prefix)).collect();
    // A router between the nodes must exist, even if its network seems full.
    let any =
        |net: &Subnet| net.free_addresses(&[net.of.address].into()).next().filter(|_| port.routed);
    let routers: Vec<_> =
        nets.iter().map(|net| net.free_addresses(taken).next().or(any(net))).collect();
    for ((end, own), router) in port.ends.iter_mut().zip(&nets).zip(routers) {
        let Some(router) = router.filter(|_| gateway || port.routed) else { continue };
        taken.insert(router);
        if gateway {
            end.gateways = vec![router];
            end.gateway_guessed = true;
            continue;
        }
        for other in nets.iter().filter(|other| !other.of.overlaps(&own.of)) {
            if !end.routes.contains(&(other.base(), router)) {
                end.routes.push((other.base(), router));
            }
        }
    }
}

/// Adds each route to the port that reaches its router, if the checker accepts it there.
pub(crate) fn add_routes(network: &mut Network, draft: &mut Draft) {
    for mut route in std::mem::take(&mut draft.routes) {
        route.to = route.to.map(|to| Subnet::new(to.address, to.prefix).base());
        let mut known = network.ports.iter().flat_map(|port| &port.routes);
        let same = known.find(|known| known.to == route.to);
        let reaches = |port: &Port| port.own_network(route.via).is_some();
        let why = match (same, network.ports.iter().position(reaches)) {
            _ if draft.vips().any(|vip| vip.address == route.via) => {
                "its router is a VIP".to_owned()
            }
            (Some(same), _) if same.via == route.via => continue,
            (Some(same), _) => format!("{} has another router for this network", same.place),
            (None, None) => "its router is not in a network of the nodes' own addresses".to_owned(),
            (None, Some(at)) => {
                network.ports[at].routes.push(route.clone());
                let Err(why) = validate_nodes(draft, network) else {
                    note_permanent(draft, &route);
                    continue;
                };
                network.ports[at].routes.pop();
                refusal(&why)
            }
        };
        draft.note_lost(&route.place, &route.label, &why);
    }
}

/// Reports that a route no longer moves with the VIPs, if it did.
fn note_permanent(draft: &mut Draft, route: &Route) {
    if route.floating {
        let why = "this route no longer moves with its group: all nodes have it at all times";
        draft.note(&route.place, &route.label, why);
    }
}

/// Turns forwarding on between the LANs of a group, if the files show that the old nodes forwarded.
/// A guess could open an inside network. NAT needs it on the port to its servers.
pub(crate) fn enable_forwarding(network: &mut Network, draft: &mut Draft) {
    let nat = draft.balancers.iter().filter(|balancer| balancer.forward() == ForwardingMethod::Nat);
    for balancer in nat {
        for server in balancer.addresses() {
            let reaches = |port: &Port| {
                let mut routes = port.routes.iter().filter_map(|route| route.to);
                port.contains(server) || routes.any(|to| to.contains(server))
            };
            if let Some(port) = network.ports.iter_mut().find(|port| reaches(port)) {
                port.forward.get_or_insert_with(|| balancer.place.clone());
            }
        }
    }
    for group in draft.groups.clone() {
        let vips = group.members.iter().filter_map(Member::vip);
        let lans: BTreeSet<usize> = vips.map(|vip| vip.lan).collect();
        if lans.len() < 2 {
            continue;
        }
        let what = format!("forwarding between the LANs of {}", group.name);
        if let Some(place) = &draft.forwards {
            lans.iter().for_each(|lan| network.ports[*lan].forward = Some(place.clone()));
            let why = "it is turned on, without a packet filter or NAT: pass the output of `iptables-save` too";
            if draft.chains.is_empty() {
                draft.note_guessed(&group.place, &what, why);
            }
        } else if lans.iter().any(|lan| network.ports[*lan].forward.is_some()) {
            let why = "it is on only for packets from the servers' LAN, as a balancer's NAT \
                       requires";
            draft.note_guessed(&group.place, &what, why);
        } else {
            let why = "it is off, because the files do not show it: if the old nodes were \
                       routers, set `forward = true` on these ports";
            draft.note_guessed(&group.place, &what, why);
        }
    }
}
