//! One tick of the world: the nodes' actions between two moves of the environment.
//!
//! Owns virtual time. Everything that is due happens at its instant and in a fixed order, so a
//! state and a move have exactly one successor.

use core::time::Duration;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use kodo_engine::claims::Hold;
use kodo_engine::surface::{Command, Effect, Event};
use kodo_engine::witness::{Codec, Word};
use kodo_engine::{Engine, NodeId, PathId, ResourceId};

use crate::judge::{Broken, Heard, Judge, Mark};
use crate::setting::{
    CLUSTER, GROUP, HELD, HOP, LINK, NODES, Policy, SERVICE, Setting, TICK, VOLUME, WITNESS_KEY,
    nanos,
};
use crate::state::{Brain, Cargo, Flight, Node, Outcome, State, boot_id};

/// The most events within one tick. An endless exchange of frames is a bug in the engine's rate
/// limit, or in this world.
const EVENTS: u32 = 1000;

/// Where a story is written, one line for each event.
pub(crate) type Tape<'a> = Option<&'a mut Vec<String>>;

/// A tick in progress.
pub(crate) struct World<'a> {
    pub(crate) setting: &'a Setting,
    pub(crate) state: State,
    tape: Tape<'a>,
}

/// The state one tick later. An engine is large, so it is copied only if another state shares it.
pub(crate) fn tick(setting: &Setting, state: State, tape: Tape<'_>) -> State {
    let mut world = World { setting, state, tape };
    world.state.environment.next = 0;
    world.state.environment.idle = world.state.environment.idle.saturating_add(1);
    world.state.judge.marks = 0;
    let end = world.state.now + TICK;
    world.wake();
    world.replicate();
    world.resize();
    let mut events = 0;
    while world.state.judge.broken.is_none() && world.step(end) {
        events += 1;
        assert!(events < EVENTS, "the world spins at {}", world.state.now);
    }
    world.state.now = end;
    world.rest();
    world.state
}

