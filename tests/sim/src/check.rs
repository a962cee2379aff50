//! The promises, checked from outside the nodes after every step.
//!
//! Owns the knowledge of an observer of the wires and of the machines' kernels. Nodes' own reports
//! are used only for promises about these reports (epochs). The first broken promise ends a run.

mod bounds;
mod causes;
mod demand;
mod doubled;
mod endurance;
mod epochs;
mod exclusive;
mod hearing;
mod liveness;
mod quorum;
mod takeover;
mod vigil;

use core::fmt;
use core::time::Duration;

use kodo_engine::Engine;
use kodo_engine::config::Timing;
use kodo_engine::surface::Fatal;

use crate::clock::At;
use crate::facts::Facts;
use crate::machine::{Ills, Machine};
use crate::origin::Origin;
use crate::packet::Mac;
use crate::plan::{Machine as Name, Part, Plan, Wish};
use crate::story::Stamp;

use bounds::Bounds;
use causes::Causes;
use doubled::Doubled;
pub(crate) use endurance::Endurance;
use epochs::Epochs;
use exclusive::Exclusive;
use hearing::Hearing;
use liveness::Liveness;
use quorum::Quorum;
use takeover::{Eye, Takeover};
use vigil::Vigil;

/// A broken promise.
#[derive(Clone, Debug)]
pub struct Violation {
    /// Its number in the list of promises, or a name if it has none.
    pub promise: &'static str,
    /// When it was noticed.
    pub at: At,
    /// The observation.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "promise {} at {}: {}", self.promise, Stamp(self.at), self.text)
    }
}

