//! Talks to the nodes of a running cluster.

pub(crate) mod access;
pub(crate) mod client;
pub(crate) mod disks;
pub(crate) mod each;
pub(crate) mod events;
pub(crate) mod groups;
pub(crate) mod many_groups;
pub(crate) mod nodes;
pub(crate) mod order;
pub(crate) mod runs;
pub(crate) mod service_files;
pub(crate) mod transfer;
