//! The rules that admit and translate packets on one node.
//!
//! None can cut a heartbeat: packet sockets get their frames before any of these chains.

use core::net::SocketAddr;

use kodo_settings::filter::{Chain, DATAGRAMS, FORWARDED, Rule, Ruleset};

use super::Filter;
use super::implied::{self, Listener};
use super::nat::Nat;
use super::traffic::{Traffic, any, family, links};
use super::values::{IpProtocol, Network, Ports};
use crate::cluster::{Cluster, NicRole, Node, Protocol};

/// A segment that cannot open a connection.
const NO_SYN: &str = "tcp flags & (ack | rst) != 0";
/// The kernel's range for the node's own requests.
const EPHEMERAL: Ports = Ports(32768, 60999);
const ICMP: [&str; 2] = [
    "icmp type { echo-request, echo-reply, destination-unreachable, time-exceeded, parameter-problem }",
    // Errors, echo, multicast listeners, and neighbours (RFC 4890, 4.4).
    "icmpv6 type { 1-4, 128-132, 135-136, 143 }",
];

pub(super) struct Rules<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) filter: &'a Filter,
    node: &'a Node,
    pub(super) listeners: Vec<Listener>,
    pub(super) chain: Chain,
    all: Vec<Rule>,
}

impl Cluster {
    /// The rules of a node, if the file has `[filter]` or `[[nat]]`.
    #[must_use]
    pub fn ruleset(&self, node: &Node) -> Option<Ruleset> {
        let filter = self.filter.as_ref()?;
        let mut rules = Rules {
            cluster: self,
            filter,
            node,
            listeners: implied::listeners(self, filter),
            chain: Chain::Input,
            all: Vec::new(),
        };
        rules.input();
        rules.forward();
        filter.nat.iter().for_each(|it| rules.translate(it));
        rules.exempt_from_tracking();
        rules.all.sort_by_key(|it| it.chain);
        Some(Ruleset {
            file: self.file_hash(),
            admin_port: self.admin.as_ref().map(|it| it.port),
            rules: rules.all,
        })
    }
}

/// The conditions that a packet's source (`s`) or destination (`d`) is one of these.
pub(super) fn sockets(side: char, protocol: &str, all: &[SocketAddr]) -> Vec<String> {
    let of = |ip| {
        any(
            &format!("{ip} {side}addr . {protocol} {side}port"),
            all.iter()
                .filter(|it| family(it.ip()) == ip)
                .map(|it| format!("{} . {}", it.ip(), it.port())),
        )
    };
    ["ip", "ip6"].into_iter().filter_map(of).collect()
}

/// Adds a condition to each of these.
pub(super) fn and(all: impl IntoIterator<Item = String>, more: &str) -> Vec<String> {
    all.into_iter().map(|it| format!("{it} {more}").trim().to_owned()).collect()
}

