//! A pair of nodes on a virtual clock, set up from a cluster file. One topic a file.

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

mod addresses;
mod departure;
mod loading;
mod no_allocation;
mod pair;
mod planned_move;
mod released;
mod resets;
mod restarts;
mod service_reload;
