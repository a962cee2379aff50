//! Derives a cluster's networks and Ethernet cables from its `boot.json`, and names them.
//!
//! The n-th ports of one role, on all nodes, form one network: `lan`, `lan2`, `crossover`,
//! `management`. A network is one switch. If it carries UDP heartbeats, nodes that share no IP
//! network get separate switches, with the router between them. The crossover ports of two nodes
//! need no switch.
//!
//! Each NIC has one cable, named after the first network on it. Further members of a bond add a
//! letter: `lan-node1`, `lan-node1-b`.

use crate::boot::{BootDescription, BootNode, Heartbeat, NicRole, Port};

/// A machine and one of its NICs or serial ports, as indices.
pub(crate) type MachinePort = (usize, usize);

/// Ports that reach each other without a router.
#[derive(Debug)]
pub(crate) struct Segment {
    /// The name of the switch: that of the network, with a letter from its second segment on.
    pub(crate) name: String,
    network: String,
    pub(crate) role: NicRole,
    /// The position of the network among those of this role, from 0.
    pub(crate) number: usize,
    /// Each port with the index of its machine.
    pub(crate) ports: Vec<(usize, Port)>,
}

impl Segment {
    /// Whether the nodes send heartbeats over UDP here. The switch then passes only IP and ARP.
    pub(crate) fn is_ip_only(&self) -> bool {
        self.ports.iter().any(|(_, port)| port.heartbeat == Heartbeat::Udp)
    }

    fn port_of(&self, machine: usize) -> Option<&Port> {
        self.ports.iter().find(|(at, _)| *at == machine).map(|(_, port)| port)
    }
}

/// The other end of a NIC's cable.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Peer {
    Nic(MachinePort),
    /// Switches, each as its VLAN on this cable and the index of its segment.
    Switches(Vec<(Option<u16>, usize)>),
}

#[derive(Debug)]
pub(crate) struct Cable {
    pub(crate) name: String,
    pub(crate) nic: MachinePort,
    pub(crate) peer: Peer,
}

/// All segments: those of the LANs first.
pub(crate) fn segments(boot: &BootDescription) -> Vec<Segment> {
    let machines: Vec<Vec<Port>> = boot.nodes.values().map(BootNode::ports).collect();
    let mut all = Vec::new();
    for role in [NicRole::Lan, NicRole::Crossover, NicRole::Management] {
        for number in 0.. {
            let nth = |(machine, ports): (usize, &Vec<Port>)| {
                let port = ports.iter().filter(|port| port.role == role).nth(number)?;
                Some((machine, port.clone()))
            };
            let groups = split_by_router(machines.iter().enumerate().filter_map(nth));
            if groups.is_empty() {
                break;
            }
            let network = numbered(role.network_name(), number);
            all.extend(groups.into_iter().enumerate().map(|(n, ports)| {
                let name = lettered(&network, n);
                Segment { name, network: network.clone(), role, number, ports }
            }));
        }
    }
    all
}

/// Splits the ports of a network where only a router can connect them.
fn split_by_router(ports: impl Iterator<Item = (usize, Port)>) -> Vec<Vec<(usize, Port)>> {
    let mut groups: Vec<Vec<(usize, Port)>> = Vec::new();
    for (machine, port) in ports {
        let is_neighbour = |(_, other): &(usize, Port)| {
            let near = |addr| other.addresses.iter().any(|net| net.contains(addr));
            port.heartbeat != Heartbeat::Udp || port.addresses.iter().any(|own| near(own.addr))
        };
        match groups.iter().position(|group| group.iter().any(is_neighbour)) {
            Some(at) => groups[at].push((machine, port)),
            None => groups.push(vec![(machine, port)]),
        }
    }
    groups
}

/// One cable for each NIC that a port uses.
pub(crate) fn cables(boot: &BootDescription, segments: &[Segment]) -> Vec<Cable> {
    let nodes: Vec<&String> = boot.nodes.keys().collect();
    let mut all: Vec<Cable> = Vec::new();
    for segment in segments {
        for (machine, port) in &segment.ports {
            let vlans = segments_on_nic(segments, *machine, port);
            let direct = back_to_back(segments, segment).map(|other| (other.0, &other.1.nics));
            for (member, &nic) in port.nics.iter().enumerate() {
                let nic = (*machine, nic);
                if all.iter().any(|cable| cable.nic == nic || cable.peer == Peer::Nic(nic)) {
                    continue;
                }
                let network = &segment.network;
                let (name, peer) = match direct {
                    Some((other, nics)) => (network.clone(), Peer::Nic((other, nics[member]))),
                    None => {
                        (format!("{network}-{}", nodes[*machine]), Peer::Switches(vlans.clone()))
                    }
                };
                all.push(Cable { name: lettered(&name, member), nic, peer });
            }
        }
    }
    all
}

