//! Stage two: views. Who proposes, who agrees.
//!
//! The coordinator proposes a view, and each member that it names agrees. The coordinator installs
//! the view when all have agreed, the others when they see it installed there.
//! [`super::eligibility`] decides who may be in a view.

use super::Engine;
use super::eligibility::{confirmed, has_left};
use super::grants::Absent;
use super::place::Plan;
use crate::limits;
use crate::membership::{self, Authority};
use crate::schedule::Timer;
use crate::surface::{Event, Gone, MemberState, View};
use crate::types::{NodeId, NodeSet, Now};

impl Engine {
    pub(super) fn agree(&mut self, now: Now) {
        self.schedule.clear(Timer::Agree);
        self.wait_for_others(now);
        self.notice_left_out(now);
        self.follow(now);
        self.lead(now);
        self.switch(now);
    }

    /// Notices that the other nodes went on without this one. If that lasts longer than a merge
    /// takes, this node's view is void.
    fn notice_left_out(&mut self, now: Now) {
        let Some(view) = self.view().filter(|_| self.role() == MemberState::Member) else {
            self.views.note_left_out(now, false);
            return;
        };
        let me = self.config.me;
        // A non-member's view counts too if it includes a silent member of this node's view: that
        // member has continued without this node.
        let has_silent_member = |theirs: View| {
            theirs.members.both(self.fellows()).iter().any(|node| self.alive(node).is_none())
        };
        let gone_on = self.others().any(|node| {
            // In a pair, a peer that receives no heartbeats from this node will soon count as dead.
            // Its view must not stop this node.
            let reported = self
                .reported(node)
                .filter(|reported| self.node_count() > 2 || reported.mesh.contains(me));
            let theirs = reported.and_then(|reported| reported.view);
            theirs.is_some_and(|theirs| {
                theirs.epoch > view.epoch
                    && !theirs.members.contains(me)
                    && (view.members.contains(node) || has_silent_member(theirs))
            })
        });
        let Some(since) = self.views.note_left_out(now, gone_on) else {
            return;
        };
        // A merge takes a few heartbeats. The lease is over before another node may take a group.
        let until = since + self.config.timing.lease;
        self.schedule.set(Timer::Agree, until);
        if now >= until {
            self.views.void_view();
            self.outbox.log(Event::LeftOut { epoch: view.epoch });
            self.changed();
        }
    }

    /// Agrees to the best proposal of another node, and installs it once its author has.
    fn follow(&mut self, now: Now) {
        let me = self.config.me;
        if let Some(ballot) = self.views.ballot().filter(|ballot| ballot.coordinator != me) {
            let author = self.reported(ballot.coordinator);
            let installed = author.is_some_and(|reported| reported.view == Some(ballot));
            let stands = author.is_some_and(|reported| reported.ballot == Some(ballot));
            if installed && self.votes(now) {
                self.install(now, ballot);
            } else if !stands {
                self.views.drop_ballot();
                self.changed();
            }
        }
        self.redeem();
        if !self.votes(now) {
            return;
        }
        for peer in self.others() {
            let Some(incarnation) = self.alive(peer) else {
                continue;
            };
            let Some(ballot) =
                incarnation.reported.ballot.filter(|ballot| ballot.coordinator == peer)
            else {
                continue;
            };
            let mine = ballot.members.contains(me)
                && confirmed(incarnation)
                && !self.passes_over(peer)
                && !self.declines_file(&incarnation.reported, &ballot);
            let better = self.views.ballot().is_none_or(|old| membership::outranks(&ballot, &old));
            if mine && better && ballot.epoch > self.views.agreed() && self.inherits(&ballot) {
                self.views.vote(now, ballot);
                self.changed();
            }
        }
    }

    /// A pledge ends when its author is heard with neither that ballot nor a view as new. Then
    /// nobody has installed the proposal.
    fn redeem(&mut self) {
        let Some(pledged) = self.views.pledged() else {
            return;
        };
        let void = self.reported(pledged.coordinator).is_some_and(|reported| {
            let installed = reported.view.is_some_and(|view| view.epoch >= pledged.epoch);
            !installed && reported.ballot != Some(pledged)
        });
        if void {
            self.views.drop_pledge();
        }
    }

