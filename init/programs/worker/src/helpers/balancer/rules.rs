//! The rules that the kernel should have, and how it gets from its present ones to those.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use kodo_api::{Server, ServerState};
use kodo_processes::checker::{Failure, Target, target};
use kodo_settings::balancer::{Balancer, Endpoint, Forward, Protocol};
use kodo_sys::ipvs::{Destination, Ipvs, Method, Service, ServiceMatch};
use kodo_sys::{Result, nftables};

pub(super) const TCP: u8 = 6;
pub(super) const UDP: u8 = 17;

/// The results of the servers that were checked.
pub(super) type Health = BTreeMap<Target, std::result::Result<(), Failure>>;
type Servers = BTreeMap<SocketAddr, Destination>;

pub(super) fn protocol(balancer: &Balancer) -> u8 {
    if balancer.protocol == Protocol::Udp { UDP } else { TCP }
}

/// The key of a balancer's virtual service in IPVS: its firewall mark, or its VIP and port.
pub(super) fn key(balancer: &Balancer) -> ServiceMatch {
    match balancer.mark() {
        Some(mark) => ServiceMatch::Mark(mark, balancer.address.is_ipv6()),
        None => {
            ServiceMatch::Port(protocol(balancer), (balancer.address, balancer.ports[0]).into())
        }
    }
}

/// How packets reach a server. The node's own service is reached by NAT, whatever the others use.
pub(super) fn method(balancer: &Balancer, server: SocketAddr) -> Method {
    match balancer.forward {
        Forward::Direct if server.ip() != balancer.address => Method::Route,
        Forward::Tunnel if server.ip() != balancer.address => Method::Tunnel,
        _ => Method::Masquerade,
    }
}

/// A server's address as IPVS stores it. Port 0 keeps the port to which the client has connected.
fn kernel_address(server: Endpoint) -> SocketAddr {
    SocketAddr::new(server.address, server.port.unwrap_or(0))
}

/// A balancer's servers with their states, and their addresses in the kernel.
pub(super) fn servers(
    balancer: &Balancer,
    health: &Health,
    marks: &[u32],
) -> Vec<(SocketAddr, Server)> {
    let entry = |endpoint: Endpoint, state, weight: u16, reason| {
        let address = endpoint.to_string();
        let weight = weight.into();
        let server = Server { address, state, emergency: false, weight, connections: 0, reason };
        (kernel_address(endpoint), server)
    };
    let mut all = Vec::new();
    for server in &balancer.servers {
        let is_drained = server.weight == 0 || server.endpoint.is_drained(marks);
        let (state, reason) = match health.get(&target(balancer, server)) {
            None => (ServerState::Unknown, String::new()),
            Some(Err(why)) => (ServerState::Down, why.to_string()),
            Some(Ok(())) if is_drained => (ServerState::Drained, String::new()),
            Some(Ok(())) => (ServerState::Up, String::new()),
        };
        all.push(entry(server.endpoint, state, server.weight, reason));
    }
    if let Some(endpoint) = balancer.emergency {
        let has_regular_server = all.iter().any(|(_, server)| server.state == ServerState::Up);
        let state = if has_regular_server { ServerState::Spare } else { ServerState::Up };
        let (address, server) = entry(endpoint, state, 1, String::new());
        all.push((address, Server { emergency: true, ..server }));
    }
    all
}

/// How an update changed the servers.
#[derive(Debug, Default)]
pub(super) struct ServerChanges {
    pub(super) added: bool,
    /// Each with its balancer's position.
    pub(super) removed: Vec<(usize, SocketAddr)>,
}

/// The rules in the kernel.
#[derive(Debug, Default)]
pub(super) struct IpvsRules {
    services: BTreeMap<ServiceMatch, (Service, Servers)>,
    marks: Vec<nftables::Rule>,
}

impl IpvsRules {
    /// Reads the rules that an earlier helper has left in the kernel. Also returns the initial
    /// health, in which the servers found there count as healthy until they are checked.
    pub(super) fn adopt(ipvs: &mut Ipvs, balancers: &[Balancer]) -> Result<(IpvsRules, Health)> {
        let mut rules = IpvsRules::default();
        let mut health = Health::new();
        // These differ from all real settings, so the next update sets or removes each.
        let unknown = Service { scheduler: String::new(), persistence: 0 };
        let unset = Destination { method: Method::Route, weight: u32::MAX, limit: 0 };
        for service in
            ipvs.services()?.into_iter().filter(|service| *service != super::relay::FILLER_SERVICE)
        {
            let present: Servers =
                ipvs.servers(service)?.iter().map(|load| (load.address, unset)).collect();
            for balancer in balancers.iter().filter(|balancer| key(balancer) == service) {
                let servers = balancer
                    .servers
                    .iter()
                    .filter(|server| present.contains_key(&kernel_address(server.endpoint)));
                health.extend(servers.map(|server| (target(balancer, server), Ok(()))));
            }
            rules.services.insert(service, (unknown.clone(), present));
        }
        Ok((rules, health))
    }

