//! Adds the lab's own hosts to each switch: a gateway, a client and an observer.
//!
//! Owns their tasks: routing and DHCP for the gateways, requests and loopback ports for the
//! clients, and the census for the observers.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use super::{MachineEnds, Network, WorldBuilder};
use crate::boot::{Cidr, NicRole};
use crate::error::{Error, Result};
use crate::host::Host;
use crate::host::census::VipPoller;
use crate::host::forward::PortForward;
use crate::host::probe::Prober;
use crate::host::server::{RealServer, Server};
use crate::host::transit::Transit;
use crate::lan::{self, AddressPlan};
use crate::network::fabric::{Socket, StationPlug, SwitchId};
use crate::network::flow::CableKind;
use crate::network::mac::Mac;
use crate::pump::{Port, PortKind};
use crate::topology::Segment;

/// Loopback ports that lead to addresses on the lab's networks.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoopbackPorts {
    /// Leads to the service behind the first VIP.
    pub(crate) service: Option<u16>,
    /// Not a port: the index of the client beside the FTP service, and that service.
    pub(crate) ftp: Option<(usize, SocketAddr)>,
    pub(crate) nodes: HashMap<Arc<str>, NodePorts>,
    /// By node: leads to the API on its first management port.
    pub(crate) management: HashMap<Arc<str>, u16>,
}

/// The loopback ports for one node's own address on its first LAN.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodePorts {
    pub(crate) admin: u16,
    /// Leads to the service on the node.
    pub(crate) own: u16,
}

/// A segment with its addresses, and the index of its client.
struct PopulatedSegment<'a> {
    segment: &'a Segment,
    switch: SwitchId,
    plan: AddressPlan,
    client: usize,
}

