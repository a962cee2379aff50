//! Mirrored resources: whether the copy of their data here may be written to.
//!
//! Two nodes have a copy each. The replication below the engine keeps them in sync, freezes writes
//! when the other copy is out of reach, and asks before it writes alone. The lease says who may
//! hold the group, but not whose copy is the newest. So the holder lends the other node, its
//! *partner*, a *right to promote* with each heartbeat, while both copies are in sync:
//!
//! - The partner takes over from a silent holder only while it has that right, or if its own disk
//!   says that the other copy is outdated.
//! - The holder lets its copy write alone only when the partner's right is over for certain.
//!
//! The right is in memory only, and lasts for T on the partner's clock, from when the partner
//! *sent* the heartbeat that the holder's one echoes. The holder counts T′ from when it *received*
//! that heartbeat, which is later. [`right`] has the partner's side. See "Mirrored data" in
//! `docs/internals/protocol.md`.
//!
//! Without a right, [`level`] may still prove that the copy here is current.
//!
//! A seized resource has no partner. Its data here is either usable by itself, or not at all.

mod level;
mod right;

use self::level::Level;
use self::right::Right;
use super::Engine;
use super::outbox::Queued;
use crate::claims::Hold;
use crate::codec::{Acceptance, Beat, Standing};
use crate::config::{Exclusivity, SplitBrain};
use crate::group::Member;
use crate::limits;
use crate::membership::Authority;
use crate::pauses::Reading;
use crate::schedule::Timer;
use crate::surface::{CopyState, CopyStatus, Event, Fatal, Gone, Phase};
use crate::timing;
use crate::types::{GroupId, NodeId, NodeSet, Now, ResourceId};
use crate::witness::Client;

/// In [`crate::codec::GroupLine::fit`] of a group with a mirrored resource: the copy there is in
/// sync. From the holder, this lends the right to promote.
const SYNCED: i16 = 1;
/// That node has a right to promote.
const RIGHT: i16 = 2;
/// The copy there can be used.
const USABLE: i16 = 4;
/// From a holder that stops the group: it still lends the right, for it may die before it is done.
/// Older releases lend none then, and do not say this.
const STILL_LENDS: i16 = 8;
/// As a holder, that node waits for [`timing::long_right`], even if the partner has held the group
/// in between. Older releases do not.
const WAITS_LONG: i16 = 16;
/// As a holder, that node then waits for a new vote of the witness. Older releases do not.
const AWAITS_VOTE: i16 = 32;
/// That node's replica is not ahead of its partner's: see [`level`].
const LEVEL: i16 = 64;
/// An arbiter could prove that the copy there is current.
const HOPEFUL: i16 = 128;
/// One bit for each of the two nodes with a replica. The sender sets it if the last report that it
/// received from that node had [`LEVEL`].
const RELAYS_LEVEL: [i16; 2] = [256, 512];

/// What this node knows of the copies of a group's data.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Copies {
    /// The copy here.
    own: CopyStatus,
    /// This node's right to promote.
    right: Right,
    level: Level,
    /// This node's clock may have stood still until then, so no right counts from an earlier time.
    awake: Now,
    /// The partner may have run degraded while this node was paused: it has not reported since
    /// `awake` that it is in sync or level.
    doubted: bool,
    /// From when a right counts that this node lent and that may not be over yet, and with which
    /// heartbeat it was lent.
    lent: Option<Now>,
    lent_by: u64,
    /// When the copy's question was answered last. The answer may get lost on its way.
    answered: Option<Now>,
    /// The wait for the answer is logged.
    told: bool,
    /// The volume was mounted, and its unmount is not confirmed.
    is_mounted: bool,
    /// The copy here must not be used, and that was logged.
    pub(super) old: bool,
}

