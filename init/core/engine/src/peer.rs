//! The incarnations of one other node, as heard by this node.
//!
//! Owns identity: the confirmed incarnation, the candidates, the superseded incarnations, and the
//! newest heartbeat heard on each path. A heartbeat confirms an incarnation only if it echoes
//! something that this node sent within deadtime. So replayed frames, of any incarnation of either
//! node, never confirm or displace one. Views and groups are decided elsewhere.
//!
//! An authentic frame that is not fresh changes only this:
//! - For the confirmed incarnation: the newest sequence number heard (echoed, so that the sender's
//!   next frame can be fresh), and "heard on this path".
//! - For an unknown incarnation: one of a few candidate slots, echoed for the same reason.

use core::hash::{Hash, Hasher};

use heapless::{Deque, Vec};

use crate::claims::TenureClaim;
use crate::codec::{Assignment, Echo, Heartbeat, PeerAcceptance, SenderState};
use crate::limits;
use crate::surface::{GroupPhase, Health, View};
use crate::table::DiskStatus;
use crate::types::{BootId, GroupId, NodeId, NodeSet, Now, PathId};

/// A heartbeat this close behind a newer one is not counted as a replay: the network duplicated or
/// reordered it, or a node of an older release woke up late and sent it twice.
const REORDER_WINDOW: Now = Now::from_millis(10);

/// The content of an incarnation's newest fresh heartbeat.
#[derive(Clone, Debug, Hash)]
pub(crate) struct PeerReport {
    /// Hash of its cluster file, mark of the file staged there, and whether it is ready for that
    /// file.
    pub(crate) file: u64,
    pub(crate) next: u32,
    pub(crate) ready: bool,
    pub(crate) standing: SenderState,
    pub(crate) reachable: bool,
    pub(crate) health: Health,
    pub(crate) mesh: NodeSet,
    pub(crate) declared_dead: NodeSet,
    pub(crate) outstanding: NodeSet,
    pub(crate) outstanding_guarded: NodeSet,
    pub(crate) leased: bool,
    pub(crate) alone: bool,
    pub(crate) bound: Now,
    pub(crate) terms: u32,
    pub(crate) view: Option<View>,
    pub(crate) ballot: Option<View>,
    pub(crate) plan: u32,
    pub(crate) disk: DiskStatus,
    /// By this node's group ids. `None` for a group that the peer's file lacks.
    pub(crate) groups: Vec<Option<GroupReport>, { limits::GROUPS }>,
    /// It holds a group that this node's file lacks.
    pub(crate) holds_unknown_group: bool,
    /// Its judgement of this node's incarnation.
    pub(crate) acceptance: PeerAcceptance,
    /// Paths on which it hears this node, one bit each.
    pub(crate) paths: u8,
    /// The incarnation that it has confirmed for this node, if that is not the present one.
    pub(crate) kept: Option<BootId>,
}

/// An incarnation's report on one group.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct GroupReport {
    pub(crate) claim: TenureClaim,
    pub(crate) banned: bool,
    pub(crate) phase: GroupPhase,
    pub(crate) fit: Option<i16>,
    pub(crate) assigned: Option<Assignment>,
}

impl PeerReport {
    /// From a fresh heartbeat. `acceptance` and `paths` come from its echo of this node. `count` is
    /// the number of groups in this node's file.
    pub(crate) fn new(
        heartbeat: &Heartbeat,
        me: NodeId,
        boot: BootId,
        count: usize,
        group_of: impl Fn(u32) -> Option<GroupId>,
    ) -> PeerReport {
        let mut groups: Vec<_, _> = core::iter::repeat_n(None, count).collect();
        let mut holds_unknown_group = false;
        // Such a sender reports bans only for older releases.
        let hands_over = heartbeat.core.outstanding.contains(heartbeat.core.sender);
        for line in &heartbeat.core.groups {
            match group_of(line.tag) {
                Some(group) => {
                    groups[group.index()] = Some(GroupReport {
                        claim: line.claim,
                        banned: line.banned && !hands_over,
                        phase: line.phase,
                        fit: line.fit,
                        assigned: line.assigned,
                    });
                }
                None => holds_unknown_group |= line.claim.may_act(),
            }
        }
        let echo = heartbeat.echo(me, boot);
        PeerReport {
            file: heartbeat.core.file_hash,
            next: heartbeat.core.next,
            ready: heartbeat.core.ready,
            standing: heartbeat.core.standing,
            reachable: heartbeat.core.reachable,
            health: heartbeat.core.health,
            mesh: heartbeat.core.mesh,
            declared_dead: heartbeat.core.declared_dead,
            outstanding: heartbeat.core.outstanding,
            outstanding_guarded: heartbeat.core.outstanding_guarded,
            leased: heartbeat.core.leased,
            alone: heartbeat.core.alone,
            bound: Now::from_millis(heartbeat.core.bound.into()),
            terms: heartbeat.core.terms,
            view: heartbeat.core.view,
            ballot: heartbeat.core.ballot,
            plan: heartbeat.core.plan,
            disk: heartbeat.core.disk,
            groups,
            holds_unknown_group,
            acceptance: echo.map_or(PeerAcceptance::Candidate, |echo| echo.acceptance),
            paths: echo.map_or(0, |echo| echo.paths),
            kept: heartbeat
                .hears
                .iter()
                .find(|other| confirms_other_boot(other, me, boot))
                .map(|other| BootId(other.boot)),
        }
    }

