//! A complete node with random inputs, and a second node as its peer.
//!
//! The bytes are a program, as in the netstack's operations. The second node sends authentic frames
//! of every kind. On the way they are lost, duplicated, damaged, or damaged and signed again, as by
//! a faulty member of the cluster. The checks must hold for any input: no panic, an end to every
//! drain, bounded output, deadlines in the future, and a status that fits into its datagram.

use core::time::Duration;
use std::collections::VecDeque;

use kodo_engine::surface::Command;
use kodo_engine::{GroupId, NodeId};
use kodo_netstack::ethernet;
use kodo_node::Node;
use kodo_node::fact::LogClass;
use kodo_node::io::{
    ActError, Action, Drill, Exit, HaltAction, Input, Line, Output, Port, ProbeError, Reply,
    Request, ServiceId, Token,
};
use kodo_node::status::Status;
use kodo_processes::admin::FromNode;

use super::{Program, Target};

/// A program of inputs.
pub const OPERATIONS: Target = Target {
    name: "node-operations",
    run: |bytes| Harness::new().run_program(bytes),
    examples: programs,
    words: &[&[0, 250], &[1, 30], &[2, 0, 2, 0, 2, 0], &[10, 0], &[3, 0]],
    longest: 400,
    inputs: 500,
};

/// More outputs than a single input can cause.
const MAX_OUTPUTS: usize = 500;
/// Maximum number of starts of the one service at the same instant, because a start may replace
/// another one.
const MAX_STARTS: usize = 3;
/// Maximum number of frames under way to one node. Further ones are lost, as on a real network.
const MAX_IN_FLIGHT: usize = 64;

/// One node and its surroundings.
struct FuzzedNode {
    node: Box<Node>,
    /// Packets and serial bytes under way to the node.
    arriving: VecDeque<Message>,
    /// Requests that wait for a result: an action for a helper, or `None` for a probe.
    pending: VecDeque<(Token, Option<Action>)>,
    /// When the node last started a service, and how often at that instant.
    spawned: (Duration, usize),
    /// The newest table that the node asked to write, with its serial number.
    table: (u64, Vec<u8>),
    /// The node was reset or powered off.
    is_down: bool,
}

#[derive(Clone, Debug)]
enum Message {
    Packet(Port, Vec<u8>),
    Serial(Line, Vec<u8>),
}

struct Harness {
    now: Duration,
    nodes: [FuzzedNode; 2],
    /// All heartbeats that the first node sent on the crossover.
    sent_heartbeats: Vec<Vec<u8>>,
}

impl FuzzedNode {
    fn new(name: &str, boot: u64, now: Duration) -> FuzzedNode {
        let mut config = super::engine::cluster().node(name).expect("the example has it");
        config.engine.keeps_state = true;
        FuzzedNode {
            node: Box::new(Node::new(config, boot, boot, now)),
            arriving: VecDeque::new(),
            pending: VecDeque::new(),
            spawned: (Duration::ZERO, 0),
            table: (0, Vec::new()),
            is_down: false,
        }
    }
}

impl Harness {
    fn new() -> Harness {
        let now = Duration::from_secs(2);
        let mut world = Harness {
            now,
            nodes: [FuzzedNode::new("node1", 11, now), FuzzedNode::new("node2", 22, now)],
            sent_heartbeats: Vec::new(),
        };
        for at in 0..2 {
            let last = u8::try_from(at).expect("two") + 1;
            for port in 0..2 {
                world.handle_input(
                    at,
                    Input::PortReady(Port(port), [0x52, 0x54, 0, 0, last, port + 1]),
                );
                world.handle_input(at, Input::Carrier(Port(port), true));
            }
            world.handle_input(at, Input::LineReady(Line(0), true));
            let watchdog = Input::Watchdog {
                granted: Duration::from_secs(5),
                name: "i6300esb",
                is_armed: true,
            };
            world.handle_input(at, watchdog);
        }
        world
    }

