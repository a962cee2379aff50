//! Who may be in a view, and who coordinates.
//!
//! The members of a view have enough votes (or the arbiter votes for them), and all hear each
//! other. A silent member is left out, and so is one that others do not hear. A node that has just
//! booted is held back first. [`super::agree`] proposes and installs views.

use heapless::Vec;

use super::Engine;
use crate::codec::{PeerAcceptance, SenderState};
use crate::limits;
use crate::membership::{self, ParticipantReport, QuorumAuthority};
use crate::peer::Incarnation;
use crate::schedule::Timer;
use crate::surface::{Event, MemberState, ReleaseProof};
use crate::types::{NodeId, NodeSet, Now, PathId};

impl Engine {
    /// Whether this observer may become a member. It is held back for W after boot, until the
    /// grants that an earlier incarnation gave and forgot have ended. It also waits until clients
    /// reach it and its state partition is read, but no longer than `linkwait`. So the first
    /// placement neither passes over a node whose NIC is slower than the other's, nor
    /// ignores the commands from before a loss of power. While its resources' files are being
    /// loaded, it waits in any case.
    pub(super) fn is_ready(&self, now: Now) -> bool {
        let hold_back = self.hold_back_time();
        self.role() == MemberState::Observer
            && !self.loading
            && !self.is_kept_out(self.config.me)
            && !self.detection.twin.is_unresolved()
            && (self.others_declared_dead()
                || now >= self.linkwait_ends().max(hold_back)
                || (now >= hold_back && self.reaches_clients(now) && !self.partition.is_unread()))
    }

    /// Records that the files of this node's resources are being loaded, or no longer are.
    /// Meanwhile an observer does not become a member, so no group is placed on it. The caller
    /// limits the time.
    pub fn handle_loading(&mut self, now: Now, loading: bool) {
        self.begin_input(now);
        if core::mem::replace(&mut self.loading, loading) != loading {
            self.note_change();
        }
        self.finish_input(now);
    }

    fn linkwait_ends(&self) -> Now {
        self.began + self.config.timing.linkwait
    }

    /// The largest W of all files heard of.
    fn hold_back_time(&self) -> Now {
        let bound = |node: NodeId| {
            let incarnation = self.live_incarnation(node);
            incarnation.map_or(Now::ZERO, |incarnation| incarnation.reported.bound)
        };
        let foreign = self.file_change.other_file.iter().map(bound).max();
        self.grants.longest.max(foreign.unwrap_or(Now::ZERO))
    }

    /// There are other nodes, and an operator declared them all dead.
    pub(super) fn others_declared_dead(&self) -> bool {
        let all = self.counted_nodes();
        all.len() > 1 && all.minus(self.views.declared_dead()) == NodeSet::only(self.config.me)
    }

    /// Whether this node is a member, or is ready to become one.
    pub(super) fn may_coordinate(&self, now: Now) -> bool {
        self.role() == MemberState::Member || self.is_ready(now)
    }

    /// Whether this node votes on views. A leaving node votes while it is a member, because its
    /// slow stop must not delay the others' failover.
    pub(super) fn may_vote(&self, now: Now) -> bool {
        self.may_coordinate(now) || (self.role() == MemberState::Leaving && self.view().is_some())
    }

    /// Makes a fresh node wait `initdead` for the others. The wait begins when every path has had
    /// carrier for deadtime, or after `linkwait`. Where the file has a public path, it never begins
    /// before clients could be reached.
    pub(super) fn wait_for_others(&mut self, now: Now) {
        if self.role() != MemberState::Observer {
            return;
        }
        for at in [self.hold_back_time(), self.linkwait_ends()] {
            self.schedule.set(Timer::Agree, at);
        }
        let LinkReadyTimes { all_paths, public_paths, connected_paths } = self.link_ready_times();
        match self.views.waits_until() {
            None => {
                let linkwait = public_paths.map(|at| at.max(self.linkwait_ends()));
                let begin = all_paths.into_iter().chain(linkwait).min();
                if let Some(at) = begin {
                    self.schedule.set(Timer::Agree, at);
                }
                if begin.is_some_and(|at| now >= at) {
                    let until = now + self.config.timing.initdead;
                    self.views.begin_wait(until);
                    self.schedule.set(Timer::Agree, until);
                    self.outbox.log(Event::Waiting { until });
                }
            }
            Some(until) => {
                let over = public_paths.map(|at| until.max(at).max(connected_paths));
                self.views.note_wait(over.is_some_and(|at| now >= at));
                if let Some(at) = over {
                    self.schedule.set(Timer::Agree, at);
                }
            }
        }
    }