    /// Whether `next` has enough votes by its own count and by the count of the view before it.
    /// Nodes that were written off come back only with the consent of those that went on without
    /// them. More nodes are written off only by an operator's present order, or by a newer view.
    fn inherits(&self, next: &View) -> bool {
        let by = |off: NodeSet| self.electorate_without(off).authority(next.members);
        let before = self.views.not_counted();
        let union = next.written_off.union(before);
        let enough = if union == next.written_off {
            by(union) != Authority::None
        } else {
            by(next.written_off) != Authority::None && by(union) == Authority::Own
        };
        let theirs = self.reported(next.coordinator).and_then(|reported| reported.view);
        let newer = theirs.is_some_and(|theirs| {
            next.written_off.is_subset(theirs.written_off)
                && self.view().is_none_or(|view| theirs.epoch > view.epoch)
        });
        let grown = next.written_off.minus(before);
        enough && (newer || grown.is_subset(self.all_declared_dead()))
    }

    /// Proposes a view if this node is the coordinator and the present view is outdated.
    fn lead(&mut self, now: Now) {
        self.views.note_half(NodeSet::EMPTY);
        let me = self.config.me;
        let mine = self.views.ballot().filter(|ballot| ballot.coordinator == me);
        if !self.takes_part(now) || self.coordinator(now) != Some(me) {
            self.views.note_torn(now, false);
            if mine.is_some() {
                self.views.drop_ballot();
                self.changed();
            }
            return;
        }
        if self.views.ballot().is_some() && mine.is_none() {
            return;
        }
        let members = self.desired_members(now);
        let desired = View {
            epoch: self.views.epoch() + 1,
            members,
            coordinator: me,
            written_off: self.to_write_off().minus(members),
            file: self.file_of(members),
        };
        let same = |view: &View| {
            (view.members, view.written_off, view.file)
                == (members, desired.written_off, desired.file)
        };
        let outdated = self.view().filter(same).is_none() || self.needs_renewal(now);
        if !outdated || !self.may_form(now, &desired) {
            self.views.drop_ballot();
            return;
        }
        if members == NodeSet::only(me) {
            if self.view().is_none()
                && let Some(peer) = self.others().next()
            {
                let gone =
                    if self.others_declared_dead() { Gone::DeclaredDead } else { Gone::Silent };
                let evidence = self.evidence(now, peer, gone);
                self.outbox.log(Event::Alone { evidence });
            }
            self.install(now, desired);
            return;
        }
        match mine.filter(same) {
            Some(ballot) => self.count_votes(now, ballot),
            None => self.propose(now, desired),
        }
    }

    fn propose(&mut self, now: Now, ballot: View) {
        let backing_off = ballot
            .members
            .iter()
            .map(|node| self.views.backoff_until(node))
            .max()
            .unwrap_or(Now::ZERO);
        if now < backing_off {
            self.schedule.set(Timer::Agree, backing_off);
            return;
        }
        self.views.propose(now, ballot);
        self.changed();
        let deadline = self.vote_deadline(ballot.members);
        self.schedule.set(Timer::Agree, deadline);
    }

    /// How long to wait for votes. Newcomers have a few heartbeats. Members have deadtime: after
    /// that they are dead, or refuse for a reason. So have all nodes before the first view, or a
    /// short outage would let each of them start the groups alone.
    fn vote_deadline(&self, voters: NodeSet) -> Now {
        let patience = |node: NodeId| {
            if self.is_member(node) || self.view().is_none() {
                self.config.timing.deadtime
            } else {
                limits::MISSED * self.interval(node)
            }
        };
        let others = voters.without(self.config.me);
        self.views.ballot_since() + others.iter().map(patience).max().unwrap_or(Now::ZERO)
    }

    fn count_votes(&mut self, now: Now, ballot: View) {
        let agreed = |node: NodeId| {
            self.reported(node).is_some_and(|reported| reported.ballot == Some(ballot))
        };
        let missing: NodeSet =
            ballot.members.without(self.config.me).iter().filter(|node| !agreed(*node)).collect();
        let deadline = self.vote_deadline(missing);
        if missing.is_empty() {
            self.install(now, ballot);
        } else if now < deadline {
            self.schedule.set(Timer::Agree, deadline);
        } else {
            for peer in missing.iter() {
                self.views.back_off(now, peer, self.config.timing.deadtime);
                self.outbox.log(Event::Unanswered { peer, epoch: ballot.epoch });
            }
            self.views.drop_ballot();
            self.changed();
        }
    }

