//! Messages from the time process to PID 1. Offsets are in microseconds.

use serde::{Deserialize, Serialize};

/// The conclusion from one round of queries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// `None` if no server answered with its time.
    pub correction: Option<Correction>,
    /// What is wrong with the answers.
    pub problem: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Correction {
    Slew(i64),
    Step(i64),
    /// The answers do not show what the time is.
    Unknown,
}
