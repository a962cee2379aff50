//! Writes `[[nat]]`.

use std::net::IpAddr;

use kodo_config::cluster::Endpoint;

use super::forwarded::ForwardedPort;
use super::{FilterWriter, keys};
use crate::model::firewall::flatten::FinalRule;
use crate::model::firewall::packets::{
    PacketField, PacketSet, TooComplex, common, overlap, without,
};
use crate::model::firewall::ranges::{Ranges, number};
use crate::model::firewall::{Hook, Rule, Verdict};
use crate::model::names::quoted;
use crate::model::network::Vip;
use crate::model::note::Importance;
use crate::model::section::TomlKeys;

/// The hosts that appear as a VIP on its LAN, towards some destinations.
struct SourceNat {
    rule: Rule,
    vip: Vip,
    packets: PacketSet,
}

/// The keys that name the VIP in a `[[nat]]` table.
fn vip_keys(vip: &Vip) -> TomlKeys {
    // A placeholder address appears only in its `[[vip]]`, so the operator replaces it only once.
    let address = vip.review_hint.is_none().then(|| ("address", quoted(vip.address)));
    [("vip", quoted(&vip.name))].into_iter().chain(address).collect()
}

fn lan_of(vip: &Vip) -> u128 {
    vip.lan as u128
}

/// Whether these packets are selected regardless of their protocol, and of whether their
/// destination was translated. Source NAT can express nothing else.
fn is_by_address(packets: &PacketSet) -> bool {
    packets.has_all(PacketField::Protocol) && packets.has_all(PacketField::Translated)
}

