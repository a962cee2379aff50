//! Finds the LAN of the VIPs: one port of each node, with its networks.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use kodo_config::cluster::Cidr;
use kodo_netstack::limits::ADDRESSES;

use super::super::draft::{Draft, Fault, Machine, Member, Vip};
use super::Known;

/// A network, given by an address in it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Net {
    pub(super) of: Cidr,
    /// The prefix length is a guess: the files have only host addresses.
    pub(super) guessed: bool,
}

/// The usual prefix length.
fn usual(v4: bool) -> u8 {
    if v4 { 24 } else { 64 }
}

impl Net {
    pub(super) fn of(address: IpAddr, prefix: u8) -> Self {
        Self { of: Cidr { address, prefix }, guessed: false }
    }

    /// The smallest network of a usual size that contains all of these addresses, if any.
    pub(super) fn around(addresses: &[IpAddr]) -> Option<Self> {
        let first = *addresses.first()?;
        let v4 = first.is_ipv4();
        let least = if v4 { 16 } else { 48 };
        let mut nets = (least..=usual(v4))
            .rev()
            .map(|prefix| Self { of: Cidr { address: first, prefix }, guessed: true });
        nets.find(|net| addresses.iter().all(|address| net.holds(*address)))
    }

    pub(super) fn is_v4(&self) -> bool {
        self.of.address.is_ipv4()
    }

    pub(super) fn holds(&self, address: IpAddr) -> bool {
        self.of.contains(address)
    }

    /// Whether that address is a valid host address in this network.
    pub(super) fn takes(&self, address: IpAddr) -> bool {
        let own = Cidr { address, ..self.of };
        self.of.contains(address) && !own.is_network_or_broadcast() && odd(address).is_none()
    }

    /// A free host address in this network.
    pub(super) fn free(&self, taken: &[IpAddr]) -> Option<IpAddr> {
        let host = |n: u8| match self.of.address {
            IpAddr::V4(own) => {
                let mask = u32::MAX.checked_shr(self.of.prefix.into()).unwrap_or(0);
                let address = (u32::from(own) & !mask).checked_add(n.into())?;
                Some(IpAddr::V4(address.into()))
            }
            IpAddr::V6(own) => {
                let mask = u128::MAX.checked_shr(self.of.prefix.into()).unwrap_or(0);
                let address = (u128::from(own) & !mask).checked_add(n.into())?;
                Some(IpAddr::V6(address.into()))
            }
        };
        let mut hosts = (1..=254).filter_map(host);
        hosts.find(|host| self.takes(*host) && !taken.contains(host))
    }
}

/// Why an address can never be a VIP, in any network.
fn odd(address: IpAddr) -> Option<&'static str> {
    let local = match address {
        IpAddr::V4(v4) => v4.is_link_local() || v4.is_broadcast(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    let odd = address.is_unspecified() || address.is_loopback() || address.is_multicast() || local;
    odd.then_some("clients cannot reach a node at such an address")
}

/// The port for clients, on every node.
#[derive(Debug)]
pub(super) struct Lan<'a> {
    pub(super) known: &'a Known,
    /// Its networks. The first one has the most VIPs.
    pub(super) nets: Vec<Net>,
    /// VIPs on other ports or networks were left out.
    pub(super) chosen: bool,
}

/// Finds the LAN, and removes VIPs that are not on it, with a note.
///
/// # Errors
/// If the nodes are on different networks, so that no VIP could move between them.
pub(super) fn choose<'a>(draft: &mut Draft, known: &'a Known) -> Result<Lan<'a>, Fault> {
    leave_out(draft, |vip| odd(vip.address).map(str::to_owned));
    let vips: Vec<Vip> = draft.vips().cloned().collect();
    let port = busiest(&vips);
    let mut nets: Vec<Net> = Vec::new();
    for node in &known.nodes {
        if !nets.iter().any(|known| known.holds(node.address)) {
            nets.push(Net::of(node.address, node.prefix));
        }
    }
    if nets.is_empty() {
        let near = |vip: &&Vip| vip.port.is_none() || vip.port == port;
        for v4 in [true, false] {
            let own = draft.nodes.iter().filter_map(|node| node.address);
            let own: Vec<_> = own.filter(|own| own.is_ipv4() == v4).collect();
            let vips = vips.iter().filter(near);
            let vips: Vec<_> = vips.filter(|vip| vip.address.is_ipv4() == v4).collect();
            let mut found = networks(&vips, &own);
            if port.is_none() {
                // Nothing shows that these networks are on the same port.
                found.truncate(1);
            }
            nets.extend(found);
        }
        nets.truncate(ADDRESSES);
    }
    let holding = |net: &Net| vips.iter().filter(|vip| net.holds(vip.address)).count();
    nets.sort_by_key(|net| std::cmp::Reverse(holding(net)));
    if nets.is_empty() {
        nets.push(Net::of(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 0)), 24));
    }
    if known.nodes.is_empty() {
        one_network(draft, &nets)?;
    }
    let mut chosen = false;
    leave_out(draft, |vip| {
        if let Some(net) = nets.iter().find(|net| net.holds(vip.address)) {
            vip.prefix = Some(net.of.prefix);
            let why = "it is the network or broadcast address, if the prefix length is";
            return (!net.takes(vip.address)).then(|| format!("{why} /{}", net.of.prefix));
        }
        chosen = true;
        let there = vip.port.as_deref().unwrap_or("another network");
        let why = match &port {
            _ if !known.nodes.is_empty() => {
                "it is outside the networks given with `--machine`, and all VIPs are imported \
                 onto one LAN"
            }
            Some(kept) if *kept != there => {
                let why = "all VIPs are imported onto one LAN, and that of";
                return Some(format!("it was on {there}: {why} {kept} is kept"));
            }
            _ => "all VIPs are imported onto one LAN, and this one is in another network",
        };
        Some(why.to_owned())
    });
    tagged(draft);
    Ok(Lan { known, nets, chosen })
}

