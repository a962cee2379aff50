//! Why a node does not take over from missing nodes.

use kodo_engine::surface;
use serde::{Deserialize, Serialize};

/// What keeps a node from taking over from missing nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Holdup {
    /// It has no quorum.
    Quorum,
    /// Its peer is not fenced yet.
    Fencing,
    /// It does not fence a peer that has not joined since its own boot.
    UnmetPeer,
    /// A reason that only a newer node knows.
    #[serde(other)]
    Unknown,
}

impl From<surface::Holdup> for Holdup {
    fn from(holdup: surface::Holdup) -> Holdup {
        match holdup {
            surface::Holdup::Quorum => Holdup::Quorum,
            surface::Holdup::Fencing => Holdup::Fencing,
            surface::Holdup::UnmetPeer => Holdup::UnmetPeer,
        }
    }
}
