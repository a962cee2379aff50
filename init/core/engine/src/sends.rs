//! When this node sent each of its heartbeats. Freshness and leases depend on it.
//!
//! Owns sequence numbers. A number that left the ring was sent too long ago to prove anything, so
//! it is safe to forget it.
//!
//! Where members answer each other's heartbeats, answers have odd numbers and other heartbeats even
//! ones. An answer is not answered.

use core::hash::{Hash, Hasher};

use crate::limits;
use crate::types::Now;

/// Send times of the newest [`limits::SENT`] heartbeats.
#[derive(Clone, Debug)]
pub(crate) struct SendTimes {
    times: [Now; limits::SENT],
    last: u64,
}

/// Leaves out the part of the ring that was never used.
impl Hash for SendTimes {
    fn hash<H: Hasher>(&self, to: &mut H) {
        let used = slot(self.last.min(limits::SENT as u64 - 1));
        (self.last, &self.times[..=used]).hash(to);
    }
}

impl SendTimes {
    /// Nothing was sent yet. The first heartbeat has number 1.
    pub(crate) fn new() -> SendTimes {
        SendTimes { times: [Now::ZERO; limits::SENT], last: 0 }
    }

    /// Returns the number for the heartbeat that is sent now.
    pub(crate) fn next(&mut self, now: Now) -> u64 {
        self.last += 1;
        self.times[slot(self.last)] = now;
        self.last
    }

    /// Skips a sequence number if necessary, so that the parity of the next one shows whether that
    /// heartbeat is an `answer`.
    pub(crate) fn skip_to_parity(&mut self, answer: bool) {
        self.last += u64::from(is_answer(self.last + 1) != answer);
    }

    /// When heartbeat `seq` was sent. `None` if it was never sent, or long ago.
    pub(crate) fn time_of(&self, seq: u64) -> Option<Now> {
        let age = self.last.checked_sub(seq)?;
        (seq > 0 && age < limits::SENT as u64).then(|| self.times[slot(seq)])
    }
}

/// Whether a heartbeat is an answer, where members answer each other's.
pub(crate) fn is_answer(seq: u64) -> bool {
    seq % 2 == 1
}

#[allow(clippy::cast_possible_truncation, reason = "the remainder is smaller than an array")]
fn slot(seq: u64) -> usize {
    (seq % limits::SENT as u64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ring_keeps_only_the_newest_send_times() {
        let mut sends = SendTimes::new();
        assert_eq!(sends.time_of(0), None);
        assert_eq!(sends.time_of(1), None, "never sent");
        for n in 1..=limits::SENT as u64 + 5 {
            assert_eq!(sends.next(Now::from_millis(n)), n);
        }
        assert_eq!(sends.time_of(5), None, "left the ring");
        assert_eq!(sends.time_of(6), Some(Now::from_millis(6)));
        assert_eq!(
            sends.time_of(limits::SENT as u64 + 5),
            Some(Now::from_millis(limits::SENT as u64 + 5))
        );
        assert_eq!(sends.time_of(u64::MAX), None, "not yet sent");
    }
}
