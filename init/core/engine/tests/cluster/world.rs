//! A small deterministic world for tests: machines with their own clocks, wires between them, a
//! gateway that answers pings, a witness behind it, services and VIPs that start and stop.
//!
//! Owns virtual time, and judges from outside which machine acts as the owner of the VIP. It uses
//! only the engine's public functions.
#![allow(dead_code, reason = "each test file uses a part of it")]

use std::collections::VecDeque;
use std::time::Duration;

use kodo_engine::config::{Config, Exclusivity, Group, Path, Resource, SplitBrain, ranked};
use kodo_engine::staging::StagingError;
use kodo_engine::surface::{
    Ack, ActionReason, Command, Effect, Event, Health, MemberState, Refusal, RejectReason,
    ResetReason, ResourceReport,
};
use kodo_engine::witness::{Codec, VoteGranter};
use kodo_engine::{BootId, Engine, GroupId, NodeId, NodeSet, PathId, ResourceId, timing};

pub(crate) use crate::pair::name;

pub(crate) const LAN: PathId = PathId(0);
pub(crate) const CROSSOVER: PathId = PathId(1);
pub(crate) const SERIAL: PathId = PathId(2);
pub(crate) const ALL: [PathId; 3] = [LAN, CROSSOVER, SERIAL];
pub(crate) const WWW: GroupId = GroupId(0);
pub(crate) const WEB: ResourceId = ResourceId(0);
pub(crate) const VIP: ResourceId = ResourceId(1);
/// A second group of one service, in clusters of three.
pub(crate) const DB: GroupId = GroupId(1);
pub(crate) const BASE: ResourceId = ResourceId(2);
/// The most resources in a file.
pub(crate) const RESOURCES: usize = 4;
/// The first two machines. Later ones are second machines with the same identity, or of other
/// clusters.
pub(crate) const A: usize = 0;
pub(crate) const B: usize = 1;
pub(crate) const C: usize = 2;
/// The last field of `Command::Move`: whether the node stays preferred after the move.
pub(crate) const LASTING: bool = false;
pub(crate) const ONCE: bool = true;

pub(crate) fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// The pair of most tests: `default` profile, lan + crossover + serial, group www of a service and
/// a VIP, node1 preferred, failback auto.
pub(crate) fn pair(me: u8) -> Config {
    let mut config = Config { cluster_id: 77, file_hash: 1, ..crate::pair::config(me) };
    let crossover = Path { name: name("crossover"), public: false, ..config.paths[0].clone() };
    config.paths.insert(1, crossover).expect("fits");
    config.resources[VIP.index()].name = name("vip");
    config.timing.lease = timing::largest_lease(ms(500), config.timing.release).expect("fits");
    config
}

/// How one resource behaves on one machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Behaviour {
    pub(crate) start: Duration,
    pub(crate) stop: Duration,
    /// The result of a start.
    pub(crate) outcome: ResourceReport,
    /// A stop never ends.
    pub(crate) stuck: bool,
}

/// A machine: a clock, an engine, resources.
pub(crate) struct Machine {
    pub(crate) config: Config,
    pub(crate) engine: Option<Box<Engine>>,
    /// World time of its last boot, its clock at that time, and the time in which it stalled
    /// since.
    booted: Duration,
    uptime: Duration,
    stopped: Duration,
    /// How fast its clock runs, in parts per thousand.
    pub(crate) drift: i64,
    /// Since when its clock has stopped (paused), or only its loop (stalled).
    paused: Option<Duration>,
    stalled: bool,
    inbox: VecDeque<(PathId, Vec<u8>)>,
    pub(crate) behaviour: [Behaviour; RESOURCES],
    /// It acts as the owner of this resource. A VIP is visible outside only while its gate is open.
    pub(crate) is_active: [bool; RESOURCES],
    /// Until when the VIP's gate is open, on its own clock. `None` before the first deadline.
    pub(crate) gate: Option<Duration>,
    pub(crate) starts: [Vec<ActionReason>; RESOURCES],
    pub(crate) stops: [Vec<ActionReason>; RESOURCES],
    pub(crate) announced: u32,
    pub(crate) prepared: u32,
    pub(crate) watchdog_feeds: u32,
    pub(crate) reset: Option<ResetReason>,
    /// It reaches the gateway, which answers its pings.
    pub(crate) gateway: bool,
    next_ping: Duration,
    pub(crate) disk: Disk,
}