impl FilterWriter<'_> {
    /// Adds all `[[nat]]` tables to the draft, and returns the forwarded ports.
    pub(super) fn write_nat(&mut self) -> Result<Vec<ForwardedPort>, TooComplex> {
        let mut ports = Vec::new();
        for decision in self.translations(Hook::DestinationNat)? {
            self.add_forwarded_ports(&decision, &mut ports)?;
        }
        let mut sources = Vec::new();
        for decision in self.translations(Hook::SourceNat)? {
            self.add_sources(&decision, &ports, &mut sources);
        }
        for position in 0..ports.len() {
            let port = &ports[position];
            let host = Ranges::host(ports[position].to.address);
            // One-to-one NAT fits if all traffic of a VIP goes to one host, and no other host uses
            // that VIP.
            let is_whole = port.to.port.is_none()
                && port.packets.has_all(PacketField::Protocol)
                && port.packets.has_all_addresses(PacketField::From);
            let mut users = sources.iter().filter(|source| source.vip.address == port.vip.address);
            let is_alone =
                ports.iter().filter(|other| other.vip.address == port.vip.address).count() == 1;
            if is_whole && is_alone && users.all(|source| source.packets[PacketField::From] == host)
            {
                self.write_one_to_one(port, &mut sources);
                ports[position].is_one_to_one = true;
            } else {
                self.write_forwarded_port(port, &ports[..position])?;
            }
        }
        for SourceNat { rule, vip, packets } in sources {
            let is_ipv4 = vip.address.is_ipv4();
            let lists = [
                ("from", packets[PacketField::From].networks(is_ipv4)),
                ("except", packets[PacketField::To].complement().networks(is_ipv4)),
            ];
            let lists = lists.iter().filter_map(|(key, networks)| keys::list(key, networks));
            self.add_table(&rule, "[[nat]]", vip_keys(&vip).into_iter().chain(lists).collect());
        }
        Ok(ports)
    }

    /// The NAT rules of a hook, each without the packets that earlier rules exempt. Reports the
    /// rules that cannot be expressed.
    fn translations(&mut self, hook: Hook) -> Result<Vec<FinalRule>, TooComplex> {
        let mut chains: Vec<_> =
            self.chains.iter().filter(|chain| chain.hook == Some(hook)).collect();
        chains.sort_by_key(|chain| chain.priority);
        let mut translations = Vec::new();
        for chain in chains {
            let mut exempt = Vec::new();
            for FinalRule { rule, packets } in self.flatten(chain, hook)? {
                let is_expressible =
                    |packets: &PacketSet| hook == Hook::DestinationNat || is_by_address(packets);
                match (&rule.verdict, &rule.unknown) {
                    (Verdict::Accept, None) if packets.iter().all(is_expressible) => {
                        exempt.extend(packets);
                    }
                    (Verdict::Source(_) | Verdict::Destination(_), None) => {
                        let packets = without(&packets, &exempt)?;
                        if packets.is_empty() {
                            self.report(
                                Importance::Unneeded,
                                &rule,
                                "not needed: no packet gets this far",
                            );
                        }
                        translations
                            .extend((!packets.is_empty()).then_some(FinalRule { rule, packets }));
                    }
                    (Verdict::Accept | Verdict::Return | Verdict::Drop, _) => {
                        self.report(
                            Importance::Opened,
                            &rule,
                            "it is not imported, so later rules may translate its packets",
                        );
                    }
                    (_, unknown) => {
                        let unknown = unknown.as_deref().unwrap_or("its action");
                        self.report(
                            Importance::Lost,
                            &rule,
                            &format!("`{unknown}` cannot be expressed"),
                        );
                    }
                }
            }
        }
        Ok(translations)
    }

    /// Adds to `ports` what a destination NAT rule forwards at each VIP, except the packets that an
    /// earlier port sends to another host. Reports what cannot be forwarded.
    fn add_forwarded_ports(
        &mut self,
        FinalRule { rule, packets }: &FinalRule,
        ports: &mut Vec<ForwardedPort>,
    ) -> Result<(), TooComplex> {
        let Verdict::Destination(target) = &rule.verdict else { return Ok(()) };
        let Some(to) = Endpoint::read(target) else {
            self.report(Importance::Lost, rule, "`to` takes one address with at most one port");
            return Ok(());
        };
        let vips: Vec<_> = self
            .draft
            .vips()
            .filter(|vip| vip.address.is_ipv4() == to.address.is_ipv4())
            .cloned()
            .collect();
        let addresses = Ranges::of(vips.iter().map(|vip| number(vip.address)));
        let mut found = Vec::new();
        let names_vips = addresses.covers(&rule.packets[PacketField::To]);
        for vip in vips {
            // A rule for an interface means the addresses of that interface.
            let selects = |packets: &&PacketSet| {
                !packets.has_all_addresses(PacketField::To)
                    || packets[PacketField::In].has(lan_of(&vip))
            };
            let at_vip = [PacketSet::default()
                .with(PacketField::To, Ranges::host(vip.address))
                .with(PacketField::Translated, Ranges::of([0]))];
            let mut own =
                common(&packets.iter().filter(selects).cloned().collect::<Vec<_>>(), &at_vip);
            found.extend((!own.is_empty()).then(|| vip.address.to_string()));
            for earlier in ports.iter().filter(|earlier| earlier.to != to) {
                let rest = without(&own, std::slice::from_ref(&earlier.packets))?;
                if overlap(&rest, &[earlier.on_all_lans()]) {
                    let why = format!(
                        "a port is forwarded to the same host on every LAN, and {} comes first",
                        earlier.rule.place
                    );
                    self.report(Importance::Lost, rule, &why);
                }
                // Clients that an earlier table selects need not be listed as exceptions.
                if rest.is_empty() || earlier.packets.has_all_addresses(PacketField::From) {
                    own = without(&own, &[earlier.on_all_lans()])?;
                }
            }
            let new = |packets| ForwardedPort {
                rule: rule.clone(),
                vip: vip.clone(),
                to,
                packets,
                is_one_to_one: false,
            };
            ports.extend(own.into_iter().map(new));
        }
        if found.is_empty() {
            self.report(
                Importance::Lost,
                rule,
                "it names no VIP, and no interface with one: only a VIP's ports can be forwarded",
            );
        } else if !names_vips {
            let weight = if rule.packets.has_all_addresses(PacketField::To) {
                Importance::Different
            } else {
                Importance::Lost
            };
            self.report(
                weight,
                rule,
                &format!(
                    "only packets to {} are forwarded, because only a VIP can be translated",
                    found.join(" and ")
                ),
            );
        }
        Ok(())
    }

    /// Adds the `[[nat]]` tables of a port, without the packets that `earlier` ports already
    /// forward to the same target.
    fn write_forwarded_port(
        &mut self,
        port: &ForwardedPort,
        earlier: &[ForwardedPort],
    ) -> Result<(), TooComplex> {
        let same_host = earlier.iter().filter(|other| other.to == port.to);
        for packets in without(
            &[port.on_all_lans()],
            &same_host.map(ForwardedPort::on_all_lans).collect::<Vec<_>>(),
        )? {
            let mut keys = vip_keys(&port.vip);
            let clients = keys::list("from", &keys::networks(&packets, PacketField::From));
            keys.extend(clients.filter(|_| !packets.has_all_addresses(PacketField::From)));
            match port.to.port {
                // `protocols` cannot go to another port.
                Some(_) if packets.has_all(PacketField::Port) => {
                    keys.extend(keys::tcp_and_udp(&packets));
                }
                _ => keys.extend(keys::ports(&packets)),
            }
            keys.push(("to", quoted(port.to)));
            self.add_table(&port.rule, "[[nat]]", keys);
        }
        Ok(())
    }

    /// Adds a `[[nat]]` table with `one_to_one`. That table includes source NAT, so the VIP's
    /// entries are removed from `sources`.
    fn write_one_to_one(
        &mut self,
        ForwardedPort { rule, vip, to, .. }: &ForwardedPort,
        sources: &mut Vec<SourceNat>,
    ) {
        let first = sources.iter().find(|source| {
            source.vip.lan == vip.lan && source.packets[PacketField::From].has(number(to.address))
        });
        if !first.is_some_and(|first| {
            first.vip.address == vip.address && first.packets.has_all_addresses(PacketField::To)
        }) {
            let why = format!(
                "with `one_to_one`, all of the host's own connections on that LAN appear as {}",
                vip.address
            );
            self.report(Importance::Different, rule, &why);
        }
        sources.retain(|source| source.vip.address != vip.address);
        let keys = [("to", quoted(to)), ("one_to_one", "true".to_owned())];
        self.add_table(rule, "[[nat]]", vip_keys(vip).into_iter().chain(keys).collect());
    }

    /// Adds to `sources` one entry for each VIP that a source NAT rule translates to. Reports what
    /// cannot be expressed or works differently.
    fn add_sources(
        &mut self,
        FinalRule { rule, packets }: &FinalRule,
        ports: &[ForwardedPort],
        sources: &mut Vec<SourceNat>,
    ) {
        let Verdict::Source(address) = rule.verdict else { return };
        // Hairpin NAT lets a host's neighbours use its forwarded port. A node does that without a
        // rule.
        let is_hairpin = |packets: &PacketSet| {
            ports.iter().any(|port| {
                let neighbours = self.networks_around(port.to.address);
                let is_near = |side| neighbours.covers(&packets[side]);
                is_near(PacketField::From)
                    && (is_near(PacketField::To)
                        || packets[PacketField::Translated] == Ranges::of([1]))
            })
        };
        if packets.iter().all(is_hairpin) {
            return self.report(Importance::Different, rule, "a forwarded port works from its host's network too, whose hosts then appear as the forwarded VIP");
        }
        if !packets.iter().all(is_by_address) {
            return self.report(
                Importance::Lost,
                rule,
                "source NAT depends only on addresses and LANs",
            );
        }
        let count = sources.len();
        let mut is_partial = false;
        for (packets, lan) in packets
            .iter()
            .flat_map(|packets| packets[PacketField::Out].numbers().map(move |lan| (packets, lan)))
        {
            // Hosts do not reach their own LAN through a router.
            let stays = self.networks_on(&Ranges::of([lan])).covers(&packets[PacketField::From]);
            if stays && rule.packets[PacketField::Out] != Ranges::of([lan]) {
                continue;
            }
            let vips = self.source_vips(lan, packets, address);
            is_partial |= vips.is_empty();
            for vip in vips {
                let mut from =
                    packets[PacketField::From].and(&Ranges::version(vip.address.is_ipv4()));
                if !packets[PacketField::In]
                    .covers(&self.lans().without(&Ranges::of([lan_of(&vip)])))
                {
                    from = from.and(&self.networks_on(&packets[PacketField::In]));
                    self.report(Importance::Different, rule, "the networks of the incoming interface stand for it: add those behind its routers to `from`");
                }
                if address.is_none() {
                    self.report(
                        Importance::Different,
                        rule,
                        &format!(
                            "the VIP {} takes the place of the interface's own address",
                            vip.address
                        ),
                    );
                }
                sources.extend((!from.is_empty()).then(|| SourceNat {
                    rule: rule.clone(),
                    vip,
                    packets: packets.with(PacketField::From, from),
                }));
            }
        }
        if sources.len() == count {
            self.report(
                Importance::Lost,
                rule,
                "it names no VIP on the outgoing LAN: only a VIP can be the translated address",
            );
        } else if is_partial {
            self.report(
                Importance::Different,
                rule,
                "only packets that leave on the VIP's own LAN are translated",
            );
        }
    }

    /// The VIPs that become the source address of these packets when they leave on `lan`: the VIP
    /// with `address`, or for masquerading (`None`) the first VIP of each IP version.
    fn source_vips(&self, lan: u128, packets: &PacketSet, address: Option<IpAddr>) -> Vec<Vip> {
        let first = |is_ipv4| {
            let mut vips = self
                .draft
                .vips()
                .filter(|vip| lan_of(vip) == lan && vip.address.is_ipv4() == is_ipv4);
            vips.find(|vip| address.is_none_or(|address| address == vip.address)).cloned()
        };
        packets.versions().filter_map(first).collect()
    }
}
