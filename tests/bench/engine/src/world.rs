//! A healthy cluster in simulated time: engines, a network without losses, and services that start
//! at once.
//!
//! Owns the engines' clock, and a stopwatch for each kind of call. Uses only the engines' public
//! interface, and creates their configuration with the shipped parser. Simulates no faults.

use core::fmt::Write as _;
use core::time::Duration;
use std::collections::VecDeque;
use std::time::Instant;

use kodo_config::Cluster;
use kodo_engine::surface::{Effect, Frame, MemberState, RejectReason, ResourceReport};
use kodo_engine::{BootId, Engine, GroupId, NodeId, PathId, ResourceId};
use kodo_sys::counting::CountingAllocator;

use crate::figures::BAUD;

/// The index of the serial path between the first two nodes, after the Ethernet paths.
pub(crate) const SERIAL: usize = 2;

/// Delay of each path. The first is a little faster than the second, so its copy has the new
/// information.
const DELAYS: [Duration; 3] =
    [Duration::from_micros(100), Duration::from_micros(150), Duration::from_micros(200)];

/// Kinds of calls, each with a separate stopwatch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// The first copy of a heartbeat.
    News,
    /// A further copy of it, from another path.
    Copy,
    /// The timer, including the frames that it sends.
    Tick,
}

struct Node {
    engine: Engine,
    /// Whether the node is connected to each path.
    paths: Vec<bool>,
}

/// A payload that arrives at a node at a certain time.
struct Delivery {
    at: Duration,
    to: usize,
    payload: Payload,
}

enum Payload {
    Frame(PathId, Box<Frame>),
    Report(ResourceId, ResourceReport),
}

pub(crate) struct SimulatedCluster {
    now: Duration,
    nodes: Vec<Node>,
    /// By path, sorted by time of arrival. All frames on a path have the same delay.
    deliveries: Vec<VecDeque<Delivery>>,
    /// Duration of each call in nanoseconds, for all nodes, by kind of call.
    pub(crate) durations: [Vec<u32>; 3],
    /// Number of allocations in calls.
    pub(crate) allocated: u64,
    /// Sizes of the frames in bytes, by path.
    pub(crate) sizes: Vec<Vec<usize>>,
    /// Interval between two heartbeats, by path.
    pub(crate) intervals: Vec<Duration>,
    /// A frame that was delivered long ago, and its path.
    recorded: Option<(PathId, Frame)>,
}

impl SimulatedCluster {
    /// Starts all nodes at once.
    pub(crate) fn new(nodes: usize, keepalive: Duration) -> SimulatedCluster {
        let cluster = cluster(nodes, keepalive);
        let mut intervals = Vec::new();
        let nodes = (0..nodes).map(|n| {
            let config = cluster.node(&format!("node{}", n + 1)).expect("in the file");
            let me = NodeId::from_index(n);
            let paths = config.engine.paths.iter().map(|path| path.ends.contains(me));
            let paths: Vec<bool> = paths.collect();
            let keepalives = config.engine.paths.iter().map(|path| path.keepalive);
            intervals = keepalives.collect();
            let boot = BootId(n as u64 + 1);
            Node { paths, engine: Engine::new(config.engine, boot, boot.0, Duration::ZERO) }
        });
        let nodes: Vec<Node> = nodes.collect();
        let mut world = SimulatedCluster {
            now: Duration::ZERO,
            deliveries: DELAYS.iter().map(|_| VecDeque::new()).collect(),
            durations: [const { Vec::new() }; 3],
            allocated: 0,
            sizes: vec![Vec::new(); intervals.len()],
            intervals,
            recorded: None,
            nodes,
        };
        for n in 0..world.nodes.len() {
            for path in 0..world.nodes[n].paths.len() {
                if world.nodes[n].paths[path] {
                    let path = PathId::from_index(path);
                    world.call_engine(n, None, |engine, now| {
                        engine.handle_carrier(now, path, true);
                    });
                }
            }
            world.call_engine(n, None, |engine, now| {
                engine.handle_watchdog(now, Duration::from_secs(2));
            });
        }
        world
    }

