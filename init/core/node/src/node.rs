//! The event pump: it takes one input and gives out all its effects, always in the same order.
//!
//! [`Node::handle`] gives an input to the part that it concerns. [`Node::poll`] then carries
//! the effects from part to part, one at a time: first the log, then frames to send, then
//! requests to helpers and to services. The engine's next effect comes only after all of
//! these. So when the engine's last effect of a tick, feeding the watchdog, comes out,
//! everything that the engine decided before has left the node.

use core::fmt::Write as _;

use heapless::String;
use kodo_engine::surface::{ActionReason, Effect, Event, Health, ResetReason};
use kodo_engine::{BootId, Engine, Now, PathId};
use kodo_netstack::{Ingress, Mac, Stack, Transmit};
use kodo_resource::service::Supervisor;
use kodo_resource::vip::{Vip, VipEvent};
use kodo_resource::volume::{self, Volume};

use crate::answer::RequestResult;
use crate::config::{Config, NodeStagingError, PathEndpoint};
use crate::deferral::Deferrals;
use crate::departure::{HandoverState, PendingHalt, RebootBlocker};
use crate::fact::{EventKind, LogClass};
use crate::failure::StartAttempts;
use crate::flood::FloodMeter;
use crate::hold::ServiceHold;
use crate::ids::Token;
use crate::io::{
    ActError, Action, Drill, HaltAction, Input, Line, Output, Port, ReplicaStatus, UnservedCounts,
};
use crate::log::Log;
use crate::planned_move::{DelayedStop, NeighbourMacs, VipGate};
use crate::requests::Requests;
use crate::restart::Restarts;
use crate::routes::Routing;
use crate::service_set::ServiceSet;
use crate::trial::Trial;
use crate::volume_facts::VolumeFacts;
use crate::{limits, status};

/// One node. Call [`Node::handle`], then [`Node::poll`] until `None`, then sleep until
/// [`Node::poll_deadline`] or the next input. `now` must not go back. Only a status allocates.
#[derive(Debug)]
pub struct Node {
    pub(crate) config: Config,
    /// The configuration under the staged cluster file.
    pub(crate) staged: Option<Config>,
    /// The answer to the latest [`Input::Stage`], until it is given out.
    pub(crate) stage_result: Option<(Token, Result<u64, NodeStagingError>)>,
    pub(crate) engine: Engine,
    pub(crate) supervisor: Supervisor,
    pub(crate) netstack: Stack,
    pub(crate) log: Log,
    pub(crate) requests: Requests,
    pub(crate) now: Now,
    pub(crate) watchdog: Option<(status::Name, Now)>,
    /// Whether the kernel's gate is in place.
    pub(crate) gate: bool,
    /// Reason for the health that this node reports, or for a worse one that is about to follow.
    pub(crate) health_cause: String<{ limits::HEALTH_CAUSE }>,
    pub(crate) vips: [Vip; limits::VIPS],
    /// Whether the net helper is changing the addresses of a VIP that is up.
    pub(crate) rebinding: [bool; limits::VIPS],
    pub(crate) volumes: [Volume; limits::VOLUMES],
    /// The replicas of the volumes here.
    pub(crate) replicas: [(ReplicaStatus, VolumeFacts); limits::VOLUMES],
    pub(crate) holds: [ServiceHold; limits::VOLUMES],
    pub(crate) restarts: Restarts,
    pub(crate) deferrals: Deferrals,
    pub(crate) trial: Trial,
    /// The number of `kodo run` commands in progress for each service.
    pub(crate) runs: [u8; limits::SERVICES],
    pub(crate) attempts: [StartAttempts; limits::SERVICES],
    pub(crate) gates: [VipGate; limits::VIPS],
    pub(crate) delayed_stops: [Option<DelayedStop>; limits::SERVICES],
    /// The services whose stop waits until the VIPs of their group have drained.
    pub(crate) awaiting_drain: ServiceSet,
    pub(crate) neighbours: NeighbourMacs,
    pub(crate) routing: Routing,
    pub(crate) meter: FloodMeter,
    /// The VIPs that were removed here, and may have left connections behind. One bit each.
    pub(crate) abandoned: u128,
    /// The instances with a role that are restarted on purpose. One bit each.
    pub(crate) restarting: u128,
    /// Token of the latest probe of each service, until it is answered.
    pub(crate) probes: [Option<Token>; limits::SERVICES],
    /// The answer to an operator's request, until it is given out.
    pub(crate) answer: Option<(Token, RequestResult)>,
    /// The fault that an operator ordered, and when it happens.
    pub(crate) drill: Option<(Now, Drill)>,
    pub(crate) halt: Option<PendingHalt>,
    /// The handover that precedes leaving, and why the last one was cancelled.
    pub(crate) departure: Option<HandoverState>,
    pub(crate) cancelled: Option<RebootBlocker>,
    /// The boot of each other node whose reset has been logged.
    pub(crate) announced_resets: [Option<BootId>; kodo_engine::limits::NODES],
    fatal: Option<ResetReason>,
}

