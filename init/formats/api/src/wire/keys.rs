//! The steps of a key rotation.

use kodo_engine::Key;
use serde::{Deserialize, Serialize};

/// The step of a key rotation that a cluster file makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum KeyStep {
    /// A new key is accepted, and the old one still signs.
    Add,
    /// The new key signs, and the old one is still accepted.
    Swap,
    /// The old key is no longer accepted.
    Remove,
    /// A step of a later release.
    #[serde(other)]
    Unknown,
}

impl KeyStep {
    /// The step from one list of keys to another. The first key of a list signs.
    #[must_use]
    pub fn between(old: &[Key], new: &[Key]) -> Option<KeyStep> {
        match new {
            _ if new == old => None,
            [_] => Some(KeyStep::Remove),
            [_, accepted] if !old.contains(accepted) => Some(KeyStep::Add),
            _ => Some(KeyStep::Swap),
        }
    }
}

/// `POST`: the machine stores the cluster's keys in its firmware.
pub const ENROL: &str = "/v1/enrol";
