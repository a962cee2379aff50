//! Departure of a node for a halt or a reboot, without a lost request.
//!
//! The node first hands its groups over as in a planned move, and then leaves the cluster. A halt
//! always ends in leaving. A guarded reboot, which a rolling upgrade uses, begins only if the other
//! nodes can serve alone. It is cancelled, and the groups return, unless that remains true until
//! the other nodes have run every group for a while.
//!
//! Two nodes never complete guarded reboots at once: each announces its handover in its
//! heartbeats, waits at least a deadtime, and cancels when it hears of another one.

use core::fmt;

use kodo_engine::surface::{Command, MemberState};
use kodo_engine::{Config, GroupId, HandoverObstacle, NodeId, Now};

use crate::fact::LogClass;
use crate::io::HaltAction;
use crate::limits::{LAST_REQUESTS, LINGER};
use crate::node::Node;

/// Interval at which the progress of a handover is checked.
const CHECK_INTERVAL: Now = Now::from_millis(100);
/// The successors must run the groups for this long before a guarded reboot: enough for a service
/// that exits right after its start to be noticed.
const MIN_SUCCESSOR_UPTIME: Now = Now::from_secs(5);
/// Limit of the handover for a guarded reboot. Timeouts of starts and stops normally end it sooner.
const HANDOVER_TIMEOUT: Now = Now::from_secs(10 * 60);

/// A handover in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HandoverState {
    halt: HaltAction,
    guarded: bool,
    /// The groups to hand over, by their position in the file with this hash.
    groups: [bool; kodo_engine::limits::GROUPS],
    file: u64,
    began_at: Now,
    /// Since when all of these groups run on other nodes.
    moved_at: Option<Now>,
    check_at: Now,
}

/// The halt that follows leaving.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingHalt {
    halt: HaltAction,
    /// How long the machine stays on after it has left. Its closed ports send a proxy to the next
    /// server at once, while a silent machine would make each request wait for the connect timeout.
    /// And routers send it the clients of a clone until they have heard of the withdrawal.
    delay: Now,
    at: Option<Now>,
}

/// Why a guarded reboot was refused or cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RebootBlocker {
    /// The other nodes cannot serve alone.
    Obstacle(HandoverObstacle),
    /// The groups did not move in time.
    Timeout,
    /// Another cluster file became active meanwhile.
    NewFile,
}

/// How a node hands its groups over before it leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HandoverMode {
    /// It is cancelled if clients would notice the departure.
    Guarded,
    Unconditional,
}

impl Node {
    /// Hands the groups over as far as possible, leaves, and then stops the machine.
    pub(crate) fn begin_shutdown(&mut self, halt: HaltAction, who: &str) {
        let text = format_args!("{who}: shutting down gracefully, then {halt}");
        self.log.write(self.now, LogClass::INFO, text);
        let engine = &self.engine;
        let movable = |id: GroupId| {
            engine.runs_on(id).contains(engine.config().me)
                && engine.config().groups[id.index()].clones.is_none()
                && engine.obstacle_for_group(self.now, id).is_none()
        };
        let groups = self.select_groups(movable);
        let needs_handover = engine.role() == MemberState::Member && groups.contains(&true);
        if needs_handover {
            self.begin_handover(halt, HandoverMode::Unconditional, groups);
        } else {
            self.leave_cluster(halt);
        }
    }

    /// Why a guarded reboot would be refused now, if it would be.
    #[must_use]
    pub fn reboot_blocker(&self) -> Option<RebootBlocker> {
        if self.departure.is_some() {
            return Some(RebootBlocker::Obstacle(HandoverObstacle::Leaving(self.config.engine.me)));
        }
        self.engine
            .obstacle(self.now, |id| self.engine.is_available(id))
            .map(RebootBlocker::Obstacle)
    }

    /// Whether a group runs here that clients would lose if this node left.
    #[must_use]
    pub fn is_indispensable(&self) -> bool {
        let here = |id: &GroupId| self.engine.runs_on(*id).contains(self.config.engine.me);
        let mut groups = self.config.engine.group_ids().filter(here);
        groups.any(|id| self.engine.obstacle_for_group(self.now, id).is_some())
    }

