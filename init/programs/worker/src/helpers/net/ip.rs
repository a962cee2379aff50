//! Requests about addresses, routes and neighbours.
//!
//! netlink-bindings encodes the messages. It is generated from the kernel's own descriptions and
//! takes 7 kB of the shipped binary, where netlink-packet-route takes more than half a megabyte.
//! But a single person maintains it, so it is pinned, and used for addresses and routes only.

use std::net::IpAddr;

use kodo_processes::net::PrefixedAddress;
use kodo_settings::network::Cidr;
use kodo_sys::netlink::{CREATE, REPLACE, Request, RouteSocket};
use kodo_sys::{Result, neighbour};
use netlink_bindings::traits::{NetlinkRequest, Protocol};
use netlink_bindings::{rt_addr, rt_route};

use super::ENODEV;

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const RT_TABLE_MAIN: u8 = 254;
const RTPROT_STATIC: u8 = 4;
const RTN_UNICAST: u8 = 1;
const RTNH_F_ONLINK: u32 = 4;
/// Lifetime of an address without an end (`INFINITY_LIFE_TIME`).
const FOR_EVER: u32 = u32::MAX;
const EADDRNOTAVAIL: i32 = 99;
const ENOENT: i32 = 2;

/// The errors for an address that does not exist. A link that does not exist has none either.
pub(super) const ABSENT: [i32; 2] = [EADDRNOTAVAIL, ENODEV];

/// The prefix length of a single address.
pub(crate) fn host_prefix(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

fn family(address: IpAddr) -> u8 {
    if address.is_ipv4() { AF_INET } else { AF_INET6 }
}

fn encoded(request: &impl NetlinkRequest) -> Request {
    let Protocol::Raw { request_type: kind, .. } = request.protocol() else {
        unreachable!("rtnetlink is not a generic family");
    };
    Request { kind, flags: request.flags(), payload: request.payload().to_vec() }
}

fn header(index: u32, (address, prefix): PrefixedAddress) -> rt_addr::Ifaddrmsg {
    rt_addr::Ifaddrmsg {
        ifa_family: family(address),
        ifa_prefixlen: prefix,
        ifa_index: index,
        ..Default::default()
    }
}

/// Whose address is bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AddressKind {
    Vip,
    Own,
}

/// Binds an address without duplicate address detection, which kodo does itself. A VIP is
/// deprecated (RFC 4862, 5.5.4), so that the node's own connections do not use it. It gets a route
/// only if it brings a network of its own. Succeeds if the address exists already.
pub(super) fn add_address(index: u32, prefixed: PrefixedAddress, kind: AddressKind) -> Request {
    let (address, prefix) = prefixed;
    let mut flags = rt_addr::IfaFlags::Nodad as u32;
    if kind == AddressKind::Vip && prefix == host_prefix(address) {
        flags |= rt_addr::IfaFlags::Noprefixroute as u32;
    }
    let mut lifetime = rt_addr::IfaCacheinfo::new();
    lifetime.ifa_valid = FOR_EVER;
    lifetime.ifa_prefered = if kind == AddressKind::Vip { 0 } else { FOR_EVER };
    let header = header(index, prefixed);
    let mut request = rt_addr::Request::new().set_flags(CREATE | REPLACE).op_newaddr_do(&header);
    request
        .encode()
        .push_local(address)
        .push_address(address)
        .push_cacheinfo(lifetime)
        .push_flags(flags);
    encoded(&request)
}

pub(super) fn remove_address(index: u32, prefixed: PrefixedAddress) -> Request {
    let header = header(index, prefixed);
    let mut request = rt_addr::Request::new().op_deladdr_do(&header);
    request.encode().push_local(prefixed.0).push_address(prefixed.0);
    encoded(&request)
}

/// Removes the neighbours of a link, and with them the packets that wait for one to be resolved.
pub(super) fn forget_neighbours(route: &mut RouteSocket, index: u32) -> Result<()> {
    let mut found = Vec::new();
    route.dump(neighbour::GET, &neighbour::ALL, |message| {
        let request = |payload| Request { kind: neighbour::DEL, flags: 0, payload };
        found.extend(neighbour::forget(message, index).map(request));
    })?;
    // Some may have expired meanwhile.
    route.request_all(&found, &[ENOENT])
}

/// The header of a route to addresses of this family, with a prefix of this length.
fn static_route(address: IpAddr, prefix: u8) -> rt_route::Rtmsg {
    rt_route::Rtmsg {
        rtm_family: family(address),
        rtm_dst_len: prefix,
        rtm_table: RT_TABLE_MAIN,
        rtm_protocol: RTPROT_STATIC,
        rtm_type: RTN_UNICAST,
        ..Default::default()
    }
}

/// Adds a route to one address through a gateway, or with `None` removes it.
pub(super) fn set_host_route(
    route: &mut RouteSocket,
    address: IpAddr,
    through: Option<IpAddr>,
) -> Result<()> {
    let header = static_route(address, host_prefix(address));
    let Some(gateway) = through else {
        let mut request = rt_route::Request::new().op_delroute_do(&header);
        request.encode().push_dst(address);
        return route.request_all(&[encoded(&request)], &[]);
    };
    let mut request = rt_route::Request::new().set_flags(CREATE | REPLACE).op_newroute_do(&header);
    request.encode().push_dst(address).push_gateway(gateway);
    route.request_all(&[encoded(&request)], &[])
}

/// Adds a route to a network, or a default route, on a link with these addresses. A router outside
/// their networks is in that of a VIP, which is not always bound.
pub(super) fn add_route(
    route: &mut RouteSocket,
    (index, own): (u32, &[PrefixedAddress]),
    to: Option<PrefixedAddress>,
    via: IpAddr,
    metric: u32,
) -> Result<()> {
    let mut header = static_route(via, to.map_or(0, |(_, prefix)| prefix));
    let is_near = own.iter().any(|&(address, prefix)| Cidr { address, prefix }.contains(via));
    if !is_near && !matches!(via, IpAddr::V6(via) if via.is_unicast_link_local()) {
        header.rtm_flags = RTNH_F_ONLINK;
    }
    let mut request = rt_route::Request::new().set_flags(CREATE | REPLACE).op_newroute_do(&header);
    request.encode().push_gateway(via).push_oif(index).push_priority(metric);
    if let Some((network, _)) = to {
        request.encode().push_dst(network);
    }
    route.request_all(&[encoded(&request)], &[])
}
