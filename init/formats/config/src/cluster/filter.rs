//! The packet filter and NAT, as the file selects packets.

use core::fmt;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use core::ops::Range;
use std::collections::BTreeMap;

use kodo_settings::balancer::Endpoint;
use kodo_settings::network::Cidr;
use serde::Serialize;

/// The line numbers of the tables that cause filter rules.
#[derive(Clone, Debug, Default)]
pub(crate) struct TableLines {
    pub(crate) own: u32,
    pub(crate) nodes: u32,
    pub(crate) admin: u32,
    pub(crate) snmp: u32,
    pub(crate) boot: u32,
    pub(crate) bgp: u32,
    pub(crate) services: Vec<u32>,
    pub(crate) balancers: Vec<u32>,
    pub(crate) proxies: Vec<u32>,
}

/// The `from` of services, proxies and balancers.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientNetworks {
    /// By the name of the listener.
    pub(crate) networks: BTreeMap<String, Vec<Network>>,
    pub(crate) first_place: Option<Range<usize>>,
}

impl ClientNetworks {
    /// The name of each listener that has a `from` key, with the networks in that key.
    pub(crate) fn named(&self) -> impl Iterator<Item = (&String, &Vec<Network>)> {
        self.networks.iter()
    }

    /// The networks from which a listener accepts clients. An empty list means any network.
    pub(crate) fn of(&self, listener: &str) -> Vec<Network> {
        self.networks.get(listener).cloned().unwrap_or_default()
    }
}

/// The packet filter and the address translation.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Filter {
    /// Whether unmatched packets are dropped. Without `[filter]`, there is only NAT.
    pub(crate) drops: bool,
    pub(crate) admin_from: Vec<Network>,
    pub(crate) snmp_from: Vec<Network>,
    /// In the order of the file.
    pub(crate) rules: Vec<WrittenRule>,
    pub(crate) nat: Vec<Nat>,
    /// The group whose active node has the forwarded connections.
    pub(crate) gateway: Option<usize>,
    #[serde(skip)]
    pub(crate) clamp_mss: Option<Mss>,
    #[serde(skip)]
    pub(crate) clients: ClientNetworks,
    #[serde(skip)]
    pub(crate) lines: TableLines,
}

/// A rule of the file.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct WrittenRule {
    #[serde(skip)]
    pub(crate) line: u32,
    #[serde(skip)]
    pub(crate) denies: bool,
    pub(crate) forward: bool,
    pub(crate) traffic: Traffic,
}

/// A checked `[[nat]]` table.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Nat {
    #[serde(skip)]
    pub(crate) line: u32,
    pub(crate) address: IpAddr,
    pub(crate) traffic: Traffic,
    /// Destinations for which the source stays.
    pub(crate) except: Vec<Network>,
    /// The host that gets the forwarded ports. Without one, this is source NAT.
    pub(crate) to: Option<Endpoint>,
    /// Whether that host gets all packets for `address`, and sends from that address.
    #[serde(skip)]
    pub(crate) is_one_to_one: bool,
    /// The LAN of the VIP.
    #[serde(skip)]
    pub(crate) lan: usize,
}

/// The packets that a rule selects. An empty list of networks means all networks. If `tcp`, `udp`
/// and `protocols` are all empty, every port and protocol is selected.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Traffic {
    pub(crate) from: Vec<Network>,
    pub(crate) to: Vec<Network>,
    /// The LANs on which a packet arrives and leaves, counted from 0. `None` means any.
    pub(crate) lans: [Option<usize>; 2],
    pub(crate) tcp: Vec<PortRange>,
    pub(crate) udp: Vec<PortRange>,
    pub(crate) protocols: Vec<IpProtocol>,
}

/// A network, or one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Network(pub Cidr);

impl Network {
    /// The network in which an address lies.
    pub(crate) fn of(Cidr { address, prefix }: Cidr) -> Network {
        let address = match address {
            IpAddr::V4(ipv4) => {
                Ipv4Addr::from(ipv4.to_bits() & !u32::MAX.unbounded_shr(prefix.into())).into()
            }
            IpAddr::V6(ipv6) => {
                Ipv6Addr::from(ipv6.to_bits() & !u128::MAX.unbounded_shr(prefix.into())).into()
            }
        };
        Network(Cidr { address, prefix })
    }

    /// Whether this network contains every address of `other`.
    pub(crate) fn covers(self, other: Network) -> bool {
        self.0.prefix <= other.0.prefix && self.0.contains(other.0.address)
    }
}

impl From<IpAddr> for Network {
    fn from(address: IpAddr) -> Network {
        Network(Cidr { address, prefix: if address.is_ipv4() { 32 } else { 128 } })
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == self.0.address.into() { self.0.address.fmt(f) } else { self.0.fmt(f) }
    }
}

/// The first and the last of consecutive ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct PortRange(pub(crate) u16, pub(crate) u16);

impl PortRange {
    pub(crate) const ALL: PortRange = PortRange(1, u16::MAX);

    /// Makes a range of one port from each port.
    pub(crate) fn each(all: impl IntoIterator<Item = u16>) -> Vec<PortRange> {
        all.into_iter().map(|port| PortRange(port, port)).collect()
    }

    /// Whether this range has a port in common with one of `others`.
    pub(crate) fn overlaps_any(self, others: &[PortRange]) -> bool {
        let PortRange(first, last) = self;
        others.iter().any(|&PortRange(start, end)| start <= last && first <= end)
    }
}

impl fmt::Display for PortRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == self.1 { self.0.fmt(f) } else { write!(f, "{}-{}", self.0, self.1) }
    }
}

/// The number of an IP protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct IpProtocol(pub(crate) u8);

impl IpProtocol {
    pub(crate) const ICMP: IpProtocol = IpProtocol(1);
    pub(crate) const TCP: IpProtocol = IpProtocol(6);
    pub(crate) const UDP: IpProtocol = IpProtocol(17);
    pub(crate) const DCCP: IpProtocol = IpProtocol(33);
    pub(crate) const ICMPV6: IpProtocol = IpProtocol(58);
    pub(crate) const SCTP: IpProtocol = IpProtocol(132);
}

impl fmt::Display for IpProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The largest TCP segment that forwarded connections may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum Mss {
    /// What fits the MTU of both ports.
    Mtu,
    Bytes(u16),
}

impl fmt::Display for Mss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mss::Mtu => f.write_str("the MTU"),
            Mss::Bytes(bytes) => write!(f, "{bytes} bytes"),
        }
    }
}
