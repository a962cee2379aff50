//! The rules for the packets that a node routes.

use core::net::{IpAddr, SocketAddr};

use kodo_settings::filter::{Chain, DATAGRAMS, FORWARDED};

use super::implied;
use super::nat::Nat;
use super::rules::{NO_SYN, Rules, and, sockets};
use super::traffic::{Traffic, any, covers, family, links};
use super::values::{Mss, Network};
use crate::cluster::{Balancer, Cluster, Forward, Nic, NicRole, Protocol};

const OPEN: &str = "open connections";

/// The networks on a port, and those behind its routers.
fn networks(nic: &Nic) -> [Vec<Network>; 2] {
    let routed =
        nic.routes.iter().map(|route| Network(route.to)).filter(|network| network.0.prefix > 0);
    [nic.addresses.iter().map(|address| Network::of(*address)).collect(), routed.collect()]
}

/// The conditions for an ICMP error about a packet to one of these servers. The quoted destination lies
/// 16 or 24 bytes after the error's header.
fn errors_about(servers: &[SocketAddr]) -> Vec<String> {
    let (mut ipv4, mut ipv6) = (Vec::new(), Vec::new());
    for server in servers {
        match server.ip() {
            IpAddr::V4(address) => ipv4.push(format!("{:#x}", address.to_bits())),
            IpAddr::V6(address) => ipv6.push(format!("{:#x}", address.to_bits())),
        }
    }
    let errors = [
        any("icmp type { destination-unreachable, time-exceeded } @th,192,32", ipv4),
        any("icmpv6 type 1-3 @th,256,128", ipv6),
    ];
    errors.into_iter().flatten().collect()
}

