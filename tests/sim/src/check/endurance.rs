//! Promise 14: while faults last, the cluster settles, and serves what [`super::demand`] asks for.
//!
//! Owns the time that it may take. A cluster has settled when no VIP is taken and no machine goes
//! down any more.

use core::time::Duration;

use kodo_engine::config::Timing;
use kodo_engine::limits;

use crate::check::liveness::LivenessChecker;
use crate::clock::At;
use crate::facts::RunResults;
use crate::plan::{FOREVER, Fault, Machine as Name, Plan, Policy};
use crate::story::VipName;

#[derive(Debug)]
pub(crate) struct EnduranceChecker {
    /// The cluster must have settled by then, and stay so for this long.
    due: At,
    span: Duration,
    /// When a group was last found unserved.
    unserved_at: At,
}

impl EnduranceChecker {
    /// It has the time of a healed cluster. In addition, a node that boots waits for the missing
    /// ones, and may have to fence them.
    pub(crate) fn new(plan: &Plan, timing: &Timing) -> EnduranceChecker {
        let mut due = plan.healed
            + LivenessChecker::new(plan, timing).bound()
            + timing.linkwait
            + timing.initdead;
        if plan.cluster.policy == Policy::Fence {
            due += limits::FENCE_AGAIN * 2;
        }
        for episode in plan.episodes.iter().filter(|episode| episode.until == FOREVER) {
            due += match episode.fault {
                Fault::CrashLoop(_, period) => period * u32::from(plan.cluster.migration_threshold),
                Fault::Flap(_, period) => period * 4,
                // "Pings during a flood" in `docs/internals/partitions.md`.
                Fault::Flood(..) => limits::FLOODED_SILENCE,
                _ => Duration::ZERO,
            };
        }
        EnduranceChecker { due, span: plan.endures.unwrap_or_default(), unserved_at: plan.healed }
    }

    /// Checks the cluster once. True if it has served calmly for long enough. If it `may_flap`,
    /// only its machines must stay up.
    pub(crate) fn check(
        &mut self,
        now: At,
        unserved: Option<(usize, usize)>,
        may_flap: bool,
        facts: &RunResults,
    ) -> Result<bool, String> {
        if let Some((group, able)) = unserved.filter(|_| !may_flap) {
            self.unserved_at = now;
            if now > self.due {
                return Err(format!(
                    "nobody serves the {}, although {} could",
                    VipName(group),
                    Name(able)
                ));
            }
        }
        let taken =
            facts.tenures.last().filter(|_| !may_flap).map_or(At::ZERO, |tenure| tenure.from);
        let ended = facts.ends.last().map_or_default(|end| end.at);
        if ended > self.due {
            Err("machines keep going down".to_owned())
        } else if taken > self.due {
            Err("groups keep moving or restarting".to_owned())
        } else {
            Ok(now >= self.unserved_at.max(taken).max(ended) + self.span)
        }
    }
}
