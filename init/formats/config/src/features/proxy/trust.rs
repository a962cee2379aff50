//! Tells services from which addresses the HTTP proxies connect. Only those addresses may name a
//! client in `X-Forwarded-For`.

use core::net::{IpAddr, Ipv4Addr};
use std::collections::BTreeSet;

use crate::cluster::{Cluster, Service, ServiceKind};

/// A variable with this value gets the addresses, separated by spaces.
const ADDRESSES: &str = "@PROXIES@";
/// A variable with this value gets `true` if there are any, and otherwise `false`.
const HAS_ADDRESSES: &str = "@HAS_PROXIES@";

/// Replaces the placeholders in the variables of all services.
pub(crate) fn expand_placeholders(cluster: &mut Cluster) {
    for at in 0..cluster.services.len() {
        // A TCP proxy passes on the headers that its client has written.
        let [http, tcp] =
            [false, true].map(|tcp| proxy_source_addresses(cluster, &cluster.services[at], tcp));
        let trusted: Vec<String> = http.difference(&tcp).map(ToString::to_string).collect();
        let ServiceKind::Root(root) = &mut cluster.services[at].kind else { continue };
        for value in root.environment.values_mut() {
            match value.expose() {
                ADDRESSES => *value = trusted.join(" ").into(),
                HAS_ADDRESSES => *value = (!trusted.is_empty()).to_string().into(),
                _ => {}
            }
        }
    }
}

/// The source addresses of the connections that the TCP or the HTTP proxies make to a service.
fn proxy_source_addresses(cluster: &Cluster, service: &Service, tcp: bool) -> BTreeSet<IpAddr> {
    let nics = cluster.runners().flat_map(|node| &node.nics);
    let nodes: Vec<IpAddr> = nics.flat_map(|nic| &nic.addresses).map(|cidr| cidr.address).collect();
    let proxies = cluster.proxies.iter().filter(|proxy| proxy.tcp == tcp);
    let servers = proxies.flat_map(|proxy| &proxy.routes).flat_map(|route| &route.servers);
    let mut all = BTreeSet::new();
    for server in servers.filter(|server| service.ports().any(|port| port == server.address.port()))
    {
        let address = server.address.ip();
        if address.is_loopback() {
            all.insert(if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { address });
        } else if nodes.contains(&address)
            || cluster.vip_addresses().any(|vip| vip.address == address)
        {
            all.extend(nodes.iter().chain([&address]));
        }
    }
    all
}
