//! The deterministic simulator: real nodes in a simulated world, judged from outside.
//!
//! It runs the shipped code: [`kodo_node::Node`], configured by the shipped parser of cluster
//! files. It simulates clocks, wires, a switch with a gateway and a client, kernels with their
//! address tables and helpers, service processes, power, watchdogs and operators. A [`plan::Plan`]
//! determines a run bit for bit. Each run has a phase with faults, and then a healed phase in which
//! the cluster must settle. Checkers outside the nodes judge every step by the promises of
//! docs/internals/protocol.md.
//!
//! The checkers never decode a heartbeat or ask a node whether it kept a promise: they use wires
//! and address tables. Read first: [`plan`], then [`scenario`], then `check`.

pub mod clock;
pub mod cluster;
pub mod facts;
pub mod plan;
pub mod rng;
pub mod scenario;
pub mod story;

mod check;
mod coverage;
mod decisions;
mod deploy;
mod disk;
mod faults;
mod fence;
mod fleet;
mod gate;
mod helpers;
mod host;
mod inject;
mod kernel;
mod lan;
mod machine;
mod mirror;
mod mishaps;
mod origin;
mod packet;
mod power;
mod queue;
mod router;
mod run;
mod servers;
mod shrink;
mod step;
mod wires;
mod witness;
mod world;

pub use check::Violation;
pub use coverage::Coverage;
pub use fleet::{BatchSummary, Failure, RunBatch};
pub use run::{Outcome, run};
pub use shrink::shrink;
