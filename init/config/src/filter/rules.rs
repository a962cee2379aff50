//! Assembles the rules of one node, and writes those for its own input.
//!
//! None can cut a heartbeat: packet sockets get their frames before any of these chains.

use core::net::SocketAddr;

use kodo_settings::filter::{Chain, Rule, Ruleset};

use super::implied::{self, Listener};
use super::traffic::{Traffic, any, family, links};
use super::values::{IpProtocol, Ports};
use super::{Filter, WrittenRule};
use crate::cluster::{Cluster, NicRole, Node, Protocol};

/// A segment that cannot open a connection.
pub(super) const NO_SYN: &str = "tcp flags & (ack | rst) != 0";
/// The kernel's range for the node's own requests.
pub(super) const EPHEMERAL: Ports = Ports(32768, 60999);
const ICMP: [&str; 2] = [
    "icmp type { echo-reply, destination-unreachable, time-exceeded, parameter-problem }",
    // Errors, echo replies, multicast listeners, and neighbours (RFC 4890, 4.4).
    "icmpv6 type { 1-4, 129-132, 135-136, 143 }",
];
const PING: [&str; 2] = ["icmp type echo-request", "icmpv6 type echo-request"];

pub(super) struct Rules<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) filter: &'a Filter,
    pub(super) node: &'a Node,
    pub(super) listeners: Vec<Listener>,
    pub(super) chain: Chain,
    pub(super) all: Vec<Rule>,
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
        rules.translate();
        rules.exempt_from_tracking();
        rules.all.sort_by_key(|it| it.chain);
        Some(Ruleset {
            file: self.file_hash(),
            admin_port: self.admin.as_ref().map(|it| it.port),
            rules: rules.all,
            translations: filter.translations(),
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

impl<'a> Rules<'a> {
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

    /// Adds a rule that admits other hosts than the nodes.
    fn admit(&mut self, line: u32, reason: &str, matches: Vec<String>) {
        let first = self.all.len();
        self.add(line, reason, matches, "accept");
        self.all[first..].iter_mut().for_each(|rule| rule.is_public = true);
    }

    /// The file's rules for the present chain: up to the last one that denies, and the rest.
    pub(super) fn written(&self) -> [Vec<&'a WrittenRule>; 2] {
        let is_forward = self.chain == Chain::Forward;
        let mut first =
            Vec::from_iter(self.filter.rules.iter().filter(|rule| rule.forward == is_forward));
        let rest =
            first.split_off(first.iter().rposition(|rule| rule.denies).map_or(0, |last| last + 1));
        [first, rest]
    }

    pub(super) fn add_written(&mut self, rules: &[&WrittenRule]) {
        for WrittenRule { line, denies, traffic, .. } in rules {
            match denies {
                true => self.add(*line, "denied", traffic.matches(self.node), "drop"),
                false => self.admit(*line, "allowed", traffic.matches(self.node)),
            }
        }
    }

    pub(super) fn drop_the_rest(&mut self) {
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
                Traffic {
                    from: self.filter.clients.of(&format!("balancer {}", it.name)),
                    to: vec![it.address.into()],
                    tcp: vec![Ports(1024, u16::MAX)],
                    ..Traffic::default()
                }
                .matches(self.node),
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
        self.clamp_mss_of_balancers();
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
        // No rule of the file can cut the node off from its routers.
        let (routers, clients): (Vec<_>, Vec<_>) = implied::listeners(cluster, filter)
            .into_iter()
            .partition(|listener| listener.name == implied::PEERINGS);
        let [first, rest] = self.written();
        self.admit_listeners(&routers);
        self.add_written(&first);
        self.add(own, "ping", PING, "accept");
        self.admit_listeners(&clients);
        self.add_written(&rest);
        self.passive_ftp();
        self.drop_the_rest();
    }

    fn admit_listeners(&mut self, listeners: &[Listener]) {
        for Listener { line, name, traffic } in listeners {
            self.admit(*line, name, traffic.matches(self.node));
            // A service's rule would open its port on this VIP too.
            let shares_port = |other: &Listener| {
                other.traffic.to.is_empty() && other.traffic.has_port_of(traffic)
            };
            if !traffic.from.is_empty()
                && !traffic.to.is_empty()
                && listeners.iter().any(shares_port)
            {
                self.add(
                    *line,
                    "not in `from`",
                    Traffic { from: Vec::new(), ..traffic.clone() }.matches(self.node),
                    "drop",
                );
            }
        }
    }
}