/// A state partition; it outlives the machine's power.
#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) slots: [Vec<u8>; 2],
    /// How long after boot it is found and read.
    pub(crate) late: Duration,
    /// It answers nothing.
    pub(crate) hangs: bool,
    /// Requests that wait meanwhile.
    stuck: Vec<(u64, Vec<u8>)>,
    /// The kernel's error for writes, which are torn then.
    pub(crate) errno: Option<i32>,
    pub(crate) writes: u32,
}

/// A message on its way.
struct PendingDelivery {
    at: Duration,
    seq: u64,
    to: usize,
    what: Payload,
}

enum Payload {
    Frame(PathId, Vec<u8>),
    Report(ResourceId, ResourceReport, BootId),
    Ping(Duration, BootId),
    /// The disk was found, or has written a table.
    Found(BootId),
    Write(u64, Vec<u8>, BootId),
    /// A machine's question to the witness, and the answer.
    Question(Vec<u8>, BootId),
    Answer(Vec<u8>, BootId),
}

/// A frame as recorded on a wire.
#[derive(Clone)]
pub(crate) struct RecordedFrame {
    pub(crate) at: Duration,
    pub(crate) from: usize,
    pub(crate) path: PathId,
    pub(crate) bytes: Vec<u8>,
}

/// The treatment of one frame by a wire: the delay of each copy that arrives.
type Wire = Box<dyn FnMut(&FrameInTransit) -> Vec<Duration>>;

/// A frame that a wire is about to carry.
pub(crate) struct FrameInTransit {
    pub(crate) now: Duration,
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) path: PathId,
}

pub(crate) struct World {
    pub(crate) now: Duration,
    pub(crate) machines: Vec<Machine>,
    pending: Vec<PendingDelivery>,
    counter: u64,
    wire: Wire,
    /// Cut paths, which carry nothing. Carrier is reported separately.
    cut: [bool; 3],
    /// Beyond the gateway, on world time.
    pub(crate) witness: Option<VoteGranter>,
    pub(crate) recorded: Vec<RecordedFrame>,
    pub(crate) log: Vec<(Duration, usize, Event, String)>,
    /// Total time in which two machines acted as owner of the VIP.
    pub(crate) two_owners_time: Duration,
    pub(crate) owner_history: Vec<(Duration, Option<usize>)>,
    boots: u64,
    quiet: bool,
    /// Counts allocations of this thread. Engine calls must not change it.
    pub(crate) allocation_count: fn() -> u64,
}

impl World {
    /// Two machines, powered off, on perfect wires of 1 ms.
    pub(crate) fn new(edit: impl Fn(&mut Config)) -> World {
        let mut world = World {
            now: ms(1_000_000),
            machines: Vec::new(),
            pending: Vec::new(),
            counter: 0,
            wire: Box::new(|_| vec![ms(1)]),
            cut: [false; 3],
            witness: None,
            recorded: Vec::new(),
            log: Vec::new(),
            two_owners_time: Duration::ZERO,
            owner_history: Vec::new(),
            boots: 0,
            quiet: false,
            allocation_count: || 0,
        };
        for me in 0..2 {
            let mut config = pair(me);
            edit(&mut config);
            world.add(config);
        }
        world
    }

    /// Both machines powered on together and settled. The first one holds the group.
    pub(crate) fn running(edit: impl Fn(&mut Config)) -> World {
        let mut world = World::new(edit);
        world.power_on(A);
        world.power_on(B);
        world.run_until("node1 serves and both are members", ms(5000), |w| {
            w.serves(A) && w.in_common_view() == [true, true]
        });
        world.run(ms(1000));
        world
    }

    /// Adds a machine, powered off.
    pub(crate) fn add(&mut self, config: Config) -> usize {
        let behaviour = |start, stop| Behaviour {
            start: ms(start),
            stop: ms(stop),
            outcome: ResourceReport::Started,
            stuck: false,
        };
        self.machines.push(Machine {
            config,
            engine: None,
            booted: self.now,
            uptime: Duration::ZERO,
            stopped: Duration::ZERO,
            drift: 0,
            paused: None,
            stalled: false,
            inbox: VecDeque::new(),
            behaviour: [behaviour(40, 60), behaviour(15, 3), behaviour(70, 50), behaviour(30, 20)],
            is_active: [false; RESOURCES],
            gate: None,
            starts: Default::default(),
            stops: Default::default(),
            announced: 0,
            prepared: 0,
            watchdog_feeds: 0,
            reset: None,
            gateway: true,
            next_ping: Duration::ZERO,
            disk: Disk::default(),
        });
        self.machines.len() - 1
    }

