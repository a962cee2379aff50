//! Whole nodes in real time: the processor time that one needs, the kernel's part included.
//!
//! Each node is a thread with PID 1's parts: `Node`, a packet socket, epoll and a timer. The LAN is
//! the loopback device of a new network namespace; other paths have no carrier. Helpers and probes
//! succeed at once. PID 1 itself cannot run here, since it takes over the host's kernel.

use std::time::Duration;

use kodo_node::io::{Input, Output, Port};
use kodo_node::{ETHERTYPE, GROUP_MAC, Node, limits};
use kodo_sys::clock::{Timer, boottime};
use kodo_sys::filter::FrameClass;
use kodo_sys::packet::PacketSocket;
use kodo_sys::poll::{EventBuffer, Interest, Poller};
use kodo_sys::{Result, link, netlink, process};
use serde::Serialize;

const LOOPBACK: u32 = 1;
const LAN: Port = Port(0);
const FRAME_KEY: u64 = 0;
const TIMER_KEY: u64 = 1;
/// The time for the nodes to find each other, and the time that is measured after it.
const SETTLE: Duration = Duration::from_secs(3);
const MEASURED_TIME: Duration = Duration::from_secs(5);
/// A node is built on the stack.
const STACK_SIZE: usize = 16 << 20;

/// The figures of one cluster.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct LiveFigures {
    pub(crate) nodes: usize,
    pub(crate) keepalive: Duration,
    /// The busiest node's share of a processor, in percent. `None` if the nodes did not stay in one
    /// view: the host is too small for so many.
    pub(crate) share: Option<f64>,
}

/// Runs a cluster. Moves this thread to a new network namespace, which needs root.
pub(crate) fn measure(nodes: usize, keepalive: Duration) -> Result<LiveFigures> {
    process::unshare_network()?;
    netlink::RouteSocket::open(SETTLE)?.request(link::SET, 0, &link::up(LOOPBACK))?;
    let cluster = &crate::world::cluster(nodes, keepalive);
    let boot = boottime();
    let shares = std::thread::scope(|scope| {
        let spawn = |n: u8| {
            std::thread::Builder::new().stack_size(STACK_SIZE).spawn_scoped(scope, move || {
                let config = cluster.node(&format!("node{}", n + 1)).expect("in the file");
                let id = u64::from(n) + 1;
                LiveNode::new(Node::new(config, id, id, Duration::ZERO), boot)?
                    .measure_share(n, nodes)
            })
        };
        let threads: Vec<_> = (0..).take(nodes).map(spawn).collect();
        let shares = threads.into_iter().map(|thread| thread?.join().expect("a node panicked"));
        shares.collect::<Result<Option<Vec<f64>>>>()
    })?;
    Ok(LiveFigures {
        nodes,
        keepalive,
        share: shares.and_then(|all| all.into_iter().reduce(f64::max)),
    })
}

/// A node with its socket, timer and event loop.
struct LiveNode {
    node: Node,
    boot: Duration,
    socket: PacketSocket,
    poller: Poller,
    timer: Timer,
}

impl LiveNode {
    fn new(node: Node, boot: Duration) -> Result<LiveNode> {
        let socket = PacketSocket::open(
            LOOPBACK,
            FrameClass::Heartbeats { ethertype: ETHERTYPE, group: GROUP_MAC.0, udp: None },
        )?;
        let poller = Poller::new()?;
        let timer = Timer::new()?;
        poller.add(&socket, FRAME_KEY, Interest::Read)?;
        poller.add(&timer, TIMER_KEY, Interest::Read)?;
        Ok(LiveNode { node, boot, socket, poller, timer })
    }

    /// Runs as node `n` of so many. Returns its share of a processor, if its view was whole.
    fn measure_share(&mut self, n: u8, nodes: usize) -> Result<Option<f64>> {
        self.handle_input(Input::PortReady(LAN, [0x52, 0x54, 0, 0, n, 1]))?;
        self.handle_input(Input::Carrier(LAN, true))?;
        let epoch = |node: &Node| {
            node.status().view.filter(|view| view.members.len() == nodes).map(|view| view.epoch)
        };
        self.run_until(SETTLE)?;
        let first = epoch(&self.node);
        let before = processor_time()?;
        self.run_until(SETTLE + MEASURED_TIME)?;
        let share = 100.0 * (processor_time()? - before).div_duration_f64(MEASURED_TIME);
        Ok((first.is_some() && first == epoch(&self.node)).then_some(share))
    }

    /// Runs the event loop until this time after the boot.
    fn run_until(&mut self, until: Duration) -> Result<()> {
        let mut ready = EventBuffer::new();
        let mut frame = [0; limits::PACKET];
        while self.now() < until {
            self.timer.arm(self.boot + self.node.poll_deadline())?;
            self.poller.wait(&mut ready, None)?;
            for wake in ready.iter() {
                if wake.key == TIMER_KEY {
                    self.timer.expired();
                } else if let Ok(len) = self.socket.receive(&mut frame) {
                    self.handle_input(Input::Packet(LAN, &frame[..len]))?;
                }
            }
            if self.now() >= self.node.poll_deadline() {
                self.handle_input(Input::Timer)?;
            }
        }
        Ok(())
    }

    /// Passes an input to the node, and carries out its outputs.
    fn handle_input(&mut self, input: Input<'_>) -> Result<()> {
        let now = self.now();
        self.node.handle(now, input);
        while let Some(output) = self.node.poll() {
            match output {
                Output::Packet(_, frame) => self.socket.send(&frame)?,
                Output::Act(token, _) => self.node.handle(now, Input::Done(token, Ok(()))),
                Output::Probe(token, _) => self.node.handle(now, Input::Probed(token, Ok(0))),
                _ => {}
            }
        }
        Ok(())
    }

    fn now(&self) -> Duration {
        boottime() - self.boot
    }
}

/// The time for which this thread has run.
fn processor_time() -> Result<Duration> {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat")?;
    let nanos = text.split(' ').next().and_then(|word| word.parse().ok());
    nanos.map(Duration::from_nanos).ok_or_else(|| std::io::Error::other("schedstat has no number"))
}
