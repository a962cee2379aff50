//! Plans the ports of the nodes. All nodes get the same ports, each with its own addresses.
//!
//! [`lans`] makes a port for the VIPs of each interface, [`media`] adds the networks between the
//! nodes, [`addresses`] gives each node its addresses, [`routes`] adds gateways and routes, and
//! [`text`] writes the result.

mod addresses;
mod lans;
mod media;
mod routes;
mod subnet;
pub(super) mod text;

use std::collections::BTreeSet;
use std::net::IpAddr;

use kodo_config::cluster::Cidr;
use kodo_engine::limits::PATHS;
use kodo_node::limits::PORTS;

use super::{NodeOption, OperatorAdditions};
use crate::model::draft::Draft;
use crate::model::network::{Interface, NodeAddress, Route};
use crate::model::note::SourceLocation;

pub(super) use routes::{add_routes, enable_forwarding};
pub(super) use subnet::{Subnet, is_unicast, number};

/// One port of every node.
#[derive(Debug, Default)]
struct Port {
    crossover: bool,
    interface: Option<Interface>,
    /// All networks on it, also those in which the nodes have no address.
    nets: Vec<Subnet>,
    /// The nodes' own addresses that the files have, with their places.
    known: Vec<(NodeAddress, SourceLocation)>,
    /// The old cluster sent heartbeats on it.
    heartbeats: bool,
    udp: bool,
    /// There is a router between the nodes.
    routed: bool,
    /// The line that shows that the old nodes forwarded packets.
    forward: Option<SourceLocation>,
    routes: Vec<Route>,
    /// One for each node.
    ends: Vec<NodePort>,
}

/// One node's settings of a port.
#[derive(Clone, Debug, Default)]
struct NodePort {
    addresses: Vec<Cidr>,
    /// What the operator must correct in them.
    review_hints: BTreeSet<&'static str>,
    gateways: Vec<IpAddr>,
    gateway_guessed: bool,
    /// Routes to the other nodes, each through a placeholder.
    routes: Vec<(Cidr, IpAddr)>,
}

impl Port {
    fn is_on_interface(&self, interface: &Interface) -> bool {
        self.interface.as_ref().is_some_and(|own| own.is_same_port(interface))
    }

    fn contains(&self, address: IpAddr) -> bool {
        self.nets.iter().any(|net| net.contains(address))
    }

    /// The network of that address, if all nodes have an address in it.
    fn own_network(&self, address: IpAddr) -> Option<Subnet> {
        let net = self.nets.iter().find(|net| net.contains(address))?;
        let is_in = |end: &NodePort| end.addresses.iter().any(|own| net.contains(own.address));
        self.ends.iter().all(is_in).then_some(*net)
    }
}

/// What firewall rules can name of a LAN.
pub(super) struct Lan<'a> {
    pub(super) interface: Option<&'a Interface>,
    /// With those behind its routers.
    pub(super) networks: Vec<Cidr>,
    pub(super) gateways: &'a [IpAddr],
}

/// The ports of the nodes. The LANs with VIPs come first.
#[derive(Debug, Default)]
pub(super) struct Network {
    ports: Vec<Port>,
    /// The operator's additions, and the port that they describe.
    machines: Vec<NodeOption>,
    described: usize,
    /// All addresses in use, placeholders included.
    pub(super) taken: BTreeSet<IpAddr>,
    /// A placeholder for an address that all nodes can ping: the gateway, if possible.
    pub(super) ping: Option<IpAddr>,
    /// A network of the first node, on the port with the gateway.
    pub(super) home: Option<Subnet>,
}

impl Network {
    /// Plans the ports, and removes the VIPs that fit none, with a note.
    pub(super) fn plan(draft: &mut Draft, known: &OperatorAdditions) -> Self {
        let mut network = Self { machines: known.nodes.clone(), ..Self::default() };
        lans::add(&mut network, draft);
        media::add(&mut network, draft);
        addresses::assign(&mut network, draft, known.gateway);
        lans::set_vip_prefixes(&network, draft);
        routes::add_gateways(&mut network, draft, known.gateway);
        network
    }

