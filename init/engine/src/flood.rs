//! Whether a flood of packets explains why pings get no answer.
//!
//! A flood follows the group, so it is no reason to move. A lost gateway is, also on a busy port.

use crate::limits::FLOODED_SILENCE;
use crate::types::Now;

/// The evidence that this node's public port is flooded, but works.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Flood {
    reported_at: Option<Now>,
    /// The last sign that frames are only crowded out. A port that has lost its gateway shows none.
    trickled_at: Now,
    /// When other nodes last received this one, long after its last answered ping.
    sent_at: Option<Now>,
}

impl Flood {
    /// The port receives frames at the rate of a flood.
    pub(crate) fn report(&mut self, now: Now) {
        self.reported_at = Some(now);
    }

    /// A ping was answered, however late.
    pub(crate) fn handle_answer(&mut self, now: Now) {
        self.trickled_at = now;
    }

    /// A heartbeat arrived after those of all peers were lost. Unlike an answer, it proves nothing
    /// about the gateway, so it cannot renew an excuse that has ended.
    pub(crate) fn handle_gap(&mut self, now: Now) {
        if self.trickles(now) {
            self.trickled_at = now;
        }
    }

    /// Other nodes receive this one, whose last answered ping was sent at `pinged_at`.
    pub(crate) fn confirm_sending(&mut self, now: Now, pinged_at: Now) {
        if self.reported_at > Some(pinged_at) {
            self.sent_at = Some(now);
        }
    }

    /// Pings are answered in time again.
    pub(crate) fn end(&mut self) {
        self.sent_at = None;
    }

    pub(crate) fn trickles(&self, now: Now) -> bool {
        now < self.trickled_at + FLOODED_SILENCE
    }

    /// Whether missing answers are excused. A report counts for `report_lasts`.
    pub(crate) fn excuses(&self, now: Now, report_lasts: Now) -> bool {
        self.reported_at.is_some_and(|at| now < at + report_lasts)
            && self.trickles(now)
            // A flood also drops heartbeats, so an older proof that the port sends still counts.
            && self.sent_at.is_some_and(|at| now < at + FLOODED_SILENCE)
    }
}
