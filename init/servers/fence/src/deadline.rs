//! The end of the time for a command.

use std::time::{Duration, Instant};

/// A moment after which nothing is tried any more.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline(Instant);

impl Deadline {
    pub(crate) fn after(time: Duration) -> Deadline {
        Deadline(Instant::now() + time)
    }

    /// The earlier one of this moment and the end of `time` from now on.
    pub(crate) fn within(self, time: Duration) -> Deadline {
        Deadline(self.0.min(Instant::now() + time))
    }

    /// The time that is left; `None` if there is none.
    pub(crate) fn left(self) -> Option<Duration> {
        self.0.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())
    }

    /// Waits, but not beyond the deadline. False if the deadline has passed.
    pub(crate) fn pause(self, time: Duration) -> bool {
        match self.left() {
            Some(left) => {
                std::thread::sleep(time.min(left));
                left > time
            }
            None => false,
        }
    }
}
