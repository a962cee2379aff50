//! Messages between PID 1 and the net helper.

use std::net::IpAddr;

use kodo_node::io::{ActError, Port, Token, VipIndex};
use serde::{Deserialize, Serialize};

/// An address with the length of its prefix.
pub type PrefixedAddress = (IpAddr, u8);

/// To the net helper, which answers only where a variant names the answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToNet {
    /// Put a gate for these VIPs, by their ids, on every public port from now on. The first
    /// message, answered by `Gate` or `NoGate`. A later one changes the VIPs, and is answered only
    /// if that fails.
    Gate(Vec<Vec<PrefixedAddress>>),
    /// Gate BGP and BFD too. Sent before the first `Nic`.
    GatePeerings,
    /// Reset the TCP connections at these addresses, which are no longer bound.
    Disconnect(Vec<std::net::IpAddr>),
    /// Let new clients of these ports wait, and no others.
    Defer(Vec<kodo_sys::gate::DeferredPort>),
    /// Wait until no request is under way at these addresses or ports, and then reset the
    /// connections at the addresses. Answered by `Done`, unless that takes too long.
    Drain(Token, Vec<IpAddr>, Vec<u16>),
    /// Remove the gates: PID 1 cannot open them.
    Ungate,
    /// A NIC of this wire has appeared. Add it to its bond, and set up the ports that do not exist
    /// yet. Answered for each of those by its `Socket`s and `Ready`, or by `Unusable`.
    Nic(u32, WireSetup),
    /// Bind exactly these addresses of a VIP to the link with this index, and remove its others.
    /// Answered by `Done`.
    Bind(Token, VipIndex, u32, Vec<PrefixedAddress>),
    /// Replace the address and the default gateway that a port has by DHCP.
    Lease(Port, Option<DhcpLease>),
    /// Reach this address through that host. Without a host, reach it directly again.
    Detour(IpAddr, Option<IpAddr>),
    /// Answer with the `Carrier` of the link with this index, because notifications were lost.
    Carrier(u32),
    /// Make the kernel send the notifications that it holds back for these links.
    PollCarriers(Vec<u32>),
    /// Steer this NIC's packets now, because its driver may have moved its interrupts. Answered by
    /// `Queues`.
    Steer(u32),
    /// Set these sysctls, and restore those of earlier requests.
    Sysctls(std::collections::BTreeMap<String, String>),
}

/// A NIC or a bond, and the ports on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WireSetup {
    pub bond: Option<BondSetup>,
    /// The entries of its NICs' rings for receiving and for sending, where the file sets them.
    pub rings: [Option<u32>; 2],
    pub link: kodo_settings::network::LinkSettings,
    /// Whether it carries heartbeats, and neither clients nor a volume's data.
    pub is_quiet: bool,
    pub ports: Vec<PortSetup>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BondSetup {
    pub name: String,
    /// Its hardware address. Without one it takes that of the first NIC that appears.
    pub mac: Option<[u8; 6]>,
    pub lacp: bool,
    /// Whether LACP chooses a member by ports too.
    pub hashes_ports: bool,
}

/// How to set up a port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortSetup {
    pub port: Port,
    /// Its name for operators: `lan`, `lan2`.
    pub name: String,
    pub vlan: Option<u16>,
    pub mtu: u16,
    /// Whether clients are behind it. VIPs are bound there, and it gets a gate.
    pub public: bool,
    pub forward: bool,
    /// Whether a balancer's packets pass it.
    pub balanced: bool,
    pub addresses: Vec<PrefixedAddress>,
    pub gateways: Vec<IpAddr>,
    /// Networks and their routers.
    pub routes: Vec<(PrefixedAddress, IpAddr)>,
    pub sockets: Vec<Socket>,
    /// The UDP port of its heartbeats, if they use UDP.
    pub udp: Option<u16>,
}

/// One of the packet sockets of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Socket {
    Heartbeats,
    /// Replies of ping targets and of the witness.
    Replies,
    Arp,
    Ndp,
    /// For the DHCP client.
    Dhcp,
}

impl Socket {
    pub const ALL: [Socket; 5] =
        [Socket::Heartbeats, Socket::Replies, Socket::Arp, Socket::Ndp, Socket::Dhcp];
}

/// What a DHCP server has granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhcpLease {
    pub address: PrefixedAddress,
    pub router: Option<IpAddr>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromNet {
    /// All VIPs are closed. The map with their deadlines is attached.
    Gate,
    /// There is no gate, and why.
    NoGate(String),
    /// A packet socket of a port is attached.
    Socket(Port, Socket),
    /// A port works. `index` is that of its topmost link. `detail` tells what failed all the same.
    Ready { port: Port, index: u32, mac: [u8; 6], carrier: bool, detail: Option<String> },
    /// What cannot be set up, and why.
    Unusable(FailedSetupStep, String),
    /// A line for the log.
    Warning(String),
    /// The result of `Bind`.
    Done(Token, Result<(), ActError>),
    /// A link's index; its carrier, or `None` if it is gone; and whether its bond leaves it unused.
    Carrier(u32, Option<bool>, bool),
    /// Where the packets of the NIC with this index are handled.
    Queues(u32, kodo_api::NetQueues),
}

/// The part of the network setup that has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailedSetupStep {
    /// The NIC with this interface index.
    Nic(u32),
    /// The port with this name.
    Port(String),
    /// The link settings of the NIC with this name.
    Link(String),
    Lease,
    Sysctls,
}
