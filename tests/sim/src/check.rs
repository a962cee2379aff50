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
use kodo_engine::surface::ResetReason;

use crate::clock::At;
use crate::facts::RunResults;
use crate::machine::{Machine, MachineFaults};
use crate::origin::Origin;
use crate::packet::Mac;
use crate::plan::{Machine as Name, MachineSet, OperatorCommand, Plan};
use crate::story::Timestamp;

use bounds::Bounds;
use causes::CauseChecker;
use doubled::DuplicateChecker;
pub(crate) use endurance::EnduranceChecker;
use epochs::EpochChecker;
use exclusive::OwnerChecker;
use hearing::HeartbeatTracker;
use liveness::LivenessChecker;
use quorum::QuorumChecker;
use takeover::{Observations, TakeoverChecker};
use vigil::ProgressChecker;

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
        write!(f, "promise {} at {}: {}", self.promise, Timestamp(self.at), self.text)
    }
}

/// The result of one checker: promise and text.
type Finding = Option<(&'static str, String)>;

/// Interval between checks of all machines. A machine to which something happens is checked at
/// once.
const SWEEP_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(crate) struct Checks {
    hearing: HeartbeatTracker,
    quorum: QuorumChecker,
    /// The nodes that operators declared dead.
    declared_dead: MachineSet,
    /// Since when they are all back.
    back_since: Option<At>,
    swept: At,
    exclusive: OwnerChecker,
    takeover: TakeoverChecker,
    epochs: EpochChecker,
    liveness: LivenessChecker,
    vigil: ProgressChecker,
    doubled: DuplicateChecker,
    causes: CauseChecker,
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
            hearing: HeartbeatTracker::new(&bounds),
            quorum: QuorumChecker::new(plan, bounds.clone()),
            declared_dead: MachineSet::default(),
            back_since: None,
            swept: Duration::ZERO,
            exclusive: OwnerChecker::new(plan, bounds.clone()),
            takeover: TakeoverChecker::new(plan, bounds.clone()),
            epochs: EpochChecker::new(plan),
            liveness: LivenessChecker::new(plan, slowest),
            causes: CauseChecker::new(plan, slowest),
            vigil: ProgressChecker::new(plan, bounds),
            doubled: DuplicateChecker::default(),
            broken: None,
        }
    }

    /// Records a broken promise. Only the first one counts.
    pub(crate) fn record_violation(&mut self, promise: &'static str, at: At, text: &str) {
        self.broken.get_or_insert_with(|| Violation { promise, at, text: text.to_owned() });
    }

    /// Records a checker's finding, if it has one.
    fn record_finding(&mut self, at: At, found: Finding) {
        if let Some((promise, text)) = found {
            self.record_violation(promise, at, &text);
        }
    }

    /// Removes and returns the first broken promise.
    pub(crate) fn take_violation(&mut self) -> Option<Violation> {
        self.broken.take()
    }

    /// Checks after every event: the machine that it concerns, or all of them if it concerns none.
    /// All machines are also checked at regular intervals.
    pub(crate) fn check_after_event(
        &mut self,
        now: At,
        machine: Option<usize>,
        machines: &[Machine],
    ) {
        let found = self.exclusive.check(now, machines, &self.hearing, self.declared_dead);
        self.record_finding(now, found);
        match machine {
            Some(id) if now < self.swept + SWEEP_INTERVAL => self.check_machine(now, id, machines),
            _ => {
                self.swept = now;
                for id in 0..machines.len() {
                    self.check_machine(now, id, machines);
                }
            }
        }
    }

    /// Checks one machine's heartbeats, its watchdog and its lease.
    fn check_machine(&mut self, now: At, id: usize, machines: &[Machine]) {
        let machine = &machines[id];
        let found = self.vigil.check(now, id, machine);
        self.record_finding(now, found);
        if machine.kernel.bound.contains(&true) && !self.exclusive.is_excused(now, id) {
            let found = self.quorum.check(now, id, machine, &self.hearing, self.declared_dead);
            self.record_finding(now, found);
        }
    }

    /// Resets the checkers' records of a machine whose PID 1 starts.
    pub(crate) fn handle_boot(&mut self, now: At, id: usize) {
        self.hearing.handle_boot(id);
        self.quorum.handle_boot(id);
        self.exclusive.handle_boot(id);
        self.takeover.handle_boot(id);
        self.epochs.handle_boot(id);
        self.vigil.handle_boot(now, id);
    }

    /// Records the end of a machine's incarnation.
    pub(crate) fn handle_shutdown(&mut self, now: At, id: usize, machines: &[Machine]) {
        self.takeover.handle_shutdown(id, machines);
        self.vigil.handle_shutdown(now, id);
    }

    /// Records that a machine's active faults have changed.
    pub(crate) fn handle_fault_change(
        &mut self,
        now: At,
        id: usize,
        old: MachineFaults,
        new: MachineFaults,
    ) {
        self.exclusive.handle_fault_change(now, id, old, new);
        self.vigil.handle_fault_change(now, id, old, new);
    }

    /// Records a heartbeat that has reached a machine's PID 1.
    pub(crate) fn handle_heartbeat(
        &mut self,
        now: At,
        id: usize,
        origin: &Origin,
        machines: &[Machine],
    ) {
        if self.hearing.handle_heartbeat(now, id, origin, machines) {
            self.exclusive.handle_heartbeat(now, id, origin);
        }
    }

    /// Records whether the cables let all machines reach the ping group.
    pub(crate) fn set_all_reach_ping_group(&mut self, now: At, all_reach: bool) {
        self.exclusive.set_all_reach_ping_group(now, all_reach);
    }

    pub(crate) fn handle_ping_reply(&mut self, now: At, id: usize) {
        self.exclusive.handle_ping_reply(now, id);
    }

    /// Records that the witness's grant reaches a machine, and when that machine asked.
    pub(crate) fn handle_witness_grant(&mut self, id: usize, asked: Duration) {
        self.quorum.handle_witness_grant(id, asked);
    }

    /// Checks the start of a group's first resource on a node that did not run the group.
    pub(crate) fn handle_group_start(
        &mut self,
        now: At,
        id: usize,
        group: usize,
        machines: &[Machine],
    ) {
        let hearing = &self.hearing;
        let declared_dead = self.declared_dead;
        let observations = Observations { machines, hearing, declared_dead };
        self.takeover.handle_group_start(now, id, group, &observations);
    }

    /// Records that a machine has bound a group's VIP, and checks that it was not too early.
    pub(crate) fn handle_vip_bound(
        &mut self,
        now: At,
        id: usize,
        group: usize,
        machines: &[Machine],
    ) {
        self.exclusive.handle_vip_bound(now, id, group);
        let hearing = &self.hearing;
        let declared_dead = self.declared_dead;
        let observations = Observations { machines, hearing, declared_dead };
        let found = self.takeover.handle_vip_bound(now, id, group, &observations);
        // A machine whose clock stopped trusts the heartbeats that waited for it.
        self.record_finding(now, found.filter(|_| !self.exclusive.is_excused(now, id)));
    }

    pub(crate) fn handle_vip_removed(&mut self, id: usize, group: usize) {
        self.exclusive.handle_vip_removed(id, group);
        self.takeover.handle_vip_removed(id, group);
    }

    /// Checks a heartbeat that leaves a machine.
    pub(crate) fn check_sent_heartbeat(
        &mut self,
        now: At,
        id: usize,
        port: u8,
        machine: &Machine,
        bytes: &[u8],
    ) {
        let found = self.vigil.check_sent_heartbeat(now, id, port, machine);
        self.record_finding(now, found);
        let found = self.doubled.check_sent_heartbeat(id, port, bytes);
        self.record_finding(now, found);
    }

    /// Checks that a fault explains why a machine's watchdog fires.
    pub(crate) fn check_watchdog_reset(&mut self, now: At, id: usize) {
        let found = self.vigil.check_watchdog_reset(now, id);
        self.record_finding(now, found);
    }

    /// Checks that a fault explains why a node resets itself.
    pub(crate) fn check_self_reset(
        &mut self,
        now: At,
        id: usize,
        fatal: ResetReason,
        machine: &Machine,
    ) {
        self.record_finding(now, self.causes.check_self_reset(now, id, fatal, machine));
    }

    /// Checks that a fault explains why a member of a group has failed.
    pub(crate) fn check_member_failure(
        &mut self,
        now: At,
        id: usize,
        member: &str,
        machine: &Machine,
    ) {
        self.record_finding(now, self.causes.check_member_failure(now, id, member, machine));
    }

    /// Checks a gate that has closed by itself.
    pub(crate) fn check_lapsed_lease(
        &mut self,
        now: At,
        id: usize,
        is_shared: bool,
        lacks_path: bool,
    ) {
        if is_shared {
            self.record_violation(
                "1",
                now,
                &format!("connections pass on {} after its lease", Name(id)),
            );
        }
        if !lacks_path {
            self.record_finding(now, self.causes.check_lapsed_lease(now, id));
        }
    }

    /// Records that a controller has confirmed a power-off.
    pub(crate) fn handle_fenced(&mut self, id: usize) {
        self.takeover.handle_fenced(id);
    }

    /// Checks that a fault explains why two nodes have powered each other off.
    pub(crate) fn check_mutual_fencing(&mut self, now: At) {
        self.record_finding(now, self.causes.check_mutual_fencing(now));
    }

    /// Records that a node accepted an operator's command.
    pub(crate) fn handle_accepted_command(
        &mut self,
        now: At,
        id: usize,
        wish: OperatorCommand,
        machines: &[Machine],
    ) {
        if wish == OperatorCommand::TakeoverAnyway {
            let silent = |other: &usize| {
                let hearing = &self.hearing;
                *other != id && hearing.connected_since(now, id, *other, machines).is_none()
            };
            let silent: MachineSet = (0..machines.len()).filter(silent).collect();
            self.declared_dead = MachineSet(self.declared_dead.0 | silent.0);
        }
        self.liveness.handle_accepted_command(wish);
    }

    /// A deploy moves a role as `kodo move --once` does.
    pub(crate) fn handle_deploy_move(&mut self, node: usize) {
        self.liveness.handle_accepted_command(OperatorCommand::Move(node));
    }

    pub(crate) fn has_declared_dead(&self) -> bool {
        self.declared_dead.0 != 0
    }

    /// Records whether the nodes that were declared dead are back. After `settled` they count
    /// again.
    pub(crate) fn track_readmission(&mut self, now: At, are_back: bool, settled: Duration) {
        self.back_since = are_back.then(|| self.back_since.unwrap_or(now));
        if self.back_since.is_some_and(|since| now >= since + settled) {
            self.declared_dead = MachineSet::default();
        }
    }

    /// Whether a machine's epochs are due to be read. If so, sets the time of the next reading.
    pub(crate) fn take_epoch_turn(&mut self, now: At, id: usize) -> bool {
        self.epochs.take_turn(now, id)
    }

    /// Checks that the epochs which a node reports have not fallen.
    pub(crate) fn check_epochs(
        &mut self,
        now: At,
        id: usize,
        engine: &Engine,
        machines: &[Machine],
    ) {
        let found = self.epochs.check(now, id, engine, machines, &self.hearing);
        let found = found.map(|(promise, text)| (promise, format!("{}: {text}", Name(id))));
        self.record_finding(now, found);
    }

    /// Records that the last fault has ended.
    pub(crate) fn handle_healed(&mut self, now: At) {
        self.liveness.handle_healed(now);
    }

    /// Checks the cluster in the healed phase. True if the run can show nothing more.
    pub(crate) fn check_convergence(
        &mut self,
        now: At,
        placement: &Result<Vec<usize>, String>,
        served_by: &[Option<Mac>],
    ) -> bool {
        match self.liveness.check(now, placement, served_by) {
            Ok(over) => over,
            Err(text) => {
                self.record_violation(self.liveness.promise(), now, &text);
                true
            }
        }
    }

    /// Records when and where the healed cluster settled, and how long that took.
    pub(crate) fn record_convergence(&self, facts: &mut RunResults) {
        facts.converged = self.liveness.converged_at();
        facts.bound = self.liveness.bound();
    }
}
