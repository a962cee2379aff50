//! The lab: runs a cluster's machines in QEMU, and simulates the network between them.
//!
//! It needs no root, bridge or tap device. Each machine's network ports and serial lines are Unix
//! sockets of this process. The process is the LAN's switch, the crossover and null-modem cables,
//! and the power switch. It causes faults from outside, records all traffic, and measures on a
//! client what users would notice.
//!
//! The lab treats a node as a black box. `boot.json` tells how to start it. Everything else is
//! traffic on cables and consoles, and JSON from its admin API.
//!
//! `tests/machines.rs` has examples.

mod admin;
mod board;
mod boot;
mod cabling;
mod client;
mod command;
mod console;
mod core;
mod error;
pub mod front;
mod host;
mod journal;
mod lab;
mod lan;
mod machine;
mod network;
mod network_access;
mod options;
mod place;
mod pump;
mod time;
mod timeline;
mod topology;

pub use admin::AdminClient;
pub use boot::{BootDescription, NicRole, SerialRole};
pub use command::help::text as help;
pub use command::script::Script;
pub use console::{Level, log_line};
pub use error::{Error, Result};
pub use host::server::{Protocol, RealServer};
pub use journal::{Entry, Event};
pub use lab::{FtpMode, JournalMark, Lab, StationPartition, WitnessProgram};
pub use machine::accel::Accel;
pub use machine::disk::make as make_disk;
pub use machine::{NicModel, Power, Watchdog};
pub use network::fabric::Direction;
pub use network::flow::Faults;
pub use network::judge::{HANDOVER, ON_ITS_WAY};
pub use network::mac::EtherType;
pub use network::sighting::{ClaimKind as Claim, claimed_address};
pub use options::Options;