    /// Its claim on a group; the default one if its file lacks the group.
    pub(crate) fn claim(&self, group: GroupId) -> TenureClaim {
        self.groups[group.index()].map_or_else(TenureClaim::default, |report| report.claim)
    }

    /// Whether a resource of any group may still act there.
    pub(crate) fn holds_any(&self) -> bool {
        let mut known = self.groups.iter().flatten();
        self.holds_unknown_group || known.any(|report| report.claim.may_act())
    }

    /// Renumbers the groups after a change of this node's cluster file. `from` gives the old id of
    /// each group. Nothing is known yet about new groups.
    pub(crate) fn regroup(&mut self, from: &[Option<GroupId>]) {
        let old = core::mem::take(&mut self.groups);
        self.groups = from.iter().map(|group| group.and_then(|group| old[group.index()])).collect();
        let kept = |n: usize| from.iter().flatten().any(|group| group.index() == n);
        let holds =
            |report: &Option<GroupReport>| report.is_some_and(|report| report.claim.may_act());
        self.holds_unknown_group |=
            old.iter().enumerate().any(|(n, report)| holds(report) && !kept(n));
    }
}

/// Whether `echo` confirms an incarnation of `me` other than `boot`.
fn confirms_other_boot(echo: &Echo, me: NodeId, boot: BootId) -> bool {
    echo.node == me && echo.boot != boot.0 && echo.acceptance == PeerAcceptance::Confirmed
}

/// The confirmed incarnation of a node.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Incarnation {
    pub(crate) boot: BootId,
    /// Newest heartbeat on each path, fresh or not. The sequence numbers of a path must grow.
    newest: [u64; limits::PATHS],
    /// When each path last carried a newer heartbeat.
    pub(crate) heard_at: [Option<Now>; limits::PATHS],
    /// Newest heartbeat on any path, fresh or not. This one is echoed.
    pub(crate) heard: u64,
    /// Newest fresh heartbeat. Its content is in `reported`.
    pub(crate) accepted_seq: u64,
    /// When that heartbeat arrived first, and on which path.
    pub(crate) fresh_at: Now,
    pub(crate) fresh_on: PathId,
    /// When this node sent what that heartbeat echoes. The incarnation was certainly alive then.
    /// The heartbeat itself may have waited while this node's loop did not run.
    alive_at: Now,
    /// Time since then in which this node's own loop did not run.
    pub(crate) excused: Now,
    pub(crate) reported: PeerReport,
    /// Newest heartbeat granted to it.
    pub(crate) granted: u64,
    /// When this node sent the newest heartbeat that the peer granted as a fellow member.
    pub(crate) renewed: Option<Now>,
    /// This very incarnation is in the view.
    pub(crate) joined: bool,
    /// It joined the view while it held something. Nothing is granted to it until it reports that
    /// it holds nothing, or until nobody else can have a lease by a grant of this node.
    pub(crate) suspect: bool,
    /// Until when a request from its last partition may still power this node off.
    pub(crate) may_fence_until: Now,
    pub(crate) late: bool,
    pub(crate) dead: bool,
}

impl Incarnation {
    /// How long it has been silent, without the time in which this node's own loop did not run.
    pub(crate) fn silence(&self, now: Now) -> Now {
        (now - self.fresh_at).saturating_sub(self.excused)
    }
}

/// An incarnation that is not confirmed.
#[derive(Clone, Debug, Hash)]
pub(crate) struct CandidateIncarnation {
    pub(crate) boot: BootId,
    newest: [u64; limits::PATHS],
    heard_at: [Option<Now>; limits::PATHS],
    pub(crate) heard: u64,
    since: Now,
    last: Now,
    /// When it last proved itself by an echo without being accepted.
    proven: Option<Now>,
    /// It has proved itself, but is the second machine with this identity.
    pub(crate) refused: bool,
}