    /// Replaces the treatment of frames on paths that are not cut.
    pub(crate) fn set_wire(
        &mut self,
        wire: impl FnMut(&FrameInTransit) -> Vec<Duration> + 'static,
    ) {
        self.wire = Box::new(wire);
    }

    /// Boots a machine: a new incarnation whose clock starts now.
    pub(crate) fn power_on(&mut self, n: usize) {
        self.power_on_up_since(n, Duration::ZERO);
    }

    /// Boots a machine whose clock already shows `uptime`, the time of firmware and kernel.
    pub(crate) fn power_on_up_since(&mut self, n: usize, uptime: Duration) {
        self.boots += 1;
        // Ids without order: neither the older nor the newer incarnation always has the larger one.
        let boot = BootId(self.boots.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let config = self.machines[n].config.clone();
        let machine = &mut self.machines[n];
        machine.booted = self.now;
        machine.uptime = uptime;
        machine.stopped = Duration::ZERO;
        machine.paused = None;
        machine.stalled = false;
        machine.reset = None;
        machine.inbox.clear();
        machine.is_active = [false; RESOURCES];
        machine.gate = None;
        machine.next_ping = self.now;
        let before = (self.allocation_count)();
        let engine = Engine::new(config, boot, self.boots, uptime);
        assert_eq!((self.allocation_count)(), before, "a boot allocated");
        machine.engine = Some(Box::new(engine));
        if machine.config.keeps_state && !machine.disk.hangs {
            let late = machine.disk.late;
            self.deliver_later(n, ms(20) + late, Payload::Found(boot));
        }
        self.update_carriers();
    }

    /// Cuts the power. The machine is gone at once, and so is the carrier of its crossover cable.
    pub(crate) fn power_off(&mut self, n: usize) {
        let machine = &mut self.machines[n];
        machine.engine = None;
        machine.is_active = [false; RESOURCES];
        machine.inbox.clear();
        machine.disk.stuck.clear();
        self.pending.retain(|delivery| delivery.to != n);
        self.record_owner();
        self.update_carriers();
    }

    /// Cuts a cable. Carrier drops at both ends (a serial line has none).
    pub(crate) fn cut(&mut self, path: PathId) {
        self.cut[path.index()] = true;
        self.update_carriers();
    }

    /// Stops all frames of a path, but its carrier stays.
    pub(crate) fn mute(&mut self, path: PathId) {
        self.cut[path.index()] = true;
    }

    pub(crate) fn reconnect(&mut self, path: PathId) {
        self.cut[path.index()] = false;
        self.update_carriers();
    }

    /// Reports a change of carrier to a machine, independent of cables.
    pub(crate) fn set_carrier(&mut self, n: usize, path: PathId, up: bool) {
        self.input(n, |engine, now| engine.handle_carrier(now, path, up));
    }

    fn update_carriers(&mut self) {
        let powered = |w: &World, n: usize| w.machines[n].engine.is_some();
        for n in 0..self.machines.len() {
            if !powered(self, n) {
                continue;
            }
            let other = (0..self.machines.len()).any(|m| m != n && powered(self, m));
            for path in ALL {
                let up = match path {
                    CROSSOVER => !self.cut[path.index()] && other,
                    SERIAL => true,
                    _ => !self.cut[path.index()],
                };
                self.set_carrier(n, path, up);
            }
        }
    }

    /// The hypervisor stops a guest: its clock stops too.
    pub(crate) fn pause(&mut self, n: usize) {
        self.machines[n].paused = Some(self.now);
    }

    pub(crate) fn resume(&mut self, n: usize) {
        if let Some(since) = self.machines[n].paused.take() {
            self.machines[n].stopped += self.now - since;
        }
        self.deliver_inbox(n);
    }

    /// Stops a machine's loop. Its clock runs on.
    pub(crate) fn stall(&mut self, n: usize) {
        self.machines[n].stalled = true;
    }

    /// Lets the loop run again. The timer comes first, then the frames that arrived: the worst
    /// order.
    pub(crate) fn unstall(&mut self, n: usize) {
        self.machines[n].stalled = false;
        self.input(n, Engine::handle_timer);
        self.deliver_inbox(n);
    }

    fn deliver_inbox(&mut self, n: usize) {
        while let Some((path, bytes)) = self.machines[n].inbox.pop_front() {
            let _ = self.deliver(n, path, &bytes);
        }
    }

    /// A machine's own time.
    pub(crate) fn local_time(&self, n: usize) -> Duration {
        let machine = &self.machines[n];
        let since = machine.paused.unwrap_or(self.now) - machine.booted - machine.stopped;
        let nanos = i128::try_from(since.as_nanos()).expect("short");
        let drifted = nanos + nanos * i128::from(machine.drift) / 1000;
        machine.uptime + Duration::from_nanos(u64::try_from(drifted).expect("positive"))
    }

    /// World time at which a machine's clock shows `local`, rounded up.
    fn world_time(&self, n: usize, local: Duration) -> Duration {
        let machine = &self.machines[n];
        let nanos = i128::try_from(local.saturating_sub(machine.uptime).as_nanos()).expect("short");
        let real = nanos * 1000 / (1000 + i128::from(machine.drift));
        machine.booted
            + machine.stopped
            + Duration::from_nanos(u64::try_from(real).expect("positive") + 2)
    }

    pub(crate) fn engine(&self, n: usize) -> &Engine {
        self.machines[n].engine.as_deref().expect("powered")
    }

    /// Gives a command to a machine. Returns the number of nodes that will receive it.
    pub(crate) fn command(&mut self, n: usize, command: Command) -> Result<u8, Refusal> {
        let mut result = Err(Refusal::NotNow);
        self.command_with_ack(n, command, |said| result = said.map(|ack| ack.nodes));
        result
    }

    /// Gives a command to a machine, and passes the complete answer to `take`.
    pub(crate) fn command_with_ack(
        &mut self,
        n: usize,
        command: Command,
        take: impl FnOnce(Result<Ack, Refusal>),
    ) {
        self.input(n, |engine, now| take(engine.handle_command(now, command)));
    }

    /// Stages a changed copy of a machine's file there.
    pub(crate) fn stage(
        &mut self,
        n: usize,
        edit: impl Fn(&mut Config),
    ) -> Result<(), StagingError> {
        let mut next = self.machines[n].config.clone();
        edit(&mut next);
        let mut result = Err(StagingError::Busy);
        self.input(n, |engine, now| result = engine.stage(now, &next));
        result
    }

    pub(crate) fn report(&mut self, n: usize, resource: ResourceId, report: ResourceReport) {
        self.input(n, |engine, now| engine.handle_report(now, resource, report));
    }

    pub(crate) fn report_new_files(&mut self, n: usize) {
        self.input(n, Engine::handle_new_files);
    }

    /// Reports to a machine that its watchdog is open.
    pub(crate) fn open_watchdog(&mut self, n: usize, granted: Duration) {
        self.input(n, |engine, now| engine.handle_watchdog(now, granted));
    }

    /// Reports to a machine whether its kernel has gates.
    pub(crate) fn report_gates(&mut self, n: usize, works: bool) {
        self.input(n, |engine, now| engine.handle_gate(now, works));
    }

    pub(crate) fn report_flood(&mut self, n: usize) {
        self.input(n, Engine::handle_flood);
    }

    pub(crate) fn report_health(&mut self, n: usize, health: Health) {
        self.input(n, |engine, now| engine.handle_health(now, health));
    }

    pub(crate) fn report_promotion_score(&mut self, n: usize, service: ResourceId, score: i16) {
        self.input(n, |engine, now| {
            engine.handle_promotion(now, service, score);
        });
    }

    /// Puts bytes on a machine's path, as any other machine on the wire could.
    pub(crate) fn inject(
        &mut self,
        n: usize,
        path: PathId,
        bytes: &[u8],
    ) -> Result<NodeId, RejectReason> {
        self.deliver(n, path, bytes)
    }

    fn deliver(&mut self, n: usize, path: PathId, bytes: &[u8]) -> Result<NodeId, RejectReason> {
        let mut result = Err(RejectReason::Malformed);
        self.input(n, |engine, now| {
            result = engine.handle_frame(now, path, bytes);
        });
        result
    }

    /// Gives one input to a machine's engine, performs its effects, and asserts that nothing
    /// allocates.
    fn input(&mut self, n: usize, give: impl FnOnce(&mut Engine, Duration)) {
        let local = self.local_time(n);
        let Some(mut engine) = self.machines[n].engine.take() else {
            return;
        };
        let allocation_count = self.allocation_count;
        let before = allocation_count();
        give(&mut engine, local);
        assert_eq!(allocation_count(), before, "an input allocated");
        assert!(engine.poll_deadline() >= local, "a deadline lies ahead");
        let boot = engine.boot();
        loop {
            let before = allocation_count();
            let effect = engine.poll_effect();
            assert_eq!(allocation_count(), before, "an effect allocated");
            let Some(effect) = effect else { break };
            self.perform(n, &engine, boot, effect);
        }
        if self.machines[n].reset.is_none() {
            self.machines[n].engine = Some(engine);
        }
        self.record_owner();
    }

    fn perform(&mut self, n: usize, engine: &Engine, boot: BootId, effect: Effect) {
        match effect {
            Effect::Send(path, frame) => self.send(n, path, &frame),
            Effect::Ask(frame) => {
                if self.witness.is_some() && self.reaches_gateway(n) {
                    self.deliver_later(n, ms(1), Payload::Question(frame.to_vec(), boot));
                }
            }
            Effect::Start(resource, reason) => {
                self.machines[n].starts[resource.index()].push(reason);
                let behaviour = self.machines[n].behaviour[resource.index()];
                self.deliver_later(
                    n,
                    behaviour.start,
                    Payload::Report(resource, behaviour.outcome, boot),
                );
            }
            Effect::Stop(resource, reason) => {
                self.machines[n].stops[resource.index()].push(reason);
                // The stop cancels a start under way.
                self.pending.retain(|delivery| {
                    !matches!(delivery.what, Payload::Report(other, ..) if delivery.to == n && other == resource)
                });
                let behaviour = self.machines[n].behaviour[resource.index()];
                if !behaviour.stuck {
                    self.deliver_later(
                        n,
                        behaviour.stop,
                        Payload::Report(resource, ResourceReport::Stopped, boot),
                    );
                }
            }
            Effect::Gate(resource, until) => {
                assert_eq!(resource, VIP, "only VIPs have gates");
                self.machines[n].gate = Some(until);
            }
            Effect::Prepare(_) => self.machines[n].prepared += 1,
            Effect::Announce(resource) => {
                assert!(
                    self.machines[n].is_active[resource.index()],
                    "announced a resource that is not active"
                );
                self.machines[n].announced += 1;
            }
            Effect::GoAlone(_) | Effect::Fence(_) | Effect::QueryPower(_) => {
                unreachable!("no file here asks for it")
            }
            Effect::Persist(serial, block) => {
                let disk = &mut self.machines[n].disk;
                assert!(disk.stuck.is_empty(), "one write at a time");
                if disk.hangs {
                    disk.stuck.push((serial, block.to_vec()));
                } else {
                    self.deliver_later(n, ms(15), Payload::Write(serial, block.to_vec(), boot));
                }
            }
            Effect::FeedWatchdog => self.machines[n].watchdog_feeds += 1,
            Effect::ResetSelf(fatal) => {
                self.machines[n].reset = Some(fatal);
                self.machines[n].is_active = [false; RESOURCES];
            }
            Effect::Adopted(hash) => {
                assert_eq!(engine.config().file_hash, hash, "in that instant");
                self.machines[n].config = engine.config().clone();
            }
            Effect::Log(event) => {
                let mut text = String::new();
                let config = &self.machines[n].config;
                event.text(config, &mut text).expect("writing to a string");
                assert!(!text.is_empty() && text.len() < 400, "{text}");
                self.log.push((self.now, n, event, text));
            }
        }
    }

    fn send(&mut self, from: usize, path: PathId, bytes: &[u8]) {
        assert!(bytes.len() <= self.machines[from].config.paths[path.index()].budget);
        self.recorded.push(RecordedFrame { at: self.now, from, path, bytes: bytes.to_vec() });
        if self.cut[path.index()] {
            return;
        }
        for to in 0..self.machines.len() {
            if to == from || self.machines[to].engine.is_none() {
                continue;
            }
            let frame = FrameInTransit { now: self.now, from, to, path };
            for delay in (self.wire)(&frame) {
                self.deliver_later(to, delay, Payload::Frame(path, bytes.to_vec()));
            }
        }
    }

    fn deliver_later(&mut self, to: usize, delay: Duration, what: Payload) {
        self.counter += 1;
        self.pending.push(PendingDelivery { at: self.now + delay, seq: self.counter, to, what });
    }

    /// Reports the result of a write to a machine.
    pub(crate) fn report_written(&mut self, n: usize, serial: u64, result: Result<(), i32>) {
        self.input(n, |engine, now| engine.handle_written(now, serial, result));
    }

    /// Lets a machine's disk answer again, including the requests that wait.
    pub(crate) fn disk_recovers(&mut self, n: usize) {
        let disk = &mut self.machines[n].disk;
        disk.hangs = false;
        let stuck = std::mem::take(&mut disk.stuck);
        let boot = self.engine(n).boot();
        for (serial, bytes) in stuck {
            self.deliver_later(n, ms(1), Payload::Write(serial, bytes, boot));
        }
    }

    /// The machines that act as owner of the VIP now, as seen from outside.
    pub(crate) fn owners(&self) -> Vec<usize> {
        (0..self.machines.len())
            .filter(|n| self.machines[*n].is_active[VIP.index()] && self.is_gate_open(*n))
            .collect()
    }

    /// Whether the VIP's gate is open.
    pub(crate) fn is_gate_open(&self, n: usize) -> bool {
        self.machines[n].gate.is_some_and(|until| self.local_time(n) < until)
    }

    /// Appends the VIP's present owner to the history, if the owner has changed.
    fn record_owner(&mut self) {
        let owners = self.owners();
        let owner = owners.first().copied();
        if self.owner_history.last().is_none_or(|(_, last)| *last != owner) {
            self.owner_history.push((self.now, owner));
        }
    }

    /// Whether a machine runs web and the VIP, and the VIP's gate is open.
    pub(crate) fn serves(&self, n: usize) -> bool {
        self.machines[n].is_active[..2] == [true; 2] && self.is_gate_open(n)
    }

    /// For A and B: whether it is in a view of two members that the other one has too.
    pub(crate) fn in_common_view(&self) -> [bool; 2] {
        let view = |n: usize| self.machines[n].engine.as_deref().and_then(Engine::view);
        let both = |n: usize| {
            view(n)
                .is_some_and(|view| view.members.len() == 2 && Some(view) == view_of(self, 1 - n))
        };
        [both(A), both(B)]
    }

    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.step(end) {}
    }

