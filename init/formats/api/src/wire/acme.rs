//! The certificates that the cluster orders itself.

use serde::{Deserialize, Serialize};

/// The certificate of a proxy with `acme`, as one node has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AcmeCertificate {
    /// The proxy's name.
    pub proxy: String,
    /// The host names in the cluster file; empty from an older node.
    #[serde(default)]
    pub names: Vec<String>,
    /// The name of the authority that has signed it.
    #[serde(default)]
    pub issuer: Option<String>,
    /// Its serial number, in hexadecimal.
    #[serde(default)]
    pub serial: Option<String>,
    /// When the next order is placed, in seconds since 1970. A past time means at once.
    #[serde(default)]
    pub next_order: Option<i64>,
    /// When it expires, in seconds since 1970; null before the first one is issued.
    pub expires: Option<i64>,
    /// The orders that have failed since the last success.
    pub failed_orders: u32,
    /// What needs an operator's attention.
    pub problem: Option<String>,
    /// What is under way, and keeps the cluster from being healthy until it is done.
    pub pending: Option<String>,
}
