//! The loop in which commands wait for a condition.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::output::terminal::Progress;

/// The first pause between two polls. Each pause is twice as long, up to `LONGEST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_millis(125);
pub(crate) const LONGEST_PAUSE: Duration = Duration::from_millis(500);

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
