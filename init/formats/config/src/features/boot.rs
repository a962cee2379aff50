//! How images are built and booted.

pub(crate) mod image;
pub(crate) mod network;
mod range;

pub(crate) mod parameters;
