//! The net helper: all operations that take the kernel's RTNL lock.
//!
//! Owns rtnetlink (links, addresses, routes), the kernel's settings of each NIC, and the gate. It
//! also opens packet sockets and passes them to PID 1. Requests are carried out and answered in
//! order. A driver that holds the lock while it resets its NIC delays this helper, never the
//! heartbeat.
//!
//! netlink-bindings encodes the messages. It is generated from the kernel's own descriptions and
//! takes 7 kB of the shipped binary, where netlink-packet-route takes more than half a megabyte.
//! But a single person maintains it, so it is pinned, and used for addresses and routes only.

mod gate;
pub(crate) mod messages;

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use kodo_node::io::ActError;
use kodo_node::{ETHERTYPE, GROUP_MAC, WITNESS_PORT};
use kodo_sys::netlink::Route;
use kodo_sys::packet::PacketSocket;
use kodo_sys::{AsFd, Result};
use kodo_sys::{link, neighbour};
use netlink_bindings::traits::NetlinkRequest;
use netlink_bindings::{rt_addr, rt_route};

use self::gate::Gates;
use super::{Link, PRIORITY};
use crate::helpers::net::messages::{FromNet, PortSetup, ToNet};

/// Limit for an answer of the kernel, which comes at once or after RTNL is free. PID 1 gives up
/// earlier.
const PATIENCE: Duration = Duration::from_secs(30);

/// The index of the loopback in every network namespace.
const LOOPBACK: u32 = 1;
const NLM_F_CREATE: u16 = 0x400;
const NLM_F_REPLACE: u16 = 0x100;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const RT_TABLE_MAIN: u8 = 254;
const RTPROT_STATIC: u8 = 4;
const RTN_UNICAST: u8 = 1;
/// Lifetime of an address without an end (`INFINITY_LIFE_TIME`).
const FOR_EVER: u32 = u32::MAX;
const EADDRNOTAVAIL: i32 = 99;
const ENODEV: i32 = 19;
const ENOENT: i32 = 2;

/// Kernel settings of every NIC. It answers ARP only for its own addresses, and uses only those as
/// senders. It ignores router advertisements and makes no addresses by itself. A host accepts IPv4
/// redirects if either `all` or the NIC allows it, and IPv6 redirects if the NIC does.
const SETTINGS: [(&str, &str); 11] = [
    ("ipv4/conf/NIC/arp_ignore", "1"),
    ("ipv4/conf/NIC/arp_announce", "2"),
    ("ipv4/conf/NIC/rp_filter", "0"),
    ("ipv4/conf/all/accept_redirects", "0"),
    ("ipv4/conf/NIC/accept_redirects", "0"),
    ("ipv6/conf/NIC/accept_redirects", "0"),
    ("ipv4/conf/NIC/promote_secondaries", "1"),
    ("ipv6/conf/NIC/accept_dad", "0"),
    ("ipv6/conf/NIC/accept_ra", "0"),
    ("ipv6/conf/NIC/autoconf", "0"),
    ("ipv6/conf/NIC/dad_transmits", "0"),
];

pub(crate) fn run() -> Result<()> {
    let mut pid1 = Link::inherit("kodo-net")?;
    // A VIP must be removed in time even when a service uses every CPU. The priority is above that
    // of the svc helper, because the other node waits for the address.
    kodo_sys::schedule::real_time(PRIORITY + 1)?;
    let mut route = Route::open(PATIENCE)?;
    link_up(&mut route, LOOPBACK)?;
    let mut gates = Gates::default();
    while let Some((request, _)) = pid1.receive::<ToNet>()? {
        serve(&mut route, &mut gates, &mut pid1, request)?;
    }
    Ok(())
}

