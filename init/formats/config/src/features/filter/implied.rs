//! The traffic that the rest of the cluster file implies.

use core::net::SocketAddr;

use kodo_settings::balancer::{Balancer, CheckKind, Endpoint, Forward, Protocol};
use kodo_settings::service::ProbeKind;

use crate::cluster::filter::{PortRange, Traffic};
use crate::cluster::{Cluster, FenceKind, Filter, Network, Node};

/// Something on the nodes that other hosts connect to.
pub(super) struct Listener {
    pub(super) line: u32,
    pub(super) name: String,
    pub(super) traffic: Traffic,
}

/// The static addresses of all nodes, each as a network of one host.
pub(super) fn node_addresses(nodes: &[Node]) -> Vec<Network> {
    nodes
        .iter()
        .flat_map(|node| &node.nics)
        .flat_map(|nic| &nic.addresses)
        .map(|address| address.address.into())
        .collect()
}

/// The line numbers, followed by endless zeros: a file without a filter has empty [`Lines`].
fn padded_with_zeros(lines: &[u32]) -> impl Iterator<Item = &u32> {
    lines.iter().chain(core::iter::repeat(&0))
}

/// Everything that accepts traffic on a node, with the traffic that it accepts: balancers, proxies,
/// services, the API, SNMP, BGP and network boot.
pub(super) fn listeners(
    cluster: &Cluster,
    Filter { lines, admin_from, snmp_from, clients, .. }: &Filter,
) -> Vec<Listener> {
    let mut all = Vec::new();
    let nodes = node_addresses(&cluster.nodes);
    let none = Traffic::default;
    let mut add = |line: &u32, name: String, mut traffic: Traffic| {
        traffic.from.extend(clients.of(&name));
        all.push(Listener { line: *line, name, traffic });
    };
    for (balancer, line) in cluster.balancers.iter().zip(padded_with_zeros(&lines.balancers)) {
        let mut traffic = Traffic { to: vec![balancer.address.into()], ..none() };
        *(if balancer.protocol == Protocol::Udp { &mut traffic.udp } else { &mut traffic.tcp }) =
            if has_all_ports(balancer) {
                vec![PortRange::ALL]
            } else {
                PortRange::each(balancer.ports.clone())
            };
        add(line, format!("balancer {}", balancer.name), traffic);
    }
    for (proxy, line) in cluster.proxies.iter().zip(padded_with_zeros(&lines.proxies)) {
        let at = |port| Traffic {
            to: proxy.addresses.iter().map(|address| (*address).into()).collect(),
            tcp: PortRange::each([port]),
            ..none()
        };
        add(line, format!("proxy {}", proxy.name), at(proxy.port));
        if !proxy.acme.is_empty() {
            add(
                line,
                format!("ACME challenges of {}", proxy.name),
                at(kodo_settings::haproxy::CHALLENGES),
            );
        }
    }
    // Clients must not get around a proxy.
    let servers = || {
        cluster
            .proxies
            .iter()
            .flat_map(|proxy| &proxy.routes)
            .flat_map(|route| &route.servers)
            .map(|server| server.address)
    };
    let is_proxied = |port| {
        servers().any(|server| {
            server.port() == port
                && (server.ip().is_loopback() || nodes.contains(&server.ip().into()))
        })
    };
    // The port of a proxy's own service is only for its health check.
    let services = cluster.services.iter().filter(|service| service.proxies_of.is_none());
    for (service, line) in services.zip(padded_with_zeros(&lines.services)) {
        let tcp = PortRange::each(service.public_ports().filter(|port| !is_proxied(*port)));
        let udp =
            if matches!(service.probe.kind, ProbeKind::Dns(_)) { tcp.clone() } else { Vec::new() };
        if !tcp.is_empty() {
            add(line, format!("service {}", service.name), Traffic { tcp, udp, ..none() });
        }
    }
    if let Some(admin) = &cluster.admin {
        add(
            &lines.admin,
            API.into(),
            Traffic { from: admin_from.clone(), tcp: PortRange::each([admin.port]), ..none() },
        );
    }
    if let Some(snmp) = cluster
        .monitoring
        .snmp
        .as_ref()
        .filter(|snmp| snmp.community.is_some() || !snmp.users.is_empty())
    {
        add(
            &lines.snmp,
            SNMP.into(),
            Traffic { from: snmp_from.clone(), udp: PortRange::each([snmp.port]), ..none() },
        );
    }
    if let Some(traffic) = peerings(cluster) {
        add(&lines.bgp, PEERINGS.into(), traffic);
    }
    if cluster.boot_range.is_some() {
        add(
            &lines.boot,
            "network boot".into(),
            Traffic {
                // DHCP, TFTP and PXE's proxy DHCP.
                udp: PortRange::each([67, 69, 4011]),
                tcp: PortRange::each([kodo_settings::image::BOOT_HTTP_PORT]),
                ..none()
            },
        );
    }
    all
}