impl Node {
    /// A node that has just booted. `boot` is random and never reused. `seed` spreads timers.
    #[must_use]
    pub fn new(config: Config, boot: u64, seed: u64, now: Now) -> Node {
        Node {
            engine: Engine::new(config.engine.clone(), BootId(boot), seed, now),
            supervisor: Supervisor::new(config.supervisor.clone(), seed),
            netstack: Stack::new(config.netstack.clone(), seed),
            config,
            staged: None,
            stage_result: None,
            log: Log::default(),
            requests: Requests::default(),
            now,
            watchdog: None,
            gate: false,
            health_cause: String::new(),
            vips: [Vip::default(); limits::VIPS],
            rebinding: [false; limits::VIPS],
            volumes: [Volume::default(); limits::VOLUMES],
            replicas: Default::default(),
            holds: Default::default(),
            restarts: Restarts::default(),
            deferrals: Deferrals::new(),
            trial: Trial::default(),
            runs: [0; limits::SERVICES],
            attempts: [StartAttempts::default(); limits::SERVICES],
            gates: [VipGate::default(); limits::VIPS],
            delayed_stops: [None; limits::SERVICES],
            awaiting_drain: ServiceSet::default(),
            neighbours: [[None; limits::PORTS]; kodo_engine::limits::NODES],
            routing: Routing::new(),
            meter: FloodMeter::default(),
            abandoned: 0,
            restarting: 0,
            probes: [None; limits::SERVICES],
            answer: None,
            drill: None,
            halt: None,
            departure: None,
            cancelled: None,
            announced_resets: [None; _],
            fatal: None,
        }
    }

