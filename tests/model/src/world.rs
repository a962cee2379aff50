//! One tick of the world: the nodes' actions between two moves of the environment.
//!
//! Owns virtual time. Everything that is due happens at its instant and in a fixed order, so a
//! state and a move have exactly one successor.

use core::time::Duration;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use kodo_engine::claims::TenureState;
use kodo_engine::surface::{Command, Effect, Event, RejectReason};
use kodo_engine::witness::{Codec, WitnessVerdict};
use kodo_engine::{Engine, NodeId, PathId, ResourceId};

use crate::judge::{BrokenPromise, CoverageMark, LastHeartbeat, SafetyChecker};
use crate::setting::{
    CLUSTER, GROUP, LATENCY, LINK, ModelConfig, NODES, Policy, SERVICE, TICK, VIP, VOLUME,
    WITNESS_KEY, nanos,
};
use crate::state::{HashedEngine, Message, Node, Payload, ResourceOutcome, State, boot_id};

/// The most events within one tick. An endless exchange of frames is a bug in the engine's rate
/// limit, or in this world.
const MAX_EVENTS: u32 = 1000;

/// Where a story is written, one line for each event.
pub(crate) type EventLog<'a> = Option<&'a mut Vec<String>>;

/// A tick in progress.
pub(crate) struct World<'a> {
    pub(crate) setting: &'a ModelConfig,
    pub(crate) state: State,
    event_log: EventLog<'a>,
}

/// The state one tick later. An engine is large, so it is copied only if another state shares it.
pub(crate) fn tick(setting: &ModelConfig, state: State, event_log: EventLog<'_>) -> State {
    let mut world = World { setting, state, event_log };
    world.state.environment.next = 0;
    world.state.environment.idle = world.state.environment.idle.saturating_add(1);
    world.state.judge.marks = 0;
    let end = world.state.now + TICK;
    world.deliver_queued_messages();
    world.replicate();
    world.advance_resize();
    let mut events = 0;
    while world.state.judge.broken.is_none() && world.step(end) {
        events += 1;
        assert!(events < MAX_EVENTS, "the world spins at {}", world.state.now);
    }
    world.state.now = end;
    world.finish_tick();
    world.state
}

