//! Framework for scenarios on the shipped image: real kernels in QEMU, with faults from outside
//! only.
//!
//! Owns the start of every scenario ([`Scenario::start_pair`]), the states that scenarios wait for,
//! and the checks at the end ([`Scenario::end`]). These use recorded frames, not the nodes' status,
//! to detect two nodes that answered for a VIP at once. They also compare the cluster's actions
//! with the output of `kodo simulate` ([`Scenario::simulate`]).
//!
//! Scenarios never sleep: they wait for states, each with a deadline. Every deviation panics. A
//! scenario that panics prints its timeline and keeps its captures (see [`kodo_qemu::Lab`]).

pub mod brought;
pub mod controllers;
pub mod external_bmc;
pub mod firewall;
pub mod hosts;
mod http;
mod image;
pub mod load;
mod operator;
pub mod pauses;
pub mod records;
mod released;
pub mod repository;
pub mod resizing;
pub mod router;
pub mod sabotage;
pub mod scripted;
mod simulated;
pub mod site;
pub mod sites;
mod story;
pub mod traffic;

pub use http::{exchange, get, send};
pub use image::{
    BONDED, BOOKWORM, Cluster, DATABASE, DIRECTORS, DJANGO, FROM_CIB, FROM_GATEWAY, FROM_HEARTBEAT,
    FileEdits, GATEWAY, MARIADB, PAIR, POSTGRESQL, PROMOTABLE, PROXY, THREE, VOTER, WITNESS,
    WORDPRESS, boot_json, broken_disk, certificate, command, disk, large_disk, single_node,
};
pub use operator::{KodoOutput, OperatorDir};
pub use released::{previous_command, previous_image};
pub use simulated::ExpectedOutcome;
pub use story::{GROUP, Scenario, TOKEN, TWIN, find_named, read_boot};
