//! The state of the wire thread: cables, ports, hosts and forwarded ports.
//!
//! Owns one step: new data passes the cables until nothing moves any more. Reports observations to
//! the journal.

use std::collections::HashMap;
use std::fs::File;
use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::sync::Arc;

use rustix::event::PollFlags;

use super::{Interest, Port, Token};
use crate::console::LineSplitter;
use crate::host::Host;
use crate::host::census::{CLOSELY_WATCHED_VIPS, VipPoller};
use crate::host::forward::PortForward;
use crate::host::probe::Prober;
use crate::host::relay::Relay;
use crate::host::router::Router;
use crate::host::server::Server;
use crate::host::transit::Transit;
use crate::journal::{Event, Journal};
use crate::network::fabric::{Fabric, StationPlug};
use crate::time::{Clock, LabTime};

/// A port of a machine, as an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct PortId(pub(crate) usize);

/// The device at a plug.
#[derive(Clone, Copy, Debug)]
enum PluggedDevice {
    Port(PortId),
    Host(usize),
}

/// The use of a port's data.
enum PortUse {
    Wire(StationPlug),
    Console { node: Arc<str>, lines: LineSplitter, file: File },
}

/// The state of the wire thread.
pub(crate) struct World {
    pub(crate) clock: Clock,
    pub(crate) fabric: Fabric,
    journal: Arc<Journal>,
    ports: Vec<(Port, PortUse)>,
    hosts: Vec<Host>,
    devices: HashMap<StationPlug, PluggedDevice>,
    pub(crate) router: Router,
    pub(crate) transits: Vec<Transit>,
    /// The tasks from here on are each paired with the index of their host.
    pub(crate) observers: Vec<(usize, VipPoller)>,
    /// One for each VIP that a client probes.
    pub(crate) probers: Vec<(usize, Prober)>,
    pub(crate) forwards: Vec<(usize, PortForward)>,
    pub(crate) relays: Vec<(usize, Relay)>,
    pub(crate) servers: Vec<(usize, Server)>,
}

impl World {
    pub(crate) fn new(clock: Clock, fabric: Fabric, journal: Arc<Journal>) -> Self {
        Self {
            clock,
            fabric,
            journal,
            ports: Vec::new(),
            hosts: Vec::new(),
            devices: HashMap::new(),
            router: Router::default(),
            transits: Vec::new(),
            observers: Vec::new(),
            probers: Vec::new(),
            forwards: Vec::new(),
            relays: Vec::new(),
            servers: Vec::new(),
        }
    }

    /// Adds a machine's port at the end of a cable.
    pub(crate) fn add_wire(&mut self, port: Port, plug: StationPlug) -> PortId {
        let id = PortId(self.ports.len());
        self.ports.push((port, PortUse::Wire(plug)));
        self.devices.insert(plug, PluggedDevice::Port(id));
        id
    }

    /// Adds a machine's console. Its output is also written to `file`.
    pub(crate) fn add_console(&mut self, port: Port, node: Arc<str>, file: File) -> PortId {
        let lines = LineSplitter::default();
        let console = PortUse::Console { node, lines, file };
        self.ports.push((port, console));
        PortId(self.ports.len() - 1)
    }

    /// Adds a host, which is on at once.
    pub(crate) fn add_host(&mut self, host: Host) -> usize {
        let id = self.hosts.len();
        self.devices.insert(host.plug, PluggedDevice::Host(id));
        self.fabric.set_powered(host.plug, true);
        self.hosts.push(host);
        id
    }

    pub(crate) fn host(&mut self, index: usize) -> &mut Host {
        &mut self.hosts[index]
    }

    pub(crate) fn has_host_at(&self, address: IpAddr) -> bool {
        self.hosts.iter().any(|host| host.has_address(address))
    }

