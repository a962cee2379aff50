//! The kernel's links, addresses, routes and neighbours, as `ip` lists them (rtnetlink(7)).
//!
//! Reading them needs no privileges, but may wait for the RTNL lock.

use std::net::IpAddr;

use crate::link::{self, LinkChange};
use crate::netlink::{Message, RouteSocket, find, number};
use crate::{Result, neighbour};

const RTM_GETADDR: u16 = 22;
const RTM_GETROUTE: u16 = 26;
const IFLA_STATS64: u16 = 23;
const IFLA_PERM_ADDRESS: u16 = 54;

/// A network device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// Its index, carrier and state in its bond.
    pub state: LinkChange,
    /// Whether it was set up.
    pub is_up: bool,
    /// The kernel's name for it.
    pub name: String,
    /// Its description, if it has one.
    pub alias: Option<String>,
    /// Its present hardware address.
    pub mac: [u8; 6],
    /// The hardware address that a NIC came with. A bond replaces that of its members.
    pub permanent_mac: Option<[u8; 6]>,
    /// Its MTU.
    pub mtu: u32,
    /// Its kind.
    pub kind: Kind,
    /// The index of its bond, if it is a member.
    pub bond: Option<u32>,
    /// Packets, bytes, errors and dropped packets that it has received.
    pub received: [u64; 4],
    /// The same that it has sent.
    pub sent: [u64; 4],
}

/// The kind of a network device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A NIC, or anything else.
    Nic,
    /// An active-backup bond.
    ActiveBackup,
    /// An 802.3ad bond.
    Lacp,
    /// A VLAN: its id, and the index of the link below it.
    Vlan(u16, u32),
}

/// An address of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address {
    /// The link's index.
    pub link: u32,
    /// The address and its prefix length.
    pub address: (IpAddr, u8),
}

/// A route of the main table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KernelRoute {
    /// The link's index.
    pub link: u32,
    /// The network.
    pub to: (IpAddr, u8),
    /// Its router, unless it is on the link.
    pub via: Option<IpAddr>,
    /// Of two routes to one network, the one with the lower metric is used.
    pub metric: u32,
}

/// An entry of the ARP or NDP table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Neighbour {
    /// The link's index.
    pub link: u32,
    /// Its IP address.
    pub address: IpAddr,
    /// Its hardware address, if it has answered.
    pub mac: Option<[u8; 6]>,
    /// `reachable`, `stale`, `incomplete` or `failed`.
    pub state: &'static str,
}

fn text(value: &[u8]) -> String {
    String::from_utf8_lossy(value).trim_end_matches('\0').to_owned()
}

fn parse_ip(value: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(value).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(value).map(IpAddr::from)).ok()
}

/// The link's index in the headers of addresses and neighbours.
fn index(payload: &[u8]) -> Option<u32> {
    payload.get(4..)?.first_chunk().copied().map(u32::from_ne_bytes)
}

impl Link {
    /// Parses the payload of a link message.
    #[must_use]
    pub fn parse(payload: &[u8]) -> Option<Link> {
        let state = LinkChange::parse(&Message { kind: link::SET, sequence: 0, payload })?;
        let attributes = &payload[16..];
        let info = find(attributes, link::IFLA_LINKINFO).unwrap_or_default();
        let data = |kind| find(find(info, link::IFLA_INFO_DATA)?, kind);
        let kind = match find(info, link::IFLA_INFO_KIND).map(text).as_deref() {
            Some("bond") if data(link::IFLA_BOND_MODE) == Some(&[link::LACP]) => Kind::Lacp,
            Some("bond") => Kind::ActiveBackup,
            Some("vlan") => Kind::Vlan(
                u16::from_ne_bytes(*data(link::IFLA_VLAN_ID)?.first_chunk()?),
                number(attributes, link::IFLA_LINK)?,
            ),
            _ => Kind::Nic,
        };
        // struct rtnl_link_stats64 begins with these pairs of received and sent.
        let (counters, _) = find(attributes, IFLA_STATS64).unwrap_or_default().as_chunks::<8>();
        let counter = |at: usize| counters.get(at).copied().map_or(0, u64::from_ne_bytes);
        Some(Link {
            state,
            is_up: u32::from_ne_bytes(*payload[8..].first_chunk()?) & link::IFF_UP != 0,
            name: text(find(attributes, link::IFLA_IFNAME)?),
            alias: find(attributes, link::IFLA_IFALIAS).map(text),
            mac: find(attributes, link::IFLA_ADDRESS)?.try_into().ok()?,
            permanent_mac: find(attributes, IFLA_PERM_ADDRESS)
                .and_then(|bytes| bytes.try_into().ok()),
            mtu: number(attributes, link::IFLA_MTU)?,
            kind,
            bond: number(attributes, link::IFLA_MASTER),
            received: std::array::from_fn(|n| counter(2 * n)),
            sent: std::array::from_fn(|n| counter(2 * n + 1)),
        })
    }
}

