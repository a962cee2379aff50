//! Stage three: the lease, the right to act as a holder. Granted to others, and received from them.
//!
//! A decider grants the newest fresh heartbeat of each member, and nothing more once the member is
//! out of the view. A holder's lease runs from the time when *it sent* the heartbeats that a
//! deciding set granted, or the question that the arbiter answered. So buffered and stale frames
//! renew nothing. The run stage stops groups when a lease ends.
//!
//! A grant to another node is *outstanding* for W, by the clock of the node that gave it. That node
//! reports it to the members of its next view, and a taker begins only when no member has an
//! outstanding grant to the old holder. A holder that rejoins the view while it still holds
//! something is granted nothing while this node may have an outstanding grant to somebody else.
//!
//! # A ping group
//!
//! Pings count only while members do not renew the lease. A member renews if it has granted one of
//! the last two heartbeats; where members answer heartbeats at once, it renews until one stays
//! unanswered. So two halves that are cut off at the same instant both hold a lease of grants only,
//! and a ping that was in flight at that instant extends neither.
//!
//! To begin to hold by pings, or to decide alone, a node must have reached the arbiter for W
//! without a gap. While the arbiter answered only the other side, that side held a lease by it.
//! When grants end, pings take over only if they had no gap since. To go on holding by pings, the
//! newest answer is enough. So while at most one side reaches the arbiter at a time, at most one
//! holds a lease. The reachable side may change as often as it likes, if not faster than a gap
//! shows (two and a half heartbeats, or a lease if that is shorter).

use heapless::Vec;

use super::Engine;
use crate::codec::{Heartbeat, PeerAcceptance};
use crate::config::{SplitBrain, TieBreaker};
use crate::membership::QuorumAuthority;
use crate::schedule::Timer;
use crate::surface::{Event, MemberState};
use crate::types::{GroupId, NodeId, NodeSet, Now};
use crate::{limits, timing};

/// Where heartbeats are answered at once, one without an answer after this long counts as lost.
const ANSWER_TIMEOUT: Now = timing::ANSWER.saturating_mul(2);

/// The right to act as a holder.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Lease {
    until: Now,
    /// The send time of the newest answered ping.
    pub(super) ping: Option<Now>,
    /// The send time of the first ping in the unbroken run of answers up to the newest.
    ping_since: Now,
    /// Pings extend the lease now; grants no longer do.
    is_extended_by_pings: bool,
    /// The witness's newest grant: when its question was sent, and for which nodes it is.
    pub(super) witness_grant: Option<(Now, NodeSet)>,
    /// The end of the lease was already logged.
    lost: bool,
}

impl Lease {
    /// Extends the lease until then. A lease never shrinks.
    fn extend(&mut self, until: Now) {
        self.until = self.until.max(until);
    }

    /// Whether a heartbeat or an arbiter query sent after `at` has renewed the lease. `lasts` is
    /// the duration of a lease.
    pub(super) fn is_renewed_since(&self, at: Now, lasts: Now) -> bool {
        self.until > at + lasts
    }

    /// Whether pings have been answered without a gap for at least `span`, and the last answered
    /// ping was sent less than `span` ago.
    pub(super) fn is_answered_for(&self, now: Now, span: Now) -> bool {
        self.ping.is_some_and(|sent| sent >= self.ping_since + span && now < sent + span)
    }

    /// Records that a ping sent at `sent` was answered, the newest so far. A gap longer than
    /// `max_gap` begins a new run.
    pub(super) fn note_ping_answer(&mut self, sent: Now, max_gap: Now) {
        if self.ping.is_none_or(|before| sent - before > max_gap) {
            self.ping_since = sent;
        }
        self.ping = Some(sent);
    }
}