    /// Changes what differs, and nothing else. While the table `is_full`, no server gets new
    /// connections. After an error, the next call goes on where this one ended.
    pub(super) fn update(
        &mut self,
        ipvs: &mut Ipvs,
        balancers: &[Balancer],
        health: &Health,
        drained: &[u32],
        is_full: bool,
    ) -> Result<ServerChanges> {
        let mut changes = ServerChanges::default();
        for (position, balancer) in balancers.iter().enumerate() {
            let persistence =
                balancer.sticky.map_or(0, |time| time.as_secs().try_into().unwrap_or(u32::MAX));
            let key = key(balancer);
            let service = Service { scheduler: balancer.schedule.clone(), persistence };
            if self.services.get(&key).is_none_or(|(known, _)| *known != service) {
                ipvs.set_service(key, Some(&service))?;
            }
            let (known, present) =
                self.services.entry(key).or_insert((service.clone(), Servers::new()));
            *known = service;
            let mut wanted = Servers::new();
            let mut weights = BTreeMap::new();
            for (address, server) in servers(balancer, health, drained) {
                let weight = match server.state {
                    ServerState::Up => server.weight,
                    ServerState::Drained => 0,
                    ServerState::Down | ServerState::Unknown | ServerState::Spare => continue,
                };
                let method = method(balancer, address);
                wanted.insert(address, Destination { method, weight, limit: is_full.into() });
                weights.insert(address, server.weight.max(1));
            }
            // Every director must build the same table for `mh` (`ip_vs_mh.c`). That depends on the
            // order in which the servers were added, and on each one's last weight above 0.
            let is_hashed = balancer.schedule == "mh";
            let mut follows_new_server = false;
            // New servers come first, so that the service is never without one.
            for (address, settings) in &wanted {
                let old = present.get(address).copied();
                let set = |ipvs: &mut Ipvs, is_new: bool| {
                    if is_hashed
                        && settings.weight == 0
                        && (is_new || old.is_some_and(|old| old.weight != 0))
                    {
                        ipvs.set_server(
                            key,
                            *address,
                            Some(Destination { weight: weights[address], ..*settings }),
                        )?;
                    }
                    ipvs.set_server(key, *address, Some(*settings))
                };
                if is_hashed && follows_new_server && old.is_some() {
                    super::kernel::keeping_connections(|| {
                        ipvs.set_server(key, *address, None)?;
                        present.remove(address);
                        set(ipvs, true)
                    })?;
                } else if old != Some(*settings) {
                    set(ipvs, old.is_none())?;
                }
                present.insert(*address, *settings);
                follows_new_server |= old.is_none();
            }
            changes.added |= follows_new_server;
            for address in
                present.keys().filter(|key| !wanted.contains_key(key)).copied().collect::<Vec<_>>()
            {
                ipvs.set_server(key, address, None)?;
                present.remove(&address);
                changes.removed.push((position, address));
            }
        }
        self.update_marks(balancers)?;
        let is_gone =
            |known: &ServiceMatch| balancers.iter().all(|balancer| key(balancer) != *known);
        for key in self.services.keys().copied().filter(is_gone).collect::<Vec<_>>() {
            ipvs.set_service(key, None)?;
            self.services.remove(&key);
        }
        Ok(changes)
    }

    /// Sets the nftables rules that mark the packets of balancers with several ports.
    fn update_marks(&mut self, balancers: &[Balancer]) -> Result<()> {
        let mut wanted = Vec::new();
        for (balancer, mark) in
            balancers.iter().filter_map(|balancer| Some((balancer, balancer.mark()?)))
        {
            let rule = |port: &u16| nftables::Rule {
                protocol: protocol(balancer),
                to: (balancer.address, *port).into(),
                mark,
                is_for_errors: false,
            };
            wanted.extend(balancer.ports.iter().map(rule));
            // By their mark, `schedule_icmp` finds the balancer of errors that belong to another
            // director's flows.
            let errors = balancer
                .ports
                .iter()
                .map(|port| nftables::Rule { is_for_errors: true, ..rule(port) });
            wanted.extend(errors.filter(|_| balancer.schedule == "mh"));
        }
        if wanted != self.marks {
            nftables::mark(&wanted, super::TIMEOUT)?;
            self.marks = wanted;
        }
        Ok(())
    }
}
