//! What the operator's command does with a checked file.

#[cfg(feature = "report")]
pub mod explain;
#[cfg(feature = "report")]
pub mod keys;
pub mod lab;
#[cfg(feature = "report")]
pub mod report;
#[cfg(feature = "report")]
mod wrap;
