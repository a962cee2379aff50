//! One step of a machine: an input for the node, and its outputs for the world.

use core::time::Duration;

use kodo_engine::surface::Fatal;
use kodo_node::Node;
use kodo_node::fact::EventKind;
use kodo_node::io::{
    Action, Drill, Finding, Halt, Input, Line, Output, Port, ProbeError, ServiceId, Token,
};

use crate::decisions;
use crate::helpers::group_of;
use crate::kernel::Kernel;
use crate::mirror::Step;
use crate::packet::{self, Packet};
use crate::queue::{Event, Happening};
use crate::world::World;

/// The most outputs of one step. More are an endless loop.
const OUTPUTS: u32 = 2_000;

const fn us(us: u64) -> Duration {
    Duration::from_micros(us)
}

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

impl World {
    /// Handles an event of a machine: of its hardware, its kernel, or PID 1.
    pub(crate) fn happen(&mut self, id: usize, happening: Happening) {
        let machine = &mut self.machines[id];
        if machine.ills.still() {
            machine.keep(happening);
            return;
        }
        match happening {
            Happening::Boot => return self.boot(id),
            Happening::Reset => return self.reset(id, "as asked"),
            Happening::PowerOff => return self.power_off(id, "as asked"),
            Happening::WatchdogDue => return self.watchdog_due(id),
            _ if self.machines[id].dying || self.machines[id].node.is_none() => return,
            Happening::Restores(target) => return self.power_on(target),
            Happening::NetActs => return self.net_acts(id),
            Happening::SpeakerActs(routes) => return self.speaker_acts(id, routes),
            Happening::Checks(result) => return self.checks_servers(id, result),
            Happening::DiskActs => return self.disk_acts(id),
            Happening::Probes(token, group, left) => return self.probe(id, token, group, left),
            Happening::Mirror(Step::Told(_)) => {}
            Happening::Mirror(step) => return self.mirrors(id, step),
            // A process that waits for its volume cannot end.
            Happening::SvcActs(_, Action::Kill(ServiceId(0))) | Happening::Exits(0, ..)
                if self.is_blocked(id) =>
            {
                if matches!(happening, Happening::Exits(..)) {
                    let now = self.now();
                    self.machines[id].exit_due_at.get_or_insert(now);
                }
                return self.later(id, ms(20), happening);
            }
            Happening::SvcActs(token, ref action) => return self.svc_acts(id, token, action),
            Happening::Exits(group, generation, exit) => {
                self.exits(id, group, generation, exit);
                self.machines[id].exit_due_at.take_if(|_| group == 0);
                return;
            }
            Happening::HookEnds(group, token, promoted) => {
                return self.hook_ends(id, group, token, promoted);
            }
            Happening::Frame(port, ref frame) if !self.kernel_takes(id, port, &frame.bytes) => {
                return;
            }
            _ => {}
        }
        self.wake_up(id, happening);
    }

    /// Passes an event to PID 1, now or when it runs again.
    pub(crate) fn wake_up(&mut self, id: usize, happening: Happening) {
        let machine = &mut self.machines[id];
        if matches!(happening, Happening::Awake) {
            machine.napping = false;
            return self.catch_up(id);
        }
        if machine.decides() && !machine.ills.sluggish.is_zero() {
            let nap = machine.rng.time(Duration::ZERO, machine.ills.sluggish);
            machine.napping = true;
            self.later(id, nap, Happening::Awake);
        }
        let machine = &mut self.machines[id];
        if !machine.decides() {
            return machine.keep(happening);
        }
        self.report_happening(id, happening);
    }

