//! The addresses of VIPs that may be bound on this machine.
//!
//! A new cluster file may take an address out of a VIP while it is bound. So the VIP of each bound
//! address is remembered here, and the address stays behind that VIP's gate until it is removed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use kodo_node::io::VipIndex;
use kodo_processes::net::PrefixedAddress;
use kodo_sys::Result;
use kodo_sys::gate::Addresses;
use kodo_sys::netlink::RouteSocket;

use super::ip;
use crate::helpers::net::ip::AddressKind;

/// Where an address is bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Binding {
    vip: VipIndex,
    link: u32,
    prefix: u8,
}

#[derive(Debug, Default)]
pub(super) struct BoundVips {
    /// The VIP of each address in the cluster file.
    listed: Addresses,
    /// An address is entered before it is bound, and leaves after it was removed.
    bound: BTreeMap<IpAddr, Binding>,
}

impl BoundVips {
    /// Records the VIP of each address in a new cluster file.
    pub(super) fn set_configured(&mut self, vips: &[Vec<PrefixedAddress>]) {
        let each = (0..)
            .zip(vips)
            .flat_map(|(vip, list)| list.iter().map(move |prefixed| (prefixed.0, vip)));
        self.listed = each.collect();
    }

    /// The addresses that the gate must know.
    pub(super) fn gate_addresses(&self) -> Addresses {
        let mut all = self.listed.clone();
        all.extend(self.bound.iter().map(|(address, place)| (*address, place.vip.0)));
        all
    }

    /// Binds exactly these addresses of a VIP to a link. Calls `renew` when the gate must change.
    pub(super) fn bind(
        &mut self,
        route: &mut RouteSocket,
        (vip, link): (VipIndex, u32),
        addresses: &[PrefixedAddress],
        renew: &mut impl FnMut(Addresses) -> Result<()>,
    ) -> Result<()> {
        let place = |prefix: &u8| Binding { vip, link, prefix: *prefix };
        let wanted: BTreeMap<_, _> =
            addresses.iter().map(|(at, prefixed)| (*at, place(prefixed))).collect();
        let is_stale = |(address, place): &(&IpAddr, &Binding)| match wanted.get(address) {
            Some(new) => new != *place,
            None => place.vip == vip,
        };
        let stale: Vec<_> =
            self.bound.iter().filter(is_stale).map(|(at, placed)| (*at, *placed)).collect();
        self.remove(route, &stale)?;
        self.bound.extend(&wanted);
        let mut changed = stale.iter().copied().chain(wanted);
        if changed.any(|(address, place)| self.listed.get(&address) != Some(&place.vip.0)) {
            renew(self.gate_addresses())?;
        }
        let requests =
            addresses.iter().map(|address| ip::add_address(link, *address, AddressKind::Vip));
        route.request_all(&requests.collect::<Vec<_>>(), &[])
    }

    /// Removes addresses. Packets from them that wait for a neighbour are dropped too: after a
    /// network partition, they would be sent with an address that belongs to another node by then.
    fn remove(&mut self, route: &mut RouteSocket, stale: &[(IpAddr, Binding)]) -> Result<()> {
        let request =
            |(at, place): &(_, Binding)| ip::remove_address(place.link, (*at, place.prefix));
        route.request_all(&stale.iter().map(request).collect::<Vec<_>>(), &ip::ABSENT)?;
        for link in stale.iter().map(|(_, place)| place.link).collect::<BTreeSet<_>>() {
            ip::forget_neighbours(route, link)?;
        }
        for (address, _) in stale {
            self.bound.remove(address);
        }
        Ok(())
    }
}
