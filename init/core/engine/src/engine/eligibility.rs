//! Who may be in a view, and who coordinates.
//!
//! The members of a view have enough votes (or the arbiter votes for them), and all hear each
//! other. A silent member is left out, and so is one that others do not hear. A node that has just
//! booted is held back first. [`super::agree`] proposes and installs views.

use heapless::Vec;

use super::Engine;
use crate::codec::{Acceptance, Standing};
use crate::limits;
use crate::membership::{self, Authority, Participant};
use crate::peer::Incarnation;
use crate::schedule::Timer;
use crate::surface::{Event, Gone, MemberState};
use crate::types::{NodeId, NodeSet, Now, PathId};

impl Engine {
    /// Whether this observer may become a member. It is held back for W after boot, until the
    /// grants that an earlier incarnation gave and forgot have ended. It also waits until clients
    /// reach it and its state partition is read, but no longer than `linkwait`. So the first
    /// placement neither passes over a node whose NIC is slower than the other's, nor
    /// ignores the commands from before a loss of power. While its resources' files are being
    /// loaded, it waits in any case.
    pub(super) fn is_ready(&self, now: Now) -> bool {
        let hold_back = self.held_back();
        self.role() == MemberState::Observer
            && !self.loading
            && !self.is_kept_out(self.config.me)
            && !self.detection.twin.unresolved()
            && (self.others_declared_dead()
                || now >= self.linkwait_ends().max(hold_back)
                || (now >= hold_back && self.reaches_clients(now) && !self.partition.is_unread()))
    }

    /// Records that the files of this node's resources are being loaded, or no longer are.
    /// Meanwhile an observer does not become a member, so no group is placed on it. The caller
    /// limits the time.
    pub fn handle_loading(&mut self, now: Now, loading: bool) {
        self.enter(now);
        if core::mem::replace(&mut self.loading, loading) != loading {
            self.changed();
        }
        self.decide(now);
    }

    fn linkwait_ends(&self) -> Now {
        self.began + self.config.timing.linkwait
    }

    /// The largest W of all files heard of.
    fn held_back(&self) -> Now {
        let bound = |node: NodeId| {
            let incarnation = self.alive(node);
            incarnation.map_or(Now::ZERO, |incarnation| incarnation.reported.bound)
        };
        let foreign = self.file_change.other_file.iter().map(bound).max();
        self.grants.longest.max(foreign.unwrap_or(Now::ZERO))
    }

    /// There are other nodes, and an operator declared them all dead.
    pub(super) fn others_declared_dead(&self) -> bool {
        let all = self.counted();
        all.len() > 1 && all.minus(self.views.declared_dead()) == NodeSet::only(self.config.me)
    }

    /// Whether this node may coordinate.
    pub(super) fn takes_part(&self, now: Now) -> bool {
        self.role() == MemberState::Member || self.is_ready(now)
    }

    /// Whether this node votes on views. A leaving node votes while it is a member, because its
    /// slow stop must not delay the others' failover.
    pub(super) fn votes(&self, now: Now) -> bool {
        self.takes_part(now) || (self.role() == MemberState::Leaving && self.view().is_some())
    }

    /// Makes a fresh node wait `initdead` for the others. The wait begins when every path has had
    /// carrier for deadtime, or after `linkwait`. Where the file has a public path, it never begins
    /// before clients could be reached.
    pub(super) fn wait_for_others(&mut self, now: Now) {
        if self.role() != MemberState::Observer {
            return;
        }
        for at in [self.held_back(), self.linkwait_ends()] {
            self.schedule.set(Timer::Agree, at);
        }
        let Links { every, served, steady } = self.links();
        match self.views.waits_until() {
            None => {
                let linkwait = served.map(|at| at.max(self.linkwait_ends()));
                let begin = every.into_iter().chain(linkwait).min();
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
                let over = served.map(|served| until.max(served).max(steady));
                self.views.note_wait(over.is_some_and(|at| now >= at));
                if let Some(at) = over {
                    self.schedule.set(Timer::Agree, at);
                }
            }
        }
    }

    /// When the paths have had carrier for deadtime.
    fn links(&self) -> Links {
        let settled = |path: PathId| {
            let carrier = self.detection.carriers[path.index()];
            carrier.up.then_some(carrier.since + self.config.timing.deadtime)
        };
        let latest = |latest: Now, path| Some(latest.max(settled(path)?));
        let all = self.own_paths();
        Links {
            every: all.clone().try_fold(Now::ZERO, latest),
            served: self.public().try_fold(Now::ZERO, latest),
            // A carrier that has just come may bring the others at any moment.
            steady: all.filter_map(settled).max().unwrap_or(Now::ZERO),
        }
    }

    /// The coordinator among the nodes that take part and could have enough votes. A node that
    /// hears too few others never coordinates.
    pub(super) fn coordinator(&self, now: Now) -> Option<NodeId> {
        let me = self.takes_part(now).then_some(Participant {
            node: self.config.me,
            view: self.view(),
            leased: self.holds_lease(now),
            alone: self.views.has_waited(),
        });
        let others = self.others().filter_map(|node| {
            let incarnation = self.alive(node)?;
            let takes_part =
                matches!(incarnation.reported.standing, Standing::Ready | Standing::Member);
            (takes_part
                && !self.passes_over(node)
                && confirmed(incarnation)
                && self.size.accepts(incarnation.reported.terms))
            .then_some(Participant {
                node,
                view: incarnation.reported.view,
                leased: incarnation.reported.leased,
                alone: incarnation.reported.alone,
            })
        });
        let mut voices: Vec<Participant, { limits::NODES }> =
            me.into_iter().chain(others).collect();
        let mesh = self.neighbours();
        while let Some(first) = membership::coordinator(voices.iter().copied()) {
            if self.could_lead(first, &mesh) {
                return Some(first);
            }
            voices.retain(|voice| voice.node != first);
        }
        None
    }

