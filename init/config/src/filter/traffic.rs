//! A selection of packets, and its spelling for nftables.

use core::fmt::{self, Display};
use core::net::IpAddr;

use serde::Serialize;

use super::values::{IpProtocol, Network, Ports};
use crate::changes::each;
use crate::cluster::{Cluster, NicRole, Node};

/// An empty list of networks means all, and so do three empty lists of ports and protocols.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Traffic {
    pub(super) from: Vec<Network>,
    pub(super) to: Vec<Network>,
    /// On which it arrives and leaves, from 0.
    pub(super) lans: [Option<usize>; 2],
    pub(super) tcp: Vec<Ports>,
    pub(super) udp: Vec<Ports>,
    pub(super) protocols: Vec<IpProtocol>,
}

pub(super) fn family(address: IpAddr) -> &'static str {
    if address.is_ipv4() { "ip" } else { "ip6" }
}

/// The condition that a field has one of these values, if there are any.
pub(super) fn any(field: &str, values: impl IntoIterator<Item = impl Display>) -> Option<String> {
    let mut all = Vec::from_iter(values.into_iter().map(|it| it.to_string()));
    all.sort();
    all.dedup();
    match &all[..] {
        [] => None,
        [one] if !one.contains(' ') => Some(format!("{field} {one}")),
        _ => Some(format!("{field} {{ {} }}", all.join(", "))),
    }
}

/// Whether these networks have all addresses of the others. An empty list means all addresses.
pub(super) fn covers(own: &[Network], others: &[Network]) -> bool {
    own.is_empty()
        || (!others.is_empty()
            && others.iter().all(|other| own.iter().any(|own| own.covers(*other))))
}

/// The groups of a node's links with this role. The net helper numbers each port's link, from 1.
pub(super) fn links(node: &Node, role: NicRole) -> impl Iterator<Item = usize> {
    Cluster::ports(node, role).map(|it| it.0 + 1)
}

impl Traffic {
    /// The conditions of the rules that select it on a node: one for each family and protocol.
    pub(super) fn matches(&self, node: &Node) -> Vec<String> {
        let mut ports = String::new();
        for (field, lan) in ["iifgroup", "oifgroup"].into_iter().zip(self.lans) {
            match lan.map(|lan| links(node, NicRole::Lan).nth(lan)) {
                Some(Some(link)) => ports += &format!("{field} {link} "),
                Some(None) => return Vec::new(),
                None => {}
            }
        }
        let side = |ip: &str, field: &str, all: &[Network]| match all {
            [] => Some(String::new()),
            _ => any(&format!("{ip} {field}"), all.iter().filter(|it| family(it.0.address) == ip))
                .map(|it| it + " "),
        };
        let mut addresses =
            Vec::from_iter(["ip", "ip6"].into_iter().filter_map(|ip| {
                Some(side(ip, "saddr", &self.from)? + &side(ip, "daddr", &self.to)?)
            }));
        addresses.dedup();
        let mut kinds = Vec::from_iter(
            [
                any("tcp dport", &self.tcp),
                any("udp dport", &self.udp),
                any("meta l4proto", &self.protocols),
            ]
            .into_iter()
            .flatten(),
        );
        kinds.resize(kinds.len().max(1), String::new());
        let ports = &ports;
        addresses
            .iter()
            .flat_map(|at| {
                kinds.iter().map(move |kind| format!("{ports}{at}{kind}").trim_end().to_owned())
            })
            .collect()
    }

    /// Whether it selects every port and protocol.
    pub(super) fn has_all_protocols(&self) -> bool {
        self.tcp.is_empty() && self.udp.is_empty() && self.protocols.is_empty()
    }

    /// The ports that it selects of TCP and of UDP.
    pub(super) fn ports(&self) -> [&[Ports]; 2] {
        [(IpProtocol(6), &self.tcp), (IpProtocol(17), &self.udp)].map(
            |(protocol, ports)| match self.has_all_protocols() || self.protocols.contains(&protocol)
            {
                true => &[Ports::ALL][..],
                false => ports,
            },
        )
    }

    /// Whether both select some port.
    pub(super) fn has_port_of(&self, other: &Traffic) -> bool {
        self.ports()
            .into_iter()
            .zip(other.ports())
            .any(|(own, theirs)| own.iter().any(|ports| ports.meet(theirs)))
    }

    /// Whether it selects all that another one does.
    pub(super) fn covers(&self, other: &Traffic) -> bool {
        let has_ports = |(own, theirs): (&[Ports], &[Ports])| {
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

    pub(super) fn reaches(&self, address: IpAddr) -> bool {
        self.to.is_empty() || self.to.iter().any(|it| it.0.contains(address))
    }
}

impl Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [from_lan, to_lan] = self.lans.map(|lan| each(lan.map(|it| it + 1)));
        let all = [
            ("from", each(&self.from)),
            ("from LAN", from_lan),
            ("to", each(&self.to)),
            ("to LAN", to_lan),
            ("TCP", each(&self.tcp)),
            ("UDP", each(&self.udp)),
            ("protocol", each(&self.protocols)),
        ];
        all.iter()
            .filter(|it| it.1 != each([0; 0]))
            .try_for_each(|(key, value)| write!(f, " {key} {value}"))
    }
}