impl Copies {
    /// Nothing is known before `now`: this node may have lent a right until then, in an earlier
    /// incarnation or by another name of the group.
    pub(crate) fn new(now: Now) -> Copies {
        Copies {
            own: CopyStatus::default(),
            right: Right::default(),
            level: Level::default(),
            awake: Now::ZERO,
            doubted: false,
            lent: Some(now),
            lent_by: 0,
            answered: None,
            told: false,
            is_mounted: false,
            old: false,
        }
    }
}

impl Engine {
    /// Takes the state of the copy here of a mirrored or seized resource. Others are ignored.
    pub fn handle_copy(&mut self, now: Now, resource: ResourceId, copy: CopyStatus) {
        self.enter(now);
        let group = self.group_of(resource).filter(|id| self.data(*id) == Some(resource));
        if let Some(group) = group {
            let before = core::mem::replace(&mut self.groups[group.index()].copies.own, copy);
            self.groups[group.index()].copies.level.hear_copy(now, copy);
            self.groups[group.index()].copies.doubted &= copy.state != CopyState::Alone;
            if copy.state == CopyState::Unusable {
                self.groups[group.index()].copies.right.end();
            }
            let in_use = match self.resources[resource.index()] {
                Member::Idle => false,
                Member::Running => true,
                _ => before.state == CopyState::Synced,
            };
            // Before any heartbeat ends the partner's right: it takes over as from a dead node.
            if in_use && copy.state == CopyState::Unusable {
                self.outbox.reset(Fatal::DiskLost, Some(resource));
            }
        }
        self.decide(now);
    }

    /// The resource with the data of a group.
    pub(super) fn data(&self, id: GroupId) -> Option<ResourceId> {
        let mut members = self.config.groups[id.index()].members.iter();
        members.find(|of| self.config.exclusivity(**of).is_data()).copied()
    }

    /// The other node with a copy.
    fn partner(&self, id: GroupId) -> Option<NodeId> {
        self.others().find(|node| self.config.groups[id.index()].may_run(*node))
    }

    /// This node's report on its copy, for the heartbeat.
    pub(super) fn copy_word(&self, id: GroupId) -> i16 {
        let copies = &self.groups[id.index()].copies;
        let synced = copies.own.state == CopyState::Synced && !copies.own.asks;
        let releasing = self.groups[id.index()].claim.hold == Hold::Releasing;
        let said = [
            (synced, SYNCED),
            (copies.right.is_alive(self.schedule.now), RIGHT),
            (!self.is_copy_old(id), USABLE),
            (releasing, STILL_LENDS),
            (true, WAITS_LONG),
            (self.awaits_vote(), AWAITS_VOTE),
            (copies.level.is_level(), LEVEL),
            (self.is_hopeful(id), HOPEFUL),
            (true, self.relayed(id)),
        ];
        said.into_iter().filter(|(yes, _)| *yes).map(|(_, bit)| bit).sum()
    }

    /// Members whose copy must not be used, as far as heard.
    pub(super) fn old_copies(&self, id: GroupId, members: NodeSet) -> NodeSet {
        let old = |node: &NodeId| {
            // A deposed holder that cannot unmount has not looked at its copy yet.
            if self.claim_of(*node, id).hold == Hold::Releasing && !self.is_last_holder(*node, id) {
                return true;
            }
            if *node == self.config.me {
                return self.is_copy_old(id);
            }
            let word = self.reported(*node).and_then(|reported| reported.groups[id.index()]);
            word.is_some_and(|word| {
                !word.claim.may_act() && word.fit.is_none_or(|said| said & USABLE == 0)
            })
        };
        match self.data(id) {
            Some(_) => members.iter().filter(old).collect(),
            None => NodeSet::EMPTY,
        }
    }

    /// Whether the copies of a group that never ran may still be connecting after a boot.
    pub(super) fn is_connecting(&self, now: Now, id: GroupId) -> bool {
        let group = &self.groups[id.index()];
        let never = group.claim.tenure == 0 && group.newest_other(self.config.me).is_none();
        self.data(id).is_some() && never && now < self.began + 2 * self.config.timing.linkwait
    }