    /// Whether a node, with some of the nodes that it hears and that all hear each other, may
    /// decide.
    fn could_lead(&self, node: NodeId, mesh: &Mesh) -> bool {
        let members = self.members();
        let cluster = self.electorate_without(self.to_write_off());
        [members, NodeSet::EMPTY].into_iter().any(|members| {
            let near = |node: NodeId| mesh[node.index()];
            let clique = membership::clique(node, near(node), members, near);
            cluster.authority(clique) != Authority::None
        })
    }

    /// By node: the nodes that hear it and that it hears, as far as reported.
    pub(super) fn neighbours(&self) -> Mesh {
        let all = self.counted();
        let mut mesh = [all; limits::NODES];
        for node in all.iter() {
            let hears = if node == self.config.me {
                self.mesh()
            } else {
                self.reported(node).map_or(NodeSet::EMPTY, |reported| reported.mesh)
            };
            mesh[node.index()] = mesh[node.index()].both(hears);
            // Gaps are rare, so this is shorter than a walk over all pairs.
            for unheard in all.minus(hears).iter() {
                mesh[unheard.index()] = mesh[unheard.index()].without(node);
            }
        }
        mesh
    }

    /// The nodes that should be in the view: well, hearing each other, and answering.
    pub(super) fn desired_members(&mut self, now: Now) -> NodeSet {
        let well: NodeSet = self.well(now).iter().filter(|node| !self.passes_over(*node)).collect();
        let meshed = self.meshed(now, well);
        let slow = |node: &NodeId| now < self.views.backoff_until(*node);
        let prompt: NodeSet = meshed.iter().filter(|node| !slow(node)).collect();
        // A member that does not answer is left out if the others can decide without it.
        if self.counts_votes() && self.electorate().authority(prompt) == Authority::Own {
            for node in meshed.minus(prompt).iter() {
                let until = self.views.backoff_until(node);
                self.schedule.set(Timer::Agree, until);
            }
            prompt
        } else {
            meshed
        }
    }

    /// The nodes of `set` that hear each other, as far as reported. Members learn of a death within
    /// a few heartbeats of each other, so a gap between members counts only when it has lasted.
    fn meshed(&mut self, now: Now, set: NodeSet) -> NodeSet {
        let me = self.config.me;
        let members = self.members();
        let mesh = self.neighbours();
        let near = |node: NodeId| mesh[node.index()];
        let inside = set.both(members);
        let kept = membership::clique(me, inside, members, near);
        let whole = kept == inside.with(me);
        let settle = limits::MISSED * self.config.timing.keepalive;
        let since = self.views.note_torn(now, !whole);
        let torn = since.is_some_and(|since| now >= since + settle);
        let stay = if torn { kept } else { inside.with(me) };
        let with_newcomers = stay.union(set.minus(inside));
        let mut found = membership::clique(me, with_newcomers, stay, |node| {
            if stay.contains(node) { near(node).union(stay) } else { near(node) }
        });
        let cluster = self.electorate();
        if cluster.authority(found) == Authority::None {
            // The members alone are not enough: take any nodes that hear each other.
            found = membership::clique(me, set, NodeSet::EMPTY, near);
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
    fn well(&mut self, now: Now) -> NodeSet {
        let mut desired = NodeSet::only(self.config.me);
        for node in self.others() {
            let member = self.is_member(node);
            let Some(incarnation) = self.alive(node) else {
                continue;
            };
            let well = matches!(incarnation.reported.standing, Standing::Ready | Standing::Member)
                && confirmed(incarnation)
                && self.size.accepts(incarnation.reported.terms);
            let until = self.views.backoff_until(node);
            if !member && well && now < until {
                self.schedule.set(Timer::Agree, until);
            } else if well
                || (member && incarnation.reported.holds_any() && self.gone(now, node).is_none())
            {
                desired = desired.with(node);
            } else if member && has_left(incarnation) && self.gone(now, node).is_none() {
                self.grants.absent[node.index()].gone = Some((Gone::Left, now));
            }
        }
        desired
    }

    /// Nodes that operators declared dead and that no node hears.
    pub(super) fn all_declared_dead(&self) -> NodeSet {
        let told = self.mesh().iter().filter_map(|node| {
            let incarnation = self.alive(node)?;
            Some(incarnation.reported.declared_dead)
        });
        let all = told.fold(self.views.declared_dead(), NodeSet::union);
        all.minus(self.mesh()).without(self.config.me)
    }

    /// Nodes whose votes should not count in a view without them.
    pub(super) fn to_write_off(&self) -> NodeSet {
        self.views.not_counted().union(self.all_declared_dead()).both(self.counted())
    }
}

type Mesh = [NodeSet; limits::NODES];

/// When the paths can be relied on.
struct Links {
    /// All paths.
    every: Option<Now>,
    /// The first public path.
    served: Option<Now>,
    /// The last path that has carrier.
    steady: Now,
}

/// It leaves in order, and holds nothing any more.
pub(super) fn has_left(incarnation: &Incarnation) -> bool {
    let down = matches!(incarnation.reported.standing, Standing::Leaving | Standing::Refused);
    down && !incarnation.dead && !incarnation.reported.holds_any()
}

/// It knows this incarnation of this node, so a view of its that names this node is valid here.
pub(super) fn confirmed(incarnation: &Incarnation) -> bool {
    incarnation.reported.acceptance == Acceptance::Confirmed
}
