//! One folder for each feature: its keys, its checks, the cost of a change, and its generated text.
//!
//! A feature may import those that `tests/layers.rs` lists before it.

pub(crate) mod admin;
pub(crate) mod backup;
pub(crate) mod balancer;
pub(crate) mod bgp;
pub(crate) mod boot;
pub(crate) mod fence;
pub mod filter;
pub(crate) mod general;
pub(crate) mod group;
pub mod monitoring;
pub(crate) mod node;
pub(crate) mod proxy;
pub(crate) mod quorum;
pub(crate) mod service;
pub(crate) mod sysctl;
pub(crate) mod timing;
pub(crate) mod vip;
pub(crate) mod volume;