    /// Runs until a condition holds, and fails the test after `limit`. Returns the time it took.
    #[track_caller]
    pub(crate) fn run_until(
        &mut self,
        what: &str,
        limit: Duration,
        mut done: impl FnMut(&World) -> bool,
    ) -> Duration {
        let begin = self.now;
        while !done(self) {
            assert!(self.step(begin + limit), "not within {limit:?}: {what}");
        }
        self.now - begin
    }

    /// Handles the next event before `end`. False at `end`.
    fn step(&mut self, end: Duration) -> bool {
        let mut next = end;
        for n in 0..self.machines.len() {
            let machine = &self.machines[n];
            let running = machine.paused.is_none() && !machine.stalled;
            if let Some(engine) = machine.engine.as_deref().filter(|_| running) {
                next = next.min(self.world_time(n, engine.poll_deadline()));
                next = next.min(machine.next_ping.max(self.now));
            }
        }
        if let Some(delivery) = self.pending.iter().map(|delivery| delivery.at).min() {
            next = next.min(delivery);
        }
        // Gates close by themselves.
        for n in self.owners() {
            if let (Some(until), None) = (self.machines[n].gate, self.machines[n].paused) {
                next = next.min(self.world_time(n, until));
            }
        }
        let next = next.max(self.now);
        if self.owners().len() > 1 {
            self.two_owners_time += next - self.now;
        }
        self.now = next;
        self.deliver_due();
        for n in 0..self.machines.len() {
            self.run_timers(n);
        }
        self.now < end
    }

