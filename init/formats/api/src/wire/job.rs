//! Scheduled jobs, which include backups.

use serde::{Deserialize, Serialize};

/// A scheduled job of a service that runs on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Job {
    /// The name of its service or backup.
    pub service: String,
    /// Its own name.
    pub name: String,
    /// When its last successful run began, in seconds since 1970; null if none is known.
    pub last_success: Option<u64>,
    /// The seconds without a successful run after which it is overdue; null without a `max_age`.
    pub max_age: Option<u64>,
    /// Why its last run has failed; null if it has not.
    #[serde(default)]
    pub failure: Option<String>,
    /// When it is next due, in seconds since 1970; null from an older node.
    #[serde(default)]
    pub next: Option<u64>,
    /// Whether it runs now.
    #[serde(default)]
    pub is_running: bool,
}
