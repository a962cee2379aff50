//! Stage seven: heartbeats. When they are sent, on which paths, with which content.
//!
//! Owns the tick. Every keepalive, one heartbeat with one sequence number goes out on all paths
//! that are due; a slow line may have a longer interval. Only the timer input causes it.
//!
//! A change that others wait for sends an extra heartbeat at once, on any input: a burst of up to
//! [`limits::EXTRA_HEARTBEATS`], then as many per keepalive. A narrow or slow path carries at most
//! one per half of its interval. While heartbeats get lost, one more goes out halfway between two
//! ticks, because a lease spans few heartbeats.
//!
//! In a pair, a node that holds nothing lets its answer to a holder stand for its next heartbeat.
//! That one goes out only if the following answer is late.

use core::ops::Range;

use super::Engine;
use super::outbox::QueuedEffect;
use crate::codec::{Echo, GroupEntry, HeartbeatCore, PeerAcceptance, SenderState};
use crate::config::{SplitBrain, TieBreaker};
use crate::schedule::Timer;
use crate::sends::SendTimes;
use crate::surface::{Frame, MemberState};
use crate::types::{GroupId, NodeId, Now, PathId};
use crate::{limits, operator, timing};

/// When heartbeats were sent and are due.
#[derive(Clone, Debug, Hash)]
pub(super) struct HeartbeatSchedule {
    pub(super) sends: SendTimes,
    /// The next keepalive tick.
    tick: Now,
    /// By path: when the next ordinary heartbeat is due, and when the last one went out.
    due: [Now; limits::PATHS],
    last: [Option<Now>; limits::PATHS],
    /// Paths on which an extra heartbeat is due, one bit each.
    urgent: u8,
    /// That heartbeat is only an answer.
    answers: bool,
    /// The heartbeat between this tick and the next was requested.
    is_halfway_requested: bool,
    /// The paths on which an answer stands for the next heartbeat, and until when.
    replaced: Option<(u8, Now)>,
    /// Those of them that the last tick has left out.
    postponed: u8,
    /// When to ask the witness.
    question: Option<Now>,
    /// The latest time in which heartbeats count as getting lost.
    lossy: Option<Range<Now>>,
    /// The time at which the extra heartbeats sent so far conform to the long-term rate (the
    /// generic cell rate algorithm, ITU-T I.371 annex A).
    rate_limit_at: Now,
    /// The heartbeat that is going out.
    seq: u64,
    at: Now,
}

impl HeartbeatSchedule {
    pub(super) fn new(now: Now) -> HeartbeatSchedule {
        HeartbeatSchedule {
            sends: SendTimes::new(),
            tick: now,
            due: [now; limits::PATHS],
            last: [None; limits::PATHS],
            urgent: 0,
            answers: false,
            is_halfway_requested: false,
            replaced: None,
            postponed: 0,
            question: None,
            lossy: None,
            rate_limit_at: Now::ZERO,
            seq: 0,
            at: now,
        }
    }

    /// Requests an extra heartbeat on all paths, because something changed.
    pub(super) fn request_extra(&mut self) {
        self.urgent = u8::MAX;
        self.answers = false;
    }

    /// Requests an extra heartbeat on these paths that confirms one just heard.
    pub(super) fn request_answer(&mut self, paths: u8) {
        self.answers |= self.urgent == 0;
        self.urgent |= paths;
    }

    /// Number of the heartbeat that is going out.
    pub(super) fn sequence(&self) -> u64 {
        self.seq
    }

    /// When the next keepalive tick is due.
    pub(super) fn next_tick(&self) -> Now {
        self.tick
    }
}

/// Why a heartbeat is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HeartbeatKind {
    Answer,
    Regular,
}

impl Engine {
    /// Runs the keepalive tick if it is due. Returns whether it was.
    pub(super) fn run_tick(&mut self, now: Now) -> bool {
        let keepalive = self.config.timing.keepalive;
        if now < self.heartbeats.tick {
            return false;
        }
        self.heartbeats.is_halfway_requested = false;
        self.heartbeats.tick += keepalive;
        if self.heartbeats.tick <= now {
            self.heartbeats.tick = now + keepalive;
        }
        let mut paths = 0u8;
        let me = self.config.me;
        for (n, path) in self.config.paths.iter().enumerate() {
            if now >= self.heartbeats.due[n] && path.ends.contains(me) {
                paths |= 1 << n;
                // Due at the tick that is nearest to a whole interval.
                self.heartbeats.due[n] = now + path.keepalive - keepalive / 2;
            }
        }
        let replaced = self
            .heartbeats
            .replaced
            .filter(|(_, until)| now < *until && self.may_answer_replace_heartbeat(now));
        self.heartbeats.postponed = paths & replaced.map_or(0, |(paths, _)| paths);
        self.send_on(now, paths & !self.heartbeats.postponed, HeartbeatKind::Regular);
        self.heartbeats.question = self.witness.is_some().then(|| self.question_due(now));
        true
    }

