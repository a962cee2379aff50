//! Chooses addresses for the lab's own hosts, and for DHCP clients, that nothing else uses.

use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr};

use crate::boot::{BootDescription, BootNode, Cidr, NicRole};
use crate::network::mac::Mac;
use crate::topology::{MachinePort, Segment};

/// Host numbers to try first for each host.
const GATEWAY: [u16; 3] = [1, 254, 253];
const CLIENT: [u16; 4] = [100, 99, 98, 150];
const OBSERVER: [u16; 4] = [101, 102, 97, 151];
const LEASE: [u16; 1] = [200];
/// Number of further host numbers to try: more than a cluster has addresses.
const TRIES: u16 = 4096;

/// The addresses on one segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AddressPlan {
    pub(crate) gateway: Vec<Cidr>,
    pub(crate) client: Vec<Cidr>,
    pub(crate) observer: Vec<Cidr>,
    pub(crate) vips: Vec<Cidr>,
    /// The address for each port with DHCP, by its first NIC.
    pub(crate) leases: Vec<(MachinePort, Cidr)>,
}

/// The MAC address of the lab's n-th own host.
pub(crate) fn mac(n: u8) -> Mac {
    Mac([0x52, 0x54, 0x00, 0x6b, 0x00, n])
}

/// Chooses addresses in every IP network of each segment. The gateways get the addresses of the
/// nodes' routers, and the `requested_gateways`. A requested address outside all networks goes to
/// the first. No host gets an address of the `servers`.
pub(crate) fn plans(
    boot: &BootDescription,
    segments: &[Segment],
    requested_gateways: &[IpAddr],
    servers: &[IpAddr],
) -> Vec<AddressPlan> {
    let mut plans = vec![AddressPlan::default(); segments.len()];
    for (n, vip) in boot.vips.iter().enumerate() {
        let lan = segments.iter().enumerate();
        let lan = lan.filter(|(_, segment)| {
            segment.role == NicRole::Lan && segment.number == boot.lan_of_vip(n)
        });
        let home = lan
            .min_by_key(|(_, segment)| !node_addresses(segment).any(|net| net.contains(vip.addr)));
        if let Some((at, _)) = home {
            plans[at].vips.push(*vip);
        }
    }
    let networks: Vec<Vec<Cidr>> =
        segments.iter().zip(&plans).map(|(segment, plan)| networks(segment, &plan.vips)).collect();
    let cluster = segments.iter().flat_map(node_addresses).chain(boot.vips.iter().copied());
    let mut taken: HashSet<IpAddr> = cluster.map(|cidr| cidr.addr).collect();
    taken.extend(servers);
    for &addr in requested_gateways {
        let mut homes = networks.iter().enumerate();
        let home = homes.find_map(|(at, networks)| Some((at, with_prefix_from(networks, addr)?)));
        let (at, cidr) = home.unwrap_or((0, Cidr::single_address(addr)));
        if let Some(plan) = plans.get_mut(at).filter(|_| taken.insert(addr)) {
            plan.gateway.push(widened(cidr));
        }
    }
    taken.extend(boot.witness.map(|witness| witness.address));
    for ((segment, plan), networks) in segments.iter().zip(&mut plans).zip(&networks) {
        let routers = segment.ports.iter().flat_map(|(_, port)| &port.routers);
        let routers = routers.filter(|addr| taken.insert(**addr));
        let placed = |addr: &IpAddr| {
            with_prefix_from(networks, *addr).unwrap_or(Cidr::single_address(*addr))
        };
        plan.gateway.extend(routers.map(placed).map(widened));
    }
    for ((segment, plan), networks) in segments.iter().zip(&mut plans).zip(&networks) {
        for &network in networks {
            if !plan.gateway.iter().any(|own| network.contains(own.addr)) {
                plan.gateway.extend(take_free_address(network, &GATEWAY, &mut taken).map(widened));
            }
            plan.client.extend(take_free_address(network, &CLIENT, &mut taken).map(widened));
            plan.observer.extend(take_free_address(network, &OBSERVER, &mut taken).map(widened));
        }
        let ipv4 = networks.iter().find(|network| network.addr.is_ipv4());
        for (machine, port) in segment.ports.iter().filter(|(_, port)| port.dhcp) {
            let lease = ipv4.and_then(|network| take_free_address(*network, &LEASE, &mut taken));
            plan.leases.extend(port.nics.first().map(|nic| (*machine, *nic)).zip(lease));
        }
    }
    plans
}

/// Adds the prefix length of the network on the nodes' first LAN that contains the address.
pub(crate) fn in_first_lan(boot: &BootDescription, addr: IpAddr) -> Option<Cidr> {
    let lans = boot.nodes.values().filter_map(BootNode::first_lan);
    with_prefix_from(&lans.flat_map(|port| port.addresses).collect::<Vec<_>>(), addr)
}

/// The nodes' own addresses on a segment.
pub(crate) fn node_addresses(segment: &Segment) -> impl Iterator<Item = Cidr> {
    segment.ports.iter().flat_map(|(_, port)| port.addresses.iter().copied())
}

