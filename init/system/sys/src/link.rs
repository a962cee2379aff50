//! Link messages of rtnetlink (`linux/if_link.h`): the requests that make and change links, and the
//! decoding of a link's state. Decoding does not allocate, because PID 1 does it.

use std::time::Duration;

use crate::netlink::{Message, attribute, find};

const RTM_NEWLINK: u16 = 16;
const RTM_DELLINK: u16 = 17;
pub(crate) const IFLA_ADDRESS: u16 = 1;
pub(crate) const IFLA_IFNAME: u16 = 3;
pub(crate) const IFLA_MTU: u16 = 4;
pub(crate) const IFLA_LINK: u16 = 5;
pub(crate) const IFLA_MASTER: u16 = 10;
pub(crate) const IFLA_LINKINFO: u16 = 18;
pub(crate) const IFLA_IFALIAS: u16 = 20;
pub(crate) const IFLA_INFO_KIND: u16 = 1;
pub(crate) const IFLA_INFO_DATA: u16 = 2;
const IFLA_INFO_SLAVE_DATA: u16 = 5;
pub(crate) const IFLA_VLAN_ID: u16 = 1;
pub(crate) const IFLA_BOND_MODE: u16 = 1;
const IFLA_BOND_MIIMON: u16 = 3;
const IFLA_BOND_XMIT_HASH_POLICY: u16 = 14;
const IFLA_BOND_MIN_LINKS: u16 = 18;
const IFLA_BOND_AD_LACP_RATE: u16 = 21;
const IFLA_BOND_SLAVE_STATE: u16 = 1;
const ACTIVE_BACKUP: u8 = 1;
pub(crate) const LACP: u8 = 4;
pub(crate) const IFF_UP: u32 = 0x1;
const IFF_LOWER_UP: u32 = 0x1_0000;

/// The message type that changes a link: `RTM_NEWLINK`.
pub const SET: u16 = RTM_NEWLINK;

/// The message type that asks about a link: `RTM_GETLINK`.
pub const GET: u16 = 18;

/// The payload of a [`GET`] request.
#[must_use]
pub fn of(index: u32) -> [u8; 16] {
    let mut info = [0; 16];
    info[4..8].copy_from_slice(&index.to_ne_bytes());
    info
}

/// The payload of a [`SET`] request that brings a link up: a bare `struct ifinfomsg`.
#[must_use]
pub fn up(index: u32) -> [u8; 16] {
    let mut info = of(index);
    info[8..12].copy_from_slice(&IFF_UP.to_ne_bytes());
    info[12..16].copy_from_slice(&IFF_UP.to_ne_bytes());
    info
}

/// The payload of a [`GET`] request for the link with this name.
#[must_use]
pub fn named(name: &str) -> Vec<u8> {
    [&of(0)[..], &attribute(IFLA_IFNAME, format!("{name}\0").as_bytes())].concat()
}

/// The payload of a [`SET`] request that sets a link's MTU.
#[must_use]
pub fn mtu(index: u32, mtu: u16) -> Vec<u8> {
    [&of(index)[..], &attribute(IFLA_MTU, &u32::from(mtu).to_ne_bytes())].concat()
}

/// The payload of a [`SET`] request that gives a link a description.
#[must_use]
pub fn alias(index: u32, alias: &str) -> Vec<u8> {
    [&of(index)[..], &attribute(IFLA_IFALIAS, alias.as_bytes())].concat()
}

/// The payload of a [`SET`] request that puts a link into an interface group. Filter rules can
/// match a group before its links exist.
#[must_use]
pub fn group(index: u32, group: u32) -> Vec<u8> {
    const IFLA_GROUP: u16 = 27;
    [&of(index)[..], &attribute(IFLA_GROUP, &group.to_ne_bytes())].concat()
}

/// The payload of a [`SET`] request that adds a link, which is down, to a bond.
#[must_use]
pub fn join(index: u32, bond: u32) -> Vec<u8> {
    [&of(index)[..], &attribute(IFLA_MASTER, &bond.to_ne_bytes())].concat()
}

/// The payload of a [`SET`] request that makes a VLAN on link `lower`.
#[must_use]
pub fn vlan(name: &str, lower: u32, id: u16) -> Vec<u8> {
    let data = attribute(IFLA_VLAN_ID, &id.to_ne_bytes());
    [named(name), attribute(IFLA_LINK, &lower.to_ne_bytes()), link_info("vlan", &data)].concat()
}