    fn run_program(mut self, program: &[u8]) {
        let mut program = Program(program);
        while !program.0.is_empty() && !self.nodes[0].is_down {
            self.step(&mut program);
        }
        self.check_status();
    }

    /// Runs one operation. Most concern the first node.
    fn step(&mut self, program: &mut Program<'_>) {
        let opcode = program.byte() % 19;
        let argument = program.byte();
        // The highest bit selects the node.
        let at = usize::from(argument >> 7);
        let port = Port(argument % 2);
        match opcode {
            0 => self.advance(Duration::from_millis(argument.into())),
            1 => self.advance(Duration::from_millis(u64::from(argument) * 20)),
            2 => {
                // Delivers everything that is under way.
                for to in 0..2 {
                    for message in core::mem::take(&mut self.nodes[to].arriving) {
                        self.deliver(to, &message);
                    }
                }
            }
            3 => {
                // The helpers and probers of the second node, or of both, do their work. Or
                // services fail to start.
                for to in at..2 {
                    for _ in 0..MAX_OUTPUTS {
                        let Some((token, action)) = self.nodes[to].pending.pop_front() else {
                            break;
                        };
                        let spawn = matches!(action, Some(Action::Spawn(..)));
                        let succeeds = !(spawn && argument & 0x40 != 0);
                        self.complete_request(to, token, action.as_ref(), succeeds);
                    }
                }
            }
            4 => {
                if let Some((token, action)) = self.nodes[at].pending.pop_front() {
                    self.complete_request(at, token, action.as_ref(), argument.is_multiple_of(2));
                }
            }
            5 => {
                // Loses a message.
                let _ = self.nodes[at].arriving.pop_front();
            }
            6 => {
                // Delivers a message twice.
                if let Some(message) = self.nodes[at].arriving.pop_front() {
                    self.deliver(at, &message);
                    self.deliver(at, &message);
                }
            }
            7 | 8 => {
                // Delivers a damaged message. Operation 8 also signs it again.
                let Some(mut message) = self.nodes[at].arriving.pop_front() else {
                    return;
                };
                let place = usize::from(program.byte());
                let flipped_bits = program.byte();
                let config = super::engine::config();
                match &mut message {
                    Message::Packet(_, frame) if opcode == 8 => {
                        damage_and_sign(frame, config, place, flipped_bits);
                    }
                    Message::Packet(_, bytes) | Message::Serial(_, bytes) => {
                        if let Some(byte) = bytes.get_mut(place) {
                            *byte ^= flipped_bits;
                        }
                    }
                }
                self.deliver(at, &message);
            }
            9 => {
                let bytes = program.take(usize::from(argument));
                self.handle_input(0, Input::Packet(port, bytes));
                self.handle_input(0, Input::Serial(Line(0), bytes));
            }
            10 => self.operator_request(at, program),
            11 => self.handle_input(at, Input::Carrier(port, program.byte().is_multiple_of(2))),
            12 => {
                let ready = !program.byte().is_multiple_of(4);
                let mac = [0x52, 0x54, 0, 0, argument, 1];
                self.handle_input(
                    at,
                    if ready { Input::PortReady(port, mac) } else { Input::PortGone(port) },
                );
            }
            13 => {
                self.handle_input(at, Input::LineReady(Line(0), program.byte().is_multiple_of(2)));
            }
            14 => self.handle_input(at, Input::Exited(ServiceId(0), Exit::Signal(9))),
            15 => self.handle_input(at, Input::Done(Token(argument.into()), Ok(()))),
            16 => self.restart(at),
            17 => self.disk_event(at, program),
            _ => self.rare_event(at, program),
        }
    }

