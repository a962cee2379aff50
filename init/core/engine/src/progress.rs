//! Proof that every stage of the decision loop ran.
//!
//! The engine feeds the watchdog only if [`StageProgress::take_completed_tick`] returns true. That
//! needs a tick in which every stage ran, in order.

/// The stages of one decision, in their fixed order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DecisionStage {
    /// The failure detector.
    Detect = 0,
    /// Views.
    Agree = 1,
    /// Leases.
    Lease = 2,
    /// Plans.
    Place = 3,
    /// Groups and resources.
    Run = 4,
    /// Heartbeats.
    Heartbeat = 5,
}

const STAGES: usize = DecisionStage::Heartbeat as usize + 1;

/// Counts the ticks, and the last tick in which each stage ran.
#[derive(Clone, Debug, Default)]
pub(crate) struct StageProgress {
    ticks: u64,
    done: [u64; STAGES],
    /// For unit tests: a stage that never counts as having run.
    #[cfg(test)]
    pub(crate) skipped_stage: Option<DecisionStage>,
}

impl StageProgress {
    /// Begins a tick. Every stage must run in it.
    pub(crate) fn begin(&mut self) {
        self.ticks += 1;
    }

    /// Records that a stage has run. It counts only after the stage before it.
    pub(crate) fn mark(&mut self, stage: DecisionStage) {
        #[cfg(test)]
        if self.skipped_stage == Some(stage) {
            return;
        }
        let stage = stage as usize;
        let earlier = if stage == 0 { self.ticks } else { self.done[stage - 1] };
        if earlier == self.ticks {
            self.done[stage] = self.ticks;
        }
    }

    /// True once per tick in which every stage ran.
    pub(crate) fn take_completed_tick(&mut self) -> bool {
        let earned = self.ticks > 0 && self.done.iter().all(|done| *done == self.ticks);
        self.done[0] = 0;
        earned
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) const ALL: [DecisionStage; STAGES] = [
        DecisionStage::Detect,
        DecisionStage::Agree,
        DecisionStage::Lease,
        DecisionStage::Place,
        DecisionStage::Run,
        DecisionStage::Heartbeat,
    ];

    #[test]
    fn complete_tick_allows_one_watchdog_feed() {
        let mut progress = StageProgress::default();
        assert!(!progress.take_completed_tick(), "nothing was done");
        progress.begin();
        ALL.iter().for_each(|stage| progress.mark(*stage));
        assert!(progress.take_completed_tick());
        assert!(!progress.take_completed_tick(), "spent");
    }

    #[test]
    fn skipped_or_reordered_stage_allows_no_feed() {
        for skipped in ALL {
            let mut progress = StageProgress::default();
            progress.begin();
            ALL.iter().filter(|stage| **stage != skipped).for_each(|stage| progress.mark(*stage));
            assert!(!progress.take_completed_tick(), "{skipped:?} was skipped");
        }
        let mut progress = StageProgress::default();
        progress.begin();
        ALL.iter().rev().for_each(|stage| progress.mark(*stage));
        assert!(!progress.take_completed_tick(), "wrong order");
    }

    #[test]
    fn stages_of_an_earlier_tick_do_not_count() {
        let mut progress = StageProgress::default();
        progress.begin();
        ALL.iter().for_each(|stage| progress.mark(*stage));
        progress.begin();
        assert!(!progress.take_completed_tick());
    }
}
