//! Leases that this node granted, and until when others may still act by them.
//!
//! A grant is *outstanding* until its holder's W has passed by this node's clock, whatever became
//! of the holder. Heartbeats report outstanding grants, and no member takes over before they end.
//! Only proof that the holder has nothing ends one earlier ([`LeaseGrants::prove_gone`]). W never
//! shrinks while the cluster goes from one file to another.

use crate::config::Config;
use crate::schedule::{Schedule, Timer};
use crate::surface::{PeerLossEvidence, ReleaseProof};
use crate::types::{NodeId, NodeSet, Now};
use crate::unhashed::Unhashed;
use crate::{limits, timing};

/// The grants of this node, and the evidence about nodes outside the view.
#[derive(Clone, Debug, Hash)]
pub(super) struct LeaseGrants {
    /// W of a light group, and of a guarded one.
    pub(super) light: Now,
    pub(super) guarded: Now,
    /// The largest W that the file's groups need: what a fresh node waits for.
    pub(super) longest: Now,
    given: [LeaseGrant; limits::NODES],
    pub(super) absent: [AbsenceEvidence; limits::NODES],
}

/// The newest grant to another node, whichever of its incarnations.
#[derive(Clone, Copy, Debug, Hash)]
struct LeaseGrant {
    /// When that heartbeat was received. The holder counts its lease from the sending, which was
    /// earlier. `None` once the grant is known to be over: that incarnation restarted, or let go in
    /// order.
    at: Option<Now>,
    /// The largest W of the holder's file, if that differs from this node's file.
    bound: Now,
    /// The others were already told that a light group may be taken over.
    is_light_end_announced: bool,
}

/// The evidence about a node outside the view.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct AbsenceEvidence {
    /// Proof beyond silence that it is gone, and the time of that proof.
    pub(super) gone: Option<(ReleaseProof, Now)>,
    /// The observations when it was removed.
    pub(super) evidence: Unhashed<Option<PeerLossEvidence>>,
    /// When to request its power-off next, and when to query its power.
    pub(super) fence_at: Option<Now>,
    pub(super) query_at: Now,
    /// This node chose a wait that lets the other one fence first.
    pub(super) lets_peer_first: bool,
    /// Missing evidence was already logged.
    pub(super) is_logged: Unhashed<bool>,
}

impl LeaseGrants {
    pub(super) fn new(config: &Config) -> LeaseGrants {
        let timing = &config.timing;
        let mut grants = LeaseGrants {
            light: timing::wait_bound(timing.lease, timing.release),
            guarded: timing::wait_bound(timing.lease, timing.guard),
            longest: Now::ZERO,
            given: [LeaseGrant {
                // An earlier incarnation of this node may have granted until this boot.
                at: Some(Now::ZERO),
                bound: Now::ZERO,
                is_light_end_announced: false,
            }; limits::NODES],
            absent: [AbsenceEvidence::default(); limits::NODES],
        };
        grants.raise_longest_wait(config);
        grants
    }

    /// W of a group.
    pub(super) fn wait_bound(&self, guarded: bool) -> Now {
        if guarded { self.guarded } else { self.light }
    }

    /// Raises the largest W to what this file's groups need. It never shrinks.
    fn raise_longest_wait(&mut self, config: &Config) {
        let guarded = config.groups.iter().any(|group| group.guarded);
        self.longest = self.longest.max(self.light);
        if guarded {
            self.longest = self.longest.max(self.guarded);
        }
    }

    /// Switches to another file. A node outside the view may still run the old one, so a grant to
    /// it stays outstanding for the old file's W.
    pub(super) fn adopt(&mut self, config: &Config) {
        for granted in &mut self.given {
            granted.bound = granted.bound.max(self.longest);
        }
        self.raise_longest_wait(config);
    }

    /// Grants a node a lease from now on. `bound` is the W of its file, if that is another one.
    pub(super) fn give(&mut self, now: Now, node: NodeId, bound: Now) {
        self.given[node.index()] =
            LeaseGrant { at: Some(now), bound, is_light_end_announced: false };
    }

    /// Assumes a grant at `at`, unless a grant is as new, or the node has been proven gone since.
    pub(super) fn presume(&mut self, at: Now, node: NodeId, bound: Now) {
        let is_gone = self.absent[node.index()].gone.is_some_and(|(_, proven_at)| proven_at > at);
        if !is_gone && self.given[node.index()].at < Some(at) {
            self.give(at, node, bound);
        }
    }

    /// Until when a node may act by the newest grant, its release included.
    pub(super) fn outstanding_until(&self, node: NodeId, wait: Now) -> Option<Now> {
        let granted = &self.given[node.index()];
        Some(granted.at? + wait.max(granted.bound))
    }

    /// The nodes of `nodes` that may still act by a grant.
    pub(super) fn outstanding(&self, now: Now, nodes: NodeSet, wait: Now) -> NodeSet {
        let may_act =
            |node: &NodeId| self.outstanding_until(*node, wait).is_some_and(|at| now < at);
        nodes.iter().filter(may_act).collect()
    }

    /// Ends the grant to a node that holds nothing by it any more.
    pub(super) fn end(&mut self, node: NodeId) {
        self.given[node.index()].at = None;
    }

    /// Records proof beyond silence that a node holds nothing. Nobody waits for it any longer.
    pub(super) fn prove_gone(&mut self, now: Now, node: NodeId, proof: ReleaseProof) {
        self.absent[node.index()].gone = Some((proof, now));
        self.end(node);
    }

    /// Ends the grants to nodes outside the view whose W has passed. True if the others wait for
    /// that and should hear of it at once.
    pub(super) fn expire(&mut self, now: Now, outside: NodeSet, schedule: &mut Schedule) -> bool {
        let mut must_announce = false;
        for node in outside.iter() {
            let light = self.outstanding_until(node, self.light);
            let last = self.outstanding_until(node, self.longest);
            for at in [light, last].into_iter().flatten() {
                schedule.set(Timer::Lease, at);
            }
            let granted = &mut self.given[node.index()];
            if !granted.is_light_end_announced && light.is_some_and(|at| now >= at) {
                granted.is_light_end_announced = true;
                must_announce = true;
            }
            if last.is_some_and(|at| now >= at) {
                granted.at = None;
                must_announce = true;
            }
        }
        must_announce
    }
}