    /// Handles one input.
    ///
    /// # Panics
    /// When `now` goes back, which is a bug of the caller.
    pub fn handle(&mut self, now: Now, input: Input<'_>) {
        assert!(now >= self.now, "time went back: {:?} after {:?}", now, self.now);
        let gap = now.saturating_sub(self.engine.poll_deadline().max(self.now));
        if gap >= self.config.engine.timing.warntime {
            self.supervisor.handle_stall(gap);
            self.requests.handle_stall(gap);
        }
        self.now = now;
        match input {
            Input::Packet(port, frame) => self.handle_packet(port, frame),
            Input::Serial(line, bytes) => self.handle_serial(line, bytes),
            Input::PortReady(port, mac) => {
                self.netstack.handle_port(now, port, Some(Mac(mac)));
                self.report_port_state(port);
                self.handle_port_ready(port);
            }
            Input::PortGone(port) => {
                self.netstack.handle_port(now, port, None);
                self.report_port_state(port);
            }
            Input::Carrier(port, up) => {
                self.netstack.handle_carrier(now, port, up);
                self.report_port_state(port);
            }
            Input::LineReady(line, up) => {
                if let Some(path) = self.path_of(PathEndpoint::Line(line)) {
                    self.engine.handle_carrier(now, path, up);
                }
            }
            Input::Done(token, result) => {
                if let Some(action) = self.requests.take_answered(token) {
                    self.handle_action_result(&action, result);
                }
            }
            Input::Exited(service, exit) => self.handle_exited(service, exit),
            Input::Probed(token, result) => self.handle_probed(token, result),
            Input::Examined(service, finding) => self.handle_examined(service, finding),
            Input::Copy(volume, replica) => self.handle_replica_status(volume, replica),
            Input::Volume(volume, facts) => self.handle_volume_facts(volume, facts),
            Input::Hold(volume, wanted) => self.set_volume_hold(volume, wanted),
            Input::Run(service, begins) => self.handle_run(service, begins),
            Input::Fenced(node, off) => self.engine.handle_fenced(now, node, off),
            Input::Power(node, off) => self.engine.handle_power(now, node, off),
            Input::Frames(port, frames) => self.handle_frames(port, frames),
            Input::Operator(token, request) => self.handle_request(token, request),
            Input::Stage(token, next) => self.stage(token, next),
            Input::Trial(event) => self.handle_trial(event),
            Input::Watchdog { is_armed: false, .. } => {
                self.engine.handle_watchdog_failure(now);
                self.watchdog = None;
            }
            Input::Watchdog { granted, name, is_armed: true } => {
                self.engine.handle_watchdog(now, granted);
                self.watchdog = Some((status::name(name), granted));
            }
            Input::Health(health, why) => self.handle_health(health, why),
            Input::StateFound(slots) => self.engine.handle_state(now, slots),
            Input::StateWritten(serial, result) => {
                self.engine.handle_written(now, serial, result);
            }
            Input::StateGone => self.engine.handle_state_gone(now),
            Input::Gate(is_attached) => {
                self.gate = is_attached;
                self.engine.handle_gate(now, is_attached);
            }
            Input::Speaker(event) => self.handle_speaker(event),
            Input::Servers(all) => self.report_servers(all),
            Input::HelperLost(helper) => {
                // Without the helper nothing can be stopped any more.
                let text = format_args!("the {helper} helper died: this node resets itself");
                self.log.write(now, LogClass::alert(EventKind::Reset, helper), text);
                self.fatal = Some(ResetReason::HelperLost);
            }
            Input::Note(class, text) => self.log.write(now, class.clone(), format_args!("{text}")),
            Input::Timer => self.handle_timer(),
            Input::PowerButton => self.begin_shutdown(HaltAction::PowerOff, "power button"),
        }
        self.netstack
            .slow_down_pings(self.engine.renewed_until(), self.config.engine.timing.keepalive);
    }

    /// The next output, until `None`.
    pub fn poll(&mut self) -> Option<Output> {
        loop {
            if let Some(line) = self.log.poll() {
                return Some(Output::Log(line));
            }
            if let Some(fatal) = self.fatal.take() {
                return Some(Output::Reset(fatal));
            }
            // The gate opens before the announcement that has to pass it.
            if let Some(gate) = self.poll_gate() {
                return Some(gate);
            }
            // The answer comes before the activation that it may cause at once.
            if let Some((token, stage_result)) = self.stage_result.take() {
                return Some(Output::Staged(token, stage_result));
            }
            if let Some(transmit) = self.netstack.poll_transmit() {
                return Some(match transmit {
                    Transmit::Port(port, frame) => Output::Packet(port, frame),
                    Transmit::Line(line, bytes) => Output::Serial(line, bytes),
                });
            }
            // A rollback comes before the next start, and a deferral before its drain.
            if let Some(output) = self.trial.poll() {
                return Some(output);
            }
            if let Some(output) = self.deferrals.poll() {
                return Some(output);
            }
            if let Some((token, action)) = self.requests.poll() {
                return Some(Output::Act(token, action));
            }
            if let Some(event) = self.netstack.poll_event() {
                self.handle_netstack_event(event);
            } else if self.rebind_next_vip() || self.report_peering() || self.report_restarted() {
                continue;
            } else if let Some(event) = self.supervisor.poll_event() {
                self.handle_service_event(event);
            } else if let Some(action) = self.supervisor.poll_action() {
                if let Some(output) = self.perform_service_action(action) {
                    return Some(output);
                }
            } else if let Some(effect) = self.engine.poll_effect() {
                if let Some(output) = self.perform(effect) {
                    return Some(output);
                }
            } else if !(self.advance_holds()
                || self.advance_restart()
                || self.advance_trial()
                || self.advance_deferrals()
                || self.stop_drained_service())
            {
                // One by one, because an output is large, and a chain of options would copy it at
                // each link.
                for poll in [
                    Node::poll_routing,
                    Node::poll_disconnect,
                    Node::poll_flood_meter,
                    Node::poll_operator,
                ] {
                    if let Some(output) = poll(self) {
                        return Some(output);
                    }
                }
                return None;
            }
        }
    }

