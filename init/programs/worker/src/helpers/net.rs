//! The net helper: all operations that take the kernel's RTNL lock.
//!
//! Owns rtnetlink (links, addresses, routes), the kernel's settings of each link, and the gate. It
//! also opens packet sockets and passes them to PID 1. Requests are carried out and answered in
//! order. A driver that holds the lock while it resets its NIC delays this helper, never the
//! heartbeat.

mod connections;
mod gate;
mod ip;
mod link_settings;
mod port;
mod queues;
mod sysctl;
mod vips;
mod wire;

use std::collections::BTreeMap;
use std::time::Duration;

use kodo_node::io::{ActError, Port};
use kodo_sys::netlink::RouteSocket;
use kodo_sys::{AsFd, Result, ethtool, link};

use self::gate::Gates;

pub(crate) use self::ip::host_prefix;
use self::vips::BoundVips;
use kodo_processes::channel::{Incoming, Link};
use kodo_processes::net::{DhcpLease, FailedSetupStep, FromNet, PortSetup, ToNet, WireSetup};

/// Limit for an answer of the kernel, which comes at once or after RTNL is free. PID 1 gives up
/// earlier.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Interval at which the NICs are steered again. A driver's reset need not show as a change of
/// carrier.
const STEERING_INTERVAL: Duration = Duration::from_secs(10);

/// The index of the loopback in every network namespace.
const LOOPBACK: u32 = 1;
const ENODEV: i32 = 19;

pub(crate) fn run(pid1: Link) -> Result<()> {
    let mut helper = Helper::new(pid1)?;
    helper.route.request(link::SET, 0, &link::up(LOOPBACK))?;
    let mut due = (kodo_sys::processors::online().len() > 1).then_some(Duration::ZERO);
    loop {
        let now = kodo_sys::clock::boottime();
        if due.is_some_and(|due| now >= due) {
            due = Some(now + STEERING_INTERVAL);
            helper
                .nics
                .keys()
                .copied()
                .collect::<Vec<_>>()
                .into_iter()
                .try_for_each(|nic| helper.apply_packet_steering(nic))?;
        } else if helper.pid1.is_readable_within(due.map(|due| due.saturating_sub(now)))? {
            match helper.pid1.receive_one()? {
                Incoming::Message(request, _) => helper.handle_request(request)?,
                Incoming::Ping => {}
                Incoming::Closed => return Ok(()),
            }
        }
    }
}

struct Helper {
    pid1: Link,
    route: RouteSocket,
    gates: Gates,
    bound: BoundVips,
    /// The ports that were set up: the index of each, and its lease.
    ports: BTreeMap<Port, (u32, PortSetup, Option<DhcpLease>)>,
    /// The NICs in use, by interface index: the setup, and the number of attempts to restore the
    /// configured speed.
    nics: BTreeMap<u32, (WireSetup, u8)>,
    sysctls: sysctl::Sysctls,
}

impl Helper {
    fn new(pid1: Link) -> Result<Helper> {
        let (gates, bound, ports, nics, sysctls) = Default::default();
        Ok(Helper { pid1, route: RouteSocket::open(TIMEOUT)?, gates, bound, ports, nics, sysctls })
    }

    fn handle_request(&mut self, request: ToNet) -> Result<()> {
        let Helper { pid1, route, gates, bound, ports, sysctls, .. } = self;
        match request {
            ToNet::Gate(vips) => {
                bound.set_configured(&vips);
                gates.load(bound.gate_addresses(), pid1)?;
            }
            ToNet::GatePeerings => gates.guard_peerings(pid1)?,
            ToNet::Disconnect(addresses) => connections::reset(addresses),
            ToNet::Defer(deferred) => {
                let public = ports.values().filter(|(_, setup, _)| setup.public);
                let result =
                    gates.defer(&deferred, &public.map(|(nic, ..)| *nic).collect::<Vec<_>>());
                if let Err(error) = result {
                    let text = format!("clients are refused during the restart: {error}");
                    pid1.send(&FromNet::Warning(text))?;
                }
            }
            ToNet::Drain(token, addresses, ports) => {
                connections::drain(pid1.try_clone()?, token, addresses, ports);
            }
            ToNet::Ungate => gates.detach_all(),
            ToNet::Nic(index, wire) => self.add_nic(index, wire)?,
            ToNet::Steer(index) => self.apply_packet_steering(index)?,
            ToNet::Sysctls(wanted) => {
                let refused = sysctls.apply(&wanted);
                if !refused.is_empty() {
                    pid1.send(&FromNet::Unusable(FailedSetupStep::Sysctls, refused.join("; ")))?;
                }
            }
            ToNet::Bind(token, vip, index, addresses) => {
                let mut renew = |gated| gates.set_addresses(gated, pid1);
                let result = bound.bind(route, (vip, index), &addresses, &mut renew);
                pid1.send(&FromNet::Done(token, result.map_err(|error| act_error(&error))))?;
            }
            ToNet::Lease(port, lease) => {
                if let Some((index, setup, known)) = ports.get_mut(&port) {
                    let old = std::mem::replace(known, lease);
                    if let Err(error) = port::replace_lease(route, *index, setup, old, lease) {
                        pid1.send(&FromNet::Unusable(FailedSetupStep::Lease, error.to_string()))?;
                    }
                }
            }
            ToNet::Detour(address, through) => {
                // Without the route the replicas of a volume stay apart, which is an alert of its
                // own.
                let _ = ip::set_host_route(route, address, through);
            }
            ToNet::Carrier(index) => {
                let state = wire::link(route, &link::of(index)).ok().map(|link| link.state);
                let backup = state.is_some_and(|state| state.backup);
                pid1.send(&FromNet::Carrier(index, state.and_then(|state| state.carrier), backup))?;
            }
            ToNet::PollCarriers(links) => {
                for index in links {
                    // The kernel announces a link's changes before it answers a question about it.
                    let _ = route.get(link::GET, &link::of(index));
                }
            }
        }
        Ok(())
    }