/// Requests all objects of a kind, and returns those that `parse` accepts.
fn dump_parsed<T>(
    route: &mut RouteSocket,
    kind: u16,
    header: &[u8],
    parse: fn(&[u8]) -> Option<T>,
) -> Result<Vec<T>> {
    let mut found = Vec::new();
    route.dump(kind, header, |payload| found.extend(parse(payload)))?;
    Ok(found)
}

/// All links that have an Ethernet address, the loopback too.
pub fn links(route: &mut RouteSocket) -> Result<Vec<Link>> {
    dump_parsed(route, link::GET, &link::of(0), Link::parse)
}

/// All addresses.
pub fn addresses(route: &mut RouteSocket) -> Result<Vec<Address>> {
    const IFA_ADDRESS: u16 = 1;
    // struct ifaddrmsg: family, prefix length, flags, scope, index.
    dump_parsed(route, RTM_GETADDR, &[0; 8], |payload| {
        let address = parse_ip(find(payload.get(8..)?, IFA_ADDRESS)?)?;
        Some(Address { link: index(payload)?, address: (address, payload[1]) })
    })
}

/// All unicast routes of the main table.
pub fn routes(route: &mut RouteSocket) -> Result<Vec<KernelRoute>> {
    const RTA_DST: u16 = 1;
    const RTA_OIF: u16 = 4;
    const RTA_GATEWAY: u16 = 5;
    const RTA_PRIORITY: u16 = 6;
    dump_parsed(route, RTM_GETROUTE, &[0; 12], |payload| {
        // struct rtmsg: family, prefix length, .., the table `main`, .., the type `unicast`.
        let (&[family, prefix, _, _, 254, _, _, 1, ..], attributes) =
            payload.split_first_chunk::<12>()?
        else {
            return None;
        };
        let any = if i32::from(family) == libc::AF_INET { &[0; 4][..] } else { &[0; 16] };
        Some(KernelRoute {
            link: number(attributes, RTA_OIF)?,
            to: (parse_ip(find(attributes, RTA_DST).unwrap_or(any))?, prefix),
            via: find(attributes, RTA_GATEWAY).and_then(parse_ip),
            metric: number(attributes, RTA_PRIORITY).unwrap_or(0),
        })
    })
}

/// All neighbours that the kernel resolves.
pub fn neighbours(route: &mut RouteSocket) -> Result<Vec<Neighbour>> {
    const NDA_DST: u16 = 1;
    const NDA_LLADDR: u16 = 2;
    dump_parsed(route, neighbour::GET, &neighbour::ALL, |payload| {
        let (header, attributes) = payload.split_first_chunk::<12>()?;
        let state = match u16::from_ne_bytes([header[8], header[9]]) {
            libc::NUD_INCOMPLETE => "incomplete",
            libc::NUD_REACHABLE => "reachable",
            libc::NUD_STALE | libc::NUD_DELAY | libc::NUD_PROBE => "stale",
            libc::NUD_FAILED => "failed",
            _ => return None,
        };
        let mac = find(attributes, NDA_LLADDR).and_then(|mac| mac.try_into().ok());
        Some(Neighbour {
            link: index(payload)?,
            address: parse_ip(find(attributes, NDA_DST)?)?,
            mac,
            state,
        })
    })
}