/// The few candidates of one node. A new one replaces the one heard longest ago.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct CandidateIncarnations {
    slots: Vec<CandidateIncarnation, { limits::CANDIDATES }>,
}

/// Result of a candidate's frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CandidateFrame {
    /// Not newer, but close behind a newer heartbeat on this path.
    Late,
    /// Older than a heartbeat already heard on this path.
    Replayed,
    /// A new heartbeat. The candidate has been known since then.
    Heard { since: Now },
}

impl CandidateIncarnations {
    /// Records a frame of an unconfirmed incarnation.
    pub(crate) fn record_frame(
        &mut self,
        now: Now,
        path: PathId,
        boot: BootId,
        seq: u64,
    ) -> CandidateFrame {
        let known = self.slots.iter().position(|slot| slot.boot == boot);
        let index = known.unwrap_or_else(|| {
            let fresh = CandidateIncarnation {
                boot,
                newest: [0; limits::PATHS],
                heard_at: [None; limits::PATHS],
                heard: 0,
                since: now,
                last: now,
                proven: None,
                refused: false,
            };
            match self.slots.push(fresh) {
                Ok(()) => self.slots.len() - 1,
                Err(fresh) => {
                    let oldest =
                        (0..self.slots.len()).min_by_key(|n| self.slots[*n].last).unwrap_or(0);
                    self.slots[oldest] = fresh;
                    oldest
                }
            }
        });
        let slot = &mut self.slots[index];
        if slot.is_late(now, path, seq) {
            return CandidateFrame::Late;
        }
        if seq <= slot.newest[path.index()] {
            return CandidateFrame::Replayed;
        }
        slot.newest[path.index()] = seq;
        slot.heard_at[path.index()] = Some(now);
        slot.heard = slot.heard.max(seq);
        slot.last = now;
        CandidateFrame::Heard { since: slot.since }
    }

    /// The candidate to echo in this turn. Candidates not heard for `forget` are skipped: an echo
    /// could no longer prove anything for them.
    pub(crate) fn candidate_to_echo(
        &self,
        turn: u64,
        now: Now,
        forget: Now,
    ) -> Option<&CandidateIncarnation> {
        // Queued or replayed frames of dead incarnations must not take the turns of a living one.
        let is_proven =
            |slot: &CandidateIncarnation| slot.proven.is_some_and(|at| now - at < forget);
        let any_proven = self.slots.iter().any(is_proven);
        let alive = || {
            self.slots
                .iter()
                .filter(|slot| now - slot.last < forget && is_proven(slot) == any_proven)
        };
        let count = alive().count() as u64;
        if count == 0 {
            return None;
        }
        alive().nth(usize::try_from(turn % count).unwrap_or(0))
    }

    fn take(&mut self, boot: BootId) -> Option<CandidateIncarnation> {
        let index = self.slots.iter().position(|slot| slot.boot == boot)?;
        Some(self.slots.swap_remove(index))
    }

    fn get_mut(&mut self, boot: BootId) -> Option<&mut CandidateIncarnation> {
        self.slots.iter_mut().find(|slot| slot.boot == boot)
    }
}

impl CandidateIncarnation {
    fn is_late(&self, now: Now, path: PathId, seq: u64) -> bool {
        let n = path.index();
        is_late(now, seq, self.newest[n], self.heard_at[n])
    }

    /// Paths on which it was heard within the path's `window`, one bit each.
    pub(crate) fn paths(&self, now: Now, window: impl Fn(PathId) -> Now) -> u8 {
        recent_paths(&self.heard_at, now, window)
    }
}

/// Another node, as heard by this one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Peer {
    pub(crate) incarnation: Option<Incarnation>,
    pub(crate) candidates: CandidateIncarnations,
    superseded: Deque<BootId, { limits::SUPERSEDED }>,
}

impl Hash for Peer {
    fn hash<H: Hasher>(&self, to: &mut H) {
        (&self.incarnation, &self.candidates).hash(to);
        self.superseded.iter().for_each(|old| old.hash(to));
    }
}