fn serve(route: &mut Route, gates: &mut Gates, pid1: &mut Link, request: ToNet) -> Result<()> {
    let answer = match request {
        ToNet::Gate(vips) => return gates.load(&vips, pid1),
        ToNet::Ungate => {
            gates.take_off();
            return Ok(());
        }
        ToNet::Port(setup) => {
            // The gate comes before the first address.
            gates.guard(&setup, pid1)?;
            match set_up(route, &setup) {
                Ok((socket, mac, detail)) => {
                    let ready = FromNet::Ready {
                        port: setup.port,
                        index: setup.index,
                        mac,
                        carrier: carrier(route, setup.index).unwrap_or(false),
                        detail,
                    };
                    return pid1.send_with(&ready, Some(socket.as_fd()));
                }
                Err(error) => FromNet::Unusable(format!("{}: {error}", setup.name)),
            }
        }
        ToNet::AddAddress(token, index, address) => {
            let result = add_address(route, index, (address, host_prefix(address)), true);
            FromNet::Done(token, result.map_err(|error| act_error(&error)))
        }
        ToNet::DelAddress(token, index, address) => {
            let result = del_address(route, index, address);
            FromNet::Done(token, result.map_err(|error| act_error(&error)))
        }
        ToNet::Detour(address, through) => {
            // Without the route the copies of a volume stay apart, which is an alert of its own.
            let _ = detour(route, address, through);
            return Ok(());
        }
        ToNet::Carrier(index) => FromNet::Carrier(index, carrier(route, index).ok()),
        ToNet::Ping => FromNet::Pong,
    };
    pid1.send(&answer)
}

fn act_error(error: &kodo_sys::Error) -> ActError {
    match kodo_sys::errno(error) {
        ENODEV => ActError::Absent,
        errno => ActError::Errno(errno),
    }
}

/// Sets up a NIC. Fails if the NIC is unusable. Other errors are returned as text.
fn set_up(route: &mut Route, setup: &PortSetup) -> Result<(PacketSocket, [u8; 6], Option<String>)> {
    let mut troubles = Vec::new();
    let mut note = |what: &str, result: Result<()>| {
        if let Err(error) = result {
            troubles.push(format!("{what}: {error}"));
        }
    };
    for (path, value) in SETTINGS {
        let path = Path::new("/proc/sys/net").join(path.replace("NIC", &setup.name));
        // A kernel without IPv6 has none of its settings.
        if path.exists() {
            note(&path.display().to_string(), std::fs::write(&path, value));
        }
    }
    if setup.addresses.is_empty() {
        // A crossover without addresses carries no IP, so the kernel must not make addresses.
        let path = Path::new("/proc/sys/net/ipv6/conf").join(&setup.name).join("disable_ipv6");
        if path.exists() {
            note("no IPv6", std::fs::write(path, "1"));
        }
    }
    // Opened before the link comes up, so that no heartbeat is missed.
    let socket = PacketSocket::open(setup.index, ETHERTYPE, WITNESS_PORT, GROUP_MAC.0)?;
    link_up(route, setup.index)?;
    for (address, prefix) in &setup.addresses {
        let result = add_address(route, setup.index, (*address, *prefix), false);
        note(&format!("address {address}/{prefix}"), result);
    }
    for gateway in &setup.gateways {
        note(
            &format!("default route through {gateway}"),
            add_default(route, setup.index, *gateway),
        );
    }
    let mac = socket.hardware_address()?;
    Ok((socket, mac, (!troubles.is_empty()).then(|| troubles.join("; "))))
}

fn link_up(route: &mut Route, index: u32) -> Result<()> {
    route.request(link::SET, 0, &link::up(index))
}

