//! Follows the first packet of a connection through a node that has all VIPs, as the kernel would.

use core::net::{IpAddr, SocketAddr};

use kodo_settings::filter::{Chain, Rule};
use kodo_settings::network::Cidr;
use serde::Serialize;

use super::condition::{Action, Condition, ConntrackState, PacketSide};
use super::implied;
use super::rules::{RuleBuilder, TypedRule};
use crate::cluster::filter::{IpProtocol, PortRange, Traffic};
use crate::cluster::{Cluster, Filter, Network, NicRole, Node};
use crate::shared::changes::comma_list;

/// A SYN, a datagram, an echo request, or a packet of another protocol.
#[derive(Clone, Copy, Debug)]
pub struct Packet {
    /// Its IP protocol.
    pub protocol: u8,
    /// Its source. Only TCP and UDP have ports.
    pub from: SocketAddr,
    /// Its destination.
    pub to: SocketAddr,
}

/// Where a packet ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// A rule drops it, or the node cannot route it.
    Dropped,
    /// The node routes it to another host.
    Forwarded,
    /// A balancer, a proxy, a service or the node itself gets it.
    Delivered,
    /// It passes the filter, but the cluster file has nothing that listens there.
    Unclaimed,
}

/// What happens to a packet.
#[derive(Clone, Debug)]
pub struct Trace {
    /// The port on which it arrives.
    pub port: String,
    /// The rules that it meets, in their order.
    pub rules: Vec<Rule>,
    /// Where it ends.
    pub fate: Outcome,
    /// Whether source NAT applies to it.
    pub is_translated: bool,
    /// The packet's fate, described in a sentence.
    pub text: String,
}

/// The state of a packet while it is traced. Links are numbered as in [`Condition::Link`].
struct PacketTracer {
    packet: Packet,
    sent_to: SocketAddr,
    arrives_on: usize,
    leaves_on: Option<usize>,
    own_addresses: Vec<IpAddr>,
    is_tracked: bool,
    is_offered: bool,
    is_translated: bool,
    matched_rules: Vec<Rule>,
}

impl PacketTracer {
    /// Whether the packet, at this point of its way, meets a rule's condition.
    fn meets_condition(&self, condition: &Condition) -> bool {
        let Packet { protocol, from, to } = self.packet;
        let protocol = IpProtocol(protocol);
        let is_in = |side: &PacketSide, networks: &[Network]| {
            networks.iter().any(|network| network.0.contains(side.choose(from, to).ip()))
        };
        let has_port = |end: SocketAddr, ports: &[PortRange]| {
            PortRange(end.port(), end.port()).overlaps_any(ports)
        };
        match condition {
            Condition::Link(side, links) => side
                .choose(Some(self.arrives_on), self.leaves_on)
                .is_some_and(|link| links.contains(&link)),
            Condition::ArrivesNotOn(link) => self.arrives_on != *link,
            Condition::ChangesLink(links) => {
                self.leaves_on != Some(self.arrives_on) || !links.contains(&self.arrives_on)
            }
            Condition::Address(side, networks) => is_in(side, networks),
            Condition::NotAddress(side, networks) => !is_in(side, networks),
            Condition::ForeignSource => !self.own_addresses.contains(&from.ip()),
            Condition::NotRouted => self.is_local(),
            Condition::Protocol(protocols) => protocols.contains(&protocol),
            Condition::NotProtocol(protocols) => !protocols.contains(&protocol),
            Condition::Port(wanted, side, ports) => {
                *wanted == protocol && has_port(side.choose(from, to), ports)
            }
            Condition::SourcePort(ports) => has_port(from, ports),
            Condition::Socket(wanted, side, all) => {
                *wanted == protocol && all.contains(&side.choose(from, to))
            }
            Condition::Syn => protocol == IpProtocol::TCP,
            Condition::Ping(wanted) => *wanted == protocol,
            Condition::Tracked(tracking) => self.is_tracked && *tracking == ConntrackState::New,
            Condition::Forwarded => to != self.sent_to,
            Condition::SentTo(addresses) => addresses.contains(&self.sent_to.ip()),
            Condition::Offered => self.is_offered,
            Condition::Loopback
            | Condition::NoSyn
            | Condition::VitalIcmp(_)
            | Condition::ErrorAbout(_) => false,
        }
    }

