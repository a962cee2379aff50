//! Configuration of the netstack. `kodo-config` makes it from a validated cluster file. It is only
//! asserted here, not validated again.

use core::net::IpAddr;

use heapless::Vec;
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::types::{Mac, Now, Port, Prefix, VipIndex};

/// Configuration of one node's ports, lines, VIPs and targets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// Network ports, crossovers included, in the order of the cluster file.
    pub ports: Vec<PortConfig, { limits::PORTS }>,
    /// Number of serial lines, at most [`limits::LINES`].
    pub lines: u8,
    /// VIPs, in the same order on every node.
    pub vips: Vips,
    /// Announcements and questions about VIPs in a second, at most. Not zero.
    pub announce_rate: u32,
    /// The other nodes' addresses on the ports whose heartbeats use UDP, in the order of the ports.
    pub peers: Vec<(Port, IpAddr), { limits::PEERS }>,
    /// The UDP port of those heartbeats.
    pub udp_port: u16,
    /// Ping targets, which decide whether the public network counts as reachable.
    pub targets: Vec<TargetConfig, { limits::TARGETS }>,
    /// Hardware addresses of the other nodes. Their claims on a VIP are not conflicts: the lease
    /// decides between members.
    pub members: Vec<Mac, { limits::MEMBERS }>,
    /// The witness, if there is one.
    pub witness: Option<WitnessConfig>,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            ports: Vec::new(),
            lines: 0,
            vips: Vips::default(),
            announce_rate: limits::ANNOUNCE_RATE,
            peers: Vec::new(),
            udp_port: limits::UDP_PORT,
            targets: Vec::new(),
            members: Vec::new(),
            witness: None,
        }
    }
}

/// One network port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortConfig {
    /// Static addresses, from which pings are sent.
    pub addresses: Vec<Prefix, { limits::ADDRESSES }>,
    /// Routers on this port, for targets outside all of its networks.
    pub gateways: Vec<IpAddr, { limits::GATEWAYS }>,
    /// Networks that are behind other routers than those.
    pub routes: Vec<(Prefix, IpAddr), { limits::ROUTES }>,
    /// Whether the node is a router on this port.
    pub forwards: bool,
}

impl PortConfig {
    /// The host to which the netstack sends packets for `target`: that one itself, or a router.
    /// `None` if this port cannot reach it.
    pub fn next_hop(&self, target: IpAddr) -> Option<IpAddr> {
        crate::neighbour::Route::to(target, self).map(|route| route.hop)
    }
}

/// The VIPs of a cluster, with their addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vips {
    /// Each VIP, with the end of its part of `addresses`.
    list: Vec<(VipConfig, u16), { limits::VIPS }>,
    addresses: Vec<IpAddr, { limits::VIP_ADDRESSES }>,
}

impl Vips {
    /// Appends a VIP. `None` if a limit is exceeded; the table is useless then.
    #[must_use]
    pub fn push(&mut self, vip: VipConfig, of: impl IntoIterator<Item = IpAddr>) -> Option<()> {
        let start = self.addresses.len();
        of.into_iter().try_for_each(|address| self.addresses.push(address)).ok()?;
        self.addresses[start..].sort_unstable();
        let fits = self.addresses.len() - start <= limits::LIST;
        let end = u16::try_from(self.addresses.len()).ok().filter(|_| fits)?;
        self.list.push((vip, end)).ok()
    }

    /// The number of VIPs.
    pub fn count(&self) -> usize {
        self.list.len()
    }

    /// A VIP, if it exists.
    pub fn get(&self, vip: VipIndex) -> Option<VipConfig> {
        self.list.get(usize::from(vip.0)).map(|(vip, _)| *vip)
    }

    /// The addresses of a VIP, sorted. None for a VIP that does not exist, or not any more.
    pub fn addresses(&self, vip: VipIndex) -> &[IpAddr] {
        let end = |at: usize| self.list.get(at).map_or(0, |(_, end)| usize::from(*end));
        let at = usize::from(vip.0);
        self.addresses.get(at.checked_sub(1).map_or(0, end)..end(at)).unwrap_or_default()
    }

    /// All VIPs.
    pub fn iter(&self) -> impl Iterator<Item = (VipIndex, VipConfig)> + '_ {
        (0..).map(VipIndex).zip(self.list.iter().map(|(vip, _)| *vip))
    }

    /// Whether the table keeps its limits. Only a decoded one can fail.
    pub fn is_valid(&self) -> bool {
        self.iter().all(|(vip, _)| self.addresses(vip).len() <= limits::LIST)
    }
}

/// One VIP: addresses on one LAN that move together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VipConfig {
    /// The port on which clients reach it.
    pub port: Port,
    /// Whether the VIP may come to this node. The stack then searches for conflicts in advance.
    pub standing: bool,
    /// Routers learn it by BGP, so the stack sends nothing about it.
    pub routed: bool,
}

/// One ping target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetConfig {
    /// Its address, in a network of the port or behind one of its gateways.
    pub address: IpAddr,
    /// The port through which it is reached.
    pub port: Port,
    /// Time between two echo requests.
    pub interval: Now,
}

/// The witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessConfig {
    /// Its address, in a network of the port or behind one of its gateways.
    pub address: IpAddr,
    /// The UDP port on which it listens.
    pub udp: u16,
    /// The port through which it is reached.
    pub port: Port,
}
