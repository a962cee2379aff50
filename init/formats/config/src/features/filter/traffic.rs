//! Packets, as the cluster file selects them.

use core::fmt::{self, Display};
use core::net::IpAddr;

use super::condition::{Condition, PacketSide, Selection, any_of, by_version, narrow};
use crate::cluster::filter::{IpProtocol, PortRange, Traffic};
use crate::cluster::{Cluster, Network, NicRole, Node};
use crate::shared::changes::comma_list;

/// Whether `own` contains every network in `others`. An empty list means all addresses.
pub(super) fn covers(own: &[Network], others: &[Network]) -> bool {
    own.is_empty()
        || (!others.is_empty()
            && others.iter().all(|other| own.iter().any(|own| own.covers(*other))))
}

/// The interface group numbers of a node's ports with this role. The net helper puts each port's
/// link in a group whose number is the port's position, counted from 1.
pub(super) fn link_groups(node: &Node, role: NicRole) -> impl Iterator<Item = usize> {
    Cluster::ports(node, role).map(|(position, _)| position + 1)
}

impl Traffic {
    /// The conditions that select this traffic on a node: one alternative for each IP version and
    /// protocol.
    pub(super) fn matches(&self, node: &Node) -> Selection {
        let mut on_links = Vec::new();
        for (side, lan) in [PacketSide::Source, PacketSide::Destination].into_iter().zip(self.lans)
        {
            let link = lan.map(|lan| {
                link_groups(node, NicRole::Lan).nth(lan).into_iter().collect::<Vec<_>>()
            });
            on_links.extend(link.map(|link| Condition::Link(side, link)));
        }
        let [from, to] =
            [&self.from, &self.to].map(|all| by_version(all, |network| network.0.address));
        let mut addressed: Vec<_> = from
            .into_iter()
            .zip(to)
            .map(|(from, to)| {
                let from =
                    (!self.from.is_empty()).then_some(Condition::Address(PacketSide::Source, from));
                let to = (!self.to.is_empty())
                    .then_some(Condition::Address(PacketSide::Destination, to));
                on_links.iter().cloned().chain(from).chain(to).collect::<Vec<_>>()
            })
            .collect();
        addressed.dedup();
        let kinds = if self.has_all_protocols() {
            vec![Vec::new()]
        } else {
            any_of([
                Condition::Port(IpProtocol::TCP, PacketSide::Destination, self.tcp.clone()),
                Condition::Port(IpProtocol::UDP, PacketSide::Destination, self.udp.clone()),
                Condition::Protocol(self.protocols.clone()),
            ])
        };
        let all = kinds.iter().flat_map(|kind| narrow(addressed.clone(), kind));
        all.filter(|conditions| !conditions.iter().any(Condition::is_impossible)).collect()
    }

    /// Whether it selects every port and protocol.
    pub(super) fn has_all_protocols(&self) -> bool {
        self.tcp.is_empty() && self.udp.is_empty() && self.protocols.is_empty()
    }

    /// The selected TCP ports, and the selected UDP ports.
    pub(super) fn ports(&self) -> [&[PortRange]; 2] {
        [(IpProtocol::TCP, &self.tcp), (IpProtocol::UDP, &self.udp)].map(|(protocol, ports)| {
            if self.has_all_protocols() || self.protocols.contains(&protocol) {
                &[PortRange::ALL][..]
            } else {
                ports
            }
        })
    }

    /// Whether a TCP or UDP port is selected by both `self` and `other`.
    pub(super) fn shares_port_with(&self, other: &Traffic) -> bool {
        self.ports()
            .into_iter()
            .zip(other.ports())
            .any(|(own, theirs)| own.iter().any(|ports| ports.overlaps_any(theirs)))
    }

    /// Whether `self` selects every packet that `other` selects.
    pub(super) fn covers(&self, other: &Traffic) -> bool {
        let has_ports = |(own, theirs): (&[PortRange], &[PortRange])| {
            theirs.iter().all(|ports| own.iter().any(|own| own.0 <= ports.0 && ports.1 <= own.1))
        };
        let has_protocols = self.has_all_protocols()
            || (!other.has_all_protocols()
                && other.protocols.iter().all(|protocol| self.protocols.contains(protocol)));
        covers(&self.from, &other.from)
            && covers(&self.to, &other.to)
            && self.lans.iter().zip(other.lans).all(|(own, theirs)| own.is_none() || *own == theirs)
            && self.ports().into_iter().zip(other.ports()).all(has_ports)
            && has_protocols
    }

    /// Whether `address` is among the selected destinations.
    pub(super) fn reaches(&self, address: IpAddr) -> bool {
        self.to.is_empty() || self.to.iter().any(|network| network.0.contains(address))
    }
}

impl Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [from_lan, to_lan] = self.lans.map(|lan| comma_list(lan.map(|index| index + 1)));
        let all = [
            ("from", comma_list(&self.from)),
            ("from LAN", from_lan),
            ("to", comma_list(&self.to)),
            ("to LAN", to_lan),
            ("TCP", comma_list(&self.tcp)),
            ("UDP", comma_list(&self.udp)),
            ("protocol", comma_list(&self.protocols)),
        ];
        all.iter()
            // Leave out the empty lists.
            .filter(|(_, value)| *value != comma_list([0; 0]))
            .try_for_each(|(key, value)| write!(f, " {key} {value}"))
    }
}
