//! One node: engine, resources and netstack, called in one fixed order.
//!
//! Owns the order of calls and the translation between the parts. It makes no HA decision
//! and has no side effects: PID 1 and the simulator pass in each [`io::Input`] and carry
//! out each [`io::Output`].
#![no_std]

extern crate alloc;

mod answer;
mod classify;
pub mod config;
mod deferral;
mod departure;
pub mod fact;
mod failure;
mod file_change;
mod flood;
mod hold;
mod ids;
pub mod io;
pub mod limits;
mod log;
mod node;
mod operator;
mod planned_move;
mod report;
mod requests;
mod reset;
mod resources;
mod restart;
mod routes;
mod runs;
mod service_set;
mod services;
pub mod status;
mod text;
pub mod trial;
mod vips;
mod volume_facts;
mod volumes;
mod words;

pub use crate::answer::RequestResult;
pub use crate::config::NodeStagingError;
pub use crate::file_change::ServiceSlots;
pub use config::Config;
pub use departure::RebootBlocker;
pub use failure::ServiceFailure;
pub use kodo_engine::Now;
pub use kodo_netstack::limits::WITNESS_PORT;
pub use kodo_netstack::{ETHERTYPE, GROUP_MAC};
pub use node::Node;
pub use runs::RunPermission;
pub use words::FindingText;

pub use reset::ResetCause;
