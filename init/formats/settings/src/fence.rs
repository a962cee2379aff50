//! One way to a machine's power: a management controller, or one power supply of the machine.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Secret;

/// A management controller that can switch a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// How to talk to it.
    pub protocol: Protocol,
    /// Where it listens.
    pub address: SocketAddr,
    /// The name of its user.
    pub user: String,
    /// The password of that user.
    pub password: Secret,
    /// Devices of one level are all needed. The next level is tried when one of them fails.
    pub level: u8,
    /// Time for an order, with its repetitions and until the status confirms it.
    pub timeout: Duration,
}

/// The protocol of a management controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    /// IPMI 2.0 over UDP.
    Ipmi,
    /// Redfish over HTTPS.
    Redfish {
        /// The id of the system. `None`: the only one that the controller has.
        system: Option<String>,
    },
}

impl fmt::Display for Device {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let protocol = match self.protocol {
            Protocol::Ipmi => "ipmi",
            Protocol::Redfish { .. } => "redfish",
        };
        write!(f, "{protocol} {}", self.address)
    }
}
