//! The lab's router. The gateway on each switch is one of its legs.
//!
//! Owns the routes, one for each address that the lab knows, and the DHCP leases. A packet for a
//! neighbour that is not resolved yet is dropped.

use std::collections::HashMap;
use std::net::IpAddr;

use smoltcp::wire::{EthernetFrame, Ipv4Packet, Ipv6Packet};

use super::{Host, dhcp};
use crate::boot::Cidr;
use crate::network::mac::{self, EtherType, Mac};
use crate::time::LabTime;

/// Hosts are given by their indices.
#[derive(Debug, Default)]
pub(crate) struct Router {
    legs: Vec<usize>,
    routes: HashMap<IpAddr, usize>,
    leases: HashMap<(usize, Mac), Cidr>,
}

impl Router {
    /// Makes a host the leg towards these addresses.
    pub(crate) fn add_leg(&mut self, host: usize, addresses: impl Iterator<Item = IpAddr>) {
        self.legs.push(host);
        self.routes.extend(addresses.map(|address| (address, host)));
    }

    /// Reserves an address for a DHCP client on the switch of a leg.
    pub(crate) fn add_lease(&mut self, leg: usize, client: Mac, address: Cidr) {
        self.leases.insert((leg, client), address);
        self.routes.insert(address.addr, leg);
    }

    /// Handles a frame that arrived at a host. `None` if the frame is for the host's own stack.
    pub(crate) fn handle_frame(
        &self,
        now: LabTime,
        at: usize,
        frame: &[u8],
        hosts: &mut [Host],
    ) -> Option<()> {
        if let Some(lease) = self.leases.get(&(at, mac::source(frame)?))
            && let IpAddr::V4(server) = hosts[at].source_address_for(lease.addr)?
            && let Some(answer) = dhcp::answer(frame, (hosts[at].mac, server), *lease)
        {
            hosts[at].send_raw(answer);
            return Some(());
        }
        if !self.legs.contains(&at) || mac::destination(frame)? != hosts[at].mac {
            return None;
        }
        let kind = EtherType::of(frame)?;
        let mut packet = EthernetFrame::new_checked(frame).ok()?.payload().to_vec();
        let to = decrement_hop_limit(kind, &mut packet)?;
        hosts[*self.routes.get(&to)?].send_via(now, to, kind, &packet);
        Some(())
    }
}

/// Lowers the hop limit of an IP packet. Returns its destination, unless the limit is used up.
fn decrement_hop_limit(kind: EtherType, packet: &mut [u8]) -> Option<IpAddr> {
    let lowered = |limit: u8| (limit > 1).then(|| limit - 1);
    match kind {
        EtherType::IPV4 => {
            let mut ip = Ipv4Packet::new_checked(packet).ok()?;
            // The new checksum must not make a damaged header valid.
            ip.verify_checksum().then_some(())?;
            ip.set_hop_limit(lowered(ip.hop_limit())?);
            ip.fill_checksum();
            Some(ip.dst_addr().into())
        }
        EtherType::IPV6 => {
            let mut ip = Ipv6Packet::new_checked(packet).ok()?;
            ip.set_hop_limit(lowered(ip.hop_limit())?);
            Some(ip.dst_addr().into())
        }
        _ => None,
    }
}
