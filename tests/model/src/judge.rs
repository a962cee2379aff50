//! The promises, judged from outside by who acts, who heard whom, and when.
//!
//! Owns the history that this needs. It uses only what an engine reports through its public
//! functions.

use kodo_engine::limits;
use kodo_engine::surface::RunState;

use crate::replicas::ReplicaPair;
use crate::setting::{GROUP, ModelConfig, NODES, Policy, TICK, nanos};
use crate::state::{Node, State, digest};

/// The violations that the model checker looks for. Each breaks a promise of the product.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum BrokenPromise {
    /// Two nodes act as owner, and no exception applies.
    TwoOwners,
    /// A takeover before the old owner's stop, restart or W.
    EarlyTakeover,
    /// An old owner heard of a newer one, and did not give way in time.
    LateYield,
    /// An epoch fell, or a tenure began with an epoch that was already known.
    EpochFell,
    /// Without faults for long enough, the group still does not run where it should.
    NeverSettled,
    /// A node reset itself although every stop was in time.
    Reset,
    /// An assertion of the engine failed.
    Panicked,
    /// A replica without every acknowledged write accepts writes.
    OldCopy,
    /// Both copies of mirrored data accept writes.
    TwoCopies,
    /// A cut alone made the standby power the serving node off.
    HolderFenced,
}

impl BrokenPromise {
    /// All of them, with the promise that each one breaks.
    pub const ALL: [(BrokenPromise, &'static str); 10] = [
        (BrokenPromise::TwoOwners, "one owner at a time"),
        (BrokenPromise::EarlyTakeover, "no takeover before its bound"),
        (BrokenPromise::LateYield, "an old owner gives way in time"),
        (BrokenPromise::EpochFell, "epochs grow"),
        (BrokenPromise::NeverSettled, "a mended cluster settles"),
        (BrokenPromise::Reset, "nobody resets itself"),
        (BrokenPromise::Panicked, "no assertion fails"),
        (BrokenPromise::OldCopy, "no old copy serves"),
        (BrokenPromise::TwoCopies, "one copy accepts writes"),
        (BrokenPromise::HolderFenced, "a cut never fences the holder"),
    ];
}

/// Events of the last tick. They show that a search covered something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum CoverageMark {
    /// A node took over from a silent one.
    Takeover = 1,
    /// A split or a death is over, and all nodes are in one view again.
    Rejoined = 2,
    /// A restarted node is in the common view.
    Rebooted = 4,
    /// A lease ended, and its holder gave way.
    LeaseEnded = 8,
    /// An old owner met its successor.
    Superseded = 16,
    /// The group moved as planned: stopped here, started there.
    Handover = 32,
    /// A replica of mirrored data went on alone.
    WentAlone = 64,
    /// A node took mirrored data over from a silent one.
    TookAlone = 128,
    /// A replica was brought up to date again.
    Resynced = 256,
    /// A node was powered off by its peer.
    Fenced = 512,
    /// A group returned while its service still ran.
    Returned = 1024,
}

impl CoverageMark {
    /// All of them, with their names in the result table.
    pub const ALL: [(CoverageMark, &'static str); 11] = [
        (CoverageMark::Takeover, "a takeover"),
        (CoverageMark::Rejoined, "a heal"),
        (CoverageMark::Rebooted, "a rejoin after a reboot"),
        (CoverageMark::LeaseEnded, "a lease that ends"),
        (CoverageMark::Superseded, "an old owner that meets a new one"),
        (CoverageMark::Handover, "a planned move"),
        (CoverageMark::WentAlone, "a copy that goes on alone"),
        (CoverageMark::TookAlone, "a takeover of a copy"),
        (CoverageMark::Resynced, "a resync"),
        (CoverageMark::Fenced, "a fencing"),
        (CoverageMark::Returned, "a move that is reversed"),
    ];
}

/// The state of a node's newest tenure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Tenure {
    /// None, or its stop was confirmed.
    Over,
    /// It acts, or its incarnation ended while it did.
    Open { incarnation: u8 },
}