    /// Runs until all nodes are members and one holds the group.
    pub(crate) fn settle(&mut self) {
        let limit = self.now + Duration::from_secs(60);
        while !self.is_settled() {
            assert!(self.now < limit, "a healthy cluster forms a view");
            self.run(Duration::from_millis(100));
        }
        self.run(Duration::from_secs(5));
        self.durations = [const { Vec::new() }; 3];
        self.sizes.iter_mut().for_each(Vec::clear);
    }

    fn is_settled(&self) -> bool {
        let all = |node: &Node| {
            let view = node.engine.view();
            node.engine.role() == MemberState::Member
                && view.is_some_and(|view| view.members.len() == self.nodes.len())
        };
        let holds = |node: &Node| node.engine.claim(GroupId(0)).may_act();
        self.nodes.iter().all(all) && self.nodes.iter().any(holds)
    }

    /// Runs for this long.
    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let timers = self.nodes.iter().map(|node| node.engine.poll_deadline());
            let deliveries = self.deliveries.iter().filter_map(|queue| queue.front());
            let next = timers.chain(deliveries.map(|delivery| delivery.at)).min();
            let next = next.unwrap_or(end).max(self.now);
            if next > end {
                self.now = end;
                return;
            }
            self.now = next;
            self.deliver_due();
            for n in 0..self.nodes.len() {
                if self.nodes[n].engine.poll_deadline() <= self.now {
                    self.call_engine(n, Some(CallKind::Tick), Engine::handle_timer);
                }
            }
        }
    }

    /// Delivers all payloads whose time has come.
    fn deliver_due(&mut self) {
        for queue in 0..self.deliveries.len() {
            while self.deliveries[queue].front().is_some_and(|delivery| delivery.at <= self.now) {
                let Some(Delivery { to, payload, .. }) = self.deliveries[queue].pop_front() else {
                    break;
                };
                match payload {
                    Payload::Frame(path, frame) => {
                        let call = if path.0 == 0 { CallKind::News } else { CallKind::Copy };
                        self.call_engine(to, Some(call), |engine, now| {
                            engine.handle_frame(now, path, &frame).map(drop)
                        });
                        self.recorded.get_or_insert((path, *frame));
                    }
                    Payload::Report(resource, report) => {
                        self.call_engine(to, None, |engine, now| {
                            engine.handle_report(now, resource, report);
                        });
                    }
                }
            }
        }
    }

    /// Makes one call, collects its effects, and measures both.
    fn call_engine<T>(
        &mut self,
        n: usize,
        call: Option<CallKind>,
        make_call: impl FnOnce(&mut Engine, Duration) -> T,
    ) {
        let before = CountingAllocator::allocations();
        let start = Instant::now();
        make_call(&mut self.nodes[n].engine, self.now);
        let mut spent = start.elapsed();
        self.allocated += CountingAllocator::allocations() - before;
        loop {
            let before = CountingAllocator::allocations();
            let start = Instant::now();
            let effect = self.nodes[n].engine.poll_effect();
            spent += start.elapsed();
            self.allocated += CountingAllocator::allocations() - before;
            let Some(effect) = effect else { break };
            self.perform(n, effect);
        }
        if let Some(call) = call {
            self.durations[call as usize].push(u32::try_from(spent.as_nanos()).unwrap_or(u32::MAX));
        }
    }

    /// Carries out an effect of node `n`.
    fn perform(&mut self, n: usize, effect: Effect) {
        match effect {
            Effect::Send(path, frame) => {
                self.sizes[path.index()].push(frame.len());
                for to in (0..self.nodes.len()).filter(|to| *to != n) {
                    if self.nodes[to].paths[path.index()] {
                        self.deliver_later(
                            path.index(),
                            to,
                            Payload::Frame(path, Box::new(frame.clone())),
                        );
                    }
                }
            }
            Effect::Start(resource, _) => {
                self.deliver_later(0, n, Payload::Report(resource, ResourceReport::Started));
            }
            Effect::Stop(resource, _) => {
                self.deliver_later(0, n, Payload::Report(resource, ResourceReport::Stopped));
            }
            Effect::ResetSelf(fatal) => panic!("a healthy node resets itself: {fatal:?}"),
            _ => {}
        }
    }

    /// Queues a payload for a node, with the delay of the path.
    fn deliver_later(&mut self, path: usize, to: usize, payload: Payload) {
        let queue = path.min(DELAYS.len() - 1);
        let at = self.now + DELAYS[queue];
        self.deliveries[queue].push_back(Delivery { at, to, payload });
    }

    /// The times that the last node needs to reject so many frames, in nanoseconds.
    pub(crate) fn time_rejections(&mut self, wanted: RejectReason, count: usize) -> Vec<u32> {
        let (path, mut frame) = self.recorded.clone().expect("frames were delivered");
        let last = frame.len() - 1;
        if wanted == RejectReason::Forged {
            frame[last] ^= 1;
        }
        let to = self.nodes.len() - 1;
        let mut durations = Vec::with_capacity(count);
        for _ in 0..count {
            let engine = &mut self.nodes[to].engine;
            let before = CountingAllocator::allocations();
            let start = Instant::now();
            let result = engine.handle_frame(self.now, path, &frame);
            while engine.poll_effect().is_some() {}
            let spent = start.elapsed();
            self.allocated += CountingAllocator::allocations() - before;
            assert_eq!(result, Err(wanted), "the frame is rejected for another reason");
            durations.push(u32::try_from(spent.as_nanos()).unwrap_or(u32::MAX));
        }
        durations
    }
}