/// How a frame relates to the known incarnations. `Newest`, `First`, `Restarted` and `Replaced` are
/// accepted, the others are not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameKind {
    /// The newest heartbeat of the confirmed incarnation.
    Newest,
    /// Fresh, but already received on a faster path.
    Duplicate,
    /// The first incarnation that proved itself here.
    First,
    /// A new incarnation that booted after the old one fell silent.
    Restarted { old: BootId, silent: Now },
    /// A new incarnation after the old one was removed as dead.
    Replaced { old: BootId, silent: Now },
    /// A second machine with the same identity.
    Twin { kept: BootId },
    /// Not fresh. `is_suspicious` if it has been so for longer than a healed split or a boot
    /// explains.
    Stale { is_suspicious: bool },
    /// Not newer, but close behind a newer heartbeat.
    Late,
    /// Not newer. `is_far_behind` if no network duplicates frames that late.
    Replayed { is_far_behind: bool },
}

/// The state of an incarnation before its newest heartbeat.
#[derive(Clone, Debug)]
pub(crate) struct PreviousState {
    pub(crate) silent: Now,
    pub(crate) late: bool,
    pub(crate) reported: PeerReport,
}

/// A frame to judge: authentic, decoded, on the right path.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReceivedFrame {
    pub(crate) now: Now,
    pub(crate) path: PathId,
    pub(crate) boot: BootId,
    pub(crate) uptime: Now,
    pub(crate) seq: u64,
    /// When this node sent what it echoes, if that was within deadtime. Then it is *fresh*.
    pub(crate) echoes: Option<Now>,
    /// The sender is outside the view, so a dead incarnation of it may be replaced.
    pub(crate) removed: bool,
    /// A candidate should have proved itself after this long.
    pub(crate) proof_timeout: Now,
    /// If the old incarnation were alive, it would have been heard beside its successor after this
    /// long.
    pub(crate) settle: Now,
    /// A dead incarnation is replaced by a candidate that was heard for this long.
    pub(crate) forget: Now,
}

impl Peer {
    /// Judges a frame and records that it was heard. On `Newest`, `First`, `Restarted` and
    /// `Replaced` the caller takes the content over with [`Peer::accept_report`]; otherwise it must
    /// ignore the content.
    pub(crate) fn classify_frame(&mut self, arrival: &ReceivedFrame) -> FrameKind {
        let ReceivedFrame { now, path, boot, seq, .. } = *arrival;
        if self.superseded.iter().any(|old| *old == boot) {
            return FrameKind::Replayed { is_far_behind: true };
        }
        match &mut self.incarnation {
            Some(incarnation) if incarnation.boot == boot => {
                let newest = &mut incarnation.newest[path.index()];
                if is_late(now, seq, *newest, incarnation.heard_at[path.index()]) {
                    return FrameKind::Late;
                }
                if seq <= *newest {
                    return FrameKind::Replayed {
                        is_far_behind: *newest - seq > limits::HEARTBEATS_PER_DEADTIME as u64,
                    };
                }
                *newest = seq;
                incarnation.heard_at[path.index()] = Some(now);
                incarnation.heard = incarnation.heard.max(seq);
                if arrival.echoes.is_none() {
                    FrameKind::Stale { is_suspicious: false }
                } else if seq <= incarnation.accepted_seq {
                    FrameKind::Duplicate
                } else {
                    FrameKind::Newest
                }
            }
            _ => self.judge_candidate(arrival),
        }
    }

    /// Classifies a frame of an unconfirmed incarnation: stale, a restart, or a duplicate machine.
    fn judge_candidate(&mut self, arrival: &ReceivedFrame) -> FrameKind {
        let since = match self.candidates.record_frame(
            arrival.now,
            arrival.path,
            arrival.boot,
            arrival.seq,
        ) {
            CandidateFrame::Late => return FrameKind::Late,
            CandidateFrame::Replayed => return FrameKind::Replayed { is_far_behind: false },
            CandidateFrame::Heard { since } => since,
        };
        if arrival.echoes.is_none() {
            return FrameKind::Stale { is_suspicious: arrival.now - since > arrival.proof_timeout };
        }
        if let Some(candidate) = self.candidates.get_mut(arrival.boot) {
            candidate.proven = Some(arrival.now);
        }
        let Some(old) = &self.incarnation else {
            return FrameKind::First;
        };
        // The sender rounded its uptime down. Rounding up here is harmless, because a real restart
        // also spends time in firmware. Silence while this node's own loop stalled does not
        // count.
        let kept = old.boot;
        let silent = old.silence(arrival.now);
        let uptime = arrival.uptime + Now::from_millis(1);
        if uptime <= silent {
            return FrameKind::Restarted { old: kept, silent };
        }
        let explained = uptime <= arrival.now - old.fresh_at;
        let is_possible = uptime <= arrival.now - old.alive_at;
        // Needed where the dead incarnation cannot be removed without its successor.
        let outlasted = arrival.now - since >= arrival.forget;
        if old.dead && (arrival.removed || is_possible || outlasted) {
            return FrameKind::Replaced { old: kept, silent };
        }
        // Only this node's own stall makes a restart doubtful. An old incarnation that is still
        // alive is heard soon, now that this node receives again.
        if explained && old.fresh_at < since && arrival.now - since >= arrival.settle {
            return FrameKind::Restarted { old: kept, silent };
        }
        if is_possible {
            return FrameKind::Stale { is_suspicious: false };
        }
        if let Some(candidate) = self.candidates.get_mut(arrival.boot) {
            candidate.refused = true;
        }
        FrameKind::Twin { kept }
    }