    pub(crate) fn report_happening(&mut self, id: usize, happening: Happening) {
        let machine = &mut self.machines[id];
        match happening {
            Happening::PortReady(port) => {
                let entry = &mut machine.ports[usize::from(port)];
                entry.ready = true;
                entry.lit = true;
                let mac = crate::cluster::mac(id, port);
                self.step(id, Input::PortReady(Port(port), mac));
                self.links();
            }
            Happening::Carrier(port, up) => {
                let entry = &mut machine.ports[usize::from(port)];
                // Invalid if the cable changed again meanwhile.
                if entry.wanted == up && entry.carrier != up {
                    entry.carrier = up;
                    let word = if up { "carrier" } else { "no carrier" };
                    let now = self.now();
                    self.story.machine(now, id, format_args!("{word} on port {port}"));
                    self.step(id, Input::Carrier(Port(port), up));
                }
            }
            Happening::LineReady => {
                machine.line = true;
                for line in 0..machine.lines.len() {
                    let line = Line(u8::try_from(line).unwrap_or(u8::MAX));
                    self.step(id, Input::LineReady(line, true));
                }
            }
            Happening::Watchdog => {
                self.open_watchdog(id);
                self.start_checker(id);
            }
            Happening::Speaker(news) => self.step(id, Input::Speaker(news)),
            Happening::Servers => self.report_servers(id),
            Happening::Frame(port, frame) => {
                self.hear(id, &frame);
                if matches!(packet::parse(&frame.bytes), Packet::EchoReply(_)) {
                    let now = self.now();
                    self.checks.pinged(now, id);
                }
                if let Some(asks) = frame.asks
                    && (asks.machine, asks.life) == (id, self.machines[id].life)
                {
                    self.checks.witnessed(id, asks.sent_local);
                }
                self.step(id, Input::Packet(Port(port), &frame.bytes));
            }
            Happening::Serial(line, frame) => {
                self.hear(id, &frame);
                self.step(id, Input::Serial(Line(line), &frame.bytes));
            }
            Happening::Foreign(port, frame) => self.foreign(id, port, &frame.bytes),
            Happening::Replayed(port, frame) => self.replayed(id, port, &frame),
            Happening::Wake(version) => {
                if version == machine.timer.0 {
                    self.timer(id);
                }
            }
            Happening::Done(token, result) => self.step(id, Input::Done(token, result)),
            Happening::Exited(group, exit) => {
                let service = ServiceId(u8::try_from(group).unwrap_or(u8::MAX));
                self.step(id, Input::Exited(service, exit));
            }
            Happening::Examined(service) => {
                let waits = group_of(service) == 0 && self.is_blocked(id);
                let finding = if waits { Finding::Stalled } else { Finding::Stuck };
                self.step(id, Input::Examined(service, finding));
            }
            Happening::Probed(token, result) => self.step(id, Input::Probed(token, result)),
            Happening::Asked(token, request) => {
                if !self.would_risk_data(id, &request) {
                    self.step(id, Input::Operator(token, request));
                }
            }
            Happening::Power(node, is_off) => self.step(id, Input::Power(node, is_off)),
            Happening::Counted(port) => {
                let frames = machine.frames;
                self.step(id, Input::Frames(port, frames));
            }
            Happening::GateReady => self.step(id, Input::Gate(true)),
            Happening::Loaded(file) => self.load_stored(id, file),
            Happening::Mishap(mishap) => self.mishap_begins(id, mishap),
            Happening::MishapEnds(mishap) => self.mishap_ends(id, mishap),
            Happening::DiskFound => self.disk_found(id),
            Happening::Fenced(target, off) => self.fenced(id, target, off),
            Happening::Mirror(Step::Told(status)) => self.copy_told(id, status),
            Happening::DiskWritten(serial) => self.disk_written(id, serial),
            Happening::Deploy(step) => self.deploy_step(id, step),
            Happening::Staged(token, file) => self.stage(id, token, file),
            Happening::Awake
            | Happening::Probes(..)
            | Happening::Boot
            | Happening::Restores(_)
            | Happening::Reset
            | Happening::PowerOff
            | Happening::WatchdogDue
            | Happening::NetActs
            | Happening::DiskActs
            | Happening::SpeakerActs(_)
            | Happening::Checks(_)
            | Happening::SvcActs(..)
            | Happening::Mirror(_)
            | Happening::HookEnds(..)
            | Happening::Exits(..) => unreachable!("handled below PID 1"),
        }
    }

    /// Runs PID 1's timer.
    pub(crate) fn timer(&mut self, id: usize) {
        self.machines[id].timer.1 = None;
        self.step(id, Input::Timer);
    }

    /// Gives an input to the node, and handles all consequences of this instant.
    pub(crate) fn step(&mut self, id: usize, input: Input<'_>) {
        let now = self.now();
        let machine = &mut self.machines[id];
        let local = machine.clock.local(now);
        if let Some(node) = &mut machine.node {
            self.coverage.input(&input);
            machine.is_shutting_down |= matches!(
                input,
                Input::PowerButton | Input::Operator(_, kodo_node::io::Request::Halt { .. })
            );
            node.handle(local, input);
        }
        self.settle(id);
    }