    /// Delivers all pending messages that are due, in order.
    fn deliver_due(&mut self) {
        loop {
            let due =
                self.pending.iter().enumerate().filter(|(_, delivery)| delivery.at <= self.now);
            let Some(index) =
                due.min_by_key(|(_, delivery)| (delivery.at, delivery.seq)).map(|(index, _)| index)
            else {
                return;
            };
            let delivery = self.pending.swap_remove(index);
            let n = delivery.to;
            let boot = self.machines[n].engine.as_deref().map(Engine::boot);
            let asleep = self.machines[n].paused.is_some() || self.machines[n].stalled;
            match delivery.what {
                Payload::Frame(path, bytes) if asleep => {
                    if self.machines[n].inbox.len() < 100 {
                        self.machines[n].inbox.push_back((path, bytes));
                    }
                }
                Payload::Frame(path, bytes) => {
                    let _ = self.deliver(n, path, &bytes);
                }
                Payload::Report(resource, report, incarnation) if boot == Some(incarnation) => {
                    if asleep {
                        self.deliver_later(
                            n,
                            ms(1),
                            Payload::Report(resource, report, incarnation),
                        );
                        continue;
                    }
                    self.machines[n].is_active[resource.index()] =
                        report == ResourceReport::Started;
                    self.report(n, resource, report);
                }
                Payload::Ping(sent, incarnation) if boot == Some(incarnation) && !asleep => {
                    self.input(n, |engine, now| engine.handle_ping(now, sent));
                }
                Payload::Found(incarnation) if boot == Some(incarnation) && !asleep => {
                    let slots = self.machines[n].disk.slots.clone();
                    self.input(n, |engine, now| {
                        engine.handle_state(now, [&slots[0], &slots[1]]);
                    });
                }
                Payload::Write(serial, bytes, incarnation)
                    if boot == Some(incarnation) && !asleep =>
                {
                    let disk = &mut self.machines[n].disk;
                    disk.writes += 1;
                    let slot = &mut disk.slots[usize::from(serial % 2 == 1)];
                    let result = disk.errno.map_or(Ok(()), Err);
                    *slot = bytes;
                    if result.is_err() {
                        slot.truncate(20);
                    }
                    self.input(n, |engine, now| engine.handle_written(now, serial, result));
                }
                Payload::Question(bytes, incarnation) => {
                    self.answer_question(n, &bytes, incarnation);
                }
                Payload::Answer(bytes, incarnation) if boot == Some(incarnation) && !asleep => {
                    self.input(n, |engine, now| {
                        let _ = engine.handle_witness(now, &bytes);
                    });
                }
                Payload::Report(..)
                | Payload::Found(_)
                | Payload::Write(..)
                | Payload::Ping(..)
                | Payload::Answer(..) => {}
            }
        }
    }

