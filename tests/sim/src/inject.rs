//! Frames that no node sends: replays, forgeries, junk, noise; and cables that flap.
//!
//! Owns the recordings, and the strictest test of promise 6: the node's status before and after
//! every such frame must be the same, except for counters.

use core::time::Duration;
use std::collections::VecDeque;
use std::rc::Rc;

use kodo_node::Node;
use kodo_node::io::{Input, Line, Output, Port};
use kodo_node::status::{Counters, Status};

use crate::clock::At;
use crate::cluster::{self, CROSSOVER_PORT, LAN_PORT};
use crate::machine::Machine;
use crate::origin::{Frame, Origin};
use crate::packet::{self, Packet};
use crate::plan::{Fault, Machine as Name, ReplaySource};
use crate::queue::{Event, MachineEvent};
use crate::rng::Rng;
use crate::world::World;

/// The number of the serial line, where ports and the line share numbers.
const LINE: u8 = u8::MAX;
/// The number of nodes that a forger imitates.
const FORGERS: usize = 4;
/// Frames kept of every machine's present incarnation, and of its earlier ones.
const MAX_RECORDED: usize = 96;

/// A fault that acts repeatedly.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Injector {
    /// A cable whose carrier comes and goes.
    Flap { down: bool },
    /// A source of injected frames.
    Frames,
    /// A service that keeps crashing.
    Crashes,
}

/// Recordings of the wires.
#[derive(Debug)]
pub(crate) struct Recordings {
    recorded: VecDeque<RecordedHeartbeat>,
    earlier: VecDeque<RecordedHeartbeat>,
    forged: Vec<Vec<u8>>,
    rng: Rng,
}

/// A heartbeat as it left a port.
#[derive(Clone, Debug)]
struct RecordedHeartbeat {
    port: u8,
    frame: Rc<Frame>,
}

impl RecordedHeartbeat {
    fn origin(&self) -> &Origin {
        let origin = self.frame.origin.as_ref();
        origin.expect("only heartbeats are recorded")
    }
}

impl Recordings {
    pub(crate) fn new(seed: u64) -> Recordings {
        Recordings {
            recorded: VecDeque::new(),
            earlier: VecDeque::new(),
            forged: Vec::new(),
            rng: Rng::stream(seed, "inject", 0),
        }
    }

    /// Records a heartbeat that a node sent on a port.
    pub(crate) fn record(&mut self, port: u8, frame: &Rc<Frame>) {
        if self.recorded.len() == MAX_RECORDED {
            // Removes a random one, so that both old and young ones remain.
            let at = self.rng.index(MAX_RECORDED);
            self.recorded.swap_remove_back(at);
        }
        self.recorded.push_back(RecordedHeartbeat { port, frame: Rc::clone(frame) });
    }

    /// Ends a machine's incarnation: all recordings of it, or sent to it, now belong to an earlier
    /// one.
    pub(crate) fn handle_shutdown(&mut self) {
        self.earlier.extend(self.recorded.drain(..));
        while self.earlier.len() > MAX_RECORDED {
            let at = self.rng.index(self.earlier.len());
            self.earlier.swap_remove_back(at);
        }
    }

    /// A recording of this kind that must not count as fresh at `id`.
    fn choose(
        &mut self,
        id: usize,
        what: ReplaySource,
        port: u8,
        machine: &Machine,
        now: At,
    ) -> Option<Rc<Frame>> {
        let of = match what {
            ReplaySource::EarlierLife => &self.earlier,
            ReplaySource::Peers | ReplaySource::Own => &self.recorded,
        };
        let fits = |tape: &&RecordedHeartbeat| {
            let theirs = match what {
                ReplaySource::Peers => tape.origin().machine != id,
                ReplaySource::Own => tape.origin().machine == id,
                ReplaySource::EarlierLife => true,
            };
            theirs && tape.port == port && is_stale(tape.origin(), id, machine, now)
        };
        let count = of.iter().filter(fits).count();
        let at = self.rng.index(count.max(1));
        of.iter().filter(fits).nth(at).map(|tape| Rc::clone(&tape.frame))
    }
}

/// Whether a heartbeat must not count as fresh at a machine. Either the machine heard a newer one
/// of that incarnation, or the heartbeat echoes nothing that this incarnation sent within a
/// generous deadtime.
fn is_stale(origin: &Origin, id: usize, machine: &Machine, now: At) -> bool {
    if origin.machine == id {
        return true;
    }
    let newer = machine.heard[origin.machine]
        .is_some_and(|heard| heard.incarnation == origin.incarnation && heard.sent >= origin.sent);
    let echo = origin.heard.get(id).copied().flatten();
    let recent = echo.is_some_and(|echo| {
        let age = machine.clock.local(now).saturating_sub(echo.sent_local);
        echo.incarnation == machine.incarnation && age <= machine.config.engine.timing.deadtime * 2
    });
    newer || !recent
}

