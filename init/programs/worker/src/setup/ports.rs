//! Decides which ports services may bind or connect to. Services share the node's addresses, so
//! without restrictions they could pose as the node.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use kodo_boot_server::dhcp::{PROXY_PORT, SERVER_PORT};
use kodo_config::cluster::{Cidr, Cluster, Group, Member, ProbeKind, Service, Transport};
use kodo_settings::haproxy::CHALLENGES;
use kodo_settings::image::BOOT_HTTP_PORT;
use kodo_sys::ipvs::SYNC_PORT;
use kodo_sys::port_guard::Port::{self, Tcp, Udp};
use kodo_sys::port_guard::{Grant, PortUse, Restrictions};

const WILDCARDS: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::UNSPECIFIED), IpAddr::V6(Ipv6Addr::UNSPECIFIED)];
/// Wildcard, loopback, multicast, broadcast and link-local addresses, which lead to a node too.
const NEARBY: [(&str, u8); 6] = [
    ("0.0.0.0", 8),
    ("127.0.0.0", 8),
    ("224.0.0.0", 3),
    ("::", 127),
    ("fe80::", 10),
    ("ff00::", 8),
];
const BGP_AND_BFD: [Port; 3] = [Tcp(179), Udp(3784), Udp(4784)];

/// Lists the binds and connections that are refused to every service without a [`grant`].
pub(super) fn restrictions(cluster: &Cluster) -> Restrictions {
    let internal = internal_ports(cluster)
        .into_iter()
        .flat_map(|port| [PortUse::Reach(port), PortUse::Bind(port, None)]);
    // The API and the SNMP agent authenticate every client. So services may connect to these ports,
    // for monitoring, but may not bind them.
    let agent = cluster
        .monitoring
        .snmp
        .iter()
        .filter(|snmp| snmp.community.is_some() || !snmp.users.is_empty());
    let public =
        cluster.admin.iter().map(|admin| Tcp(admin.port)).chain(agent.map(|snmp| Udp(snmp.port)));
    let of_services = cluster.services.iter().flat_map(|service| reserved_uses(cluster, service));
    let uses =
        internal.chain(public.map(|port| PortUse::Bind(port, None))).chain(of_services).collect();

    let of_nodes = cluster.nodes.iter().flat_map(|node| &node.nics).flat_map(|nic| &nic.addresses);
    let routers = cluster.bgp.iter().flat_map(|speaker| &speaker.peers).map(|peer| peer.address);
    let broadcasts = of_nodes.clone().filter_map(broadcast);
    let hosts = of_nodes
        .chain(cluster.vip_addresses())
        .map(|cidr| cidr.address)
        .chain(broadcasts)
        .chain(routers);
    let nearby =
        NEARBY.iter().filter_map(|(address, length)| Some((address.parse().ok()?, *length)));
    Restrictions {
        uses,
        networks: hosts
            .map(|host| (host, if host.is_ipv4() { 32 } else { 128 }))
            .chain(nearby)
            .collect(),
    }
}

fn broadcast(cidr: &Cidr) -> Option<IpAddr> {
    let IpAddr::V4(address) = cidr.address else { return None };
    Some((address | Ipv4Addr::from(u32::MAX.checked_shr(cidr.prefix.into())?)).into())
}

/// The ports by which the nodes talk to each other, for the features that this cluster uses.
fn internal_ports(cluster: &Cluster) -> Vec<Port> {
    let has_udp_heartbeats =
        cluster.nodes.iter().flat_map(|node| &node.nics).any(|nic| nic.heartbeat == Transport::Udp);
    let features: [(bool, &[Port]); 6] = [
        (
            cluster.boot_range.is_some(),
            &[
                Udp(SERVER_PORT),
                Udp(PROXY_PORT),
                Udp(kodo_boot_server::tftp::PORT),
                Tcp(BOOT_HTTP_PORT),
            ],
        ),
        (!cluster.balancers.is_empty(), &[0, 1, 2, 3].map(|offset| Udp(SYNC_PORT + offset))),
        (cluster.acme.is_some(), &[Tcp(kodo_settings::acme::PORT)]),
        (cluster.gateway().is_some(), &[Tcp(kodo_settings::filter::PORT)]),
        (!cluster.bgp.is_empty(), &BGP_AND_BFD),
        (has_udp_heartbeats, &[Udp(cluster.udp_port)]),
    ];
    let used =
        features.into_iter().filter(|(is_used, _)| *is_used).flat_map(|(_, ports)| ports).copied();
    let replicated = (0..cluster.volumes.len()).filter(|at| !cluster.volumes[*at].is_shared());
    let volumes =
        replicated.filter_map(|at| cluster.replications(at, 0).next()).map(|way| Tcp(way.port));
    used.chain(volumes).collect()
}

