//! How bytes travel: the crossover cable, the LAN switch, the serial line.
//!
//! Owns the switch's table and the way of each frame over its cables. The fate of a frame on every
//! cable is drawn when it is sent. Copies that arrive go into the queue.

use core::time::Duration;
use std::rc::Rc;

use crate::cluster::{CROSSOVER_PORT, LAN_PORT};
use crate::machine::PORTS;
use crate::origin::{Frame, Origin, WitnessQuestion};
use crate::packet::{self, Mac, Packet};
use crate::plan::{self, Fault, Wire};
use crate::queue::{Event, MachineEvent};
use crate::wires::{DeliveredFrame, HEARTBEAT, INWARD, Network, OUTWARD};
use crate::world::World;

/// Bits on a serial line for each byte: start, eight data bits, stop.
const BITS: u64 = 10;
/// Size of a serial driver's buffer. More bytes are lost.
const LINE_BUFFER: usize = 4096;

/// The LAN switch: the cable for each hardware address.
#[derive(Debug, Default)]
pub(crate) struct Switch {
    table: Vec<(Mac, Wire)>,
}

impl Switch {
    /// Notes the cable of a unicast address.
    fn learn(&mut self, mac: Mac, wire: Wire) {
        if mac[0] & 1 == 1 {
            return;
        }
        match self.table.iter_mut().find(|(known, _)| *known == mac) {
            Some(entry) => entry.1 = wire,
            None => self.table.push((mac, wire)),
        }
    }

    fn cable(&self, mac: Mac) -> Option<Wire> {
        let found = self.table.iter().find(|(known, _)| *known == mac);
        found.map(|(_, wire)| *wire)
    }

    /// Forgets the addresses learnt on a cable that was pulled.
    pub(crate) fn forget_cable(&mut self, wire: Wire) {
        self.table.retain(|(_, at)| *at != wire);
    }
}

/// The number of the station at this cable.
fn station(wire: Wire) -> usize {
    match wire {
        Wire::Lan(id) => id,
        Wire::Witness => plan::WITNESS,
        _ => plan::HOST,
    }
}

impl World {
    /// Sends a frame from a machine's port.
    pub(crate) fn send(&mut self, id: usize, port: u8, bytes: &[u8]) {
        if !self.machines[id].ports[usize::from(port)].carrier {
            return;
        }
        let is_heartbeat = packet::parse(bytes) == Packet::Heartbeat;
        let origin = is_heartbeat.then(|| self.heartbeat_origin(id));
        let asks = matches!(packet::parse(bytes), Packet::Udp(..)).then(|| {
            let machine = &self.machines[id];
            WitnessQuestion {
                machine: id,
                incarnation: machine.incarnation,
                sent_local: machine.clock.local(self.now()),
            }
        });
        let frame = Rc::new(Frame { bytes: bytes.to_vec(), origin, asks });
        if is_heartbeat {
            let now = self.now();
            self.checks.check_sent_heartbeat(now, id, port, &self.machines[id], bytes);
            self.tape.record(port, &frame);
        }
        match port {
            LAN_PORT => self.send_to_switch(Wire::Lan(id), &frame),
            CROSSOVER_PORT if self.plan.cluster.nodes == 2 => self.send_on_crossover(id, &frame),
            CROSSOVER_PORT => self.send_to_private_switch(id, &frame),
            _ => unreachable!("machines have two ports"),
        }
    }

    /// Passes a frame over the crossover cable to the other node.
    fn send_on_crossover(&mut self, id: usize, frame: &Rc<Frame>) {
        let other = 1 - id;
        let out = id == 0;
        let is_heartbeat = packet::parse(&frame.bytes) == Packet::Heartbeat;
        if !self.wires.are_connected(Network::Private, id, other, is_heartbeat) {
            return;
        }
        for copy in self.wires.draw_arrivals(Wire::Crossover, out).into_iter().flatten() {
            if let Some(frame) = self.received_frame(Wire::Crossover, out, copy, frame) {
                self.schedule_event(other, copy.after, MachineEvent::Frame(CROSSOVER_PORT, frame));
            }
        }
    }

    /// Passes a frame to the switch of the nodes' own network. It carries only heartbeats, which go
    /// to every node.
    fn send_to_private_switch(&mut self, id: usize, frame: &Rc<Frame>) {
        let from = Wire::Private(id);
        for first in self.wires.draw_arrivals(from, OUTWARD).into_iter().flatten() {
            let Some(frame) = self.received_frame(from, OUTWARD, first, frame) else {
                continue;
            };
            for to in (0..self.plan.cluster.nodes).filter(|to| *to != id) {
                if !self.wires.are_connected(Network::Private, id, to, HEARTBEAT) {
                    continue;
                }
                let wire = Wire::Private(to);
                for copy in self.wires.draw_arrivals(wire, INWARD).into_iter().flatten() {
                    if let Some(frame) = self.received_frame(wire, INWARD, copy, &frame) {
                        let after = first.after + copy.after;
                        self.schedule_event(to, after, MachineEvent::Frame(CROSSOVER_PORT, frame));
                    }
                }
            }
        }
    }