impl Engine {
    /// Handles the grants of a fresh heartbeat of `peer`, in both directions.
    pub(super) fn exchange_grants(&mut self, now: Now, peer: NodeId, heartbeat: &Heartbeat) {
        let lease = self.config.timing.lease;
        let member = self.is_member(peer);
        let may_grant = self.may_grant_to_new_member(now, peer);
        let has_no_record = self.erase_records_for(peer);
        let bound = self.foreign_bound(peer);
        let Some(incarnation) = &mut self.detection.peers[peer.index()].incarnation else {
            return;
        };
        // The view may have been installed before this node noticed the peer's restart.
        if member && !incarnation.joined && heartbeat.core.view == self.views.view() {
            incarnation.joined = true;
            incarnation.suspect = true;
            self.grants.absent[peer.index()].gone = None;
        }
        if !member || !incarnation.joined {
            return;
        }
        incarnation.suspect &= !may_grant;
        if !incarnation.suspect && has_no_record && incarnation.granted < heartbeat.core.seq {
            incarnation.granted = heartbeat.core.seq;
            self.grants.give(now, peer, bound);
        }
        // In whatever view the peer is, that view takes its grant to this node into account.
        let me = self.config.me;
        let is_in_its_view = heartbeat.core.view.is_some_and(|view| view.members.contains(me));
        let Some(echo) = heartbeat
            .echo(self.config.me, self.boot)
            .filter(|echo| echo.acceptance == PeerAcceptance::Confirmed)
        else {
            return;
        };
        if let Some(sent) = self.heartbeats.sends.time_of(echo.granted).filter(|_| is_in_its_view) {
            self.lease.is_extended_by_pings &= incarnation.renewed >= Some(sent);
            incarnation.renewed = incarnation.renewed.max(Some(sent));
            // One tick until the peer confirms the heartbeat, and half of one for the way.
            if now - sent > self.heartbeat_interval(peer) * 3 / 2 {
                self.note_heartbeat_loss(now);
            }
            if let Some(sent) = self.newest_quorum_grant() {
                self.lease.extend(sent + lease);
            }
        }
    }

    /// Counts a dead peer's last heartbeat as granted, if the peer may have held a group. A holder
    /// with a lease from the arbiter needs W too, although a node that boots grants it nothing.
    pub(super) fn presume_last_grant(&mut self, peer: NodeId) {
        let Some(last) = self.incarnation(peer) else { return };
        let may_hold = last.reported.view.is_some() || last.reported.holds_any();
        if may_hold && !self.has_shut_down(peer) {
            self.grants.presume(last.fresh_at, peer, self.foreign_bound(peer));
        }
    }

    /// The W of a peer's file, or zero if it runs this node's file.
    fn foreign_bound(&self, peer: NodeId) -> Now {
        let foreign = self.incarnation(peer).filter(|_| self.file_change.other_file.contains(peer));
        foreign.map_or(Now::ZERO, |incarnation| incarnation.reported.bound)
    }

    /// Whether a member that joined the view may be granted a lease now. Either it reports under
    /// this view that it holds nothing. Or no other node that could still have a lease by an
    /// earlier grant of this node may act for a group that the member holds.
    fn may_grant_to_new_member(&self, now: Now, peer: NodeId) -> bool {
        let Some(theirs) = self.peer_report(peer) else {
            return false;
        };
        if theirs.view == self.view() && !theirs.holds_any() {
            return true;
        }
        let settled = |node: NodeId| {
            let mut groups = self.config.group_ids();
            self.live_incarnation(node).is_some_and(|incarnation| {
                let both = |group: GroupId| {
                    incarnation.reported.claim(group).may_act() && theirs.claim(group).may_act()
                };
                self.is_member(node)
                    && incarnation.reported.view == self.view()
                    && !groups.any(both)
            })
        };
        let counts = |node: NodeId| {
            let until = self.grants.outstanding_until(node, self.grants.longest);
            until.is_some_and(|at| now < at) && !settled(node)
        };
        !self.other_nodes().any(|node| node != peer && counts(node))
    }

    /// The newest send time for which a deciding set, this node included, granted that heartbeat or
    /// a newer one. `None` if it would not extend the lease.
    fn newest_quorum_grant(&self) -> Option<Now> {
        let cluster = self.electorate();
        let mut granters = NodeSet::only(self.config.me);
        self.renewals().into_iter().find_map(|(sent, node)| {
            granters = granters.with(node);
            (cluster.authority(granters) == QuorumAuthority::HasQuorum).then_some(sent)
        })
    }

