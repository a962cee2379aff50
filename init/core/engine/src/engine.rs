//! The engine: one node's decisions, its inputs and its outputs.
//!
//! Owns the fixed order of the stages: detect, agree, lease, place, run, persist, heartbeat. Each
//! input changes facts, then all stages run. A stage is one or two files of this directory, and
//! looks only at facts, so the order in which facts arrived does not matter. Each fact has one
//! owner, which keeps its invariants. Effects are queued here and performed by the caller.

mod agree;
mod arbiter;
mod bans;
mod block;
mod command;
mod desired_state;
mod detect;
mod eligibility;
mod fence;
mod file_change;
mod frame;
mod gate;
mod grants;
mod handover;
mod health;
mod heartbeat;
mod lateness;
mod lease;
mod move_blocker;
mod notice;
mod outbox;
mod persist;
mod place;
mod promote;
mod quarantine;
mod recover;
mod replica;
mod report;
mod resize;
mod resume;
mod run;
mod servers;
mod sides;
mod status;
mod succession;
mod views;
mod watchdog;

use crate::engine::heartbeat::Heartbeats;
use arbiter::Witness;
use detect::{Carrier, Detection};
use gate::Gates;
use grants::Grants;
use heapless::Vec;

use crate::claims::Hold;
use crate::codec::Codec;
use crate::config::Config;
use crate::counters::Rejects;
use crate::group::{Group, Member};
use crate::limits;
use crate::membership::Electorate;
use crate::operator::Registers;
use crate::peer::{Incarnation, Reported};
use crate::progress::Stage;
use crate::record::Records;
use crate::schedule::Schedule;
use crate::surface::{Effect, Event, MemberState};
use crate::types::{BootId, NodeId, NodeSet, Now, PathId};
use crate::unhashed::Unhashed;

use crate::engine::file_change::FileChange;
pub use handover::Obstacle;
use lease::Lease;
pub use move_blocker::MoveBlocker;
use outbox::{Outbox, Queued};
use persist::StatePartition;
use place::Plan;
pub(crate) use servers::Servers;
use views::Views;
use watchdog::Watchdog;

/// How often the stages run for one input while they still change something. To release, plan and
/// start a group within one input takes three rounds.
const ROUNDS: usize = 5;

/// One node's decisions.
///
/// # Contract
/// - Every `handle_*` takes the time of its input; time never goes back (asserted).
/// - After every `handle_*`, drain [`Engine::poll_effect`] and perform the effects in
///   that order; then call [`Engine::handle_timer`] no later than
///   [`Engine::poll_deadline`]. Earlier or more often is harmless.
/// - Every [`Effect::Start`] and [`Effect::Stop`] is answered by
///   [`Engine::handle_report`], in order, per resource.
/// - Nothing here allocates, waits, or reads a clock.
/// - Two engines with the same state hash will always act alike; only their logs may differ.
#[derive(Clone, Debug, Hash)]
pub struct Engine {
    config: Config,
    boot: BootId,
    /// The uptime at which this engine began. Waits for hardware count from here, because ports and
    /// disks are not sought while the kernel boots.
    began: Now,
    codec: Unhashed<Codec>,
    schedule: Schedule,
    outbox: Outbox,
    rejects: Unhashed<Rejects>,
    heartbeats: Heartbeats,
    /// Who is heard, late or dead.
    detection: Detection,
    /// Who decides together.
    views: Views,
    size: resize::Size,
    /// Grants that this node gave to others.
    grants: Grants,
    /// The lease that this node received from others.
    lease: Lease,
    lateness: Unhashed<lateness::Lateness>,
    witness: Option<Witness>,
    gates: Gates,
    watchdog: Watchdog,
    registers: Registers,
    plan: Plan,
    groups: Vec<Group, { limits::GROUPS }>,
    resources: Vec<Member, { limits::RESOURCES }>,
    replicas: replica::Replicas,
    /// The records that this node keeps as the arbiter of volumes.
    records: Records,
    file_change: FileChange,
    partition: StatePartition,
    /// This node hands its groups over before it leaves.
    handing_over: bool,
    /// The files of this node's resources are being loaded.
    loading: bool,
    /// It needs no BGP peering, or has one.
    peered: bool,
}