impl World<'_> {
    /// Handles the next event before `end`, if there is one.
    fn step(&mut self, end: u64) -> bool {
        let due = (0..self.state.nodes.len()).filter_map(|n| self.due(n));
        let flights = self.state.flights.iter().map(|flight| flight.at);
        let Some(next) = due.chain(flights).min().filter(|next| *next < end) else {
            return false;
        };
        self.state.now = self.state.now.max(next);
        self.land();
        for n in 0..self.state.nodes.len() {
            self.turn(n);
        }
        self.write();
        self.state.judge.look(self.state.now, &self.state.nodes, self.setting);
        true
    }

    /// When a node wants to run next.
    fn due(&self, n: usize) -> Option<u64> {
        let node = &self.state.nodes[n];
        if let Some(at) = node.boots_at {
            return Some(at);
        }
        if !node.runs() {
            return None;
        }
        let timer = node.world(nanos(self.engine(n).poll_deadline()));
        Some(match self.setting.policy {
            Policy::Ping => timer.min(node.next_ping),
            _ => timer,
        })
    }

    pub(crate) fn engine(&self, n: usize) -> &Engine {
        &self.state.nodes[n].brain.as_ref().expect("switched on").engine
    }

    fn local(&self, n: usize) -> Duration {
        Duration::from_nanos(self.state.nodes[n].local(self.state.now))
    }

    /// Handles a node's own events: boot, timer, ping request.
    fn turn(&mut self, n: usize) {
        let now = self.state.now;
        if self.state.nodes[n].boots_at.is_some_and(|at| at <= now) {
            self.boot(n);
        }
        if !self.state.nodes[n].runs() {
            return;
        }
        if self.setting.policy == Policy::Ping && now >= self.state.nodes[n].next_ping {
            self.state.nodes[n].next_ping = now + TICK;
            let is_cut_off = self.state.environment.cut != 0
                && self.state.resizing.is_some_and(|resizing| resizing.favoured != n);
            if self.state.environment.reach & (1 << n) != 0 && !is_cut_off {
                let node = &self.state.nodes[n];
                let asked = node.local(now);
                let life = node.incarnations;
                self.fly(n, HOP, Cargo::Pong { asked, life });
            }
        }
        if self.is_due(n) {
            self.input(n, Engine::handle_timer);
        }
    }

    fn is_due(&self, n: usize) -> bool {
        self.engine(n).poll_deadline() <= self.local(n)
    }

    /// Inlined, the engine on its stack would be probed page by page for every event.
    #[inline(never)]
    fn boot(&mut self, n: usize) {
        let now = self.state.now;
        let node = &mut self.state.nodes[n];
        node.boots_at = None;
        node.incarnations += 1;
        node.booted = now;
        node.stood = 0;
        node.next_ping = now;
        let life = node.incarnations;
        self.say(n, || format!("boots, life {life}"));
        let config = self.state.resizing.map_or_else(
            || self.setting.config(n),
            |resizing| resizing.stored[n].config(self.setting, n),
        );
        let boot = boot_id(n, life);
        self.state.judge.life_begins(n);
        let engine = Box::new(Engine::new(config, boot, boot.0, Duration::ZERO));
        self.state.nodes[n].brain = Some(Arc::new(Brain::new(engine)));
        self.input(n, |engine, now| engine.handle_carrier(now, LINK, true));
        self.input(n, |engine, now| engine.handle_gate(now, true));
        if self.setting.mirrored {
            let table = Arc::clone(&self.state.nodes[n].table);
            self.input(n, |engine, now| engine.handle_state(now, [&table, &[]]));
        }
    }

    /// Delivers the messages that have arrived.
    fn land(&mut self) {
        let now = self.state.now;
        while let Some(index) = self.state.flights.iter().position(|flight| flight.at <= now) {
            let Flight { to, what, .. } = self.state.flights.remove(index);
            if let Cargo::Question { from, bytes } = what {
                self.ask(from, &bytes);
            } else if let Cargo::PowerOff { life } = what {
                self.say(to, || "is fenced".into());
                self.power_off(to, life);
            } else if self.state.nodes[to].stands() {
                self.state.nodes[to].inbox.push(what);
            } else if self.state.nodes[to].brain.is_some() {
                self.receive(to, what);
            }
        }
    }

    /// Whether a node counts another one as a member of its view.
    fn is_fellow(&self, n: usize, other: usize) -> bool {
        self.engine(n).is_member(NodeId::from_index(other))
    }

    /// Passes a question to the witness, and sends the answer back.
    fn ask(&mut self, from: usize, bytes: &[u8]) {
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
        if answer.word != Word::Idle {
            self.say(from, || format!("the witness says {:?}", answer.word));
        }
        let bytes = codec.answer(&answer)[..].into();
        self.fly(from, HOP, Cargo::Answer { bytes });
    }

    /// Delivers the waiting messages to machines that continue.
    fn wake(&mut self) {
        for n in 0..self.state.nodes.len() {
            if !self.state.nodes[n].runs() {
                continue;
            }
            if !self.state.nodes[n].inbox.is_empty() && self.is_due(n) {
                // The worst order: the missed timer comes before the missed messages.
                self.input(n, Engine::handle_timer);
            }
            for what in std::mem::take(&mut self.state.nodes[n].inbox) {
                if self.state.nodes[n].brain.is_some() {
                    self.receive(n, what);
                }
            }
        }
    }

    fn receive(&mut self, n: usize, what: Cargo) {
        let incarnations = self.state.nodes[n].incarnations;
        match what {
            Cargo::Frame { from, life, tenure, holds, bytes } => {
                let before = self.is_fellow(n, from);
                let (result, effects) =
                    self.give(n, |engine, now| engine.handle_frame(now, LINK, &bytes));
                let fellow = before || self.is_fellow(n, from);
                match result {
                    Some(Ok(_)) => {
                        // Recorded before the consequences.
                        let State { judge, nodes, now, .. } = &mut self.state;
                        let at = nodes[n].local(*now);
                        let heard = Heard { life, tenure, holds, at };
                        let gone_by = now.saturating_add(self.setting.release() * 102 / 100);
                        let gone_by = nodes[n].acts.then_some(gone_by);
                        judge.heard(n, from, heard, fellow, gone_by);
                        self.say(n, || format!("hears node{}", from + 1));
                    }
                    Some(Err(reject)) => {
                        self.say(n, || format!("rejects node{}: {reject:?}", from + 1));
                    }
                    None => {}
                }
                self.perform(n, effects);
                self.keep_returning_service(n);
            }
            Cargo::Service(report) => {
                self.input(n, |engine, now| engine.handle_report(now, SERVICE, report.report()));
            }
            Cargo::Order => self.input(n, |engine, now| {
                // A refusal is as good a history as any.
                let _ =
                    engine.handle_command(now, Command::Move(GROUP, NodeId::from_index(n), false));
            }),
            Cargo::Fenced => self
                .input(n, |engine, now| engine.handle_fenced(now, NodeId::from_index(1 - n), true)),
            Cargo::Power { is_off } => self.input(n, |engine, now| {
                engine.handle_power(now, NodeId::from_index(1 - n), is_off);
            }),
            Cargo::Report { report, life } if life == incarnations => {
                if report == Outcome::Stopped {
                    self.state.nodes[n].acts = false;
                    self.state.judge.ends(n);
                    self.say(n, || "no longer acts".into());
                }
                self.input(n, |engine, now| {
                    engine.handle_report(now, HELD, report.report());
                });
            }
            Cargo::Volume { report, life } if life == incarnations => {
                self.input(n, |engine, now| {
                    engine.handle_report(now, VOLUME, report.report());
                });
            }
            Cargo::Written { serial, table } => {
                self.state.nodes[n].table = table;
                self.input(n, |engine, now| engine.handle_written(now, serial, Ok(())));
            }
            Cargo::Copy { status, life } if life == incarnations => {
                self.say(n, || format!("its copy: {status:?}"));
                self.input(n, |engine, now| engine.handle_replica_status(now, VOLUME, status));
            }
            Cargo::Pong { asked, life } if life == incarnations => {
                let asked = Duration::from_nanos(asked);
                self.input(n, |engine, now| engine.handle_ping(now, asked));
            }
            Cargo::Answer { bytes } => {
                let (result, effects) =
                    self.give(n, |engine, now| engine.handle_witness(now, &bytes));
                if let Some(Err(reject)) = result {
                    self.say(n, || format!("rejects the witness: {reject:?}"));
                }
                self.perform(n, effects);
            }
            Cargo::Report { .. }
            | Cargo::Volume { .. }
            | Cargo::Copy { .. }
            | Cargo::Pong { .. }
            | Cargo::PowerOff { .. }
            | Cargo::Question { .. } => {}
        }
    }

    /// Gives an input to an engine, and performs its effects.
    pub(crate) fn input(&mut self, n: usize, give: impl FnOnce(&mut Engine, Duration)) {
        let (_, effects) = self.give(n, give);
        self.perform(n, effects);
    }

    /// Gives an input to an engine. Returns the result, unless it panicked, and the effects.
    pub(crate) fn give<T>(
        &mut self,
        n: usize,
        give: impl FnOnce(&mut Engine, Duration) -> T,
    ) -> (Option<T>, Vec<Effect>) {
        let local = self.local(n);
        let engine =
            Arc::make_mut(self.state.nodes[n].brain.as_mut().expect("a running node")).change();
        let mut effects = Vec::new();
        let work = AssertUnwindSafe(|| {
            let result = give(engine, local);
            effects.extend(std::iter::from_fn(|| engine.poll_effect()));
            result
        });
        let result = catch_unwind(work).ok();

        if result.is_none() {
            self.state.judge.breaks(Broken::Panicked);
            self.say(n, || "panics".into());
        }
        (result, effects)
    }

    pub(crate) fn perform(&mut self, n: usize, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Send(path, frame) => self.send(n, path, &frame),
                Effect::Start(VOLUME, _) => self.mount(n),
                Effect::Stop(VOLUME, _) => self.unmount(n),
                Effect::Start(SERVICE, _) => self.fly(n, HOP, Cargo::Service(Outcome::Started)),
                Effect::Stop(SERVICE, reason) => self.stop_service(n, reason),
                Effect::GoAlone(_) => self.go_alone(n),
                Effect::Start(resource, reason) => {
                    self.say(n, || format!("acts from now on ({reason:?})"));
                    self.start(n, resource);
                }
                Effect::Stop(resource, reason) => {
                    self.say(n, || format!("stops ({reason:?})"));
                    self.stop(n, resource);
                }
                Effect::ResetSelf(fatal) => {
                    self.say(n, || format!("resets itself: {fatal:?}"));
                    let is_overtaken = fatal == kodo_engine::surface::Fatal::VolumeFrozen
                        && self.state.copies.is_some_and(|copies| copies.is_overtaken(n));
                    if !is_overtaken {
                        self.state.judge.resets(n, self.state.now);
                    }
                    self.state.switch_off(n);

                    return;
                }
                Effect::Log(event) => self.note(n, &event),
                Effect::Ask(question) => {
                    if self.state.environment.reach & (1 << n) != 0 {
                        let bytes = question[..].into();
                        self.fly(n, HOP, Cargo::Question { from: n, bytes });
                    }
                }
                Effect::Gate(resource, until) => {
                    assert_eq!(resource, HELD, "the address");
                    self.state.nodes[n].gate = nanos(until);
                }
                // It takes a tick, so that a crash can come first.
                Effect::Persist(serial, table) => {
                    self.fly(n, TICK, Cargo::Written { serial, table: table[..].into() });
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
        assert_eq!(resource, HELD, "the address");
        let epoch = self.engine(n).claim(GROUP).tenure;
        self.state.nodes[n].acts = true;
        self.state.judge.begins(n, self.state.nodes[n].incarnations, epoch);
        self.report(n, HOP, Outcome::Started);
    }

    /// Stops the resource. This cancels a start under way, and takes as long as the file allows.
    fn stop(&mut self, n: usize, resource: ResourceId) {
        assert_eq!(resource, HELD, "the address");
        let starts =
            |flight: &Flight| flight.to == n && matches!(flight.what, Cargo::Report { .. });
        self.state.flights.retain(|flight| !starts(flight));
        self.report(n, self.setting.stop(), Outcome::Stopped);
    }

    fn report(&mut self, n: usize, after: u64, report: Outcome) {
        let life = self.state.nodes[n].incarnations;
        self.fly(n, after, Cargo::Report { report, life });
    }

    fn send(&mut self, from: usize, path: PathId, bytes: &[u8]) {
        assert_eq!(path, LINK, "there is one path");
        let bytes: Arc<[u8]> = bytes.into();
        let claim = self.engine(from).claim(GROUP);
        let tenure = claim.tenure;
        let holds = claim.hold == Hold::Holding;
        let life = self.state.nodes[from].incarnations;
        let cut = self.setting.cut(self.state.environment.cut);
        for to in (0..self.state.nodes.len()).filter(|to| *to != from) {
            if cut & (1 << (from * NODES + to)) != 0 {
                continue;
            }
            let what = Cargo::Frame { from, life, tenure, holds, bytes: Arc::clone(&bytes) };
            self.fly(to, self.engine(from).staged().map_or(HOP, |_| crate::resize::SLOW_HOP), what);
        }
    }

    pub(crate) fn fly(&mut self, to: usize, after: u64, what: Cargo) {
        let at = self.state.now + after;
        // Messages of the same instant stay in the order in which they were sent.
        let place = self.state.flights.partition_point(|flight| flight.at <= at);
        self.state.flights.insert(place, Flight { at, to, what });
    }

    fn note(&mut self, n: usize, event: &Event) {
        if let Event::Takeover { epoch, .. }
        | Event::Starting { epoch, .. }
        | Event::Resumed { epoch, .. } = event
        {
            let view = self.engine(n).view();
            let members: Vec<_> =
                view.iter().flat_map(|view| view.members.iter().map(NodeId::index)).collect();
            let State { judge, nodes, now, .. } = &mut self.state;
            judge.claims(n, nodes, *now, *epoch, &members, self.setting);
        }
        let judge = &mut self.state.judge;
        match event {
            Event::Takeover { .. } => judge.mark(Mark::Takeover),
            Event::LeaseEnded { .. } => judge.mark(Mark::LeaseEnded),
            Event::Superseded { .. } => judge.mark(Mark::Superseded),
            Event::Starting { .. } if judge.known(n) > 0 => judge.mark(Mark::Handover),
            Event::View { members, .. } if members.len() == self.state.nodes.len() => {
                judge.mark(Mark::Rejoined);
            }
            _ => {}
        }
        if self.tape.is_some() {
            let mut text = String::new();
            let told = event.text(self.engine(n).config(), &mut text);
            self.say(n, || match told {
                Ok(()) => text,
                Err(error) => error.to_string(),
            });
        }
    }

    fn say(&mut self, n: usize, text: impl FnOnce() -> String) {
        if let Some(tape) = &mut self.tape {
            let at = Duration::from_nanos(self.state.now).as_secs_f64();
            tape.push(format!("{at:>8.3}  node{}  {}", n + 1, text()));
        }
    }

    /// Updates the judge at the end of the tick.
    fn rest(&mut self) {
        let stands = self.state.nodes.iter().any(Node::stands);
        if self.state.environment.cut != 0 || stands {
            self.state.judge.parted(self.state.now);
        }
        let mended = self.setting.is_mended(&self.state);
        Judge::sum_up(&mut self.state, mended, self.setting);
    }
}
