//! Notices that DRBD has lost a flush, which only a reset ends.
//!
//! DRBD pauses a primary's requests when that loses its connection, or its only current disk. An
//! empty flush that the disk completes during the pause is lost: DRBD resumes only the requests in
//! its transfer log, which has no empty flushes (`mod_rq_state` and `drbd_send_and_submit` in
//! `drbd_req.c`). The caller of `fsync` then hangs, and after the next handshake all I/O does.

use std::path::Path;

use super::stall::statistics;

/// Readings that prove a write to be lost. One could be the moment at which a slow write completes.
const READINGS: u32 = 8;

/// The writes of a DRBD device, flushes included.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Writes {
    completed: u64,
    in_flight: u64,
}

impl Writes {
    pub(super) fn of(device: &Path) -> Writes {
        let field = |file, n| {
            let text = statistics(device, file);
            text.split_ascii_whitespace().nth(n).and_then(|text| text.parse().ok()).unwrap_or(0)
        };
        Writes { completed: field("stat", 4), in_flight: field("inflight", 1) }
    }
}

#[derive(Debug, Default)]
pub(super) struct LostFlushDetector {
    before: Writes,
    readings: u32,
}

impl LostFlushDetector {
    /// Takes a reading, and returns whether a flush is lost. Other I/O may go on beside a lost
    /// flush, so only a moment without writes in flight restarts the count.
    pub(super) fn is_lost(&mut self, now: Writes, has_idle_request: impl FnOnce() -> bool) -> bool {
        let before = std::mem::replace(&mut self.before, now);
        if now.in_flight == 0 {
            self.readings = 0;
        } else if before.in_flight > 0 && now.completed == before.completed && has_idle_request() {
            self.readings = self.readings.saturating_add(1);
        }
        self.readings >= READINGS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a loss is found in 100 readings, each of completed writes, writes in flight, and
    /// whether DRBD waits for nothing.
    fn finds_loss(reading: impl Fn(u64) -> (u64, u64, bool)) -> bool {
        let mut detector = LostFlushDetector::default();
        (0..100).map(reading).any(|(completed, in_flight, is_idle)| {
            detector.is_lost(Writes { completed, in_flight }, || is_idle)
        })
    }

    #[test]
    fn flush_is_lost_if_it_stays_in_flight_while_drbd_waits_for_nothing() {
        assert!(finds_loss(|_| (5, 1, true)));
        assert!(finds_loss(|n| (n / 3, 1, n % 2 == 0)), "beside other I/O");
        assert!(!finds_loss(|_| (5, 1, false)), "a stalled disk");
        assert!(!finds_loss(|n| (n, 1, true)), "a busy disk");
        assert!(!finds_loss(|_| (5, 0, true)), "reads");
        assert!(!finds_loss(|n| (n / 5, n % 5, true)), "slow writes that complete");
    }
}
