//! The unprivileged processes of a node, and the setup of the admin process.

use kodo_node::status::Name;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// One of the node's own unprivileged processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Child {
    /// The operators' API.
    Admin,
    /// Checks the health of services.
    Probe,
    /// Shows log and status on the consoles.
    Console,
    /// Reads one new cluster file, then ends.
    Reader,
    /// Starts other machines over the network.
    Boot,
    /// Switches other nodes off through their management controllers.
    Fence,
    /// Leases the address of a management port.
    Dhcp,
}

impl Child {
    pub(crate) const ALL: [Child; 7] = [
        Child::Admin,
        Child::Probe,
        Child::Console,
        Child::Reader,
        Child::Boot,
        Child::Fence,
        Child::Dhcp,
    ];

    /// Its name: the argument of this binary, its cgroup, and its name in the log.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Child::Admin => "admin",
            Child::Probe => "probe",
            Child::Console => "console",
            Child::Reader => "reader",
            Child::Boot => "boot",
            Child::Fence => "fence",
            Child::Dhcp => "dhcp",
        }
    }

    /// The most processes and threads that it may have.
    pub(crate) fn processes(self) -> u32 {
        match self {
            // One for each controller and each order.
            Child::Fence => 256,
            _ => 32,
        }
    }
}

/// The first message to the admin child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AdminSetup {
    pub(crate) port: u16,
    /// The node's own addresses on its LAN and management ports.
    pub(crate) addresses: Vec<IpAddr>,
    /// Names and SHA-256 of the operators' tokens.
    pub(crate) tokens: Vec<(String, [u8; 32])>,
    /// Names and LAN addresses of the other nodes.
    pub(crate) others: Vec<(Name, Vec<IpAddr>)>,
    /// Tokens that nodes use among each other. This node sends the first one.
    pub(crate) member_tokens: Vec<String>,
    /// All nodes, in the order of the cluster file.
    pub(crate) nodes: Vec<String>,
    /// All groups, in the order of the cluster file.
    pub(crate) groups: Vec<String>,
}