    /// When the next [`Input::Timer`] is due.
    #[must_use]
    pub fn poll_deadline(&self) -> Now {
        [
            self.netstack.poll_deadline(),
            self.supervisor.poll_deadline(),
            self.requests.deadline(),
            self.drill.map(|(at, _)| at),
            self.planned_moves_deadline(),
            self.departure_deadline(),
            self.deferrals.deadline(),
            self.trial.deadline(self.now),
        ]
        .into_iter()
        .flatten()
        .fold(self.engine.poll_deadline(), Now::min)
    }

    /// Runs all timers. The engine comes last, so that it decides on the newest reports.
    fn handle_timer(&mut self) {
        self.netstack.handle_timer(self.now);
        self.extend_blocked_timeouts();
        self.supervisor.handle_timer(self.now);
        while let Some(action) = self.requests.take_overdue(self.now) {
            self.handle_action_result(&action, Err(ActError::Overdue));
        }
        self.end_planned_moves();
        self.end_leaving_routes();
        self.engine.handle_timer(self.now);
        self.check_departure();
        self.defend_vips();
        self.watch_floods();
    }

    /// Passes a health reading on. Keeps its reason only if the reading is at least as bad as the
    /// health that this node still reports.
    fn handle_health(&mut self, health: Health, why: &str) {
        if health != Health::Green && health >= self.engine.health(self.config.engine.me) {
            self.health_cause = status::name(why);
        }
        self.engine.handle_health(self.now, health);
    }

    /// Passes the health of the real servers to the engine. Entries in `all` for the same group are
    /// combined.
    fn report_servers(&mut self, all: &[(status::Name, UnservedCounts)]) {
        for (id, group) in self.config.engine.group_ids().zip(&self.config.engine.groups) {
            let own =
                all.iter().filter(|(name, _)| *name == group.name).map(|(_, unserved)| *unserved);
            self.engine.handle_servers(self.now, id, own.reduce(UnservedCounts::and));
        }
    }

    /// Passes a frame to the netstack, and any heartbeat or witness answer in it to the engine.
    fn handle_packet(&mut self, port: Port, frame: &[u8]) {
        let path = self.path_of(PathEndpoint::Port(port));
        let (payload, source) = match self.netstack.handle_packet(self.now, port, frame) {
            Ingress::Heartbeat { payload, source } => (payload, source),
            Ingress::Answer { payload } => {
                // The engine counts rejected answers.
                let _ = self.engine.handle_witness(self.now, payload);
                return;
            }
            Ingress::Done => return,
        };
        if let Some(notice) = self.engine.open_notice(payload) {
            return self.log_reset_notice(notice);
        }
        let sender = path.and_then(|path| self.engine.handle_frame(self.now, path, payload).ok());
        if let Some(node) = sender {
            if let Some(source) = source {
                self.netstack.learn_member(source);
                self.learn_neighbour(node, port, source.0);
            }
            self.keep_returning_services();
        }
    }

    fn handle_serial(&mut self, line: Line, mut bytes: &[u8]) {
        let Some(path) = self.path_of(PathEndpoint::Line(line)) else {
            return;
        };
        while let Some(payload) = self.netstack.handle_serial(line, &mut bytes) {
            // The engine counts rejected frames.
            let _ = self.engine.handle_frame(self.now, path, payload);
        }
    }

    /// Tells the engine whether the path on a port is usable.
    fn report_port_state(&mut self, port: Port) {
        if let Some(path) = self.path_of(PathEndpoint::Port(port)) {
            let usable = self.netstack.is_usable(port);
            self.engine.handle_carrier(self.now, path, usable);
        }
    }

