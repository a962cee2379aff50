//! What this process keeps for operators who ask later.

pub(crate) mod disks;
pub(crate) mod drops;
pub(crate) mod journal;
pub(crate) mod load;
pub(crate) mod output;
pub(crate) mod peers;
pub(crate) mod reports;
