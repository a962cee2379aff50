//! What the operator's command does with a checked file.

#[cfg(feature = "report")]
pub mod explain;
pub mod lab;
pub mod published;
#[cfg(feature = "report")]
pub mod report;
#[cfg(feature = "report")]
pub mod keys;
#[cfg(feature = "report")]
mod wrap;
