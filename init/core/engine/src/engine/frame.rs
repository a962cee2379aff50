//! Handles heartbeats: from bytes to facts.
//!
//! Owns the order of the checks: layout and MAC, own frames, path, identity and freshness. Only
//! then is the content accepted. Every reject is counted.

use super::Engine;
use super::outbox::Queued;
use crate::claims::Hold;
use crate::codec::{Heartbeat, Standing};
use crate::group::Member;
use crate::membership::Authority;
use crate::peer::{Arrival, CandidateFrame, FrameKind, Reported};
use crate::surface::{Event, Gone, Reject};
use crate::types::{BootId, GroupId, NodeId, NodeSet, Now, PathId};
use crate::{limits, operator, sends};

/// A heartbeat that was accepted.
#[derive(Clone, Copy)]
struct Heard {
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
    pub fn handle_frame(&mut self, now: Now, path: PathId, bytes: &[u8]) -> Result<NodeId, Reject> {
        self.enter(now);
        let heard = self.hear(now, path, bytes);
        let result = heard.map(|heard| heard.sender);
        match result {
            Ok(_) => {
                self.rejects.counters.accepted = self.rejects.counters.accepted.saturating_add(1);
            }
            Err(reject) => {
                self.rejects.counters.count(reject);
            }
        }
        if !heard.is_ok_and(|heard| heard.is_repeat) {
            self.decide(now);
        }
        result
    }

    /// Decodes and authenticates a heartbeat, and checks its path and sender. A peer's heartbeat
    /// then goes to `hear_peer`.
    fn hear(&mut self, now: Now, path: PathId, bytes: &[u8]) -> Result<Heard, Reject> {
        let mut place = None;
        let opened = self.codec.open_in(bytes, &mut place);
        let beat = opened.inspect_err(|reject| self.report_reject(now, *reject, path))?;
        let known = self.config.paths.get(path.index());
        if known.is_none_or(|known| operator::tag(&known.name) != beat.core.path) {
            self.report_reject(now, Reject::WrongPath, path);
            return Err(Reject::WrongPath);
        }
        if beat.core.sender == self.config.me {
            return Err(self.hear_own_name(now, path, beat));
        }
        if self.is_kept_out(beat.core.sender) {
            return Err(Reject::Stale);
        }
        self.hear_peer(now, path, beat)
    }

    /// When this node sent what a heartbeat echoes, if that was within deadtime. Then it is fresh.
    fn fresh_echo(&self, now: Now, beat: &Heartbeat) -> Option<Now> {
        let echo = beat.echo(self.config.me, self.boot);
        let sent = echo.and_then(|echo| self.heartbeats.sends.time_of(echo.heard));
        sent.filter(|sent| now - *sent <= self.config.timing.deadtime)
    }

    fn hear_own_name(&mut self, now: Now, path: PathId, beat: &Heartbeat) -> Reject {
        if beat.boot() == self.boot {
            return Reject::Own;
        }
        let judge_candidate = self.detection.twin.hear(now, path, beat.boot(), beat.core.seq);
        let patience = 2 * self.config.timing.deadtime;
        match judge_candidate {
            CandidateFrame::Late => Reject::Stale,
            CandidateFrame::Replayed => Reject::Replayed,
            CandidateFrame::Heard { .. } if self.fresh_echo(now, beat).is_some() => {
                self.detection.twin.confirm(
                    now,
                    beat.boot(),
                    beat.uptime(),
                    beat.core.standing == Standing::Refused,
                );
                self.report_twin(now, self.config.me, self.boot, beat);
                Reject::Twin
            }
            CandidateFrame::Heard { since } => {
                if now - since > patience {
                    self.report_reject(now, Reject::Stale, path);
                }
                Reject::Stale
            }
        }
    }

