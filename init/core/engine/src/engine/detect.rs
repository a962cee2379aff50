//! Stage one: which nodes are heard, late or dead; paths; reachability; second machines.
//!
//! Owns the failure detector. Silence counts from the newest *fresh* heartbeat, and only while this
//! node's own loop ran. The next stage removes nodes from the view, with evidence.

use super::Engine;
use super::health::HealthMonitor;
use super::outbox::QueuedEffect;
use crate::codec::{PeerAcceptance, SenderState};
use crate::flood::FloodEvidence;
use crate::limits;
use crate::pauses::PauseDetector;
use crate::peer::Peer;
use crate::schedule::Timer;
use crate::surface::{Event, MemberState, PathEvidence, PathState, PeerLossEvidence, ReleaseProof};
use crate::twin::{TwinDecision, TwinDetector};
use crate::types::{BootId, NodeId, Now, PathId};
use crate::unhashed::Unhashed;

/// This node's observations of itself and of the others.
#[derive(Clone, Debug, Hash)]
pub(super) struct FailureDetector {
    pub(super) carriers: [Carrier; limits::PATHS],
    pub(super) peers: [Peer; limits::NODES],
    pub(super) clients: [ClientReachability; limits::NODES],
    pub(super) exits: [CrashCount; limits::NODES],
    pub(super) twin: TwinDetector,
    pub(super) health_monitor: HealthMonitor,
    pub(super) flood: FloodEvidence,
    pub(super) pauses: Unhashed<PauseDetector>,
    /// State of each path towards each peer, as last logged.
    pub(super) shown: Unhashed<[[PathState; limits::PATHS]; limits::NODES]>,
    /// Since when a path has been one-way, until that is logged.
    one_way_since: Unhashed<[[Option<Now>; limits::PATHS]; limits::NODES]>,
}

/// This node's end of a path.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Carrier {
    pub(super) up: bool,
    pub(super) since: Now,
}

/// Whether clients reach a node.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct ClientReachability {
    pub(super) reachable: Option<bool>,
    pub(super) found_since: Option<Now>,
    pub(super) lost_since: Option<Now>,
    pub(super) flapped_at: Option<Now>,
    /// Its last two losses were close together.
    pub(super) flaps: bool,
    /// How often in a row it lost its clients or returned from outside the view, and when last.
    dropouts: Dropouts,
}

#[derive(Clone, Copy, Debug, Default, Hash)]
struct Dropouts {
    count: u8,
    at: Now,
}

impl ClientReachability {
    /// Until when it counts as a node that keeps dropping out.
    pub(super) fn drops_out_until(&self) -> Option<Now> {
        let Dropouts { count, at } = self.dropouts;
        (count >= limits::DROPOUTS).then(|| at + limits::DAMPING_LONGEST)
    }

    fn count_dropout(&mut self, now: Now) {
        let Dropouts { count, at } = self.dropouts;
        let earlier = if now < at + limits::DAMPING_LONGEST { count } else { 0 };
        self.dropouts = Dropouts { count: limits::DROPOUTS.min(earlier + 1), at: now };
    }
}

/// How often a node restarted lately without leaving.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct CrashCount {
    pub(super) count: u8,
    /// When the last restart was seen.
    pub(super) at: Now,
}

impl FailureDetector {
    /// Nothing is seen yet, and no path has carrier.
    pub(super) fn new() -> FailureDetector {
        FailureDetector {
            carriers: Default::default(),
            peers: core::array::from_fn(|_| Peer::default()),
            clients: Default::default(),
            exits: Default::default(),
            twin: TwinDetector::default(),
            pauses: Unhashed::default(),
            health_monitor: HealthMonitor::default(),
            flood: FloodEvidence::default(),
            shown: Unhashed([[PathState::Down; limits::PATHS]; limits::NODES]),
            one_way_since: Unhashed([[None; limits::PATHS]; limits::NODES]),
        }
    }
}

impl Engine {
    /// Runs the stage: updates the state of peers, paths, client reachability and health.
    pub(super) fn detect(&mut self, now: Now) {
        self.schedule.clear(Timer::Detect);
        for peer in self.other_nodes() {
            self.watch_peer_silence(now, peer);
            self.watch_paths(now, peer);
        }
        self.watch_clients(now);
        self.watch_health(now);
        self.watch_twin(now);
    }

