//! Two nodes and what lies between them: every wire, helper and service answers a millisecond
//! later. No call of a node may ask for memory.

use std::collections::VecDeque;
use std::time::Duration;

use kodo_config::Cluster;
use kodo_engine::surface::Command;
use kodo_node::Node;
use kodo_node::fact::LogClass;
use kodo_node::io::{
    Action, Exit, GateSetting, Input, Line, LogLine, Output, Port, Request, ServiceId, Token,
};
use kodo_node::status::NodeRole;
use kodo_sys::counting::CountingAllocator;

pub(crate) const CLUSTER: &str = r#"
schema = 1
[cluster]
name = "web"
key = "6578616d706c6521206e6576657220757365206f7574736964652061206c6162"
profile = "lab"
split_brain = "accept"
[[node]]
name = "node1"
state_partition = "kodo-state"
[[node.nic]]
role = "lan"
mac = "52:54:00:00:01:01"
address = ["192.168.0.18/24", "fd00::18/64"]
[[node.nic]]
role = "crossover"
mac = "52:54:00:00:01:02"
[[node.serial]]
device = "ttyS1"
baud = 115200
[[node]]
name = "node2"
[[node.nic]]
role = "lan"
mac = "52:54:00:00:02:01"
address = ["192.168.0.19/24", "fd00::19/64"]
[[node.nic]]
role = "crossover"
mac = "52:54:00:00:02:02"
[[node.serial]]
device = "ttyS1"
baud = 115200
[[service]]
name = "web"
kind = "builtin"
port = 80
[[vip]]
name = "vip"
address = "192.168.0.33/24"
[[group]]
name = "www"
members = ["web", "vip"]
prefer = ["node1", "node2"]
failback = "auto"
"#;

/// Something on its way to a node.
enum Message {
    Packet(Port, Vec<u8>),
    Serial(Vec<u8>),
    Done(Token),
    Probed(Token),
    Exited(ServiceId),
    Written(u64),
}

/// Two nodes and what lies between them.
pub(crate) struct World {
    /// The cluster file that nodes boot with.
    pub(crate) file: String,
    pub(crate) nodes: [Option<Box<Node>>; 2],
    boots: u64,
    pub(crate) now: Duration,
    in_flight: VecDeque<(Duration, usize, Message)>,
    pub(crate) calls: u64,
    pub(crate) lines: u64,
    operator: u32,
    /// What the first node's disk holds, and how often it was written.
    disk: Vec<u8>,
    pub(crate) writes: u32,
    /// What each node's gate was told, and when each node's service was asked to end.
    pub(crate) gates: Vec<(Duration, usize, GateSetting)>,
    pub(crate) service_stops: Vec<(Duration, usize)>,
    /// When a machine was last told to halt.
    pub(crate) halted_at: Option<Duration>,
    /// When each node last fed its watchdog.
    pub(crate) fed_at: [Duration; 2],
    /// When a node last sent an ARP probe for the VIP.
    pub(crate) probed_at: Duration,
    /// For each ARP frame in the name of the VIP: its node, and whether that node's gate was open.
    pub(crate) claims: Vec<(usize, bool)>,
    /// The nodes whose service was sent its reload signal.
    pub(crate) reloads: Vec<usize>,
    pub(crate) tasks: Vec<kodo_node::trial::TrialTask>,
    /// The requests of each node to its helpers.
    pub(crate) actions: Vec<(usize, Action)>,
    /// Until then, the first node is cut off and removes no VIP, as while a driver resets its NIC.
    pub(crate) resetting_until: Duration,
    /// Whether a host outside the cluster answers probes for the VIP.
    pub(crate) has_foreign_host: bool,
}

/// The ARP reply of a host outside the cluster that has the address with this last byte.
pub(crate) fn foreign_arp_reply(last: u8) -> Vec<u8> {
    let mac = [2, 0, 0, 0, 0, 9];
    let address = [192, 168, 0, last];
    [&[0xff; 6][..], &mac, &[8, 6, 0, 1, 8, 0, 6, 4, 0, 2], &mac, &address, &mac, &address].concat()
}

/// Runs `f`, which must not allocate.
fn without_allocation<T>(what: &str, f: impl FnOnce() -> T) -> T {
    let before = CountingAllocator::allocations();
    let result = f();
    assert_eq!(CountingAllocator::allocations(), before, "{what} allocated");
    result
}