    fn has_right(&self, id: GroupId) -> bool {
        self.groups[id.index()].copies.right.is_valid(self.schedule.now)
    }

    /// Whether this node needs the witness whenever its partner is silent.
    fn awaits_vote(&self) -> bool {
        let alone =
            self.electorate_without(NodeSet::EMPTY).authority(NodeSet::only(self.config.me));
        let is_pair = self.config.nodes.len() == 2;
        self.config.split_brain == SplitBrain::WITNESS && is_pair && alone == Authority::Asks
    }

    /// Passes the witness's newest answer, to a question sent at `asked`, to the rights to promote.
    pub(super) fn extend_rights(&mut self, now: Now, asked: Now) {
        let Some((answer, _)) = self.witness().and_then(Client::newest) else { return };
        let (leased, lease_end) = (self.holds_lease(now), asked + self.config.timing.lease);
        for group in &mut self.groups {
            group.copies.right.hear_witness(now, &answer, lease_end);
            // If the lease expired and was regained, the partner may have held it in between.
            let holds = leased && group.claim.may_act() && !group.yielding;
            let is_current = holds || group.copies.right.is_valid(now);
            group.copies.level.hear_witness(&answer, is_current, lease_end);
        }
    }

    /// T: how long a right to promote lasts. It spans a takeover: the silence, the arbiter's answer
    /// and the votes. `is_long` is false for a holder of an older release.
    fn right_lasts(&self, id: GroupId, is_long: bool) -> Now {
        if self.fences() {
            // Switching a node off may take long. Only that ends its right.
            return limits::LONGEST;
        }
        let timing = &self.config.timing;
        let wait = self.grants.wait(self.config.groups[id.index()].guarded);
        let right = timing::right(wait.max(timing.deadtime), timing.keepalive);
        if is_long { timing::long_right(right, timing.deadtime) } else { right }
    }

    /// Records that the heartbeat that is encoded now lends the partner a right.
    pub(super) fn lend(&mut self) {
        for id in self.config.group_ids() {
            if self.groups[id.index()].copies.level.is_level()
                && self.partner(id).is_some_and(|partner| self.is_member(partner))
                && !self.is_partner_off(id)
            {
                self.groups[id.index()].copies.level.is_promised = true;
            }
            let lends = self.data(id).is_some()
                && matches!(self.groups[id.index()].claim.hold, Hold::Holding | Hold::Releasing)
                && self.copy_word(id) & SYNCED != 0
                && !self.is_partner_off(id);
            if lends {
                // The right counts from the partner's heartbeat that this one echoes.
                let partner = self.partner(id).and_then(|partner| self.incarnation(partner));
                let heard = partner.and_then(|peer| peer.heard_at.into_iter().flatten().max());
                let copies = &mut self.groups[id.index()].copies;
                (copies.lent, copies.lent_by) = (copies.lent.max(heard), self.beats.sequence());
            }
        }
    }

    /// Whether the partner was switched off or declared dead, so it hears nothing that is lent.
    fn is_partner_off(&self, id: GroupId) -> bool {
        let gone = self.partner(id).and_then(|node| self.grants.absent[node.index()].gone);
        matches!(gone, Some((Gone::Fenced | Gone::DeclaredDead, _)))
    }

    /// Ends the rights of this node unless an arbiter's clock shows that its own one has run. The
    /// lease for a takeover needs a new answer of an arbiter: a third node, or else the witness.
    pub(super) fn compare_clocks(&mut self, node: Option<NodeId>, reading: Reading) {
        let now = self.schedule.now;
        if self.detection.pauses.has_run(now, node, reading) {
            return;
        }
        for id in self.config.group_ids() {
            if self.data(id).is_some() && self.partner(id) != node {
                let copies = &mut self.groups[id.index()].copies;
                copies.right.end();
                copies.awake = now;
                copies.doubted = copies.own.state != CopyState::Alone;
            }
        }
    }

