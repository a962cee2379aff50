//! Writes the configurations of the programs that kodo drives, from checked settings. It parses no
//! cluster file, so privileged helpers may use it.

pub mod bird;
pub mod haproxy;
pub mod nftables;