    /// The LANs in the order of their numbers: every port except the crossover.
    pub(super) fn lans(&self) -> impl Iterator<Item = Lan<'_>> {
        self.ports.iter().filter(|port| !port.crossover).map(|port| {
            let routed = port.routes.iter().filter_map(|route| route.to);
            let networks = port.nets.iter().map(|net| net.of).chain(routed).collect();
            Lan {
                interface: port.interface.as_ref(),
                networks,
                gateways: port.ends.first().map_or(&[], |end| &end.gateways),
            }
        })
    }

    /// Whether the interface with this name is the crossover.
    pub(super) fn is_crossover(&self, name: &str) -> bool {
        let is_on_crossover = |interface: Interface| {
            self.ports.iter().any(|port| port.crossover && port.is_on_interface(&interface))
        };
        Interface::parse(name).is_some_and(is_on_crossover)
    }

    /// Whether a node has this address.
    pub(super) fn is_own(&self, address: IpAddr) -> bool {
        let ends = self.ports.iter().flat_map(|port| &port.ends);
        ends.flat_map(|end| &end.addresses).any(|own| own.address == address)
    }

    /// Whether the nodes have a LAN address of the same family.
    pub(super) fn has_family_of(&self, address: IpAddr) -> bool {
        let ends = self.ports.iter().filter(|port| !port.crossover).flat_map(|port| &port.ends);
        ends.flat_map(|end| &end.addresses).any(|own| own.address.is_ipv4() == address.is_ipv4())
    }

    /// The networks of `--machine` and of all ports.
    fn nets(&self) -> Vec<Subnet> {
        let given = self.machines.iter().map(|node| Subnet::new(node.address, node.prefix));
        given.chain(self.ports.iter().flat_map(|port| port.nets.iter().copied())).collect()
    }

    /// The first port on the same NIC or bond as this one.
    fn first_port_on_device(&self, at: usize) -> usize {
        let device =
            |at: usize| self.ports[at].interface.as_ref().map(|interface| &interface.device);
        (0..at).find(|other| device(at).is_some() && device(*other) == device(at)).unwrap_or(at)
    }

    /// The port that carries the heartbeats for this one. The VLANs of a NIC or bond fail together,
    /// so its LANs need one path: where the old cluster had one, if possible.
    fn heartbeat_port(&self, at: usize) -> usize {
        if self.ports[at].crossover {
            return at;
        }
        let lans = (0..self.ports.len()).filter(|other| !self.ports[*other].crossover);
        let lans =
            lans.filter(|other| self.first_port_on_device(*other) == self.first_port_on_device(at));
        let rank = |other: &usize| (!self.ports[*other].udp, !self.ports[*other].heartbeats);
        lans.min_by_key(rank).unwrap_or(at)
    }

    /// Adds a port and returns its position, or the limit that it would exceed.
    fn push(&mut self, port: Port) -> Result<usize, String> {
        self.ports.push(port);
        let count = self.ports.len();
        if count <= PORTS
            && (0..count).filter(|at| self.heartbeat_port(*at) == *at).count() <= PATHS
        {
            return Ok(count - 1);
        }
        self.ports.pop();
        Err(format!(
            "a node has at most {PORTS} ports, and at most {PATHS} NICs or bonds with VIPs or \
             heartbeats"
        ))
    }
}

/// Reports what a port cannot take from its interface's name.
fn note_interface(draft: &mut Draft, interface: &Interface, place: &SourceLocation) {
    if interface.is_bridge() {
        draft.note(place, &interface.name, "imported as a NIC: bridges are not supported");
    }
    if interface.vlan.is_some() && interface.name.starts_with("vlan") {
        let why = match interface.device.as_str() {
            "" => "this name does not show the NIC: all such VLANs are put on one".to_owned(),
            device => format!("this name does not show the NIC: the VLAN is put on {device}"),
        };
        draft.note_guessed(place, &interface.name, &why);
    }
}