    /// Takes over what a fresh heartbeat says of the partner's copy.
    pub(super) fn hear_of_copies(&mut self, sender: NodeId, beat: &Beat) {
        let Some(echo) = beat.echo(self.config.me, self.boot) else { return };
        let sent = self.beats.sends.time_of(echo.heard);
        if let Some(asked) = sent {
            let reading = Reading { boot: beat.core.boot, clock: beat.uptime(), asked };
            self.compare_clocks(Some(sender), reading);
        }
        for id in self.config.group_ids() {
            if self.data(id).is_none() || self.partner(id) != Some(sender) {
                continue;
            }
            let Some(peer) = self.incarnation(sender) else { continue };
            let Some(word) = peer.reported.groups[id.index()] else { continue };
            let newest = beat.core.seq == peer.heard;
            let said = word.fit.unwrap_or(0);
            let lends = (word.claim.hold == Hold::Holding || said & STILL_LENDS != 0)
                && said & SYNCED != 0
                && echo.acceptance == Acceptance::Confirmed
                && self.shares_quorum_with(sender)
                && !self.groups[id.index()].claim.may_act();
            let sent = sent.filter(|sent| *sent >= self.groups[id.index()].copies.awake);
            let lasts = self.right_lasts(id, said & WAITS_LONG != 0);
            let until = sent.filter(|_| lends).map(|sent| sent + lasts);
            let copies = &mut self.groups[id.index()].copies;
            let is_fellow =
                beat.core.view.is_some_and(|view| view.members.contains(self.config.me));
            if said & LEVEL != 0 && is_fellow && echo.acceptance == Acceptance::Confirmed {
                copies.level.promised_by = Some(beat.boot());
            }
            copies.doubted &= sent.is_none() || said & (SYNCED | LEVEL) == 0;
            // It heard a later heartbeat than the last one that lent a right, and accepts no older
            // one.
            if said & RIGHT == 0 && echo.heard > copies.lent_by {
                copies.lent = None;
            }
            match until {
                _ if !newest => {}
                // A holder that restarted does not know what it lent, and waits until that is over.
                _ if word.claim.hold == Hold::Never => copies.right.forget_witness(),
                Some(until) => {
                    copies.right.grant(until, said & WAITS_LONG != 0, said & AWAITS_VOTE != 0);
                }
                None => {
                    if copies.right.recall(self.schedule.now, echo.heard, self.beats.sequence()) {
                        self.beats.urge();
                    }
                }
            }
        }
    }

    /// The partner restarted or is off, so it has no right to promote any more.
    pub(super) fn end_lending(&mut self, partner: NodeId) {
        for id in self.config.group_ids() {
            if self.partner(id) == Some(partner) {
                self.groups[id.index()].copies.lent = None;
                self.groups[id.index()].copies.level.is_promised = false;
            }
        }
    }

    /// Whether the group must not start here because its copy may be old.
    pub(super) fn is_copy_old(&self, id: GroupId) -> bool {
        let group = &self.groups[id.index()];
        if self.data(id).is_none() || group.claim.may_act() {
            return false;
        }
        let in_sync = || {
            // After a stall of this node, a partner that the view has lost can still count as alive.
            let is_current = |partner: &NodeId| {
                self.is_member(*partner)
                    || self.incarnation(*partner).is_some_and(|peer| {
                        self.schedule.now < peer.fresh_at + self.config.timing.lease
                    })
            };
            let partner = self.partner(id).filter(is_current);
            let word = partner.and_then(|partner| self.reported(partner)?.groups[id.index()]);
            word.and_then(|word| word.fit).is_some_and(|said| said & SYNCED != 0)
        };
        match group.copies.own.state {
            CopyState::Unusable => true,
            CopyState::Alone => false,
            _ if group.copies.doubted => true,
            _ if self.is_unrivalled(id) => false,
            CopyState::Synced => !self.has_right(id) && !in_sync(),
            CopyState::Unsure => !self.has_right(id),
        }
    }

