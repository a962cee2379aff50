//! The networks of the old cluster, as far as its files show them: VIPs, interfaces, heartbeat
//! media and routes.

use std::net::IpAddr;

use kodo_config::cluster::Cidr;

use crate::model::names::shorten;
use crate::model::note::{Importance, Note, SourceLocation};

/// A virtual IP address.
#[derive(Clone, Debug)]
pub(crate) struct Vip {
    /// The name of its `[[vip]]`. Until the lists are made, it is only a proposal.
    pub(crate) name: String,
    pub(crate) address: IpAddr,
    /// Prefix length of its network, if known.
    pub(crate) prefix: Option<u8>,
    pub(crate) interface: Option<Interface>,
    pub(crate) place: SourceLocation,
    /// Its LAN in the cluster file, from 0.
    pub(crate) lan: usize,
    /// It lies outside the networks of the nodes' own addresses.
    pub(crate) outside: bool,
    /// What the operator must put in place of this address, if it is a placeholder.
    pub(crate) review_hint: Option<&'static str>,
    /// Notes on how it is imported. They are reported only if it is in the cluster file in the end.
    pub(crate) remarks: Vec<Note>,
}

impl Vip {
    /// A VIP that the operator must replace, for a server that listened on all addresses. Its
    /// address is in a network for documentation (RFC 5737).
    pub(crate) fn placeholder(place: &SourceLocation) -> Self {
        let review_hint =
            Some("a placeholder; the old listener used all of its machine's addresses");
        Self { review_hint, ..Self::new(([192, 0, 2, 100].into(), Some(24)), None, place) }
    }

    pub(crate) fn new(
        (address, prefix): (IpAddr, Option<u8>),
        interface: Option<Interface>,
        place: &SourceLocation,
    ) -> Self {
        let name = "vip".to_owned();
        let place = place.clone();
        Self {
            name,
            address,
            prefix,
            interface,
            place,
            lan: 0,
            outside: false,
            review_hint: None,
            remarks: vec![],
        }
    }

    /// Adds a note that is reported only if this VIP ends up in the cluster file.
    pub(crate) fn add_remark(&mut self, weight: Importance, place: &SourceLocation, why: String) {
        let what = self.address.to_string();
        self.remarks.push(Note { weight, place: place.clone(), what, why });
    }
}

/// A network interface, and what its conventional name implies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Interface {
    pub(crate) name: String,
    /// The NIC or bond below a VLAN, or the interface itself. Empty for a name such as `vlan53`.
    pub(crate) device: String,
    pub(crate) vlan: Option<u16>,
}

impl Interface {
    /// Parses a name such as `eth0`, `bond0.210`, `vlan53` or the alias `eth0:1`.
    pub(crate) fn parse(written: &str) -> Option<Self> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let name = shorten(written.split(|c| !is_plain(c)).next()?);
        let tagged = match name.rsplit_once('.') {
            Some(("vlan", tag)) => Some(("", tag)),
            // keepalived's `use_vmac` appends the router id, and adds no network.
            Some(("vrrp", _)) => return None,
            None => name.strip_prefix("vlan").map(|tag| ("", tag)),
            other => other,
        };
        let tagged = tagged.and_then(|(device, tag)| {
            Some((device, tag.parse().ok().filter(|id| (1..=4094).contains(id))?))
        });
        let device = tagged.map_or(name.as_str(), |(device, _)| device).to_owned();
        let vlan = tagged.map(|(_, id)| id);
        (!name.is_empty()).then_some(Self { name, device, vlan })
    }

    /// Whether both are the same port of a node, whatever their names.
    pub(crate) fn is_same_port(&self, other: &Self) -> bool {
        (&self.device, self.vlan) == (&other.device, other.vlan)
    }

    pub(crate) fn is_bond(&self) -> bool {
        self.is_one_of(&["bond", "team", "lagg"])
    }

    pub(crate) fn is_bridge(&self) -> bool {
        self.is_one_of(&["br", "vmbr", "xenbr"])
    }

    /// Why no port can replace this interface.
    pub(crate) fn why_unsupported(&self) -> Option<&'static str> {
        if Self::parse(&self.device).is_some_and(|lower| lower.vlan.is_some()) {
            Some("a VLAN inside a VLAN is not supported")
        } else if self.is_one_of(&["lo", "dummy", "tun", "tunl", "wg", "ppp", "gre"]) {
            Some("only Ethernet interfaces are supported")
        } else {
            None
        }
    }

    /// Whether the device's name, without its number, is one of `kinds`.
    fn is_one_of(&self, kinds: &[&str]) -> bool {
        kinds.contains(&self.device.trim_end_matches(|c: char| c.is_ascii_digit()))
    }
}