    /// Performs the node's outputs, and sets its timer.
    pub(crate) fn settle(&mut self, id: usize) {
        let now = self.now();
        let Some(mut node) = self.machines[id].node.take() else {
            return;
        };
        let mut count = 0;
        while let Some(output) = &node.poll() {
            count += 1;
            if count > OUTPUTS {
                self.checks.broken("livelock", now, "a step never ends");
                break;
            }
            // A reset ends everything: the call never returns to PID 1.
            if self.machines[id].dying {
                break;
            }
            self.perform(id, &node, output);
        }
        self.coverage.resources(&node);
        let deadline = node.poll_deadline();
        self.machines[id].node = Some(node);
        self.set_timer(id, deadline);
        self.watch(id);
    }

    pub(crate) fn set_timer(&mut self, id: usize, deadline: Duration) {
        let now = self.now();
        let machine = &mut self.machines[id];
        if machine.timer.1 == Some(deadline) {
            return;
        }
        machine.timer = (machine.timer.0 + 1, Some(deadline));
        let late = machine.rng.time(Duration::ZERO, machine.plan.wake);
        // The kernel's timer is never early, and never finer than a microsecond.
        let at = machine.clock.world(deadline).max(now + us(1)) + late;
        let life = machine.life;
        let version = machine.timer.0;
        self.queue.at(at, Event::Machine(id, life, Happening::Wake(version)));
    }

    /// Answers a health check that has this much time left. It waits while the volume does.
    fn probe(&mut self, id: usize, token: Token, group: usize, left: Duration) {
        let now = self.now();
        let waits = group == 0 && self.is_blocked(id);
        let machine = &mut self.machines[id];
        let (wait, result) = match machine.kernel.services[group].process {
            Some(_) if waits && left > ms(100) => {
                return self.later(id, ms(100), Happening::Probes(token, group, left - ms(100)));
            }
            Some(_) if machine.ills.hangs || waits => (left, Err(ProbeError::Timeout)),
            Some(_) if machine.serves(group, now) => (ms(2), Ok(0)),
            _ => (ms(1), Err(ProbeError::Refused)),
        };
        let wait = wait + machine.rng.time(us(0), ms(2));
        self.later(id, wait, Happening::Probed(token, result));
    }

    fn perform(&mut self, id: usize, node: &Node, output: &Output) {
        let now = self.now();
        self.coverage.output(output);
        if let Some(decision) = decisions::of(output) {
            self.story.decided(now, id, &decision);
        }
        match *output {
            Output::Packet(port, ref bytes) => {
                self.story.digest(now, id, bytes);
                let machine = &self.machines[id];
                if machine.kernel.passes_out(machine.clock.local(now), bytes) {
                    self.check_reminder(id, bytes);
                    self.send(id, port.0, bytes);
                }
            }
            Output::Serial(line, ref bytes) => {
                self.story.digest(now, id, bytes);
                self.send_serial(id, line.0, bytes);
            }
            Output::Act(token, ref action) => {
                if *action == Action::Terminate(ServiceId(0)) {
                    self.check_planned_stop(id, node);
                }
                self.act(id, token, action.clone());
            }
            Output::Probe(token, service) => self.probe(id, token, group_of(service), ms(1000)),
            Output::Examine(service, _) => self.later(id, ms(1), Happening::Examined(service)),
            Output::Reply(token, answer) => self.replied(id, token, node, answer),
            Output::Staged(token, verdict) => self.staged(id, token, verdict),
            Output::Adopted(hash) => self.adopted(id, hash),
            Output::Trial(task) => self.perform_trial(id, task),
            Output::Defer => self.defer(id, node),
            Output::Gate(vip, passage) => self.set_gate(id, vip, passage),
            Output::Routes => self.give_routes(id, node),
            Output::PassPeerings(until) => self.machines[id].kernel.speaker.passes_until = until,
            Output::Disconnect(vips) => {
                self.facts.disconnected.extend((vips & 1 != 0).then_some((now, id)));
            }
            Output::Fence(node) => self.fence(id, node),
            Output::QueryPower(node) => self.query_power(id, node),
            Output::CountFrames(port) => self.later(id, us(20), Happening::Counted(port)),
            Output::GoAlone(_) => self.copy_goes_alone(id),
            Output::Persist(serial, ref table) => self.persist(id, serial, table),
            Output::FeedWatchdog => {
                if let Some(watchdog) = &mut self.machines[id].watchdog {
                    watchdog.fed = now;
                    watchdog.due = now + watchdog.granted;
                }
            }
            Output::Reset(fatal) => {
                self.story.machine(now, id, format_args!("PID 1 resets the machine: {fatal:?}"));
                if !self.explains_reset(id, fatal) {
                    self.checks.resets_itself(now, id, fatal, &self.machines[id]);
                }
                let machine = &mut self.machines[id];
                machine.dying = true;
                let wait = machine.rng.time(us(50), us(800));
                self.later(id, wait, Happening::Reset);
            }
            Output::Halt(halt) => {
                let wait = self.machines[id].rng.time(ms(5), ms(50));
                let happening = match halt {
                    Halt::PowerOff => Happening::PowerOff,
                    Halt::Reboot => Happening::Reset,
                };
                self.story.machine(now, id, format_args!("PID 1 ends: {halt}"));
                self.later(id, wait, happening);
            }
            Output::Log(ref line) => {
                self.story.log(now, id, line.at, line.level, &line.text);
                self.facts.logged(now, line.fact.kind);
                let is_refused_mount =
                    line.fact.subject == "data" && self.explains_failed_mount(id);
                if line.fact.kind == EventKind::ServiceFailed && !is_refused_mount {
                    self.checks.member_failed(now, id, &line.fact.subject, &self.machines[id]);
                }
            }
            // The simulation has no files of services.
            Output::Reload(_) => {}
            Output::Drill(drill) => match drill {
                Drill::ServiceKill => self.crash_services(id),
                Drill::KernelPanic | Drill::Pid1Dies => self.panic(id, ms(1000)),
                Drill::Pid1Stuck => self.machines[id].hung = true,
            },
        }
    }