/// The last heartbeat of a sender that a node accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LastHeartbeat {
    pub(crate) incarnation: u8,
    /// Its tenure, and whether it reports that it holds the group.
    pub(crate) tenure: u64,
    pub(crate) holds: bool,
    /// When it was received, by the receiver's clock. Only from a fellow member.
    pub(crate) at: u64,
}

/// The history of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct NodeHistory {
    tenure: Tenure,
    epoch: u64,
    /// The newest tenure known to this incarnation, and its newest view.
    known: u64,
    view: u64,
    /// Until then it may be active beside another owner, because its clock stopped and it could not
    /// know.
    excused_until: u64,
    /// Until then only its kernel's gate silences it, because its loop stalls, or did until
    /// now.
    gated_until: u64,
    /// It heard of a newer owner, and must have stopped by then.
    stops_by: Option<u64>,
    /// By sender: the last heartbeat heard.
    heard: [Option<LastHeartbeat>; NODES],
}

/// The history of all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct SafetyChecker {
    pub(crate) broken: Option<BrokenPromise>,
    records: [NodeHistory; NODES],
    /// Nodes did not hear each other lately. With `accept`, both may act until then.
    partitioned_until: u64,
    /// Since when there is no fault in the world.
    pub(crate) fault_free_since: Option<u64>,
    /// A node has refused its rebooted peer as a duplicate, and the cluster has not settled since.
    pub(crate) has_refused_peer: bool,
    /// Number of ticks in a row in which the cluster was converged, and nothing changed.
    pub(crate) stable_ticks: u8,
    state_digest: u64,
    pub(crate) marks: u16,
}

/// After this many ticks without a fault the cluster must be settled.
pub(crate) const SETTLE_TICKS: u64 = 40;
/// More stable ticks than this make no difference.
pub(crate) const STABLE_TICKS: u8 = 4;

impl SafetyChecker {
    pub(crate) fn new() -> SafetyChecker {
        let record = NodeHistory {
            tenure: Tenure::Over,
            epoch: 0,
            known: 0,
            view: 0,
            excused_until: 0,
            gated_until: 0,
            stops_by: None,
            heard: [None; NODES],
        };
        SafetyChecker {
            broken: None,
            records: [record; NODES],
            partitioned_until: 0,
            fault_free_since: None,
            has_refused_peer: false,
            stable_ticks: 0,
            state_digest: 0,
            marks: 0,
        }
    }

    /// Records that an event has occurred in this tick.
    pub(crate) fn mark(&mut self, mark: CoverageMark) {
        self.marks |= mark as u16;
    }

    /// Records a broken promise. Only the first one counts.
    pub(crate) fn record_violation(&mut self, broken: BrokenPromise) {
        self.broken.get_or_insert(broken);
    }

    /// Forgets what a node's earlier incarnation knew.
    pub(crate) fn handle_boot(&mut self, n: usize) {
        let record = &mut self.records[n];
        record.known = 0;
        record.view = 0;
        record.stops_by = None;
        record.heard = [None; NODES];
        record.excused_until = 0;
        record.gated_until = 0;
    }

    /// Records that a stalled machine continues, and how long it is excused.
    pub(crate) fn handle_resume(
        &mut self,
        n: usize,
        was_paused: bool,
        now: u64,
        setting: &ModelConfig,
    ) {
        if was_paused {
            // By its own clock, which may be slow.
            self.records[n].excused_until =
                now + (setting.lease() + setting.release_bound()) * 102 / 100;
        } else {
            self.records[n].gated_until = now + setting.release_bound() * 102 / 100;
        }
    }

    /// A node resets itself. That is allowed only if its loop stalled.
    pub(crate) fn check_self_reset(&mut self, n: usize, now: u64) {
        if now >= self.records[n].gated_until {
            self.record_violation(BrokenPromise::Reset);
        }
    }

    /// A loop stops.
    pub(crate) fn handle_stall(&mut self, n: usize) {
        self.records[n].gated_until = u64::MAX;
    }

