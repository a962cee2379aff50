//! Reader of `boot.json`, which tells a hypervisor how to start a cluster's machines.
//!
//! Ignores unknown fields, so that the writer may add some. Never reads the image itself.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::error::{Error, Result};
use crate::network::mac::Mac;

/// An address with its prefix length, `192.168.0.18/24`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Cidr {
    pub addr: IpAddr,
    pub prefix: u8,
}

impl Cidr {
    /// The network of only this address.
    pub(crate) fn single_address(addr: IpAddr) -> Self {
        Self { addr, prefix: if addr.is_ipv4() { 32 } else { 128 } }
    }

    /// Whether an address is in this network.
    pub(crate) fn contains(self, addr: IpAddr) -> bool {
        addr.is_ipv4() == self.addr.is_ipv4()
            && Self { addr, ..self }.network_bits() == self.network_bits()
    }

    /// The address with this host number; `None` from the network's broadcast address on.
    pub(crate) fn host(self, number: u16) -> Option<Self> {
        let number = Some(u128::from(number)).filter(|number| *number < self.host_bits())?;
        let addr = match self.addr {
            IpAddr::V4(_) => {
                Ipv4Addr::from_bits((self.network_bits() | number).try_into().ok()?).into()
            }
            IpAddr::V6(_) => Ipv6Addr::from_bits(self.network_bits() | number).into(),
        };
        Some(Self { addr, ..self })
    }

    /// The network's first address, as a number.
    fn network_bits(self) -> u128 {
        let bits = match self.addr {
            IpAddr::V4(ip) => u128::from(ip.to_bits()),
            IpAddr::V6(ip) => ip.to_bits(),
        };
        bits & !self.host_bits()
    }

    /// The mask of the host part.
    fn host_bits(self) -> u128 {
        let unused = 128 - u32::from(Self::single_address(self.addr).prefix);
        u128::MAX.checked_shr(unused + u32::from(self.prefix)).unwrap_or(0)
    }
}

impl TryFrom<String> for Cidr {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let (addr, prefix) =
            text.split_once('/').ok_or_else(|| format!("`{text}` has no /prefix"))?;
        let addr: IpAddr = addr.parse().map_err(|_| format!("`{addr}` is not an IP address"))?;
        let max = if addr.is_ipv4() { 32 } else { 128 };
        match prefix.parse() {
            Ok(prefix) if prefix <= max => Ok(Self { addr, prefix }),
            _ => Err(format!("`/{prefix}` is not a prefix length of {addr}")),
        }
    }
}

/// The role of a network port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NicRole {
    /// The public network, behind a switch.
    Lan,
    /// A direct cable between two nodes, or a separate switch for any other number of nodes.
    Crossover,
    /// A network only for the API.
    Management,
}

impl NicRole {
    /// The name of the first network with this role.
    pub(crate) fn network_name(self) -> &'static str {
        match self {
            Self::Lan => "lan",
            Self::Crossover => "crossover",
            Self::Management => "management",
        }
    }
}

/// How a port carries heartbeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Heartbeat {
    #[default]
    Ethernet,
    Udp,
    None,
}

/// One network port of a node: a NIC, a bond of NICs, or a VLAN on either.
#[derive(Clone, Debug, Deserialize)]
pub struct Port {
    pub role: NicRole,
    /// The NIC or the members of the bond, as positions in [`BootNode::nics`].
    pub nics: Vec<usize>,
    #[serde(default)]
    pub vlan: Option<u16>,
    /// The node's addresses on this port, VIPs excluded.
    #[serde(default)]
    pub addresses: Vec<Cidr>,
    /// Whether the node gets its address by DHCP.
    #[serde(default)]
    pub dhcp: bool,
    /// The next hops of the node's routes on this port.
    #[serde(default)]
    pub routers: Vec<IpAddr>,
    #[serde(default)]
    pub heartbeat: Heartbeat,
    /// Whether the node forwards the packets that arrive here.
    #[serde(default)]
    pub forward: bool,
}