    /// The disk is found, with the table that was written last in a slot, intact or damaged. Or it
    /// completes a write, or disappears.
    fn disk_event(&mut self, at: usize, program: &mut Program<'_>) {
        let what = program.byte();
        let byte = program.byte();
        let (serial, mut table) = self.nodes[at].table.clone();
        match what % 5 {
            0 => self.handle_input(at, Input::StateGone),
            1 => self.handle_input(at, Input::StateWritten(serial, Ok(()))),
            2 => self.handle_input(at, Input::StateWritten(serial, Err(i32::from(byte)))),
            3 => self.handle_input(at, Input::StateFound([&table, &[]])),
            _ => {
                if let Some(place) = table.get_mut(usize::from(byte)) {
                    *place ^= what;
                }
                self.handle_input(at, Input::StateFound([&[], &table]));
            }
        }
    }

    /// Passes one of the inputs that are too rare for an opcode of their own.
    fn rare_event(&mut self, at: usize, program: &mut Program<'_>) {
        match program.byte() % 8 {
            0 => self.handle_input(at, Input::PowerButton),
            1 => self.handle_input(at, Input::HelperLost("svc")),
            2 => {
                self.handle_input(
                    at,
                    Input::Note(&LogClass::WARN, "a driver had something to say"),
                );
            }
            3 => self.handle_input(
                at,
                Input::Probed(Token(program.byte().into()), Err(ProbeError::Timeout)),
            ),
            4 => {
                let granted = Duration::from_millis(u64::from(program.byte()) * 100);
                self.handle_input(at, Input::Watchdog { granted, name: "softdog", is_armed: true });
            }
            _ => {
                // A machine outside the cluster, or the other node's hardware, claims the VIP.
                let mac = kodo_netstack::Mac([0x52, 0x54, 0, 0, program.byte() % 4, 1]);
                let vip = core::net::Ipv4Addr::new(192, 168, 0, 33);
                let claim = kodo_netstack::packet::announce_request(mac, vip);
                self.handle_input(at, Input::Packet(Port(0), &claim));
            }
        }
    }

    /// Passes a random command or query of an operator.
    fn operator_request(&mut self, at: usize, program: &mut Program<'_>) {
        let operator = heapless::String::try_from("fuzz").expect("short");
        let what = program.byte();
        let which = program.byte();
        let node = NodeId(which % 3);
        let group = GroupId(which / 3 % 2);
        let command = match what % 11 {
            0 => Command::Standby(node, which < 128),
            1 => Command::Move(group, node, which >= 128),
            2 => Command::TakeoverAnyway,
            3 => Command::Cleanup(group),
            4 => Command::Leave,
            9 => Command::Maintenance(which < 128),
            10 => Command::Manage(group, which < 128),
            5 => return self.handle_input(at, Input::Operator(Token(1), Request::Status)),
            6 => {
                let request = Request::Log { from: u64::from(which) * 1000 };
                return self.handle_input(at, Input::Operator(Token(2), request));
            }
            7 => {
                let request = Request::Halt { halt: HaltAction::Reboot, operator };
                return self.handle_input(at, Input::Operator(Token(3), request));
            }
            _ => {
                let request = Request::Drill { drill: Drill::ServiceKill, operator };
                return self.handle_input(at, Input::Operator(Token(4), request));
            }
        };
        self.handle_input(at, Input::Operator(Token(5), Request::Command { command, operator }));
    }

    /// A machine restarts with a new incarnation.
    fn restart(&mut self, at: usize) {
        if at == 1 {
            let boot = u64::try_from(self.now.as_micros()).expect("less than an age");
            self.nodes[1] = FuzzedNode::new("node2", boot, self.now);
            for port in 0..2 {
                self.handle_input(1, Input::PortReady(Port(port), [0x52, 0x54, 0, 0, 2, port + 1]));
                self.handle_input(1, Input::Carrier(Port(port), true));
            }
        }
    }

