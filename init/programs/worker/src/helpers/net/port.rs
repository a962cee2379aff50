//! The topmost link of a port: its kernel settings, packet sockets, addresses and routes.

use std::path::Path;

use kodo_node::{ETHERTYPE, GROUP_MAC, WITNESS_PORT};
use kodo_processes::net::{DhcpLease, PortSetup, PrefixedAddress, Socket};
use kodo_sys::filter::FrameClass;
use kodo_sys::netlink::RouteSocket;
use kodo_sys::packet::PacketSocket;
use kodo_sys::{Result, link};

use super::{ip, wire};
use crate::helpers::net::ip::AddressKind;

/// Kernel settings of every port. It answers ARP only for its own addresses, and uses only those as
/// senders. It ignores router advertisements and makes no addresses by itself. A host accepts IPv4
/// redirects if either `all` or the link allows it, and IPv6 redirects if the link does.
const SETTINGS: [(&str, &str, &str); 10] = [
    ("ipv4", "arp_ignore", "1"),
    ("ipv4", "arp_announce", "2"),
    ("ipv4", "rp_filter", "0"),
    ("ipv4", "accept_redirects", "0"),
    ("ipv6", "accept_redirects", "0"),
    ("ipv4", "promote_secondaries", "1"),
    ("ipv6", "accept_dad", "0"),
    ("ipv6", "accept_ra", "0"),
    ("ipv6", "autoconf", "0"),
    ("ipv6", "dad_transmits", "0"),
];

/// The metric of a default route by DHCP: after those of all ports in the file.
const DHCP_METRIC: u32 = 100;

/// Writes a setting of a link, or of `all`. A kernel without IPv6 has none of its settings.
pub(super) fn set_link_sysctl(family: &str, link: &str, name: &str, value: &str) -> Result<()> {
    let path = Path::new("/proc/sys/net").join(family).join("conf").join(link).join(name);
    if path.exists() { std::fs::write(path, value) } else { Ok(()) }
}

/// Lists the sysctls of a port whose link has this name, as (family, link, name, value).
fn link_sysctls<'a>(setup: &PortSetup, link: &'a str) -> Vec<(&'a str, &'a str, &'a str, &'a str)> {
    let mut all = SETTINGS.map(|(family, name, value)| (family, link, name, value)).to_vec();
    all.push(("ipv4", "all", "accept_redirects", "0"));
    if setup.addresses.is_empty() {
        // The port carries no IPv6, so the kernel must not make addresses.
        all.push(("ipv6", link, "disable_ipv6", "1"));
    }
    if !setup.gateways.is_empty() {
        // Without carrier, the gateway of another port is used.
        all.extend(
            ["ipv4", "ipv6"].map(|family| (family, link, "ignore_routes_with_linkdown", "1")),
        );
    }
    if setup.balanced && setup.forward {
        // With direct routing or a tunnel, servers answer from the VIP, an address of this node.
        all.push(("ipv4", link, "accept_local", "1"));
    } else if setup.balanced {
        // The kernel turns LRO off for good on a link that forwards, even for a moment. IPVS drops
        // the oversized packets that LRO makes. The link is still down.
        all.extend(["1", "0"].map(|value| ("ipv4", link, "forwarding", value)));
    }
    if setup.forward {
        all.push(("ipv4", link, "forwarding", "1"));
        // A redirect names this node's own address, which does not fail over.
        all.extend([link, "all"].map(|device| ("ipv4", device, "send_redirects", "0")));
        if setup.addresses.iter().any(|(address, _)| address.is_ipv6()) {
            all.push(("ipv6", "all", "forwarding", "1"));
        }
    }
    all
}

/// Sets up a port, and returns its sockets. Fails if it is unusable. Other errors are returned as
/// text.
pub(super) fn set_up(
    route: &mut RouteSocket,
    index: u32,
    setup: &PortSetup,
) -> Result<(Vec<PacketSocket>, Option<String>)> {
    let name = wire::link(route, &link::of(index))?.name;
    let mut errors = Vec::new();
    let mut note = |what: &str, result: Result<()>| {
        errors.extend(result.err().map(|error| format!("{what}: {error}")));
    };
    for (family, link, name, value) in link_sysctls(setup, &name) {
        note(name, set_link_sysctl(family, link, name, value));
    }
    // Opened before the link comes up, so that no heartbeat is missed.
    let sockets = setup.sockets.iter().map(|kind| PacketSocket::open(index, traffic(setup, *kind)));
    let sockets = sockets.collect::<Result<_>>()?;
    route.request(link::SET, 0, &link::alias(index, &setup.name))?;
    route.request(link::SET, 0, &link::group(index, u32::from(setup.port.0) + 1))?;
    route.request(link::SET, 0, &link::up(index))?;
    for own @ (address, prefix) in &setup.addresses {
        let result = route.request_all(&[ip::add_address(index, *own, AddressKind::Own)], &[]);
        note(&format!("address {address}/{prefix}"), result);
    }
    for gateway in &setup.gateways {
        let metric = 1 + u32::from(setup.port.0);
        let result = ip::add_route(route, (index, &setup.addresses), None, *gateway, metric);
        note(&format!("default route through {gateway}"), result);
    }
    if !setup.addresses.is_empty() {
        note("static routes", add_static_routes(route, index, setup, &setup.addresses));
    }
    Ok((sockets, (!errors.is_empty()).then(|| errors.join("; "))))
}

fn traffic(setup: &PortSetup, socket: Socket) -> FrameClass {
    match socket {
        Socket::Heartbeats => {
            FrameClass::Heartbeats { ethertype: ETHERTYPE, group: GROUP_MAC.0, udp: setup.udp }
        }
        Socket::Replies => FrameClass::Replies(WITNESS_PORT),
        Socket::Arp => FrameClass::Arp,
        Socket::Ndp => FrameClass::Ndp,
        Socket::Dhcp => FrameClass::Dhcp,
    }
}

/// Adds all routes that the kernel takes, and returns the first error.
fn add_static_routes(
    route: &mut RouteSocket,
    index: u32,
    setup: &PortSetup,
    own: &[PrefixedAddress],
) -> Result<()> {
    let add =
        |(to, via): &(PrefixedAddress, _)| ip::add_route(route, (index, own), Some(*to), *via, 0);
    setup.routes.iter().map(add).fold(Ok(()), Result::and)
}

/// Replaces a port's lease. The kernel removes the routes together with the old address.
pub(super) fn replace_lease(
    route: &mut RouteSocket,
    index: u32,
    setup: &PortSetup,
    old: Option<DhcpLease>,
    new: Option<DhcpLease>,
) -> Result<()> {
    if let Some(old) = old {
        route.request_all(&[ip::remove_address(index, old.address)], &ip::ABSENT)?;
    }
    let Some(DhcpLease { address, router }) = new else { return Ok(()) };
    route.request_all(&[ip::add_address(index, address, AddressKind::Own)], &[])?;
    if let Some(router) = router {
        ip::add_route(route, (index, &[address]), None, router, DHCP_METRIC)?;
    }
    add_static_routes(route, index, setup, &[address])
}