/// The names of the listeners that bind neither a VIP nor the crossover.
pub(super) const API: &str = "the API";
pub(super) const SNMP: &str = "SNMP";
/// The name of the listener for [`peerings`].
pub(super) const PEERINGS: &str = "BGP and BFD";
const BGP_PORT: u16 = 179;
const DNS_PORT: u16 = 53;
/// The ports of BFD over one hop and over several.
pub(super) const BFD: [u16; 2] = [3784, 4784];

/// The BGP and BFD traffic from the routers to the nodes; `None` if no node has a peer.
pub(super) fn peerings(cluster: &Cluster) -> Option<Traffic> {
    let from: Vec<_> = cluster
        .bgp
        .iter()
        .flat_map(|speaker| &speaker.peers)
        .map(|peer| peer.address.into())
        .collect();
    (!from.is_empty()).then(|| Traffic {
        from,
        tcp: PortRange::each([BGP_PORT]),
        udp: PortRange::each(BFD),
        ..Traffic::default()
    })
}

/// Whether a balancer serves every port, which is written as port 0.
pub(super) fn has_all_ports(balancer: &Balancer) -> bool {
    balancer.ports.iter().all(|port| *port == 0)
}

/// The source addresses of the replies from a balancer's servers: the servers' own with NAT, and
/// otherwise the balancer's. Port 0 stands for any port.
pub(super) fn reply_sources(balancer: &Balancer) -> Vec<SocketAddr> {
    let servers = match balancer.forward {
        Forward::Nat => balancer
            .servers
            .iter()
            .map(|server| server.endpoint)
            .chain(balancer.emergency)
            .collect(),
        Forward::Direct | Forward::Tunnel => {
            vec![Endpoint { address: balancer.address, port: None }]
        }
    };
    let ports = if has_all_ports(balancer) { &[0][..] } else { &balancer.ports };
    servers
        .iter()
        .flat_map(|server| {
            ports.iter().map(|port| (server.address, server.port.unwrap_or(*port)).into())
        })
        .collect()
}

/// The servers that a node must reach by UDP even if connection tracking is full.
pub(super) fn vital_servers(cluster: &Cluster) -> Vec<SocketAddr> {
    let bmcs = cluster
        .nodes
        .iter()
        .flat_map(|node| &node.fences)
        .filter(|fence| fence.kind == FenceKind::Ipmi)
        .map(|fence| (fence.address, fence.port));
    let checked = cluster.balancers.iter().flat_map(|balancer| {
        balancer.servers.iter().filter_map(|server| {
            let check = Some(&balancer.checks[server.check])
                .filter(|check| matches!(check.kind, CheckKind::Udp { .. } | CheckKind::Dns))?;
            Some((
                server.endpoint.address,
                check.port.or(server.endpoint.port).or(balancer.ports.first().copied())?,
            ))
        })
    });
    bmcs.chain(checked)
        .chain(cluster.dns.iter().map(|server| (*server, DNS_PORT)))
        .map(SocketAddr::from)
        .collect()
}
