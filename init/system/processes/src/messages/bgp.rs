//! Messages between PID 1 and the bgp helper.

use std::net::IpAddr;

use kodo_api::Peering;
use kodo_node::io::RoutePreference;
use kodo_node::trial::TrialEvidence;
use serde::{Deserialize, Serialize};

/// `speaker` is a node's encoded settings.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToBgp {
    /// All that BIRD must know. Answered by `Done`.
    Announce { speaker: Vec<u8>, routes: Vec<(IpAddr, RoutePreference)> },
    /// Try the peers of a staged file, or with `None` return to those of the active one.
    Try(Option<Vec<u8>>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromBgp {
    /// No other routes are announced any more.
    Done,
    Sessions(Sessions),
}

/// The state of this node's BGP sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sessions {
    pub peerings: Vec<Peering>,
    /// Whether every routed VIP of this node has an established session.
    pub is_heard: bool,
    /// How the peers on trial do, and their sessions that are not established.
    pub trial: Option<(TrialEvidence, Vec<Peering>)>,
}