    /// Whether the packet is addressed to the node itself, and so is not routed.
    fn is_local(&self) -> bool {
        let to = self.packet.to.ip();
        to.is_multicast() || self.own_addresses.contains(&to)
    }

    /// Runs the packet through a chain, and records each rule that matches. Returns the action that
    /// ends the chain, or as the error a sentence that names the rule that drops the packet.
    fn run_chain(&mut self, rules: &[TypedRule], chain: Chain) -> Result<Action, String> {
        for rule in rules.iter().filter(|rule| rule.chain == chain) {
            if rule.conditions.iter().all(|condition| self.meets_condition(condition)) {
                self.matched_rules.push(rule.to_nft());
                match rule.action {
                    Action::MarkConnection(_) | Action::ClampMss(_) => {}
                    Action::Drop => {
                        return Err(format!("dropped by line {}: {}", rule.line, rule.reason));
                    }
                    action => return Ok(action),
                }
            }
        }
        Ok(Action::Accept)
    }

    /// Runs the packet through all chains in the kernel's order. Returns its fate with a sentence
    /// that describes it, or as the error a sentence that says why the packet is dropped.
    fn follow(&mut self, cluster: &Cluster, node: &Node) -> Result<(Outcome, String), String> {
        let rules = cluster
            .filter
            .as_ref()
            .map(|filter| RuleBuilder::of(cluster, filter, node))
            .unwrap_or_default();
        self.is_tracked = self.run_chain(&rules, Chain::RawInput)? != Action::SkipTracking;
        if self.is_tracked
            && let Action::Dnat(host) = self.run_chain(&rules, Chain::DestinationNat)?
        {
            self.packet.to = (host.address, host.port.unwrap_or(self.sent_to.port())).into();
        }
        if self.is_local() {
            self.is_offered = self.run_chain(&rules, Chain::Input)? == Action::OfferToBalancers;
            let Some(receiver) = self.receiver(cluster, node) else {
                self.run_chain(&rules, Chain::AfterBalancers)?;
                return Ok((
                    Outcome::Unclaimed,
                    "reaches the node, but the cluster file has nothing that listens there".into(),
                ));
            };
            return Ok((Outcome::Delivered, receiver));
        }
        let arrival = self.arrives_on - 1;
        let to = self.packet.to;
        if !node.nics[arrival].forward {
            let port = Cluster::port_name(node, arrival);
            return Err(format!(
                "dropped: {} is not an address of the cluster, and the port {port} lacks `forward = true`",
                to.ip()
            ));
        }
        let exit = port_with_route_to(cluster, node, to.ip())
            .ok_or_else(|| format!("dropped: {} has no route to {}", node.name, to.ip()))?;
        self.leaves_on = Some(exit + 1);
        self.run_chain(&rules, Chain::Forward)?;
        let mut source = self.packet.from.ip();
        if self.is_tracked
            && let Action::Snat(address, _) = self.run_chain(&rules, Chain::SourceNat)?
        {
            source = address;
            self.is_translated = true;
        }
        let host = if to.port() == 0 { to.ip().to_string() } else { to.to_string() };
        Ok((
            Outcome::Forwarded,
            format!(
                "forwarded on {} to {host}, with the source {source}",
                Cluster::port_name(node, exit)
            ),
        ))
    }

