//! The network ports: the NIC of each, its packet socket and its carrier.
//!
//! This process follows the carrier itself, not through the net helper. Receiving link events takes
//! no lock in the kernel. The net helper may block on the RTNL lock for seconds while a driver
//! resets its NIC, and just then a lost carrier must be noticed.

use kodo_config::cluster::Mac;
use kodo_node::io::{Input, Port};
use kodo_node::limits;
use kodo_sys::link::LinkChange;
use kodo_sys::netlink::Messages;
use kodo_sys::packet::PacketSocket;

use super::key::Key;
use super::{Level, Pid1};
use crate::console::messages::{Link, Machine, PortState};
use crate::helpers::dev::messages::Nic;
use crate::helpers::net::messages::ToNet;
use crate::setup::Plan;

/// Number of NICs whose carrier is remembered, whether a port uses them or not.
const NICS: usize = 16;

#[derive(Debug)]
pub(super) struct Ports {
    ports: Vec<PortIo>,
    /// The latest carrier state of each NIC, also from before a port used it.
    carriers: heapless::Vec<(u32, bool), NICS>,
    /// Number of Ethernet NICs seen so far.
    seen: usize,
    /// The NICs that no port uses, as far as there is room.
    unused: heapless::Vec<Nic, NICS>,
    /// Number of frames that the kernel did not accept.
    pub(super) unsent: u32,
}

#[derive(Debug, Default)]
struct PortIo {
    nic: Option<u32>,
    mac: [u8; 6],
    socket: Option<PacketSocket>,
    carrier: bool,
}

impl Ports {
    pub(super) fn new(plan: &Plan) -> Ports {
        Ports {
            ports: plan.ports.iter().map(|_| PortIo::default()).collect(),
            carriers: heapless::Vec::new(),
            seen: 0,
            unused: heapless::Vec::new(),
            unsent: 0,
        }
    }

    fn port_of(&self, nic: u32) -> Option<Port> {
        let position = self.ports.iter().position(|port| port.nic == Some(nic))?;
        u8::try_from(position).ok().map(Port)
    }

    /// The index of a port's NIC.
    pub(super) fn nic(&self, port: Port) -> Option<u32> {
        self.ports.get(usize::from(port.0))?.nic
    }

    fn socket(&self, port: Port) -> Option<&PacketSocket> {
        self.ports.get(usize::from(port.0))?.socket.as_ref()
    }

    fn remember(&mut self, change: LinkChange) {
        self.carriers.retain(|(index, _)| *index != change.index);
        if let Some(carrier) = change.carrier {
            if self.carriers.is_full() {
                self.carriers.remove(0);
            }
            // There is room after the removal.
            let _ = self.carriers.push((change.index, carrier));
        }
    }

    fn remembered(&self, nic: u32) -> Option<bool> {
        let known = self.carriers.iter().find(|(index, _)| *index == nic);
        known.map(|(_, carrier)| *carrier)
    }

    /// Sends a frame. A frame that cannot be sent now is lost.
    pub(super) fn send(&mut self, port: Port, frame: &[u8]) {
        let socket = self.socket(port);
        if socket.is_none_or(|socket| socket.send(frame).is_err()) {
            self.unsent = self.unsent.saturating_add(1);
        }
    }
}

impl Pid1 {
    /// A NIC exists. If a port uses it, the net helper sets it up.
    pub(super) fn nic(&mut self, nic: Nic) {
        self.ports.seen += 1;
        let nth = self.ports.seen;
        let Some(position) = self.plan.ports.iter().position(|port| port.is(&nic, nth)) else {
            let (name, mac) = (&nic.name, Mac(nic.mac));
            let text = format!("NIC {name} with MAC address {mac} is not in the cluster file");
            let _ = self.ports.unused.push(nic);
            return self.note(Level::Info, &text);
        };
        self.ports.ports[position].nic = Some(nic.index);
        self.ports.ports[position].mac = nic.mac;
        let setup = self.plan.ports[position].setup(nic);
        if let Err(error) = self.net.send(&ToNet::Port(setup)) {
            let text = format!("the net helper does not take requests: {error}");
            self.note(Level::Alert, &text);
        }
    }

