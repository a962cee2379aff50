//! The waits between restarts: exponential backoff with jitter.
//!
//! The jitter keeps two services that failed together from always restarting together. It only
//! shortens a wait, and never below the minimum, so no restart is later than the cluster file
//! allows.

use super::limits;
use crate::Now;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Backoff {
    min: Now,
    max: Now,
    /// Restarts since the service was last ready for a long time.
    attempt: u32,
    random: u64,
}

impl Backoff {
    pub(crate) fn new(min: Now, max: Now, seed: u64) -> Backoff {
        Backoff { min, max, attempt: 0, random: seed }
    }

    /// Changes the bounds.
    pub(crate) fn adopt(&mut self, min: Now, max: Now) {
        self.min = min;
        self.max = max;
    }

    /// The wait before the next restart, in `min..=max`.
    pub(crate) fn next(&mut self) -> Now {
        let full = self.min.saturating_mul(1 << self.attempt).min(self.max);
        self.attempt = (self.attempt + 1).min(limits::DOUBLINGS);
        // The jitter takes up to a quarter off the wait.
        let share = (splitmix(&mut self.random) >> 56) as u32; // 0..=255
        let spread = (full / 4).saturating_mul(share) / 256;
        (full - spread).max(self.min)
    }

    /// Resets the backoff if the run that has ended was ready for at least the longest wait.
    pub(crate) fn record_uptime(&mut self, uptime: Now) {
        if uptime >= self.max {
            self.attempt = 0;
        }
    }

    pub(crate) fn reset(&mut self) {
        self.attempt = 0;
    }
}

/// SplitMix64 (Steele, Lea, Flood 2014). Works with any seed.
fn splitmix(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIN: Now = Now::from_millis(200);
    const MAX: Now = Now::from_secs(10);

    #[test]
    fn wait_doubles_up_to_the_maximum() {
        let mut backoff = Backoff::new(MIN, MAX, 7);
        assert_eq!(backoff.next(), MIN, "the first restart is never delayed further");
        let mut full = MIN;
        for _ in 0..40 {
            full = (full * 2).min(MAX);
            let wait = backoff.next();
            assert!(wait <= full && wait >= full * 3 / 4, "{wait:?} of {full:?}");
        }
    }

    #[test]
    fn long_uptime_resets_the_backoff() {
        let mut backoff = Backoff::new(MIN, MAX, 7);
        for _ in 0..5 {
            backoff.next();
        }
        backoff.record_uptime(MAX - Now::from_nanos(1));
        assert!(backoff.next() > MIN);
        backoff.record_uptime(MAX);
        assert_eq!(backoff.next(), MIN);
    }

    #[test]
    fn jitter_depends_on_the_seed() {
        let waits = |seed| {
            let mut backoff = Backoff::new(MIN, MAX, seed);
            core::array::from_fn::<_, 6, _>(|_| backoff.next())
        };
        assert_ne!(waits(1), waits(2));
        assert_eq!(waits(1), waits(1));
    }
}
