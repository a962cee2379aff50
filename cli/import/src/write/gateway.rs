//! Gives a router a VIP on each interface that had none, such as its uplink or a DMZ. An interface
//! needs a VIP to become a LAN of the cluster.

use std::collections::BTreeSet;
use std::net::IpAddr;

use kodo_config::cluster::{Cidr, Endpoint};

use super::OperatorAdditions;
use super::network::Subnet;
use crate::model::draft::Draft;
use crate::model::firewall::packets::PacketField;
use crate::model::firewall::{Rule, Verdict};
use crate::model::group::Member;
use crate::model::network::{Interface, Vip};

/// The name of an uplink that no rule names.
const UPLINK: &str = "uplink";

/// Adds a placeholder VIP on each routed interface that has no VIP.
pub(super) fn add_vips(draft: &mut Draft, known: &OperatorAdditions) {
    // A VIP that names no interface could be on any interface, so nothing is added in that case.
    let is_certain = draft.forwards.is_some() && draft.vips().all(|vip| vip.interface.is_some());
    let home = draft
        .groups
        .iter()
        .position(|group| group.members.iter().any(|member| member.vip().is_some()));
    let Some(home) = home.filter(|_| is_certain) else { return };
    let rules: Vec<_> = draft.routing_rules().into_iter().cloned().collect();
    let uplink = draft.uplink();
    let mut sides: Vec<_> = rules
        .iter()
        .flat_map(|rule| {
            rule.named_interfaces(PacketField::In)
                .chain(rule.named_interfaces(PacketField::Out))
                .map(move |interface| (rule, interface))
        })
        .collect();
    sides.extend(guess_second_interface(draft, &rules, &sides));
    let mut added = 0;
    for (rule, interface) in sides {
        let has_vip =
            draft.vips().flat_map(|vip| &vip.interface).any(|own| own.is_same_port(&interface))
                || draft.virtual_macs.iter().any(|(name, _)| *name == interface.name);
        if has_vip || added == kodo_node::limits::PORTS {
            continue;
        }
        let is_uplink = uplink.as_ref() == Some(&interface) || interface.name == UPLINK;
        let Some(Cidr { address, prefix }) =
            guess_address(draft, &rules, &interface, is_uplink.then_some(known))
        else {
            return;
        };
        let why = "a router needs a VIP on each LAN, so one was added here, marked REPLACE";
        draft.note_guessed(&rule.place, &format!("the interface {}", interface.name), why);
        let review_hint = Some(if is_uplink {
            "a free address on the uplink, and its prefix length"
        } else {
            "the address that this LAN's hosts use as their router, and its prefix length"
        });
        let vip = Vip {
            name: interface.name.clone(),
            review_hint,
            ..Vip::new((address, Some(prefix)), Some(interface), &rule.place)
        };
        // The first LAN gets the default gateway.
        let members = &mut draft.groups[home].members;
        let first = members.iter().position(|member| member.vip().is_some()).filter(|_| is_uplink);
        members.insert(first.unwrap_or(members.len()), Member::Vip(vip));
        added += 1;
    }
    report_unknown_networks(draft, &rules);
}

fn vip_networks(draft: &Draft) -> Vec<Subnet> {
    draft.vips().map(|vip| Subnet::with_prefix_or_default(vip.address, vip.prefix)).collect()
}

/// The inside network to which a rule applies source NAT.
fn source_nat_network(rule: &Rule) -> Option<Subnet> {
    let from = rule.network(PacketField::From).filter(|_| {
        matches!(rule.verdict, Verdict::Source(_)) && rule.network(PacketField::To).is_none()
    })?;
    Some(Subnet::with_prefix_or_default(from.address, Some(from.prefix)))
}