    /// Pauses or resumes the requests of client and observer for all VIPs.
    pub(crate) fn pause_probes(&mut self, held: bool) {
        for (_, prober) in &mut self.probers {
            prober.set_paused(held);
        }
        for (_, census) in &mut self.observers {
            census.set_paused(held);
        }
    }

    /// Forwards datagrams at a host's port to a program on this machine. False if the port is in
    /// use.
    pub(crate) fn add_relay(&mut self, host: usize, port: u16, to: SocketAddr) -> bool {
        let relay = Relay::open(&mut self.hosts[host], port, to);
        let made = relay.is_some();
        self.relays.extend(relay.map(|relay| (host, relay)));
        made
    }

    /// Whether a QEMU is connected to each of these ports.
    pub(crate) fn connected(&self, ports: &[PortId]) -> bool {
        let mut ports = ports.iter().map(|port| &self.ports[port.0].0);
        ports.all(|port| port.stream.is_some())
    }

    /// Types on a machine's console.
    pub(crate) fn type_in(&mut self, console: PortId, bytes: &[u8]) -> bool {
        self.ports[console.0].0.write(bytes)
    }

    /// Runs timers, hosts and cables until nothing moves. Returns the time that it used as the
    /// present.
    pub(super) fn step(&mut self) -> LabTime {
        let now = self.clock.now();
        self.fabric.poll(now);
        for (host, census) in &mut self.observers {
            census.poll(now, &mut self.hosts[*host]);
        }
        for transit in &mut self.transits {
            transit.poll(now, &mut self.hosts);
        }
        self.settle(now);
        for (host, server) in &mut self.servers {
            server.poll(&mut self.hosts[*host]);
        }
        for (host, relay) in &mut self.relays {
            relay.poll(&mut self.hosts[*host]);
        }
        for (client, forward) in &mut self.forwards {
            forward.poll(now, &mut self.hosts[*client]);
        }
        for (n, (client, prober)) in self.probers.iter_mut().enumerate() {
            for (at, event) in prober.poll(now, &mut self.hosts[*client]) {
                // Events do not name their VIP, so only the first one is reported.
                if n == 0 {
                    self.journal.add(at, event);
                }
            }
        }
        self.settle(now);
        for change in self.fabric.take_ownership_changes() {
            let vip = change.vip;
            let owners = change.owners;
            // Hundreds of addresses that move together would fill the timeline.
            if owners.len() > 1
                || self.fabric.vips().take(CLOSELY_WATCHED_VIPS).any(|known| known == vip)
            {
                self.journal.add(change.at, Event::Owners { vip, owners });
            }
        }
        now
    }

    /// When [`World::step`] must run next.
    pub(super) fn deadline(&mut self, now: LabTime) -> Option<LabTime> {
        let hosts = self.hosts.iter_mut().filter_map(|host| host.deadline(now));
        let probers = self.probers.iter().filter_map(|(_, prober)| prober.deadline());
        let census = self.observers.iter();
        let census = census.filter_map(|(_, census)| census.deadline());
        let all =
            hosts.chain(probers).chain(census).chain(self.transits.iter().map(Transit::deadline));
        all.chain(self.fabric.deadline()).min()
    }

    /// The file descriptors to wait for.
    pub(super) fn interests(&self) -> Vec<Interest> {
        let mut all = Vec::new();
        let mut add =
            |fd: Arc<dyn AsFd + Send + Sync>, flags, token| all.push(Interest { fd, flags, token });
        for (id, (port, _)) in self.ports.iter().enumerate() {
            let listener = Arc::clone(&port.listener);
            add(listener, PollFlags::IN, Token::Listener(PortId(id)));
            if let Some(stream) = &port.stream {
                let mut flags = PollFlags::IN;
                flags.set(PollFlags::OUT, port.has_backlog());
                add(Arc::clone(stream) as _, flags, Token::Port(PortId(id)));
            }
        }
        for sender in self.relays.iter().flat_map(|(_, relay)| &relay.senders) {
            let local = Arc::clone(&sender.local);
            add(local, PollFlags::IN, Token::Forwarded);
        }
        for (id, (_, forward)) in self.forwards.iter().enumerate() {
            let listener = Arc::clone(&forward.listener);
            add(listener, PollFlags::IN, Token::Forward(id));
        }
        let relayed = self.relays.iter().flat_map(|(_, relay)| &relay.conns);
        for conn in self.forwards.iter().flat_map(|(_, forward)| &forward.conns).chain(relayed) {
            let (read, write) = conn.wants;
            let mut flags = PollFlags::empty();
            flags.set(PollFlags::IN, read);
            flags.set(PollFlags::OUT, write);
            if !flags.is_empty() {
                let local = Arc::clone(&conn.local);
                add(local, flags, Token::Forwarded);
            }
        }
        all
    }