    fn open_watchdog(&mut self, id: usize) {
        let now = self.now();
        let granted = self.plan.cluster.watchdog;
        self.machines[id].watchdog =
            Some(crate::machine::Watchdog { granted, fed: now, due: now + granted, stopped: None });
        self.later(id, granted, Happening::WatchdogDue);
        self.step(id, Input::Watchdog { granted, name: "simulated", is_armed: true });
    }

    fn watchdog_due(&mut self, id: usize) {
        let now = self.now();
        let Some(watchdog) = self.machines[id].watchdog else {
            return;
        };
        if watchdog.due > now {
            self.later(id, watchdog.due - now, Happening::WatchdogDue);
            return;
        }
        // With a slow clock, the watchdog comes just before the node's own reset.
        if !self.explains_reset(id, Fatal::ReleaseOverdue) {
            self.checks.watchdog_fires(now, id);
        }
        self.reset(id, "its watchdog was not fed");
    }

    /// Handles the kernel's part of a frame. True if PID 1 gets it too.
    fn kernel_takes(&mut self, id: usize, port: u8, frame: &[u8]) -> bool {
        let now = self.now();
        let machine = &self.machines[id];
        if !machine.ports[usize::from(port)].carrier {
            return false;
        }
        let to = packet::destination(frame);
        if to[0] & 1 == 0 && to != crate::cluster::mac(id, port) {
            return false;
        }
        if port == crate::cluster::LAN_PORT
            && let Some(answer) = machine
                .kernel
                .answer(machine.clock.local(now), frame, |group| machine.serves_clients(group, now))
        {
            self.send(id, port, &answer);
        }
        Kernel::passes_up(frame)
    }

    /// Reports a heartbeat that reached PID 1 to the checkers.
    fn hear(&mut self, id: usize, frame: &crate::origin::Frame) {
        let Some(origin) = &frame.origin else {
            return;
        };
        let now = self.now();
        self.checks.heard(now, id, origin, &self.machines);
        self.machines[id].hear(origin);
    }

    /// Checks a node after its step.
    fn watch(&mut self, id: usize) {
        let now = self.now();
        self.watch_disk(id);
        if self.checks.wants_epochs(now, id)
            && let Some(node) = &self.machines[id].node
        {
            let engine = node.engine();
            self.checks.epochs(now, id, engine, &self.machines);
            self.facts.replays.insert(id, engine.counters().replayed);
            self.facts.slow_witness |=
                engine.slow_witness(self.machines[id].clock.local(now)).is_some();
            if let Some(view) = engine.view() {
                self.facts.viewed(now, id, view.epoch);
                self.machines[id].has_met |= view.members.len() > 1;
            }
        }
    }
}
