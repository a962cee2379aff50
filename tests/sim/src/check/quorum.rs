//! Promise 1 from the other side: no machine answers for a VIP after its lease must have ended.
//!
//! Owns a second implementation of the lease, from the protocol's description and the frames on the
//! wires. A lease ends L after the newest time at which its holder sent something that a deciding
//! set is known to have heard. The gate closes with it, whatever PID 1 does. More heartbeats are
//! heard than granted, so a rightful holder is never blamed.

use core::time::Duration;

use crate::check::Finding;
use crate::check::bounds::Bounds;
use crate::check::hearing::HeartbeatTracker;
use crate::clock::At;
use crate::machine::Machine;
use crate::plan::{ClusterPlan, Machine as Name, MachineSet, Plan, Policy};
use crate::story::VipName;

/// Tolerance for the reading of a clock.
const SLACK: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(crate) struct QuorumChecker {
    cluster: ClusterPlan,
    bounds: Vec<Bounds>,
    /// By machine: when, by its own clock, it sent the newest question that the witness granted.
    witnessed: Vec<Option<Duration>>,
}

impl QuorumChecker {
    pub(crate) fn new(plan: &Plan, bounds: Vec<Bounds>) -> QuorumChecker {
        QuorumChecker {
            cluster: plan.cluster.clone(),
            bounds,
            witnessed: vec![None; plan.machines.len()],
        }
    }

    pub(crate) fn handle_boot(&mut self, id: usize) {
        self.witnessed[id] = None;
    }

    /// Records the witness's grant to a machine, and when it asked by its own clock.
    pub(crate) fn handle_witness_grant(&mut self, id: usize, asked: Duration) {
        self.witnessed[id] = self.witnessed[id].max(Some(asked));
    }

    /// Checks one machine.
    pub(crate) fn check(
        &self,
        now: At,
        id: usize,
        machine: &Machine,
        hearing: &HeartbeatTracker,
        declared_dead: MachineSet,
    ) -> Finding {
        // Where nodes are switched off, silence ends no lease.
        if !self.cluster.policy.is_exclusive() || self.cluster.policy == Policy::Fence {
            return None;
        }
        for group in
            (0..self.cluster.group_count()).filter(|group| machine.answers_for_vip(*group, now))
        {
            let lasts = self.bounds[id].lease_by_own_clock + SLACK;
            let since = machine.clock.local(now).saturating_sub(lasts);
            if let Some(votes) = self.insufficient_votes(since, id, hearing, declared_dead) {
                let name = Name(id);
                let vip = VipName(group);
                let all = self.cluster.all_votes();
                let text = format!(
                    "{name} answers for the {vip}, but in {lasts:?} it was heard by nodes with {votes} of {all} votes"
                );
                return Some(("1", text));
            }
        }
        None
    }

    /// The votes that supported a machine since a time of its own clock, if they were too few.
    fn insufficient_votes(
        &self,
        since: Duration,
        id: usize,
        hearing: &HeartbeatTracker,
        declared_dead: MachineSet,
    ) -> Option<u32> {
        let supports = |node: &usize| {
            *node == id || hearing.newest_acknowledged(id, *node).is_some_and(|sent| sent >= since)
        };
        let votes = |nodes: Vec<usize>| -> u32 {
            let counted = nodes.into_iter().map(|node| self.cluster.votes(node));
            counted.sum()
        };
        let nodes = || 0..self.cluster.nodes;
        let supporting_votes = votes(nodes().filter(supports).collect());
        let all = votes(nodes().filter(|node| !declared_dead.has(*node)).collect());
        let tie = match self.cluster.policy {
            Policy::QuorumFirst => supports(&0),
            Policy::Witness => self.witnessed[id].is_some_and(|sent| sent >= since),
            _ => false,
        };
        let enough = supporting_votes * 2 > all || (supporting_votes * 2 == all && tie);
        (!enough).then_some(supporting_votes)
    }
}
