//! Translates the cluster file into the setup of this machine's NICs, bonds, ports and VIPs.

use kodo_config::cluster::{BondMode, Cidr, Cluster, NicId, NicRole, Node, Transport};
use kodo_node::io::Port;
use kodo_processes::net::{BondSetup, PortSetup, PrefixedAddress, Socket, WireSetup};
use kodo_processes::plan::WirePlan;
use kodo_settings::network::DEFAULT_MTU;

use super::id;
use crate::helpers::net::host_prefix;

/// Groups the node's ports by the NIC or bond that carries them.
pub(super) fn wires(cluster: &Cluster, node: &Node) -> Vec<WirePlan> {
    let mut wires: Vec<WirePlan> = Vec::new();
    for (at, nic) in node.nics.iter().enumerate() {
        let port = port(cluster, node, at);
        let rings = nic.tuning.rings.map(|size| size.map(u32::from));
        let is_quiet = nic.role == NicRole::Crossover && !nic.forward && cluster.volumes.is_empty();
        if let Some(wire) = wires.iter_mut().find(|wire| wire.nics == nic.nics()) {
            wire.setup.ports.push(port);
            wire.setup.is_quiet &= is_quiet;
            wire.setup.rings = std::array::from_fn(|side| wire.setup.rings[side].max(rings[side]));
            wire.setup
                .bond
                .iter_mut()
                .for_each(|bond| bond.hashes_ports |= nic.tuning.hashes_ports);
            continue;
        }
        let bond = nic.bond.as_ref().map(|bond| BondSetup {
            name: format!("bond{}", wires.iter().filter(|wire| wire.setup.bond.is_some()).count()),
            mac: match nic.id {
                NicId::Mac(mac) => Some(mac.0),
                NicId::Pci(_) | NicId::Order(_) => None,
            },
            lacp: bond.mode == BondMode::Lacp,
            hashes_ports: nic.tuning.hashes_ports,
        });
        let setup = WireSetup { bond, rings, link: nic.link.clone(), is_quiet, ports: vec![port] };
        wires.push(WirePlan { nics: nic.nics().to_vec(), setup });
    }
    wires
}

/// Builds the setup of the node's port at this position.
fn port(cluster: &Cluster, node: &Node, at: usize) -> PortSetup {
    let nic = &node.nics[at];
    let prefixed = |cidr: &Cidr| (cidr.address, cidr.prefix);
    let public = nic.role == NicRole::Lan;
    let udp = nic.heartbeat == Transport::Udp;
    let mut arbiters =
        cluster.ping.iter().chain(cluster.witness.as_ref().map(|witness| &witness.address));
    let routed = !nic.gateways.is_empty() || !nic.routes.is_empty();
    let reaches_arbiter = arbiters.any(|address| routed || nic.is_on_link(*address));
    let needs = |socket: &Socket| match socket {
        Socket::Heartbeats => nic.heartbeat != Transport::None,
        Socket::Replies => public && reaches_arbiter,
        Socket::Arp | Socket::Ndp => public || udp,
        Socket::Dhcp => nic.dhcp,
    };
    PortSetup {
        port: Port(id(at)),
        name: Cluster::port_name(node, at),
        vlan: nic.vlan,
        mtu: nic.mtu.unwrap_or(DEFAULT_MTU),
        public,
        forward: nic.forward,
        balanced: public && !cluster.balancers.is_empty(),
        addresses: nic.addresses.iter().map(prefixed).collect(),
        gateways: nic.gateways.clone(),
        routes: nic.routes.iter().map(|route| (prefixed(&route.to), route.via)).collect(),
        sockets: Socket::ALL.into_iter().filter(needs).collect(),
        udp: udp.then_some(cluster.udp_port),
    }
}

/// Returns the VIPs of the gateway group, whose forwarded connections are replicated, as a bit mask
/// by VIP index. It is 0 if the cluster has no gateway.
pub(super) fn gateway_vips(cluster: &Cluster, config: &kodo_node::Config) -> u128 {
    let members = cluster.gateway().into_iter().flat_map(|at| &config.engine.groups[at].members);
    members
        .map(|member| match config.resources[member.index()] {
            kodo_node::config::ResourceTarget::Vip(vip) => 1 << vip.0,
            _ => 0,
        })
        .sum()
}

/// The addresses of each VIP, as the node numbers them, with the prefix lengths to bind them with.
/// Only an address outside the networks of its port needs a route to its own network.
pub(super) fn vips(
    cluster: &Cluster,
    node: &Node,
    config: &kodo_node::Config,
) -> Vec<Vec<PrefixedAddress>> {
    let vips = &config.netstack.vips;
    let each = vips.iter().map(|(index, vip)| {
        let nic = &node.nics[usize::from(vip.port.0)];
        let addresses = vips.addresses(index).iter().map(|&address| {
            let written = || cluster.vip_addresses().find(|cidr| cidr.address == address);
            let outside = (!nic.is_on_link(address)).then(written).flatten();
            (address, outside.map_or(host_prefix(address), |cidr| cidr.prefix))
        });
        addresses.collect()
    });
    each.collect()
}
