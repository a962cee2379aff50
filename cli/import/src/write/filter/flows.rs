//! Picks a sample connection for each old forwarding rule and each pair of LANs. This is part of
//! the writer, because the LANs have no addresses before then.

use std::net::{IpAddr, Ipv6Addr};

use kodo_config::filter::packet::Packet;

use super::FilterWriter;
use crate::model::behaviour::RoutedConnection;
use crate::model::firewall::flatten::FinalRule;
use crate::model::firewall::packets::{PacketField, PacketSet, TCP, TooComplex, UDP, overlap};
use crate::model::firewall::ranges::Ranges;
use crate::model::firewall::rule::Rule;
use crate::model::firewall::{Hook, Verdict};
use crate::write::CLIENT_PORT;
use crate::write::network::is_unicast;

/// The maximum number of sample connections. Each is traced through all rules.
const FLOWS: usize = 256;
/// How many addresses of a range are tried in search of an address that the cluster does not own.
const CANDIDATES: usize = 64;

impl FilterWriter<'_> {
    /// Records the connections that the `old` decisions accepted.
    pub(super) fn record_flows(&mut self, old: &[FinalRule]) -> Result<(), TooComplex> {
        let mut translations = Vec::new();
        for chain in self.chains.iter().filter(|chain| chain.hook == Some(Hook::SourceNat)) {
            translations.extend(chain.flatten(self.chains, &self.packets(Hook::SourceNat))?);
        }
        let lans: Vec<_> = self.lans().numbers().collect();
        let pairs: Vec<_> = lans
            .iter()
            .flat_map(|from| lans.iter().filter(move |to| *to != from).map(move |to| (*from, *to)))
            .collect();
        let accepted = old
            .iter()
            .enumerate()
            .filter(|(_, decision)| decision.has_certain_verdict(&Verdict::Accept));
        let flow =
            |((at, FinalRule { rule, packets }), lans): ((usize, &FinalRule), &(u128, u128))| {
                let (packet, point) =
                    packets.iter().find_map(|packets| self.sample(packets, *lans))?;
                let decides = |decision: &&FinalRule| {
                    overlap(&decision.packets, std::slice::from_ref(&point))
                };
                let translation = translations
                    .iter()
                    .find(decides)
                    .map(|decision| &decision.rule)
                    .filter(|rule| matches!(rule.verdict, Verdict::Source(_)));
                let is_first = !old[..at].iter().any(|earlier| decides(&earlier));
                is_first.then(|| RoutedConnection {
                    place: rule.place.clone(),
                    label: rule.text.clone(),
                    packet,
                    translation: translation.map(Rule::identity),
                })
            };
        self.draft.behaviour.flows = accepted
            .flat_map(|decision| pairs.iter().map(move |lans| (decision, lans)))
            .filter_map(flow)
            .take(FLOWS)
            .collect();
        Ok(())
    }

    /// Picks a packet from `packets` that goes from a host behind `from_lan` to a host behind
    /// `to_lan`. Returns the packet, and a set that contains only this packet.
    fn sample(
        &self,
        packets: &PacketSet,
        (from_lan, to_lan): (u128, u128),
    ) -> Option<(Packet, PacketSet)> {
        let [from, to] = packets.versions().find_map(|is_ipv4| {
            let host =
                |side, lan| self.host_behind(lan, &packets[side].and(&Ranges::version(is_ipv4)));
            Some([host(PacketField::From, from_lan)?, host(PacketField::To, to_lan)?])
        })?;
        let protocols = &packets[PacketField::Protocol];
        let protocol = [TCP, UDP]
            .into_iter()
            .find(|own| protocols.has(*own))
            .or(protocols.numbers().next())?;
        let port = packets[PacketField::Port].numbers().next()?;
        let fields = [
            (PacketField::In, from_lan),
            (PacketField::Out, to_lan),
            (PacketField::Translated, 0),
            (PacketField::Protocol, protocol),
            (PacketField::Port, port),
        ];
        let point = fields.into_iter().fold(
            packets
                .with(PacketField::From, Ranges::host(from))
                .with(PacketField::To, Ranges::host(to)),
            |point, (field, value)| point.only(field, &Ranges::of([value])),
        );
        let packet = Packet {
            protocol: protocol.try_into().ok()?,
            from: (from, CLIENT_PORT).into(),
            to: (to, port.try_into().ok()?).into(),
        };
        (!point.is_empty()).then_some((packet, point))
    }

    /// Picks a host from `addresses` that is on `lan`, or else behind a gateway of `lan`.
    fn host_behind(&self, lan: u128, addresses: &Ranges) -> Option<IpAddr> {
        let own = Ranges::of([lan]);
        let near = addresses
            .and(&self.networks_on(&own))
            .without(&self.networks_on(&self.lans().without(&own)));
        let far = addresses.without(&self.networks_on(&self.lans()));
        let gateways = self.network.lans().nth(lan.try_into().ok()?)?.gateways;
        let far = gateways.iter().map(|gateway| far.and(&Ranges::version(gateway.is_ipv4())));
        let is_host = |address: &IpAddr| {
            is_unicast(*address)
                && !self.network.is_own(*address)
                && self.draft.vips().all(|vip| vip.address != *address)
        };
        let first = |(first, last): (u128, u128)| {
            (first.midpoint(last)..=last)
                .take(CANDIDATES)
                .map(|number| Ipv6Addr::from(number).to_canonical())
                .find(is_host)
        };
        [near].into_iter().chain(far).find_map(|ranges| ranges.iter().find_map(first))
    }
}