/// The payload of a [`SET`] request that creates a bond: 802.3ad if `lacp`, else active-backup.
/// `hashes_ports` adds TCP and UDP ports to the hash by which 802.3ad picks a member. The members'
/// carriers are checked every `monitor`.
#[must_use]
pub fn bond(
    name: &str,
    mac: [u8; 6],
    lacp: bool,
    hashes_ports: bool,
    monitor: Duration,
) -> Vec<u8> {
    let monitor = u32::try_from(monitor.as_millis()).unwrap_or(u32::MAX);
    let mut data = attribute(IFLA_BOND_MODE, &[if lacp { LACP } else { ACTIVE_BACKUP }]);
    data.extend(attribute(IFLA_BOND_MIIMON, &monitor.to_ne_bytes()));
    if lacp {
        // Fast LACP; no carrier without a member; clients behind one router spread by their IP
        // addresses (layer2+3), or by their ports too (layer3+4).
        data.extend(attribute(IFLA_BOND_AD_LACP_RATE, &[1]));
        data.extend(attribute(IFLA_BOND_MIN_LINKS, &1u32.to_ne_bytes()));
        data.extend(attribute(IFLA_BOND_XMIT_HASH_POLICY, &[if hashes_ports { 1 } else { 2 }]));
    }
    [named(name), attribute(IFLA_ADDRESS, &mac), link_info("bond", &data)].concat()
}

/// Encodes `IFLA_LINKINFO`: the kind of a link, and the attributes of that kind.
fn link_info(kind: &str, data: &[u8]) -> Vec<u8> {
    let info = [attribute(IFLA_INFO_KIND, kind.as_bytes()), attribute(IFLA_INFO_DATA, data)];
    attribute(IFLA_LINKINFO, &info.concat())
}

/// How many frames a link has received. `socket` is any socket of its network namespace. Unlike a
/// netlink request, this does not wait for the RTNL lock.
pub fn received(socket: impl std::os::fd::AsFd, index: u32) -> Option<u64> {
    let name = rustix::net::netdevice::index_to_name(socket, index).ok()?;
    let count = std::fs::read_to_string(format!("/sys/class/net/{name}/statistics/rx_packets"));
    count.ok()?.trim().parse().ok()
}

/// A link changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkChange {
    /// Index of the link.
    pub index: u32,
    /// Whether it has carrier; `None` if the link is gone.
    pub carrier: Option<bool>,
    /// It is a member that its bond does not use at present.
    pub backup: bool,
}

impl LinkChange {
    /// Parses a message of the link group; `None` for any other.
    #[must_use]
    pub fn parse(message: &Message<'_>) -> Option<LinkChange> {
        // struct ifinfomsg: family, pad, type u16, index i32, flags u32, change u32.
        let info = message.payload.first_chunk::<16>()?;
        let index = u32::from_ne_bytes([info[4], info[5], info[6], info[7]]);
        let flags = u32::from_ne_bytes([info[8], info[9], info[10], info[11]]);
        // Bridges report their ports in the same group, with another address family.
        if info[0] != 0 {
            return None;
        }
        let carrier = match message.kind {
            RTM_NEWLINK => Some(flags & IFF_UP != 0 && flags & IFF_LOWER_UP != 0),
            RTM_DELLINK => None,
            _ => return None,
        };
        let member = find(&message.payload[16..], IFLA_LINKINFO);
        let state = member
            .and_then(|member| find(find(member, IFLA_INFO_SLAVE_DATA)?, IFLA_BOND_SLAVE_STATE));
        Some(LinkChange { index, carrier, backup: state == Some(&[1]) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ifinfomsg(index: u32, flags: u32) -> [u8; 16] {
        let mut bytes = [0; 16];
        bytes[4..8].copy_from_slice(&index.to_ne_bytes());
        bytes[8..12].copy_from_slice(&flags.to_ne_bytes());
        bytes
    }

    #[test]
    fn carrier_needs_the_link_up_and_the_cable_in() {
        for (flags, carrier) in
            [(0, false), (IFF_UP, false), (IFF_LOWER_UP, false), (IFF_UP | IFF_LOWER_UP, true)]
        {
            let payload = ifinfomsg(3, flags);
            let message = Message { kind: RTM_NEWLINK, sequence: 0, payload: &payload };
            assert_eq!(
                LinkChange::parse(&message),
                Some(LinkChange { index: 3, carrier: Some(carrier), backup: false })
            );
        }
    }

    #[test]
    fn deleted_link_has_no_carrier_state_and_other_messages_are_ignored() {
        let payload = ifinfomsg(4, IFF_UP);
        let deleted = Message { kind: RTM_DELLINK, sequence: 0, payload: &payload };
        assert_eq!(
            LinkChange::parse(&deleted),
            Some(LinkChange { index: 4, carrier: None, backup: false })
        );
        assert_eq!(LinkChange::parse(&Message { kind: 20, ..deleted }), None);
        assert_eq!(LinkChange::parse(&Message { payload: &payload[..9], ..deleted }), None);
    }
}
