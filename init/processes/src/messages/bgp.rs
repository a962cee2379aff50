//! Messages between PID 1 and the bgp helper.

use std::net::IpAddr;

use kodo_api::Peering;
use serde::{Deserialize, Serialize};

/// All that BIRD must know. Answered by `Done`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ToBgp {
    /// The node's encoded settings.
    pub speaker: Vec<u8>,
    /// The addresses to announce, each with the epoch of its group.
    pub routes: Vec<(IpAddr, u64)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromBgp {
    /// No other routes are announced any more.
    Done,
    Peerings(Vec<Peering>),
}
