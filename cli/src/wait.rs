//! The loop in which commands wait for a condition.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::output::terminal::Progress;

/// The first pause between two polls. Each pause is twice as long, up to `LONGEST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_millis(125);
pub(crate) const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// The longest time between two calls of a [`throttled`] condition.
const LONGEST_THROTTLE: Duration = Duration::from_secs(2);

/// A description of what the command is waiting for, shown as its progress line.
pub(crate) type Pending = String;

/// Waits without a progress line.
pub(crate) const QUIETLY: Pending = String::new();

/// Polls `condition` until it returns `Ok`. After `timeout`, returns its last error.
pub(crate) fn until<T>(
    timeout: Duration,
    mut condition: impl FnMut() -> Result<T, Pending>,
) -> Result<T, Pending> {
    let begun = Instant::now();
    let mut progress = Progress::new();
    let mut pause = FIRST_PAUSE;
    loop {
        let pending = match condition() {
            Err(pending) if begun.elapsed() < timeout => pending,
            result => return result,
        };
        if !pending.is_empty() {
            progress.say(&pending, begun.elapsed());
        }
        sleep(pause);
        pause = LONGEST_PAUSE.min(2 * pause);
    }
}

/// Calls `condition` less often the longer the wait has lasted, and repeats its last result in
/// between. A busy node answers requests at the cost of the work that is awaited. From `timeout`
/// on, no call is skipped, so that a wait never fails on an old result.
pub(crate) fn throttled<T>(
    timeout: Duration,
    mut condition: impl FnMut() -> Result<T, Pending>,
) -> impl FnMut() -> Result<T, Pending> {
    let begun = Instant::now();
    let mut due = begun;
    let mut last = QUIETLY;
    move || {
        if Instant::now() >= due || begun.elapsed() >= timeout {
            match condition() {
                Err(pending) => last = pending,
                done => return done,
            }
            due = Instant::now() + LONGEST_THROTTLE.min(begun.elapsed() / 8);
        }
        Err(last.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttled_condition_is_skipped_at_times_and_still_ends_the_wait() {
        let mut calls = 0;
        let mut condition = throttled(Duration::MAX, || {
            calls += 1;
            if calls < 30 { Err("starting".to_owned()) } else { Ok(calls) }
        });
        let mut polls = 1;
        while let Err(pending) = condition() {
            assert_eq!(pending, "starting");
            polls += 1;
        }
        assert!(polls > 30);
    }

    #[test]
    fn throttled_condition_is_not_skipped_after_the_timeout() {
        let mut calls = 0;
        let mut condition = throttled::<()>(Duration::ZERO, || {
            calls += 1;
            Err(calls.to_string())
        });
        for poll in 1..100 {
            assert_eq!(condition(), Err(poll.to_string()));
        }
    }
}