/// The segments on the NIC or bond of a port, each with its VLAN.
fn segments_on_nic(segments: &[Segment], machine: usize, port: &Port) -> Vec<(Option<u16>, usize)> {
    let shares = |(at, segment): (usize, &Segment)| {
        let other = segment.port_of(machine).filter(|other| other.nics == port.nics)?;
        Some((other.vlan, at))
    };
    segments.iter().enumerate().filter_map(shares).collect()
}

/// The second port of a segment whose two ports can be cabled to each other: their NICs carry the
/// same networks, and only crossovers between these two machines.
fn back_to_back<'a>(segments: &[Segment], segment: &'a Segment) -> Option<&'a (usize, Port)> {
    let [one, other] = segment.ports.as_slice() else { return None };
    let [here, there] =
        [one, other].map(|(machine, port)| segments_on_nic(segments, *machine, port));
    let is_private = |&(_, at): &(_, usize)| {
        segments[at].role == NicRole::Crossover && segments[at].ports.len() == 2
    };
    let alike = here == there && one.1.nics.len() == other.1.nics.len();
    (alike && here.iter().all(is_private)).then_some(other)
}

/// Numbers the names from the second on: `lan`, `lan2`, `lan3`, ….
pub(crate) fn numbered(name: &str, n: usize) -> String {
    match n {
        0 => name.to_owned(),
        n => format!("{name}{}", n + 1),
    }
}

/// Adds a letter to the names from the second on: `lan`, `lan-b`, `lan-c`, ….
fn lettered(name: &str, n: usize) -> String {
    match (n, ('a'..='z').nth(n)) {
        (0, _) => name.to_owned(),
        (_, Some(letter)) => format!("{name}-{letter}"),
        (_, None) => format!("{name}-{}", n + 1),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The cables of two nodes, `a` and `b`, whose ports are made from their numbers.
    fn cables_of(ports: impl Fn(u8) -> Value) -> Vec<String> {
        let node =
            |n| json!({"kernel": "", "initrd": "", "append": "", "nics": [], "ports": ports(n)});
        let boot = json!({"schema": 1, "cluster": "c", "nodes": {"a": node(1), "b": node(2)}});
        let boot: BootDescription = serde_json::from_value(boot).unwrap();
        let segments = segments(&boot);
        let switch = |&(vlan, at): &(Option<u16>, usize)| match vlan {
            Some(vlan) => format!("{}@{vlan}", segments[at].name),
            None => segments[at].name.clone(),
        };
        let text = |cable: &Cable| match &cable.peer {
            Peer::Nic(nic) => format!("{}: {:?} {nic:?}", cable.name, cable.nic),
            Peer::Switches(vlans) => {
                let switches: Vec<String> = vlans.iter().map(switch).collect();
                format!("{}: {}", cable.name, switches.join(" "))
            }
        };
        cables(&boot, &segments).iter().map(text).collect()
    }

    #[test]
    fn bond_members_get_one_cable_each() {
        let cables = cables_of(|_| {
            json!([
                {"role": "lan", "nics": [0, 1], "vlan": 53},
                {"role": "crossover", "nics": [2, 3]},
                {"role": "management", "nics": [0, 1]},
            ])
        });
        let expected = [
            "lan-a: lan@53 management",
            "lan-a-b: lan@53 management",
            "lan-b: lan@53 management",
            "lan-b-b: lan@53 management",
            "crossover: (0, 2) (1, 2)",
            "crossover-b: (0, 3) (1, 3)",
        ];
        assert_eq!(cables, expected);
    }

    #[test]
    fn crossover_on_a_trunk_goes_through_a_switch() {
        let cables = cables_of(
            |_| json!([{"role": "lan", "nics": [0]}, {"role": "crossover", "nics": [0], "vlan": 9}]),
        );
        assert_eq!(cables, ["lan-a: lan crossover@9", "lan-b: lan crossover@9"]);
    }

    #[test]
    fn only_udp_splits_a_network() {
        let cables = |heartbeat: &str| {
            cables_of(|n| {
                let addresses = [format!("10.{n}.0.2/24")];
                json!([{"role": "lan", "nics": [0], "addresses": addresses, "heartbeat": heartbeat}])
            })
        };
        assert_eq!(cables("udp"), ["lan-a: lan", "lan-b: lan-b"]);
        assert_eq!(cables("ethernet"), ["lan-a: lan", "lan-b: lan"]);
    }
}