/// The name of an input, which must not itself be formatted while memory is counted.
fn name(input: &Input<'_>) -> &'static str {
    match input {
        Input::Packet(..) => "a packet",
        Input::Serial(..) => "serial bytes",
        Input::Operator(..) => "an operator's order",
        Input::Timer => "a timer",
        _ => "another input",
    }
}

impl World {
    pub(crate) fn new() -> World {
        World {
            file: CLUSTER.to_owned(),
            nodes: [None, None],
            boots: 0,
            now: Duration::from_secs(3),
            in_flight: VecDeque::new(),
            calls: 0,
            lines: 0,
            operator: 0,
            disk: Vec::new(),
            writes: 0,
            gates: Vec::new(),
            service_stops: Vec::new(),
            halted_at: None,
            fed_at: [Duration::ZERO; 2],
            probed_at: Duration::ZERO,
            claims: Vec::new(),
            reloads: Vec::new(),
            tasks: Vec::with_capacity(16),
            actions: Vec::new(),
            resetting_until: Duration::ZERO,
            has_foreign_host: false,
        }
    }

    pub(crate) fn boot(&mut self, n: usize) {
        let load = kodo_config::no_files;
        let cluster = Cluster::parse("test", &self.file, &load).expect("a good file");
        let config = cluster.node(["node1", "node2"][n]).expect("one of its nodes");
        self.boots += 1;
        self.nodes[n] = Some(Box::new(Node::new(config, self.boots, self.boots, self.now)));
        for port in 0..2u8 {
            let mac = [0x52, 0x54, 0, 0, u8::try_from(n).expect("small") + 1, port + 1];
            self.handle_input(n, Input::PortReady(Port(port), mac));
            self.handle_input(n, Input::Carrier(Port(port), true));
        }
        self.handle_input(n, Input::LineReady(Line(0), true));
        self.handle_input(n, Input::Gate(true));
        let granted = Duration::from_secs(5);
        self.handle_input(n, Input::Watchdog { granted, name: "made-up timer", is_armed: true });
        self.handle_input(n, Input::Note(&LogClass::INFO, "boot: a note of PID 1"));
        let disk = self.disk.clone();
        self.handle_input(n, Input::StateFound([&disk, &[]]));
    }

    /// Gives node `n` one input, performs its outputs, and asserts that the node allocates nothing.
    pub(crate) fn handle_input(&mut self, n: usize, input: Input<'_>) {
        let Some(mut node) = self.nodes[n].take() else {
            return;
        };
        let now = self.now;
        let what = name(&input);
        without_allocation(what, || node.handle(now, input));
        while let Some(output) = without_allocation("poll", || node.poll()) {
            self.perform(n, output);
        }
        without_allocation("poll_deadline", || node.poll_deadline());
        self.nodes[n] = Some(node);
        self.calls += 1;
    }

    /// Carries out an output of node `n`: records it, and queues the frame or answer that follows.
    fn perform(&mut self, n: usize, output: Output) {
        let soon = match output {
            Output::Packet(..) | Output::Serial(..) if self.now < self.resetting_until => return,
            Output::Act(_, Action::Unbind(_)) if n == 0 => self.now.max(self.resetting_until),
            _ => self.now,
        } + Duration::from_millis(1);
        let mut send = |to, message| {
            let place = self.in_flight.partition_point(|(at, ..)| *at <= soon);
            self.in_flight.insert(place, (soon, to, message));
        };
        match output {
            Output::Packet(port, frame) => {
                send(1 - n, Message::Packet(port, frame.to_vec()));
                // The EtherType is at offset 12, ARP's sender address at 28, and its target at 38.
                let is_arp = frame[12..14] == [0x08, 0x06];
                if is_arp && frame[28..32] == [0; 4] && frame[38..42] == [192, 168, 0, 33] {
                    self.probed_at = self.now;
                    if self.has_foreign_host {
                        send(n, Message::Packet(port, foreign_arp_reply(33)));
                    }
                }
                if is_arp && frame[28..32] == [192, 168, 0, 33] {
                    let gate = self.gates.iter().rfind(|(_, node, _)| *node == n);
                    self.claims.push((n, gate.is_some_and(|(.., gate)| gate.until > self.now)));
                }
            }
            Output::Serial(_, bytes) => send(1 - n, Message::Serial(bytes.to_vec())),
            Output::Act(token, action) => {
                self.actions.push((n, action.clone()));
                if let Action::Terminate(service) | Action::Kill(service) = action {
                    send(n, Message::Exited(service));
                    self.service_stops.push((self.now, n));
                }
                // As in the svc helper, a kill is answered after the exit.
                send(n, Message::Done(token));
            }
            Output::Probe(token, _) => send(n, Message::Probed(token)),
            Output::Persist(serial, table) => {
                send(n, Message::Written(serial));
                self.disk = table.to_vec();
                self.writes += 1;
            }
            Output::Gate(_, passage) => self.gates.push((self.now, n, passage)),
            Output::Log(LogLine { .. }) => self.lines += 1,
            Output::Trial(task) => self.tasks.push(task),
            Output::Reload(_) => self.reloads.push(n),
            Output::Halt(_) => self.halted_at = Some(self.now),
            Output::FeedWatchdog if self.halted_at.is_none() => self.fed_at[n] = self.now,
            Output::Reset(fatal) => panic!("node {n} resets itself: {fatal:?}"),
            _ => {}
        }
    }

    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            while self.in_flight.front().is_some_and(|(at, ..)| *at <= self.now) {
                let (_, to, message) = self.in_flight.pop_front().expect("just seen");
                match message {
                    Message::Packet(port, frame) => {
                        self.handle_input(to, Input::Packet(port, &frame));
                    }
                    Message::Serial(bytes) => self.handle_input(to, Input::Serial(Line(0), &bytes)),
                    Message::Done(token) => self.handle_input(to, Input::Done(token, Ok(()))),
                    Message::Written(serial) => {
                        self.handle_input(to, Input::StateWritten(serial, Ok(())));
                    }
                    Message::Probed(token) => self.handle_input(to, Input::Probed(token, Ok(0))),
                    Message::Exited(service) => {
                        self.handle_input(to, Input::Exited(service, Exit::Signal(15)));
                    }
                }
            }
            for n in 0..2 {
                if self.nodes[n].as_ref().is_some_and(|node| node.poll_deadline() <= self.now) {
                    self.handle_input(n, Input::Timer);
                }
            }
            self.now += Duration::from_millis(1);
        }
    }

    pub(crate) fn request(&mut self, n: usize, request: Request) {
        self.operator += 1;
        self.handle_input(n, Input::Operator(Token(self.operator), request));
    }

    pub(crate) fn command(&mut self, n: usize, command: Command) {
        let operator = heapless::String::try_from("ada").expect("short");
        self.request(n, Request::Command { command, operator });
    }

    pub(crate) fn role(&self, n: usize) -> NodeRole {
        self.nodes[n].as_ref().map_or(NodeRole::Dead, |node| node.status().role)
    }
}