    /// When the paths have had carrier for deadtime.
    fn link_ready_times(&self) -> LinkReadyTimes {
        let settled = |path: PathId| {
            let carrier = self.detection.carriers[path.index()];
            carrier.up.then_some(carrier.since + self.config.timing.deadtime)
        };
        let latest = |latest: Now, path| Some(latest.max(settled(path)?));
        let all = self.own_paths();
        LinkReadyTimes {
            all_paths: all.clone().try_fold(Now::ZERO, latest),
            public_paths: self.public_paths().try_fold(Now::ZERO, latest),
            // A carrier that has just come may bring the others at any moment.
            connected_paths: all.filter_map(settled).max().unwrap_or(Now::ZERO),
        }
    }

    /// The coordinator among the nodes that take part and could have enough votes. A node that
    /// hears too few others never coordinates.
    pub(super) fn coordinator(&self, now: Now) -> Option<NodeId> {
        let me = self.may_coordinate(now).then_some(ParticipantReport {
            node: self.config.me,
            view: self.view(),
            leased: self.holds_lease(now),
            alone: self.views.has_waited(),
        });
        let others = self.other_nodes().filter_map(|node| {
            let incarnation = self.live_incarnation(node)?;
            let takes_part =
                matches!(incarnation.reported.standing, SenderState::Ready | SenderState::Member);
            (takes_part
                && !self.prefers_rival_of(node)
                && confirms_this_incarnation(incarnation)
                && self.size.accepts(incarnation.reported.terms))
            .then_some(ParticipantReport {
                node,
                view: incarnation.reported.view,
                leased: incarnation.reported.leased,
                alone: incarnation.reported.alone,
            })
        });
        let mut participants: Vec<ParticipantReport, { limits::NODES }> =
            me.into_iter().chain(others).collect();
        let mesh = self.neighbours();
        while let Some(first) = membership::coordinator(participants.iter().copied()) {
            if self.could_coordinate(first, &mesh) {
                return Some(first);
            }
            participants.retain(|participant| participant.node != first);
        }
        None
    }

    /// Whether a node, with some of the nodes that it hears and that all hear each other, may
    /// decide.
    fn could_coordinate(&self, node: NodeId, mesh: &Mesh) -> bool {
        let members = self.members();
        let cluster = self.electorate_without(self.nodes_to_write_off());
        [members, NodeSet::EMPTY].into_iter().any(|members| {
            let neighbours_of = |node: NodeId| mesh[node.index()];
            let clique = membership::clique(node, neighbours_of(node), members, neighbours_of);
            cluster.authority(clique) != QuorumAuthority::NoQuorum
        })
    }

    /// By node: the nodes that hear it and that it hears, as far as reported.
    pub(super) fn neighbours(&self) -> Mesh {
        let all = self.counted_nodes();
        let mut mesh = [all; limits::NODES];
        for node in all.iter() {
            let hears = if node == self.config.me {
                self.mesh()
            } else {
                self.peer_report(node).map_or(NodeSet::EMPTY, |reported| reported.mesh)
            };
            mesh[node.index()] = mesh[node.index()].both(hears);
            // Gaps are rare, so this is shorter than a walk over all pairs.
            for unheard in all.minus(hears).iter() {
                mesh[unheard.index()] = mesh[unheard.index()].without(node);
            }
        }
        mesh
    }

    /// The nodes that should be in the view: eligible, fully connected, and responsive.
    pub(super) fn desired_members(&mut self, now: Now) -> NodeSet {
        let eligible: NodeSet =
            self.eligible_nodes(now).iter().filter(|node| !self.prefers_rival_of(*node)).collect();
        let meshed = self.fully_connected_subset(now, eligible);
        let is_backing_off = |node: &NodeId| now < self.views.backoff_until(*node);
        let responsive: NodeSet = meshed.iter().filter(|node| !is_backing_off(node)).collect();
        // A member that does not answer is left out if the others can decide without it.
        if self.counts_votes()
            && self.electorate().authority(responsive) == QuorumAuthority::HasQuorum
        {
            for node in meshed.minus(responsive).iter() {
                let until = self.views.backoff_until(node);
                self.schedule.set(Timer::Agree, until);
            }
            responsive
        } else {
            meshed
        }
    }

