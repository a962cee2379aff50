//! Records what the old site did, for the check of the new cluster.

use std::net::IpAddr;

use crate::model::balancer::Endpoint;
use crate::model::behaviour::{Listener, OldHost, Server, SiteBehaviour};
use crate::model::draft::Draft;
use crate::model::note::SourceLocation;

impl Draft {
    /// Records the balancers and proxies, with their servers, in `behaviour`. Must run before the
    /// writer, which may drop some of them.
    pub(crate) fn record_front_ends(&mut self) {
        let SiteBehaviour { listeners, servers, .. } = &mut self.behaviour;
        let mut add = |place: &SourceLocation,
                       label,
                       (address, port, is_udp): (IpAddr, u16, bool),
                       behind: Vec<(Endpoint, &SourceLocation)>| {
            servers.extend(behind.into_iter().map(|(at, place)| Server {
                place: place.clone(),
                written: at.to_string(),
                host: OldHost::Address(at.address),
                port: at.port.or(Some(port)),
                behind: Some(listeners.len()),
            }));
            let address = (!address.is_unspecified()).then_some(address);
            listeners.push(Listener {
                place: place.clone(),
                label,
                address,
                ports: (port, port),
                is_udp,
                recipe: None,
                is_listed: true,
            });
        };
        for balancer in &self.balancers {
            let real = balancer.servers.iter().map(|server| (server.at, &server.place));
            let emergency = balancer.emergency.iter().map(|(at, place)| (*at, place));
            add(
                &balancer.place,
                balancer.label(),
                (balancer.address, balancer.port, balancer.udp),
                real.chain(emergency).collect(),
            );
        }
        for proxy in &self.proxies {
            add(
                &proxy.section.place,
                proxy.section.label.clone(),
                (proxy.address, proxy.port, false),
                proxy.servers().collect(),
            );
        }
    }
}
