//! Cables with faults, the switches, and records of the traffic.

pub(crate) mod fabric;
pub(crate) mod flow;
pub(crate) mod frames;
pub(crate) mod ftp;
pub(crate) mod judge;
pub(crate) mod mac;
mod pcap;
pub(crate) mod record;
pub(crate) mod sighting;
mod switch;
pub(crate) mod vlan;
