//! Notices that DRBD has lost a flush, which only a reset ends.
//!
//! DRBD pauses a primary's requests when that loses its connection, or its only current disk. An
//! empty flush that the disk completes during the pause is lost: DRBD resumes only the requests in
//! its transfer log, which has no empty flushes (`mod_rq_state` and `drbd_send_and_submit` in
//! `drbd_req.c`). The caller of `fsync` then hangs, and after the next handshake all I/O does.

use std::path::Path;

use super::stall::statistics;
use super::status::Status;

/// Readings that prove a write to be lost. One could be the moment at which a slow write completes.
const READINGS: u32 = 8;
/// Readings that outlast the 18 s for which DRBD tries to send to a node that reads nothing.
const SEND_READINGS: u32 = 44;

/// The writes of a DRBD device, flushes and discards included.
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
        Writes { completed: field("stat", 4) + field("stat", 11), in_flight: field("inflight", 1) }
    }
}

#[derive(Debug, Default)]
pub(super) struct LostFlushDetector {
    before: Writes,
    readings: u32,
    /// Readings in a row at which writes waited and none had completed.
    without_progress: u32,
}

impl LostFlushDetector {
    /// Takes a reading, and returns whether a flush is lost. Other I/O may go on beside a lost
    /// flush, so only a moment without writes in flight restarts the count.
    pub(super) fn is_lost(&mut self, now: Writes, link: impl FnOnce() -> Status) -> bool {
        let before = std::mem::replace(&mut self.before, now);
        let waits = before.in_flight > 0 && now.in_flight > 0 && now.completed == before.completed;
        self.without_progress = if waits { self.without_progress.saturating_add(1) } else { 0 };
        if now.in_flight == 0 {
            self.readings = 0;
        } else if waits {
            let link = link();
            let may_wait_to_send = link.is_sending_bitmap && self.without_progress < SEND_READINGS;
            if link.has_idle_request && !may_wait_to_send {
                self.readings = self.readings.saturating_add(1);
            }
        }
        self.readings >= READINGS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a loss is found in 100 readings, each of completed writes, writes in flight, and
    /// whether DRBD waits for nothing.
    fn finds_loss(link: Status, reading: impl Fn(u64) -> (u64, u64, bool)) -> bool {
        let mut detector = LostFlushDetector::default();
        (0..100).map(reading).any(|(completed, in_flight, has_idle_request)| {
            detector
                .is_lost(Writes { completed, in_flight }, || Status { has_idle_request, ..link })
        })
    }

    #[test]
    fn flush_is_lost_if_it_stays_in_flight_while_drbd_waits_for_nothing() {
        let link = Status::default();
        assert!(finds_loss(link, |_| (5, 1, true)));
        assert!(finds_loss(link, |n| (n / 3, 1, n % 2 == 0)), "beside other I/O");
        assert!(!finds_loss(link, |_| (5, 1, false)), "a stalled disk");
        assert!(!finds_loss(link, |n| (n, 1, true)), "a busy disk");
        assert!(!finds_loss(link, |_| (5, 0, true)), "reads");
        assert!(!finds_loss(link, |n| (n / 5, n % 5, true)), "slow writes that complete");
    }

    #[test]
    fn write_may_wait_for_the_socket_while_the_bitmap_is_sent() {
        let link = Status { is_sending_bitmap: true, ..Status::default() };
        assert!(!finds_loss(link, |n| (n / 38, 1, true)), "each wait ends after 19 s");
        assert!(finds_loss(link, |_| (5, 1, true)));
    }
}