    /// Checks that an authentic heartbeat of a peer is fresh, and neither replayed nor from a
    /// second machine with that name. Accepts its content if it is new.
    fn hear_peer(&mut self, now: Now, path: PathId, beat: &Heartbeat) -> Result<Heard, Reject> {
        let sender = beat.core.sender;
        let arrival = Arrival {
            now,
            path,
            boot: beat.boot(),
            uptime: beat.uptime(),
            seq: beat.core.seq,
            echoes: self.fresh_echo(now, beat),
            // The sender is outside this node's view, or has a lease in a view while this node has
            // none, or could have one.
            removed: !self.is_member(sender)
                || (beat.core.leased && !self.holds_lease(now))
                || (self.alive(sender).is_none() && self.newcomers_decide(now)),
            patience: 2 * self.config.timing.deadtime,
            settle: limits::MISSED * self.interval(sender),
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
            && !self.others().any(|peer| self.is_heard_on(now, peer, path));
        let standpoint = self.detection.peers[sender.index()].hear(&arrival);
        if was_silent && self.is_heard_on(now, sender, path) {
            self.detection.flood.handle_gap(now);
        }
        match standpoint {
            FrameKind::News
            | FrameKind::First
            | FrameKind::Restarted { .. }
            | FrameKind::Replaced { .. } => {
                self.believe(&arrival, beat, standpoint);
                Ok(Heard { sender, is_repeat: false })
            }
            FrameKind::Echo => Ok(Heard { sender, is_repeat: is_punctual }),
            FrameKind::Stale { doubtful } => {
                // Answer soon: the echo makes the sender's next heartbeat fresh.
                let settled = self.incarnation(sender).is_some_and(|incarnation| !incarnation.late);
                if !settled {
                    self.heartbeats.urge();
                }
                if doubtful {
                    self.report_reject(now, Reject::Stale, path);
                }
                Err(Reject::Stale)
            }
            FrameKind::Late => Err(Reject::Stale),
            FrameKind::Replayed { deep } => {
                if deep {
                    self.report_reject(now, Reject::Replayed, path);
                }
                Err(Reject::Replayed)
            }
            FrameKind::Twin { kept } => {
                self.report_twin(now, sender, kept, beat);
                Err(Reject::Twin)
            }
        }
    }

    /// Whether the machines that wait to join, the successors of dead nodes included, could decide
    /// without this node. A machine that was paused while they restarted takes them for second
    /// machines. It cannot remove the dead ones without them, so it would refuse them for ever.
    fn newcomers_decide(&self, now: Now) -> bool {
        let waits = |node: &NodeId| {
            let peer = &self.detection.peers[node.index()];
            match self.alive(*node) {
                Some(accepted) => !accepted.joined,
                None => peer.knocks(now, self.config.timing.deadtime),
            }
        };
        let newcomers: NodeSet = self.others().filter(waits).collect();
        newcomers.len() > 1 && self.electorate().authority(newcomers) == Authority::Own
    }

    /// Takes over the content of a fresh heartbeat, and handles its immediate consequences.
    fn believe(&mut self, arrival: &Arrival, beat: &Heartbeat, standpoint: FrameKind) {
        let now = arrival.now;
        let sender = beat.core.sender;
        let registers = &self.registers;
        let me = self.config.me;
        let groups = self.config.groups.len();
        let reported = Reported::new(beat, me, self.boot, groups, |tag| registers.group(tag));
        let old = self.incarnation(sender);
        let left =
            old.is_some_and(|incarnation| incarnation.reported.standing == Standing::Leaving);
        // The sender rebooted gracefully within the deadtime, so its departure is not logged yet.
        if left && old.is_some_and(|old| !old.dead && old.boot != arrival.boot) {
            let evidence = self.evidence(now, sender, Gone::Left);
            self.outbox.log(Event::Dead { peer: sender, evidence });
        }
        let before = self.detection.peers[sender.index()].believe(arrival, reported);
        // A node that any other node hears is not dead.
        self.views.note_alive(beat.core.mesh.with(sender));
        let gone = &mut self.grants.absent[sender.index()].gone;
        *gone = gone.filter(|(gone, _)| !matches!(gone, Gone::DeclaredDead | Gone::Fenced));
        match (standpoint, before) {
            (FrameKind::Restarted { old, silent }, _) => {
                self.grants.prove_gone(now, sender, Gone::Restarted);
                self.end_lending(sender);
                self.outbox.log(Event::Restarted {
                    peer: sender,
                    old,
                    new: arrival.boot,
                    uptime: arrival.uptime,
                    silent,
                });
                if !left {
                    self.count_exit(now, sender);
                }
                self.changed();
            }
            (FrameKind::News, Some(before)) => {
                if before.late {
                    self.outbox.log(Event::Back { peer: sender, silent: before.silent });
                    self.changed();
                }
                self.relieve(sender, &before.reported);
            }
            _ => {
                self.outbox.log(Event::Heard {
                    peer: sender,
                    boot: arrival.boot,
                    uptime: arrival.uptime,
                });
                self.changed();
            }
        }
        self.note_file(now, sender, beat.core.file_hash);
        self.hear_terms(beat.core.terms);
        self.learn(beat);
        self.grant(now, sender, beat);
        self.hear_of_replicas(sender, beat);
        self.answer(beat);
    }

    /// Confirms a holder's heartbeat at once if the holder's lease is too short to wait for this
    /// node's next one. A serial line carries no answer while the holder hears this node on two
    /// other paths; two, because one of them may fail.
    fn answer(&mut self, beat: &Heartbeat) {
        let incarnation = self.incarnation(beat.core.sender);
        let holds = incarnation.is_some_and(|incarnation| incarnation.reported.holds_any());
        if !holds || !self.wants_answers() || sends::is_answer(beat.core.seq) {
            return;
        }
        let echo = beat.echo(self.config.me, self.boot);
        let heard = echo.map_or(0, |echo| echo.paths);
        let mask =
            |paths: &mut dyn Iterator<Item = PathId>| paths.fold(0, |all, path| all | 1 << path.0);
        let wide = mask(&mut self.own_paths().filter(|own| !self.is_narrow(*own)));
        let spares = (wide & heard).count_ones() >= 2;
        self.heartbeats.answer(if spares { wide } else { u8::MAX });
    }

    /// Takes over epochs, tenures and operators' commands, which spread with every fresh heartbeat.
    fn learn(&mut self, beat: &Heartbeat) {
        let sender = beat.core.sender;
        let foreign = beat.core.view != self.view();
        self.views.see(beat.core.epoch);
        for line in &beat.core.groups {
            self.views.see(line.claim.tenure);
            if let Some(group) = self.registers.group(line.tag) {
                let known = &mut self.groups[group.index()].known[sender.index()];
                *known = line.claim.tenure.max(*known);
            }
        }
        for register in &beat.registers {
            self.views.see(register.stamp.epoch);
            let contradicts = self.registers.contradicts_own(register);
            if self.registers.merge(*register, foreign) {
                if contradicts && foreign && register.stamp.node.index() < self.node_count() {
                    self.outbox
                        .log(Event::Overridden { key: register.key, by: register.stamp.node });
                }
                self.changed();
            }
        }
    }

    /// A peer gave up a group that this node holds: announce the group's addresses to the LAN
    /// again.
    fn relieve(&mut self, peer: NodeId, before: &Reported) {
        for n in 0..self.config.groups.len() {
            let group = GroupId::from_index(n);
            let gave_up = before.claim(group).may_act()
                && self
                    .incarnation(peer)
                    .is_some_and(|incarnation| !incarnation.reported.claim(group).may_act());
            if gave_up && self.groups[n].claim.hold == Hold::Holding {
                self.announce(group);
            }
        }
    }

    /// Announces again the addresses of a group that are up here.
    pub(super) fn announce(&mut self, group: GroupId) {
        for resource in self.config.groups[group.index()].members.clone() {
            let gated = self.config.exclusivity(resource).is_gated();
            if gated && self.resources[resource.index()] == Member::Running {
                self.outbox.push(Queued::Announce(resource));
            }
        }
    }

    /// Logs that frames are rejected, at most once per [`limits::REJECT_LOG`] and reason.
    fn report_reject(&mut self, now: Now, reject: Reject, path: PathId) {
        if self.rejects.may_log(now, reject) {
            let total = self.rejects.counters.of(reject).saturating_add(1);
            self.outbox.log(Event::Rejected { reject, path, total });
        }
    }

    fn report_twin(&mut self, now: Now, node: NodeId, kept: BootId, beat: &Heartbeat) {
        if self.rejects.may_log(now, Reject::Twin) {
            self.outbox.log(Event::Twin { node, kept, refused: beat.boot() });
        }
    }
}