    fn reaches_gateway(&self, n: usize) -> bool {
        self.machines[n].gateway && !self.cut[LAN.index()]
    }

    /// Starts or restarts the witness. It has forgotten everything.
    pub(crate) fn start_witness(&mut self, hold_off: Duration) {
        self.boots += 1;
        self.witness = Some(VoteGranter::new(self.boots, hold_off, self.now, None));
    }

    fn answer_question(&mut self, n: usize, bytes: &[u8], incarnation: BootId) {
        let config = &self.machines[n].config;
        let key = config.witness_key.as_ref().expect("a node that asks has a witness key");
        let codec = Codec::new(config.cluster_id, key);
        let now = self.now;
        let answer = self.witness.as_mut().and_then(|witness| {
            let question = codec.question(bytes).expect("as it was sent");
            witness.judge(now, &question).ok()
        });
        if let Some(answer) = answer.filter(|_| self.reaches_gateway(n)) {
            self.deliver_later(
                n,
                ms(1),
                Payload::Answer(codec.answer(&answer).to_vec(), incarnation),
            );
        }
    }

    /// Sends a machine's ping and fires its timer, if they are due.
    fn run_timers(&mut self, n: usize) {
        let machine = &self.machines[n];
        let asleep = machine.paused.is_some() || machine.stalled;
        let Some(engine) = machine.engine.as_deref().filter(|_| !asleep) else {
            return;
        };
        if machine.config.pings && self.now >= machine.next_ping {
            let local = self.local_time(n);
            let incarnation = engine.boot();
            self.machines[n].next_ping = self.now + ms(50);
            if self.reaches_gateway(n) {
                self.deliver_later(n, ms(1), Payload::Ping(local, incarnation));
            }
        } else if self.now >= machine.next_ping {
            self.machines[n].next_ping = self.now + Duration::from_secs(3600);
        }
        if self.engine(n).poll_deadline() <= self.local_time(n) {
            self.input(n, Engine::handle_timer);
            let asleep = self.machines[n].engine.is_none();
            assert!(
                asleep || self.engine(n).poll_deadline() > self.local_time(n),
                "the timer is done with this instant"
            );
        }
    }

