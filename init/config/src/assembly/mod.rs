//! Joins the features: reads and checks a whole file, hashes it, compares two files, and configures a node.

mod bundle;
mod changes;
pub(crate) mod check;
mod clash;
mod implied;
pub(crate) mod lower;
pub(crate) mod read;
mod resize;
