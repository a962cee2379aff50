//! The rules of `[[nat]]`.

use kodo_settings::filter::{Chain, Forwarding, SourceNat, Translations};

use super::condition::{Action, Condition, PacketSide, Selection, narrow};
use super::rules::RuleBuilder;
use crate::cluster::filter::{IpProtocol, Nat, PortRange, Traffic};
use crate::cluster::{Filter, Network, Node};

impl Nat {
    /// The inside hosts whose source address is translated to the VIP. Empty for port forwarding.
    pub(super) fn inside_hosts(&self) -> Vec<Network> {
        match self.to {
            Some(host) => {
                if self.is_one_to_one {
                    vec![host.address.into()]
                } else {
                    Vec::new()
                }
            }
            None => self.traffic.from.clone(),
        }
    }

    /// Selects the packets whose source is translated: those from the inside hosts that leave on
    /// the VIP's LAN, unless their destination is in `except`.
    pub(super) fn outgoing_packets(&self, node: &Node) -> Selection {
        let traffic = Traffic {
            from: self.inside_hosts(),
            lans: [None, Some(self.lan)],
            ..Traffic::default()
        };
        let except = self
            .except
            .iter()
            .copied()
            .filter(|network| network.0.address.is_ipv4() == self.address.is_ipv4());
        let except = Some(Condition::NotAddress(PacketSide::Destination, except.collect()))
            .filter(|except| !except.is_trivial());
        if traffic.from.is_empty() {
            Vec::new()
        } else {
            narrow(traffic.matches(node), except.as_slice())
        }
    }
}

impl Filter {
    /// The `[[nat]]` tables in the order in which they are tried. One-to-one NAT comes first, so
    /// that a host's own mapping wins over that of its network.
    fn ordered_nat(&self) -> impl Iterator<Item = &Nat> {
        let (whole, others): (Vec<_>, Vec<_>) = self.nat.iter().partition(|nat| nat.is_one_to_one);
        whole.into_iter().chain(others)
    }

    /// The NAT tables as plain data, from which a node can tell how a new flow would be translated.
    pub(super) fn translations(&self) -> Translations {
        let cidrs = |networks: &[Network]| networks.iter().map(|network| network.0).collect();
        let mut all = Translations::default();
        for nat @ Nat { address, traffic, .. } in self.ordered_nat() {
            all.forwardings.extend(nat.to.map(|to| {
                Forwarding {
                    from: cidrs(&traffic.from),
                    address: *address,
                    udp: traffic.udp.iter().map(|&PortRange(first, last)| (first, last)).collect(),
                    protocols: (!nat.is_one_to_one)
                        .then(|| traffic.protocols.iter().map(|protocol| protocol.0).collect()),
                    to,
                }
            }));
            all.sources.push(SourceNat {
                from: cidrs(&nat.inside_hosts()),
                except: cidrs(&nat.except),
                address: *address,
            });
        }
        all
    }
}

/// What source NAT does to the ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SourcePortPolicy {
    /// Kept where possible, outside the listeners' ports and the free range.
    Kept,
    Replaced,
}

impl RuleBuilder<'_> {
    /// Adds the source NAT and destination NAT rules of all `[[nat]]` tables.
    pub(super) fn add_nat_rules(&mut self) {
        for nat in self.filter.ordered_nat() {
            let node = self.node;
            self.translate_source(nat, nat.outgoing_packets(node), SourcePortPolicy::Kept);
            let Some(host) = nat.to else { continue };
            self.chain = Chain::DestinationNat;
            let reason = if nat.is_one_to_one { "one-to-one NAT" } else { "port forwarding" };
            self.add(nat.line, reason, nat.traffic.matches(node), Action::Dnat(host));
            // The host would answer its neighbours directly.
            let near = node
                .nics
                .iter()
                .flat_map(|nic| &nic.addresses)
                .find(|own| own.contains(host.address));
            let neighbours = near.map(|own| {
                vec![
                    Condition::Forwarded,
                    Condition::Address(PacketSide::Source, vec![Network::of(*own)]),
                    Condition::Address(PacketSide::Destination, vec![host.address.into()]),
                ]
            });
            self.translate_source(
                nat,
                neighbours.into_iter().collect::<Vec<_>>(),
                SourcePortPolicy::Replaced,
            );
        }
    }

    /// Adds rules that replace the source of `packets` by the VIP, unless an earlier rule has the
    /// same conditions.
    fn translate_source(
        &mut self,
        Nat { line, address, is_one_to_one, .. }: &Nat,
        packets: Selection,
        ports: SourcePortPolicy,
    ) {
        // The node's own packets keep their source, because a standby lacks the VIP.
        let packets = narrow(packets, &[Condition::ForeignSource]);
        self.chain = Chain::SourceNat;
        if self
            .all
            .iter()
            .any(|rule| rule.chain == Chain::SourceNat && packets.contains(&rule.conditions))
        {
            return;
        }
        if let Some(free) = self.free_ports(*address).filter(|_| !is_one_to_one) {
            // The range's own ports stay in it, and those of listeners must go there.
            let replaceable = self.untracked_ports(*address).concat().into_iter().chain([free]);
            let mut with_ports = vec![Condition::Protocol(vec![IpProtocol::TCP, IpProtocol::UDP])];
            with_ports.extend(
                (ports == SourcePortPolicy::Kept)
                    .then(|| Condition::SourcePort(replaceable.collect())),
            );
            self.add(
                *line,
                "source NAT",
                narrow(packets.clone(), &with_ports),
                Action::Snat(*address, Some(free)),
            );
        }
        // Without a range, the kernel keeps a free port, and replaces a reserved one by another
        // reserved one.
        self.add(*line, "source NAT", packets, Action::Snat(*address, None));
    }
}