    /// A heartbeat was accepted from a fellow member, or from a node that has no grant. If the
    /// sender is a newer owner, a receiver that acts must stop in time.
    pub(crate) fn handle_heartbeat(
        &mut self,
        n: usize,
        from: usize,
        mut heard: LastHeartbeat,
        is_member: bool,
        stop_deadline: Option<u64>,
    ) {
        let record = &mut self.records[n];
        if !is_member {
            let before =
                record.heard[from].filter(|before| before.incarnation == heard.incarnation);
            heard.at = before.map_or(0, |before| before.at);
        }
        record.heard[from] = Some(heard);
        record.known = record.known.max(heard.tenure);
        let newer = heard.holds && heard.tenure > record.epoch;
        if newer && record.stops_by.is_none() {
            record.stops_by = stop_deadline;
        }
    }

    /// Checks the epoch and the time of a node's new tenure. The node becomes active only when the
    /// group's first members have started.
    pub(crate) fn check_claim(
        &mut self,
        n: usize,
        nodes: &[Node],
        now: u64,
        epoch: u64,
        members: &[usize],
        setting: &ModelConfig,
    ) {
        if epoch <= self.records[n].known {
            self.record_violation(BrokenPromise::EpochFell);
        }
        let wait = setting.takeover_wait();
        let accept = setting.policy == Policy::Accept;
        for other in (0..nodes.len()).filter(|other| *other != n) {
            let Tenure::Open { incarnation } = self.records[other].tenure else {
                continue;
            };
            // Every node in its view has granted: the last of them counts.
            let early =
                members.iter().filter(|member| nodes[**member].instance.is_some()).any(|member| {
                    match self.records[*member].heard[other] {
                        Some(heard) if heard.incarnation > incarnation => false,
                        // This tenure began when the node was already alone.
                        Some(heard) if accept && !heard.holds => false,
                        heard => {
                            let at = heard.map_or(0, |heard| heard.at);
                            nodes[*member].local_time(now) < at + wait
                        }
                    }
                });
            // A machine whose clock stopped trusts what it read before.
            if early && now >= self.records[n].excused_until {
                self.record_violation(BrokenPromise::EarlyTakeover);
            }
            // It has a successor now, and its machine has rebooted since.
            if nodes[other].incarnations > incarnation {
                self.records[other].tenure = Tenure::Over;
            }
        }
    }

    /// Records that a node becomes active.
    pub(crate) fn begin_tenure(&mut self, n: usize, incarnation: u8, epoch: u64) {
        let record = &mut self.records[n];
        record.tenure = Tenure::Open { incarnation };
        record.epoch = epoch;
        record.known = record.known.max(epoch);
        record.stops_by = None;
    }

    /// The newest tenure known to a node.
    pub(crate) fn known_epoch(&self, n: usize) -> u64 {
        self.records[n].known
    }

    /// A node's stop was confirmed.
    pub(crate) fn end_tenure(&mut self, n: usize) {
        self.records[n].tenure = Tenure::Over;
        self.records[n].stops_by = None;
    }

    /// Records that a link does not work, or that a node does not listen.
    pub(crate) fn record_partition(&mut self, now: u64) {
        self.partitioned_until = now + 6 * TICK;
    }

    /// Checks that at most one node is active, and that an old owner stops in time.
    pub(crate) fn check_owners(&mut self, now: u64, nodes: &[Node], setting: &ModelConfig) {
        let excused = setting.policy == Policy::Accept && now < self.partitioned_until;
        let owners = (0..nodes.len()).filter(|n| {
            // A machine that is stopped completely answers nobody.
            let node = &nodes[*n];
            let silent = now < self.records[*n].gated_until && node.local_time(now) >= node.gate;
            node.is_active
                && node.paused.is_none()
                && !silent
                && now >= self.records[*n].excused_until
        });
        if owners.count() > 1 && !excused {
            self.record_violation(BrokenPromise::TwoOwners);
        }
        for (n, node) in nodes.iter().enumerate() {
            let late = self.records[n].stops_by.is_some_and(|by| now > by);
            if node.is_active && !node.is_halted() && late {
                self.record_violation(BrokenPromise::LateYield);
            }
        }
    }