    /// Marks a peer as late at warntime, and as dead at deadtime.
    fn watch_peer_silence(&mut self, now: Now, peer: NodeId) {
        let timing = self.config.timing;
        let Some(incarnation) = &mut self.detection.peers[peer.index()].incarnation else {
            return;
        };
        let silent = incarnation.silence(now);
        let since = incarnation.fresh_at + incarnation.excused;
        self.schedule.set(Timer::Detect, since + timing.warntime);
        self.schedule.set(Timer::Detect, since + timing.deadtime);
        if silent >= timing.warntime && !incarnation.late {
            incarnation.late = true;
            if !self.has_shut_down(peer) {
                self.outbox.log(Event::Late { peer, silent });
            }
            self.prepare_takeover_from(peer);
        }
        let Some(incarnation) = self.detection.peers[peer.index()]
            .incarnation
            .as_mut()
            .filter(|incarnation| !incarnation.dead)
        else {
            return;
        };
        if silent >= timing.deadtime {
            incarnation.dead = true;
            self.presume_last_grant(peer);
            let gone =
                if self.has_shut_down(peer) { ReleaseProof::Left } else { ReleaseProof::Silent };
            let evidence = self.evidence(now, peer, gone);
            self.outbox.log(Event::Dead { peer, evidence });
            self.note_change();
        }
    }

    /// Whether a peer's last heartbeat reported that it leaves, and holds nothing. Its silence is
    /// not a failure.
    pub(super) fn has_shut_down(&self, peer: NodeId) -> bool {
        let last = self.incarnation(peer).map(|incarnation| &incarnation.reported);
        last.is_some_and(|reported| {
            reported.standing == SenderState::Leaving && !reported.holds_any()
        })
    }

    /// Prepares the resources that would come here if the peer were dead.
    fn prepare_takeover_from(&mut self, peer: NodeId) {
        if self.role() != MemberState::Member {
            return;
        }
        for group in self.config.group_ids() {
            let held = self
                .incarnation(peer)
                .is_some_and(|incarnation| incarnation.reported.claim(group).may_act());
            if !held || !self.config.groups[group.index()].may_run(self.config.me) {
                continue;
            }
            for resource in self.config.groups[group.index()].members.clone() {
                let gated = self.config.exclusivity(resource).is_gated();
                // Preparation is optional, so it leaves the room to actions.
                if gated && self.outbox.has_room() {
                    self.outbox.push(QueuedEffect::Prepare(resource));
                }
            }
        }
    }

    /// Logs changes of each path's state towards a peer.
    fn watch_paths(&mut self, now: Now, peer: NodeId) {
        for n in 0..self.config.paths.len() {
            let path = PathId::from_index(n);
            let ends = self.config.paths[n].ends;
            if !ends.contains(peer) || !ends.contains(self.config.me) {
                continue;
            }
            if let Some(incarnation) = &self.detection.peers[peer.index()].incarnation
                && let Some(at) = incarnation.heard_at[n]
            {
                self.schedule.set(Timer::Detect, at + self.path_timeout(path));
            }
            let state = self.current_path_state(now, peer, path);
            let settled = self.has_path_state_settled(now, peer, path, state);
            if !settled || self.detection.shown[peer.index()][n] == state {
                continue;
            }
            self.detection.shown[peer.index()][n] = state;
            if state == PathState::Up || !self.has_shut_down(peer) {
                self.outbox.log(Event::Path { peer, path, state });
            }
        }
    }

    /// Whether a path's state may be logged. Every path is one-way for a moment when it comes or
    /// goes, so that state must last first.
    fn has_path_state_settled(
        &mut self,
        now: Now,
        peer: NodeId,
        path: PathId,
        state: PathState,
    ) -> bool {
        let window = self.path_timeout(path);
        let one_way_since = &mut self.detection.one_way_since[peer.index()][path.index()];
        if state != PathState::OneWay {
            *one_way_since = None;
            return true;
        }
        let until = *one_way_since.get_or_insert(now) + window;
        self.schedule.set(Timer::Detect, until);
        now >= until
    }

    /// Whether a heartbeat of `node` has arrived on `path` within the path's timeout.
    pub(super) fn is_heard_on(&self, now: Now, node: NodeId, path: PathId) -> bool {
        let at = self.incarnation(node).and_then(|incarnation| incarnation.heard_at[path.index()]);
        at.is_some_and(|at| now - at < self.path_timeout(path))
    }

