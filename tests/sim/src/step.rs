//! One step of a machine: an input for the node, and its outputs for the world.

use core::time::Duration;

use kodo_engine::surface::ResetReason;
use kodo_node::Node;
use kodo_node::fact::EventKind;
use kodo_node::io::{
    Action, Drill, HaltAction, Input, Line, Output, Port, ProbeError, ServiceDiagnosis, ServiceId,
    Token,
};

use crate::decisions;
use crate::helpers::group_of;
use crate::kernel::Kernel;
use crate::mirror::Step;
use crate::packet::{self, Packet};
use crate::queue::{Event, MachineEvent};
use crate::world::World;

/// The most outputs of one step. More are an endless loop.
const MAX_OUTPUTS: u32 = 2_000;

const fn us(us: u64) -> Duration {
    Duration::from_micros(us)
}

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

impl World {
    /// Handles an event of a machine: of its hardware, its kernel, or PID 1.
    pub(crate) fn handle_machine_event(&mut self, id: usize, happening: MachineEvent) {
        let machine = &mut self.machines[id];
        if machine.faults.is_halted() {
            machine.defer_event(happening);
            return;
        }
        match happening {
            MachineEvent::Boot => return self.boot(id),
            MachineEvent::Reset => return self.reset(id, "as asked"),
            MachineEvent::PowerOff => return self.power_off(id, "as asked"),
            MachineEvent::WatchdogDue => return self.check_watchdog(id),
            _ if self.machines[id].dying || self.machines[id].node.is_none() => return,
            MachineEvent::RestorePower(target) => return self.power_on(target),
            MachineEvent::RunNetHelper => return self.run_net_helper(id),
            MachineEvent::ApplyRoutes(routes) => return self.apply_speaker_routes(id, routes),
            MachineEvent::ServerCheck(result) => return self.run_server_check(id, result),
            MachineEvent::CompleteDiskRequest => return self.complete_disk_request(id),
            MachineEvent::Probes(token, group, left) => return self.probe(id, token, group, left),
            MachineEvent::Mirror(Step::Reported(_)) => {}
            MachineEvent::Mirror(step) => return self.run_mirror_step(id, step),
            // A process that waits for its volume cannot end.
            MachineEvent::RunServiceHelper(_, Action::Kill(ServiceId(0)))
            | MachineEvent::Exits(0, ..)
                if self.is_volume_blocked(id) =>
            {
                if matches!(happening, MachineEvent::Exits(..)) {
                    let now = self.now();
                    self.machines[id].exit_due_at.get_or_insert(now);
                }
                return self.schedule_event(id, ms(20), happening);
            }
            MachineEvent::RunServiceHelper(token, ref action) => {
                return self.run_service_helper(id, token, action);
            }
            MachineEvent::Exits(group, generation, exit) => {
                self.end_process(id, group, generation, exit);
                self.machines[id].exit_due_at.take_if(|_| group == 0);
                return;
            }
            MachineEvent::HookEnds(group, token, promoted) => {
                return self.end_hook(id, group, token, promoted);
            }
            MachineEvent::Frame(port, ref frame)
                if !self.receive_in_kernel(id, port, &frame.bytes) =>
            {
                return;
            }
            _ => {}
        }
        self.deliver_to_pid1(id, happening);
    }

    /// Passes an event to PID 1, now or when it runs again.
    pub(crate) fn deliver_to_pid1(&mut self, id: usize, happening: MachineEvent) {
        let machine = &mut self.machines[id];
        if matches!(happening, MachineEvent::Awake) {
            machine.is_waking_late = false;
            return self.resume_pid1(id);
        }
        if machine.is_pid1_running() && !machine.faults.sluggish.is_zero() {
            let nap = machine.rng.time(Duration::ZERO, machine.faults.sluggish);
            machine.is_waking_late = true;
            self.schedule_event(id, nap, MachineEvent::Awake);
        }
        let machine = &mut self.machines[id];
        if !machine.is_pid1_running() {
            return machine.defer_event(happening);
        }
        self.handle_in_pid1(id, happening);
    }