    /// The heartbeats that fellow members granted and that would extend the lease, by send time,
    /// the newest first.
    fn renewals(&self) -> Vec<(Now, NodeId), { limits::NODES }> {
        let renewed = |node: NodeId| Some((self.incarnation(node)?.renewed?, node));
        let extends = |(sent, _): &(Now, _)| *sent + self.config.timing.lease > self.lease.until;
        let mut all: Vec<_, { limits::NODES }> =
            self.other_members().iter().filter_map(renewed).filter(extends).collect();
        all.sort_unstable_by(|a, b| b.cmp(a));
        all
    }

    /// Runs the stage: expires grants to others, and extends this node's lease or logs its end.
    pub(super) fn renew_lease(&mut self, now: Now) {
        self.schedule.clear(Timer::Lease);
        let outside = self.outsiders();
        if self.grants.expire(now, outside, &mut self.schedule) {
            self.heartbeats.request_extra();
        }
        if self.has_quorum_alone() && self.view().is_some() {
            // Covers the time in which nodes whose votes count again join the view.
            self.lease.extend(now + self.config.timing.lease);
        }
        match self.split_brain_policy() {
            SplitBrain::Accept | SplitBrain::Fence => return,
            SplitBrain::Votes(TieBreaker::Arbiter { exclusive: false }) => self.renew_by_pings(now),
            SplitBrain::Votes(TieBreaker::Arbiter { exclusive: true }) => self.renew_by_witness(),
            SplitBrain::Votes(TieBreaker::Nobody | TieBreaker::First) => {}
        }
        if self.holds_lease(now) {
            self.lease.lost = false;
            self.schedule.set(Timer::Lease, self.lease.until);
        } else if !self.lease.lost && self.holds_any() {
            self.lease.lost = true;
            let peer = self.other_nodes().filter_map(|peer| self.silent(now, peer)).min();
            self.outbox.log(Event::LeaseEnded {
                peer,
                ping: self.ping_age(now),
                late: self.recent_delay(now),
            });
            self.note_change();
        }
    }

    /// Extends the lease by answered pings, while members do not renew it.
    fn renew_by_pings(&mut self, now: Now) {
        let is_valid = now < self.lease.until;
        self.lease.is_extended_by_pings &= is_valid;
        let is_continuous =
            is_valid && (self.lease.is_extended_by_pings || self.pings_cover_member_silence());
        if (is_continuous || self.are_pings_steady(now))
            && let Some(until) = self.ping_lease_end()
        {
            self.lease.is_extended_by_pings = true;
            self.lease.extend(until);
        }
    }

    /// Extends the lease while the witness votes for this node's half. The lease needs the
    /// witness's grant and the grants of all other nodes of that half.
    fn renew_by_witness(&mut self) {
        let Some((granted_at, side)) = self.lease.witness_grant else {
            return;
        };
        let me = self.config.me;
        if !side.contains(me) || self.electorate().authority(side) != QuorumAuthority::NeedsArbiter
        {
            return;
        }
        let renewed = |node: NodeId| self.incarnation(node)?.renewed;
        let others = side.without(me);
        let oldest =
            others.iter().try_fold(granted_at, |oldest, node| Some(oldest.min(renewed(node)?)));
        if let Some(sent) = oldest {
            self.lease.extend(sent + self.config.timing.lease);
        }
    }

    /// Whether a member still renewed the lease at `at`.
    pub(super) fn is_renewing_lease(&self, at: Now, node: NodeId) -> bool {
        self.renews_until(node).is_some_and(|until| at < until)
    }

    /// When a member stops renewing the lease if nothing more arrives from it.
    pub(super) fn renews_until(&self, node: NodeId) -> Option<Now> {
        if !self.expects_prompt_answers() {
            return self.grant_overdue_at(node);
        }
        Some(self.incarnation(node)?.renewed? + self.heartbeat_interval(node) + ANSWER_TIMEOUT)
    }

    /// When a member's next grant is overdue, even if it does not answer heartbeats at once.
    pub(super) fn grant_overdue_at(&self, node: NodeId) -> Option<Now> {
        let incarnation = self.incarnation(node)?;
        let interval = self.heartbeat_interval(node);
        // The heartbeats of a member that receives nothing stay fresh for longer than a lease.
        let silent_at = incarnation.fresh_at + (2 * interval).min(self.config.timing.warntime);
        Some(silent_at.min(incarnation.renewed? + timing::grant_overdue(interval)))
    }

