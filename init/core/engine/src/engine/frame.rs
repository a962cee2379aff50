//! Handles heartbeats: from bytes to facts.
//!
//! Owns the order of the checks: layout and MAC, own frames, path, identity and freshness. Only
//! then is the content accepted. Every reject is counted.

use super::Engine;
use super::outbox::QueuedEffect;
use crate::claims::TenureState;
use crate::codec::{Heartbeat, SenderState};
use crate::group::ResourceState;
use crate::membership::QuorumAuthority;
use crate::peer::{CandidateFrame, FrameKind, PeerReport, ReceivedFrame};
use crate::surface::{Event, RejectReason, ReleaseProof};
use crate::types::{BootId, GroupId, NodeId, NodeSet, Now, PathId};
use crate::{limits, operator, sends};

/// A heartbeat that was accepted.
#[derive(Clone, Copy)]
struct AcceptedFrame {
    sender: NodeId,
    /// It came on another path before, and this path is as alive as it was. So no stage has news.
    is_repeat: bool,
}

impl Engine {
    /// Takes a heartbeat's bytes that arrived on `path`. Returns the sender once it has proved
    /// itself, so that the caller may trust its hardware address.
    ///
    /// # Errors
    /// The reason why the frame changed nothing. Counted in [`Engine::counters`].
    pub fn handle_frame(
        &mut self,
        now: Now,
        path: PathId,
        bytes: &[u8],
    ) -> Result<NodeId, RejectReason> {
        self.begin_input(now);
        let accepted = self.receive_frame(now, path, bytes);
        let result = accepted.map(|accepted| accepted.sender);
        match result {
            Ok(_) => {
                self.rejects.counters.accepted = self.rejects.counters.accepted.saturating_add(1);
            }
            Err(reject) => {
                self.rejects.counters.count(reject);
            }
        }
        if !accepted.is_ok_and(|accepted| accepted.is_repeat) {
            self.finish_input(now);
        }
        result
    }

    /// Decodes and authenticates a heartbeat, and checks its path and sender. A peer's heartbeat
    /// then goes to `receive_from_peer`.
    fn receive_frame(
        &mut self,
        now: Now,
        path: PathId,
        bytes: &[u8],
    ) -> Result<AcceptedFrame, RejectReason> {
        let mut storage = None;
        let opened = self.codec.open_in(bytes, &mut storage);
        let heartbeat = opened.inspect_err(|reject| self.log_reject(now, *reject, path))?;
        let known = self.config.paths.get(path.index());
        if known.is_none_or(|known| operator::tag(&known.name) != heartbeat.core.path) {
            self.log_reject(now, RejectReason::WrongPath, path);
            return Err(RejectReason::WrongPath);
        }
        if heartbeat.core.sender == self.config.me {
            return Err(self.receive_own_identity(now, path, heartbeat));
        }
        if self.is_kept_out(heartbeat.core.sender) {
            return Err(RejectReason::Stale);
        }
        self.receive_from_peer(now, path, heartbeat)
    }

    /// When this node sent what a heartbeat echoes, if that was within deadtime. Then it is fresh.
    fn fresh_echo(&self, now: Now, heartbeat: &Heartbeat) -> Option<Now> {
        let echo = heartbeat.echo(self.config.me, self.boot);
        let sent = echo.and_then(|echo| self.heartbeats.sends.time_of(echo.heard));
        sent.filter(|sent| now - *sent <= self.config.timing.deadtime)
    }

    /// Handles a heartbeat with this node's id: its own frame, a replay, or a duplicate machine's.
    fn receive_own_identity(
        &mut self,
        now: Now,
        path: PathId,
        heartbeat: &Heartbeat,
    ) -> RejectReason {
        if heartbeat.boot() == self.boot {
            return RejectReason::Own;
        }
        let frame =
            self.detection.twin.record_frame(now, path, heartbeat.boot(), heartbeat.core.seq);
        let proof_timeout = 2 * self.config.timing.deadtime;
        match frame {
            CandidateFrame::Late => RejectReason::Stale,
            CandidateFrame::Replayed => RejectReason::Replayed,
            CandidateFrame::Heard { .. } if self.fresh_echo(now, heartbeat).is_some() => {
                self.detection.twin.confirm(
                    now,
                    heartbeat.boot(),
                    heartbeat.uptime(),
                    heartbeat.core.standing == SenderState::Refused,
                );
                self.log_twin(now, self.config.me, self.boot, heartbeat);
                RejectReason::Twin
            }
            CandidateFrame::Heard { since } => {
                if now - since > proof_timeout {
                    self.log_reject(now, RejectReason::Stale, path);
                }
                RejectReason::Stale
            }
        }
    }

