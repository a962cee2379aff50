//! Whether a flood of packets explains why pings get no answer.
//!
//! A flood would follow the group to another node, so it is not a reason to move the group. A lost
//! gateway is a reason, even on a busy port.

use crate::limits::FLOODED_SILENCE;
use crate::types::Now;

/// The evidence that this node's public port is flooded, but works.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct FloodEvidence {
    reported_at: Option<Now>,
    /// When a frame last got through, which shows that the port is only congested. This time stops
    /// advancing if the gateway is lost.
    last_frame_at: Now,
    /// When other nodes or a late ping reply last confirmed that this node's frames arrive, while
    /// its pings had long gone unanswered.
    sent_at: Option<Now>,
}

impl FloodEvidence {
    /// Records that the port receives frames at the rate of a flood.
    pub(crate) fn report(&mut self, now: Now) {
        self.reported_at = Some(now);
    }

    /// Records a ping reply, however late it is.
    pub(crate) fn handle_answer(&mut self, now: Now) {
        self.last_frame_at = now;
    }

    /// Records a heartbeat that ends a silence of all peers on a public path. Unlike a ping reply,
    /// it proves nothing about the gateway, so it counts only while `trickles` is still true.
    pub(crate) fn handle_gap(&mut self, now: Now) {
        if self.passes_some_frames(now) {
            self.last_frame_at = now;
        }
    }

    /// Records that this node's frames arrive. This counts only if a flood was reported after
    /// `pinged_at`, when the last answered ping was sent.
    pub(crate) fn confirm_sending(&mut self, now: Now, pinged_at: Now) {
        if self.reported_at > Some(pinged_at) {
            self.sent_at = Some(now);
        }
    }

    /// Stops excusing missing replies, because pings are answered in time again.
    pub(crate) fn end(&mut self) {
        self.sent_at = None;
    }

    /// Whether a frame has got through within the last `FLOODED_SILENCE`.
    pub(crate) fn passes_some_frames(&self, now: Now) -> bool {
        now < self.last_frame_at + FLOODED_SILENCE
    }

    /// Whether a flood explains the missing ping replies: a flood was reported within the last
    /// `report_lasts`, some frames still arrive, and the port can still send.
    pub(crate) fn explains_missing_pings(&self, now: Now, report_lasts: Now) -> bool {
        self.reported_at.is_some_and(|at| now < at + report_lasts)
            && self.passes_some_frames(now)
            // A flood also drops heartbeats, so an older proof that the port sends still counts.
            && self.sent_at.is_some_and(|at| now < at + FLOODED_SILENCE)
    }
}
