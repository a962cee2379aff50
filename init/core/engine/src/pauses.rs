//! Finds out from other machines' clocks that this one's stalled, as in a virtual machine that
//! its hypervisor paused.
//!
//! Another machine reads its clock after it heard this one, and before its answer arrives here. So
//! between two answers its clock advances at most by the time from the first question to the second
//! answer. If it advanced further, that time was not all counted here.

use crate::types::{NodeId, Now};
use crate::{limits, timing};

/// Clocks are reported in whole milliseconds at worst.
const ROUNDING: Now = Now::from_millis(1);

/// The clock of another machine, from one of its answers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockReading {
    /// The incarnation whose clock it is.
    pub(crate) boot: u64,
    pub(crate) clock: Now,
    /// When this node sent what was answered.
    pub(crate) asked: Now,
}

/// The reading that bounds each node's clock best, and the witness's.
#[derive(Clone, Debug, Default)]
pub(crate) struct PauseDetector {
    nodes: [Option<ClockReading>; limits::NODES],
    witness: Option<ClockReading>,
}

impl PauseDetector {
    /// Takes a reading of a node's clock, or without a node of the witness's. Returns whether it
    /// shows that this node's clock has run since the last one.
    pub(crate) fn check_own_clock_ran(
        &mut self,
        now: Now,
        node: Option<NodeId>,
        new: ClockReading,
    ) -> bool {
        let known = node.map_or(&mut self.witness, |node| &mut self.nodes[node.index()]);
        let at_most = |reading: &ClockReading| {
            reading.clock + timing::with_clock_drift(now.saturating_sub(reading.asked))
        };
        let old = known.filter(|old| old.boot == new.boot && new.clock <= at_most(old) + ROUNDING);
        // Keep the reading with the tighter bound. Answers that waited during a pause arrive
        // together, each only a little later than the last.
        *known = old.filter(|old| at_most(old) < at_most(&new)).or(Some(new));
        old.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_answer_is_not_taken_for_a_pause() {
        let mut pauses = PauseDetector::default();
        let mut has_run = |boot, times: [u64; 3]| {
            let [asked, clock, now] = times.map(Now::from_millis);
            pauses.check_own_clock_ran(now, None, ClockReading { boot, clock, asked })
        };
        assert!(!has_run(1, [0, 5000, 1]), "there is nothing to compare with");
        assert!(has_run(1, [100, 5400, 401]));
        assert!(has_run(1, [500, 5500, 900]));
        assert!(!has_run(1, [1000, 6040, 1001]), "40 ms are missing");
        assert!(!has_run(2, [1100, 50, 1101]), "it is another clock");
        assert!(has_run(2, [1100, 130, 1200]));
        assert!(!has_run(2, [1100, 210, 1200]), "small steps add up");
    }
}