    /// Log lines of a machine that contain `text`.
    pub(crate) fn log_lines(&self, n: usize, text: &str) -> Vec<&str> {
        let lines = self.log.iter().filter(|(_, from, _, line)| *from == n && line.contains(text));
        lines.map(|(_, _, _, line)| line.as_str()).collect()
    }

    /// Must hold at the end of every test that promises one owner.
    #[track_caller]
    pub(crate) fn assert_one_owner(&self) {
        assert!(self.owners().len() <= 1, "two machines act as owner of the VIP");
        assert_eq!(self.two_owners_time, Duration::ZERO, "two machines acted as owner of the VIP");
    }

    /// How often the VIP changed hands since `since`.
    pub(crate) fn owner_changes_since(&self, since: Duration) -> usize {
        let owners: Vec<usize> = self
            .owner_history
            .iter()
            .filter(|(at, _)| *at >= since)
            .filter_map(|(_, owner)| *owner)
            .collect();
        owners.len()
    }

    /// Prints no timeline, for a test that fails on purpose.
    pub(crate) fn suppress_timeline(&mut self) {
        self.quiet = true;
    }
}

/// Adds a third machine on all paths. A majority decides.
pub(crate) fn majority_of_three(config: &mut Config) {
    let _ = config.nodes.push(name("node3"));
    let _ = config.votes.push(1);
    let _ = config.capacity.push(0);
    config.split_brain = SplitBrain::QUORUM;
    for path in &mut config.paths {
        path.ends = NodeSet::first(3);
        path.budget = path.budget.max(400);
    }
}

