//! Health checks against real sockets.

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

mod common;
mod probe;
mod secure;