    /// The members are right, but one of them missed this view and needs a new one.
    fn needs_renewal(&mut self, now: Now) -> bool {
        let Some(view) = self.view() else {
            return true;
        };
        let mut renewal = false;
        for node in view.members.without(self.config.me).iter() {
            let Some(incarnation) = self.alive(node) else {
                continue;
            };
            let missed = self.views.view_since() + self.config.timing.deadtime;
            if incarnation.reported.view != self.views.view() {
                self.schedule.set(Timer::Agree, missed);
                renewal |= now >= missed;
            }
        }
        renewal
    }

    /// Whether the evidence allows this node to form the view `next`.
    fn may_form(&mut self, now: Now, next: &View) -> bool {
        let all = self.counted();
        let desired = next.members;
        let known = desired.union(next.written_off);
        if self.view().is_none() && known != all && !self.views.has_waited() {
            return false;
        }
        let verdict = self.electorate_without(next.written_off).authority(desired);
        match verdict {
            Authority::Own | Authority::Asks if !self.inherits(next) => return false,
            Authority::Own => {
                self.views.note_short(false);
                return true;
            }
            Authority::Asks => self.views.note_half(desired),
            Authority::None => {
                if self.views.note_short(true) {
                    let cluster = self.electorate_without(next.written_off);
                    let votes = cluster.weight(desired);
                    let of = cluster.total();
                    self.outbox.log(Event::NoQuorum { heard: desired, votes, of });
                }
                return false;
            }
        }
        // Without a view, this node cannot know what others hold, whatever it has seen of them.
        let members = self.view().map(|view| view.members);
        let sure = |node: NodeId| members.is_some() && self.gone(now, node).is_some();
        let outside = members.unwrap_or(all).iter().filter(|node| !desired.contains(*node));
        let unsure: NodeSet = outside.filter(|node| !sure(*node)).collect();
        if unsure.is_empty() || self.may_decide(now, desired) {
            return true;
        }
        for peer in unsure.iter() {
            if !core::mem::replace(&mut *self.grants.absent[peer.index()].doubted, true) {
                self.outbox.log(if self.witness.is_some() && self.abstains() {
                    Event::Abstains { peer }
                } else {
                    Event::NoEvidence { peer, ping: self.ping_age(now) }
                });
            }
        }
        false
    }

    fn install(&mut self, now: Now, view: View) {
        let old = self.members();
        for node in self.others() {
            let n = node.index();
            if view.members.contains(node) {
                if !old.contains(node) {
                    self.views.note_joined(now, node);
                }
                self.grants.absent[n] = Absent::default();
                self.views.welcome(now, node, self.config.timing.deadtime);
            } else if old.contains(node) || self.view().is_none() {
                let gone = self.gone(now, node).unwrap_or(Gone::Silent);
                *self.grants.absent[n].evidence = Some(self.evidence(now, node, gone));
                *self.grants.absent[n].doubted = false;
            }
            if let Some(incarnation) = &mut self.detection.peers[n].incarnation {
                let inside = view.members.contains(node);
                incarnation.joined = inside;
                incarnation.suspect = inside && (incarnation.suspect || !old.contains(node));
                if !inside {
                    incarnation.renewed = None;
                    if has_left(incarnation) {
                        self.grants.end(node);
                    }
                }
            }
        }
        self.views.install(now, view);
        let lines = core::mem::replace(&mut self.plan, Plan::empty(self.config.groups.len())).lines;
        self.outbox.log(Event::View { epoch: view.epoch, members: view.members });
        self.changed();
        if self.may_adopt() {
            self.adopt(now, &lines);
        }
    }

    /// How often a peer should be heard: the keepalive of the fastest path on which it is heard, or
    /// the tick if it is heard on none.
    pub(super) fn interval(&self, peer: NodeId) -> Now {
        let heard =
            self.detection.peers[peer.index()].paths(self.schedule.now, |path| self.window(path));
        let paths = self.config.paths.iter().enumerate().filter(|(n, _)| heard & (1 << n) != 0);
        paths.map(|(_, path)| path.keepalive).min().unwrap_or(self.config.timing.keepalive)
    }
}
