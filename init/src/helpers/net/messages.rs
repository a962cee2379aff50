//! Messages between PID 1 and the net helper.

use kodo_node::io::{ActError, Port, Token};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// To the net helper, which answers all of them except `Ungate` and `Detour`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ToNet {
    /// Put a gate for these VIPs, by their ids, on every public port from now on. The first
    /// message. A later one changes the VIPs, and is answered only if that fails.
    Gate(Vec<IpAddr>),
    /// Remove the gates: PID 1 cannot open them.
    Ungate,
    /// Set up a NIC: kernel settings, link up, addresses, routes, packet socket.
    Port(PortSetup),
    /// Bind a VIP to the NIC with this index.
    AddAddress(Token, u32, IpAddr),
    /// Remove a VIP from the NIC with this index.
    DelAddress(Token, u32, IpAddr),
    /// Reach this address through that host. Without a host, reach it directly again.
    Detour(IpAddr, Option<IpAddr>),
    /// Report whether the NIC with this index has carrier, because notifications were lost.
    Carrier(u32),
    /// Answer with `Pong`, as a sign that the helper still works.
    Ping,
}

/// How to set up a NIC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PortSetup {
    /// The port that the NIC belongs to.
    pub(crate) port: Port,
    pub(crate) index: u32,
    pub(crate) name: String,
    /// Whether clients are behind it. VIPs are bound there, and it gets a gate.
    pub(crate) public: bool,
    /// Addresses with the lengths of their prefixes.
    pub(crate) addresses: Vec<(IpAddr, u8)>,
    pub(crate) gateways: Vec<IpAddr>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum FromNet {
    /// To `Gate`: all VIPs are closed. The map with their deadlines is attached.
    Gate,
    /// To `Gate`, or to the first `Port` that cannot have one: there is no gate, and why.
    NoGate(String),
    /// To `Port`. The packet socket is attached. `detail` tells what failed although the port is
    /// usable.
    Ready { port: Port, index: u32, mac: [u8; 6], carrier: bool, detail: Option<String> },
    /// To `Port`: the NIC cannot be used. Its name, and why.
    Unusable(String),
    /// To `AddAddress` and `DelAddress`.
    Done(Token, Result<(), ActError>),
    /// To `Carrier`: the NIC's index, and `None` when it is gone.
    Carrier(u32, Option<bool>),
    /// To `Ping`.
    Pong,
}
