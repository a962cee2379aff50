//! Messages between PID 1 and the console process.

use std::net::IpAddr;

use kodo_node::io::LogLine;
use kodo_node::status::Status;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "one lives at a time")]
pub enum ToConsole {
    Log(LogLine),
    Status(Box<Status>, Box<MachineSummary>),
    /// The problems of the complete status are attached, as memory. Repeated regularly.
    Problems,
}

/// What the panel shows besides the node's status.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MachineSummary {
    pub image: Option<kodo_api::Slots>,
    pub ports: Vec<PortState>,
    /// Name and MAC address of each NIC that is not in the cluster file.
    pub unused_nics: Vec<(String, String)>,
    pub vips: Vec<IpAddr>,
    pub faults: Vec<kodo_api::Fault>,
}

/// A `[[node.nic]]` of this node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PortState {
    pub role: String,
    pub link: Link,
    pub addresses: Vec<(IpAddr, u8)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Link {
    Present {
        mac: String,
        carrier: bool,
    },
    /// The machine has no NIC that the cluster file identifies in this way.
    Missing(String),
}