/// What the old cluster used a network for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NetworkUse {
    /// Heartbeats that may need IP: those of Heartbeat and Corosync, and unicast VRRP.
    Udp,
    /// Multicast VRRP, which never leaves its Ethernet.
    Link,
    /// No heartbeats: only the nodes' addresses are known.
    Other,
}

/// A network between the nodes.
#[derive(Clone, Debug)]
pub(crate) struct NodeNetwork {
    pub(crate) traffic: NetworkUse,
    pub(crate) interface: Option<Interface>,
    pub(crate) addresses: Vec<NodeAddress>,
    pub(crate) place: SourceLocation,
}

/// A node's own address.
#[derive(Clone, Debug)]
pub(crate) struct NodeAddress {
    /// Its node, if the files show it.
    pub(crate) node: Option<String>,
    pub(crate) address: IpAddr,
}

/// A route through a router.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    /// `None` for the default route.
    pub(crate) to: Option<Cidr>,
    pub(crate) via: IpAddr,
    /// It existed only on the active node.
    pub(crate) floating: bool,
    /// The route as notes name it.
    pub(crate) label: String,
    pub(crate) place: SourceLocation,
}

/// Whether a resource agent adds an IP address.
pub(crate) fn is_vip(agent: &str) -> bool {
    matches!(agent, "IPaddr" | "IPaddr2" | "IPv6addr")
}

/// Parses `ADDRESS[/PREFIX[/INTERFACE[/BROADCAST]]]` to the address and its prefix length. The
/// netmask may be in dotted form.
pub(crate) fn parse_address(written: &str) -> Option<(IpAddr, Option<u8>)> {
    let mut parts = written.split('/');
    let address: IpAddr = parts.next()?.parse().ok()?;
    Some((address, parts.next().and_then(|mask| parse_prefix(address, mask))))
}

/// The prefix length of an address, given as a number or as a netmask.
pub(crate) fn parse_prefix(address: IpAddr, written: &str) -> Option<u8> {
    let bits = written.parse().ok().or_else(|| {
        let mask = u32::from(written.parse::<std::net::Ipv4Addr>().ok()?);
        let whole = mask.leading_ones() + mask.trailing_zeros() == 32;
        u8::try_from(mask.leading_ones()).ok().filter(|_| whole)
    })?;
    let width = if address.is_ipv4() { 32 } else { 128 };
    (1..=width).contains(&bits).then_some(bits)
}

#[cfg(test)]
mod tests {
    use super::Interface;

    #[test]
    fn interface_names_give_device_and_vlan() {
        for (written, device, vlan) in [
            ("eth0", "eth0", None),
            ("eth0:1", "eth0", None),
            ("eth0.53:1", "eth0", Some(53)),
            ("bond0.0210", "bond0", Some(210)),
            ("vlan53", "", Some(53)),
            ("vlan.53", "", Some(53)),
            ("eth0.4095", "eth0.4095", None),
            ("vlans", "vlans", None),
            ("eth0\nkey = 1", "eth0", None),
        ] {
            let parsed = Interface::parse(written).expect("an interface");
            assert_eq!((parsed.device.as_str(), parsed.vlan), (device, vlan), "{written}");
        }
        assert_eq!(Interface::parse(""), None);
        assert_eq!(Interface::parse("vrrp.51"), None);
    }
}
