//! Assembles the rules of one node, and writes those for its own input.
//!
//! None can cut a heartbeat: packet sockets get their frames before any of these chains.

use kodo_settings::LOCAL_PORTS;
use kodo_settings::balancer::Protocol;
use kodo_settings::filter::{Chain, Rule, Ruleset};

use super::condition::{
    Action, Condition, ConntrackState, PacketSide, Selection, any_of, narrow, select_sockets,
};
use super::implied::{self, Listener};
use super::traffic::link_groups;
use crate::cluster::filter::{IpProtocol, PortRange, Traffic, WrittenRule};
use crate::cluster::{Cluster, Filter, NicRole, Node};

/// The kernel's range for the node's own requests.
pub(super) const EPHEMERAL_PORTS: PortRange = PortRange(*LOCAL_PORTS.start(), *LOCAL_PORTS.end());
const ICMP: [IpProtocol; 2] = [IpProtocol::ICMP, IpProtocol::ICMPV6];

/// A [`Rule`] before it is printed.
pub(super) struct TypedRule {
    pub(super) chain: Chain,
    pub(super) line: u32,
    pub(super) reason: String,
    pub(super) conditions: Vec<Condition>,
    pub(super) action: Action,
    is_public: bool,
}

impl TypedRule {
    /// Converts the rule's conditions and action to `nft` syntax.
    pub(super) fn to_nft(&self) -> Rule {
        Rule {
            chain: self.chain,
            line: self.line,
            reason: self.reason.clone(),
            matches: self.conditions.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
            action: self.action.to_string(),
            is_public: self.is_public,
        }
    }
}

/// Collects the rules of one node. New rules go into `chain`.
pub(super) struct RuleBuilder<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) filter: &'a Filter,
    pub(super) node: &'a Node,
    pub(super) listeners: Vec<Listener>,
    pub(super) chain: Chain,
    pub(super) all: Vec<TypedRule>,
}

impl Cluster {
    /// The rules of a node, if the file has `[filter]` or `[[nat]]`.
    #[must_use]
    pub fn ruleset(&self, node: &Node) -> Option<Ruleset> {
        let filter = self.filter.as_ref()?;
        Some(Ruleset {
            file: self.file_hash(),
            admin_port: self.admin.as_ref().map(|admin| admin.port),
            rules: RuleBuilder::of(self, filter, node).iter().map(TypedRule::to_nft).collect(),
            translations: filter.translations(),
        })
    }
}

impl<'a> RuleBuilder<'a> {
    /// All rules of a node, by chain.
    pub(super) fn of(cluster: &'a Cluster, filter: &'a Filter, node: &'a Node) -> Vec<TypedRule> {
        let listeners = implied::listeners(cluster, filter);
        let mut rules =
            RuleBuilder { cluster, filter, node, listeners, chain: Chain::Input, all: Vec::new() };
        rules.add_input_rules();
        rules.add_forward_rules();
        rules.add_nat_rules();
        rules.exempt_from_tracking();
        rules.all.sort_by_key(|rule| rule.chain);
        rules.all
    }

    /// Adds one rule to the current chain for each alternative in `packets`, except for those that
    /// can never match. `line` is the line of the cluster file that causes the rules.
    pub(super) fn add(&mut self, line: u32, reason: &str, packets: Selection, action: Action) {
        for mut conditions in packets {
            conditions.retain(|condition| !condition.is_trivial());
            if !conditions.iter().any(Condition::is_impossible) {
                let chain = self.chain;
                let reason = reason.to_owned();
                self.all.push(TypedRule {
                    chain,
                    line,
                    reason,
                    conditions,
                    action,
                    is_public: false,
                });
            }
        }
    }

    /// Adds rules that accept `packets`, and marks them as public: they admit hosts other than the
    /// nodes.
    fn admit(&mut self, line: u32, reason: &str, packets: Selection) {
        let first = self.all.len();
        self.add(line, reason, packets, Action::Accept);
        self.all[first..].iter_mut().for_each(|rule| rule.is_public = true);
    }

    /// The cluster file's rules for the current chain, in two parts: all rules up to and including
    /// the last deny rule, and the allow rules after it.
    pub(super) fn written_rules(&self) -> [Vec<&'a WrittenRule>; 2] {
        let is_forward = self.chain == Chain::Forward;
        let mut first: Vec<_> =
            self.filter.rules.iter().filter(|rule| rule.forward == is_forward).collect();
        let rest =
            first.split_off(first.iter().rposition(|rule| rule.denies).map_or(0, |last| last + 1));
        [first, rest]
    }

    /// Adds rules from `[[filter.allow]]` and `[[filter.deny]]` to the current chain.
    pub(super) fn add_written(&mut self, rules: &[&WrittenRule]) {
        for WrittenRule { line, denies, traffic, .. } in rules {
            if *denies {
                self.add(*line, "denied", traffic.matches(self.node), Action::Drop);
            } else {
                self.admit(*line, "allowed", traffic.matches(self.node));
            }
        }
    }

    /// Ends the current chain with a rule that drops everything, if the file has `[filter]`.
    pub(super) fn drop_the_rest(&mut self) {
        self.add(
            self.filter.lines.own,
            "all else",
            // One rule without conditions, or no rule.
            self.filter.drops.then(Vec::new).into_iter().collect::<Vec<_>>(),
            Action::Drop,
        );
    }