    /// How long the cluster may be unsettled without a fault. Two waits of the engine are longer
    /// than [`SETTLE_TICKS`], and each counts only in the state that protocol.md gives for it.
    fn settling_time(&self, replicas: Option<&ReplicaPair>, setting: &ModelConfig) -> u64 {
        let mut time = SETTLE_TICKS * TICK;
        if replicas.is_some_and(ReplicaPair::has_frozen_replaced_primary) {
            time += nanos(limits::RECONNECT);
        }
        if self.has_refused_peer {
            time += nanos(limits::BACKOFF * setting.timing().deadtime);
        }
        time
    }

    /// Updates the history at the end of a tick.
    pub(crate) fn end_tick(state: &mut State, is_fault_free: bool, setting: &ModelConfig) {
        let State { now, nodes, judge, resizing, replicas, .. } = state;
        let members = resizing.map_or(nodes.len(), crate::resize::Resizing::members);
        for (n, node) in nodes.iter().enumerate() {
            let Some(instance) = &node.instance else { continue };
            let view = instance.engine.view().map_or(0, |view| view.epoch);
            if view > 0 && view < judge.records[n].view {
                judge.record_violation(BrokenPromise::EpochFell);
            }
            judge.records[n].view = judge.records[n].view.max(view);
            let all = instance.engine.view().is_some_and(|view| view.members.len() == nodes.len());
            if all && node.incarnations > 1 {
                judge.mark(CoverageMark::Rebooted);
            }
        }
        let state_digest = digest(&nodes.iter().map(visible_state).collect::<Vec<_>>());
        let same = state_digest == judge.state_digest;
        judge.state_digest = state_digest;
        let is_stable = same && is_converged(&nodes[..members], is_fault_free, setting);
        judge.stable_ticks = if is_stable { (judge.stable_ticks + 1).min(STABLE_TICKS) } else { 0 };
        judge.fault_free_since = match judge.fault_free_since {
            _ if !is_fault_free => None,
            None => Some(*now),
            since => since,
        };
        judge.has_refused_peer &= !is_stable;
        let bound = judge.settling_time(replicas.as_ref(), setting);
        let overdue = judge.fault_free_since.is_some_and(|since| *now >= since + bound);
        if overdue && judge.stable_ticks == 0 {
            judge.record_violation(BrokenPromise::NeverSettled);
        }
    }
}

/// The state of a node that others can see.
fn visible_state(node: &Node) -> impl std::hash::Hash + use<> {
    let engine = node.instance.as_ref().map(|instance| &*instance.engine);
    (
        node.is_on(),
        node.is_active,
        engine.and_then(kodo_engine::Engine::view),
        engine.map(kodo_engine::Engine::role),
        engine.map(|engine| engine.claim(GROUP)),
    )
}

/// All running nodes are in one view, and one of them runs the group. Without faults it must be the
/// preferred node, except after a planned move, or where damping after a move for reachability
/// delays the failback for longer than a search can wait.
fn is_converged(nodes: &[Node], is_fault_free: bool, setting: &ModelConfig) -> bool {
    let running = || nodes.iter().filter(|node| node.is_running());
    let view = |node: &Node| node.instance.as_ref().and_then(|instance| instance.engine.view());
    let one_view = running()
        .all(|node| view(node).is_some_and(|view| view.members.len() == running().count()))
        && running().map(view).all(|other| other == running().next().and_then(view));
    let owners: Vec<usize> = (0..nodes.len()).filter(|n| nodes[*n].is_active).collect();
    let [owner] = owners[..] else { return false };
    let up = nodes[owner]
        .instance
        .as_ref()
        .is_some_and(|instance| instance.engine.group(GROUP).state == RunState::Started);
    one_view
        && up
        && (owner == 0
            || !is_fault_free
            || setting.policy == Policy::Ping
            || setting.budget.moves > 0)
}