/// One NIC of a node, with the role and the addresses of its first port.
#[derive(Clone, Debug, Deserialize)]
pub struct Nic {
    pub role: NicRole,
    /// The MAC address, if the node finds the port by it.
    #[serde(default)]
    pub mac: Option<Mac>,
    /// The PCI address, `0000:00:05.0`, if the node finds the port by it.
    #[serde(default)]
    pub pci: Option<String>,
    /// The node's first address on this port, VIPs excluded.
    #[serde(default)]
    pub address: Option<Cidr>,
    /// The node's further addresses on this port.
    #[serde(default)]
    pub more_addresses: Vec<Cidr>,
}

impl Nic {
    /// All addresses of the node on this port, VIPs excluded.
    pub fn addresses(&self) -> impl Iterator<Item = Cidr> {
        self.address.into_iter().chain(self.more_addresses.iter().copied())
    }
}

/// The role of a serial port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SerialRole {
    /// The node's console.
    Console,
    /// A null-modem line to another node.
    Heartbeat,
    /// Nothing is plugged in.
    Unused,
}

/// One serial port of a node; they are listed in the order ttyS0, ttyS1, ….
#[derive(Clone, Debug, Deserialize)]
pub struct Serial {
    pub role: SerialRole,
    #[serde(default = "Serial::default_baud")]
    pub baud: u32,
    /// For a heartbeat line, the node at the other end.
    #[serde(default)]
    pub peer: Option<String>,
}

impl Serial {
    fn default_baud() -> u32 {
        115_200
    }
}

/// A kernel that needs no unpacking (an ELF with a PVH entry), with its initramfs.
#[derive(Clone, Debug, Deserialize)]
pub struct BootForm {
    pub kernel: PathBuf,
    pub initrd: PathBuf,
}

/// One machine. [`BootDescription::read`] makes the paths absolute.
#[derive(Clone, Debug, Deserialize)]
pub struct BootNode {
    pub kernel: PathBuf,
    pub initrd: PathBuf,
    /// The same kernel in the form that starts fastest under emulation.
    #[serde(default)]
    pub pvh: Option<BootForm>,
    pub append: String,
    /// NICs, in order.
    pub nics: Vec<Nic>,
    /// The ports on these NICs. Earlier releases wrote none: see [`BootNode::ports()`].
    #[serde(default)]
    pub ports: Vec<Port>,
    /// Serial ports, in order.
    #[serde(default)]
    pub serial: Vec<Serial>,
    /// Whether the node expects a hardware watchdog.
    #[serde(default)]
    pub watchdog: bool,
    /// The name of the state partition that the node expects on one of its disks.
    #[serde(default)]
    pub state_partition: Option<String>,
    /// The name of the partition for heartbeats, on a disk that the machines share.
    #[serde(default)]
    pub heartbeat_partition: Option<String>,
    /// The names of the partitions with the node's copies of volumes.
    #[serde(default)]
    pub volumes: Vec<String>,
}

impl BootNode {
    /// The network ports. If the file lists none, each NIC is one.
    pub fn ports(&self) -> Vec<Port> {
        let plain = |(at, nic): (usize, &Nic)| Port {
            role: nic.role,
            nics: vec![at],
            vlan: None,
            addresses: nic.addresses().collect(),
            dhcp: false,
            routers: Vec::new(),
            heartbeat: Heartbeat::Ethernet,
            forward: false,
        };
        if self.ports.is_empty() {
            self.nics.iter().enumerate().map(plain).collect()
        } else {
            self.ports.clone()
        }
    }

    pub(crate) fn first_lan(&self) -> Option<Port> {
        self.ports().into_iter().find(|port| port.role == NicRole::Lan)
    }
}

/// The witness, a host outside the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct BootWitness {
    pub address: IpAddr,
    pub port: u16,
}