/// The IP networks of a segment. Without any for its DHCP clients, one of RFC 2544's is added.
fn networks(segment: &Segment, vips: &[Cidr]) -> Vec<Cidr> {
    let mut networks: Vec<Cidr> = Vec::new();
    for cidr in node_addresses(segment).chain(vips.iter().copied()) {
        if !networks.iter().any(|known| widened(*known).contains(cidr.addr)) {
            networks.push(cidr);
        }
    }
    let has_dhcp = segment.ports.iter().any(|(_, port)| port.dhcp);
    if has_dhcp && !networks.iter().any(|network| network.addr.is_ipv4()) {
        let third = segment.number.to_le_bytes()[0];
        networks.push(Cidr { addr: Ipv4Addr::new(198, 18, third, 0).into(), prefix: 24 });
    }
    networks
}

/// Takes a free address in a network. If it is full, as a /32 is, takes one near it.
fn take_free_address(network: Cidr, first: &[u16], taken: &mut HashSet<IpAddr>) -> Option<Cidr> {
    let hosts = |network: Cidr| {
        let numbers = first.iter().copied().chain(1..TRIES);
        numbers.filter_map(move |number| network.host(number))
    };
    hosts(network).chain(hosts(widened(network))).find(|host| taken.insert(host.addr))
}

/// Adds the prefix length of the network that contains the address.
pub(crate) fn with_prefix_from(networks: &[Cidr], addr: IpAddr) -> Option<Cidr> {
    networks.iter().find(|net| net.contains(addr)).map(|net| Cidr { addr, ..*net })
}

/// The address with a prefix that has room for the lab's hosts. They have no routes, so all that
/// they talk to must be within their prefix.
fn widened(cidr: Cidr) -> Cidr {
    Cidr { prefix: cidr.prefix.min(if cidr.addr.is_ipv4() { 24 } else { 112 }), ..cidr }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::topology::segments;

    fn plans_of(
        vips: &Value,
        lans: &Value,
        ports: &Value,
        requested_gateways: &[&str],
    ) -> Vec<AddressPlan> {
        let node = json!({"kernel": "", "initrd": "", "append": "", "nics": [], "ports": ports});
        let boot = json!({
            "schema": 1, "cluster": "c", "vips": vips, "vip_lans": lans, "nodes": {"a": node}
        });
        let boot: BootDescription = serde_json::from_value(boot).unwrap();
        let requested_gateways: Vec<IpAddr> =
            requested_gateways.iter().map(|addr| addr.parse().unwrap()).collect();
        plans(&boot, &segments(&boot), &requested_gateways, &[])
    }

    fn text(list: &[Cidr]) -> String {
        list.iter().map(|c| format!("{}/{}", c.addr, c.prefix)).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn hosts_avoid_the_addresses_of_the_cluster() {
        let vips = json!(["192.168.0.100/24", "192.168.0.33/32"]);
        let ports = json!([
            {"role": "crossover", "nics": [0], "addresses": ["10.0.0.1/24"]},
            {"role": "lan", "nics": [1], "addresses": ["192.168.0.18/24", "fd00::18/64"]},
        ]);
        let plan = &plans_of(&vips, &json!([]), &ports, &[])[0];
        assert_eq!(text(&plan.gateway), "192.168.0.1/24 fd00::1/64");
        assert_eq!(text(&plan.client), "192.168.0.99/24 fd00::64/64");
        assert_eq!(text(&plan.observer), "192.168.0.101/24 fd00::65/64");
        let plan = &plans_of(&vips, &json!([]), &ports, &["192.168.0.254", "10.9.8.7"])[0];
        assert_eq!(text(&plan.gateway), "192.168.0.254/24 10.9.8.7/24 fd00::1/64");
    }

    #[test]
    fn hosts_find_room_beside_long_lists_and_in_small_networks() {
        let mut vips = vec!["203.0.113.80/32".to_owned()];
        vips.extend((20..=254).map(|n| format!("192.168.0.{n}/24")));
        let lans: Vec<u8> = [2].into_iter().chain([1; 235]).collect();
        let ports = json!([
            {"role": "lan", "nics": [0], "addresses": ["192.168.0.2/24"]},
            {"role": "lan", "nics": [1], "addresses": ["10.0.0.9/29"], "routers": ["10.0.0.14"]},
            {"role": "management", "nics": [2], "dhcp": true},
        ]);
        let plans = plans_of(&json!(vips), &json!(lans), &ports, &[]);
        assert_eq!(text(&plans[0].client), "192.168.0.3/24");
        assert_eq!(text(&plans[1].vips), "203.0.113.80/32");
        assert_eq!(text(&plans[1].gateway), "10.0.0.14/24 203.0.113.1/24");
        assert_eq!(text(&plans[1].client), "10.0.0.10/24 203.0.113.100/24");
        assert_eq!(text(&[plans[2].leases[0].1]), "198.18.0.200/24");
    }
}
