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

use crate::engine::heartbeat::HeartbeatSchedule;
use arbiter::Witness;
use detect::{Carrier, FailureDetector};
use gate::GateDeadlines;
use grants::LeaseGrants;
use heapless::Vec;

use crate::claims::TenureState;
use crate::codec::Codec;
use crate::config::Config;
use crate::counters::RejectLog;
use crate::group::{GroupState, ResourceState};
use crate::limits;
use crate::membership::Electorate;
use crate::operator::CommandRegisters;
use crate::peer::{Incarnation, PeerReport};
use crate::progress::DecisionStage;
use crate::record::ArbiterRecords;
use crate::schedule::Schedule;
use crate::surface::{Effect, Event, MemberState};
use crate::types::{BootId, NodeId, NodeSet, Now, PathId};
use crate::unhashed::Unhashed;

use crate::engine::file_change::FileChange;
pub use handover::HandoverObstacle;
use lease::Lease;
pub use move_blocker::MoveBlocker;
use outbox::{Outbox, QueuedEffect};
use persist::StatePartition;
use place::PlacementPlan;
pub(crate) use servers::ServerComparison;
use views::MembershipState;
use watchdog::Watchdog;

/// How often the stages run for one input while they still change something. To release, plan and
/// start a group within one input takes three rounds.
const MAX_ROUNDS: usize = 5;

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
    rejects: Unhashed<RejectLog>,
    heartbeats: HeartbeatSchedule,
    /// Who is heard, late or dead.
    detection: FailureDetector,
    /// Who decides together.
    views: MembershipState,
    size: resize::ClusterSize,
    /// Grants that this node gave to others.
    grants: LeaseGrants,
    /// The lease that this node received from others.
    lease: Lease,
    lateness: Unhashed<lateness::SchedulingDelay>,
    witness: Option<Witness>,
    gates: GateDeadlines,
    watchdog: Watchdog,
    registers: CommandRegisters,
    plan: PlacementPlan,
    groups: Vec<GroupState, { limits::GROUPS }>,
    resources: Vec<ResourceState, { limits::RESOURCES }>,
    replicas: replica::Replicas,
    /// The records that this node keeps as the arbiter of volumes.
    records: ArbiterRecords,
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
        let grants = LeaseGrants::new(&config);
        let mut engine = Engine {
            boot,
            began: now,
            codec: Unhashed(Codec::new(&config)),
            schedule: Schedule::new(now),
            outbox: Outbox::default(),
            rejects: Unhashed::default(),
            heartbeats: HeartbeatSchedule::new(now),
            detection: FailureDetector::new(),
            size: resize::ClusterSize::new(&config),
            views: MembershipState::new(seed ^ boot.0, now),
            witness: Witness::new(&config, boot, grants.longest),
            grants,
            lease: Lease::default(),
            lateness: Unhashed::default(),
            gates: GateDeadlines::new(&config, now),
            watchdog: Watchdog::default(),
            registers: CommandRegisters::new(&config),
            plan: PlacementPlan::empty(config.groups.len()),
            groups: config.groups.iter().map(|_| GroupState::new()).collect(),
            resources: config.resources.iter().map(|_| ResourceState::Idle).collect(),
            replicas: replica::replicas_of_image(&config, now),
            records: ArbiterRecords::new(boot.0, None),
            file_change: FileChange::default(),
            partition: StatePartition::new(config.keeps_state),
            handing_over: false,
            loading: false,
            peered: true,
            config,
        };
        engine.locate_replicas();
        engine
    }

    /// Takes a change of a path's carrier at this end (or: a serial line was opened or closed). A
    /// path has no carrier until this function reports one.
    pub fn handle_carrier(&mut self, now: Now, path: PathId, up: bool) {
        self.begin_input(now);
        if path.index() < self.config.paths.len() && self.detection.carriers[path.index()].up != up
        {
            self.detection.carriers[path.index()] = Carrier { up, since: now };
            self.outbox.log(Event::Carrier { path, up });
            self.heartbeats.request_extra();
            let boot_wait = self.role() == MemberState::Observer && self.policy_needs_no_quorum();
            if up && boot_wait && self.config.paths[path.index()].public {
                // The switch may block the port again, so the silence until now proves nothing.
                self.views.restart_wait();
            }
        }
        self.finish_input(now);
    }

    /// Records whether the routers accept this node's routes, and runs the stages.
    pub fn handle_peering(&mut self, now: Now, is_peered: bool) {
        self.begin_input(now);
        self.peered = is_peered;
        self.finish_input(now);
    }

    /// Handles the passing of time. Only this input leads to feeding the watchdog.
    pub fn handle_timer(&mut self, now: Now) {
        self.begin_input(now);
        self.schedule.progress.begin();
        self.run_stages(now);
        let ticked = self.run_tick(now);
        self.schedule.mark_stage_done(DecisionStage::Heartbeat);
        self.send_extra_heartbeats(now);
        self.plan_wake_up(now);
        if self.schedule.progress.take_completed_tick() && !self.outbox.resetting {
            if ticked {
                self.extend_gates_after_tick(now);
            }
            self.feed_watchdog(now, ticked);
        }
    }

    /// How much earlier an important wake-up is requested, because it may come late.
    fn wake_up_margin(&self) -> Now {
        self.config.timing.keepalive / 10
    }

    /// Takes the answer of a ping group's member to a request that was sent at `sent`.
    pub fn handle_ping(&mut self, now: Now, sent: Now) {
        self.begin_input(now);
        self.detection.flood.handle_answer(now);
        // A late answer proves that the port sends, even if no other node can confirm that.
        if now >= sent + limits::MISSED * self.config.timing.deadtime {
            self.detection.flood.confirm_sending(now, sent);
        }
        if sent <= now && self.lease.ping.is_none_or(|newest| sent > newest) {
            let max_gap = self.max_ping_gap();
            self.lease.note_ping_answer(sent, max_gap);
        }
        self.finish_input(now);
    }

    /// Handles the report that a port receives so many frames that ping replies may be lost.
    pub fn handle_flood(&mut self, now: Now) {
        self.begin_input(now);
        self.detection.flood.report(now);
        self.finish_input(now);
    }

    /// The next effect to perform. Call this until `None` after every input.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        Some(match self.outbox.pop()? {
            QueuedEffect::Send(path) => {
                self.record_lent_rights();
                Effect::Send(path, self.encode_heartbeat(path))
            }
            QueuedEffect::Ask => Effect::Ask(self.encode_question()),
            QueuedEffect::Persist => {
                Effect::Persist(self.partition.next_serial(), self.encode_table())
            }
            QueuedEffect::Start(resource, reason) => Effect::Start(resource, reason),
            QueuedEffect::Stop(resource, reason) => Effect::Stop(resource, reason),
            QueuedEffect::Prepare(resource) => Effect::Prepare(resource),
            QueuedEffect::Announce(resource) => Effect::Announce(resource),
            QueuedEffect::Gate(resource, until) => Effect::Gate(resource, until),
            QueuedEffect::Fence(node) => Effect::Fence(node),
            QueuedEffect::QueryPower(node) => Effect::QueryPower(node),
            QueuedEffect::GoAlone(resource) => Effect::GoAlone(resource),
            QueuedEffect::FeedWatchdog => Effect::FeedWatchdog,
            QueuedEffect::ResetSelf(fatal) => Effect::ResetSelf(fatal),
            QueuedEffect::Adopted(hash) => Effect::Adopted(hash),
            QueuedEffect::Log(event) => Effect::Log(event),
        })
    }

    /// The latest time for the next call of [`Engine::handle_timer`].
    pub fn poll_deadline(&self) -> Now {
        self.schedule.deadline
    }

    /// Begins every input: records the time, and excuses the time in which this loop did not run.
    fn begin_input(&mut self, now: Now) {
        let overdue = self.schedule.advance_to(now);
        let timing = &self.config.timing;
        if overdue >= timing.keepalive / 2 {
            let peers = self.detection.peers.iter_mut();
            for incarnation in peers.filter_map(|peer| peer.incarnation.as_mut()) {
                incarnation.excused += overdue;
            }
            if overdue >= timing.warntime {
                // Nothing could report its start meanwhile. Stops keep their deadlines.
                for member in &mut self.resources {
                    if let ResourceState::Starting { by } = member {
                        *by += overdue;
                    }
                }
            }
        }
        self.note_lateness(now, overdue);
        self.reset_if_watchdog_overdue(overdue);
    }

    /// Runs the stages after any input other than the timer.
    fn finish_input(&mut self, now: Now) {
        self.run_stages(now);
        self.send_extra_heartbeats(now);
        self.plan_wake_up(now);
        // Wake up at once for an extra watchdog feeding: its timer may have been about to fire.
        if self.is_extra_feeding_due(now) {
            self.schedule.deadline = now;
        }
    }

    /// Runs all stages in order, until none changes anything.
    fn run_stages(&mut self, now: Now) {
        self.schedule.clear_all();
        for _ in 0..MAX_ROUNDS {
            self.detect(now);
            self.schedule.mark_stage_done(DecisionStage::Detect);
            self.agree(now);
            self.schedule.mark_stage_done(DecisionStage::Agree);
            self.renew_lease(now);
            self.schedule.mark_stage_done(DecisionStage::Lease);
            self.place(now);
            self.schedule.mark_stage_done(DecisionStage::Place);
            self.run_groups(now);
            self.schedule.mark_stage_done(DecisionStage::Run);
            if !self.schedule.take_round_request() {
                break;
            }
        }
        self.update_gates(now);
        self.persist_state(now);
    }

    /// Sets the next deadline. A keepalive tick that is due stays due until
    /// [`Engine::handle_timer`] is called: no other input replaces it.
    fn plan_wake_up(&mut self, now: Now) {
        let next = self.schedule.next().unwrap_or(Now::MAX);
        let last_feeding = self.last_feeding_at().unwrap_or(Now::MAX);
        let before_last_feeding = last_feeding.saturating_sub(self.wake_up_margin());
        let feeding = if before_last_feeding > now { before_last_feeding } else { Now::MAX };
        self.schedule.deadline = next.min(self.heartbeats.next_tick()).min(feeding).max(now);
    }

    /// Requests an extra heartbeat and another round of the stages, because something changed.
    fn note_change(&mut self) {
        self.schedule.request_round();
        self.heartbeats.request_extra();
    }

    /// The other nodes of the file.
    fn other_nodes(&self) -> impl Iterator<Item = NodeId> + Clone + use<> {
        let me = self.config.me;
        self.config.node_ids().take(self.node_count()).filter(move |node| *node != me)
    }

    /// The members of the present view; empty without a view.
    fn members(&self) -> NodeSet {
        self.views.view().map_or_default(|view| view.members)
    }

    /// The other members of the view.
    fn other_members(&self) -> NodeSet {
        self.members().without(self.config.me)
    }

    /// The other nodes that are not in the view.
    fn outsiders(&self) -> NodeSet {
        self.other_nodes().collect::<NodeSet>().minus(self.members())
    }

    /// This node is the coordinator of its view.
    fn is_coordinator(&self) -> bool {
        let me = self.config.me;
        self.views.view().is_some_and(|view| view.coordinator == me)
    }

    /// Another node's confirmed incarnation, dead or not.
    fn incarnation(&self, node: NodeId) -> Option<&Incarnation> {
        self.detection.peers.get(node.index())?.incarnation.as_ref()
    }

    /// Another node's confirmed incarnation, unless it is dead.
    fn live_incarnation(&self, node: NodeId) -> Option<&Incarnation> {
        self.incarnation(node).filter(|incarnation| !incarnation.dead)
    }

    /// The newest report of an incarnation that is not dead.
    fn peer_report(&self, node: NodeId) -> Option<&PeerReport> {
        self.live_incarnation(node).map(|incarnation| &incarnation.reported)
    }

    /// The other nodes that are heard both ways.
    fn mesh(&self) -> NodeSet {
        let heard = |node: &NodeId| self.live_incarnation(*node).is_some();
        self.other_nodes().filter(heard).collect()
    }

    /// The votes that count at present.
    fn electorate(&self) -> Electorate<'_> {
        self.electorate_without(self.views.not_counted())
    }

    /// The votes that count if these nodes are written off.
    fn electorate_without(&self, written_off: NodeSet) -> Electorate<'_> {
        Electorate {
            rule: self.split_brain_policy(),
            votes: &self.config.votes[..self.node_count()],
            written_off,
        }
    }

    /// Whether a resource of any group may still act here.
    fn holds_any(&self) -> bool {
        self.groups
            .iter()
            .any(|group| matches!(group.claim.hold, TenureState::Holding | TenureState::Releasing))
    }

    /// How long a path counts as working after its newest frame.
    fn path_timeout(&self, path: PathId) -> Now {
        limits::MISSED * self.config.paths[path.index()].keepalive
    }
}

#[cfg(test)]
mod tests;
