//! Counts of accepted and rejected frames, by reason.

use crate::limits;
use crate::surface::RejectReason;
use crate::types::Now;

/// Rejected frames since boot, by reason. Saturating.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RejectCounters {
    /// See [`RejectReason::Malformed`].
    pub malformed: u32,
    /// See [`RejectReason::OtherCluster`].
    pub other_cluster: u32,
    /// See [`RejectReason::Forged`].
    pub forged: u32,
    /// See [`RejectReason::WrongPath`].
    pub wrong_path: u32,
    /// See [`RejectReason::Own`].
    pub own: u32,
    /// See [`RejectReason::Replayed`].
    pub replayed: u32,
    /// See [`RejectReason::Stale`].
    pub stale: u32,
    /// See [`RejectReason::Twin`].
    pub twin: u32,
    /// Frames that were accepted.
    pub accepted: u32,
    /// Log lines dropped because the effect queue was full.
    pub dropped: u32,
}

impl RejectCounters {
    /// Counts one frame.
    pub(crate) fn count(&mut self, reject: RejectReason) {
        let slot = self.slot(reject);
        *slot = slot.saturating_add(1);
    }

    /// The number of frames rejected for this reason.
    pub fn of(mut self, reject: RejectReason) -> u32 {
        *self.slot(reject)
    }

    fn slot(&mut self, reject: RejectReason) -> &mut u32 {
        match reject {
            RejectReason::Malformed => &mut self.malformed,
            RejectReason::OtherCluster => &mut self.other_cluster,
            RejectReason::Forged => &mut self.forged,
            RejectReason::WrongPath => &mut self.wrong_path,
            RejectReason::Own => &mut self.own,
            RejectReason::Replayed => &mut self.replayed,
            RejectReason::Stale => &mut self.stale,
            RejectReason::Twin => &mut self.twin,
        }
    }

    /// The number of all rejected frames.
    pub fn rejected(&self) -> u64 {
        [
            self.malformed,
            self.other_cluster,
            self.forged,
            self.wrong_path,
            self.own,
            self.replayed,
            self.stale,
            self.twin,
        ]
        .iter()
        .map(|count| u64::from(*count))
        .sum()
    }
}

/// The counts, and when each reason was last logged.
#[derive(Clone, Debug, Default)]
pub(crate) struct RejectLog {
    pub(crate) counters: RejectCounters,
    logged_at: [Option<Now>; RejectReason::Twin as usize + 1],
}

impl RejectLog {
    /// Whether a reject for this reason may be logged now: at most once per [`limits::REJECT_LOG`].
    pub(crate) fn may_log(&mut self, now: Now, reject: RejectReason) -> bool {
        let last = &mut self.logged_at[reject as usize];
        let is_due = last.is_none_or(|at| now - at >= limits::REJECT_LOG);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}
