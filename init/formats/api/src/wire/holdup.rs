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

impl From<surface::TakeoverBlocker> for Holdup {
    fn from(holdup: surface::TakeoverBlocker) -> Holdup {
        match holdup {
            surface::TakeoverBlocker::Quorum => Holdup::Quorum,
            surface::TakeoverBlocker::Fencing => Holdup::Fencing,
            surface::TakeoverBlocker::UnmetPeer => Holdup::UnmetPeer,
        }
    }
}
