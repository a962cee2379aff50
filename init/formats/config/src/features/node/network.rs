//! The network in the cluster file: addresses, ports, serial links, and the heartbeat paths between
//! them.

pub(crate) mod consistency;
pub(crate) mod lines;
pub(crate) mod link;
pub(crate) mod nic;
pub(crate) mod paths;
pub(crate) mod routes;
pub(crate) mod serial;
pub(crate) mod transport;
pub(crate) mod wires;
