//! Generated files, with the real programs that read them.

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

mod combinations;
mod proxy;
