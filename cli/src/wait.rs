//! The loop in which commands wait for a condition.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::output::terminal::Progress;

/// The pauses between two polls.
const FIRST_PAUSE: Duration = Duration::from_millis(125);
pub(crate) const USUAL_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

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
    loop {
        let pending = match condition() {
            Err(pending) if begun.elapsed() < timeout => pending,
            result => return result,
        };
        if !pending.is_empty() {
            progress.say(&pending, begun.elapsed());
        }
        sleep(pause_after(begun.elapsed()));
    }
}

/// A long wait has few polls: a busy node answers them at the cost of the work that is awaited.
fn pause_after(waited: Duration) -> Duration {
    (FIRST_PAUSE + waited).min((waited / 8).clamp(USUAL_PAUSE, LONGEST_PAUSE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_with_the_wait() {
        let pauses = [0, 125, 375, 4000, 8000, 600_000]
            .map(|waited| pause_after(Duration::from_millis(waited)).as_millis());
        assert_eq!(pauses, [125, 250, 500, 500, 1000, 2000]);
    }
}