    /// Advances the clock, and runs timers when they are due.
    fn advance(&mut self, time: Duration) {
        let until = self.now + time;
        loop {
            let due = |fuzzed: &FuzzedNode| (!fuzzed.is_down).then(|| fuzzed.node.poll_deadline());
            let Some(next) = self.nodes.iter().filter_map(due).min().filter(|due| *due <= until)
            else {
                break;
            };
            self.now = next.max(self.now);
            for at in 0..2 {
                if self.nodes[at].node.poll_deadline() <= self.now {
                    self.handle_input(at, Input::Timer);
                    let fuzzed = &self.nodes[at];
                    assert!(
                        fuzzed.is_down || fuzzed.node.poll_deadline() > self.now,
                        "a timer stays due"
                    );
                }
            }
        }
        self.now = until;
    }

    fn deliver(&mut self, to: usize, message: &Message) {
        match message {
            Message::Packet(port, frame) => self.handle_input(to, Input::Packet(*port, frame)),
            Message::Serial(line, bytes) => self.handle_input(to, Input::Serial(*line, bytes)),
        }
    }

    /// Reports the result of an action, or of a probe if `action` is `None`.
    fn complete_request(
        &mut self,
        at: usize,
        token: Token,
        action: Option<&Action>,
        succeeds: bool,
    ) {
        match action {
            Some(action) => {
                // The helper reports the exit before it confirms the kill.
                if succeeds && matches!(action, Action::Terminate(_) | Action::Kill(_)) {
                    self.handle_input(at, Input::Exited(ServiceId(0), Exit::Code(0)));
                }
                let result = if succeeds { Ok(()) } else { Err(ActError::Errno(5)) };
                self.handle_input(at, Input::Done(token, result));
            }
            None => {
                let result = if succeeds { Ok(7) } else { Err(ProbeError::Refused) };
                self.handle_input(at, Input::Probed(token, result));
            }
        }
    }

    /// Passes one input to one node, and handles all its outputs.
    fn handle_input(&mut self, at: usize, input: Input<'_>) {
        if self.nodes[at].is_down {
            return;
        }
        self.nodes[at].node.handle(self.now, input);
        let mut outputs = 0;
        while let Some(output) = self.nodes[at].node.poll() {
            outputs += 1;
            assert!(outputs < MAX_OUTPUTS, "output without end");
            self.handle_output(at, output);
        }
    }

    /// Checks an output of a node, and queues it for its peer or its helpers.
    fn handle_output(&mut self, at: usize, output: Output) {
        let message = match output {
            Output::Packet(port, frame) => {
                assert!(port.0 < 2 && frame.len() >= ethernet::SHORTEST);
                if at == 0 && port.0 == 1 {
                    self.sent_heartbeats.push(frame.to_vec());
                }
                Message::Packet(port, frame.to_vec())
            }
            Output::Serial(line, bytes) => Message::Serial(line, bytes.to_vec()),
            Output::Act(token, action) => {
                if matches!(action, Action::Spawn(..)) {
                    self.count_start(at);
                }
                return self.nodes[at].pending.push_back((token, Some(action)));
            }
            Output::Probe(token, _) => return self.nodes[at].pending.push_back((token, None)),
            Output::Reset(_) | Output::Halt(_) => {
                self.nodes[at].is_down = true;
                return;
            }
            Output::Reply(token, answer) => {
                let reply = self.nodes[at].node.reply(answer);
                return assert_fits_datagram(&FromNode::Reply { token, reply: Box::new(reply) });
            }
            Output::Log(line) => {
                assert!(!line.text.is_empty() && !line.text.contains('\n'));
                return;
            }
            Output::Persist(serial, table) => {
                self.nodes[at].table = (serial, table.to_vec());
                return;
            }
            Output::Gate(..)
            | Output::Staged(..)
            | Output::Adopted(_)
            | Output::FeedWatchdog
            | Output::Examine(..)
            | Output::Routes
            | Output::PassPeerings(_)
            | Output::Disconnect(_)
            | Output::Reload(_)
            | Output::Trial(_)
            | Output::Defer
            | Output::Drill(_)
            | Output::GoAlone(_)
            | Output::QueryPower(_)
            | Output::CountFrames(_)
            | Output::Fence(_) => return,
        };
        let to = &mut self.nodes[1 - at].arriving;
        if to.len() < MAX_IN_FLIGHT {
            to.push_back(message);
        }
    }

