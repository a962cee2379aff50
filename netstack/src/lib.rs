//! A node's own network stack, without any I/O.
//!
//! Owns the heartbeat framing on Ethernet, UDP and serial lines, the announcement of virtual
//! addresses and the search for conflicts (ARP, NDP), the pings of targets (ICMP), and the
//! transport of questions to a witness (UDP). It works beside the kernel's IP stack and shares
//! nothing with it, so a wrong route or packet filter cannot silence it.
//!
//! The engine decides who holds an address and reads the heartbeats. Read first: RFC 826 and RFC
//! 5227 (ARP), RFC 4861, RFC 4862 and RFC 9131 (NDP).
#![no_std]

#[cfg(test)]
extern crate std;

mod announce;
pub mod config;
pub mod ethernet;
mod jitter;
pub mod limits;
mod neighbour;
mod pace;
pub mod packet;
mod parts;
mod ping;
mod selection;
pub mod serial;
mod stack;
mod surface;
mod types;
mod udp;
mod vips;
mod witness;

pub use config::Config;
pub use ethernet::{ETHERTYPE, GROUP_MAC};
pub use selection::AddressSubset;
pub use stack::Stack;
pub use surface::{Counters, Event, Ingress, Transmit};
pub use types::{Line, Mac, Now, PathEndpoint, Port, Prefix, VipIndex};
