//! State machines for the resources of a node, one for each kind.
//!
//! | module | kind | start and stop |
//! |---|---|---|
//! | [`vip`] | a virtual IP address | checks that it is free, binds and announces it; removes it |
//! | [`service`] | a program | starts, probes and restarts it; terminates and kills it |
//! | [`volume`] | a disk or synced directory | makes this node its only writer and mounts it; the reverse |
//! | `role` | the promoted instance of a service | runs the hooks that promote and demote it |
//!
//! The engine decides where a resource runs. This crate has no I/O, clock, random source or
//! allocation.
#![no_std]

mod role;
pub mod service;
pub mod vip;
pub mod volume;

/// Monotonic time since boot.
pub type Now = core::time::Duration;

/// The result of starting or stopping a VIP or a volume, for the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It can be used here.
    Started,
    /// It is not here, for certain.
    Stopped,
    /// It could not be started, and is not here.
    StartFailed,
    /// It could not be stopped, and may still act.
    StopFailed,
    /// A machine outside the cluster answers for the VIP.
    Obstructed,
    /// That machine no longer answers for it.
    Cleared,
}