    /// Checks that a service that fails at once is not restarted at once for ever.
    fn count_start(&mut self, at: usize) {
        let (last, times) = &mut self.nodes[at].spawned;
        if *last != self.now {
            *last = self.now;
            *times = 0;
        }
        *times += 1;
        assert!(*times <= MAX_STARTS, "a service is started over and over, without any pause");
    }

    fn check_status(&self) {
        let status = self.nodes[0].node.status();
        let _ = kodo_api::Status::from(&status);
        assert_fits_datagram(&FromNode::Reply {
            token: Token(1),
            reply: Box::new(Reply::Status(status)),
        });
    }
}

fn assert_fits_datagram(message: &FromNode) {
    let mut buffer = vec![0; kodo_processes::channel::DATAGRAM];
    assert!(
        kodo_processes::channel::encode(message, &mut buffer).is_ok(),
        "an answer that does not fit"
    );
}

/// Changes one byte of a heartbeat's body, and signs the heartbeat again.
fn damage_and_sign(
    frame: &mut Vec<u8>,
    config: &kodo_engine::Config,
    place: usize,
    flipped_bits: u8,
) {
    let Ok(received) = kodo_netstack::packet::parse(frame) else {
        return;
    };
    let kodo_netstack::packet::Packet::Heartbeat(payload) = received.packet else {
        return;
    };
    let mut body = payload[..payload.len().saturating_sub(kodo_engine::codec::MAC)].to_vec();
    if let Some(byte) = body.get_mut(place) {
        *byte ^= flipped_bits;
    }
    let payload = super::engine::sign_frame(config, &body);
    if let Some(again) = ethernet::heartbeat(received.source, &payload) {
        *frame = again.to_vec();
    }
}

/// A boot, a takeover, a move and a few faults, as a base for mutations.
fn programs() -> Vec<Vec<u8>> {
    // Steps of 250 ms: the clock advances, all messages arrive, helpers do their work.
    let live = |times: usize| [0, 250, 2, 0, 3, 0].repeat(times);
    let boot = live(60);
    let moved = [&live(60)[..], &[10, 0, 1, 1], &live(10)].concat();
    let silent = [live(60), [0, 250, 5, 128, 3, 0].repeat(16), live(8)].concat();
    let restarted = [&live(60)[..], &[16, 128], &live(20)].concat();
    let broken = [&live(8)[..], &[3, 0x40], &[0, 250, 2, 0, 3, 0x40].repeat(40)].concat();
    let mishaps = [
        &live(60)[..],
        &[14, 0, 3, 0, 17, 0, 5, 3, 11, 0, 1, 0, 200, 8, 0, 20, 1, 8, 0, 40, 2, 7, 0, 30, 1],
        &live(6),
    ]
    .concat();
    vec![boot, moved, silent, restarted, broken, mishaps]
}

/// The first node's heartbeats on the crossover during these programs.
pub(crate) fn heartbeats() -> Vec<Vec<u8>> {
    let mut world = Harness::new();
    for program in programs() {
        let mut program = Program(&program);
        while !program.0.is_empty() && !world.nodes[0].is_down {
            world.step(&mut program);
        }
    }
    let payload =
        |frame: &Vec<u8>| match kodo_netstack::packet::parse(frame).map(|parsed| parsed.packet) {
            Ok(kodo_netstack::packet::Packet::Heartbeat(payload)) => Some(payload.to_vec()),
            _ => None,
        };
    world.sent_heartbeats.iter().filter_map(payload).collect()
}

/// The status of a node that has a peer and runs its group.
pub(crate) fn status() -> Status {
    let mut world = Harness::new();
    let program = &programs()[0];
    let mut program = Program(program);
    while !program.0.is_empty() {
        world.step(&mut program);
    }
    world.nodes[0].node.status()
}
