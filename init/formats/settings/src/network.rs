//! Hardware addresses, PCI addresses, and IP addresses with their networks.

use core::fmt;
use core::net::IpAddr;

use kodo_netstack::Prefix;
use serde::{Deserialize, Serialize};

pub use kodo_netstack::Mac;

/// A PCI address: `domain:bus:device.function`, as in sysfs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PciAddress(pub String);

/// An IP address with the prefix length of its network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cidr {
    /// The address, host bits included.
    pub address: IpAddr,
    /// The prefix length: 1 to 32 for IPv4, 1 to 128 for IPv6.
    pub prefix: u8,
}

impl Cidr {
    /// Whether this network contains `address`.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        self.network().contains(address)
    }

    /// The address in the netstack's own type.
    pub fn network(&self) -> Prefix {
        Prefix { address: self.address, len: self.prefix }
    }

    /// Whether two networks share addresses.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.contains(other.address) || other.contains(self.address)
    }

    /// Whether this is the network address or the broadcast address of an IPv4 network. No host may
    /// have either.
    #[must_use]
    pub fn is_network_or_broadcast(&self) -> bool {
        let IpAddr::V4(address) = self.address else {
            return false;
        };
        let host_bits = 32_u32.saturating_sub(self.prefix.into());
        let mask = u32::MAX.checked_shr(32 - host_bits).unwrap_or(0);
        host_bits > 1 && (address.to_bits() & mask == 0 || address.to_bits() & mask == mask)
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)
    }
}

/// How a node finds a NIC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NicId {
    /// By its hardware address.
    Mac(Mac),
    /// By its place on the PCI bus.
    Pci(PciAddress),
    /// The n-th Ethernet port that appears, from 1. For labs.
    Order(u8),
}

impl fmt::Display for NicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mac(mac) => write!(f, "{mac}"),
            Self::Pci(PciAddress(pci)) => write!(f, "PCI {pci}"),
            Self::Order(n) => write!(f, "NIC number {n}"),
        }
    }
}

/// The settings of a NIC that `ethtool` would make.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkSettings {
    /// In Mbit/s, with full duplex.
    pub speed: Option<u32>,
    /// Whether the speed is negotiated.
    pub autoneg: Option<bool>,
    /// The forward error correction, by its name in `ethtool`.
    pub fec: Option<String>,
    /// Whether pause frames are sent and obeyed. Without a value they are off, if the driver can do
    /// that.
    pub pause: Option<bool>,
    /// The offloads to turn off, by their short names in `ethtool`.
    pub disabled_offloads: Vec<String>,
}

/// The MTU of a port that sets none.
pub const DEFAULT_MTU: u16 = 1500;
/// The interval at which the kernel checks the carriers of a bond's members. The usual 100 ms would
/// be a whole heartbeat.
pub const BOND_MONITOR: core::time::Duration = core::time::Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use super::*;

    fn cidr(text: &str) -> Cidr {
        let (address, prefix) = text.split_once('/').unwrap();
        Cidr { address: address.parse().unwrap(), prefix: prefix.parse().unwrap() }
    }

    #[test]
    fn cidr_containment_overlap_and_reserved_addresses() {
        let lan = cidr("192.168.0.18/24");
        assert!(lan.contains("192.168.0.255".parse().unwrap()));
        assert!(!lan.contains("192.168.1.0".parse().unwrap()));
        assert!(!lan.contains("fd00::1".parse().unwrap()));
        assert!(cidr("10.0.0.1/8").overlaps(&cidr("10.9.0.0/16")));
        assert!(cidr("fd00::1/128").contains("fd00::1".parse().unwrap()));
        for (text, is_reserved) in [
            ("10.0.0.0/24", true),
            ("10.0.0.255/24", true),
            ("10.0.0.254/31", false),
            ("fd00::/64", false),
        ] {
            assert_eq!(cidr(text).is_network_or_broadcast(), is_reserved, "{text}");
        }
    }
}
