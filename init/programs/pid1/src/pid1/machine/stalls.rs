//! Explains a stall of the decision loop: what took the time?
//!
//! The kernel's time counters are read with the regular checks, and once more after a stall. Any
//! increase beyond the usual one is attributed to the stall.

use std::time::Duration;

use kodo_node::fact::{EventKind, Fact, LogClass};
use kodo_sys::delays::{SchedStatFiles, SchedTimes};

use crate::pid1::Pid1;

/// The kernel accounts steal time at its next tick.
const TICK: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(crate) struct StallDetector {
    accounts: Option<SchedStatFiles>,
    /// The last three regular readings, the oldest first. The newest may be from after a stall.
    readings: [SchedTimes; 3],
    /// The length of a stall that was logged, and when to explain it.
    unexplained: Option<(Duration, Duration)>,
}

impl StallDetector {
    pub(super) fn new() -> StallDetector {
        let accounts = SchedStatFiles::open().ok();
        let first = accounts.as_ref().and_then(SchedStatFiles::read).unwrap_or_default();
        StallDetector { accounts, readings: [first; 3], unexplained: None }
    }

    fn read(&self) -> Option<SchedTimes> {
        self.accounts.as_ref()?.read()
    }

    /// Takes a regular reading.
    pub(crate) fn sample(&mut self) {
        if let Some(times) = self.read() {
            self.readings = [self.readings[1], self.readings[2], times];
        }
    }

    /// Schedules an explanation if a logged event reports that this node ran late.
    pub(crate) fn record_stall(&mut self, fact: &Fact) {
        if matches!(fact.kind, EventKind::Stalled | EventKind::LeaseExpired)
            && let Some(late) = fact.duration.filter(|late| !late.is_zero())
        {
            self.unexplained =
                self.unexplained.max(Some((late, kodo_sys::clock::boottime() + TICK)));
        }
    }
}

impl Pid1 {
    /// Logs the likely cause of a recorded stall, once that is due.
    pub(crate) fn explain_stall(&mut self, now: Duration) {
        if let Some((late, _)) = self.machine.stalls.unexplained.take_if(|(_, due)| now >= *due)
            && let Some(times) = self.machine.stalls.read()
        {
            self.log_event(
                &LogClass::WARN,
                &explanation(late, self.machine.stalls.readings, times),
            );
        }
    }
}

/// The log line with the likely cause of a stall of length `late`. Each counter's increase from
/// `before` to `after` is compared with its usual increase, from `earlier` to `before`.
fn explanation(late: Duration, [earlier, before, _]: [SchedTimes; 3], after: SchedTimes) -> String {
    let excess = |of: fn(SchedTimes) -> Duration| {
        of(after).saturating_sub(of(before) + of(before).saturating_sub(of(earlier)))
    };
    let shares = [
        (excess(|times| times.stolen), "steal time"),
        (excess(|times| times.queued), "run queue"),
        (excess(|times| times.running), "own work"),
        (excess(|times| times.interrupts), "interrupts"),
    ];
    let cause = shares
        .iter()
        .max()
        .filter(|(time, _)| *time >= late / 2)
        .map_or("a paused machine, or a wait in the kernel", |(_, name)| name);
    let shares = shares.map(|(time, name)| format!("{name} {} ms", time.as_millis()));
    format!(
        "likely cause of the {} ms stall: {cause} (more than usual: {})",
        late.as_millis(),
        shares.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use crate::pid1::machine::stalls::*;

    #[test]
    fn largest_share_is_blamed_only_if_it_explains_the_stall() {
        let ms = Duration::from_millis;
        let before = SchedTimes { running: ms(9000), ..SchedTimes::default() };
        let after = SchedTimes { running: ms(9004), stolen: ms(230), ..before };
        assert!(explanation(ms(240), [before; 3], after).contains("stall: steal time ("));
        assert!(explanation(ms(900), [before; 3], after).contains("a paused machine"));
    }
}
