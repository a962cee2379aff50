//! Connects balancers and proxies to VIPs, and adds the VIPs that their files only imply.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::network::Subnet;
use crate::model::balancer::ForwardingMethod;
use crate::model::draft::Draft;
use crate::model::group::{Group, Member};
use crate::model::names::quoted;
use crate::model::network::Vip;
use crate::model::note::SourceLocation;
use crate::model::section::Section;

/// Makes a group of the services' addresses, unless other files define the VIPs. In that case, a
/// service at another address never got clients, and is left out.
pub(super) fn add_vips(draft: &mut Draft) {
    if draft.vips().next().is_none() {
        let balancers = draft.balancers.iter().map(|balancer| (balancer.address, &balancer.place));
        let proxies = draft.proxies.iter().map(|proxy| (proxy.address, &proxy.section.place));
        let mut seen = BTreeSet::new();
        let mut vips = Vec::new();
        for (address, place) in balancers.chain(proxies) {
            if !address.is_unspecified() && seen.insert(address) {
                vips.push(Vip::new((address, None), None, place));
            }
        }
        if let Some(proxy) = draft.proxies.first().filter(|_| vips.is_empty()) {
            vips.push(Vip::placeholder(&proxy.section.place));
        }
        if let Some(place) = vips.first().map(|vip| vip.place.clone()) {
            let members = vips.into_iter().map(Member::Vip).collect();
            let group =
                Group { name: draft.reserve_name("front"), place, members, ..Group::default() };
            draft.add_group(group);
        }
    }
    let vips: BTreeSet<_> = draft.vips().map(|vip| vip.address).collect();
    draft.balancers.retain(|balancer| vips.contains(&balancer.address));
    add_gateways(draft);
}

fn group_of(draft: &Draft, address: IpAddr) -> Option<usize> {
    let has = |member: &Member| member.vip().is_some_and(|vip| vip.address == address);
    draft.groups.iter().position(|group| group.members.iter().any(has))
}

/// With NAT, the servers' answers must pass the active node. Adds a VIP as their gateway, if they
/// are in a network that the files do not show.
fn add_gateways(draft: &mut Draft) {
    let taken: BTreeSet<IpAddr> = draft.servers().collect();
    for balancer in draft
        .balancers
        .clone()
        .iter()
        .filter(|balancer| balancer.forward() == ForwardingMethod::Nat)
    {
        let Some(home) = group_of(draft, balancer.address) else { continue };
        for server in &balancer.servers {
            let address = server.at.address;
            let near = draft.vips().filter(|vip| {
                Subnet::with_prefix_or_default(vip.address, vip.prefix).contains(address)
            });
            let near: Vec<IpAddr> = near.map(|vip| vip.address).collect();
            let is_routed =
                draft.routes.iter().filter_map(|route| route.to).any(|to| to.contains(address));
            let why = if near == [balancer.address] {
                "its servers are in the VIP's own network: with NAT their gateway must be a VIP, \
                 and clients in that network get no answers"
            } else if is_routed || near.iter().any(|vip| group_of(draft, *vip) == Some(home)) {
                continue;
            } else if near.is_empty() {
                let net = Subnet::with_prefix_or_default(address, None);
                let Some(gateway) = net.free_addresses(&taken).next() else { continue };
                draft.groups[home].members.push(gateway_vip(gateway, net, &server.place));
                "with NAT, its servers need a VIP as their gateway: one is added, marked REPLACE"
            } else {
                "the VIP in its servers' network is in another group: with NAT, both must move \
                 together"
            };
            draft.note_guessed(&balancer.place, &balancer.label(), why);
        }
    }
}

fn gateway_vip(address: IpAddr, net: Subnet, place: &SourceLocation) -> Member {
    let vip = Vip::new((address, Some(net.of.prefix)), None, place);
    let review_hint = Some("the real servers' default gateway, and its prefix length");
    Member::Vip(Vip { name: "gateway".to_owned(), review_hint, ..vip })
}

/// The tables of all balancers and proxies, each with its name and its VIP.
pub(super) fn sections(draft: &mut Draft) -> Vec<Section> {
    let vips: Vec<Vip> = draft.vips().cloned().collect();
    let balancers = draft.balancers.iter().map(|balancer| {
        let protocol = if balancer.udp { "udp" } else { "tcp" };
        let name = balancer.name.clone().unwrap_or_else(|| format!("{protocol}-{}", balancer.port));
        (balancer.address, name, balancer.section())
    });
    let proxies = draft
        .proxies
        .iter()
        .map(|proxy| (proxy.address, format!("proxy-{}", proxy.port), proxy.section.clone()));
    let mut sections = Vec::new();
    for (address, name, section) in balancers.chain(proxies).collect::<Vec<_>>() {
        let is_any = address.is_unspecified();
        let mut homes: Vec<&Vip> =
            vips.iter().filter(|vip| is_any || vip.address == address).collect();
        homes.dedup_by_key(|vip| &vip.name);

        for home in homes {
            let mut keys =
                vec![("name", quoted(draft.reserve_name(&name))), ("vip", quoted(&home.name))];
            if !is_any && vips.iter().filter(|vip| vip.name == home.name).count() > 1 {
                keys.push(("address", quoted(address)));
            }
            keys.extend_from_slice(&section.keys);
            sections.push(Section { keys, ..section.clone() });
        }
    }
    sections
}