    /// Whether an answer that this node has just sent may replace its next regular heartbeat. That
    /// is allowed only for the standby of a pair. The regular heartbeat would make up for a lost
    /// answer, so it is still sent after recent losses, and where only members can renew the active
    /// node's lease.
    fn may_answer_replace_heartbeat(&self, now: Now) -> bool {
        let is_lossy = self.heartbeats.lossy.as_ref().is_some_and(|lossy| now < lossy.end);
        let by_members_alone = matches!(
            self.split_brain_policy(),
            SplitBrain::Votes(
                TieBreaker::Nobody | TieBreaker::First | TieBreaker::Arbiter { exclusive: true }
            )
        );
        !self.holds_any() && !is_lossy && !by_members_alone && self.node_count() == 2
    }

    /// When to ask the witness after the tick at `now`: at once, or once the members that answer
    /// heartbeats have had time to answer this one.
    fn question_due(&self, now: Now) -> Now {
        let answers =
            |node: NodeId| self.renews_until(node).filter(|_| self.expects_prompt_answers());
        let answered = self.other_members().iter().filter_map(answers).max();
        answered.map_or(now, |until| until.clamp(now, now + self.config.timing.keepalive / 2))
    }

    /// Sends extra heartbeats on the paths where they are due and allowed, and the question to the
    /// witness. Sets a timer for the rest.
    pub(super) fn send_extra_heartbeats(&mut self, now: Now) {
        self.schedule.clear(Timer::Extra);
        // Ask the witness, if that is due.
        match self.heartbeats.question.into_iter().chain(self.extra_question_at()).min() {
            Some(at) if now < at => self.schedule.set(Timer::Extra, at),
            Some(_) => {
                self.heartbeats.question = None;
                self.ask_witness(now);
            }
            None => {}
        }
        // Send a postponed heartbeat, if the answer that should replace it is late.
        match self.heartbeats.replaced {
            _ if self.heartbeats.postponed == 0 => {}
            Some((_, until)) if now < until => self.schedule.set(Timer::Extra, until),
            _ => self.heartbeats.request_extra(),
        }
        let keepalive = self.config.timing.keepalive;
        // While heartbeats get lost, send one more halfway between two ticks.
        if !self.heartbeats.is_halfway_requested && self.detect_heartbeat_loss(now) {
            let halfway = self.heartbeats.tick.saturating_sub(keepalive / 2);
            self.heartbeats.is_halfway_requested = now >= halfway;
            if self.heartbeats.is_halfway_requested {
                self.heartbeats.request_extra();
            } else {
                self.schedule.set(Timer::Extra, halfway);
            }
        }
        // Send on each requested path whose rate limit allows it.
        let interval = keepalive / limits::EXTRA_HEARTBEATS;
        let burst = interval * (limits::EXTRA_HEARTBEATS - 1);
        let own = self.own_paths().fold(0, |all, path| all | 1 << path.0);
        self.heartbeats.urgent &= own & !self.outbox.queued_paths();
        let mut paths = 0;
        let mut wide = false;
        for (n, path) in self.config.paths.iter().enumerate() {
            if self.heartbeats.urgent & (1 << n) == 0 {
                continue;
            }
            let narrow = self.is_narrow(PathId::from_index(n));
            let at = match (narrow, self.heartbeats.last[n]) {
                (true, last) => last.map_or(Now::ZERO, |last| last + path.keepalive / 2),
                (false, _) => self.heartbeats.rate_limit_at.saturating_sub(burst),
            };
            if now >= at {
                paths |= 1 << n;
                wide |= !narrow;
            } else {
                self.schedule.set(Timer::Extra, at);
            }
        }
        if wide {
            self.heartbeats.rate_limit_at = self.heartbeats.rate_limit_at.max(now) + interval;
        }
        self.send_on(
            now,
            paths,
            if self.heartbeats.answers { HeartbeatKind::Answer } else { HeartbeatKind::Regular },
        );
    }