/// The result of one checker: promise and text.
type Found = Option<(&'static str, String)>;

/// Interval between checks of all machines. A machine to which something happens is checked at
/// once.
const SWEEP: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(crate) struct Checks {
    hearing: Hearing,
    quorum: Quorum,
    /// The nodes that operators declared dead.
    declared_dead: Part,
    /// Since when they are all back.
    back_since: Option<At>,
    swept: At,
    exclusive: Exclusive,
    takeover: Takeover,
    epochs: Epochs,
    liveness: Liveness,
    vigil: Vigil,
    doubled: Doubled,
    causes: Causes,
    broken: Option<Violation>,
}

impl Checks {
    /// Creates the checkers, with each machine's timing from its own cluster file.
    pub(crate) fn new(plan: &Plan, timings: &[Timing]) -> Checks {
        let bounds = timings.iter().map(|timing| Bounds::new(plan, timing));
        let bounds: Vec<_> = bounds.collect();
        let slowest = timings.iter().max_by_key(|timing| timing.deadtime);
        let slowest = slowest.expect("a world has machines");
        Checks {
            hearing: Hearing::new(&bounds),
            quorum: Quorum::new(plan, bounds.clone()),
            declared_dead: Part::default(),
            back_since: None,
            swept: Duration::ZERO,
            exclusive: Exclusive::new(plan, bounds.clone()),
            takeover: Takeover::new(plan, bounds.clone()),
            epochs: Epochs::new(plan),
            liveness: Liveness::new(plan, slowest),
            causes: Causes::new(plan, slowest),
            vigil: Vigil::new(plan, bounds),
            doubled: Doubled::default(),
            broken: None,
        }
    }

    /// Records a broken promise. Only the first one counts.
    pub(crate) fn broken(&mut self, promise: &'static str, at: At, text: &str) {
        self.broken.get_or_insert_with(|| Violation { promise, at, text: text.to_owned() });
    }

    fn found(&mut self, at: At, found: Found) {
        if let Some((promise, text)) = found {
            self.broken(promise, at, &text);
        }
    }

    /// The first broken promise.
    pub(crate) fn take(&mut self) -> Option<Violation> {
        self.broken.take()
    }

    /// Checks after every event: the machine that it concerns, or all of them if it concerns none.
    /// All machines are also checked at regular intervals.
    pub(crate) fn look(&mut self, now: At, machine: Option<usize>, machines: &[Machine]) {
        let found = self.exclusive.look(now, machines, &self.hearing, self.declared_dead);
        self.found(now, found);
        match machine {
            Some(id) if now < self.swept + SWEEP => self.look_at(now, id, machines),
            _ => {
                self.swept = now;
                for id in 0..machines.len() {
                    self.look_at(now, id, machines);
                }
            }
        }
    }

    fn look_at(&mut self, now: At, id: usize, machines: &[Machine]) {
        let machine = &machines[id];
        let found = self.vigil.look(now, id, machine);
        self.found(now, found);
        if machine.kernel.bound.contains(&true) && !self.exclusive.excused(now, id) {
            let found = self.quorum.look(now, id, machine, &self.hearing, self.declared_dead);
            self.found(now, found);
        }
    }

    pub(crate) fn life_begins(&mut self, now: At, id: usize) {
        self.hearing.life_begins(id);
        self.quorum.life_begins(id);
        self.exclusive.life_begins(id);
        self.takeover.life_begins(id);
        self.epochs.life_begins(id);
        self.vigil.life_begins(now, id);
    }

    pub(crate) fn life_ends(&mut self, now: At, id: usize, machines: &[Machine]) {
        self.takeover.life_ends(id, machines);
        self.vigil.life_ends(now, id);
    }

    pub(crate) fn ails(&mut self, now: At, id: usize, old: Ills, new: Ills) {
        self.exclusive.ails(now, id, old, new);
        self.vigil.ails(now, id, old, new);
    }

    pub(crate) fn heard(&mut self, now: At, id: usize, origin: &Origin, machines: &[Machine]) {
        if self.hearing.heard(now, id, origin, machines) {
            self.exclusive.heard(now, id, origin);
        }
    }

    pub(crate) fn cabled(&mut self, now: At, all_reach: bool) {
        self.exclusive.cabled(now, all_reach);
    }

    pub(crate) fn pinged(&mut self, now: At, id: usize) {
        self.exclusive.pinged(now, id);
    }

    /// Records that the witness's grant reaches a machine, and when that machine asked.
    pub(crate) fn witnessed(&mut self, id: usize, asked: Duration) {
        self.quorum.witnessed(id, asked);
    }

    /// Checks the start of a group's first resource on a node that did not run the group.
    pub(crate) fn starts(&mut self, now: At, id: usize, group: usize, machines: &[Machine]) {
        let hearing = &self.hearing;
        let declared_dead = self.declared_dead;
        let eye = Eye { machines, hearing, declared_dead };
        self.takeover.starts(now, id, group, &eye);
    }

    pub(crate) fn bound(&mut self, now: At, id: usize, group: usize, machines: &[Machine]) {
        self.exclusive.bound(now, id, group);
        let hearing = &self.hearing;
        let declared_dead = self.declared_dead;
        let eye = Eye { machines, hearing, declared_dead };
        let found = self.takeover.bound(now, id, group, &eye);
        // A machine whose clock stalled trusts the heartbeats that waited for it.
        self.found(now, found.filter(|_| !self.exclusive.excused(now, id)));
    }

    pub(crate) fn removed(&mut self, id: usize, group: usize) {
        self.exclusive.removed(id, group);
        self.takeover.removed(id, group);
    }

    /// Checks a heartbeat that leaves a machine.
    pub(crate) fn beats(&mut self, now: At, id: usize, port: u8, machine: &Machine, bytes: &[u8]) {
        let found = self.vigil.beats(now, id, port, machine);
        self.found(now, found);
        let found = self.doubled.beats(id, port, bytes);
        self.found(now, found);
    }

    pub(crate) fn watchdog_fires(&mut self, now: At, id: usize) {
        let found = self.vigil.watchdog_fires(now, id);
        self.found(now, found);
    }

    pub(crate) fn resets_itself(&mut self, now: At, id: usize, fatal: Fatal, machine: &Machine) {
        self.found(now, self.causes.resets_itself(now, id, fatal, machine));
    }

    pub(crate) fn member_failed(&mut self, now: At, id: usize, member: &str, machine: &Machine) {
        self.found(now, self.causes.member_failed(now, id, member, machine));
    }

    /// Checks a gate that has closed by itself.
    pub(crate) fn lease_lapsed(&mut self, now: At, id: usize, is_shared: bool, lacks_path: bool) {
        if is_shared {
            self.broken("1", now, &format!("connections pass on {} after its lease", Name(id)));
        }
        if !lacks_path {
            self.found(now, self.causes.lease_lapsed(now, id));
        }
    }

    /// Records that a controller has confirmed a power-off.
    pub(crate) fn fenced(&mut self, id: usize) {
        self.takeover.fenced(id);
    }

    pub(crate) fn fenced_each_other(&mut self, now: At) {
        self.found(now, self.causes.fenced_each_other(now));
    }

    /// Records that a node accepted an operator's command.
    pub(crate) fn obeyed(&mut self, now: At, id: usize, wish: Wish, machines: &[Machine]) {
        if wish == Wish::TakeoverAnyway {
            let silent = |other: &usize| {
                let hearing = &self.hearing;
                *other != id && hearing.together(now, id, *other, machines).is_none()
            };
            let silent: Part = (0..machines.len()).filter(silent).collect();
            self.declared_dead = Part(self.declared_dead.0 | silent.0);
        }
        self.liveness.obeyed(wish);
    }

    /// A deploy moves a role as `kodo move --once` does.
    pub(crate) fn deployed(&mut self, node: usize) {
        self.liveness.obeyed(Wish::Move(node));
    }

    pub(crate) fn has_declared_dead(&self) -> bool {
        self.declared_dead.0 != 0
    }

    /// Records whether the nodes that were declared dead are back. After `settled` they count
    /// again.
    pub(crate) fn readmitted(&mut self, now: At, are_back: bool, settled: Duration) {
        self.back_since = are_back.then(|| self.back_since.unwrap_or(now));
        if self.back_since.is_some_and(|since| now >= since + settled) {
            self.declared_dead = Part::default();
        }
    }

    pub(crate) fn wants_epochs(&mut self, now: At, id: usize) -> bool {
        self.epochs.wants(now, id)
    }

    pub(crate) fn epochs(&mut self, now: At, id: usize, engine: &Engine, machines: &[Machine]) {
        let found = self.epochs.look(now, id, engine, machines, &self.hearing);
        let found = found.map(|(promise, text)| (promise, format!("{}: {text}", Name(id))));
        self.found(now, found);
    }

    pub(crate) fn healed(&mut self, now: At) {
        self.liveness.healed(now);
    }

    /// Checks the cluster in the healed phase. True if the run can show nothing more.
    pub(crate) fn converging(
        &mut self,
        now: At,
        placement: &Result<Vec<usize>, String>,
        served_by: &[Option<Mac>],
    ) -> bool {
        match self.liveness.look(now, placement, served_by) {
            Ok(over) => over,
            Err(text) => {
                self.broken(self.liveness.promise(), now, &text);
                true
            }
        }
    }

    /// Records when and where the healed cluster settled, and how long that took.
    pub(crate) fn converged(&self, facts: &mut Facts) {
        facts.converged = self.liveness.converged();
        facts.bound = self.liveness.bound();
    }
}