    /// The time until which at least one other member counts as renewing the lease, if no further
    /// heartbeat arrives. Pings sent before that time do not extend the lease.
    pub fn renewed_until(&self) -> Now {
        self.other_members()
            .iter()
            .filter_map(|node| self.renews_until(node))
            .max()
            .unwrap_or_default()
    }

    /// Whether members answer this node's heartbeats at once. A lease that needs answers is too
    /// short to wait for two missing heartbeats before pings or the witness extend it.
    pub(super) fn expects_prompt_answers(&self) -> bool {
        self.wants_answers() && self.holds_any()
    }

    /// Until when the newest answered ping extends the lease, if pings count.
    fn ping_lease_end(&self) -> Option<Now> {
        let sent = self.lease.ping?;
        let renews = |node: NodeId| self.is_renewing_lease(sent, node);
        (!self.other_members().iter().any(renews)).then_some(sent + self.config.timing.lease)
    }

    /// Whether this node may act as a holder at `now`: start, keep and defend groups. Silence never
    /// ends the lease of a node that need not ask anybody (`split_brain = "accept"`, or enough
    /// votes of its own).
    pub fn holds_lease(&self, now: Now) -> bool {
        let serves = matches!(self.role(), MemberState::Member | MemberState::Leaving)
            && self.view().is_some();
        serves && (now < self.lease.until || self.has_quorum_alone())
    }

    /// This node may decide without asking anybody.
    pub(super) fn has_quorum_alone(&self) -> bool {
        let me = NodeSet::only(self.config.me);
        self.electorate().authority(me) == QuorumAuthority::HasQuorum
    }

    /// When the lease ends; `None` where silence never ends it.
    pub(super) fn lease_end(&self) -> Option<Now> {
        (!self.has_quorum_alone()).then_some(self.lease.until)
    }

    /// The arbiter has answered without a gap since before the members fell silent.
    fn pings_cover_member_silence(&self) -> bool {
        let members = self.other_members();
        let spans = |node: NodeId| {
            let incarnation = self.incarnation(node);
            incarnation.is_some_and(|incarnation| {
                let unreceived_from = incarnation
                    .renewed
                    .map_or(Now::MAX, |sent| sent + self.heartbeat_interval(node));
                self.lease.ping_since <= incarnation.fresh_at.min(unreceived_from)
            })
        };
        !members.is_empty() && members.iter().all(spans)
    }

    /// The arbiter answers now, and has answered for W without a gap. So the lease of any node that
    /// held one by it before is over.
    fn are_pings_steady(&self, now: Now) -> bool {
        self.lease.ping.is_some_and(|newest| {
            newest >= self.lease.ping_since + self.grants.longest
                && now - newest <= self.max_ping_gap()
        })
    }

    /// The longest time between two answers without a gap. Pings go out once or twice per
    /// keepalive, and some may get lost. A silence longer than a lease is always a gap.
    pub(super) fn max_ping_gap(&self) -> Now {
        let timing = &self.config.timing;
        (timing.keepalive * 5 / 2).min(timing.lease)
    }

    /// Whether this node may decide together with `set`: they have enough votes, or the arbiter
    /// votes for them now.
    pub(super) fn may_decide(&self, now: Now, set: NodeSet) -> bool {
        match self.electorate().authority(set) {
            QuorumAuthority::HasQuorum => true,
            QuorumAuthority::NeedsArbiter => self.has_arbiter_vote(now),
            QuorumAuthority::NoQuorum => false,
        }
    }

    /// Whether the witness or the ping group votes for this node now.
    fn has_arbiter_vote(&self, now: Now) -> bool {
        match self.split_brain_policy() {
            SplitBrain::Votes(TieBreaker::Arbiter { exclusive: true }) => {
                let grant = self.lease.witness_grant;
                grant.is_some_and(|(sent, _)| now < sent + self.config.timing.lease)
            }
            _ => {
                let answered = self.ping_lease_end().is_some_and(|until| now < until);
                answered && self.are_pings_steady(now)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_never_shrinks() {
        let mut lease = Lease::default();
        lease.extend(Now::from_millis(20));
        lease.extend(Now::from_millis(10));
        assert_eq!(lease.until, Now::from_millis(20));
    }
}
