//! The BGP sessions of a node.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// BGP and BFD with one router.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Peering {
    /// The router.
    pub peer: IpAddr,
    /// Its AS number.
    pub asn: u32,
    /// The BGP session is established.
    pub established: bool,
    /// The BFD session is up.
    pub bfd: bool,
    /// BIRD's words for the BGP state and its last error.
    pub state: String,
}

impl Peering {
    /// What is wrong, if anything.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        let Peering { peer, state, .. } = self;
        match (self.established, self.bfd) {
            (true, true) => None,
            (true, false) => Some(format!(
                "BFD with {peer} is down: the router needs up to 9 s to notice a failure; enable BFD there"
            )),
            (false, _) => Some(format!(
                "BGP with {peer} is down ({state}): check the link, the AS numbers and the password"
            )),
        }
    }
}