    /// Adds the rules for the data connections of FTP balancers. Only IPVS knows their ports, so
    /// all ports from 1024 on are passed to IPVS, and a later chain drops the packets that IPVS
    /// leaves.
    fn admit_passive_ftp(&mut self) {
        for (balancer, line) in self
            .cluster
            .balancers
            .iter()
            .zip(&self.filter.lines.balancers)
            .filter(|(balancer, _)| balancer.protocol == Protocol::Ftp)
        {
            self.chain = Chain::AfterBalancers;
            self.add(*line, "not passive FTP", any_of([Condition::Offered]), Action::Drop);
            self.chain = Chain::Input;
            self.add(
                *line,
                "passive FTP",
                Traffic {
                    from: self.filter.clients.of(&format!("balancer {}", balancer.name)),
                    to: vec![balancer.address.into()],
                    tcp: vec![PortRange(1024, u16::MAX)],
                    ..Traffic::default()
                }
                .matches(self.node),
                Action::OfferToBalancers,
            );
        }
    }

    /// Adds the rules for packets that are addressed to the node itself.
    fn add_input_rules(&mut self) {
        let cluster = self.cluster;
        let filter = self.filter;
        let node = self.node;
        let filter_line = self.filter.lines.own;
        // The kernel would reset a connection whose entry is late. FTP's are picked up after a
        // failover.
        let has_ftp = |at| {
            cluster
                .balancers
                .iter()
                .any(|balancer| balancer.address == at && balancer.protocol == Protocol::Ftp)
        };
        let to: Vec<_> = filter
            .nat
            .iter()
            .filter(|nat| !has_ftp(nat.address))
            .map(|nat| nat.address.into())
            .collect();
        if !to.is_empty() {
            self.add(
                filter_line,
                "unknown to NAT",
                narrow(
                    Traffic { to, ..Traffic::default() }.matches(node),
                    &[Condition::Tracked(ConntrackState::New), Condition::NoSyn],
                ),
                Action::Drop,
            );
        }
        if !filter.drops {
            return;
        }
        self.clamp_mss_of_balancers();
        self.add(
            filter_line,
            "open connections",
            any_of([Condition::NoSyn, Condition::Tracked(ConntrackState::EstablishedOrRelated)]),
            Action::Accept,
        );
        self.add(filter_line, "the node itself", any_of([Condition::Loopback]), Action::Accept);
        self.add(
            filter.lines.nodes,
            "the crossover",
            any_of([Condition::Link(
                PacketSide::Source,
                link_groups(node, NicRole::Crossover).collect(),
            )]),
            Action::Accept,
        );
        let peers = Traffic {
            from: implied::node_addresses(&cluster.nodes),
            udp: PortRange::each([cluster.udp_port]),
            protocols: vec![IpProtocol::TCP],
            ..Traffic::default()
        };
        self.add(filter.lines.nodes, "the other nodes", peers.matches(node), Action::Accept);
        let answers = |servers: &[_], ports| {
            let to_ports = Condition::Port(IpProtocol::UDP, PacketSide::Destination, ports);
            narrow(select_sockets(IpProtocol::UDP, PacketSide::Source, servers), &[to_ports])
        };
        self.add(
            filter_line,
            "answers",
            answers(&implied::vital_servers(cluster), vec![EPHEMERAL_PORTS]),
            Action::Accept,
        );
        // These would only be counted as drops.
        let witness: Vec<_> =
            cluster.witness.iter().map(|witness| (witness.address, witness.port).into()).collect();
        self.add(
            filter_line,
            "the witness",
            answers(&witness, PortRange::each([kodo_node::WITNESS_PORT])),
            Action::Accept,
        );
        self.add(filter_line, "ICMP", any_of(ICMP.map(Condition::VitalIcmp)), Action::Accept);
        // No rule of the file can cut the node off from its routers.
        let (routers, clients): (Vec<_>, Vec<_>) = implied::listeners(cluster, filter)
            .into_iter()
            .partition(|listener| listener.name == implied::PEERINGS);
        let [up_to_last_deny, later_rules] = self.written_rules();
        self.admit_listeners(&routers);
        self.add_written(&up_to_last_deny);
        self.add(filter_line, "ping", any_of(ICMP.map(Condition::Ping)), Action::Accept);
        self.admit_listeners(&clients);
        self.add_written(&later_rules);
        self.admit_passive_ftp();
        self.drop_the_rest();
    }

    /// Adds rules that accept the clients of each listener.
    fn admit_listeners(&mut self, listeners: &[Listener]) {
        for Listener { line, name, traffic } in listeners {
            self.admit(*line, name, traffic.matches(self.node));
            // A service's rule would open its port on this VIP too.
            let shares_port = |other: &Listener| {
                other.traffic.to.is_empty() && other.traffic.shares_port_with(traffic)
            };
            if !traffic.from.is_empty()
                && !traffic.to.is_empty()
                && listeners.iter().any(shares_port)
            {
                self.add(
                    *line,
                    "not in `from`",
                    Traffic { from: Vec::new(), ..traffic.clone() }.matches(self.node),
                    Action::Drop,
                );
            }
        }
    }
}