    /// Logs when the copy here becomes too old to be used, or can be used again.
    pub(super) fn watch_copy(&mut self, now: Now, id: GroupId) {
        if self.data(id).is_none() {
            return;
        }
        self.watch_level(now, id);
        let old = self.is_copy_old(id);
        if core::mem::replace(&mut self.groups[id.index()].copies.old, old) != old {
            self.outbox.log(Event::CopyOld { group: id, yes: old });
            self.changed();
        }
        if let Some(until) =
            self.groups[id.index()].copies.right.expires_at().filter(|until| now < *until)
        {
            self.schedule.set(Timer::Run, until);
        }
    }

    /// This node begins to hold the group.
    pub(super) fn use_right(&mut self, id: GroupId) {
        self.groups[id.index()].copies.right.exercise();
    }

    /// Answers a copy that asks whether it may write alone. If this node has lost its lease
    /// meanwhile or was paused, the frozen copy cannot be unmounted, so the node resets itself.
    pub(super) fn answer_copy(&mut self, now: Now, id: GroupId) {
        let Some(resource) = self.data(id) else { return };
        let is_seen = self.is_withdrawal_seen(id);
        let over = timing::surely_over(self.right_lasts(id, true));
        let (awaits_vote, voted) = (self.awaits_vote(), self.lease.word.map(|(asked, _)| asked));
        let leased = self.holds_lease(now) && !self.groups[id.index()].yielding;
        // An incarnation that leaves in order starts nothing any more, so its right does not matter.
        let partner = self.partner(id).and_then(|partner| self.incarnation(partner));
        let left = partner.is_some_and(|peer| peer.reported.standing == Standing::Leaving);
        // Until the partner runs the group, the replicas may reconnect and let the unmount finish.
        let is_overtaken = self.partner(id).is_some_and(|partner| {
            self.is_last_holder(partner, id) && self.phase_on(partner, id) == Phase::Running
        });
        let group = &mut self.groups[id.index()];
        let copies = &mut group.copies;
        let member = self.resources[resource.index()];
        copies.is_mounted =
            member == Member::Running || (copies.is_mounted && member != Member::Idle);
        if !copies.own.asks {
            (copies.answered, copies.told) = (None, false);
            return;
        }
        if let Some(again) =
            copies.answered.map(|at| at + limits::ANSWER_AGAIN).filter(|at| now < *at)
        {
            return self.schedule.set(Timer::Run, again);
        }
        if !group.claim.may_act() || !leased || copies.doubted {
            if member == Member::Running || (is_overtaken && copies.is_mounted) {
                self.outbox.reset(Fatal::VolumeFrozen, Some(resource));
            }
            return;
        }
        let until = copies.lent.filter(|_| !left).map(|lent| lent + over);
        // The partner learns of such a vote from the witness, and so that its right is void.
        let passed = if awaits_vote { voted } else { Some(now) };
        if passed >= until && (is_seen || left) {
            copies.level.may_be_ahead = true;
            let first = copies.answered.replace(now).is_none();
            self.schedule.set(Timer::Run, now + limits::ANSWER_AGAIN);
            self.outbox.push(Queued::GoAlone(resource));
            if first {
                self.outbox.log(Event::CopyAlone { group: id });
            }
        } else if let Some(until) = until.filter(|_| passed < until) {
            let told = core::mem::replace(&mut copies.told, true);
            self.schedule.set(Timer::Run, until);
            if !told {
                self.outbox.log(Event::CopyWaits { group: id, left: until.saturating_sub(now) });
            }
        }
    }

    /// Whether a group has mirrored data, and the disk here says that the other copy is outdated.
    pub(super) fn has_only_copy(&self, id: GroupId) -> bool {
        let is_mirrored = self
            .data(id)
            .is_some_and(|data| self.config.exclusivity(data) == Exclusivity::Mirrored);
        is_mirrored && self.groups[id.index()].copies.own.state == CopyState::Alone
    }
}