    /// Turns an event into inputs for a running PID 1.
    pub(crate) fn handle_in_pid1(&mut self, id: usize, happening: MachineEvent) {
        let machine = &mut self.machines[id];
        match happening {
            MachineEvent::PortReady(port) => {
                let entry = &mut machine.ports[usize::from(port)];
                entry.ready = true;
                entry.lit = true;
                let mac = crate::cluster::mac(id, port);
                self.step(id, Input::PortReady(Port(port), mac));
                self.update_carriers();
            }
            MachineEvent::Carrier(port, up) => {
                let entry = &mut machine.ports[usize::from(port)];
                // Invalid if the cable changed again meanwhile.
                if entry.wanted == up && entry.carrier != up {
                    entry.carrier = up;
                    let state = if up { "carrier" } else { "no carrier" };
                    let now = self.now();
                    self.story.log_machine(now, id, format_args!("{state} on port {port}"));
                    self.step(id, Input::Carrier(Port(port), up));
                }
            }
            MachineEvent::LineReady => {
                machine.line = true;
                for line in 0..machine.lines.len() {
                    let line = Line(u8::try_from(line).unwrap_or(u8::MAX));
                    self.step(id, Input::LineReady(line, true));
                }
            }
            MachineEvent::Watchdog => {
                self.open_watchdog(id);
                self.start_checker(id);
            }
            MachineEvent::Speaker(news) => self.step(id, Input::Speaker(news)),
            MachineEvent::Servers => self.report_servers(id),
            MachineEvent::Frame(port, frame) => {
                self.record_heartbeat(id, &frame);
                if matches!(packet::parse(&frame.bytes), Packet::EchoReply(_)) {
                    let now = self.now();
                    self.checks.handle_ping_reply(now, id);
                }
                if let Some(asks) = frame.asks
                    && (asks.machine, asks.incarnation) == (id, self.machines[id].incarnation)
                {
                    self.checks.handle_witness_grant(id, asks.sent_local);
                }
                self.step(id, Input::Packet(Port(port), &frame.bytes));
            }
            MachineEvent::Serial(line, frame) => {
                self.record_heartbeat(id, &frame);
                self.step(id, Input::Serial(Line(line), &frame.bytes));
            }
            MachineEvent::Foreign(port, frame) => self.deliver_foreign(id, port, &frame.bytes),
            MachineEvent::Replayed(port, frame) => self.deliver_replayed(id, port, &frame),
            MachineEvent::Wake(version) => {
                if version == machine.timer_version {
                    self.run_timer(id);
                }
            }
            MachineEvent::Done(token, result) => self.step(id, Input::Done(token, result)),
            MachineEvent::Exited(group, exit) => {
                let service = ServiceId(u8::try_from(group).unwrap_or(u8::MAX));
                self.step(id, Input::Exited(service, exit));
            }
            MachineEvent::Examined(service) => {
                let waits = group_of(service) == 0 && self.is_volume_blocked(id);
                let finding =
                    if waits { ServiceDiagnosis::Stalled } else { ServiceDiagnosis::Stuck };
                self.step(id, Input::Examined(service, finding));
            }
            MachineEvent::Probed(token, result) => self.step(id, Input::Probed(token, result)),
            MachineEvent::OperatorRequest(token, request) => {
                if !self.would_risk_data(id, &request) {
                    self.step(id, Input::Operator(token, request));
                }
            }
            MachineEvent::Power(node, is_off) => self.step(id, Input::Power(node, is_off)),
            MachineEvent::Counted(port) => {
                let frames = machine.frames;
                self.step(id, Input::Frames(port, frames));
            }
            MachineEvent::GateReady => self.step(id, Input::Gate(true)),
            MachineEvent::Loaded(file) => self.load_stored(id, file),
            MachineEvent::Mishap(mishap) => self.begin_mishap(id, mishap),
            MachineEvent::MishapEnds(mishap) => self.end_mishap(id, mishap),
            MachineEvent::DiskFound => self.report_disk_found(id),
            MachineEvent::Fenced(target, off) => self.report_fenced(id, target, off),
            MachineEvent::Mirror(Step::Reported(status)) => self.deliver_replica_status(id, status),
            MachineEvent::DiskWritten(serial) => self.report_disk_written(id, serial),
            MachineEvent::Deploy(step) => self.deploy_step(id, step),
            MachineEvent::Staged(token, file) => self.stage(id, token, file),
            MachineEvent::Awake
            | MachineEvent::Probes(..)
            | MachineEvent::Boot
            | MachineEvent::RestorePower(_)
            | MachineEvent::Reset
            | MachineEvent::PowerOff
            | MachineEvent::WatchdogDue
            | MachineEvent::RunNetHelper
            | MachineEvent::CompleteDiskRequest
            | MachineEvent::ApplyRoutes(_)
            | MachineEvent::ServerCheck(_)
            | MachineEvent::RunServiceHelper(..)
            | MachineEvent::Mirror(_)
            | MachineEvent::HookEnds(..)
            | MachineEvent::Exits(..) => unreachable!("handled below PID 1"),
        }
    }

    /// Runs PID 1's timer.
    pub(crate) fn run_timer(&mut self, id: usize) {
        self.machines[id].timer_deadline = None;
        self.step(id, Input::Timer);
    }

