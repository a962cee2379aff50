//! The default gateways and static routes of the nodes.

use core::net::IpAddr;
use core::ops::Range;

use kodo_netstack::limits;
use kodo_settings::network::Cidr;
use toml::Spanned;

use super::nic::Nic;
use crate::cluster::{NicRole, Vip};
use crate::diagnostic::DiagnosticSink;
use crate::features::node::{Node, Nodes};
use crate::shared::lists::{UniqueValues, refuse_too_many};

/// Checks the gateways and static routes of every node.
pub(crate) fn validate(sink: &mut DiagnosticSink<'_>, nodes: &Nodes, vips: &[Vip]) {
    for node in &nodes.list {
        // Counts the LAN ports.
        let mut lans = 0..;
        for nic in &node.nics {
            let lan = (*nic.role.get_ref() == NicRole::Lan).then(|| lans.next()).flatten();
            let vips = vips.iter().filter(|vip| Some(vip.lan) == lan);
            check_port_routers(sink, nic, &vips.flat_map(|vip| &vip.addresses).collect::<Vec<_>>());
        }
        check_competing_routes(sink, node);
    }
}

/// Checks that the routers of a port are its neighbours, or those of its VIPs.
fn check_port_routers(sink: &mut DiagnosticSink<'_>, nic: &Nic, vips: &[&Cidr]) {
    refuse_too_many(sink, "routes on one port", &nic.routes, limits::ROUTES);
    let gateways = match nic.role.get_ref() {
        // Its gateways are refused anyway.
        NicRole::Crossover => &[][..],
        NicRole::Lan | NicRole::Management => &nic.gateways,
    };
    if let Some(gateway) = gateways.first().filter(|_| nic.dhcp.is_some()) {
        sink.error(gateway, "this port gets its gateway by DHCP")
            .help("remove this line, or write a static `address`");
    }
    let mut families = UniqueValues::new();
    for gateway in gateways {
        if let Some(first) = families.insert(gateway.get_ref().is_ipv4(), gateway.span()) {
            sink.error(gateway, "a second default gateway of the same address family")
                .see(first, "the first one")
                .because("the kernel would use only one of the two")
                .help("keep one");
        }
    }
    let gateways = gateways.iter().map(|gateway| (gateway.span(), *gateway.get_ref()));
    for (place, address) in
        gateways.chain(nic.routes.iter().map(|route| (route.span(), route.get_ref().via)))
    {
        check_router(sink, nic, vips, place, address);
    }
}

/// Refuses a router that is the port's own address, or is not in a network of the port or its VIPs.
fn check_router(
    sink: &mut DiagnosticSink<'_>,
    nic: &Nic,
    vips: &[&Cidr],
    place: Range<usize>,
    address: IpAddr,
) {
    let own = || nic.addresses.iter().map(Spanned::get_ref);
    let near = |net: &Cidr| net.contains(address) || is_link_local(net, address);
    if own().any(|own| own.address == address) {
        sink.error(place, format!("the gateway {address} is this NIC's own address"))
            .help("write the router's address");
    } else if nic.has_valid_addresses && !own().chain(vips.iter().copied()).any(near) {
        let networks: Vec<_> = own().map(Cidr::to_string).collect();
        sink.error(place, format!("the gateway {address} is not in any network of this NIC"))
            .because(format!(
                "a gateway must be directly reachable; the NIC has {}",
                networks.join(", ")
            ))
            .help("correct the gateway, or the prefix length of the address");
    } else if nic.addresses.is_empty() && *nic.role.get_ref() == NicRole::Crossover {
        sink.error(place, "a route needs an `address` on its port")
            .help("write an address in the router's network");
    }
}

/// Whether a router has a link-local address, which every port with IPv6 reaches.
fn is_link_local(own: &Cidr, router: IpAddr) -> bool {
    own.address.is_ipv6() && matches!(router, IpAddr::V6(ipv6) if ipv6.is_unicast_link_local())
}

/// Reports routes of one node that compete.
fn check_competing_routes(sink: &mut DiagnosticSink<'_>, node: &Node) {
    let mut families = UniqueValues::new();
    let mut networks = UniqueValues::new();
    for nic in &node.nics {
        for ipv4 in [true, false] {
            let gateway = nic.gateways.iter().find(|gateway| gateway.get_ref().is_ipv4() == ipv4);
            if let Some(gateway) = gateway.filter(|_| *nic.role.get_ref() != NicRole::Crossover)
                && let Some(first) = families.insert(ipv4, gateway.span())
            {
                sink.warning(
                    gateway,
                    format!("{} has a second default gateway", node.display_name()),
                )
                .see(first, "this one is used while its port has carrier")
                .because(
                    "replies leave by the first gateway, on whichever port the request \
                         arrived, and a firewall may drop them",
                )
                .help("keep one `gateway`, and list the networks behind the other as `routes`");
            }
        }
        for route in nic.routes.iter().take(limits::ROUTES) {
            let to = route.get_ref().to;
            let mut own = node.nics.iter().flat_map(|nic| &nic.addresses);
            let same =
                own.find(|own| own.get_ref().prefix == to.prefix && to.overlaps(own.get_ref()));
            if let Some(first) = networks.insert(to, route.span()).or(same.map(Spanned::span)) {
                sink.error(route, format!("{} already has a route to {to}", node.display_name()))
                    .see(first, "by this")
                    .help("remove this route");
            }
        }
    }
}