impl World {
    /// Lets an injector act once more.
    pub(crate) fn inject(&mut self, at: usize) {
        if !self.active[at] {
            return;
        }
        let fault = self.plan.episodes[at].fault;
        let every = match fault {
            Fault::Flap(wire, period) => {
                if let Some(Injector::Flap { down }) = &mut self.injectors[at] {
                    *down = !*down;
                }
                self.switch.forget_cable(wire);
                self.apply_active_faults();
                period
            }
            Fault::CrashLoop(id, period) => {
                self.crash_services(id);
                period
            }
            Fault::Replay { to, what, every } => {
                let port = self.random_port();
                let now = self.now();
                let machine = &self.machines[to];
                let chosen = self.tape.choose(to, what, port, machine, now);
                if let Some(frame) = chosen {
                    self.facts.replayed += 1;
                    self.schedule_event(to, Duration::ZERO, MachineEvent::Replayed(port, frame));
                }
                every
            }
            Fault::Forge { to, every } => {
                let bytes = self.forged_frame();
                let port = self.random_port();
                self.facts.forged += 1;
                self.schedule_foreign_frame(to, port, bytes);
                every
            }
            Fault::Junk { to, every } => {
                let rng = &mut self.tape.rng;
                let len = rng.index(300);
                let mut bytes = kodo_netstack::GROUP_MAC.0.to_vec();
                bytes.extend([0x52, 0x54, 0, 0, 9, 9]);
                bytes.extend(kodo_netstack::ETHERTYPE.to_be_bytes());
                if rng.chance(500) {
                    bytes.extend([0x6b, 1]);
                }
                bytes.extend(rng.bytes(len));
                let port = self.random_port();
                self.facts.forged += 1;
                self.schedule_foreign_frame(to, port, bytes);
                every
            }
            Fault::Noise { to, .. } if self.machines[to].lines.is_empty() => return,
            Fault::Noise { to, every } => {
                let rng = &mut self.tape.rng;
                let len = 1 + rng.index(120);
                let bytes = rng.bytes(len);
                self.schedule_foreign_frame(to, LINE, bytes);
                every
            }
            _ => return,
        };
        self.queue.after(every, Event::Inject(at));
    }

    /// A port with heartbeats.
    fn random_port(&mut self) -> u8 {
        let port = self.tape.rng.pick(&[LAN_PORT, CROSSOVER_PORT]);
        if self.plan.cluster.private { port } else { LAN_PORT }
    }

    fn schedule_foreign_frame(&mut self, to: usize, port: u8, bytes: Vec<u8>) {
        let frame = Rc::new(Frame::untracked(bytes));
        self.schedule_event(to, Duration::ZERO, MachineEvent::Foreign(port, frame));
    }

    /// Adds noise to a burst on the serial line: some extra bytes in its middle.
    pub(crate) fn add_noise(&mut self, to: usize, bytes: &mut Vec<u8>) -> bool {
        let noisy = self
            .active_faults()
            .any(|fault| matches!(fault, Fault::Noise { to: at, .. } if *at == to));
        if !noisy || !self.tape.rng.chance(300) {
            return false;
        }
        let rng = &mut self.tape.rng;
        let at = rng.index(bytes.len());
        let count = 1 + rng.index(8);
        let extra = rng.bytes(count);
        bytes.splice(at..at, extra);
        true
    }

    /// A frame of this cluster with a MAC by another key.
    #[inline(never)]
    fn forged_frame(&mut self) -> Vec<u8> {
        if self.tape.forged.is_empty() {
            let cluster = cluster::forged(&crate::plan::ClusterPlan {
                udp: false,
                ..self.plan.cluster.clone()
            });
            for node in 0..self.plan.cluster.nodes.min(FORGERS) {
                let config = cluster::node(&cluster, node);
                let private = self.plan.cluster.private;
                let beats = forged_heartbeats(config, node, private, self.plan.seed);
                self.tape.forged.extend(beats);
            }
        }
        let tape = &mut self.tape;
        if tape.rng.chance(500) && !tape.recorded.is_empty() && !self.plan.cluster.udp {
            let at = tape.rng.index(tape.recorded.len());
            let mut bytes = tape.recorded[at].frame.bytes.clone();
            // Everything after the Ethernet header and the framing is signed.
            let at = 18 + tape.rng.index(payload_len(&bytes));
            bytes[at] ^= 1 << tape.rng.below(8);
            return bytes;
        }
        let at = tape.rng.index(tape.forged.len());
        tape.forged[at].clone()
    }

    /// Passes a foreign frame to PID 1. Only counters may change.
    pub(crate) fn deliver_foreign(&mut self, id: usize, port: u8, bytes: &[u8]) {
        self.check_frame_is_ignored(id, port, bytes, without_counters);
    }

    /// Passes an authentic frame to PID 1 again, or late. Like any frame, it may show that its path
    /// works in this direction, but it must change nothing else. The node echoes it if it is the
    /// newest one of a living peer, so its answers are fresh there.
    pub(crate) fn deliver_replayed(&mut self, id: usize, port: u8, frame: &Frame) {
        if let Some(origin) = &frame.origin
            && origin.machine != id
            && origin.incarnation == self.machines[origin.machine].incarnation
            && self.machines[id].is_pid1_running()
            && self.machines[id].ports[usize::from(port)].carrier
        {
            self.machines[id].record_heartbeat(origin);
        }
        self.check_frame_is_ignored(id, port, &frame.bytes, without_paths);
    }