    /// Takes over the content of a fresh heartbeat, after [`Peer::classify_frame`] allowed it.
    /// Returns the former state if the incarnation is the same.
    pub(crate) fn accept_report(
        &mut self,
        arrival: &ReceivedFrame,
        reported: PeerReport,
    ) -> Option<PreviousState> {
        let ReceivedFrame { now, path, boot, seq, .. } = *arrival;
        let alive_at = arrival.echoes?;
        if let Some(incarnation) =
            self.incarnation.as_mut().filter(|incarnation| incarnation.boot == boot)
        {
            let silent = incarnation.silence(now);
            let late = incarnation.late;
            incarnation.accepted_seq = seq;
            incarnation.fresh_at = now;
            incarnation.fresh_on = path;
            incarnation.alive_at = alive_at;
            incarnation.excused = Now::ZERO;
            incarnation.late = false;
            incarnation.dead = false;
            let reported = core::mem::replace(&mut incarnation.reported, reported);
            return Some(PreviousState { silent, late, reported });
        }
        let candidate = self.candidates.take(boot)?;
        if let Some(old) = self.incarnation.take() {
            if self.superseded.is_full() {
                self.superseded.pop_front();
            }
            let _ = self.superseded.push_back(old.boot);
        }
        self.incarnation = Some(Incarnation {
            boot,
            newest: candidate.newest,
            heard_at: candidate.heard_at,
            heard: candidate.heard,
            accepted_seq: seq,
            fresh_at: now,
            fresh_on: path,
            alive_at,
            excused: Now::ZERO,
            reported,
            granted: 0,
            renewed: None,
            joined: false,
            suspect: false,
            may_fence_until: Now::ZERO,
            late: false,
            dead: false,
        });
        None
    }

    /// Another incarnation than the confirmed one proved itself within `window`. So a machine of
    /// this identity is alive, whatever happened to the old incarnation.
    pub(crate) fn has_proven_candidate(&self, now: Now, window: Now) -> bool {
        let proven = |slot: &CandidateIncarnation| slot.proven.is_some_and(|at| now - at < window);
        self.candidates.slots.iter().any(proven)
    }

    /// For unit tests: a peer that was heard just now.
    #[cfg(test)]
    pub(crate) fn with_report(reported: PeerReport) -> Peer {
        let arrival = ReceivedFrame {
            now: Now::ZERO,
            path: PathId(0),
            boot: BootId(2),
            uptime: Now::ZERO,
            seq: 1,
            echoes: Some(Now::ZERO),
            removed: false,
            proof_timeout: Now::ZERO,
            settle: Now::ZERO,
            forget: Now::MAX,
        };
        let mut peer = Peer::default();
        peer.classify_frame(&arrival);
        peer.accept_report(&arrival, reported);
        peer
    }

    /// Paths on which the confirmed incarnation was heard within the path's `window`, one bit each.
    pub(crate) fn paths(&self, now: Now, window: impl Fn(PathId) -> Now) -> u8 {
        self.incarnation
            .as_ref()
            .map_or(0, |incarnation| recent_paths(&incarnation.heard_at, now, window))
    }
}

/// Whether `seq` is only just behind the `newest` heartbeat, as after reordering on the network.
fn is_late(now: Now, seq: u64, newest: u64, heard_at: Option<Now>) -> bool {
    let recent = newest.checked_sub(seq);
    recent.is_some_and(|behind| behind < limits::EXTRA_HEARTBEATS.into())
        && heard_at.is_some_and(|at| now - at < REORDER_WINDOW)
}

/// The paths whose last heartbeat arrived within their `window`, one bit each.
fn recent_paths(
    heard_at: &[Option<Now>; limits::PATHS],
    now: Now,
    window: impl Fn(PathId) -> Now,
) -> u8 {
    heard_at.iter().enumerate().fold(0, |bits, (n, at)| {
        let heard = at.is_some_and(|at| now - at < window(PathId::from_index(n)));
        bits | u8::from(heard) << n
    })
}

#[cfg(test)]
mod tests;
