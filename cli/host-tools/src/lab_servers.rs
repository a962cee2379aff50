//! Fits the lab to the balancers and proxies of a cluster file: their servers, and their clients.

use kodo_config::cluster::{Cluster, Forward, Protocol as Transport};
use kodo_qemu::{Options, Protocol, RealServer};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Adds the servers. If a balancer or proxy listens on the first VIP, the client uses that.
pub(crate) fn fit(options: &mut Options, cluster: &Cluster, first_vip: Option<IpAddr>) {
    options.servers = servers(cluster);
    let balancers =
        |protocol| cluster.balancers.iter().filter(move |balancer| balancer.protocol == protocol);
    let ftp = balancers(Transport::Ftp).find(|balancer| balancer.address.is_ipv4());
    options.ftp = ftp.map(|ftp| (ftp.address, ftp.ports[0]).into());

    // Each with its address, its port, and the scheme of its pages in the lab.
    let proxies = cluster.proxies.iter().flat_map(|proxy| {
        // A redirect is not a good answer.
        let has_pages = proxy.routes.last().is_some_and(|route| !route.servers.is_empty());
        let scheme = match proxy.scheme() {
            "http" | "tcp" if has_pages => "http",
            "https" if has_pages => "https",
            _ => "",
        };
        proxy.addresses.iter().map(move |address| (*address, proxy.port, scheme))
    });
    let balancers = balancers(Transport::Tcp).chain(balancers(Transport::Ftp)).map(|balancer| {
        (
            balancer.address,
            balancer.ports[0],
            if balancer.protocol == Transport::Tcp { "http" } else { "" },
        )
    });
    let listeners = balancers.chain(proxies).filter(|(address, ..)| Some(*address) == first_vip);
    let best = listeners
        .min_by_key(|(_, port, scheme)| (*scheme != "http", scheme.is_empty(), *port != 80));
    if let Some((_, port, scheme)) = best {
        options.service_ports = vec![port];
        options.is_https = scheme == "https";
        options.probe = Options::default().probe;
        options.probe.balanced = true;
        if scheme != "http" {
            options.probe.connect_only();
        }
    }
}

/// The servers, in the order of the file.
fn servers(cluster: &Cluster) -> Vec<RealServer> {
    let mut all = Vec::new();
    for balancer in &cluster.balancers {
        let protocol = match balancer.protocol {
            Transport::Tcp => Protocol::Http,
            Transport::Udp => Protocol::Udp,
            Transport::Ftp => Protocol::Ftp,
        };
        let regular = balancer
            .servers
            .iter()
            .map(|server| (server.endpoint, balancer.checks[server.check].port));
        let emergency = balancer.emergency.filter(|server| server.address != balancer.address);
        for (endpoint, check_port) in regular.chain(emergency.map(|server| (server, None))) {
            let server = find_or_add_server(&mut all, endpoint.address);
            let ports = endpoint.port.map_or_else(|| balancer.ports.clone(), |port| vec![port]);
            server.ports.extend(ports.into_iter().map(|port| (port, protocol)));
            server.ports.extend(check_port.map(|port| (port, Protocol::Http)));
            server.vips.extend((balancer.forward != Forward::Nat).then_some(balancer.address));
        }
    }
    for route in cluster.proxies.iter().flat_map(|proxy| &proxy.routes) {
        for address in route.servers.iter().map(|server| server.address) {
            let ports = route.check.port.into_iter().chain([address.port()]);
            find_or_add_server(&mut all, address.ip())
                .ports
                .extend(ports.map(|port| (port, Protocol::Http)));
        }
    }
    all
}

fn find_or_add_server(all: &mut Vec<RealServer>, address: IpAddr) -> &mut RealServer {
    let at = all.iter().position(|server| server.address == address).unwrap_or_else(|| {
        all.push(RealServer { address, vips: BTreeSet::new(), ports: BTreeSet::new() });
        all.len() - 1
    });
    &mut all[at]
}

#[cfg(test)]
mod tests {
    use super::{Cluster, Options, Protocol, fit};

    #[test]
    fn each_address_is_one_server_with_the_ports_of_all_its_balancers() {
        let text = include_str!("../../../image/examples/directors.toml");
        let cluster = Cluster::parse("", text, &kodo_config::no_files).unwrap();
        let mut options = Options { service_ports: Vec::new(), ..Options::default() };
        fit(&mut options, &cluster, "192.168.0.33".parse().ok());
        let addresses: Vec<_> =
            options.servers.iter().map(|server| server.address.to_string()).collect();
        assert_eq!(addresses, ["10.1.0.21", "10.1.0.22"]);
        assert_eq!(options.servers[1].ports, [(21, Protocol::Ftp), (80, Protocol::Http)].into());
        assert_eq!(options.ftp, "192.168.0.33:21".parse().ok());
        assert_eq!((options.service_ports, options.probe.balanced), (vec![80], true));
    }

    #[test]
    fn client_of_an_application_gets_https_instead_of_the_redirect() {
        let text = include_str!("../../../image/examples/django/cluster.toml");
        let cluster = Cluster::parse("", text, &|_, _| Ok(String::new())).unwrap();
        let mut options = Options::default();
        fit(&mut options, &cluster, "192.168.0.33".parse().ok());
        assert_eq!((options.service_ports, options.is_https), (vec![443], true));
    }

    #[test]
    fn server_of_a_proxy_answers_at_the_port_of_its_health_check() {
        let text = include_str!("../../../image/examples/tcp-proxy.toml");
        let cluster = Cluster::parse("", text, &kodo_config::no_files).unwrap();
        let ports = [(3306, Protocol::Http), (9200, Protocol::Http)];
        assert_eq!(super::servers(&cluster)[0].ports, ports.into());
    }
}