    /// A path's state towards a peer, from the reports of both ends.
    fn current_path_state(&self, now: Now, peer: NodeId, path: PathId) -> PathState {
        let Some(incarnation) = &self.detection.peers[peer.index()].incarnation else {
            return PathState::Down;
        };
        if !self.detection.carriers[path.index()].up {
            return PathState::Down;
        }
        let heard_at = incarnation.heard_at[path.index()];
        // A slow path's last frame does not count if a faster path has fallen silent since.
        let is_peer_fresh = now - incarnation.fresh_at < self.path_timeout(incarnation.fresh_on);
        let is_newer_than_fresh =
            heard_at.is_some_and(|at| at >= incarnation.fresh_at + self.config.timing.keepalive);
        let receives = self.is_heard_on(now, peer, path) && (is_peer_fresh || is_newer_than_fresh);
        let is_received = is_peer_fresh && incarnation.reported.paths & (1 << path.0) != 0;
        match (receives, is_received) {
            (true, true) => PathState::Up,
            (false, false) => PathState::Down,
            _ => PathState::OneWay,
        }
    }

    /// The present observations of a peer, for the timeline.
    pub(super) fn evidence(&self, now: Now, peer: NodeId, gone: ReleaseProof) -> PeerLossEvidence {
        let mut paths = [PathEvidence::Elsewhere; limits::PATHS];
        for (n, path) in self.config.paths.iter().enumerate() {
            if !path.ends.contains(peer) || !path.ends.contains(self.config.me) {
                continue;
            }
            paths[n] = match self.current_path_state(now, peer, PathId::from_index(n)) {
                _ if !self.detection.carriers[n].up => PathEvidence::NoCarrier,
                // A short deadtime ends before a path counts as down.
                PathState::Up if self.live_incarnation(peer).is_none() => PathEvidence::Silent,
                PathState::Up => PathEvidence::Up,
                PathState::OneWay => PathEvidence::OneWay,
                PathState::Down => PathEvidence::Silent,
            };
        }
        let silent = self.incarnation(peer).map(|incarnation| incarnation.silence(now));
        PeerLossEvidence { gone, silent, paths, ping: self.ping_age(now) }
    }

    /// Age of the newest answered ping.
    pub(super) fn ping_age(&self, now: Now) -> Option<Now> {
        self.lease.ping.map(|sent| now - sent)
    }

    /// Whether clients reach this node: every public path has carrier, BGP is up, and the ping
    /// group answered not long ago.
    pub(super) fn reaches_clients(&self, now: Now) -> bool {
        let carrier = self.public_paths().all(|path| self.detection.carriers[path.index()].up);
        let silence = limits::PING_SILENCE * self.config.timing.deadtime;
        let is_excused = self.detection.flood.explains_missing_pings(now, silence);
        let answered = self.ping_age(now).is_some_and(|age| age < silence || is_excused);
        carrier && self.peered && (answered || !self.config.pings)
    }

    /// Whether answers to pings are overdue, and [`Engine::handle_flood`] could excuse that.
    pub fn misses_pings(&self, now: Now) -> bool {
        self.ping_age(now).is_some_and(|age| {
            age >= self.config.timing.deadtime && self.detection.flood.passes_some_frames(now)
        })
    }

    /// False if the other nodes report that this node's frames do not arrive on a public path.
    fn is_heard_on_public_paths(&self) -> bool {
        let mesh = self.mesh();
        mesh.is_empty() || mesh.iter().any(|node| !self.is_cut_off(node))
    }

    /// Whether a public path of a node has failed. That is certain at once; lost pings need not be.
    pub(super) fn is_cut_off(&self, node: NodeId) -> bool {
        if node == self.config.me {
            return !self.public_paths().all(|path| self.detection.carriers[path.index()].up);
        }
        let has_path = |path: PathId, paths: u8| paths & (1 << path.0) != 0;
        let incarnation = self.live_incarnation(node);
        incarnation.is_some_and(|incarnation| {
            !self.public_paths().all(|path| has_path(path, incarnation.reported.paths))
        })
    }