    /// A path without room for a whole frame, or for one at every tick: a serial line.
    pub(super) fn is_narrow(&self, path: PathId) -> bool {
        let path = &self.config.paths[path.index()];
        path.budget < limits::FRAME || path.keepalive > self.config.timing.keepalive
    }

    /// Whether heartbeats were lost lately: a member was silent for longer than a heartbeat takes,
    /// or did not answer at once as it should.
    fn detect_heartbeat_loss(&mut self, now: Now) -> bool {
        let answered = self.expects_prompt_answers();
        let due = |node: NodeId| {
            let incarnation = self.live_incarnation(node)?;
            if answered {
                self.renews_until(node)
            } else {
                Some(incarnation.fresh_at + self.heartbeat_interval(node) * 3 / 2)
            }
        };
        if let Some(due) = self.other_members().iter().filter_map(due).min() {
            if now > due {
                self.note_heartbeat_loss(now);
            } else if answered {
                self.schedule.set(Timer::Extra, due);
            }
        }
        self.heartbeats.lossy.as_ref().is_some_and(|lossy| now < lossy.end)
    }

    /// A heartbeat from or to this node did not arrive. That counts for the damping window, or
    /// for [`limits::LASTING_LOSS`] where it keeps happening. A lease that needs answers is chosen
    /// for quick takeovers, which extra heartbeats delay, so there it never counts longer.
    pub(super) fn note_heartbeat_loss(&mut self, now: Now) {
        let earlier =
            self.heartbeats.lossy.take().filter(|period| now < period.end + limits::LASTING_LOSS);
        let since = earlier.map_or(now, |period| period.start);
        let mut duration = limits::DAMPING * self.config.timing.deadtime;
        if now >= since + limits::LASTING_LOSS && !self.wants_answers() {
            duration = duration.max(limits::LASTING_LOSS);
        }
        self.heartbeats.lossy = Some(since..now + duration);
    }

    /// Whether a lease is too short to wait for the members' own next heartbeats.
    pub(super) fn wants_answers(&self) -> bool {
        timing::wants_answers(self.config.timing.lease, self.config.timing.keepalive)
    }

    /// Queues one heartbeat on some paths.
    fn send_on(&mut self, now: Now, paths: u8, kind: HeartbeatKind) {
        self.heartbeats.urgent &= !paths;
        self.heartbeats.postponed &= !paths;
        if paths == 0 || (self.role() == MemberState::Observer && self.is_kept_out(self.config.me))
        {
            return;
        }
        if self.wants_answers() {
            self.heartbeats.sends.skip_to_parity(kind == HeartbeatKind::Answer);
        }
        if kind == HeartbeatKind::Answer {
            let wide = self
                .own_paths()
                .filter(|path| !self.is_narrow(*path))
                .fold(0, |all, path| all | 1 << path.0);
            // One keepalive, and a tenth for jitter.
            let until = now + self.config.timing.keepalive * 11 / 10;
            self.heartbeats.replaced = Some((paths & wide, until));
        }
        self.heartbeats.seq = self.heartbeats.sends.next(now);
        self.heartbeats.at = now;
        for n in 0..self.config.paths.len() {
            // A heartbeat that is queued already leaves with this number.
            if paths & !self.outbox.queued_paths() & (1 << n) != 0 {
                self.heartbeats.last[n] = Some(now);
                self.queue_heartbeat(PathId::from_index(n));
            }
        }
    }

    fn queue_heartbeat(&mut self, path: PathId) {
        self.outbox.push(QueuedEffect::Send(path));
    }

