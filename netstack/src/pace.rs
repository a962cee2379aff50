//! The rate of announcements and searches. Hundreds of addresses must overflow neither a queue nor
//! a switch's limit for ARP.

use crate::limits;
use crate::types::Now;

/// Allows a batch of frames in each period.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    batch: u32,
    period: Now,
    left: u32,
    /// When the present period ends.
    ends_at: Now,
}

impl RateLimiter {
    /// For this many frames a second.
    pub(crate) fn new(rate: u32) -> RateLimiter {
        let batch = (rate / limits::BATCHES).max(1);
        RateLimiter {
            batch,
            period: Now::from_secs(batch.into()) / rate,
            left: 0,
            ends_at: Now::ZERO,
        }
    }

    /// When the next frame may be sent.
    pub(crate) fn next_at(&self) -> Now {
        if self.left > 0 { Now::ZERO } else { self.ends_at }
    }

    /// Counts a frame.
    pub(crate) fn spend(&mut self, now: Now) {
        if now >= self.ends_at {
            self.left = self.batch;
            self.ends_at = now.saturating_add(self.period);
        }
        self.left -= 1;
    }
}