    /// Gives an input to the node, and handles all consequences of this instant.
    pub(crate) fn step(&mut self, id: usize, input: Input<'_>) {
        let now = self.now();
        let machine = &mut self.machines[id];
        let local = machine.clock.local(now);
        if let Some(node) = &mut machine.node {
            self.coverage.record_input(&input);
            machine.is_shutting_down |= matches!(
                input,
                Input::PowerButton | Input::Operator(_, kodo_node::io::Request::Halt { .. })
            );
            node.handle(local, input);
        }
        self.drain_outputs(id);
    }

    /// Performs the node's outputs, and sets its timer.
    pub(crate) fn drain_outputs(&mut self, id: usize) {
        let now = self.now();
        let Some(mut node) = self.machines[id].node.take() else {
            return;
        };
        let mut count = 0;
        while let Some(output) = &node.poll() {
            count += 1;
            if count > MAX_OUTPUTS {
                self.checks.record_violation("livelock", now, "a step never ends");
                break;
            }
            // A reset ends everything: the call never returns to PID 1.
            if self.machines[id].dying {
                break;
            }
            self.perform_output(id, &node, output);
        }
        self.coverage.record_resources(&node);
        let deadline = node.poll_deadline();
        self.machines[id].node = Some(node);
        self.set_timer(id, deadline);
        self.check_after_step(id);
    }

    /// Schedules PID 1's wake-up for a deadline of its own clock, in place of the last one.
    pub(crate) fn set_timer(&mut self, id: usize, deadline: Duration) {
        let now = self.now();
        let machine = &mut self.machines[id];
        if machine.timer_deadline == Some(deadline) {
            return;
        }
        machine.timer_version += 1;
        machine.timer_deadline = Some(deadline);
        let late = machine.rng.time(Duration::ZERO, machine.plan.wake);
        // The kernel's timer is never early, and never finer than a microsecond.
        let at = machine.clock.world(deadline).max(now + us(1)) + late;
        let incarnation = machine.incarnation;
        let version = machine.timer_version;
        self.queue.at(at, Event::Machine(id, incarnation, MachineEvent::Wake(version)));
    }

    /// Answers a health check that has this much time left. It waits while the volume does.
    fn probe(&mut self, id: usize, token: Token, group: usize, left: Duration) {
        let now = self.now();
        let waits = group == 0 && self.is_volume_blocked(id);
        let machine = &mut self.machines[id];
        let (wait, result) = match machine.kernel.services[group].process {
            Some(_) if waits && left > ms(100) => {
                return self.schedule_event(
                    id,
                    ms(100),
                    MachineEvent::Probes(token, group, left - ms(100)),
                );
            }
            Some(_) if machine.faults.hangs || waits => (left, Err(ProbeError::Timeout)),
            Some(_) if machine.serves(group, now) => (ms(2), Ok(0)),
            _ => (ms(1), Err(ProbeError::Refused)),
        };
        let wait = wait + machine.rng.time(us(0), ms(2));
        self.schedule_event(id, wait, MachineEvent::Probed(token, result));
    }

