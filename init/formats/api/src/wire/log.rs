//! The node's log.

use serde::{Deserialize, Serialize};

/// `GET`: a page of the node's [`Log`], from line `?from=N`.
pub const LOG: &str = "/v1/log";

/// `GET /v1/log?from=N`: a page of the node's log, oldest line first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Log {
    /// As many lines as fit; empty when there are no newer ones.
    pub lines: Vec<LogLine>,
    /// Value of `from` for the next page.
    pub next: u64,
}

/// One line of the node's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LogLine {
    /// Number of the line, from 0 at boot. A gap means that lines were lost.
    pub seq: u64,
    /// Time since boot, in microseconds.
    pub at_us: u64,
    /// Severity.
    pub level: Level,
    /// The event and its cause.
    pub text: String,
}

/// Severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// Normal operation.
    Info,
    /// Needs a look the next morning.
    Warn,
    /// Needs attention at once, even at night. Also stands for levels that only a newer node knows.
    #[serde(other)]
    Alert,
}

impl Level {
    /// The word for it in a log.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Level::Info => "info",
            Level::Warn => "warn",
            Level::Alert => "ALERT",
        }
    }
}
