//! Messages between the svc helper and the process that runs a service's OCF agent.

use kodo_node::io::{Exit, ProbeError, Token};
use serde::{Deserialize, Serialize};

/// From the svc helper to the process that runs a service's OCF agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ToAgent {
    /// Run its monitor action. Only the newest request is answered.
    Probe(Token),
    Promote(Token),
    Demote(Token),
    /// Stop it, then end.
    Stop,
}

/// Answers of the process that runs a service's OCF agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum FromAgent {
    /// To `Probe`.
    Probed(Token, Result<i16, ProbeError>),
    /// To `Promote` and `Demote`.
    Told(Token, Result<(), Exit>),
}