/// A whole cluster.
#[derive(Clone, Debug, Deserialize)]
pub struct BootDescription {
    /// Version of the format.
    pub schema: u32,
    /// The cluster's name.
    pub cluster: String,
    /// Its virtual addresses.
    #[serde(default)]
    pub vips: Vec<Cidr>,
    /// The LAN of each of these, counted from 1; empty if all are on the first.
    #[serde(default)]
    pub vip_lans: Vec<usize>,
    /// The address at which the nodes ask the witness.
    #[serde(default)]
    pub witness: Option<BootWitness>,
    /// Its machines by node name.
    pub nodes: BTreeMap<String, BootNode>,
}

impl BootDescription {
    /// The version that this reader understands.
    pub const SCHEMA: u32 = 1;

    /// The LAN of the n-th virtual address, counted from 0.
    pub(crate) fn lan_of_vip(&self, n: usize) -> usize {
        self.vip_lans.get(n).map_or(0, |lan| lan.saturating_sub(1))
    }

    /// Reads `boot.json` and makes its paths absolute.
    pub fn read(path: &Path) -> Result<Self> {
        let fail = |why: String| Error::Boot(path.to_owned(), why);
        let text = std::fs::read_to_string(path)
            .map_err(|e| fail(format!("cannot be read ({e}); `kodo image` writes it")))?;
        let mut boot: Self =
            serde_json::from_str(&text).map_err(|e| fail(format!("is not a boot.json: {e}")))?;
        if boot.schema != Self::SCHEMA {
            let why = format!("has schema {}, this lab reads {}", boot.schema, Self::SCHEMA);
            return Err(fail(why));
        }
        if boot.nodes.is_empty() {
            return Err(fail("names no node".to_owned()));
        }
        let base = path.parent().unwrap_or(Path::new("."));
        let base = std::path::absolute(base).map_err(|e| fail(format!("its directory: {e}")))?;
        for (name, node) in &mut boot.nodes {
            if node.ports.iter().flat_map(|port| &port.nics).any(|nic| *nic >= node.nics.len()) {
                return Err(fail(format!("{name}: a port uses a NIC that is not in `nics`")));
            }
            let pvh = node.pvh.iter_mut().flat_map(|form| [&mut form.kernel, &mut form.initrd]);
            for file in [&mut node.kernel, &mut node.initrd].into_iter().chain(pvh) {
                *file = base.join(&*file);
                if !file.is_file() {
                    let why = format!("{name}: {} is missing", file.display());
                    return Err(fail(why + "; build the image again"));
                }
            }
        }
        Ok(boot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = r#"{"schema": 1, "cluster": "web", "vips": ["192.168.0.33/24"], "new": true,
        "witness": {"address": "192.168.0.5", "port": 5581, "new": 1},
        "nodes": {"node1": {"kernel": "k", "initrd": "i", "append": "a",
        "nics": [{"role": "lan", "mac": "52:54:00:00:01:01", "address": "192.168.0.18/24"},
                 {"role": "crossover", "mac": "52:54:00:00:01:02"}],
        "serial": [{"role": "console"}, {"role": "heartbeat"}], "watchdog": true}}}"#;

    #[test]
    fn example_boot_json_is_parsed() {
        let boot: BootDescription = serde_json::from_str(EXAMPLE).unwrap();
        let node = &boot.nodes["node1"];
        let addr = "192.168.0.18".parse().unwrap();
        let prefix = 24;
        assert_eq!(node.nics[0].address, Some(Cidr { addr, prefix }));
        let witness = boot.witness.unwrap();
        assert_eq!(witness.address.to_string(), "192.168.0.5");
        assert_eq!(witness.port, 5581);
        assert_eq!(node.nics[1].mac.unwrap().to_string(), "52:54:00:00:01:02");
        assert_eq!(node.serial[1].baud, 115_200);
    }

    #[test]
    fn missing_kernel_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("boot.json");
        std::fs::write(&path, EXAMPLE).unwrap();
        let message = BootDescription::read(&path).unwrap_err().to_string();
        assert!(message.contains("/k is missing"), "{message}");
    }

    #[test]
    fn bad_addresses_are_refused() {
        for bad in ["192.168.0.1", "192.168.0.1/33", "x/24", "::1/129"] {
            assert!(Cidr::try_from(bad.to_owned()).is_err(), "{bad}");
        }
    }
}