impl Engine {
    /// Creates a fresh incarnation `boot` of node `config.me`. `boot` must be random; `seed` only
    /// spreads retries in time. Panics if `config` is not valid.
    pub fn new(config: Config, boot: BootId, seed: u64, now: Now) -> Engine {
        config.assert_valid();
        let grants = Grants::new(&config);
        let mut engine = Engine {
            boot,
            began: now,
            codec: Unhashed(Codec::new(&config)),
            schedule: Schedule::new(now),
            outbox: Outbox::default(),
            rejects: Unhashed::default(),
            heartbeats: Heartbeats::new(now),
            detection: Detection::new(),
            size: resize::Size::new(&config),
            views: Views::new(seed ^ boot.0, now),
            witness: Witness::new(&config, boot, grants.longest),
            grants,
            lease: Lease::default(),
            lateness: Unhashed::default(),
            gates: Gates::new(&config, now),
            watchdog: Watchdog::default(),
            registers: Registers::new(&config),
            plan: Plan::empty(config.groups.len()),
            groups: config.groups.iter().map(|_| Group::new()).collect(),
            resources: config.resources.iter().map(|_| Member::Idle).collect(),
            replicas: replica::of_image(&config, now),
            records: Records::new(boot.0, None),
            file_change: FileChange::default(),
            partition: StatePartition::new(config.keeps_state),
            handing_over: false,
            loading: false,
            peered: true,
            config,
        };
        engine.place_replicas();
        engine
    }

    /// Takes a change of a path's carrier at this end (or: a serial line was opened or closed). A
    /// path has no carrier until this function reports one.
    pub fn handle_carrier(&mut self, now: Now, path: PathId, up: bool) {
        self.enter(now);
        if path.index() < self.config.paths.len() && self.detection.carriers[path.index()].up != up
        {
            self.detection.carriers[path.index()] = Carrier { up, since: now };
            self.outbox.log(Event::Carrier { path, up });
            self.heartbeats.urge();
            let boot_wait = self.role() == MemberState::Observer && self.decides_alone();
            if up && boot_wait && self.config.paths[path.index()].public {
                // The switch may block the port again, so the silence until now proves nothing.
                self.views.restart_wait();
            }
        }
        self.decide(now);
    }

    /// Records whether the routers accept this node's routes, and runs the stages.
    pub fn handle_peering(&mut self, now: Now, yes: bool) {
        self.enter(now);
        self.peered = yes;
        self.decide(now);
    }

    /// Handles the passing of time. Only this input leads to feeding the watchdog.
    pub fn handle_timer(&mut self, now: Now) {
        self.enter(now);
        self.schedule.progress.begin();
        self.judge(now);
        let ticked = self.tick(now);
        self.schedule.mark(Stage::Heartbeat);
        self.urgent(now);
        self.plan_wake_up(now);
        if self.schedule.progress.spend() && !self.outbox.resetting {
            if ticked {
                self.earn_gates(now);
            }
            self.feed_watchdog(now, ticked);
        }
    }

    /// How much earlier an important wake-up is requested, because it may come late.
    fn punctuality(&self) -> Now {
        self.config.timing.keepalive / 10
    }

    /// Takes the answer of a ping group's member to a request that was sent at `sent`.
    pub fn handle_ping(&mut self, now: Now, sent: Now) {
        self.enter(now);
        self.detection.flood.handle_answer(now);
        if sent <= now && self.lease.ping.is_none_or(|newest| sent > newest) {
            let patience = self.max_ping_gap();
            self.lease.answered(sent, patience);
        }
        self.decide(now);
    }

    /// Handles the report that a port receives so many frames that ping replies may be lost.
    pub fn handle_flood(&mut self, now: Now) {
        self.enter(now);
        self.detection.flood.report(now);
        self.decide(now);
    }

