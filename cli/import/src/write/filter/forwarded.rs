//! A forwarded port needs no rule, and works on every LAN. This adds the rules that limit it as
//! before.

use std::net::IpAddr;

use kodo_config::cluster::Endpoint;

use super::FilterWriter;
use crate::model::firewall::flatten::{FinalRule, split_by_verdict};
use crate::model::firewall::packets::{PacketField, PacketSet, TooComplex, overlap, without};
use crate::model::firewall::ranges::{Ranges, network, number};
use crate::model::firewall::{Hook, Rule, Verdict};
use crate::model::network::Vip;
use crate::model::note::Importance;

/// The value of [`PacketField::Translated`] for a packet that still has its original destination.
const UNTRANSLATED: u128 = 0;
/// The value of [`PacketField::Translated`] for a packet whose destination was translated.
const TRANSLATED: u128 = 1;

pub(super) struct ForwardedPort {
    pub(super) rule: Rule,
    pub(super) vip: Vip,
    pub(super) to: Endpoint,
    /// Before their translation.
    pub(super) packets: PacketSet,
    pub(super) is_one_to_one: bool,
}

impl ForwardedPort {
    /// The port's packets, whichever LAN they arrive on.
    pub(super) fn on_all_lans(&self) -> PacketSet {
        self.packets.with(PacketField::In, PacketField::In.all())
    }
}

/// The same packets marked as not translated, as if sent straight to the host. The rules of a
/// cluster file do not distinguish the two.
fn as_untranslated(packets: &[PacketSet]) -> Vec<PacketSet> {
    packets
        .iter()
        .map(|packets| packets.with(PacketField::Translated, Ranges::of([UNTRANSLATED])))
        .collect()
}

/// Keeps the `parts` that have at least one packet outside `decided`. A part is not trimmed to
/// those packets, which keeps its table short.
pub(super) fn undecided(
    parts: Vec<PacketSet>,
    decided: &[PacketSet],
) -> Result<Vec<PacketSet>, TooComplex> {
    let mut open = Vec::new();
    for part in parts {
        if !without(std::slice::from_ref(&part), decided)?.is_empty() {
            open.push(part);
        }
    }
    Ok(open)
}

impl FilterWriter<'_> {
    /// The networks on these LANs, and behind their routers.
    pub(super) fn networks_on(&self, lans: &Ranges) -> Ranges {
        let lans = (0..).zip(self.network.lans()).filter(|(lan, _)| lans.has(*lan));
        lans.flat_map(|(_, lan)| lan.networks)
            .map(|cidr| network(cidr.address, cidr.prefix))
            .collect()
    }

    /// The LAN through which a host is reached; all LANs if none has its network.
    fn lans_towards(&self, host: IpAddr) -> Ranges {
        let lans = self.lans();
        let own =
            lans.numbers().find(|lan| self.networks_on(&Ranges::of([*lan])).has(number(host)));
        own.map_or(lans.clone(), |lan| Ranges::of([lan]))
    }

    /// The networks on the LAN of a host.
    pub(super) fn networks_around(&self, host: IpAddr) -> Ranges {
        self.networks_on(&self.lans_towards(host))
    }

    /// The packets of a forwarded port that arrive on `lans`, as the filter sees them: after their
    /// destination was translated.
    fn translated(
        &self,
        ForwardedPort { packets, to, .. }: &ForwardedPort,
        lans: &Ranges,
    ) -> PacketSet {
        let ports =
            to.port.map_or(packets[PacketField::Port].clone(), |port| Ranges::of([port.into()]));
        let fields = [
            (PacketField::In, lans.clone()),
            (PacketField::Out, self.lans_towards(to.address)),
            (PacketField::Translated, Ranges::of([TRANSLATED])),
            (PacketField::From, packets[PacketField::From].clone()),
            (PacketField::To, Ranges::host(to.address)),
            (PacketField::Protocol, packets[PacketField::Protocol].clone()),
            (PacketField::Port, ports),
        ];
        fields.into_iter().fold(self.packets(Hook::Forward), |packets, (field, values)| {
            packets.with(field, values)
        })
    }

    /// Returns the `new` decisions with rules added, so that forwarded ports admit the same clients
    /// as the `old` decisions did. Reports the differences that remain.
    pub(super) fn limit_forwarded_ports(
        &mut self,
        ports: &[ForwardedPort],
        old: &[FinalRule],
        mut new: Vec<FinalRule>,
    ) -> Result<Vec<FinalRule>, TooComplex> {
        // For each port, the packets that the old rules accepted.
        let mut admitted = Vec::new();
        for port in ports {
            let [accepted, _] =
                split_by_verdict(old, &[self.translated(port, &port.packets[PacketField::In])])?;
            admitted.push(as_untranslated(&accepted));
        }
        let decision = |port: &ForwardedPort, verdict, packets: Vec<PacketSet>| {
            // The host's address selects its LAN.
            let packets = packets
                .iter()
                .map(|packets| packets.with(PacketField::Out, PacketField::Out.all()))
                .collect();
            FinalRule { rule: Rule { verdict, ..port.rule.clone() }, packets }
        };
        // Allow the admitted packets that the new rules would drop. A forwarded port is open unless
        // a rule denies it, but one-to-one NAT needs a rule that allows it.
        for (port, admitted) in ports.iter().zip(&admitted) {
            let [allowed, denied] = split_by_verdict(&new, admitted)?;
            let closed = if port.is_one_to_one { without(admitted, &allowed)? } else { denied };
            if !closed.is_empty() {
                self.report(Importance::Opened, &port.rule, "its clients can also reach the host at its own address, if they have a route to it");
                new.insert(0, decision(port, Verdict::Accept, closed));
            }
        }
        // Deny the packets that no port admitted before.
        let all_admitted = admitted.concat();
        for (port, admitted) in ports.iter().zip(&admitted) {
            let all = as_untranslated(&[self.translated(port, &self.lans())]);
            let [allowed, denied] = split_by_verdict(&new, &all)?;
            let unwanted = undecided(without(&all, &all_admitted)?, &[allowed, denied].concat())?;
            if !unwanted.is_empty() && !port.is_one_to_one {
                self.report(Importance::Different, &port.rule, "a forwarded port is open to all, so `[[filter.deny]]` tables keep out the clients that the old rules did not let through");
                new.push(decision(port, Verdict::Drop, unwanted));
            }
            let [allowed, denied] = split_by_verdict(&new, &all)?;
            let open = if port.is_one_to_one { allowed } else { without(&all, &denied)? };
            let neighbours = all[0]
                .only(PacketField::In, &all[0][PacketField::Out])
                .only(PacketField::From, &self.networks_around(port.to.address));
            if admitted.is_empty() {
                self.report(
                    Importance::Lost,
                    &port.rule,
                    "no imported rule lets its clients pass, so the port is closed",
                );
            }
            if !port.packets[PacketField::In].covers(&self.lans())
                || !without(&open, admitted)?.is_empty()
            {
                self.report(Importance::Different, &port.rule, "the VIP's port is now forwarded on every LAN: the filter decides by the host's address, whichever address a client used");
            }
            if overlap(&open, &[neighbours]) {
                self.report(
                    Importance::Different,
                    &port.rule,
                    "clients in the host's own network appear to it as the VIP",
                );
            }
        }
        Ok(new)
    }
}