/// The binds and connections that are reserved for this service.
fn reserved_uses(cluster: &Cluster, service: &Service) -> Vec<PortUse> {
    let mut uses: Vec<_> = ports(service).map(|port| PortUse::Bind(port, None)).collect();
    if service.proxies_of.is_some() {
        // HAProxy's command sockets, and its exchange of sessions.
        let commands = Tcp(service.port);
        let peers = Tcp(service.port + 1);
        uses.extend([PortUse::Reach(commands), PortUse::Bind(peers, None)]);
        // Earlier releases accept a service on this port.
        let is_shared = cluster.services.iter().flat_map(ports).any(|port| port == peers);
        uses.extend((!is_shared).then_some(PortUse::Reach(peers)));
    }
    for proxy in cluster.proxies_of(service) {
        for port in [proxy.port].into_iter().chain(proxy.acme.first().map(|_| CHALLENGES)) {
            uses.extend(
                proxy
                    .addresses
                    .iter()
                    .chain(&WILDCARDS)
                    .map(|address| PortUse::Bind(Tcp(port), Some(*address))),
            );
        }
    }
    uses
}

fn ports(service: &Service) -> impl Iterator<Item = Port> {
    let udp = matches!(service.probe.kind, ProbeKind::Dns(_)).then_some(Udp(service.port));
    service.ports().map(Tcp).chain(udp)
}

/// Lists a service's exceptions from the [`restrictions`], and its private ports.
pub(super) fn grant(cluster: &Cluster, service: &Service) -> Grant {
    let has = |group: &Group, service: &Service| {
        group.members.iter().any(|member| matches!(member, Member::Service(at) if cluster.services[*at].name == service.name))
    };
    let mut uses = reserved_uses(cluster, service);
    // Services in two groups may each listen on a port such as 443 at their own VIP, even if only
    // one of them declares that port.
    for group in cluster.groups.iter().filter(|group| has(group, service)) {
        let (siblings, others): (Vec<_>, Vec<_>) =
            cluster.services.iter().partition(|other| has(group, other));
        let taken: Vec<_> =
            siblings.into_iter().flat_map(|sibling| reserved_uses(cluster, sibling)).collect();
        let is_free = |port: &&u16| {
            !taken.iter().any(|used| matches!(used, PortUse::Bind(Tcp(own), _) if own == *port))
        };
        for port in others.into_iter().flat_map(shareable).filter(is_free) {
            let vips =
                (0..cluster.vips.len()).filter(|at| group.members.contains(&Member::Vip(*at)));
            uses.extend(
                vips.flat_map(|at| &cluster.vips[at].addresses)
                    .map(|vip| PortUse::Bind(Tcp(*port), Some(vip.address))),
            );
        }
    }
    Grant {
        uses,
        private: service
            .ports()
            .filter(|_| service.private)
            .flat_map(|port| [Tcp(port), Udp(port)])
            .collect(),
    }
}

/// The ports of `service` that services of other groups may also bind, at their own group's VIPs.
fn shareable(service: &Service) -> impl Iterator<Item = &u16> {
    let web = [80, 443].contains(&service.port).then_some(&service.port);
    service
        .other_ports
        .iter()
        .chain(web)
        .filter(|_| service.kind.root().is_some() && !service.private)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example(name: &str, (old, new): (&str, &str)) -> Cluster {
        let path = format!("{}/../../../image/examples/{name}.toml", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(path).unwrap().replacen(old, new, 1);
        Cluster::parse("", &text, &kodo_config::no_files).unwrap()
    }

    #[test]
    fn internal_port_is_restricted_only_with_its_feature() {
        let plain = restrictions(&example("web", ("", "")));

        for (name, change, port) in [
            ("routed", ("", ""), Tcp(179)),
            ("database", ("", ""), Tcp(7788)),
            ("gateway", ("", ""), Tcp(5584)),
            (
                "web",
                ("[cluster]\n", "[cluster]\nboot_range = \"192.168.0.211-192.168.0.220\"\n"),
                Udp(67),
            ),
        ] {
            assert!(
                restrictions(&example(name, change)).uses.contains(&PortUse::Reach(port)),
                "{name}"
            );
            assert!(!plain.uses.contains(&PortUse::Reach(port)));
        }
    }

    #[test]
    fn only_further_ports_of_another_group_are_open_at_the_own_vip() {
        let other = "[[service]]\nname = 'other'\nprogram = 'a'\nport = 5432\nother_ports = [443]\n\
            [[group]]\nname = 'second'\nmembers = ['other']\nprefer = ['node1', 'node2']\n[[vip]]";
        let cluster = example("web", ("[[vip]]", other));
        assert_eq!(
            grant(&cluster, &cluster.services[0]).uses,
            [PortUse::Bind(Tcp(80), None), PortUse::Bind(Tcp(443), Some([192, 168, 0, 33].into()))]
        );
    }
}