    /// The heartbeat path that ends at this port or serial line.
    fn path_of(&self, wire: PathEndpoint) -> Option<PathId> {
        (0..)
            .map(PathId)
            .zip(&self.config.paths)
            .find_map(|(path, end)| (*end == Some(wire)).then_some(path))
    }

    /// Carries out one effect of the engine, or returns it as an output.
    fn perform(&mut self, effect: Effect) -> Option<Output> {
        match effect {
            Effect::Send(path, frame) => {
                if let Some(wire) = self.config.paths[path.index()] {
                    // The netstack counts what it cannot send. The next heartbeat tries again.
                    self.netstack.send(self.now, wire, &frame);
                }
            }
            Effect::Ask(question) => {
                // The netstack counts what it cannot send. The next keepalive asks again.
                self.netstack.send_witness(self.now, &question);
            }
            Effect::Start(resource, reason) => self.start(resource, reason),
            Effect::Stop(resource, reason) => self.stop(resource, reason),
            Effect::Prepare(resource) => self.prepare(resource),
            Effect::Announce(resource) => self.announce(resource),
            Effect::Gate(resource, until) => self.set_gate_deadline(resource, until),
            Effect::Fence(node) => return Some(Output::Fence(node)),
            Effect::QueryPower(node) => return Some(Output::QueryPower(node)),
            Effect::GoAlone(resource) => return self.go_alone(resource),
            Effect::Persist(serial, table) => return Some(Output::Persist(serial, table)),
            Effect::FeedWatchdog => {
                self.routing.is_fed = true;
                return Some(Output::FeedWatchdog);
            }
            Effect::ResetSelf(fatal) => return Some(Output::Reset(fatal)),
            Effect::Adopted(hash) => return self.adopt(hash),
            Effect::Log(event) => {
                let config = &self.config.engine;
                let why = &self.health_cause;
                let is_unhealthy =
                    matches!(event, Event::Health { health } if health != Health::Green);
                let class = self.classify(&event);
                self.log.write_with(self.now, class, |out| {
                    event.text(config, out)?;
                    if is_unhealthy { write!(out, ": {why}") } else { Ok(()) }
                });
            }
        }
        None
    }

    /// Handles an event of the netstack.
    fn handle_netstack_event(&mut self, event: kodo_netstack::Event) {
        use kodo_netstack::Event;
        match event {
            Event::AddressFree(vip) => self.handle_vip_free(vip),
            Event::AddressTaken(vip, address, mac) => self.handle_vip_taken(vip, address, mac),
            Event::Conflict(_, address, mac) => {
                let suffix = ", a node of this cluster";
                self.log_address_conflict(address, mac, "has two owners on the LAN", suffix);
            }
            Event::Answered { sent, .. } => self.engine.handle_ping(self.now, sent),
        }
    }

    /// Handles the answer of a helper, or its absence.
    fn handle_action_result(&mut self, action: &Action, result: Result<(), ActError>) {
        if let Err(error) = result {
            let action = action.describe(&self.config);
            let text = format_args!("{action} failed: {error}");
            self.log.write(self.now, LogClass::WARN, text);
        }
        match action {
            Action::Bind(vip, _) => self.step_vip(*vip, VipEvent::Added(result.is_ok())),
            Action::Rebind(vip, _) => self.handle_rebound(*vip, result.is_ok()),
            Action::Unbind(vip) => {
                self.abandoned |= 1 << vip.0;
                self.step_vip(*vip, VipEvent::Removed(result.is_ok()));
            }
            Action::Flush(vip) => self.handle_flushed(*vip),
            Action::Drain(service) => self.deferrals.handle_drained(*service),
            Action::DrainVip(vip) => self.handle_vip_drained(*vip),
            Action::Mount(id, reason) => {
                self.step_volume(*id, volume::VolumeEvent::Mounted(result.is_ok()), *reason);
            }
            Action::Unmount(id) => {
                self.step_volume(
                    *id,
                    volume::VolumeEvent::Unmounted(result.is_ok()),
                    ActionReason::Move,
                );
            }
            _ => self.handle_service_result(action, result.is_ok()),
        }
    }
}
