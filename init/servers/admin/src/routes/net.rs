//! `GET /v1/net`: reads the kernel's view of the network. PID 1 has no part in it.

use std::io;
use std::sync::Arc;

use axum::extract::State;
use kodo_api::{BondMember, LinkCounters, Net, NetLink, NetNeighbour, NetRoute, NicSettings, Vlan};
use kodo_settings::network::Mac;
use kodo_sys::inventory::{self, Kind, Link};
use kodo_sys::netlink::RouteSocket;
use kodo_sys::{cmdline, ethtool};

use crate::app::App;
use crate::http::access::Operator;
use crate::http::reply::{Failure, Json};
use crate::kernel::blocking;
use crate::limits;
use crate::lock::lock;

/// Handles `GET /v1/net`: the kernel's view, with each link's queues and the BGP sessions added.
pub(crate) async fn show(_: Operator, State(app): State<Arc<App>>) -> Result<Json<Net>, Failure> {
    let (mut net, indices) = blocking(read).await?;
    for (link, index) in net.links.iter_mut().zip(indices) {
        link.queues = lock(&app.node.queues).get(&index).cloned();
    }
    Ok(Json(Net { bgp: app.node.facts().bgp.clone(), ..net }))
}

/// Handles the request for the packet filter's state, and adds the newest dropped packets.
pub(crate) async fn filter(_: Operator, State(app): State<Arc<App>>) -> Json<kodo_api::Filter> {
    let mut filter = (*app.node.facts().filter).clone();
    let drops = lock(&app.node.drops).clone();
    // The drops are worth showing while a NIC resets, too.
    let ports =
        if drops.0.is_empty() { Vec::new() } else { blocking(ports).await.unwrap_or_default() };
    for (link, drop) in drops.0 {
        let port = ports.iter().find(|(_, index)| *index == link).map(|(name, _)| name.clone());
        filter.drops.push(kodo_api::FilterDrop { port: port.unwrap_or_default(), ..drop });
    }
    Json(filter)
}

/// The name of each port, and the index of its topmost link.
pub(crate) fn ports() -> io::Result<Vec<(String, u32)>> {
    let links = inventory::links(&mut RouteSocket::open(limits::FILE_TIMEOUT)?)?;
    Ok(links.into_iter().filter_map(|link| Some((link.alias?, link.state.index))).collect())
}

/// Reads the links, routes and neighbours from the kernel. Also returns the kernel's index of each
/// link, in the same order as the links.
fn read() -> io::Result<(Net, Vec<u32>)> {
    let route = &mut RouteSocket::open(limits::FILE_TIMEOUT)?;
    let mut links = inventory::links(route)?;
    links.retain(|link| link.name != "lo");
    let name = |index: u32| Some(links.iter().find(|link| link.state.index == index)?.name.clone());
    let prefixed = |(address, prefix)| format!("{address}/{prefix}");
    let counters = |[packets, bytes, errors, dropped]: [u64; 4]| LinkCounters {
        packets,
        bytes,
        errors,
        dropped,
    };
    let addresses = inventory::addresses(route)?;
    let link = |link: &Link| NetLink {
        name: link.name.clone(),
        port: link.alias.clone(),
        carrier: link.state.carrier == Some(true),
        mac: Mac(link.bond.and(link.permanent_mac).unwrap_or(link.mac)).to_string(),
        mtu: link.mtu,
        bond_mode: match link.kind {
            Kind::ActiveBackup => Some("active-backup".to_owned()),
            Kind::Lacp => Some("802.3ad".to_owned()),
            Kind::Nic | Kind::Vlan(..) => None,
        },
        member: link.bond.and_then(name).map(|of| BondMember { of, active: !link.state.backup }),
        vlan: match link.kind {
            Kind::Vlan(id, on) => name(on).map(|on| Vlan { id, on }),
            _ => None,
        },
        addresses: (addresses.iter().filter(|address| address.link == link.state.index))
            .map(|own| prefixed(own.address))
            .collect(),
        received: counters(link.received),
        sent: counters(link.sent),
        queues: None,
        settings: matches!(link.kind, Kind::Nic).then(|| settings(&link.name)),
    };
    let routes = inventory::routes(route)?.into_iter().filter_map(|route| {
        Some(NetRoute {
            to: prefixed(route.to),
            via: route.via,
            link: name(route.link)?,
            metric: route.metric,
        })
    });
    let neighbours = inventory::neighbours(route)?.into_iter().filter_map(|neighbour| {
        let mac = neighbour.mac.map(|mac| Mac(mac).to_string());
        Some(NetNeighbour {
            address: neighbour.address,
            mac,
            link: name(neighbour.link)?,
            state: neighbour.state.into(),
        })
    });
    let net = Net {
        bgp: Vec::new(),
        command_line: cmdline::read(),
        links: links.iter().map(link).collect(),
        routes: routes.collect(),
        neighbours: neighbours.collect(),
    };
    Ok((net, links.iter().map(|link| link.state.index).collect()))
}

fn settings(nic: &str) -> NicSettings {
    NicSettings {
        speed: ethtool::speed(nic),
        autoneg: ethtool::autoneg(nic),
        fec: ethtool::fec(nic).map(str::to_owned),
        pause: ethtool::pause(nic),
        offloads: ethtool::offloads(nic).map(str::to_owned).collect(),
    }
}