    /// Checks that an authentic heartbeat of a peer is fresh, and neither replayed nor from a
    /// second machine with that name. Accepts its content if it is new.
    fn receive_from_peer(
        &mut self,
        now: Now,
        path: PathId,
        heartbeat: &Heartbeat,
    ) -> Result<AcceptedFrame, RejectReason> {
        let sender = heartbeat.core.sender;
        let arrival = ReceivedFrame {
            now,
            path,
            boot: heartbeat.boot(),
            uptime: heartbeat.uptime(),
            seq: heartbeat.core.seq,
            echoes: self.fresh_echo(now, heartbeat),
            // The sender is outside this node's view, or has a lease in a view while this node has
            // none, or could have one.
            removed: !self.is_member(sender)
                || (heartbeat.core.leased && !self.holds_lease(now))
                || (self.live_incarnation(sender).is_none() && self.newcomers_have_quorum(now)),
            proof_timeout: 2 * self.config.timing.deadtime,
            settle: limits::MISSED * self.heartbeat_interval(sender),
            // Where votes decide, the larger part removes the dead incarnation by itself.
            forget: if self.counts_votes() {
                Now::MAX
            } else {
                limits::BACKOFF * self.config.timing.deadtime
            },
        };
        let punctual = |path: PathId| self.config.paths[path.index()].keepalive * 5 / 4;
        let is_punctual =
            self.detection.peers[sender.index()].paths(now, punctual) & 1 << path.0 != 0;
        let was_silent = self.config.paths[path.index()].public
            && !self.other_nodes().any(|peer| self.is_heard_on(now, peer, path));
        let kind = self.detection.peers[sender.index()].classify_frame(&arrival);
        if was_silent && self.is_heard_on(now, sender, path) {
            self.detection.flood.handle_gap(now);
        }
        match kind {
            FrameKind::Newest
            | FrameKind::First
            | FrameKind::Restarted { .. }
            | FrameKind::Replaced { .. } => {
                self.accept_heartbeat(&arrival, heartbeat, kind);
                Ok(AcceptedFrame { sender, is_repeat: false })
            }
            FrameKind::Duplicate => Ok(AcceptedFrame { sender, is_repeat: is_punctual }),
            FrameKind::Stale { is_suspicious } => {
                // Answer soon: the echo makes the sender's next heartbeat fresh.
                let settled = self.incarnation(sender).is_some_and(|incarnation| !incarnation.late);
                if !settled {
                    self.heartbeats.request_extra();
                }
                if is_suspicious {
                    self.log_reject(now, RejectReason::Stale, path);
                }
                Err(RejectReason::Stale)
            }
            FrameKind::Late => Err(RejectReason::Stale),
            FrameKind::Replayed { is_far_behind } => {
                if is_far_behind {
                    self.log_reject(now, RejectReason::Replayed, path);
                }
                Err(RejectReason::Replayed)
            }
            FrameKind::Twin { kept } => {
                self.log_twin(now, sender, kept, heartbeat);
                Err(RejectReason::Twin)
            }
        }
    }

    /// Whether the machines that wait to join, the successors of dead nodes included, could decide
    /// without this node. A machine that was paused while they restarted takes them for second
    /// machines. It cannot remove the dead ones without them, so it would refuse them for ever.
    fn newcomers_have_quorum(&self, now: Now) -> bool {
        let waits = |node: &NodeId| {
            let peer = &self.detection.peers[node.index()];
            match self.live_incarnation(*node) {
                Some(accepted) => !accepted.joined,
                None => peer.has_proven_candidate(now, self.config.timing.deadtime),
            }
        };
        let newcomers: NodeSet = self.other_nodes().filter(waits).collect();
        newcomers.len() > 1 && self.electorate().authority(newcomers) == QuorumAuthority::HasQuorum
    }

    /// Takes over the content of a fresh heartbeat, and handles its immediate consequences.
    fn accept_heartbeat(
        &mut self,
        arrival: &ReceivedFrame,
        heartbeat: &Heartbeat,
        kind: FrameKind,
    ) {
        let now = arrival.now;
        let sender = heartbeat.core.sender;
        let registers = &self.registers;
        let me = self.config.me;
        let groups = self.config.groups.len();
        let reported =
            PeerReport::new(heartbeat, me, self.boot, groups, |tag| registers.group(tag));
        let old = self.incarnation(sender);
        let was_leaving =
            old.is_some_and(|incarnation| incarnation.reported.standing == SenderState::Leaving);
        // The sender rebooted gracefully within the deadtime, so its departure is not logged yet.
        if was_leaving && old.is_some_and(|old| !old.dead && old.boot != arrival.boot) {
            let evidence = self.evidence(now, sender, ReleaseProof::Left);
            self.outbox.log(Event::Dead { peer: sender, evidence });
        }
        let before = self.detection.peers[sender.index()].accept_report(arrival, reported);
        // A node that any other node hears is not dead.
        self.views.note_alive(heartbeat.core.mesh.with(sender));
        let gone = &mut self.grants.absent[sender.index()].gone;
        *gone = gone
            .filter(|(gone, _)| !matches!(gone, ReleaseProof::DeclaredDead | ReleaseProof::Fenced));
        match (kind, before) {
            (FrameKind::Restarted { old, silent }, _) => {
                self.grants.prove_gone(now, sender, ReleaseProof::Restarted);
                self.end_lending(sender);
                self.outbox.log(Event::Restarted {
                    peer: sender,
                    old,
                    new: arrival.boot,
                    uptime: arrival.uptime,
                    silent,
                });
                if !was_leaving {
                    self.count_crash(now, sender);
                }
                self.note_change();
            }
            (FrameKind::Newest, Some(before)) => {
                if before.late {
                    self.outbox.log(Event::Back { peer: sender, silent: before.silent });
                    self.note_change();
                }
                self.announce_if_peer_released(sender, &before.reported);
            }
            _ => {
                self.outbox.log(Event::Heard {
                    peer: sender,
                    boot: arrival.boot,
                    uptime: arrival.uptime,
                });
                self.note_change();
            }
        }
        self.note_peer_file(now, sender, heartbeat.core.file_hash);
        self.follow_peer_counting(heartbeat.core.terms);
        self.merge_epochs_and_settings(heartbeat);
        self.exchange_grants(now, sender, heartbeat);
        self.receive_replica_reports(sender, heartbeat);
        self.confirm_holder_heartbeat(heartbeat);
    }

