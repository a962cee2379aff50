//! When the engine runs, and whether every stage ran then.
//!
//! Owns the time of the present input, one table of deadlines, and the proof that every stage ran.
//! Each stage sets its next deadline again whenever it runs, so that no timer outlives its cause. A
//! deadline in the past is ignored, because the stage has just run.

use crate::progress::{DecisionStage, StageProgress};
use crate::types::Now;
use crate::unhashed::Unhashed;

/// The reason for a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timer {
    /// An extra heartbeat that the rate limit delays.
    Extra,
    /// A path or a peer becomes late, down or dead.
    Detect,
    /// The end of a hold-back, of the wait for others or for votes, or of a back-off.
    Agree,
    /// The lease ends.
    Lease,
    /// The end of a settling or damping time of placement.
    Place,
    /// The end of a W, a start, a stop, a release or a fail count.
    Run,
    /// An overdue write, or the next attempt to write.
    Persist,
}

const TIMERS: usize = Timer::Persist as usize + 1;

/// The time, one deadline per [`Timer`], and the earliest of them.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Schedule {
    /// The time of the present input.
    pub(crate) now: Now,
    pub(crate) deadline: Now,
    at: [Option<Now>; TIMERS],
    /// Progress of the stages within one input.
    pub(crate) progress: Unhashed<StageProgress>,
    /// A stage changed a fact that an earlier stage uses.
    again: Unhashed<bool>,
}

impl Schedule {
    /// The first deadline is now.
    pub(crate) fn new(now: Now) -> Schedule {
        Schedule {
            now,
            deadline: now,
            at: [None; TIMERS],
            progress: Unhashed::default(),
            again: Unhashed::default(),
        }
    }

    /// Takes the time of an input. Returns how late it is after the deadline: the loop did not run
    /// for that long.
    pub(crate) fn advance_to(&mut self, now: Now) -> Now {
        assert!(now >= self.now, "time went back from {:?} to {now:?}", self.now);
        let overdue = now.saturating_sub(self.deadline);
        self.now = now;
        // A delay is excused once, however many inputs are waiting.
        self.deadline = self.deadline.max(now);
        overdue
    }

    /// Clears all deadlines before the stages run.
    pub(crate) fn clear_all(&mut self) {
        self.at = [None; TIMERS];
        *self.again = false;
    }

    /// Clears one deadline before its stage runs again.
    pub(crate) fn clear(&mut self, timer: Timer) {
        self.at[timer as usize] = None;
    }

    /// Sets a deadline, if it is in the future and earlier than the present one.
    pub(crate) fn set(&mut self, timer: Timer, at: Now) {
        let slot = &mut self.at[timer as usize];
        if at > self.now && slot.is_none_or(|old| at < old) {
            *slot = Some(at);
        }
    }

    /// The earliest deadline.
    pub(crate) fn next(&self) -> Option<Now> {
        self.at.iter().flatten().min().copied()
    }

    /// Records that a stage has run.
    pub(crate) fn mark_stage_done(&mut self, stage: DecisionStage) {
        self.progress.mark(stage);
    }

    /// Requests another round of the stages.
    pub(crate) fn request_round(&mut self) {
        *self.again = true;
    }

    /// Whether another round was requested. Clears the request.
    pub(crate) fn take_round_request(&mut self) -> bool {
        core::mem::take(&mut *self.again)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_deadline_is_the_earliest_future_one() {
        let ms = Now::from_millis;
        let mut schedule = Schedule::new(ms(10));
        schedule.set(Timer::Run, ms(10));
        assert_eq!(schedule.next(), None, "already looked at");
        schedule.set(Timer::Run, ms(30));
        schedule.set(Timer::Run, ms(20));
        schedule.set(Timer::Run, ms(25));
        schedule.set(Timer::Lease, ms(40));
        assert_eq!(schedule.next(), Some(ms(20)));
        schedule.clear(Timer::Run);
        assert_eq!(schedule.next(), Some(ms(40)));
        schedule.clear_all();
        assert_eq!(schedule.next(), None);
    }
}