    /// Begins a guarded reboot. Drain [`Node::poll`] afterwards, as after an input.
    ///
    /// # Errors
    /// Why the node stays. Nothing has changed then.
    pub fn reboot_guarded(&mut self, now: Now, who: &str) -> Result<(), RebootBlocker> {
        self.now = self.now.max(now);
        if let Some(reboot_blocker) = self.reboot_blocker() {
            return Err(reboot_blocker);
        }
        let text = format_args!("{who}: handing over, then reboot");
        self.log.write(self.now, LogClass::INFO, text);
        self.cancelled = None;
        match self.engine.role() {
            MemberState::Member => {
                let groups = self.select_groups(|id| self.engine.is_available(id));
                self.begin_handover(HaltAction::Reboot, HandoverMode::Guarded, groups);
            }
            _ => self.leave_cluster(HaltAction::Reboot),
        }
        Ok(())
    }

    /// Whether the node hands its groups over or leaves.
    #[must_use]
    pub fn is_departing(&self) -> bool {
        let left = matches!(self.engine.role(), MemberState::Leaving | MemberState::Left);
        left || self.departure.is_some()
    }

    /// Whether the node is not a member, and hears a peer with which it cannot form a view because
    /// their files have different nodes, votes or split-brain policies.
    #[must_use]
    pub fn awaits_peers(&self) -> bool {
        self.engine.role() == MemberState::Observer && self.engine.has_incompatible_peer()
    }

    /// Whether this node runs a transitional cluster file, by which a node is added or removed.
    #[must_use]
    pub fn is_resizing(&self) -> bool {
        self.config.engine.split_brain_without_last.is_some()
    }

    /// Why the latest guarded reboot was cancelled, if it was.
    #[must_use]
    pub fn cancelled_reboot(&self) -> Option<RebootBlocker> {
        self.cancelled
    }

    /// The text of a blocker, with the names of the cluster file.
    #[must_use]
    pub fn explain(&self, reboot_blocker: RebootBlocker) -> impl fmt::Display {
        RebootBlockerText { config: &self.config.engine, reboot_blocker }
    }

    pub(crate) fn departure_deadline(&self) -> Option<Now> {
        self.departure.map(|departure| departure.check_at).or(self.halt.and_then(|halt| halt.at))
    }

    /// Returns the pending halt or reboot, once the node has left the cluster and the delay after
    /// that has passed.
    pub(crate) fn poll_halt(&mut self) -> Option<HaltAction> {
        let now = self.now;
        let has_left = self.engine.role() == MemberState::Left;
        let due = self
            .halt
            .take_if(|pending| has_left && *pending.at.get_or_insert(now + pending.delay) <= now);
        due.map(|pending| pending.halt)
    }