    /// Handles a file descriptor that is ready.
    pub(super) fn handle_ready(&mut self, token: Token, flags: PollFlags) {
        match token {
            Token::Listener(PortId(id)) => {
                self.ports[id].0.accept();
                self.journal.wake_waiters();
            }
            Token::Port(id) => {
                if flags.contains(PollFlags::OUT) {
                    self.ports[id.0].0.flush();
                }
                self.read_port(id);
            }
            Token::Forward(id) => {
                let (client, forward) = &mut self.forwards[id];
                forward.accept(&mut self.hosts[*client]);
            }
            // The next step serves all of them.
            Token::Forwarded => {}
        }
    }

    /// Reads a machine's port, and passes the data to its cable or console.
    fn read_port(&mut self, id: PortId) {
        let now = self.clock.now();
        let mut received = Vec::new();
        let (port, port_use) = &mut self.ports[id.0];
        port.read(&mut received);
        for data in received {
            match port_use {
                PortUse::Wire(plug) => self.fabric.send(now, *plug, data),
                PortUse::Console { node, lines, file } => {
                    // A full disk must not stop the traffic. The file is then incomplete.
                    let _ = file.write_all(&data);
                    for line in lines.take(&data) {
                        let event = Event::from_console_line(Arc::clone(node), &line);
                        self.journal.add(now, event);
                    }
                }
            }
        }
        self.settle(now);
    }

    /// Gives a frame to the task of a host that it is for, or else to the host's stack.
    fn deliver(&mut self, now: LabTime, host: usize, frame: Vec<u8>) {
        let mut transits = self.transits.iter_mut();
        let taken = transits.find_map(|transit| transit.handle_frame(now, host, &frame));
        if taken.or_else(|| self.router.handle_frame(now, host, &frame, &mut self.hosts)).is_some()
        {
            return;
        }
        if let Some((_, census)) = self.observers.iter_mut().find(|(at, _)| *at == host) {
            census.handle_frame(&frame, &mut self.hosts[host]);
        }
        let frame = match self.servers.iter().find(|(at, _)| *at == host) {
            Some((_, server)) => server.filter(frame),
            None => Some(frame),
        };
        frame.into_iter().for_each(|frame| self.hosts[host].receive(frame));
    }

    /// Moves frames between cables, ports and hosts until all have arrived.
    fn settle(&mut self, now: LabTime) {
        loop {
            for host in &mut self.hosts {
                host.poll(now);
                while let Some(frame) = host.transmit() {
                    self.fabric.send(now, host.plug, frame);
                }
            }
            let mut moved = false;
            while let Some((plug, data)) = self.fabric.take() {
                match self.devices.get(&plug) {
                    Some(&PluggedDevice::Host(host)) => {
                        moved = true;
                        self.deliver(now, host, data);
                    }
                    Some(PluggedDevice::Port(port)) if !self.ports[port.0].0.write(&data) => {
                        self.fabric.count_overrun(plug);
                    }
                    Some(PluggedDevice::Port(_)) | None => {}
                }
            }
            if !moved {
                return;
            }
        }
    }
}
