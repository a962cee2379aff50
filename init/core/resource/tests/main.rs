//! The life cycle of one resource.

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

mod busy;
mod properties;
mod stories;
