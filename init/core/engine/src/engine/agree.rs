//! Stage two: views. Who proposes, who agrees.
//!
//! The coordinator proposes a view, and each member that it names agrees. The coordinator installs
//! the view when all have agreed, the others when they see it installed there.
//! [`super::eligibility`] decides who may be in a view.

use super::Engine;
use super::eligibility::{confirms_this_incarnation, has_left};
use super::grants::AbsenceEvidence;
use super::place::PlacementPlan;
use crate::limits;
use crate::membership::{self, QuorumAuthority};
use crate::schedule::Timer;
use crate::surface::{Event, MemberState, ReleaseProof, View};
use crate::types::{NodeId, NodeSet, Now};

impl Engine {
    /// Runs the stage: votes on proposed views, and proposes one if this node coordinates.
    pub(super) fn agree(&mut self, now: Now) {
        self.schedule.clear(Timer::Agree);
        self.wait_for_others(now);
        self.notice_left_out(now);
        self.vote_on_proposals(now);
        self.coordinate_view(now);
        self.advance_file_change(now);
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
            theirs
                .members
                .both(self.other_members())
                .iter()
                .any(|node| self.live_incarnation(node).is_none())
        };
        let is_left_out = self.other_nodes().any(|node| {
            // In a pair, a peer that receives no heartbeats from this node will soon count as dead.
            // Its view must not stop this node.
            let reported = self
                .peer_report(node)
                .filter(|reported| self.node_count() > 2 || reported.mesh.contains(me));
            let theirs = reported.and_then(|reported| reported.view);
            theirs.is_some_and(|theirs| {
                theirs.epoch > view.epoch
                    && !theirs.members.contains(me)
                    && (view.members.contains(node) || has_silent_member(theirs))
            })
        });
        let Some(since) = self.views.note_left_out(now, is_left_out) else {
            return;
        };
        // A merge takes a few heartbeats. The lease is over before another node may take a group.
        let until = since + self.config.timing.lease;
        self.schedule.set(Timer::Agree, until);
        if now >= until {
            self.views.void_view();
            self.outbox.log(Event::LeftOut { epoch: view.epoch });
            self.note_change();
        }
    }

    /// Agrees to the best proposal of another node, and installs it once its author has.
    fn vote_on_proposals(&mut self, now: Now) {
        let me = self.config.me;
        if let Some(ballot) = self.views.ballot().filter(|ballot| ballot.coordinator != me) {
            let author = self.peer_report(ballot.coordinator);
            let installed = author.is_some_and(|reported| reported.view == Some(ballot));
            let is_still_proposed = author.is_some_and(|reported| reported.ballot == Some(ballot));
            if installed && self.may_vote(now) {
                self.install_view(now, ballot);
            } else if !is_still_proposed {
                self.views.drop_ballot();
                self.note_change();
            }
        }
        self.drop_void_pledge();
        if !self.may_vote(now) {
            return;
        }
        for peer in self.other_nodes() {
            let Some(incarnation) = self.live_incarnation(peer) else {
                continue;
            };
            let Some(ballot) =
                incarnation.reported.ballot.filter(|ballot| ballot.coordinator == peer)
            else {
                continue;
            };
            let is_acceptable = ballot.members.contains(me)
                && confirms_this_incarnation(incarnation)
                && !self.prefers_rival_of(peer)
                && !self.declines_file(&incarnation.reported, &ballot);
            let is_better =
                self.views.ballot().is_none_or(|old| membership::outranks(&ballot, &old));
            if is_acceptable
                && is_better
                && ballot.epoch > self.views.agreed_epoch()
                && self.may_succeed_view(&ballot)
            {
                self.views.vote(now, ballot);
                self.note_change();
            }
        }
    }

    /// Drops this node's pledge if its author reports neither that ballot nor a view as new. Then
    /// nobody has installed the proposal.
    fn drop_void_pledge(&mut self) {
        let Some(pledged) = self.views.pledged() else {
            return;
        };
        let is_void = self.peer_report(pledged.coordinator).is_some_and(|reported| {
            let installed = reported.view.is_some_and(|view| view.epoch >= pledged.epoch);
            !installed && reported.ballot != Some(pledged)
        });
        if is_void {
            self.views.drop_pledge();
        }
    }

    /// Whether `next` has enough votes by its own count and by the count of the view before it.
    /// Nodes that were written off come back only with the consent of those that went on without
    /// them. More nodes are written off only by an operator's present command, or by a newer view.
    fn may_succeed_view(&self, next: &View) -> bool {
        let authority_without =
            |written_off: NodeSet| self.electorate_without(written_off).authority(next.members);
        let before = self.views.not_counted();
        let union = next.written_off.union(before);
        let has_enough_votes = if union == next.written_off {
            authority_without(union) != QuorumAuthority::NoQuorum
        } else {
            authority_without(next.written_off) != QuorumAuthority::NoQuorum
                && authority_without(union) == QuorumAuthority::HasQuorum
        };
        let theirs = self.peer_report(next.coordinator).and_then(|reported| reported.view);
        let is_newer_view = theirs.is_some_and(|theirs| {
            next.written_off.is_subset(theirs.written_off)
                && self.view().is_none_or(|view| theirs.epoch > view.epoch)
        });
        let newly_written_off = next.written_off.minus(before);
        has_enough_votes && (is_newer_view || newly_written_off.is_subset(self.all_declared_dead()))
    }

    /// Proposes a view if this node is the coordinator and the present view is outdated.
    fn coordinate_view(&mut self, now: Now) {
        self.views.set_arbiter_half(NodeSet::EMPTY);
        let me = self.config.me;
        let own_ballot = self.views.ballot().filter(|ballot| ballot.coordinator == me);
        if !self.may_coordinate(now) || self.coordinator(now) != Some(me) {
            self.views.note_mesh_gap(now, false);
            if own_ballot.is_some() {
                self.views.drop_ballot();
                self.note_change();
            }
            return;
        }
        if self.views.ballot().is_some() && own_ballot.is_none() {
            return;
        }
        // Work out the view that should exist, and go on only if it differs and is allowed.
        let members = self.desired_members(now);
        let desired = View {
            epoch: self.views.epoch() + 1,
            members,
            coordinator: me,
            written_off: self.nodes_to_write_off().minus(members),
            file: self.file_for_view(members),
        };
        let is_desired = |view: &View| {
            (view.members, view.written_off, view.file)
                == (members, desired.written_off, desired.file)
        };
        let outdated = self.view().filter(is_desired).is_none() || self.needs_renewal(now);
        if !outdated || !self.may_form(now, &desired) {
            self.views.drop_ballot();
            return;
        }
        // A view of this node alone needs no votes.
        if members == NodeSet::only(me) {
            if self.view().is_none()
                && let Some(peer) = self.other_nodes().next()
            {
                let gone = if self.others_declared_dead() {
                    ReleaseProof::DeclaredDead
                } else {
                    ReleaseProof::Silent
                };
                let evidence = self.evidence(now, peer, gone);
                self.outbox.log(Event::Alone { evidence });
            }
            self.install_view(now, desired);
            return;
        }
        match own_ballot.filter(is_desired) {
            Some(ballot) => self.count_votes(now, ballot),
            None => self.propose(now, desired),
        }
    }

    /// Proposes a view, unless one of its members is still in its back-off.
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
        self.note_change();
        let deadline = self.vote_deadline(ballot.members);
        self.schedule.set(Timer::Agree, deadline);
    }

    /// How long to wait for votes. Newcomers have a few heartbeats. Members have deadtime: after
    /// that they are dead, or refuse for a reason. So have all nodes before the first view, or a
    /// short outage would let each of them start the groups alone.
    fn vote_deadline(&self, voters: NodeSet) -> Now {
        let timeout_for = |node: NodeId| {
            if self.is_member(node) || self.view().is_none() {
                self.config.timing.deadtime
            } else {
                limits::MISSED * self.heartbeat_interval(node)
            }
        };
        let others = voters.without(self.config.me);
        self.views.ballot_since() + others.iter().map(timeout_for).max().unwrap_or(Now::ZERO)
    }

    /// Installs this node's proposal once all its members have agreed. After the deadline,
    /// withdraws it and backs off from those that did not answer.
    fn count_votes(&mut self, now: Now, ballot: View) {
        let agreed = |node: NodeId| {
            self.peer_report(node).is_some_and(|reported| reported.ballot == Some(ballot))
        };
        let missing: NodeSet =
            ballot.members.without(self.config.me).iter().filter(|node| !agreed(*node)).collect();
        let deadline = self.vote_deadline(missing);
        if missing.is_empty() {
            self.install_view(now, ballot);
        } else if now < deadline {
            self.schedule.set(Timer::Agree, deadline);
        } else {
            for peer in missing.iter() {
                self.views.back_off(now, peer, self.config.timing.deadtime);
                self.outbox.log(Event::Unanswered { peer, epoch: ballot.epoch });
            }
            self.views.drop_ballot();
            self.note_change();
        }
    }

    /// Whether a member has missed the present view for deadtime, so that a new one is needed.
    fn needs_renewal(&mut self, now: Now) -> bool {
        let Some(view) = self.view() else {
            return true;
        };
        let mut renewal = false;
        for node in view.members.without(self.config.me).iter() {
            let Some(incarnation) = self.live_incarnation(node) else {
                continue;
            };
            let overdue_at = self.views.view_since() + self.config.timing.deadtime;
            if incarnation.reported.view != self.views.view() {
                self.schedule.set(Timer::Agree, overdue_at);
                renewal |= now >= overdue_at;
            }
        }
        renewal
    }

    /// Whether the evidence allows this node to form the view `next`.
    fn may_form(&mut self, now: Now, next: &View) -> bool {
        let all = self.counted_nodes();
        let desired = next.members;
        let known = desired.union(next.written_off);
        if self.view().is_none() && known != all && !self.views.has_waited() {
            return false;
        }
        let verdict = self.electorate_without(next.written_off).authority(desired);
        match verdict {
            QuorumAuthority::HasQuorum | QuorumAuthority::NeedsArbiter
                if !self.may_succeed_view(next) =>
            {
                return false;
            }
            QuorumAuthority::HasQuorum => {
                self.views.note_missing_quorum(false);
                return true;
            }
            QuorumAuthority::NeedsArbiter => self.views.set_arbiter_half(desired),
            QuorumAuthority::NoQuorum => {
                if self.views.note_missing_quorum(true) {
                    let cluster = self.electorate_without(next.written_off);
                    let votes = cluster.weight(desired);
                    let of = cluster.total();
                    self.outbox.log(Event::NoQuorum { heard: desired, votes, of });
                }
                return false;
            }
        }
        // Half of the votes is enough if the other nodes are proven gone, or with the arbiter.
        // Without a view, this node cannot know what others hold, whatever it has seen of them.
        let members = self.view().map(|view| view.members);
        let is_proven_gone =
            |node: NodeId| members.is_some() && self.proof_gone(now, node).is_some();
        let outside = members.unwrap_or(all).iter().filter(|node| !desired.contains(*node));
        let unproven: NodeSet = outside.filter(|node| !is_proven_gone(*node)).collect();
        if unproven.is_empty() || self.may_decide(now, desired) {
            return true;
        }
        for peer in unproven.iter() {
            if !core::mem::replace(&mut *self.grants.absent[peer.index()].is_logged, true) {
                self.outbox.log(if self.witness.is_some() && self.abstains() {
                    Event::Abstains { peer }
                } else {
                    Event::NoEvidence { peer, ping: self.ping_age(now) }
                });
            }
        }
        false
    }

    /// Installs a view: records who joined and who left, and discards the old view's plan.
    fn install_view(&mut self, now: Now, view: View) {
        let old = self.members();
        for node in self.other_nodes() {
            let n = node.index();
            if view.members.contains(node) {
                if !old.contains(node) {
                    self.note_return_from_partition(now, node);
                    self.views.note_joined(now, node);
                }
                self.grants.absent[n] = AbsenceEvidence::default();
                self.views.end_backoff(now, node, self.config.timing.deadtime);
            } else if old.contains(node) || self.view().is_none() {
                let gone = self.proof_gone(now, node).unwrap_or(ReleaseProof::Silent);
                *self.grants.absent[n].evidence = Some(self.evidence(now, node, gone));
                *self.grants.absent[n].is_logged = false;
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
        let lines =
            core::mem::replace(&mut self.plan, PlacementPlan::empty(self.config.groups.len()))
                .lines;
        self.outbox.log(Event::View { epoch: view.epoch, members: view.members });
        self.note_change();
        if self.may_activate_staged_file() {
            self.activate_staged_file(now, &lines);
        }
    }

    /// How often a peer should be heard: the keepalive of the fastest path on which it is heard, or
    /// the tick if it is heard on none.
    pub(super) fn heartbeat_interval(&self, peer: NodeId) -> Now {
        let heard = self.detection.peers[peer.index()]
            .paths(self.schedule.now, |path| self.path_timeout(path));
        let paths = self.config.paths.iter().enumerate().filter(|(n, _)| heard & (1 << n) != 0);
        paths.map(|(_, path)| path.keepalive).min().unwrap_or(self.config.timing.keepalive)
    }
}