impl WorldBuilder<'_> {
    /// Adds the lab's own hosts, and opens the loopback ports.
    pub(crate) fn add_hosts(
        &mut self,
        net: &Network,
        ends: &[MachineEnds],
    ) -> Result<LoopbackPorts> {
        let servers: Vec<IpAddr> =
            self.options.servers.iter().map(|server| server.address).collect();
        let plans = lan::plans(self.boot, &net.segments, &self.options.gateway, &servers);
        let mut sites = Vec::new();
        for ((segment, switch), plan) in net.segments.iter().zip(&net.switches).zip(plans) {
            let is_private = segment.role == NicRole::Crossover && !segment.is_ip_only();
            if let Some(switch) = switch.filter(|_| !is_private) {
                sites.push(self.populate_segment(segment, switch, plan, ends)?);
            }
        }
        let nics = ends
            .iter()
            .flat_map(|machine| machine.nics.iter().map(|nic| (nic.mac, machine.node.clone())));
        let nics: Vec<(Mac, Arc<str>)> = nics.collect();
        self.world.transits = transits(&sites, &nics);
        let mut ports = LoopbackPorts::default();
        let options = self.options;
        for (vip, port) in self.boot.vips.iter().zip(&options.service_ports) {
            let Some(site) = sites.iter().find(|site| site.plan.vips.contains(vip)) else { break };
            let target = (vip.addr, *port).into();
            let prober = Prober::new(target, options.probe.clone(), nics.clone());
            self.world.probers.push((site.client, prober));
            if ports.service.is_none() {
                ports.service = Some(self.open_loopback_port(site.client, options.port, target)?);
            }
        }
        for (number, server) in (1..).zip(&options.servers) {
            self.add_server(number, server, &sites)?;
        }
        ports.ftp = options.ftp.and_then(|ftp| {
            let has_vip = |site: &&PopulatedSegment<'_>| {
                site.plan.vips.iter().any(|vip| vip.addr == ftp.ip())
            };
            Some((sites.iter().find(has_vip)?.client, ftp))
        });
        for site in sites.iter().filter(|site| site.segment.number == 0) {
            self.open_node_ports(site, ends, &mut ports)?;
        }
        Ok(ports)
    }

    /// Connects a host to a switch. Its cable is `SWITCH-NAME`.
    pub(crate) fn add_host(
        &mut self,
        name: &str,
        mac: Mac,
        addresses: &[Cidr],
        switch: SwitchId,
    ) -> Result<usize> {
        let plug = self.add_host_cable(name, switch)?;
        let seed = self.options.seed ^ u64::from(mac.0[5]);
        let host = Host::new(mac, plug, addresses, seed, self.world.clock.now());
        Ok(self.world.add_host(host))
    }

    /// Adds a cable from a switch to a socket like that of a machine's NIC. Returns its path.
    pub(crate) fn add_outlet(&mut self, name: &str, switch: SwitchId) -> Result<PathBuf> {
        let plug = self.add_host_cable(name, switch)?;
        let path = self.place.sockets().join(format!("outlet{}", plug.0));
        self.world.add_wire(Port::listen(&path, PortKind::Frames)?, plug);
        self.world.fabric.set_powered(plug, true);
        Ok(path)
    }

    /// Adds a cable from a switch to a host, and returns the host's plug. Fails if the name is in
    /// use.
    fn add_host_cable(&mut self, name: &str, switch: SwitchId) -> Result<StationPlug> {
        let cable = format!("{}-{name}", self.world.fabric.switch_name(switch));
        if self.world.fabric.ends(&cable).is_some() {
            let why = format!("there is a `{cable}` already; choose another name");
            return Err(Error::Command(why));
        }
        let ends = [(name, Socket::Outside), ("switch", Socket::Switch(switch))];
        Ok(self.add_cable(&cable, CableKind::Ethernet, ends)?[0])
    }

    /// Adds a gateway and a client to a switch, and an observer if it is a LAN.
    fn populate_segment<'a>(
        &mut self,
        segment: &'a Segment,
        switch: SwitchId,
        plan: AddressPlan,
        ends: &[MachineEnds],
    ) -> Result<PopulatedSegment<'a>> {
        let gateway = self.add_host("gateway", lan::mac(1), &plan.gateway, switch)?;
        let client = self.add_host("client", lan::mac(2), &plan.client, switch)?;
        if segment.role == NicRole::Lan {
            let observer = self.add_host("observer", lan::mac(3), &plan.observer, switch)?;
            let vips = plan.vips.iter().map(|vip| vip.addr).collect();
            self.world.observers.push((observer, VipPoller::new(vips, self.options.census)));
        }
        let known =
            lan::node_addresses(segment).chain(plan.vips.iter().chain(&plan.client).copied());
        let witness = self.boot.witness.map(|witness| witness.address);
        let witness = witness
            .filter(|witness| lan::node_addresses(segment).any(|net| net.contains(*witness)));
        self.world.router.add_leg(gateway, known.map(|cidr| cidr.addr).chain(witness));
        for &((machine, nic), address) in &plan.leases {
            self.world.router.add_lease(gateway, ends[machine].nics[nic].mac, address);
        }
        Ok(PopulatedSegment { segment, switch, plan, client })
    }

    /// Adds a real server to the LAN of its address. Its default gateway is the first VIP there, or
    /// else the lab's router.
    fn add_server(
        &mut self,
        number: u16,
        server: &RealServer,
        sites: &[PopulatedSegment<'_>],
    ) -> Result<()> {
        let mut lans = sites.iter().filter(|site| site.segment.role == NicRole::Lan);
        let home = lans.find_map(|candidate| {
            Some((candidate, lan::with_prefix_from(&candidate.plan.client, server.address)?))
        });
        let Some((site, own)) = home else { return Ok(()) };
        if lan::node_addresses(site.segment)
            .chain(site.plan.vips.clone())
            .any(|network| network.addr == own.addr)
        {
            return Ok(());
        }
        let vips = server.vips.iter().copied().map(Cidr::single_address);
        let addresses: Vec<Cidr> = [own].into_iter().chain(vips).collect();
        let name = format!("server{number}");
        let [high, low] = number.to_be_bytes();
        let mac = Mac([0x52, 0x54, 0x00, 0x6c, high, low]);
        let index = self.add_host(&name, mac, &addresses, site.switch)?;
        let host = self.world.host(index);
        let mut routers = site.plan.vips.iter().chain(&site.plan.gateway).map(|vip| vip.addr);
        if let Some(router) =
            routers.find(|router| own.contains(*router) && !server.vips.contains(router))
        {
            host.route_via(router);
        }
        let server = Server::new(&name, server, host);
        self.world.servers.push((index, server));
        Ok(())
    }

    /// Opens the loopback ports to the nodes' addresses on a segment.
    fn open_node_ports(
        &mut self,
        site: &PopulatedSegment<'_>,
        ends: &[MachineEnds],
        ports: &mut LoopbackPorts,
    ) -> Result<()> {
        let admin = self.options.admin_port;
        let service = self.options.service_ports.first();
        let service = service.copied().unwrap_or(80);
        for (machine, port) in &site.segment.ports {
            let lease = site.plan.leases.iter().find(|((of, _), _)| of == machine);
            let Some(own) = port.addresses.first().or(lease.map(|(_, lease)| lease)) else {
                continue;
            };
            let mut forward =
                |port| self.open_loopback_port(site.client, 0, (own.addr, port).into());
            let node = Arc::clone(&ends[*machine].node);
            match port.role {
                NicRole::Lan => {
                    let admin = forward(admin)?;
                    let own = forward(service)?;
                    ports.nodes.insert(node, NodePorts { admin, own });
                }
                NicRole::Management => {
                    ports.management.insert(node, forward(admin)?);
                }
                NicRole::Crossover => {}
            }
        }
        Ok(())
    }

    /// Forwards a loopback port to `to` through a client host, and returns the port. 0 means any
    /// free port.
    fn open_loopback_port(&mut self, client: usize, port: u16, to: SocketAddr) -> Result<u16> {
        let forward = PortForward::open(port, to)?;
        let port = forward.port;
        self.world.forwards.push((client, forward));
        Ok(port)
    }
}

/// The traffic through a gateway pair: between the first LAN that it forwards and each other one,
/// in each direction that begins on a LAN with a VIP.
fn transits(sites: &[PopulatedSegment<'_>], nics: &[(Mac, Arc<str>)]) -> Vec<Transit> {
    let ipv4 = |list: &[Cidr]| {
        list.iter().find_map(|cidr| match cidr.addr {
            IpAddr::V4(ip) => Some(ip),
            IpAddr::V6(_) => None,
        })
    };
    let transit = |(from, to): (&PopulatedSegment<'_>, &PopulatedSegment<'_>)| {
        let name = format!("{} -> {}", from.segment.name, to.segment.name);
        let end = |site: &PopulatedSegment<'_>| Some((site.client, ipv4(&site.plan.client)?));
        Some(Transit::new(name, end(from)?, ipv4(&from.plan.vips)?, end(to)?, nics.to_vec()))
    };
    let mut lans =
        sites.iter().filter(|site| site.segment.ports.iter().any(|(_, port)| port.forward));
    let Some(first) = lans.next() else { return Vec::new() };
    lans.flat_map(|other| [(other, first), (first, other)]).filter_map(transit).collect()
}