    /// Passes a frame to PID 1, and checks that it neither acts nor changes its status. `plain`
    /// removes the parts of the status that may change.
    fn check_frame_is_ignored(
        &mut self,
        id: usize,
        port: u8,
        bytes: &[u8],
        plain: fn(Status) -> Status,
    ) {
        // Events that are due anyway happen first.
        self.run_timer(id);
        let now = self.now();
        let machine = &mut self.machines[id];
        if !machine.is_pid1_running() || (port != LINE && !machine.ports[usize::from(port)].carrier)
        {
            return;
        }
        let Some(mut node) = machine.node.take() else {
            return;
        };
        let local = machine.clock.local(now);
        let before = node.status();
        let input = match port {
            LINE => Input::Serial(Line(0), bytes),
            port => Input::Packet(Port(port), bytes),
        };
        node.handle(local, input);
        // A heartbeat over UDP may need its next hop first.
        let over_udp = self.plan.cluster.udp;
        let carries_heartbeat = |bytes: &[u8]| match packet::parse(bytes) {
            Packet::Heartbeat => true,
            Packet::Arp(arp) => {
                over_udp && arp.request && !arp.sender.is_unspecified() && arp.sender != arp.target
            }
            _ => false,
        };
        let mut unexpected_output = None;
        while let Some(output) = node.poll() {
            match output {
                Output::Log(line) => {
                    self.story.log(now, id, line.at, line.level, &line.text);
                }
                Output::Packet(Port(port), bytes) if carries_heartbeat(&bytes) => {
                    self.send(id, port, &bytes);
                }
                Output::Serial(line, bytes) => self.send_serial(id, line.0, &bytes),
                Output::FeedWatchdog => {}
                other => unexpected_output = Some(format!("{other:?}")),
            }
        }
        let after = node.status();
        let deadline = node.poll_deadline();
        self.machines[id].node = Some(node);
        self.set_timer(id, deadline);
        if let Some(output) = unexpected_output {
            let text = format!("{} acted on a foreign frame: {output}", Name(id));
            self.checks.record_violation("6", now, &text);
        }
        let counted = rejected_frames(&after.counters) > rejected_frames(&before.counters);
        if counted {
            self.facts.counted += 1;
        }
        let before = plain(before);
        let after = plain(after);
        if before != after {
            let before = format!("{before:?}");
            let after = format!("{after:?}");
            let same = before.bytes().zip(after.bytes()).take_while(|(a, b)| a == b);
            let from = same.count().saturating_sub(60);
            let part = |text: &str| text.chars().skip(from).take(160).collect::<String>();
            let text = format!(
                "a foreign frame changed {}: before {:?}, after {:?}",
                Name(id),
                part(&before),
                part(&after)
            );
            self.checks.record_violation("6", now, &text);
        }
    }
}

/// The status without the parts that may change: counters, and the last event, which reports them.
fn without_counters(mut status: Status) -> Status {
    status.counters = Counters::default();
    status.last_event.clear();
    status.alerts = 0;
    status.last_alert = None;
    status
}

/// The same without the states of paths.
fn without_paths(status: Status) -> Status {
    let mut status = without_counters(status);
    for node in &mut status.nodes {
        node.paths.clear();
    }
    status
}

fn rejected_frames(counters: &Counters) -> u64 {
    let Counters { forged, malformed, replayed, stale, twin, noise, unsent: _ } = *counters;
    [forged, malformed, replayed, stale, twin, noise].into_iter().map(u64::from).sum()
}

/// The length field of a heartbeat frame, which follows the Ethernet header and two more bytes.
fn payload_len(frame: &[u8]) -> usize {
    usize::from(u16::from_be_bytes([frame[16], frame[17]]))
}

/// The heartbeats of a node with another key in its first seconds.
#[inline(never)]
fn forged_heartbeats(
    config: kodo_node::Config,
    id: usize,
    private: bool,
    seed: u64,
) -> Vec<Vec<u8>> {
    let mut node = Node::new(config, seed, seed, Duration::from_secs(3));
    let mut heard = Vec::new();
    let mut now = Duration::from_secs(3);
    let ports = [LAN_PORT, CROSSOVER_PORT].into_iter();
    for port in ports.take(1 + usize::from(private)) {
        node.handle(now, Input::PortReady(Port(port), cluster::mac(id, port)));
        node.handle(now, Input::Carrier(Port(port), true));
    }
    while now < Duration::from_secs(6) {
        node.handle(now, Input::Timer);
        while let Some(output) = node.poll() {
            if let Output::Packet(_, bytes) = output
                && packet::parse(&bytes) == Packet::Heartbeat
            {
                heard.push(bytes.to_vec());
            }
        }
        now = node.poll_deadline().max(now + Duration::from_millis(1));
    }
    heard
}
