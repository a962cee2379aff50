//! A checked network port: a NIC or a bond of NICs, or a VLAN on one of those.

use core::fmt;
use core::net::IpAddr;

use kodo_netstack::config::PortConfig;
use kodo_netstack::limits;
use kodo_settings::network::{Cidr, LinkSettings};
use serde::Serialize;

pub(super) use kodo_settings::network::NicId;

/// One network port. The skipped fields enter the file's hash only where they are used.
#[derive(Clone, Debug, Serialize)]
pub struct Nic {
    /// The network to which it belongs.
    pub role: NicRole,
    /// How the node finds its NIC, or the first member of its bond.
    pub id: NicId,
    /// Its static addresses.
    pub addresses: Vec<Cidr>,
    /// Its default gateways, at most one for each family.
    pub gateways: Vec<IpAddr>,
    /// Its bond, if it has more than one NIC.
    #[serde(skip)]
    pub bond: Option<Bond>,
    /// Its VLAN, if its frames are tagged.
    #[serde(skip)]
    pub vlan: Option<u16>,
    /// Its MTU, if the file sets one.
    #[serde(skip)]
    pub mtu: Option<u16>,
    /// Its static routes.
    #[serde(skip)]
    pub routes: Vec<Route>,
    /// How it carries heartbeats.
    #[serde(skip)]
    pub heartbeat: Transport,
    /// Whether the node forwards the packets that arrive on it.
    #[serde(skip)]
    pub forward: bool,
    /// Whether it gets its address by DHCP.
    #[serde(skip)]
    pub dhcp: bool,
    /// Its settings for speed.
    #[serde(skip)]
    pub tuning: Tuning,
    /// The link settings of its NICs. If several ports share a NIC, the first port's settings
    /// apply.
    #[serde(skip)]
    pub link: LinkSettings,
}

/// The settings of a port's NICs that only affect their speed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Tuning {
    /// The entries of each ring that receives, and of each that sends.
    pub rings: [Option<u16>; 2],
    /// Whether an LACP bond chooses a member by ports too, and not only by addresses.
    pub hashes_ports: bool,
}

/// The purpose of a network port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum NicRole {
    /// A public network: clients, VIPs, operators, and heartbeats too.
    Lan,
    /// A cable to the other node, or a switch between the nodes: heartbeats and replication.
    Crossover,
    /// A network for operators and BMCs, on which no failover depends.
    Management,
}

/// Several NICs that work as one. It has the hardware address of the first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Bond {
    /// Its NICs.
    pub members: Vec<NicId>,
    /// How it uses them.
    pub mode: BondMode,
}

/// How a bond uses its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
pub enum BondMode {
    /// One at a time. The switches need no configuration.
    ActiveBackup,
    /// All at once, as negotiated by LACP (IEEE 802.3ad).
    Lacp,
}

/// A static route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Route {
    /// The network.
    pub to: Cidr,
    /// Its router.
    pub via: IpAddr,
}

/// How a port carries heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Transport {
    /// As Ethernet frames of their own type.
    Ethernet,
    /// As UDP datagrams to each other node.
    Udp,
    /// Not at all.
    None,
}

impl Nic {
    /// How late gigabit copper may report a broken link (`maxwait_timer`, IEEE 802.3 clause 40).
    pub const LATE_CARRIER: core::time::Duration = core::time::Duration::from_millis(750);

    /// The members of its bond, or its one NIC.
    #[must_use]
    pub fn nics(&self) -> &[NicId] {
        self.bond.as_ref().map_or(core::slice::from_ref(&self.id), |bond| &bond.members)
    }

    /// Whether an address is in the network of one of its static addresses.
    #[must_use]
    pub fn is_on_link(&self, address: IpAddr) -> bool {
        self.addresses.iter().any(|own| own.contains(address))
    }

    /// The settings that the first releases did not have; `None` if the port uses none of them.
    pub(crate) fn newer_settings(&self) -> Option<impl Serialize> {
        let Nic { bond, vlan, mtu, routes, heartbeat, forward, dhcp, .. } = self;
        let all = (bond, *vlan, *mtu, routes.as_slice(), *heartbeat, *forward, *dhcp);
        (all != (&None, None, None, &[], Transport::Ethernet, false, false)).then_some(all)
    }

    /// The port for the netstack. Lists beyond the limits are cut; such a file is refused.
    pub(crate) fn config(&self) -> PortConfig {
        let routes = self.routes.iter().map(|route| (route.to.network(), route.via));
        PortConfig {
            addresses: self.addresses.iter().map(Cidr::network).take(limits::ADDRESSES).collect(),
            gateways: self.gateways.iter().copied().take(limits::GATEWAYS).collect(),
            routes: routes.take(limits::ROUTES).collect(),
            forwards: self.forward,
        }
    }

    /// The address of another node's port to which this one sends UDP heartbeats. One on the link
    /// is preferred, then IPv4, so that both ends choose alike.
    pub(crate) fn udp_peer(&self, other: &Nic) -> Option<IpAddr> {
        let config = self.config();
        let all = other.addresses.iter().map(|cidr| cidr.address);
        let reached = all.filter(|address| config.next_hop(*address).is_some());
        reached.min_by_key(|address| (!self.is_on_link(*address), address.is_ipv6()))
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} via {}", self.to, self.via)
    }
}
