//! Benchmarks of the product, measured from outside on the shipped image.
//!
//! Owns the measurements and their tables. Figures are not tests, because the machines are emulated
//! and their hosts are busy. Comparisons are ratios of figures that were measured side by side in
//! one run.

mod backup;
mod figures;
mod gate;
mod kernels;
mod load;
mod modes;
mod peers;
mod placement;
mod quiet;
mod takeover;
mod volumes;

pub use backup::run as backup;
pub use gate::run as gate;
pub use kernels::run as kernels;
pub use modes::run as modes;
pub use peers::application::{CLUSTERS, run as application};
pub use peers::balancer::run as balancer;
pub use peers::cost::{PAIRS, SIDES, run as cost};
pub use peers::failover::run as failover;
pub use peers::rates::run as rates;
pub use peers::transfer::run as transfer;
pub use peers::tuned::run as tuned;
pub use peers::{ComparisonPlan, run as peers};
pub use placement::run as placement;
pub use quiet::{WatchPlan, run as quiet};
pub use takeover::{TakeoverPlan, run as takeover};
pub use volumes::run as volumes;

use std::fmt::Display;

use serde::Serialize;

/// Figures as a table for people and as JSON for programs.
pub trait Report: Display + Serialize {}

impl<T: Display + Serialize> Report for T {}