/// Removes the VIPs for which `why` returns a reason, with a note.
pub(super) fn leave_out(draft: &mut Draft, mut why: impl FnMut(&mut Vip) -> Option<String>) {
    let mut groups = std::mem::take(&mut draft.groups);
    for group in &mut groups {
        group.members.retain_mut(|member| {
            let Member::Vip(vip) = member else {
                return true;
            };
            let Some(why) = why(vip) else { return true };
            draft.lost(&vip.place, &vip.address.to_string(), &why);
            false
        });
    }
    draft.groups = groups;
}

/// The port with the most VIPs. The first one wins a tie.
fn busiest(vips: &[Vip]) -> Option<String> {
    let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
    let ports = || vips.iter().filter_map(|vip| vip.port.as_ref());
    for port in ports() {
        *counts.entry(port).or_default() += 1;
    }
    // `max_by_key` returns the last of equal items.
    ports().rev().max_by_key(|port| counts[port]).cloned()
}

/// The networks of these VIPs. The one with the most VIPs comes first.
fn networks(vips: &[&Vip], own: &[IpAddr]) -> Vec<Net> {
    let Some(first) = vips.first() else {
        return Vec::new();
    };
    let v4 = first.address.is_ipv4();
    // A host prefix does not tell the size of the network.
    let longest = if v4 { 30 } else { 126 };
    let sized = |vip: &&Vip| Some((vip.prefix.filter(|it| *it <= longest)?, vip.address));
    let mut sized: Vec<(u8, IpAddr)> = vips.iter().filter_map(sized).collect();
    // The largest first, so that smaller ones are found inside them.
    sized.sort_by_key(|(prefix, _)| *prefix);
    let mut nets: Vec<Net> = Vec::new();
    for (prefix, address) in sized {
        if !nets.iter().any(|net| net.holds(address)) {
            nets.push(Net::of(address, prefix));
        }
    }
    let bare = vips.iter().map(|vip| vip.address);
    let bare: Vec<IpAddr> =
        bare.filter(|address| !nets.iter().any(|net| net.holds(*address))).collect();
    let with_own = [&bare[..], own].concat();
    match Net::around(&with_own).or_else(|| Net::around(&bare)) {
        Some(net) if !bare.is_empty() => {
            nets.retain(|known| !net.of.overlaps(&known.of));
            nets.push(net);
        }
        _ => {
            for address in bare {
                if let Some(net) = Net::around(&[address])
                    && !nets.iter().any(|known| known.holds(address))
                {
                    nets.retain(|known| !net.of.overlaps(&known.of));
                    nets.push(net);
                }
            }
        }
    }
    let first = |net: &Net| vips.iter().position(|vip| net.holds(vip.address));
    let count = |net: &Net| vips.iter().filter(|vip| net.holds(vip.address)).count();
    nets.sort_by_key(|net| (std::cmp::Reverse(count(net)), first(net)));
    nets
}

/// Fails if there is a router between the nodes.
fn one_network(draft: &Draft, nets: &[Net]) -> Result<(), Fault> {
    let own = draft.nodes.iter();
    let own: Vec<_> = own.filter_map(|node| Some((node, node.address?))).collect();
    let Some((first, one)) = own.first() else {
        return Ok(());
    };
    let net = nets.iter().find(|net| net.is_v4() == one.is_ipv4());
    let home = Net::of(*one, net.map_or(usual(one.is_ipv4()), |net| net.of.prefix));
    let both = |net: &Net, two| net.holds(*one) && net.holds(two);
    let together = |two| home.holds(two) || nets.iter().any(|net| both(net, two));
    let strange = |two: &IpAddr| two.is_ipv4() == one.is_ipv4() && !together(*two);
    match own.iter().find(|(_, two)| strange(two)) {
        None => Ok(()),
        Some((Machine { name, .. }, two)) => Err(Fault::of_all(
            format!(
                "{} has the address {one}, {name} has {two}: these are two networks, and \
                 neither heartbeats nor a VIP can cross the router between them, so both \
                 machines would serve at once",
                first.name
            ),
            "connect both machines to one LAN; if they already are, give its prefix length \
             with --machine NAME=ADDRESS/PREFIX for each",
        )),
    }
}

/// Notes if the chosen port was a VLAN, a bond or a bridge.
fn tagged(draft: &mut Draft) {
    let port = |vip: &Vip| Some((vip.port.clone()?, vip.place.clone()));
    let ports: Vec<_> = draft.vips().filter_map(port).collect();
    for (port, place) in ports {
        let number = |tag: &&str| tag.parse::<u16>().is_ok();
        let numbered = |kind: &&str| port.strip_prefix(*kind).as_ref().is_some_and(number);
        let vlan = port.rsplit_once('.').map(|(_, tag)| tag);
        if let Some(tag) = vlan.or(port.strip_prefix("vlan")).filter(number) {
            let why = format!(
                "the LAN NIC uses untagged frames only, so this address is unreachable unless \
                 the switch port carries VLAN {tag} untagged"
            );
            draft.lost(&place, &format!("{port}, VLAN {tag}"), &why);
        } else if ["bond", "team", "br"].iter().any(numbered) {
            let why = "imported as a single NIC: bonds and bridges are not supported";
            draft.note(&place, &port, why);
        }
    }
}