impl Rules<'_> {
    pub(super) fn forward(&mut self) {
        let (filter, node, own) = (self.filter, self.node, self.filter.lines.own);
        if !node.nics.iter().any(|nic| nic.forward) {
            return;
        }
        self.chain = Chain::Forward;
        if let Some(mss) = filter.clamp_mss {
            self.clamp_mss(vec![String::new()], mss);
        }
        let [first, rest] = self.written();
        match first.is_empty() {
            true => self.add(own, OPEN, ["ct state established,related"], "accept"),
            // The packets of clients go on, so that a new rule also denies their open connections.
            false => self.add(own, OPEN, ["ct direction reply", "ct state related"], "accept"),
        }
        self.add(own, "the crossover", any("oifgroup", links(node, NicRole::Crossover)), "drop");
        if filter.drops {
            self.drop_forged_sources();
        }
        for (balancer, line) in self.cluster.balancers.iter().zip(&filter.lines.balancers) {
            self.admit_answers(balancer, *line);
        }
        self.drop_invalid();
        for (protocols, mark) in
            [("tcp", FORWARDED), ("!= { tcp, sctp, dccp }", FORWARDED | DATAGRAMS)]
        {
            let matches = filter.gateway.map(|_| format!("ct state new meta l4proto {protocols}"));
            self.add(own, "replication", matches, &format!("ct mark set {mark}"));
        }
        self.add_written(&first);
        self.add(own, OPEN, first.first().map(|_| "ct state established"), "accept");
        self.admit_forwarded_ports();
        self.add_written(&rest);
        self.drop_the_rest();
    }

    /// Lowers the segment size that these packets announce.
    fn clamp_mss(&mut self, packets: Vec<String>, mss: Mss) {
        let size = match mss {
            Mss::Mtu => "rt mtu".to_owned(),
            Mss::Bytes(bytes) => bytes.to_string(),
        };
        let matches = and(packets, "tcp flags & (syn | rst) == syn");
        self.add(
            self.filter.lines.own,
            "MSS clamping",
            matches,
            &format!("tcp option maxseg size set {size}"),
        );
    }

    /// The packets of a balancer's clients are input, where nftables does not know a route's MTU.
    pub(super) fn clamp_mss_of_balancers(&mut self) {
        let Some(mss) = self.filter.clamp_mss else { return };
        let mtus =
            Cluster::ports(self.node, NicRole::Lan).map(|(_, nic)| nic.mtu.unwrap_or(Nic::MTU));
        let mtu = mtus.min().unwrap_or(Nic::MTU);
        for (is_ipv4, headers) in [(true, 40), (false, 60)] {
            let addresses = self.cluster.balancers.iter().map(|balancer| balancer.address);
            let to = Vec::from_iter(
                addresses.filter(|address| address.is_ipv4() == is_ipv4).map(Network::from),
            );
            if !to.is_empty() {
                let mss = if mss == Mss::Mtu { Mss::Bytes(mtu - headers) } else { mss };
                self.clamp_mss(Traffic { to, ..Traffic::default() }.matches(self.node), mss);
            }
        }
    }

    /// The networks of all LANs but this one.
    fn networks_beside(&self, lan: usize) -> Vec<Network> {
        let ports =
            Cluster::ports(self.node, NicRole::Lan).enumerate().filter(|(other, _)| *other != lan);
        let vips = self
            .cluster
            .vips
            .iter()
            .filter(|vip| vip.lan != lan && !vip.routed)
            .flat_map(|vip| &vip.addresses);
        ports
            .flat_map(|(_, (_, nic))| networks(nic).concat())
            .chain(vips.map(|cidr| Network::of(*cidr)))
            .collect()
    }

    /// Drops packets whose source belongs to another port.
    fn drop_forged_sources(&mut self) {
        for (lan, (link, nic)) in Cluster::ports(self.node, NicRole::Lan).enumerate() {
            let ([near, routed], others) = (networks(nic), self.networks_beside(lan));
            let from = Traffic { from: near, ..Traffic::default() };
            let mut sources =
                if from.from.is_empty() { Vec::new() } else { from.matches(self.node) };
            for network in routed {
                let ip = family(network.0.address);
                let parts = any(
                    &format!("{ip} saddr !="),
                    others.iter().filter(|other| network.covers(**other)),
                );
                sources.push(
                    format!("{ip} saddr {network} {}", parts.unwrap_or_default()).trim().to_owned(),
                );
            }
            // With direct routing, a real server answers from the VIP.
            let elsewhere = format!("iifgroup != {} fib saddr type != local", link + 1);
            self.add(self.filter.lines.own, "forged source", and(sources, &elsewhere), "drop");
        }
    }

    fn admit_answers(&mut self, balancer: &Balancer, line: u32) {
        let servers = implied::answerers(balancer);
        if servers.is_empty() {
            return;
        }
        let from = servers.iter().map(|server| server.ip().into()).collect();
        let hosts = Traffic { from, ..Traffic::default() }.matches(self.node);
        let mut matches = match (balancer.protocol, implied::has_all_ports(balancer)) {
            (Protocol::Ftp, _) => [and(hosts.clone(), NO_SYN), and(hosts, "tcp sport 20")].concat(),
            (Protocol::Tcp, true) => and(hosts, NO_SYN),
            (Protocol::Udp, true) => and(hosts, "meta l4proto udp"),
            (Protocol::Tcp, false) => and(sockets('s', "tcp", &servers), NO_SYN),
            (Protocol::Udp, false) => sockets('s', "udp", &servers),
        };
        if balancer.forward == Forward::Nat {
            // Connection tracking does not know these flows. IPVS translates the errors after this chain.
            let vip = self
                .cluster
                .vips
                .iter()
                .find(|vip| vip.addresses.iter().any(|cidr| cidr.address == balancer.address));
            let to_clients = Traffic { lans: [None, vip.map(|vip| vip.lan)], ..Traffic::default() };
            for leaves in to_clients.matches(self.node) {
                matches.extend(and(errors_about(&servers), &leaves));
            }
        }
        self.add(line, &format!("answers of balancer {}", balancer.name), matches, "accept");
    }

    /// An invalid packet is not translated, and would leave with its private address. But between a host and
    /// a router on one LAN, the node sees only one direction, and so takes most of TCP for invalid.
    fn drop_invalid(&mut self) {
        let (own, node) = (self.filter.lines.own, self.node);
        let turns = any(
            "iifgroup . oifgroup !=",
            links(node, NicRole::Lan).map(|link| format!("{link} . {link}")),
        );
        let may_turn = |nat: &&Nat| {
            !covers(&self.networks_beside(nat.lan), &nat.inside())
                || self.networks_beside(nat.lan).is_empty()
        };
        let translated = self.filter.nat.iter().filter(may_turn).flat_map(|nat| nat.leaving(node));
        let matches = turns
            .into_iter()
            .chain(translated)
            .map(|packets| format!("ct state invalid {packets}"));
        self.add(own, "invalid", Vec::from_iter(matches), "drop");
    }

    /// One-to-one NAT opens nothing.
    fn admit_forwarded_ports(&mut self) {
        let tables = self.filter.nat.iter().filter(|nat| nat.to.is_some() && !nat.is_one_to_one);
        let Some(first) = tables.clone().next() else { return };
        let of = |ip| {
            let addresses =
                tables.clone().map(|nat| nat.address).filter(|address| family(*address) == ip);
            any(&format!("ct status dnat ct original {ip} daddr"), addresses)
        };
        self.add(first.line, "port forwarding", ["ip", "ip6"].into_iter().filter_map(of), "accept");
    }
}
