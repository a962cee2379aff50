//! The network in the cluster file: addresses, NICs, serial ports, and the heartbeat paths between them.

pub(crate) mod address;
pub(crate) mod consistency;
pub(crate) mod lines;
pub(crate) mod nic;
pub(crate) mod paths;
pub(crate) mod serial;