    /// Carries out one output of a node.
    fn perform_output(&mut self, id: usize, node: &Node, output: &Output) {
        let now = self.now();
        self.coverage.record_output(output);
        if let Some(decision) = decisions::of(output) {
            self.story.hash_decision(now, id, &decision);
        }
        match *output {
            Output::Packet(port, ref bytes) => {
                self.story.hash_bytes(now, id, bytes);
                let machine = &self.machines[id];
                if machine.kernel.allows_outgoing(machine.clock.local(now), bytes) {
                    self.check_announcement(id, bytes);
                    self.send(id, port.0, bytes);
                }
            }
            Output::Serial(line, ref bytes) => {
                self.story.hash_bytes(now, id, bytes);
                self.send_serial(id, line.0, bytes);
            }
            Output::Act(token, ref action) => {
                if *action == Action::Terminate(ServiceId(0)) {
                    self.check_planned_stop(id, node);
                }
                self.handle_action(id, token, action.clone());
            }
            Output::Probe(token, service) => self.probe(id, token, group_of(service), ms(1000)),
            Output::Examine(service, _) => {
                self.schedule_event(id, ms(1), MachineEvent::Examined(service));
            }
            Output::Reply(token, answer) => self.handle_reply(id, token, node, answer),
            Output::Staged(token, verdict) => self.handle_staged(id, token, verdict),
            Output::Adopted(hash) => self.handle_adopted(id, hash),
            Output::Trial(task) => self.perform_trial(id, task),
            Output::Defer => self.record_deferral(id, node),
            Output::Gate(vip, passage) => self.set_gate(id, vip, passage),
            Output::Routes => self.send_routes_to_speaker(id, node),
            Output::PassPeerings(until) => self.machines[id].kernel.speaker.passes_until = until,
            Output::Disconnect(vips) => {
                self.facts.disconnected.extend((vips & 1 != 0).then_some((now, id)));
            }
            Output::Fence(node) => self.fence(id, node),
            Output::QueryPower(node) => self.query_power(id, node),
            Output::CountFrames(port) => {
                self.schedule_event(id, us(20), MachineEvent::Counted(port));
            }
            Output::GoAlone(_) => self.let_replica_go_alone(id),
            Output::Persist(serial, ref table) => self.persist(id, serial, table),
            Output::FeedWatchdog => {
                if let Some(watchdog) = &mut self.machines[id].watchdog {
                    watchdog.fed = now;
                    watchdog.due = now + watchdog.granted;
                }
            }
            Output::Reset(fatal) => {
                self.story.log_machine(
                    now,
                    id,
                    format_args!("PID 1 resets the machine: {fatal:?}"),
                );
                if !self.explains_reset(id, fatal) {
                    self.checks.check_self_reset(now, id, fatal, &self.machines[id]);
                }
                let machine = &mut self.machines[id];
                machine.dying = true;
                let wait = machine.rng.time(us(50), us(800));
                self.schedule_event(id, wait, MachineEvent::Reset);
            }
            Output::Halt(halt) => {
                let wait = self.machines[id].rng.time(ms(5), ms(50));
                let happening = match halt {
                    HaltAction::PowerOff => MachineEvent::PowerOff,
                    HaltAction::Reboot => MachineEvent::Reset,
                };
                self.story.log_machine(now, id, format_args!("PID 1 ends: {halt}"));
                self.schedule_event(id, wait, happening);
            }
            Output::Log(ref line) => {
                self.story.log(now, id, line.at, line.level, &line.text);
                self.facts.record_log_event(now, line.fact.kind);
                let is_refused_mount =
                    line.fact.subject == "data" && self.explains_failed_mount(id);
                if line.fact.kind == EventKind::ServiceFailed && !is_refused_mount {
                    self.checks.check_member_failure(
                        now,
                        id,
                        &line.fact.subject,
                        &self.machines[id],
                    );
                }
            }
            // The simulation has no files of services.
            Output::Reload(_) => {}
            Output::Drill(drill) => match drill {
                Drill::ServiceKill => self.crash_services(id),
                Drill::KernelPanic | Drill::Pid1Dies => self.panic_kernel(id, ms(1000)),
                Drill::Pid1Stuck => self.machines[id].hung = true,
            },
        }
    }

    /// Arms a machine's watchdog, and reports that to PID 1.
    fn open_watchdog(&mut self, id: usize) {
        let now = self.now();
        let granted = self.plan.cluster.watchdog;
        self.machines[id].watchdog =
            Some(crate::machine::Watchdog { granted, fed: now, due: now + granted, stopped: None });
        self.schedule_event(id, granted, MachineEvent::WatchdogDue);
        self.step(id, Input::Watchdog { granted, name: "simulated", is_armed: true });
    }

    /// Resets the machine if its watchdog has expired, or else checks again at the deadline.
    fn check_watchdog(&mut self, id: usize) {
        let now = self.now();
        let Some(watchdog) = self.machines[id].watchdog else {
            return;
        };
        if watchdog.due > now {
            self.schedule_event(id, watchdog.due - now, MachineEvent::WatchdogDue);
            return;
        }
        // With a slow clock, the watchdog comes just before the node's own reset.
        if !self.explains_reset(id, ResetReason::ReleaseOverdue) {
            self.checks.check_watchdog_reset(now, id);
        }
        self.reset(id, "its watchdog was not fed");
    }

    /// Handles the kernel's part of a frame. True if PID 1 gets it too.
    fn receive_in_kernel(&mut self, id: usize, port: u8, frame: &[u8]) -> bool {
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
        Kernel::reaches_pid1(frame)
    }

    /// Reports a heartbeat that reached PID 1 to the checkers.
    fn record_heartbeat(&mut self, id: usize, frame: &crate::origin::Frame) {
        let Some(origin) = &frame.origin else {
            return;
        };
        let now = self.now();
        self.checks.handle_heartbeat(now, id, origin, &self.machines);
        self.machines[id].record_heartbeat(origin);
    }

    /// Checks a node after its step.
    fn check_after_step(&mut self, id: usize) {
        let now = self.now();
        self.record_stored_settings(id);
        if self.checks.take_epoch_turn(now, id)
            && let Some(node) = &self.machines[id].node
        {
            let engine = node.engine();
            self.checks.check_epochs(now, id, engine, &self.machines);
            self.facts.replays.insert(id, engine.counters().replayed);
            self.facts.slow_witness |=
                engine.slow_witness(self.machines[id].clock.local(now)).is_some();
            if let Some(view) = engine.view() {
                self.facts.record_view(now, id, view.epoch);
                self.machines[id].has_met |= view.members.len() > 1;
            }
        }
    }
}