    /// Confirms a holder's heartbeat at once if the holder's lease is too short to wait for this
    /// node's next one. A serial line carries no answer while the holder hears this node on two
    /// other paths; two, because one of them may fail.
    fn confirm_holder_heartbeat(&mut self, heartbeat: &Heartbeat) {
        let incarnation = self.incarnation(heartbeat.core.sender);
        let holds = incarnation.is_some_and(|incarnation| incarnation.reported.holds_any());
        if !holds || !self.wants_answers() || sends::is_answer(heartbeat.core.seq) {
            return;
        }
        let echo = heartbeat.echo(self.config.me, self.boot);
        let heard = echo.map_or(0, |echo| echo.paths);
        let mask =
            |paths: &mut dyn Iterator<Item = PathId>| paths.fold(0, |all, path| all | 1 << path.0);
        let wide = mask(&mut self.own_paths().filter(|own| !self.is_narrow(*own)));
        let skips_serial = (wide & heard).count_ones() >= 2;
        self.heartbeats.request_answer(if skips_serial { wide } else { u8::MAX });
    }

    /// Takes over epochs, tenures and operators' commands, which spread with every fresh heartbeat.
    fn merge_epochs_and_settings(&mut self, heartbeat: &Heartbeat) {
        let sender = heartbeat.core.sender;
        let foreign = heartbeat.core.view != self.view();
        self.views.observe_epoch(heartbeat.core.epoch);
        for line in &heartbeat.core.groups {
            self.views.observe_epoch(line.claim.tenure);
            if let Some(group) = self.registers.group(line.tag) {
                let known = &mut self.groups[group.index()].known[sender.index()];
                *known = line.claim.tenure.max(*known);
            }
        }
        for register in &heartbeat.registers {
            self.views.observe_epoch(register.stamp.epoch);
            let contradicts = self.registers.contradicts_own(register);
            if self.registers.merge(*register, foreign) {
                if contradicts && foreign && register.stamp.node.index() < self.node_count() {
                    self.outbox
                        .log(Event::Overridden { key: register.key, by: register.stamp.node });
                }
                self.note_change();
            }
        }
    }

    /// Announces the addresses of each group again that this node holds and that `peer` has just
    /// given up.
    fn announce_if_peer_released(&mut self, peer: NodeId, before: &PeerReport) {
        for n in 0..self.config.groups.len() {
            let group = GroupId::from_index(n);
            let gave_up = before.claim(group).may_act()
                && self
                    .incarnation(peer)
                    .is_some_and(|incarnation| !incarnation.reported.claim(group).may_act());
            if gave_up && self.groups[n].claim.hold == TenureState::Holding {
                self.announce(group);
            }
        }
    }

    /// Announces again the addresses of a group that are up here.
    pub(super) fn announce(&mut self, group: GroupId) {
        for resource in self.config.groups[group.index()].members.clone() {
            let gated = self.config.exclusivity(resource).is_gated();
            if gated && self.resources[resource.index()] == ResourceState::Running {
                self.outbox.push(QueuedEffect::Announce(resource));
            }
        }
    }

    /// Logs that frames are rejected, at most once per [`limits::REJECT_LOG`] and reason.
    fn log_reject(&mut self, now: Now, reject: RejectReason, path: PathId) {
        if self.rejects.may_log(now, reject) {
            let total = self.rejects.counters.of(reject).saturating_add(1);
            self.outbox.log(Event::Rejected { reject, path, total });
        }
    }

    fn log_twin(&mut self, now: Now, node: NodeId, kept: BootId, heartbeat: &Heartbeat) {
        if self.rejects.may_log(now, RejectReason::Twin) {
            self.outbox.log(Event::Twin { node, kept, refused: heartbeat.boot() });
        }
    }
}