    /// The next effect to perform. Call this until `None` after every input.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        Some(match self.outbox.pop()? {
            Queued::Send(path) => {
                self.lend();
                Effect::Send(path, self.seal(path))
            }
            Queued::Ask => Effect::Ask(self.question()),
            Queued::Persist => Effect::Persist(self.partition.serial(), self.table()),
            Queued::Start(resource, reason) => Effect::Start(resource, reason),
            Queued::Stop(resource, reason) => Effect::Stop(resource, reason),
            Queued::Prepare(resource) => Effect::Prepare(resource),
            Queued::Announce(resource) => Effect::Announce(resource),
            Queued::Gate(resource, until) => Effect::Gate(resource, until),
            Queued::Fence(node) => Effect::Fence(node),
            Queued::QueryPower(node) => Effect::QueryPower(node),
            Queued::GoAlone(resource) => Effect::GoAlone(resource),
            Queued::FeedWatchdog => Effect::FeedWatchdog,
            Queued::ResetSelf(fatal) => Effect::ResetSelf(fatal),
            Queued::Adopted(hash) => Effect::Adopted(hash),
            Queued::Log(event) => Effect::Log(event),
        })
    }

    /// The latest time for the next call of [`Engine::handle_timer`].
    pub fn poll_deadline(&self) -> Now {
        self.schedule.deadline
    }

    /// Records the time, and time in which this loop did not run.
    fn enter(&mut self, now: Now) {
        let overdue = self.schedule.enter(now);
        let timing = &self.config.timing;
        if overdue >= timing.keepalive / 2 {
            let peers = self.detection.peers.iter_mut();
            for incarnation in peers.filter_map(|peer| peer.incarnation.as_mut()) {
                incarnation.excused += overdue;
            }
            if overdue >= timing.warntime {
                // Nothing could report its start meanwhile. Stops keep their deadlines.
                for member in &mut self.resources {
                    if let Member::Starting { by } = member {
                        *by += overdue;
                    }
                }
            }
        }
        self.note_lateness(now, overdue);
        self.resist_waking(overdue);
    }

    /// Runs the stages after any input other than the timer.
    fn decide(&mut self, now: Now) {
        self.judge(now);
        self.urgent(now);
        self.plan_wake_up(now);
        // Wake up at once for an extra watchdog feeding: its timer may have been about to fire.
        if self.is_extra_feeding_due(now) {
            self.schedule.deadline = now;
        }
    }

    /// Runs all stages in order, until none changes anything.
    fn judge(&mut self, now: Now) {
        self.schedule.begin();
        for _ in 0..ROUNDS {
            self.detect(now);
            self.schedule.mark(Stage::Detect);
            self.agree(now);
            self.schedule.mark(Stage::Agree);
            self.renew(now);
            self.schedule.mark(Stage::Lease);
            self.place(now);
            self.schedule.mark(Stage::Place);
            self.run(now);
            self.schedule.mark(Stage::Run);
            if !self.schedule.looks_again() {
                break;
            }
        }
        self.move_gates(now);
        self.keep(now);
    }

    /// Sets the next deadline. A keepalive tick that is due stays due until
    /// [`Engine::handle_timer`] is called: no other input replaces it.
    fn plan_wake_up(&mut self, now: Now) {
        let next = self.schedule.next().unwrap_or(Now::MAX);
        let last_feeding = self.last_feeding().unwrap_or(Now::MAX);
        let feeding = last_feeding.saturating_sub(self.punctuality());
        let feeding = if feeding > now { feeding } else { Now::MAX };
        self.schedule.deadline = next.min(self.heartbeats.tick()).min(feeding).max(now);
    }

    /// Requests an extra heartbeat and another round of the stages, because something changed.
    fn changed(&mut self) {
        self.schedule.look_again();
        self.heartbeats.urge();
    }

    /// The other nodes of the file.
    fn others(&self) -> impl Iterator<Item = NodeId> + Clone + use<> {
        let me = self.config.me;
        self.config.node_ids().take(self.node_count()).filter(move |node| *node != me)
    }

    fn members(&self) -> NodeSet {
        self.views.view().map(|view| view.members).unwrap_or_default()
    }

    /// The other members of the view.
    fn fellows(&self) -> NodeSet {
        self.members().without(self.config.me)
    }

    /// The other nodes that are not in the view.
    fn outsiders(&self) -> NodeSet {
        self.others().collect::<NodeSet>().minus(self.members())
    }

    /// This node is the coordinator of its view.
    fn leads(&self) -> bool {
        let me = self.config.me;
        self.views.view().is_some_and(|view| view.coordinator == me)
    }

    /// Another node's confirmed incarnation, dead or not.
    fn incarnation(&self, node: NodeId) -> Option<&Incarnation> {
        self.detection.peers.get(node.index())?.incarnation.as_ref()
    }

    /// Another node's confirmed incarnation, unless it is dead.
    fn alive(&self, node: NodeId) -> Option<&Incarnation> {
        self.incarnation(node).filter(|incarnation| !incarnation.dead)
    }

    /// The newest report of an incarnation that is not dead.
    fn reported(&self, node: NodeId) -> Option<&Reported> {
        self.alive(node).map(|incarnation| &incarnation.reported)
    }

    /// The other nodes that are heard both ways.
    fn mesh(&self) -> NodeSet {
        let heard = |node: &NodeId| self.alive(*node).is_some();
        self.others().filter(heard).collect()
    }

    /// The votes that count at present.
    fn electorate(&self) -> Electorate<'_> {
        self.electorate_without(self.views.not_counted())
    }

    /// The votes that count if these nodes are written off.
    fn electorate_without(&self, written_off: NodeSet) -> Electorate<'_> {
        Electorate {
            rule: self.rule(),
            votes: &self.config.votes[..self.node_count()],
            written_off,
        }
    }

    /// Whether a resource of any group may still act here.
    fn holds_any(&self) -> bool {
        self.groups.iter().any(|group| matches!(group.claim.hold, Hold::Holding | Hold::Releasing))
    }

    /// A path is heard while its newest frame is younger than this.
    fn window(&self, path: PathId) -> Now {
        limits::MISSED * self.config.paths[path.index()].keepalive
    }
}

#[cfg(test)]
mod tests;