impl World<'_> {
    /// Handles the next event before `end`, if there is one.
    fn step(&mut self, end: u64) -> bool {
        let due = (0..self.state.nodes.len()).filter_map(|n| self.next_deadline(n));
        let messages = self.state.messages.iter().map(|message| message.at);
        let Some(next) = due.chain(messages).min().filter(|next| *next < end) else {
            return false;
        };
        self.state.now = self.state.now.max(next);
        self.deliver_due_messages();
        for n in 0..self.state.nodes.len() {
            self.handle_node_timers(n);
        }
        self.write_to_primaries();
        self.state.judge.check_owners(self.state.now, &self.state.nodes, self.setting);
        true
    }

    /// When a node wants to run next.
    fn next_deadline(&self, n: usize) -> Option<u64> {
        let node = &self.state.nodes[n];
        if let Some(at) = node.boots_at {
            return Some(at);
        }
        if !node.is_running() {
            return None;
        }
        let timer = node.world_time(nanos(self.engine(n).poll_deadline()));
        Some(match self.setting.policy {
            Policy::Ping => timer.min(node.next_ping),
            _ => timer,
        })
    }

    pub(crate) fn engine(&self, n: usize) -> &Engine {
        &self.state.nodes[n].instance.as_ref().expect("switched on").engine
    }

    /// The time on a node's clock.
    fn local_time(&self, n: usize) -> Duration {
        Duration::from_nanos(self.state.nodes[n].local_time(self.state.now))
    }

    /// Handles a node's own events: boot, timer, ping request.
    fn handle_node_timers(&mut self, n: usize) {
        let now = self.state.now;
        if self.state.nodes[n].boots_at.is_some_and(|at| at <= now) {
            self.boot(n);
        }
        if !self.state.nodes[n].is_running() {
            return;
        }
        if self.setting.policy == Policy::Ping && now >= self.state.nodes[n].next_ping {
            self.state.nodes[n].next_ping = now + TICK;
            let is_cut_off = self.state.environment.cut != 0
                && self.state.resizing.is_some_and(|resizing| resizing.favoured != n);
            if self.state.environment.reach & (1 << n) != 0 && !is_cut_off {
                let node = &self.state.nodes[n];
                let asked = node.local_time(now);
                let incarnation = node.incarnations;
                self.deliver_later(n, LATENCY, Payload::Pong { asked, incarnation });
            }
        }
        if self.is_due(n) {
            self.apply_input(n, Engine::handle_timer);
        }
    }

    fn is_due(&self, n: usize) -> bool {
        self.engine(n).poll_deadline() <= self.local_time(n)
    }

    /// Starts a new incarnation of a node. If this were inlined, the engine on its stack would be
    /// probed page by page for every event.
    #[inline(never)]
    fn boot(&mut self, n: usize) {
        let now = self.state.now;
        let node = &mut self.state.nodes[n];
        node.boots_at = None;
        node.incarnations += 1;
        node.booted = now;
        node.paused_for = 0;
        node.next_ping = now;
        let incarnation = node.incarnations;
        self.log(n, || format!("boots, life {incarnation}"));
        let config = self.state.resizing.map_or_else(
            || self.setting.config(n),
            |resizing| resizing.stored[n].config(self.setting, n),
        );
        let boot = boot_id(n, incarnation);
        self.state.judge.handle_boot(n);
        let engine = Box::new(Engine::new(config, boot, boot.0, Duration::ZERO));
        self.state.nodes[n].instance = Some(Arc::new(HashedEngine::new(engine)));
        self.apply_input(n, |engine, now| engine.handle_carrier(now, LINK, true));
        self.apply_input(n, |engine, now| engine.handle_gate(now, true));
        if self.setting.mirrored {
            let table = Arc::clone(&self.state.nodes[n].table);
            self.apply_input(n, |engine, now| engine.handle_state(now, [&table, &[]]));
        }
    }

    /// Delivers the messages that have arrived.
    fn deliver_due_messages(&mut self) {
        let now = self.state.now;
        while let Some(index) = self.state.messages.iter().position(|message| message.at <= now) {
            let Message { to, payload, .. } = self.state.messages.remove(index);
            if let Payload::Question { from, bytes } = payload {
                self.ask_witness(from, &bytes);
            } else if let Payload::PowerOff { incarnation } = payload {
                self.log(to, || "is fenced".into());
                self.power_off(to, incarnation);
            } else if self.state.nodes[to].is_halted() {
                self.state.nodes[to].inbox.push(payload);
            } else if self.state.nodes[to].instance.is_some() {
                self.receive(to, payload);
            }
        }
    }

    /// Whether a node counts another one as a member of its view.
    fn is_in_view_of(&self, n: usize, other: usize) -> bool {
        self.engine(n).is_member(NodeId::from_index(other))
    }

    /// Passes a question to the witness, and sends the answer back.
    fn ask_witness(&mut self, from: usize, bytes: &[u8]) {
        let now = self.state.now;
        let codec = Codec::new(CLUSTER, &WITNESS_KEY);
        let Some(witness) = &mut self.state.witness else {
            return;
        };
        let Ok(question) = codec.question(bytes) else {
            return;
        };
        let Ok(answer) = witness.granter.judge(witness.clock(now), &question) else {
            return;
        };
        // The next answer shows it.
        if let Some(table) = witness.granter.unstored() {
            witness.granter.handle_stored(Some(table));
        }
        if answer.word != WitnessVerdict::Idle {
            self.log(from, || format!("the witness says {:?}", answer.word));
        }
        let bytes = codec.answer(&answer)[..].into();
        self.deliver_later(from, LATENCY, Payload::Answer { bytes });
    }

    /// Delivers the waiting messages to machines that continue.
    fn deliver_queued_messages(&mut self) {
        for n in 0..self.state.nodes.len() {
            if !self.state.nodes[n].is_running() {
                continue;
            }
            if !self.state.nodes[n].inbox.is_empty() && self.is_due(n) {
                // The worst order: the missed timer comes before the missed messages.
                self.apply_input(n, Engine::handle_timer);
            }
            for payload in std::mem::take(&mut self.state.nodes[n].inbox) {
                if self.state.nodes[n].instance.is_some() {
                    self.receive(n, payload);
                }
            }
        }
    }

    /// Passes a message to a node's engine, unless it is for an earlier incarnation.
    fn receive(&mut self, n: usize, payload: Payload) {
        let incarnations = self.state.nodes[n].incarnations;
        match payload {
            Payload::Frame { from, incarnation, tenure, holds, bytes } => {
                let before = self.is_in_view_of(n, from);
                let (result, effects) =
                    self.call_engine(n, |engine, now| engine.handle_frame(now, LINK, &bytes));
                let is_member = before || self.is_in_view_of(n, from);
                match result {
                    Some(Ok(_)) => {
                        // The judge records the heartbeat before its effects are performed.
                        let State { judge, nodes, now, .. } = &mut self.state;
                        let at = nodes[n].local_time(*now);
                        let heard = LastHeartbeat { incarnation, tenure, holds, at };
                        let stop_deadline =
                            now.saturating_add(self.setting.release_bound() * 102 / 100);
                        let stop_deadline = nodes[n].is_active.then_some(stop_deadline);
                        judge.handle_heartbeat(n, from, heard, is_member, stop_deadline);
                        self.log(n, || format!("hears node{}", from + 1));
                    }
                    Some(Err(reject)) => {
                        // Only a pause excuses the refusal. Without an old replica, the node goes
                        // on alone and so ends it sooner. With a voter, no timer ends it.
                        self.state.judge.has_refused_peer |= reject == RejectReason::Twin
                            && self.state.nodes[n].paused_for > 0
                            && self.setting.mirrored
                            && self.setting.policy != Policy::Quorum;
                        self.log(n, || format!("rejects node{}: {reject:?}", from + 1));
                    }
                    None => {}
                }
                self.perform_effects(n, effects);
                self.keep_returning_service(n);
            }
            Payload::Service(report) => {
                self.apply_input(n, |engine, now| {
                    engine.handle_report(now, SERVICE, report.to_report());
                });
            }
            Payload::Switchover => self.apply_input(n, |engine, now| {
                // A refusal is as good a history as any.
                let _ =
                    engine.handle_command(now, Command::Move(GROUP, NodeId::from_index(n), false));
            }),
            Payload::Fenced => self.apply_input(n, |engine, now| {
                engine.handle_fenced(now, NodeId::from_index(1 - n), true);
            }),
            Payload::Power { is_off } => self.apply_input(n, |engine, now| {
                engine.handle_power(now, NodeId::from_index(1 - n), is_off);
            }),
            Payload::Report { report, incarnation } if incarnation == incarnations => {
                if report == ResourceOutcome::Stopped {
                    self.state.nodes[n].is_active = false;
                    self.state.judge.end_tenure(n);
                    self.log(n, || "no longer acts".into());
                }
                self.apply_input(n, |engine, now| {
                    engine.handle_report(now, VIP, report.to_report());
                });
            }
            Payload::Volume { report, incarnation } if incarnation == incarnations => {
                self.apply_input(n, |engine, now| {
                    engine.handle_report(now, VOLUME, report.to_report());
                });
            }
            Payload::Written { serial, table } => {
                self.state.nodes[n].table = table;
                self.apply_input(n, |engine, now| engine.handle_written(now, serial, Ok(())));
            }
            Payload::ReplicaStatus { status, incarnation } if incarnation == incarnations => {
                self.log(n, || format!("its copy: {status:?}"));
                self.apply_input(n, |engine, now| {
                    engine.handle_replica_status(now, VOLUME, status);
                });
            }
            Payload::Pong { asked, incarnation } if incarnation == incarnations => {
                let asked = Duration::from_nanos(asked);
                self.apply_input(n, |engine, now| engine.handle_ping(now, asked));
            }
            Payload::Answer { bytes } => {
                let (result, effects) =
                    self.call_engine(n, |engine, now| engine.handle_witness(now, &bytes));
                if let Some(Err(reject)) = result {
                    self.log(n, || format!("rejects the witness: {reject:?}"));
                }
                self.perform_effects(n, effects);
            }
            Payload::Report { .. }
            | Payload::Volume { .. }
            | Payload::ReplicaStatus { .. }
            | Payload::Pong { .. }
            | Payload::PowerOff { .. }
            | Payload::Question { .. } => {}
        }
    }

    /// Gives an input to an engine, and performs its effects.
    pub(crate) fn apply_input(&mut self, n: usize, give: impl FnOnce(&mut Engine, Duration)) {
        let (_, effects) = self.call_engine(n, give);
        self.perform_effects(n, effects);
    }

    /// Gives an input to an engine. Returns the result, unless it panicked, and the effects.
    pub(crate) fn call_engine<T>(
        &mut self,
        n: usize,
        give: impl FnOnce(&mut Engine, Duration) -> T,
    ) -> (Option<T>, Vec<Effect>) {
        let local = self.local_time(n);
        let engine = Arc::make_mut(self.state.nodes[n].instance.as_mut().expect("a running node"))
            .engine_mut();
        let mut effects = Vec::new();
        let work = AssertUnwindSafe(|| {
            let result = give(engine, local);
            effects.extend(std::iter::from_fn(|| engine.poll_effect()));
            result
        });
        let result = catch_unwind(work).ok();

        if result.is_none() {
            self.state.judge.record_violation(BrokenPromise::Panicked);
            self.log(n, || "panics".into());
        }
        (result, effects)
    }

    /// Carries out the effects that a node's engine has returned.
    pub(crate) fn perform_effects(&mut self, n: usize, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Send(path, frame) => self.send_heartbeat(n, path, &frame),
                Effect::Start(VOLUME, _) => self.mount(n),
                Effect::Stop(VOLUME, _) => self.unmount(n),
                Effect::Start(SERVICE, _) => {
                    self.deliver_later(n, LATENCY, Payload::Service(ResourceOutcome::Started));
                }
                Effect::Stop(SERVICE, reason) => self.stop_service(n, reason),
                Effect::GoAlone(_) => self.go_alone(n),
                Effect::Start(resource, reason) => {
                    self.log(n, || format!("acts from now on ({reason:?})"));
                    self.start(n, resource);
                }
                Effect::Stop(resource, reason) => {
                    self.log(n, || format!("stops ({reason:?})"));
                    self.stop(n, resource);
                }
                Effect::ResetSelf(fatal) => {
                    self.log(n, || format!("resets itself: {fatal:?}"));
                    let is_overtaken = fatal == kodo_engine::surface::ResetReason::VolumeFrozen
                        && self.state.replicas.is_some_and(|replicas| replicas.is_overtaken(n));
                    if !is_overtaken {
                        self.state.judge.check_self_reset(n, self.state.now);
                    }
                    self.state.switch_off(n);

                    return;
                }
                Effect::Log(event) => self.handle_log_event(n, &event),
                Effect::Ask(question) => {
                    if self.state.environment.reach & (1 << n) != 0 {
                        let bytes = question[..].into();
                        self.deliver_later(n, LATENCY, Payload::Question { from: n, bytes });
                    }
                }
                Effect::Gate(resource, until) => {
                    assert_eq!(resource, VIP, "the address");
                    self.state.nodes[n].gate = nanos(until);
                }
                // It takes a tick, so that a crash can come first.
                Effect::Persist(serial, table) => {
                    self.deliver_later(
                        n,
                        TICK,
                        Payload::Written { serial, table: table[..].into() },
                    );
                }
                Effect::Fence(_) => self.fence(n),
                Effect::QueryPower(_) => self.query_power(n),
                Effect::Adopted(_)
                | Effect::Prepare(_)
                | Effect::Announce(_)
                | Effect::FeedWatchdog => {}
            }
        }
    }

    /// Starts the resource. It acts at once, which is the worst case for another owner.
    fn start(&mut self, n: usize, resource: ResourceId) {
        assert_eq!(resource, VIP, "the address");
        let epoch = self.engine(n).claim(GROUP).tenure;
        self.state.nodes[n].is_active = true;
        self.state.judge.begin_tenure(n, self.state.nodes[n].incarnations, epoch);
        self.report_vip(n, LATENCY, ResourceOutcome::Started);
    }

    /// Stops the resource. This cancels a start under way, and takes as long as the file allows.
    fn stop(&mut self, n: usize, resource: ResourceId) {
        assert_eq!(resource, VIP, "the address");
        let starts = |message: &Message| {
            message.to == n && matches!(message.payload, Payload::Report { .. })
        };
        self.state.messages.retain(|message| !starts(message));
        self.report_vip(n, self.setting.stop_duration(), ResourceOutcome::Stopped);
    }

    /// Sends a node the outcome of a start or a stop of the VIP.
    fn report_vip(&mut self, n: usize, after: u64, report: ResourceOutcome) {
        let incarnation = self.state.nodes[n].incarnations;
        self.deliver_later(n, after, Payload::Report { report, incarnation });
    }

    /// Sends a heartbeat to every node whose link from the sender works.
    fn send_heartbeat(&mut self, from: usize, path: PathId, bytes: &[u8]) {
        assert_eq!(path, LINK, "there is one path");
        let bytes: Arc<[u8]> = bytes.into();
        let claim = self.engine(from).claim(GROUP);
        let tenure = claim.tenure;
        let holds = claim.hold == TenureState::Holding;
        let incarnation = self.state.nodes[from].incarnations;
        let cut = self.setting.cut_links(self.state.environment.cut);
        for to in (0..self.state.nodes.len()).filter(|to| *to != from) {
            if cut & (1 << (from * NODES + to)) != 0 {
                continue;
            }
            let payload =
                Payload::Frame { from, incarnation, tenure, holds, bytes: Arc::clone(&bytes) };
            self.deliver_later(
                to,
                self.engine(from).staged().map_or(LATENCY, |_| crate::resize::SLOW_HOP),
                payload,
            );
        }
    }

    /// Schedules a message for node `to`.
    pub(crate) fn deliver_later(&mut self, to: usize, after: u64, payload: Payload) {
        let at = self.state.now + after;
        // Messages of the same instant stay in the order in which they were sent.
        let place = self.state.messages.partition_point(|message| message.at <= at);
        self.state.messages.insert(place, Message { at, to, payload });
    }

    /// Passes an event of a node's engine to the judge and to the event log.
    fn handle_log_event(&mut self, n: usize, event: &Event) {
        if let Event::Takeover { epoch, .. }
        | Event::Starting { epoch, .. }
        | Event::Resumed { epoch, .. } = event
        {
            let view = self.engine(n).view();
            let members: Vec<_> =
                view.iter().flat_map(|view| view.members.iter().map(NodeId::index)).collect();
            let State { judge, nodes, now, .. } = &mut self.state;
            judge.check_claim(n, nodes, *now, *epoch, &members, self.setting);
        }
        let judge = &mut self.state.judge;
        match event {
            Event::Takeover { .. } => judge.mark(CoverageMark::Takeover),
            Event::LeaseEnded { .. } => judge.mark(CoverageMark::LeaseEnded),
            Event::Superseded { .. } => judge.mark(CoverageMark::Superseded),
            Event::Starting { .. } if judge.known_epoch(n) > 0 => {
                judge.mark(CoverageMark::Handover);
            }
            Event::View { members, .. } if members.len() == self.state.nodes.len() => {
                judge.mark(CoverageMark::Rejoined);
            }
            _ => {}
        }
        if self.event_log.is_some() {
            let mut text = String::new();
            let written = event.text(self.engine(n).config(), &mut text);
            self.log(n, || match written {
                Ok(()) => text,
                Err(error) => error.to_string(),
            });
        }
    }

    /// Adds a line to the event log, if one is kept.
    fn log(&mut self, n: usize, text: impl FnOnce() -> String) {
        if let Some(event_log) = &mut self.event_log {
            let at = Duration::from_nanos(self.state.now).as_secs_f64();
            event_log.push(format!("{at:>8.3}  node{}  {}", n + 1, text()));
        }
    }

    /// Updates the judge at the end of the tick.
    fn finish_tick(&mut self) {
        let is_any_halted = self.state.nodes.iter().any(Node::is_halted);
        if self.state.environment.cut != 0 || is_any_halted {
            self.state.judge.record_partition(self.state.now);
        }
        let is_fault_free = self.setting.is_fault_free(&self.state);
        SafetyChecker::end_tick(&mut self.state, is_fault_free, self.setting);
    }
}
