//! The lab, with a tiny guest in place of an image.

#![allow(clippy::unwrap_used, reason = "a test that panics has failed")]

mod fronts;
mod guest;
mod machines;
