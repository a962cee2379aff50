//! Messages from the loader to PID 1, once at boot.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::admin::ActiveConfiguration;
use crate::plan::Plan;

#[derive(Debug, Serialize, Deserialize)]
pub enum FromLoader {
    /// Why it does not know yet which node this is. Answered by the MAC address of the next NIC.
    Unidentified(String),
    /// Why this node cannot run.
    Failed(String),
    /// What the reader of the next cluster file needs of this one is attached, or why it is not.
    Running(Result<(), String>),
    /// The last message. A [`BootSettings`] is attached, as memory.
    Boot,
}

/// The settings with which a node boots.
#[derive(Debug, Serialize, Deserialize)]
pub struct BootSettings {
    pub cluster: String,
    pub config: Box<kodo_node::Config>,
    pub plan: Plan,
    pub active: ActiveConfiguration,
    /// The longest time from the last feeding to the reset that other nodes count on.
    pub watchdog: Duration,
    pub softdog: bool,
    /// The kernel parameters that the cluster file sets.
    pub kernel_parameters: Vec<String>,
    /// The UDP ports whose datagrams are read from packet sockets.
    pub udp_ports: Vec<u16>,
}