    /// A sentence that names the listener that receives this local packet; `None` if nothing
    /// listens.
    fn receiver(&self, cluster: &Cluster, node: &Node) -> Option<String> {
        if [IpProtocol::ICMP, IpProtocol::ICMPV6].contains(&IpProtocol(self.packet.protocol)) {
            return Some("answered by the node".into());
        }
        let own = node
            .nics
            .iter()
            .filter(|nic| nic.role != NicRole::Crossover)
            .flat_map(|nic| &nic.addresses);
        let has_api = own.map(|cidr| cidr.address).any(|address| address == self.packet.to.ip());
        let mut listeners =
            implied::listeners(cluster, &Filter::default()).into_iter().filter(|listener| {
                has_api || ![implied::API, implied::SNMP].contains(&&*listener.name)
            });
        let listener = listeners.find(|listener| {
            let selection = Traffic { from: Vec::new(), ..listener.traffic.clone() }.matches(node);
            selection.iter().any(|conditions| {
                conditions.iter().all(|condition| self.meets_condition(condition))
            })
        })?;
        let balancer = cluster
            .balancers
            .iter()
            .find(|balancer| listener.name == format!("balancer {}", balancer.name));
        let proxy =
            cluster.proxies.iter().find(|proxy| listener.name == format!("proxy {}", proxy.name));
        let balanced = balancer
            .into_iter()
            .flat_map(|balancer| &balancer.servers)
            .map(|server| server.endpoint);
        let proxied =
            proxy.into_iter().flat_map(|proxy| &proxy.routes).flat_map(|route| &route.servers);
        let servers: Vec<_> = balanced.chain(proxied.map(|server| server.address.into())).collect();
        Some(if servers.is_empty() {
            format!("delivered to {}", listener.name)
        } else {
            format!("delivered to {}, with the servers {}", listener.name, comma_list(servers))
        })
    }
}

/// The position of the port with the most specific route to an address.
fn port_with_route_to(cluster: &Cluster, node: &Node, address: IpAddr) -> Option<usize> {
    let mut routes = Vec::new();
    for (position, nic) in node.nics.iter().enumerate() {
        let default = nic.gateways.iter().map(|gateway| Cidr { address: *gateway, prefix: 0 });
        let networks = nic.addresses.iter().copied().chain(nic.routes.iter().map(|route| route.to));
        routes.extend(networks.chain(default).map(|network| (network, position)));
    }
    for vip in cluster.vips.iter().filter(|vip| !vip.routed) {
        if let Some((position, _)) = Cluster::ports(node, NicRole::Lan).nth(vip.lan) {
            routes.extend(vip.addresses.iter().map(|network| (*network, position)));
        }
    }
    routes.retain(|(network, _)| network.contains(address));
    routes
        .iter()
        .min_by_key(|(network, _)| core::cmp::Reverse(network.prefix))
        .map(|(_, position)| *position)
}

/// Traces a packet through a node's rules. The packet arrives on the port named `port`, or by
/// default on the port that has the route to its source.
///
/// # Errors
/// If the port is unknown, or if no port is named and the node has no route to the source.
pub fn follow(
    cluster: &Cluster,
    node: &Node,
    packet: Packet,
    port: Option<&str>,
) -> Result<Trace, String> {
    let names: Vec<_> =
        (0..node.nics.len()).map(|position| Cluster::port_name(node, position)).collect();
    let arrival = match port {
        Some(port) => names
            .iter()
            .position(|name| name == port)
            .ok_or_else(|| format!("{} has no port {port:?}", node.name)),
        None => port_with_route_to(cluster, node, packet.from.ip()).ok_or_else(|| {
            format!("{} has no route to {}, so it could not answer", node.name, packet.from.ip())
        }),
    };
    let arrival =
        arrival.map_err(|why| format!("{why}\n  try: --port with one of {}", names.join(", ")))?;
    let own = node.nics.iter().flat_map(|nic| &nic.addresses).chain(cluster.vip_addresses());
    let mut tracer = PacketTracer {
        packet,
        sent_to: packet.to,
        arrives_on: arrival + 1,
        leaves_on: None,
        own_addresses: own.map(|cidr| cidr.address).collect(),
        is_tracked: false,
        is_offered: false,
        is_translated: false,
        matched_rules: Vec::new(),
    };
    let (fate, text) = tracer.follow(cluster, node).unwrap_or_else(|why| (Outcome::Dropped, why));
    Ok(Trace {
        port: names[arrival].clone(),
        rules: tracer.matched_rules,
        fate,
        is_translated: tracer.is_translated,
        text,
    })
}