    /// The nodes of `set` that hear each other, as far as reported. Members learn of a death within
    /// a few heartbeats of each other, so a gap between members counts only when it has lasted.
    fn fully_connected_subset(&mut self, now: Now, set: NodeSet) -> NodeSet {
        let me = self.config.me;
        let members = self.members();
        let mesh = self.neighbours();
        let neighbours_of = |node: NodeId| mesh[node.index()];
        let inside = set.both(members);
        let kept = membership::clique(me, inside, members, neighbours_of);
        let is_whole = kept == inside.with(me);
        let settle = limits::MISSED * self.config.timing.keepalive;
        let since = self.views.note_mesh_gap(now, !is_whole);
        let has_gap_lasted = since.is_some_and(|since| now >= since + settle);
        let stay = if has_gap_lasted { kept } else { inside.with(me) };
        let with_newcomers = stay.union(set.minus(inside));
        let mut found = membership::clique(me, with_newcomers, stay, |node| {
            if stay.contains(node) { neighbours_of(node).union(stay) } else { neighbours_of(node) }
        });
        let cluster = self.electorate();
        if cluster.authority(found) == QuorumAuthority::NoQuorum {
            // The members alone are not enough: take any nodes that hear each other.
            found = membership::clique(me, set, NodeSet::EMPTY, neighbours_of);
        }
        if let Some(since) = since {
            self.schedule.set(Timer::Agree, since + settle);
        }
        for node in inside.minus(found).iter() {
            if now >= self.views.backoff_until(node) {
                self.views.back_off(now, node, self.config.timing.deadtime);
            }
        }
        found
    }

    /// The nodes that may be in the view, as seen from here.
    fn eligible_nodes(&mut self, now: Now) -> NodeSet {
        let mut desired = NodeSet::only(self.config.me);
        for node in self.other_nodes() {
            let member = self.is_member(node);
            let Some(incarnation) = self.live_incarnation(node) else {
                continue;
            };
            let eligible =
                matches!(incarnation.reported.standing, SenderState::Ready | SenderState::Member)
                    && confirms_this_incarnation(incarnation)
                    && self.size.accepts(incarnation.reported.terms);
            let until = self.views.backoff_until(node);
            if !member && eligible && now < until {
                self.schedule.set(Timer::Agree, until);
            } else if eligible
                || (member
                    && incarnation.reported.holds_any()
                    && self.proof_gone(now, node).is_none())
            {
                desired = desired.with(node);
            } else if member && has_left(incarnation) && self.proof_gone(now, node).is_none() {
                self.grants.absent[node.index()].gone = Some((ReleaseProof::Left, now));
            }
        }
        desired
    }

    /// Nodes that operators declared dead and that no node hears.
    pub(super) fn all_declared_dead(&self) -> NodeSet {
        let reported = self.mesh().iter().filter_map(|node| {
            let incarnation = self.live_incarnation(node)?;
            Some(incarnation.reported.declared_dead)
        });
        let all = reported.fold(self.views.declared_dead(), NodeSet::union);
        all.minus(self.mesh()).without(self.config.me)
    }

    /// Nodes whose votes should not count in a view without them.
    pub(super) fn nodes_to_write_off(&self) -> NodeSet {
        self.views.not_counted().union(self.all_declared_dead()).both(self.counted_nodes())
    }
}

/// For each node, the nodes with which it exchanges heartbeats in both directions.
type Mesh = [NodeSet; limits::NODES];

/// When the paths can be relied on.
struct LinkReadyTimes {
    /// All paths.
    all_paths: Option<Now>,
    /// All public paths.
    public_paths: Option<Now>,
    /// The last path that has carrier.
    connected_paths: Now,
}

/// Whether a peer is leaving or refused, and holds nothing any more.
pub(super) fn has_left(incarnation: &Incarnation) -> bool {
    let down = matches!(incarnation.reported.standing, SenderState::Leaving | SenderState::Refused);
    down && !incarnation.dead && !incarnation.reported.holds_any()
}

/// Whether a peer has confirmed this node's incarnation. Only then is a view of that peer which
/// names this node valid here.
pub(super) fn confirms_this_incarnation(incarnation: &Incarnation) -> bool {
    incarnation.reported.acceptance == PeerAcceptance::Confirmed
}