    /// Tunes a NIC that has appeared, and brings it up with its ports.
    fn add_nic(&mut self, index: u32, wire: WireSetup) -> Result<()> {
        let name = match wire::link(&mut self.route, &link::of(index)) {
            Ok(nic) => nic.name,
            Err(error) => {
                return self
                    .pid1
                    .send(&FromNet::Unusable(FailedSetupStep::Nic(index), error.to_string()));
            }
        };
        if let Err(error) = queues::set_sizes(&name, wire.rings) {
            self.pid1.send(&FromNet::Warning(format!("{name} keeps its ring sizes: {error}")))?;
        }
        let mut refused = link_settings::apply(&name, &wire.link);
        self.set_up_ports(index, &wire)?;
        // Some drivers take these settings only while the NIC is up.
        if !refused.is_empty() || ethtool::pause(&name) == Some(wire.link.pause != Some(true)) {
            refused = link_settings::apply(&name, &wire.link);
        }
        if !refused.is_empty() {
            self.pid1.send(&FromNet::Unusable(FailedSetupStep::Link(name), refused.join("; ")))?;
        }
        self.nics.insert(index, (wire, 0));
        self.apply_packet_steering(index)
    }

    /// Assigns the packets of the NIC with this index to processors, checks its speed, and reports
    /// the result to PID 1. Does nothing if the NIC is not in use or is gone.
    fn apply_packet_steering(&mut self, index: u32) -> Result<()> {
        let (Some((wire, tries)), Ok(nic)) =
            (self.nics.get_mut(&index), wire::link(&mut self.route, &link::of(index)))
        else {
            return Ok(());
        };
        if let Some(why) = link_settings::restore_speed(&nic.name, &wire.link, tries) {
            self.pid1.send(&FromNet::Unusable(FailedSetupStep::Link(nic.name.clone()), why))?;
        }
        let turn = wire.ports.first().map_or(0, |port| port.port.0.into());
        self.pid1
            .send(&FromNet::Queues(index, queues::apply_packet_steering(&nic.name, wire, turn)))
    }

    /// Attaches a NIC to its bond if it has one, and sets up the ports on it. Reports failures to
    /// PID 1.
    fn set_up_ports(&mut self, nic: u32, wire: &WireSetup) -> Result<()> {
        let lower = match wire::attach(&mut self.route, nic, wire) {
            Ok(Some(lower)) => lower,
            // It has joined a bond whose ports exist.
            Ok(None) => return Ok(()),
            Err(error) => {
                return self
                    .pid1
                    .send(&FromNet::Unusable(FailedSetupStep::Nic(nic), error.to_string()));
            }
        };
        // The untagged port sets the link up, and the VLANs need that.
        let (untagged, tagged): (Vec<_>, _) =
            wire.ports.iter().partition(|port| port.vlan.is_none());
        for setup in untagged.into_iter().chain(tagged) {
            if let Err(error) = self.set_up_port(lower, setup) {
                self.pid1.send(&FromNet::Unusable(
                    FailedSetupStep::Port(setup.name.clone()),
                    error.to_string(),
                ))?;
            }
        }
        Ok(())
    }

    /// Sets up one port on the link `lower`, and sends PID 1 its sockets and its state.
    fn set_up_port(&mut self, lower: u32, setup: &PortSetup) -> Result<()> {
        let index = wire::ensure_top_link(&mut self.route, lower, setup)?;
        // The gate comes before the first address.
        self.gates.attach_to_port(setup, index, &mut self.pid1)?;
        let (sockets, detail) = port::set_up(&mut self.route, index, setup)?;
        let link = wire::link(&mut self.route, &link::of(index))?;
        self.ports.insert(setup.port, (index, setup.clone(), None));
        for (kind, socket) in setup.sockets.iter().zip(sockets) {
            self.pid1.send_with(&FromNet::Socket(setup.port, *kind), Some(socket.as_fd()))?;
        }
        let carrier = link.state.carrier == Some(true);
        self.pid1.send(&FromNet::Ready { port: setup.port, index, mac: link.mac, carrier, detail })
    }
}

fn act_error(error: &kodo_sys::Error) -> ActError {
    match kodo_sys::errno(error) {
        ENODEV => ActError::Absent,
        errno => ActError::Errno(errno),
    }
}

#[cfg(test)]
mod tests;