    /// Paths that end here.
    pub(super) fn own_paths(&self) -> impl Iterator<Item = PathId> + Clone + '_ {
        let paths = self.config.paths.iter().enumerate();
        paths
            .filter(|(_, path)| path.ends.contains(self.config.me))
            .map(|(n, _)| PathId::from_index(n))
    }

    /// The public paths that end here: clients are on them.
    pub(super) fn public_paths(&self) -> impl Iterator<Item = PathId> + Clone + '_ {
        self.own_paths().filter(|path| self.config.paths[path.index()].public)
    }

    /// Records which nodes the clients reach, this one included.
    fn watch_clients(&mut self, now: Now) {
        if let Some(sent) = self.lease.ping {
            self.schedule.set(Timer::Detect, sent + self.config.timing.deadtime);
            if self.lease.is_answered_for(now, self.config.timing.deadtime) {
                self.detection.flood.end();
            }
            // Earlier reports may date from before a failure of the port.
            if now >= sent + limits::MISSED * self.config.timing.deadtime
                && self.is_heard_on_public_paths()
            {
                self.detection.flood.confirm_sending(now, sent);
            }
        }
        let me = self.config.me;
        for node in self.config.node_ids() {
            let reachable = if node == me {
                Some(self.reaches_clients(now))
            } else {
                self.peer_report(node).map(|reported| reported.reachable)
            };
            let previous = self.detection.clients[node.index()];
            if previous.reachable == reachable {
                continue;
            }
            // Without a lease, it may have been this node that was cut off.
            let rejoins =
                previous.reachable.is_none() && !self.is_member(node) && self.holds_lease(now);
            let clients = &mut self.detection.clients[node.index()];
            clients.reachable = reachable;
            clients.found_since = (reachable == Some(true)).then_some(now);
            clients.lost_since = (reachable == Some(false)).then_some(now);
            if previous.reachable == Some(true) && reachable == Some(false) {
                clients.flaps =
                    previous.flapped_at.is_some_and(|at| now < at + limits::DAMPING_LONGEST);
                clients.flapped_at = Some(now);
                clients.count_dropout(now);
            } else if rejoins {
                clients.count_dropout(now);
            }
            self.schedule.request_round();
            if node == me {
                self.heartbeats.request_extra();
                let ping = self.ping_age(now);
                let yes = reachable == Some(true);
                // A node that has just booted was never reachable, so that is not logged.
                if yes || previous.reachable.is_some() {
                    self.outbox.log(Event::Reachable { yes, ping });
                }
            }
        }
    }

    /// Handles another machine with this node's identity, seen by this node or by a peer.
    fn watch_twin(&mut self, now: Now) {
        let deadtime = self.config.timing.deadtime;
        let refused_by = self.other_nodes().find_map(|peer| {
            let incarnation = self.live_incarnation(peer)?;
            // A non-member that met the other machine first does not displace a member.
            let counts = self.view().is_none() || self.is_member(peer);
            (incarnation.reported.acceptance == PeerAcceptance::Refused && counts)
                .then_some(incarnation.reported.kept?)
        });
        if let Some(at) = self.detection.twin.deadline(deadtime) {
            self.schedule.set(Timer::Detect, at);
        }
        let leaving = matches!(self.role(), MemberState::Leaving | MemberState::Left);
        match self.detection.twin.decide(now, self.boot, deadtime, refused_by) {
            Some(TwinDecision::Refuse(other)) if !leaving => self.give_way_to_twin(other),
            // Where votes make the owner unique, a refused machine must not vote in another part of
            // the cluster just because it no longer hears the accepted one.
            Some(TwinDecision::Recover(_))
                if self.policy_allows_one_side_only() && !self.is_accepted_again() =>
            {
                self.detection.twin.stay_refused();
            }
            Some(TwinDecision::Recover(other)) if !leaving => {
                self.views.become_observer_again();
                self.outbox.log(Event::Refused { yes: false, other });
                self.note_change();
            }
            _ => {}
        }
    }

    /// Whether a node that this machine hears accepts it: the other machine gave way, or is dead
    /// and was replaced for the nodes that went on without it.
    fn is_accepted_again(&self) -> bool {
        let confirmed = |peer: NodeId| {
            let reported = self.peer_report(peer);
            reported.is_some_and(|reported| reported.acceptance == PeerAcceptance::Confirmed)
        };
        self.detection.twin.is_heard() || self.other_nodes().any(confirmed)
    }

    /// Gives everything up, because another machine with this identity was there first.
    fn give_way_to_twin(&mut self, other: BootId) {
        self.views.leave_view(MemberState::Refused);
        self.outbox.log(Event::Refused { yes: true, other });
        self.note_change();
    }
}
