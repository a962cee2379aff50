//! BGP sessions, and what they announce.

use core::fmt;
use core::net::{IpAddr, Ipv4Addr};
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Secret;

/// The default hold time, and the range of RFC 4271 as far as it is of use.
pub const HOLD_TIME: Duration = Duration::from_secs(9);

/// One node's side of its peerings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Speaker {
    /// Its BGP identifier.
    pub id: Ipv4Addr,
    /// The cluster's AS number.
    pub asn: u32,
    /// The interval of BFD.
    pub bfd: Duration,
    /// Its routers.
    pub peers: Vec<Peer>,
    /// The routed VIPs that may come to this node, by their addresses.
    pub vips: Vec<(Vec<IpAddr>, Announcement)>,
}

/// How a routed VIP is announced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// The communities of its routes.
    pub communities: Vec<Community>,
    /// The routers that get them. Empty for all.
    pub peers: Vec<IpAddr>,
}

impl Announcement {
    /// Whether the route to `address`, an address of the VIP, is announced to the router `peer`.
    #[must_use]
    pub fn goes_to(&self, address: IpAddr, peer: IpAddr) -> bool {
        address.is_ipv4() == peer.is_ipv4() && (self.peers.is_empty() || self.peers.contains(&peer))
    }
}

/// The settings of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// Whether BFD watches it.
    pub bfd: bool,
    /// BGP's hold time.
    pub hold_time: Duration,
    /// GTSM (RFC 5082).
    pub ttl_security: bool,
    /// The most hops to the router, if it is not a neighbour.
    pub multihop: Option<u8>,
}

impl Default for Session {
    fn default() -> Session {
        Session { bfd: true, hold_time: HOLD_TIME, ttl_security: false, multihop: None }
    }
}

/// A router.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Its address. It gets the VIPs of this IP version.
    pub address: IpAddr,
    /// The node's address on the LAN that leads there.
    pub local: IpAddr,
    /// Its AS number.
    pub asn: u32,
    /// The key for TCP MD5.
    pub password: Option<Secret>,
    /// The other settings.
    pub session: Session,
}

impl Speaker {
    /// Whether every address of this node's routed VIPs is announced to at least one of `routers`.
    #[must_use]
    pub fn is_fully_announced_to(&self, routers: &[IpAddr]) -> bool {
        self.vips.iter().all(|(addresses, announcement)| {
            addresses
                .iter()
                .all(|address| routers.iter().any(|router| announcement.goes_to(*address, *router)))
        })
    }
}

/// A tag on a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Community {
    /// RFC 1997.
    Standard(u16, u16),
    /// RFC 8092.
    Large(u32, u32, u32),
}

impl fmt::Display for Community {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Community::Standard(asn, value) => write!(f, "{asn}:{value}"),
            Community::Large(asn, first, second) => write!(f, "{asn}:{first}:{second}"),
        }
    }
}
