//! Translates the cluster into the configuration of one node's netstack.

use core::net::IpAddr;

use kodo_netstack::Port;
use kodo_netstack::config::{Config, TargetConfig, VipConfig, Vips, WitnessConfig};
use kodo_settings::network::NicId;

use super::{collect_fixed, wire_of_node};
use crate::cluster::{Cluster, Member, Nic, NicRole, Node, PathKind, Transport};
use crate::shared::fixed::id;

impl Cluster {
    /// The netstack's configuration for the node at position `me`.
    pub(super) fn netstack_config(&self, me: usize) -> Config {
        let node = &self.nodes[me];
        let others = self.nodes.iter().enumerate().filter(|(at, _)| *at != me);
        let lans = others.flat_map(|(_, node)| Self::ports(node, NicRole::Lan));
        let mut members = Vec::new();
        // The netstack takes a member that it does not know for a machine outside the cluster.
        let mut are_all_members_known = true;
        for (_, nic) in lans {
            match nic.id {
                NicId::Mac(mac) if members.contains(&mac) => {}
                NicId::Mac(mac) if members.len() < kodo_netstack::limits::MEMBERS => {
                    members.push(mac);
                }
                _ => are_all_members_known = false,
            }
        }
        let mut vips = Vips::default();
        for (at, vip) in self.vips.iter().enumerate() {
            let group = self.groups.iter().find(|group| group.members.contains(&Member::Vip(at)));
            let may_run_here = group.is_some_and(|group| self.location_scores(group)[me].is_some());
            let config = VipConfig {
                port: lan_port(node, vip.lan),
                standing: are_all_members_known && may_run_here,
                routed: vip.routed,
            };
            let addresses = vip.addresses.iter().map(|cidr| cidr.address);
            assert!(vips.push(config, addresses).is_some(), "checked: the table has room");
        }
        Config {
            members: collect_fixed(members.into_iter()),
            ports: collect_fixed(node.nics.iter().map(Nic::config)),
            lines: id(node.serial.len() + usize::from(node.heartbeat_partition.is_some())),
            vips,
            announce_rate: self.announce_rate,
            peers: collect_fixed(self.udp_peers(me).into_iter()),
            udp_port: self.udp_port,
            targets: collect_fixed(self.ping.iter().map(|address| TargetConfig {
                address: *address,
                port: self.port_towards(node, *address),
                interval: self.timing.ping_interval(),
            })),
            witness: self.witness.as_ref().map(|witness| WitnessConfig {
                address: witness.address,
                udp: witness.port,
                port: self.port_towards(node, witness.address),
            }),
        }
    }

    /// The port of a node on the network through which all nodes reach all their BGP peers, if
    /// there is such a network.
    pub(super) fn uplink(&self, me: usize) -> Option<Port> {
        let node = &self.nodes[me];
        self.speaker(node)?;
        let peers = self.bgp.iter().flat_map(|speaker| &speaker.peers);
        let at = node
            .nics
            .iter()
            .position(|nic| peers.clone().all(|peer| nic.is_on_link(peer.local)))?;
        Some(Port(id(at)))
    }

    /// For each port of a node, the port on the same NIC or bond that carries its heartbeats.
    pub(super) fn heartbeat_ports(&self, me: usize) -> impl Iterator<Item = Port> {
        // Counts the LAN ports.
        let mut lans = 0..;
        self.nodes[me].nics.iter().enumerate().map(move |(at, nic)| {
            let lan = (nic.role == NicRole::Lan).then(|| lans.next()).flatten();
            match lan.and_then(|lan| wire_of_node(me, &self.paths[self.path_of_lan(lan)?])) {
                Some(kodo_netstack::PathEndpoint::Port(port)) => port,
                _ => Port(id(at)),
            }
        })
    }

    /// The destinations of a node's UDP heartbeats.
    fn udp_peers(&self, me: usize) -> Vec<(Port, IpAddr)> {
        let networks = |kind| matches!(kind, PathKind::Lan | PathKind::Crossover);
        let mut peers = Vec::new();
        for path in self.paths.iter().filter(|path| networks(path.kind)) {
            let Some(own) = path.ends.iter().find(|end| end.node == me) else { continue };
            let nic = &self.nodes[me].nics[own.port];
            if nic.heartbeat == Transport::Udp {
                let others = path.ends.iter().filter(|end| *end != own);
                let addresses =
                    others.filter_map(|end| nic.udp_peer(&self.nodes[end.node].nics[end.port]));
                peers.extend(addresses.map(|address| (Port(id(own.port)), address)));
            }
        }
        peers
    }

    /// The LAN port that reaches a host: directly, else by a static route, else by a gateway. The
    /// LAN of the first VIP is preferred.
    fn port_towards(&self, node: &Node, target: IpAddr) -> Port {
        let public = lan_port(node, self.vips.first().map_or(0, |vip| vip.lan));
        let lans = Self::ports(node, NicRole::Lan);
        let with_route = lans.filter(|(_, nic)| nic.config().next_hop(target).is_some());
        let best = with_route.min_by_key(|(at, nic)| {
            let routed = nic.routes.iter().any(|route| route.to.contains(target));
            (!nic.is_on_link(target), !routed, Port(id(*at)) != public)
        });
        best.map_or(public, |(at, _)| Port(id(at)))
    }
}

/// The node's port on the n-th LAN, or port 0 if it has none there.
fn lan_port(node: &Node, lan: usize) -> Port {
    let found = Cluster::ports(node, NicRole::Lan).nth(lan);
    Port(found.map_or(0, |(position, _)| id(position)))
}