/// Invents the second interface of a NAT router whose files name only one. Returns the source NAT
/// rule and the new interface.
fn guess_second_interface<'a>(
    draft: &Draft,
    rules: &'a [Rule],
    named: &[(&Rule, Interface)],
) -> Option<(&'a Rule, Interface)> {
    let mut all = draft
        .vips()
        .flat_map(|vip| &vip.interface)
        .chain(named.iter().map(|(_, interface)| interface));
    let only = all.next()?;
    // A balancer may translate within one LAN.
    if !draft.balancers.is_empty() || !all.all(|other| other.is_same_port(only)) {
        return None;
    }
    let (rule, net) = rules.iter().find_map(|rule| Some((rule, source_nat_network(rule)?)))?;
    let name = if net.overlaps_none_of(&vip_networks(draft)) {
        "inside"
    } else if rule.interfaces.is_empty() {
        UPLINK
    } else {
        return None;
    };
    Some((rule, Interface::parse(name)?))
}

/// Reports the private networks that rules name, and that no LAN or specific route covers.
fn report_unknown_networks(draft: &mut Draft, rules: &[Rule]) {
    let mut known = vip_networks(draft);
    known.extend(
        draft
            .routes
            .iter()
            .filter_map(|route| route.to)
            .map(|to| Subnet::new(to.address, to.prefix)),
    );
    for rule in rules {
        for cidr in
            [PacketField::From, PacketField::To].into_iter().filter_map(|side| rule.network(side))
        {
            let net = Subnet::with_prefix_or_default(cidr.address, Some(cidr.prefix));
            if matches!(cidr.address, IpAddr::V4(address) if address.is_private())
                && net.overlaps_none_of(&known)
            {
                let why = "it is on no LAN, so its packets go to the default gateway: if the old machines had an interface there, give each node a `[[node.nic]]` with `forward = true`, and the group a VIP on it";
                draft.note_guessed(&rule.place, &format!("the network {cidr}"), why);
                known.push(net);
            }
        }
    }
}

/// Guesses an address for a VIP on `interface`. `uplink` is `Some` only for the uplink, and holds
/// the addresses that the operator gave on the command line.
fn guess_address(
    draft: &Draft,
    rules: &[Rule],
    interface: &Interface,
    uplink: Option<&OperatorAdditions>,
) -> Option<Cidr> {
    let used = vip_networks(draft);
    let on = |side| {
        rules
            .iter()
            .filter(move |rule| rule.named_interfaces(side).any(|own| own.is_same_port(interface)))
    };
    let around = |address| Subnet::guess_around(&[address], &used);
    let unnamed = rules.iter().filter(|_| interface.name == UPLINK);
    let translated = on(PacketField::Out).chain(unnamed).filter_map(|rule| {
        if let Verdict::Source(address) = rule.verdict { address } else { None }
    });
    let forwarded = on(PacketField::In)
        .filter(|rule| matches!(rule.verdict, Verdict::Destination(_)))
        .filter_map(|rule| rule.network(PacketField::To))
        .map(|cidr| cidr.address);
    if let Some(net) = translated.chain(forwarded).find_map(around) {
        return Some(net.of);
    }
    let hosts: Vec<Subnet> = match uplink {
        Some(known) => {
            let routers = draft
                .routes
                .iter()
                .filter(|route| route.to.is_none())
                .map(|route| route.via)
                .chain(known.gateway);
            known
                .nodes
                .iter()
                .map(|node| Subnet::new(node.address, node.prefix))
                .chain(routers.filter_map(around))
                .collect()
        }
        None => {
            let named = on(PacketField::In)
                .filter_map(|rule| rule.network(PacketField::From))
                .chain(on(PacketField::Out).filter_map(|rule| rule.network(PacketField::To)));
            let targets = rules.iter().filter_map(|rule| {
                if let Verdict::Destination(to) = &rule.verdict {
                    around(Endpoint::read(to)?.address)
                } else {
                    None
                }
            });
            named
                .map(|cidr| Subnet::with_prefix_or_default(cidr.address, Some(cidr.prefix)))
                .chain(targets)
                .chain(rules.iter().filter_map(source_nat_network))
                .collect()
        }
    };
    let net = hosts
        .iter()
        .copied()
        .find(|net| net.overlaps_none_of(&used))
        .or_else(|| Subnet::placeholder(&used))?;
    let taken: BTreeSet<IpAddr> = hosts.iter().map(|net| net.of.address).collect();
    // The first address is usually the router's, which on an uplink is the provider.
    let address = net.free_addresses(&taken).nth(usize::from(uplink.is_some()))?;
    Some(Cidr { address, ..net.of })
}
