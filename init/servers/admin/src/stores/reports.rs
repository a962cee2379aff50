//! The newest report of each other node, and what it adds to the status.

use std::collections::BTreeMap;

use kodo_api as api;
use kodo_api::NodeReport;

use crate::clock::uptime_ms;
use crate::haproxy::ServerUse;
use crate::{haproxy, limits};

/// What is kept of a node's newest report.
#[derive(Debug)]
pub(crate) struct PeerSnapshot {
    pub(crate) state: NodeReport,
    /// This node's uptime when it arrived.
    pub(crate) arrived: u64,
    /// How far that node's clock is ahead.
    pub(crate) ahead: i64,
    pub(crate) used: ServerUse,
    pub(crate) problems: Vec<api::Problem>,
    pub(crate) signs_requests: bool,
}

impl PeerSnapshot {
    fn is_fresh(&self) -> bool {
        uptime_ms() < self.arrived + limits::FRESH_MS
    }
}

/// The newest report of each other node, by the node's name.
#[derive(Debug, Default)]
pub(crate) struct Reports(pub(crate) BTreeMap<String, PeerSnapshot>);

impl Reports {
    /// Whether a node is known to run 0.5.0 or later.
    pub(crate) fn signs_requests(&self, node: &str) -> bool {
        self.0.get(node).is_some_and(|newest| newest.signs_requests)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (String, NodeReport)> {
        self.0.iter().map(|(name, PeerSnapshot { state, arrived, .. })| {
            (
                name.clone(),
                NodeReport { age_ms: uptime_ms().saturating_sub(*arrived), ..state.clone() },
            )
        })
    }

    /// Adds the problems of the other live nodes to a status that has been judged.
    pub(crate) fn add_problems(&self, status: &mut api::Status) {
        for (name, newest) in &self.0 {
            match status.nodes.iter().find(|node| node.name == *name).map(|node| node.role) {
                None | Some(api::ClusterRole::Dead) => {}
                Some(_) if newest.is_fresh() => {
                    status.add_report(name, &newest.problems);
                    status.add_replicas(name, &newest.state.volumes);
                }
                Some(_) => {
                    let text = format!(
                        "the API of {name} does not answer: its problems are unknown, and it may send no alerts"
                    );
                    status.add_problem(api::Reason::NoReport.of("", text).at(name));
                }
            }
        }
    }

    /// Adds the other nodes' clocks, degraded bonds, rollbacks and proxied connections to a status.
    pub(crate) fn complete(&self, status: &mut api::Status) {
        for node in status.nodes.iter_mut().filter(|node| node.role != api::ClusterRole::Dead) {
            let Some(newest @ PeerSnapshot { state: report, ahead, .. }) = self.0.get(&node.name)
            else {
                continue;
            };
            node.clock_ahead_ms = Some(*ahead);
            if newest.is_fresh() {
                let is_there = |group: &str| {
                    status.groups.iter().any(|known| known.name == group && known.is_on(&node.name))
                };
                for route in status
                    .balancers
                    .iter_mut()
                    .filter(|balancer| balancer.proxy && is_there(&balancer.group))
                {
                    haproxy::add_use(route, &newest.used);
                }
                node.degraded_bonds.clone_from(&report.degraded_bonds);
                if let Some(slots) = &mut status.image {
                    slots.rollbacks.extend(report.rollback.clone());
                }
            }
        }
    }
}