fn host_prefix(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

fn family(address: IpAddr) -> u8 {
    if address.is_ipv4() { AF_INET } else { AF_INET6 }
}

fn send(route: &mut Route, request: &impl NetlinkRequest) -> Result<()> {
    let netlink_bindings::traits::Protocol::Raw { request_type, .. } = request.protocol() else {
        return Err(std::io::ErrorKind::InvalidInput.into());
    };
    route.request(request_type, request.flags(), request.payload())
}

/// Binds an address without duplicate address detection, which kodo does itself. A VIP gets no
/// route, because its network belongs to the static address. It is deprecated (RFC 4862, 5.5.4), so
/// that the node's own connections do not use it. Succeeds if the address exists already.
fn add_address(
    route: &mut Route,
    index: u32,
    (address, prefix): (IpAddr, u8),
    vip: bool,
) -> Result<()> {
    let header = rt_addr::Ifaddrmsg {
        ifa_family: family(address),
        ifa_prefixlen: prefix,
        ifa_index: index,
        ..Default::default()
    };
    let mut flags = rt_addr::IfaFlags::Nodad as u32;
    if vip {
        flags |= rt_addr::IfaFlags::Noprefixroute as u32;
    }
    let mut lifetime = rt_addr::IfaCacheinfo::new();
    lifetime.ifa_valid = FOR_EVER;
    lifetime.ifa_prefered = if vip { 0 } else { FOR_EVER };
    let mut request =
        rt_addr::Request::new().set_flags(NLM_F_CREATE | NLM_F_REPLACE).op_newaddr_do(&header);
    request
        .encode()
        .push_local(address)
        .push_address(address)
        .push_cacheinfo(lifetime)
        .push_flags(flags);
    send(route, &request)
}

/// Removes a VIP. Succeeds if it does not exist. The neighbours of the link are removed as well,
/// and with them packets from the VIP that wait for a neighbour to be resolved. After a split
/// heals, they would be sent with an address that belongs to another node by then.
fn del_address(route: &mut Route, index: u32, address: IpAddr) -> Result<()> {
    let header = rt_addr::Ifaddrmsg {
        ifa_family: family(address),
        ifa_prefixlen: host_prefix(address),
        ifa_index: index,
        ..Default::default()
    };
    let mut request = rt_addr::Request::new().op_deladdr_do(&header);
    request.encode().push_local(address).push_address(address);
    match send(route, &request) {
        Ok(()) => forget_neighbours(route, index),
        // A NIC that does not exist has no address either.
        Err(error) if matches!(kodo_sys::errno(&error), EADDRNOTAVAIL | ENODEV) => Ok(()),
        other => other,
    }
}

fn forget_neighbours(route: &mut Route, index: u32) -> Result<()> {
    let mut found = Vec::new();
    route.dump(neighbour::GET, &neighbour::ALL, |told| {
        found.extend(neighbour::forget(told, index));
    })?;
    for neighbour in found {
        match route.request(neighbour::DEL, 0, &neighbour) {
            // It expired meanwhile.
            Err(error) if kodo_sys::errno(&error) == ENOENT => {}
            other => other?,
        }
    }
    Ok(())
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

/// Adds or removes a route to one address.
fn detour(route: &mut Route, address: IpAddr, through: Option<IpAddr>) -> Result<()> {
    let header = static_route(address, host_prefix(address));
    let Some(gateway) = through else {
        let mut request = rt_route::Request::new().op_delroute_do(&header);
        request.encode().push_dst(address);
        return send(route, &request);
    };
    let mut request =
        rt_route::Request::new().set_flags(NLM_F_CREATE | NLM_F_REPLACE).op_newroute_do(&header);
    request.encode().push_dst(address).push_gateway(gateway);
    send(route, &request)
}

fn add_default(route: &mut Route, index: u32, gateway: IpAddr) -> Result<()> {
    let header = static_route(gateway, 0);
    let mut request =
        rt_route::Request::new().set_flags(NLM_F_CREATE | NLM_F_REPLACE).op_newroute_do(&header);
    request.encode().push_gateway(gateway).push_oif(index);
    send(route, &request)
}

fn carrier(route: &mut Route, index: u32) -> Result<bool> {
    let answer = route.get(link::GET, &link::of(index))?;
    Ok(link::LinkChange::parse(&answer.message())
        .and_then(|change| change.carrier)
        .unwrap_or(false))
}

#[cfg(test)]
mod tests;
