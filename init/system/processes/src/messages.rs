//! The messages of each process. [`crate::channel`] encodes them.

#![expect(missing_docs, reason = "most fields of a message are explained by their names")]

pub mod admin;
pub mod admin_setup;
pub mod balancer;
pub mod bgp;
pub mod checker;
pub mod console;
pub mod dev;
pub mod dhcp;
pub mod disk;
pub mod feeder;
pub mod fence;
pub mod files;
pub mod filter;
pub mod loader;
pub mod net;
pub mod notify;
pub mod plan;
pub mod probe;
pub mod proxy;
pub mod reader;
pub mod slots;
pub mod storage;
pub mod streams;
pub mod svc;
pub mod time;
pub mod volume;
