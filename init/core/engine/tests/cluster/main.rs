//! Whole clusters of engines in a small simulated world, one topic a file.

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

mod bans;
mod bytes;
mod disk;
mod failures;
mod file_change;
mod gate;
mod health;
mod identity;
mod lease;
mod merge;
mod move_blocker;
mod no_alloc;
#[path = "../../src/testing/pair.rs"]
mod pair;
mod placement;
mod policy;
mod promote;
mod short_lease;
mod status;
mod stories;
mod uneven_time;
mod witness;
mod world;

// For `pair`, which is also a module of the crate itself.
use kodo_engine::{Key, NodeId, NodeSet, ResourceId, config, limits};
