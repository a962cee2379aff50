//! Messages of the notify process.

pub use kodo_node::fact::{Level, LogClass};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromNotify {
    Delivery(Delivery),
    /// An event for a problem that has lasted, or for its end.
    Log(LogClass, String),
}

/// The result of sending an alert.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The channel's name, or `snmp` for the agent.
    pub channel: String,
    pub outcome: Outcome,
    /// A line for the log.
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Sent,
    /// It has failed, and is tried again.
    Retried,
    /// It has failed for good.
    Lost,
}

/// From the svc helper: a part of a service's request log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestLogBatch {
    pub service: String,
    /// One line for each request.
    pub text: String,
    /// Lines that the helper has dropped since the last part.
    pub lost: u64,
}