/// A cluster with so many nodes, two Ethernet paths, and a serial line between the first two
/// nodes.
pub(crate) fn cluster(nodes: usize, keepalive: Duration) -> Cluster {
    let mut text = String::new();
    let ms = keepalive.as_millis();
    let policy = if nodes > 2 { "quorum" } else { "accept" };
    let _ = writeln!(
        text,
        "schema = 1\n[cluster]\nname = \"bench\"\n\
         key = \"73696d756c6174656420636c757374657273206e656564206e6f207365637265\"\n\
         split_brain = \"{policy}\"\n[timing]\nkeepalive = \"{ms}ms\"\ndeadtime = \"{}ms\"",
        (ms * 8).max(200)
    );
    for n in 0..nodes {
        let _ = writeln!(
            text,
            "[[node]]\nname = \"node{}\"\n\
             [[node.nic]]\nrole = \"lan\"\nmac = \"52:54:00:00:{n:02x}:01\"\naddress = [\"192.168.0.{}/24\"]\n\
             [[node.nic]]\nrole = \"crossover\"\nmac = \"52:54:00:00:{n:02x}:02\"",
            n + 1,
            64 + n
        );
        if n < 2 {
            let _ = writeln!(
                text,
                "[[node.serial]]\ndevice = \"ttyS1\"\nbaud = {BAUD}\npeer = \"node{}\"",
                2 - n
            );
        }
    }
    let prefer: Vec<String> = (1..=nodes).map(|n| format!("\"node{n}\"")).collect();
    let _ = writeln!(
        text,
        "[[service]]\nname = \"web\"\nkind = \"builtin\"\nport = 80\n\
         [[vip]]\nname = \"vip\"\naddress = \"192.168.0.33/24\"\n\
         [[group]]\nname = \"www\"\nmembers = [\"web\", \"vip\"]\nprefer = [{}]",
        prefer.join(", ")
    );
    Cluster::parse("bench.toml", &text, &kodo_config::no_files)
        .unwrap_or_else(|errors| panic!("{errors:#?}\n{text}"))
}