impl Rules<'_> {
    pub(super) fn add(
        &mut self,
        line: u32,
        reason: &str,
        matches: impl IntoIterator<Item = impl Into<String>>,
        action: &str,
    ) {
        self.all.extend(matches.into_iter().map(|it| Rule {
            chain: self.chain,
            line,
            reason: reason.to_owned(),
            matches: it.into(),
            action: action.to_owned(),
            is_public: false,
        }));
    }

    /// Admits these listeners' clients and what the file allows, and drops the rest.
    fn finish(&mut self, listeners: Vec<Listener>) {
        let (first, is_forward) = (self.all.len(), self.chain == Chain::Forward);
        for it in listeners {
            self.add(it.line, &it.name, it.traffic.matches(self.node), "accept");
        }
        for it in self.filter.allowed.iter().filter(|it| it.forward == is_forward) {
            self.add(it.line, "allowed", it.traffic.matches(self.node), "accept");
        }
        self.all[first..].iter_mut().for_each(|it| it.is_public = true);
        if !is_forward {
            self.passive_ftp();
        }
        self.add(self.filter.lines.own, "all else", self.filter.drops.then_some(""), "drop");
    }

    /// Only IPVS knows the ports of data connections. It is offered all, and what it leaves is dropped.
    fn passive_ftp(&mut self) {
        const OFFERED: u32 = 21;
        for (it, line) in self
            .cluster
            .balancers
            .iter()
            .zip(&self.filter.lines.balancers)
            .filter(|it| it.0.protocol == Protocol::Ftp)
        {
            self.chain = Chain::AfterBalancers;
            self.add(*line, "not passive FTP", [format!("meta mark {OFFERED}")], "drop");
            self.chain = Chain::Input;
            self.add(
                *line,
                "passive FTP",
                [format!("{} daddr {} tcp dport >= 1024", family(it.address), it.address)],
                &format!("meta mark set {OFFERED} accept"),
            );
        }
    }

    fn input(&mut self) {
        let (cluster, filter, node, own) =
            (self.cluster, self.filter, self.node, self.filter.lines.own);
        // The kernel would reset a connection whose entry is late. FTP's are picked up after a failover.
        let has_ftp = |at| {
            cluster.balancers.iter().any(|it| it.address == at && it.protocol == Protocol::Ftp)
        };
        let to = Vec::from_iter(
            filter.nat.iter().filter(|it| !has_ftp(it.address)).map(|it| it.address.into()),
        );
        if !to.is_empty() {
            self.add(
                own,
                "unknown to NAT",
                and(
                    Traffic { to, ..Traffic::default() }.matches(node),
                    &format!("ct state new {NO_SYN}"),
                ),
                "drop",
            );
        }
        if !filter.drops {
            return;
        }
        self.add(own, "open connections", [NO_SYN, "ct state established,related"], "accept");
        self.add(own, "the node itself", ["iif lo"], "accept");
        self.add(
            filter.lines.nodes,
            "the crossover",
            any("iifgroup", links(node, NicRole::Crossover)),
            "accept",
        );
        let peers = Traffic {
            from: implied::addresses(&cluster.nodes),
            udp: Ports::each([cluster.udp_port]),
            protocols: vec![IpProtocol(6)],
            ..Traffic::default()
        };
        self.add(filter.lines.nodes, "the other nodes", peers.matches(node), "accept");
        self.add(
            own,
            "answers",
            and(
                sockets('s', "udp", &implied::vital_servers(cluster)),
                &format!("udp dport {EPHEMERAL}"),
            ),
            "accept",
        );
        // These would only be counted as drops.
        let witness = Vec::from_iter(cluster.witness.iter().map(|it| (it.address, it.port).into()));
        self.add(
            own,
            "the witness",
            and(sockets('s', "udp", &witness), &format!("udp dport {}", kodo_node::WITNESS_PORT)),
            "accept",
        );
        self.add(own, "ICMP", ICMP, "accept");
        self.finish(implied::listeners(cluster, filter));
    }

    fn forward(&mut self) {
        let (cluster, filter, node, own) =
            (self.cluster, self.filter, self.node, self.filter.lines.own);
        if !node.nics.iter().any(|it| it.forward) {
            return;
        }
        self.chain = Chain::Forward;
        self.add(own, "open connections", ["ct state established,related"], "accept");
        self.add(own, "the crossover", any("oifgroup", links(node, NicRole::Crossover)), "drop");
        for (link, nic) in Cluster::ports(node, NicRole::Lan)
            .filter(|it| filter.drops && !it.1.addresses.is_empty())
        {
            let from = nic.addresses.iter().map(|it| Network::of(*it)).collect();
            // With direct routing, a real server answers from the VIP.
            let elsewhere = format!("iifgroup != {} fib saddr type != local", link + 1);
            self.add(
                own,
                "forged source",
                and(Traffic { from, ..Traffic::default() }.matches(node), &elsewhere),
                "drop",
            );
        }
        for (it, line) in cluster.balancers.iter().zip(&filter.lines.balancers) {
            let (all, name) = (implied::answerers(it), format!("answers of balancer {}", it.name));
            let hosts = Traffic {
                from: all.iter().map(|it| it.ip().into()).collect(),
                ..Traffic::default()
            }
            .matches(node);
            let matches = match (it.protocol, implied::has_all_ports(it)) {
                _ if all.is_empty() => continue,
                (Protocol::Ftp, _) => {
                    [and(hosts.clone(), NO_SYN), and(hosts, "tcp sport 20")].concat()
                }
                (Protocol::Tcp, true) => and(hosts, NO_SYN),
                (Protocol::Udp, true) => and(hosts, "meta l4proto udp"),
                (Protocol::Tcp, false) => and(sockets('s', "tcp", &all), NO_SYN),
                (Protocol::Udp, false) => sockets('s', "udp", &all),
            };
            self.add(*line, &name, matches, "accept");
        }
        // Such a packet would leave with its private address.
        self.add(own, "invalid", ["ct state invalid"], "drop");
        for (protocol, mark) in [("tcp", FORWARDED), ("udp", FORWARDED | DATAGRAMS)] {
            self.add(
                own,
                "replication",
                filter.gateway.map(|_| format!("meta l4proto {protocol}")),
                &format!("ct mark set {mark}"),
            );
        }
        if let Some(first) = filter.nat.iter().find(|it| it.to.is_some()) {
            self.add(first.line, "port forwarding", ["ct status dnat"], "accept");
        }
        self.finish(Vec::new());
    }

    fn translate(&mut self, Nat { line, address, traffic, except, to }: &Nat) {
        let (ip, node) = (family(*address), self.node);
        let mut sources =
            and(traffic.matches(node), &any(&format!("{ip} daddr !="), except).unwrap_or_default());
        if let Some(host) = to {
            self.chain = Chain::DestinationNat;
            self.add(*line, "port forwarding", sources, &format!("dnat {ip} to {host}"));
            // The host would answer its neighbours directly.
            let near =
                node.nics.iter().flat_map(|it| &it.addresses).find(|it| it.contains(host.address));
            sources = Vec::from_iter(near.map(|it| {
                format!(
                    "ct status dnat {ip} saddr {} {ip} daddr {}",
                    Network::of(*it),
                    host.address
                )
            }));
        }
        // The node's own packets keep their source, because a standby lacks the VIP.
        let sources = and(sources, "fib saddr type != local");
        self.chain = Chain::SourceNat;
        if self.all.iter().any(|it| it.chain == Chain::SourceNat && sources.contains(&it.matches)) {
            return;
        }
        if let Some(Ports(first, last)) = self.free_ports(*address) {
            self.add(
                *line,
                "source NAT",
                and(sources.clone(), "meta l4proto { tcp, udp }"),
                &format!("snat {ip} to {}-{last}", SocketAddr::new(*address, first)),
            );
        }
        self.add(*line, "source NAT", sources, &format!("snat {ip} to {address}"));
    }
}
