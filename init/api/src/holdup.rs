//! Why a node does not take over from missing nodes, and which command helps.

use kodo_engine::surface;
use serde::{Deserialize, Serialize};

use crate::{ClusterRole, Status};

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

/// The sentence about the holdup of a status, if it has one.
pub(crate) fn concern(status: &Status) -> Option<String> {
    let dead = status.nodes.iter().filter(|node| node.role == ClusterRole::Dead);
    let (own, dead) =
        (&status.node, Vec::from_iter(dead.map(|node| node.name.as_str())).join(", "));
    let by_hand = format!("power {dead} off by hand, then run `kodo takeover-anyway` on {own}");
    match status.holdup? {
        Holdup::Quorum => Some(format!(
            "{own} starts no group without quorum, because {dead} may be serving. If clients are not served, {by_hand}"
        )),
        Holdup::Fencing => Some(format!(
            "{own} takes nothing over until {dead} is fenced. If the BMC does not answer, {by_hand}"
        )),
        Holdup::UnmetPeer => Some(format!(
            "{own} does not fence {dead}, which has not joined since {own} booted and may be serving. \
             If clients are not served, run `kodo fence {dead} off --file FILE`; without a BMC, {by_hand}"
        )),
        Holdup::Unknown => None,
    }
}