    /// Completes or cancels the handover when its time has come.
    pub(crate) fn check_departure(&mut self) {
        let now = self.now;
        let engine = &self.engine;
        let Some(departure) = self.departure.as_mut().filter(|departure| departure.check_at <= now)
        else {
            return;
        };
        let HandoverState { halt, guarded, groups, file, began_at, .. } = *departure;
        let selected = |id: GroupId| groups[id.index()];
        let moved =
            engine.config().group_ids().all(|id| !selected(id) || engine.is_handed_over(id));
        departure.moved_at = if moved { Some(departure.moved_at.unwrap_or(now)) } else { None };
        departure.check_at = now + CHECK_INTERVAL;
        let moved_for = |time: Now| departure.moved_at.is_some_and(|at| now >= at + time);
        let same_file = engine.config().file_hash == file;
        // An unconditional handover always ends in leaving.
        if !guarded {
            let is_over = now >= began_at + LINGER || engine.role() != MemberState::Member;
            let lost = |id: GroupId| selected(id) && engine.obstacle_for_group(now, id).is_some();
            let cannot_move = !same_file || engine.config().group_ids().any(lost);
            if is_over || cannot_move || moved_for(LAST_REQUESTS) {
                self.leave_cluster(halt);
            }
            return;
        }
        // A guarded one ends in leaving only if the other nodes can serve alone.
        let has_run_long_enough =
            moved_for(MIN_SUCCESSOR_UPTIME.max(engine.config().timing.deadtime));
        let reboot_blocker = match engine.obstacle(now, selected) {
            _ if !same_file => RebootBlocker::NewFile,
            Some(obstacle) => RebootBlocker::Obstacle(obstacle),
            None if engine.role() != MemberState::Member => {
                RebootBlocker::Obstacle(HandoverObstacle::NoQuorum)
            }
            None if has_run_long_enough && engine.hears_all_members(now) => {
                return self.leave_cluster(halt);
            }
            None if now >= began_at + HANDOVER_TIMEOUT => RebootBlocker::Timeout,
            None => return,
        };
        let reason = RebootBlockerText { config: &self.config.engine, reboot_blocker };
        let text = format_args!("reboot cancelled: {reason}");
        self.log.write(now, LogClass::WARN, text);
        self.departure = None;
        self.cancelled = Some(reboot_blocker);
        self.engine.handle_handover(now, false);
    }

    /// Returns a flag for each group id: whether the group exists and is `wanted`.
    fn select_groups(
        &self,
        wanted: impl Fn(GroupId) -> bool,
    ) -> [bool; kodo_engine::limits::GROUPS] {
        let count = self.config.engine.groups.len();
        core::array::from_fn(|n| n < count && wanted(GroupId::from_index(n)))
    }

    fn begin_handover(
        &mut self,
        halt: HaltAction,
        mode: HandoverMode,
        groups: [bool; kodo_engine::limits::GROUPS],
    ) {
        self.departure = Some(HandoverState {
            halt,
            guarded: mode == HandoverMode::Guarded,
            groups,
            file: self.config.engine.file_hash,
            began_at: self.now,
            moved_at: None,
            check_at: self.now + CHECK_INTERVAL,
        });
        self.engine.handle_handover(self.now, true);
    }

    /// Leaves the cluster now, and schedules the halt or reboot that follows.
    fn leave_cluster(&mut self, halt: HaltAction) {
        let has_peers = self.engine.view().is_some_and(|view| view.members.len() > 1);
        let delay = if has_peers { self.config.proxy_notice.min(LINGER) } else { Now::ZERO };
        self.departure = None;
        self.halt = Some(PendingHalt { halt, delay, at: None });
        // The engine never refuses this command, which only stops things.
        let _ = self.engine.handle_command(self.now, Command::Leave);
    }
}

struct RebootBlockerText<'a> {
    config: &'a Config,
    reboot_blocker: RebootBlocker,
}

impl fmt::Display for RebootBlockerText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node =
            |id: NodeId| self.config.nodes.get(id.index()).map_or("a node", |node| node.as_str());
        let group =
            |id: GroupId| self.config.groups.get(id.index()).map_or("a group", |group| &group.name);
        let obstacle = match self.reboot_blocker {
            RebootBlocker::Obstacle(obstacle) => obstacle,
            RebootBlocker::Timeout => {
                return f.write_str("its groups did not move within 10 minutes");
            }
            RebootBlocker::NewFile => {
                return f.write_str("another cluster file was applied meanwhile");
            }
        };
        match obstacle {
            HandoverObstacle::NoSuccessor(id) => write!(f, "no other node can run {}", group(id)),
            HandoverObstacle::Unreachable(id, to) => {
                write!(f, "clients do not reach {}, which would run {}", node(to), group(id))
            }
            HandoverObstacle::NoQuorum => f.write_str("the other nodes would have no quorum"),
            HandoverObstacle::Missing(id) => write!(f, "{} is not a cluster member", node(id)),
            HandoverObstacle::Leaving(id) => {
                write!(f, "{} is leaving the cluster already", node(id))
            }
        }
    }
}
