//! The tasks that regularly query other processes and nodes.

pub(crate) mod console;
pub(crate) mod expiry;
pub(crate) mod journal;
pub(crate) mod last_reboot;
pub(crate) mod load;
pub(crate) mod others;
pub(crate) mod proxies;
pub(crate) mod usage;
