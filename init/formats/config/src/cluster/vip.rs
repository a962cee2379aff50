//! VIPs.

use kodo_settings::network::Cidr;
use serde::{Serialize, Serializer};

use super::identity::FileHasher;
use kodo_settings::bgp::Announcement;

/// A virtual IP: one address, or several that move together.
#[derive(Clone, Debug, Serialize)]
pub struct Vip {
    /// Its name.
    pub name: String,
    /// Its addresses, each with the prefix length of its network. At least one.
    #[serde(serialize_with = "serialize_first")]
    pub addresses: Vec<Cidr>,
    /// The LAN of the addresses: the n-th `lan` port of every node, from 0.
    pub lan: usize,
    /// It is announced by BGP, not by ARP.
    #[serde(skip)]
    pub routed: bool,
    /// The BGP settings of a routed VIP.
    #[serde(skip)]
    pub announcement: Announcement,
}

/// Serializes only the first address. `hash_newer_settings` adds any others to the file's hash.
fn serialize_first<S: Serializer>(addresses: &[Cidr], serializer: S) -> Result<S::Ok, S::Error> {
    addresses[0].serialize(serializer)
}

impl Vip {
    /// Whether two VIPs, of different files, have an address in common.
    pub(crate) fn overlaps(&self, other: &Vip) -> bool {
        self.addresses
            .iter()
            .any(|own| other.addresses.iter().any(|address| address.address == own.address))
    }
}

/// Adds the settings that are left out of the serialized Vip, if the file sets them.
pub(super) fn hash_newer_settings(vips: &[Vip], hash: &mut FileHasher) {
    for vip in vips.iter().filter(|vip| vip.addresses.len() > 1) {
        hash.add("addresses", &(&vip.name, &vip.addresses));
    }
}
