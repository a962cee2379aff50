//! Every high-availability decision of a node, as a state machine without I/O.
//!
//! Time and randomness are arguments. `handle_*` functions take inputs, each with `now`; `poll_*`
//! functions return outputs; getters report the status.
//!
//! | module | owns |
//! |---|---|
//! | [`types`], [`config`], [`surface`], [`limits`] | ids, configuration, inputs, outputs, bounds |
//! | [`timing`] | the lease arithmetic |
//! | [`codec`], [`table`] | layouts: of the heartbeat, of operators' commands on disk |
//! | [`operator`], [`claims`], [`placement`] | operators' commands, tenures, where groups run |
//! | `peer`, `twin`, `sends` | identity and freshness |
//! | [`witness`] | the witness protocol: messages, the witness's decision, the node's side |
//! | [`record`] | the arbiter's record of a mirrored volume |
//! | `engine` | the stages: detect, agree, lease, place, run, persist, beat |
//!
//! Deliberately absent: I/O, clocks, entropy, allocation, threads, disks.
#![cfg_attr(not(test), no_std)]

pub mod claims;
pub mod codec;
pub mod config;
pub mod counters;
mod engine;
mod flood;
mod group;
pub mod limits;
mod membership;
pub mod operator;
mod pauses;
mod peer;
pub mod placement;
mod progress;
pub mod record;
mod rng;
mod schedule;
mod sends;
pub mod staging;
pub mod surface;
pub mod table;
#[cfg(test)]
mod testing;
mod text;
pub mod timing;
mod twin;
pub mod types;
mod unhashed;
pub mod witness;

pub use config::Config;
pub use engine::{Engine, HandoverObstacle, MoveBlocker};
pub use types::{BootId, GroupId, Key, NodeId, NodeSet, Now, PathId, ResourceId};