    /// The net helper has set up a port.
    pub(super) fn port_ready(
        &mut self,
        port: Port,
        nic: u32,
        socket: PacketSocket,
        mac: [u8; 6],
        carrier: bool,
    ) {
        if self.ports.nic(port) != Some(nic) {
            return;
        }
        if let Err(error) = self.listen(&socket, Key::Port(port)) {
            return self.note(Level::Alert, &format!("port {}: {error}", port.0));
        }
        let carrier = self.ports.remembered(nic).unwrap_or(carrier);
        let io = &mut self.ports.ports[usize::from(port.0)];
        io.socket = Some(socket);
        io.carrier = carrier;
        self.give(Input::PortReady(port, mac));
        self.give(Input::Carrier(port, carrier));
    }

    /// What the console shows of this machine.
    pub(super) fn machine(&self) -> Machine {
        let ports = self.plan.ports.iter().zip(&self.ports.ports).map(|(plan, io)| PortState {
            role: plan.role.to_owned(),
            link: match io.nic {
                Some(_) => Link::Present { mac: Mac(io.mac).to_string(), carrier: io.carrier },
                None => Link::Missing(plan.id.to_string()),
            },
            addresses: plan.addresses.clone(),
        });
        let unused = self.ports.unused.iter();
        Machine {
            image: self.image_status(),
            ports: ports.collect(),
            unused_nics: unused.map(|nic| (nic.name.clone(), Mac(nic.mac).to_string())).collect(),
            vips: self.plan.duties.vips.clone(),
        }
    }

    /// Logs the ports without a NIC.
    pub(super) fn missing_ports(&mut self) {
        for position in 0..self.ports.ports.len() {
            if self.ports.ports[position].nic.is_none() {
                let plan = &self.plan.ports[position];
                let text =
                    format!("{} port: there is no NIC {} on this machine", plan.role, plan.id);
                self.note(Level::Alert, &text);
            }
        }
    }

    /// Handles one frame.
    pub(super) fn packet(&mut self, port: Port) {
        let Some(socket) = self.ports.socket(port) else {
            return;
        };
        let mut frame = [0; limits::PACKET];
        // Errors (no frame after all, link down) are ignored: link events report them too.
        if let Ok(len) = socket.receive(&mut frame) {
            self.give(Input::Packet(port, &frame[..len]));
        }
    }

    /// Handles one datagram of link events.
    pub(super) fn link_changes(&mut self) {
        let mut buffer = [0; 8192];
        let len = match self.links.receive(&mut buffer) {
            Ok(len) => len,
            Err(error) if kodo_sys::would_block(&error) => return,
            // Some events were lost: the net helper looks up the present state.
            Err(_) => return self.ask_carriers(),
        };
        for change in
            Messages::new(&buffer[..len]).filter_map(|message| LinkChange::parse(&message))
        {
            self.link_change(change);
        }
    }

    fn ask_carriers(&mut self) {
        for nic in self.ports.ports.iter().filter_map(|port| port.nic) {
            // If this fails too, the helper is stuck, and its overdue answers show that.
            let _ = self.net.send(&ToNet::Carrier(nic));
        }
    }

    /// Handles a NIC's carrier state, from the kernel or from the net helper.
    pub(super) fn link_change(&mut self, change: LinkChange) {
        self.ports.remember(change);
        self.ports.unused.retain(|nic| nic.index != change.index || change.carrier.is_some());
        let Some(port) = self.ports.port_of(change.index) else {
            return;
        };
        let io = &mut self.ports.ports[usize::from(port.0)];
        let Some(socket) = &io.socket else {
            if change.carrier.is_none() {
                io.nic = None;
            }
            return;
        };
        match change.carrier {
            Some(carrier) if carrier == io.carrier => {}
            Some(carrier) => {
                io.carrier = carrier;
                self.give(Input::Carrier(port, carrier));
            }
            None => {
                // The kernel also does this when the descriptor is closed.
                let _ = self.poller.remove(socket);
                *io = PortIo::default();
                self.give(Input::PortGone(port));
            }
        }
    }
}
