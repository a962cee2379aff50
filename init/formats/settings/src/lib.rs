//! The types of the settings that a node's processes get. `kodo-config` makes them from the cluster
//! file. Their serialized form enters that file's hash, so fields and variants keep their order.

pub mod acme;
pub mod admin;
pub mod backup;
pub mod balancer;
pub mod bgp;
pub mod disks;
pub mod fence;
pub mod filter;
pub mod haproxy;
pub mod image;
pub mod monitoring;
pub mod network;
pub mod proxy;
#[cfg(feature = "schedule")]
pub mod schedule;
mod secret;
pub mod service;
pub mod time;
pub mod volume;

pub use self::secret::Secret;

/// The ports from which a node opens connections. Its own listeners are below them.
pub const LOCAL_PORTS: core::ops::RangeInclusive<u16> = 10_240..=u16::MAX;
