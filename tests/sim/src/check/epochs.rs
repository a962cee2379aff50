//! Promise 4: epochs only grow among nodes that share memory.
//!
//! Owns the last epochs that each incarnation reported. Within one incarnation, the epoch of the
//! view or of a tenure never falls, and another holder always has a greater one. The exception is
//! when the old holder, the new one or the reporting node did not hear each other a moment ago:
//! they shared no memory then.

use core::time::Duration;

use kodo_engine::{Engine, GroupId, NodeId};

use crate::check::Finding;
use crate::check::hearing::HeartbeatTracker;
use crate::clock::At;
use crate::machine::Machine;
use crate::plan::Plan;

/// Interval between two readings.
const READ_INTERVAL: Duration = Duration::from_millis(40);
/// How long the separate decisions of two halves show in each other's status.
const SPLIT_VISIBLE_FOR: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct EpochChecker {
    next: Vec<At>,
    reported: Vec<ReportedEpochs>,
    groups: usize,
}

/// The epochs that one incarnation reported last.
#[derive(Clone, Debug, Default)]
struct ReportedEpochs {
    view: u64,
    /// By group: the tenure's epoch, and its holder.
    tenures: Vec<(u64, Option<NodeId>)>,
}

impl EpochChecker {
    pub(crate) fn new(plan: &Plan) -> EpochChecker {
        let machines = plan.machines.len();
        let groups = plan.cluster.group_count();
        let reported = ReportedEpochs { view: 0, tenures: vec![(0, None); groups] };
        EpochChecker {
            next: vec![Duration::ZERO; machines],
            reported: vec![reported; machines],
            groups,
        }
    }

    pub(crate) fn handle_boot(&mut self, id: usize) {
        self.reported[id].view = 0;
        self.reported[id].tenures.fill((0, None));
    }

    /// Whether a machine's reading is due. If so, sets the time of the next one.
    pub(crate) fn take_turn(&mut self, now: At, id: usize) -> bool {
        let due = now >= self.next[id];
        if due {
            self.next[id] = now + READ_INTERVAL;
        }
        due
    }

    /// Reads a node's epochs, and compares them with its last ones.
    pub(crate) fn check(
        &mut self,
        now: At,
        id: usize,
        engine: &Engine,
        machines: &[Machine],
        hearing: &HeartbeatTracker,
    ) -> Finding {
        let were_partitioned = |old: &NodeId, new: &NodeId| {
            let old = old.index();
            let new = new.index();
            [(old, new), (id, old), (id, new)]
                .into_iter()
                .any(|(a, b)| hearing.were_partitioned(now, a, b, SPLIT_VISIBLE_FOR, machines))
        };
        let reported = &mut self.reported[id];
        let view = engine.view().map_or(reported.view, |view| view.epoch);
        let mut found = None;
        if view < reported.view {
            found = Some(format!("view epoch fell from {} to {view}", reported.view));
        }
        reported.view = view;
        for (group, (tenure, holder)) in reported.tenures.iter_mut().enumerate().take(self.groups) {
            let status = engine.group(GroupId::from_index(group));
            let number = group + 1;
            if status.epoch < *tenure {
                let epoch = status.epoch;
                found =
                    Some(format!("tenure epoch of group {number} fell from {tenure} to {epoch}"));
            } else if let (Some(old), Some(new)) = (&*holder, &status.holder)
                && old != new
                && status.epoch <= *tenure
                && !were_partitioned(old, new)
            {
                found = Some(format!(
                    "group {number} went from {old:?} to {new:?} under epoch {} after {tenure}",
                    status.epoch
                ));
            }
            *tenure = status.epoch;
            if status.holder.is_some() {
                *holder = status.holder;
            }
        }
        found.map(|text| ("4", text))
    }
}
