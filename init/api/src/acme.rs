//! The certificates that the cluster orders itself.

use serde::{Deserialize, Serialize};

/// The certificate of a proxy with `acme`, as one node has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AcmeCertificate {
    /// The proxy's name.
    pub proxy: String,
    /// When it expires, in seconds since 1970; null before the first one is issued.
    pub expires: Option<i64>,
    /// The orders that have failed since the last success.
    pub failed_orders: u32,
    /// What needs an operator's attention.
    pub problem: Option<String>,
    /// What is under way, and keeps the cluster from being healthy until it is done.
    pub pending: Option<String>,
}

impl AcmeCertificate {
    /// What is wrong with it, if anything.
    #[must_use]
    pub fn concern(&self) -> Option<String> {
        Some(format!(
            "certificate of {}: {}",
            self.proxy,
            self.problem.as_ref().or(self.pending.as_ref())?
        ))
    }
}