    /// Passes a frame to the switch, and on to its destination.
    pub(crate) fn send_to_switch(&mut self, from: Wire, frame: &Rc<Frame>) {
        let is_heartbeat = packet::parse(&frame.bytes) == Packet::Heartbeat;
        for first in self.wires.draw_arrivals(from, OUTWARD).into_iter().flatten() {
            let Some(frame) = self.received_frame(from, OUTWARD, first, frame) else {
                continue;
            };
            self.switch.learn(packet::source(&frame.bytes), from);
            let is_ip = frame.bytes[12..14] == [0x08, 0x00];
            if is_heartbeat
                && !is_ip
                && self.active_faults().any(|fault| *fault == Fault::EatHeartbeats)
            {
                continue;
            }
            let to = packet::destination(&frame.bytes);
            let known = self.switch.cable(to).filter(|_| to[0] & 1 == 0);
            let machines = (0..self.machines.len()).map(Wire::Lan);
            let witness = self.has_witness().then_some(Wire::Witness);
            let stations = machines.chain([Wire::Host]).chain(witness);
            for wire in stations {
                let is_addressed = wire != from && known.is_none_or(|known| known == wire);
                let sender = station(from);
                let receiver = station(wire);
                if is_addressed
                    && self.wires.are_connected(Network::Lan, sender, receiver, is_heartbeat)
                {
                    self.send_from_switch(wire, first.after, &frame);
                }
            }
        }
    }

    /// Passes a frame from the switch over a cable. `so_far` is its delay up to the switch.
    fn send_from_switch(&mut self, wire: Wire, so_far: Duration, frame: &Rc<Frame>) {
        for copy in self.wires.draw_arrivals(wire, INWARD).into_iter().flatten() {
            let Some(frame) = self.received_frame(wire, INWARD, copy, frame) else {
                continue;
            };
            let after = so_far + copy.after;
            match wire {
                Wire::Lan(id) => {
                    if let Some(late) = self.flood_delay(id, &frame) {
                        self.schedule_event(id, after + late, MachineEvent::Frame(LAN_PORT, frame));
                    }
                }
                Wire::Witness => self.queue.after(after, Event::Witness(frame)),
                _ => self.queue.after(after, Event::Host(frame)),
            }
        }
    }

    /// The loss and the delay by a flood that arrives at this machine.
    pub(crate) fn flood_at(&self, id: usize) -> Option<(u32, Duration)> {
        self.active_faults().find_map(|fault| match fault {
            Fault::Flood(loss, late) if self.machines[id].holds(0) => Some((*loss, *late)),
            _ => None,
        })
    }

    /// How much later a frame arrives because of a flood. `None` if it is lost.
    fn flood_delay(&mut self, id: usize, frame: &Frame) -> Option<Duration> {
        match self.flood_at(id) {
            Some((loss, late)) if matches!(packet::parse(&frame.bytes), Packet::EchoReply(_)) => {
                (!self.machines[id].rng.chance(loss)).then_some(late)
            }
            _ => Some(Duration::ZERO),
        }
    }

    /// One copy of a frame at the other end. Ethernet's checksum stops most damaged frames. Some
    /// damaged heartbeats arrive all the same, so that the MAC has to reject them.
    fn received_frame(
        &mut self,
        wire: Wire,
        out: bool,
        copy: DeliveredFrame,
        frame: &Rc<Frame>,
    ) -> Option<Rc<Frame>> {
        if !copy.is_corrupted {
            return Some(Rc::clone(frame));
        }
        (packet::parse(&frame.bytes) == Packet::Heartbeat).then(|| {
            let mut bytes = frame.bytes.clone();
            // After the addresses, so that it is still a heartbeat.
            self.wires.corrupt(wire, out, &mut bytes[14..]);
            Rc::new(Frame::untracked(bytes))
        })
    }

    /// Sends bytes on a serial line, after those that its driver still has.
    pub(crate) fn send_serial(&mut self, id: usize, port: u8, bytes: &[u8]) {
        let baud = self.plan.cluster.baud.filter(|_| self.machines[id].line);
        let end = self.machines[id].lines.get(usize::from(port)).copied();
        let (Some(baud), Some(end)) = (baud, end) else {
            return;
        };
        let now = self.now();
        let origin = self.heartbeat_origin(id);
        let slot = u8::try_from(PORTS).unwrap_or(0) + port;
        self.checks.check_sent_heartbeat(now, id, slot, &self.machines[id], bytes);
        let free = &mut self.machines[id].serial_free[usize::from(port)];
        let time = |bytes: usize| {
            Duration::from_nanos(bytes as u64 * BITS * 1_000_000_000 / u64::from(baud))
        };
        let start = (*free).max(now);
        if start - now > time(LINE_BUFFER) {
            return;
        }
        let done = start + time(bytes.len());
        *free = done;
        let other = end.peer;
        let out = end.out;
        let wire = match self.plan.cluster.nodes {
            2 => Wire::Serial,
            _ => Wire::Line(end.line),
        };
        if !self.wires.are_connected(Network::Line, id, other, HEARTBEAT) {
            return;
        }
        let Some(copy) = self.wires.draw_serial_arrival(wire, out) else {
            return;
        };
        let mut frame = Frame { origin: Some(origin), ..Frame::untracked(bytes.to_vec()) };
        if copy.is_corrupted {
            self.wires.corrupt(wire, out, &mut frame.bytes);
            frame.origin = None;
        }
        if self.add_noise(other, &mut frame.bytes) {
            frame.origin = None;
        }
        self.schedule_event(
            other,
            done + copy.after - now,
            MachineEvent::Serial(end.peer_port, Rc::new(frame)),
        );
    }

    /// The origin of a heartbeat that a machine sends now.
    fn heartbeat_origin(&self, id: usize) -> Origin {
        let machine = &self.machines[id];
        let now = self.now();
        Origin {
            machine: id,
            incarnation: machine.incarnation,
            sent: now,
            sent_local: machine.clock.local(now),
            heard: machine.heard.clone(),
        }
    }
}