    /// Encodes the heartbeat for one path.
    pub(super) fn encode_heartbeat(&self, path: PathId) -> Frame {
        let at = self.heartbeats.at;
        let outside = self.outsiders();
        let file = &self.config.paths[path.index()];
        let core = HeartbeatCore {
            sender: self.config.me,
            path: operator::tag(&file.name),
            boot: self.boot.0,
            uptime: u64::try_from(at.as_millis()).unwrap_or(u64::MAX),
            seq: self.heartbeats.seq,
            file_hash: self.config.file_hash,
            next: self.staged_file_mark(),
            ready: self.is_ready_for_staged_file(),
            standing: self.sender_state(at),
            reachable: self.reaches_clients(at),
            health: self.detection.health_monitor.reported,
            mesh: self.mesh(),
            declared_dead: self.views.declared_dead().both(self.counted_nodes()),
            outstanding: self
                .grants
                .outstanding(at, outside, self.grants.light)
                .union(self.handover_mark()),
            outstanding_guarded: self.grants.outstanding(
                at,
                outside,
                self.grants.guarded.max(self.grants.light),
            ),
            leased: self.holds_lease(at),
            alone: self.views.has_waited(),
            bound: u32::try_from(self.grants.longest.as_millis() + 1).unwrap_or(u32::MAX),
            terms: self.size.terms(),
            view: self.view(),
            ballot: self.views.ballot(),
            epoch: self.views.epoch(),
            plan: self.plan.version,
            disk: self.partition.disk(),
            groups: (0..self.config.groups.len())
                .map(|n| self.group_entry(GroupId::from_index(n)))
                .collect(),
        };
        let registers = self.statements().chain(self.registers.in_turn(self.heartbeats.seq));
        self.codec.seal(&core, self.echoes(path), registers, file.budget)
    }

    fn sender_state(&self, now: Now) -> SenderState {
        match self.views.role() {
            MemberState::Observer if self.is_ready(now) => SenderState::Ready,
            MemberState::Observer => SenderState::Held,
            MemberState::Member => SenderState::Member,
            MemberState::Leaving | MemberState::Left => SenderState::Leaving,
            MemberState::Refused => SenderState::Refused,
        }
    }

    fn group_entry(&self, group: GroupId) -> GroupEntry {
        let own = &self.groups[group.index()];
        GroupEntry {
            tag: self.registers.tag(group),
            claim: own.claim,
            banned: self.is_barred(group) || self.handing_over,
            phase: own.phase,
            fit: self.fitness_report(group),
            assigned: self.plan.lines[group.index()],
        }
    }

    /// The incarnations heard. Nodes at this path's other end come first, because only they fit on
    /// a narrow path. A candidate, which waits for its echo, comes before a second incarnation,
    /// which can miss one.
    fn echoes(&self, path: PathId) -> impl Iterator<Item = Echo> + '_ {
        let at = self.heartbeats.at;
        let near = move |node: &NodeId| self.config.paths[path.index()].ends.contains(*node);
        let nearest = self.other_nodes().filter(near);
        let farther = self.other_nodes().filter(move |node| !near(node));
        let incarnations = nearest.chain(farther).filter_map(move |node| self.echo_for(at, node));
        let own = self.echo_for_candidate(at, self.config.me);
        let candidates =
            self.other_nodes().filter_map(move |node| self.echo_for_candidate(at, node));
        let first = incarnations.clone().take(1);
        first.chain(candidates).chain(own).chain(incarnations.skip(1))
    }

    /// The echo of a node's confirmed incarnation.
    fn echo_for(&self, at: Now, node: NodeId) -> Option<Echo> {
        let peer = &self.detection.peers[node.index()];
        let incarnation = peer.incarnation.as_ref()?;
        Some(Echo {
            node,
            boot: incarnation.boot.0,
            heard: incarnation.heard,
            granted: incarnation.granted,
            paths: peer.paths(at, |path| self.path_timeout(path)) & self.paths_with_carrier(),
            acceptance: PeerAcceptance::Confirmed,
        })
    }

    /// Paths with carrier, one bit each. Nothing is heard any more on the others.
    fn paths_with_carrier(&self) -> u8 {
        let up = self.detection.carriers.iter().enumerate().filter(|(_, carrier)| carrier.up);
        up.fold(0, |all, (n, _)| all | 1 << n)
    }

    /// The echo of one unconfirmed incarnation of a node. The candidates take turns.
    fn echo_for_candidate(&self, at: Now, node: NodeId) -> Option<Echo> {
        let candidates = if node == self.config.me {
            &self.detection.twin.candidates
        } else {
            &self.detection.peers[node.index()].candidates
        };
        let candidate = candidates.candidate_to_echo(
            self.heartbeats.seq,
            at,
            2 * self.config.timing.deadtime,
        )?;
        Some(Echo {
            node,
            boot: candidate.boot.0,
            heard: candidate.heard,
            granted: 0,
            paths: candidate.paths(at, |path| self.path_timeout(path)),
            acceptance: if candidate.refused {
                PeerAcceptance::Refused
            } else {
                PeerAcceptance::Candidate
            },
        })
    }
}