/// Adds a second group, `db` of one service, with its preferred nodes.
pub(crate) fn with_db(config: &mut Config, prefer: &[NodeId]) {
    let resource = Resource {
        name: name("base"),
        exclusivity: Exclusivity::Shared,
        spec_hash: 0,
        starts_early: false,
        start_timeout: ms(5000),
        stop_timeout: ms(5000),
    };
    let _ = config.resources.push(resource);
    let db =
        Group::new(name("db"), [BASE].into_iter().collect(), ranked(config.nodes.len(), prefer));
    let _ = config.groups.push(db);
}

/// Three machines that decide by majority, with www as usual, and `db` of one service.
pub(crate) fn three_nodes(edit: impl Fn(&mut Config)) -> World {
    let edit = |config: &mut Config| {
        majority_of_three(config);
        let all = [NodeId(0), NodeId(1), NodeId(2)];
        config.groups[0].location = ranked(3, &all);
        with_db(config, &[NodeId(1), NodeId(0), NodeId(2)]);
        edit(config);
    };
    let mut world = World::new(edit);
    let mut third = pair(2);
    edit(&mut third);
    world.add(third);
    for n in [A, B, C] {
        world.power_on(n);
    }
    world.run_until("three members, www is served", ms(6000), |w| {
        share_one_view(w, &[A, B, C]) && (A..=C).any(|n| w.serves(n))
    });
    world.run(ms(2000));
    world
}

/// Whether these machines are the members of one view, without others.
pub(crate) fn share_one_view(world: &World, machines: &[usize]) -> bool {
    machines.iter().all(|n| {
        let view = world.machines[*n].engine.as_deref().and_then(kodo_engine::Engine::view);
        view.is_some_and(|view| view.members.len() == machines.len())
    })
}

fn view_of(world: &World, n: usize) -> Option<kodo_engine::surface::View> {
    world.machines[n].engine.as_deref().and_then(Engine::view)
}

pub(crate) fn role(world: &World, n: usize) -> MemberState {
    world.engine(n).role()
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() && !self.quiet {
            let tail = self.log.len().saturating_sub(80);
            for (at, n, _, line) in &self.log[tail..] {
                let at = at.as_secs_f64() - 1000.0;
                eprintln!("[{at:10.4}] machine {n} {line}");
            }
            eprintln!("ended at {:10.4}", self.now.as_secs_f64() - 1000.0);
        }
    }
}
