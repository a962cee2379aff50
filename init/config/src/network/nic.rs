//! `[[node.nic]]`: one NIC with its addresses and gateways.

use core::net::IpAddr;
use core::ops::Range;

use kodo_node::limits as node;
use toml::Spanned;

use crate::check::{take, take_all};
use crate::cluster::{Cidr, NicId, NicRole};
use crate::diagnostic::Sink;
use crate::entry::Entry;
use crate::lists::{Unique, too_many};
use crate::raw;

#[derive(Debug)]
pub(crate) struct Nic {
    pub(crate) span: Range<usize>,
    pub(crate) role: Spanned<NicRole>,
    pub(crate) id: Option<Spanned<NicId>>,
    pub(crate) addresses: Vec<Spanned<Cidr>>,
    pub(crate) gateways: Vec<Spanned<IpAddr>>,
}

impl Nic {
    /// The address of this port that is in the same network as `address`.
    pub(crate) fn toward(&self, address: IpAddr) -> Option<&Spanned<Cidr>> {
        let mut own = self.addresses.iter();
        own.find(|own| own.get_ref().contains(address))
    }
}

pub(crate) fn port(
    sink: &mut Sink<'_>,
    entry: Entry<raw::Nic>,
    complete: &mut bool,
) -> Option<Nic> {
    let (span, raw) = (entry.span, entry.value);
    let addressed = raw.address.is_some();
    let wanted =
        raw.address.as_ref().map_or(0, Vec::len) + raw.gateway.as_ref().map_or(0, Vec::len);
    let addresses = take_all(sink, raw.address);
    let gateways = take_all(sink, raw.gateway);
    *complete &= addresses.len() + gateways.len() == wanted;

    let ways = [raw.mac.is_some(), raw.pci.is_some(), raw.order.is_some()];
    let mac = raw.mac.and_then(|mac| take(sink, mac));
    let mac = mac.map(|mac| Spanned::new(mac.span(), NicId::Mac(mac.into_inner())));
    let pci = raw.pci.and_then(|pci| take(sink, pci));
    let pci = pci.map(|pci| Spanned::new(pci.span(), NicId::Pci(pci.into_inner())));
    let mut ids: Vec<_> = mac.into_iter().chain(pci).collect();
    if let Some(order) = raw.order {
        let limit = u8::try_from(node::PORTS).unwrap_or(u8::MAX);
        if (1..=limit).contains(order.get_ref()) {
            sink.warning(&order, "identifying a NIC by `order` is only for labs")
                .because(
                    "the kernel numbers NICs in the order in which their drivers load: a new \
                     NIC or kernel may change it",
                )
                .help("write `mac` or `pci` instead");
            ids.push(Spanned::new(order.span(), NicId::Order(*order.get_ref())));
        } else {
            sink.error(&order, format!("`order` numbers the NICs of a node from 1 to {limit}"))
                .help("write 1 for the first NIC");
        }
    }
    let ways = ways.into_iter().filter(|way| *way).count();
    if ways != 1 {
        let place = ids.last().map_or(span.clone(), Spanned::span);
        let wrong = match ways {
            0 => "this NIC has neither `mac` nor `pci`",
            _ => "this NIC is identified in more than one way",
        };
        sink.error(place, wrong)
            .because("every NIC is identified in exactly one way")
            .help("write either `mac = \"52:54:00:00:01:01\"` or `pci = \"0000:03:00.0\"`");
    }
    let role = take(sink, raw.role);
    let lost = !addressed && role.as_ref().is_some_and(|role| *role.get_ref() == NicRole::Lan);
    *complete &= role.is_some() && !ids.is_empty() && !lost;
    let nic = Nic { span, role: role?, id: ids.into_iter().next(), addresses, gateways };
    addresses_of(sink, &nic, addressed);
    Some(nic)
}

/// Checks a port's addresses and gateways by themselves.
fn addresses_of(sink: &mut Sink<'_>, nic: &Nic, addressed: bool) {
    let limit = kodo_netstack::limits::ADDRESSES;
    too_many(sink, "addresses on one NIC", &nic.addresses, limit);
    let odd = nic.addresses.iter().filter(|address| !usable(sink, address));
    let sound = odd.count() == 0;
    match nic.role.get_ref() {
        NicRole::Lan if !addressed => {
            sink.error(&nic.span, "this LAN NIC has no `address`")
                .because("pings and the admin API use the node's own address, not the VIP")
                .help("write `address = [\"192.168.0.18/24\"]` with an address that no other machine has");
        }
        NicRole::Crossover => {
            if let Some(gateway) = nic.gateways.first() {
                sink.error(gateway, "a crossover NIC cannot have a gateway")
                    .because("it connects only the nodes; nothing is routed through it")
                    .help("move `gateway` to the LAN NIC");
                return;
            }
        }
        NicRole::Lan => {}
    }
    let mut families = Unique::new();
    for gateway in &nic.gateways {
        let address = *gateway.get_ref();
        if let Some(first) = families.insert(address.is_ipv4(), gateway.span()) {
            sink.error(gateway, "a second default gateway of the same address family")
                .see(first, "the first one")
                .because("the kernel would use only one of the two")
                .help("keep one");
        }
        if nic.addresses.iter().any(|own| own.get_ref().address == address) {
            sink.error(gateway, format!("the gateway {address} is this NIC's own address"))
                .help("write the router's address");
        } else if sound
            && !nic.addresses.is_empty()
            && !nic
                .addresses
                .iter()
                .any(|own| own.get_ref().contains(address) || on_link(own.get_ref(), address))
        {
            let networks = nic.addresses.iter().map(|own| own.get_ref().to_string());
            let networks: Vec<_> = networks.collect();
            sink.error(gateway, format!("the gateway {address} is not in any network of this NIC"))
                .because(format!(
                    "a gateway must be directly reachable; the NIC has {}",
                    networks.join(", ")
                ))
                .help("correct the gateway, or the prefix length of the address");
        }
    }
}

/// Whether a gateway is a router's link-local address. Every port with IPv6 reaches that.
fn on_link(own: &Cidr, gateway: IpAddr) -> bool {
    matches!((own.address, gateway), (IpAddr::V6(_), IpAddr::V6(gateway)) if gateway.is_unicast_link_local())
}

/// Refuses an address that no host may have. Returns whether a host may have it.
pub(crate) fn usable(sink: &mut Sink<'_>, address: &Spanned<Cidr>) -> bool {
    let Cidr { address: ip, prefix } = *address.get_ref();
    let odd = match ip {
        _ if ip.is_unspecified() => Some("is the unspecified address"),
        _ if ip.is_loopback() => Some("is a loopback address"),
        _ if ip.is_multicast() => Some("is a multicast address"),
        IpAddr::V4(v4) if v4.is_broadcast() => Some("is the broadcast address"),
        IpAddr::V4(v4) if v4.is_link_local() => {
            Some("is link-local: hosts assign such addresses themselves")
        }
        IpAddr::V6(v6) if v6.is_unicast_link_local() => {
            Some("is link-local: every NIC generates its own")
        }
        _ if address.get_ref().is_network_or_broadcast() => {
            Some("is the network or broadcast address of its subnet")
        }
        _ => None,
    };
    let Some(odd) = odd else { return true };
    sink.error(address, format!("{ip}/{prefix} {odd}"))
        .help("write the address that is assigned to this host");
    false
}
