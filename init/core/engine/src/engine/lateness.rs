//! Measures how late this node's loop ran, and how close its lease came to expiring. No decision
//! depends on these measurements.

use super::Engine;
use crate::limits;
use crate::surface::Event;
use crate::types::Now;

#[derive(Clone, Debug, Default)]
pub(super) struct SchedulingDelay {
    /// The longest recent delay, and when it ended.
    delay: Now,
    delay_ended_at: Now,
    /// Stalls shorter than warntime are not logged before this time.
    quiet_until: Now,
    /// The smallest lease margin (time left of the lease) in the current and in the previous
    /// window.
    margins: [Option<Now>; 2],
    window_ends: Now,
}

impl Engine {
    /// Updates the measurements when an input arrives, and logs a stall. `overdue` is how long
    /// after its requested wake-up time the engine was called.
    pub(super) fn note_lateness(&mut self, now: Now, overdue: Now) {
        // Remember the longest recent delay, for the log line about an expired lease.
        if overdue >= self.wake_up_margin() && overdue > self.recent_delay(now) {
            self.lateness.delay = overdue;
            self.lateness.delay_ended_at = now;
        }
        let timing = &self.config.timing;
        let lateness = &mut *self.lateness;
        // Always log a stall of `warntime` or more. Shorter stalls are rate-limited.
        if overdue >= timing.warntime
            || (overdue >= timing.keepalive / 2 && now >= lateness.quiet_until)
        {
            lateness.quiet_until = now + limits::REJECT_LOG;
            self.outbox.log(Event::Stalled { gap: overdue });
        }
        // Track the smallest lease margin of each window, while this node holds a group.
        if now >= lateness.window_ends {
            lateness.margins = [None, lateness.margins[0]];
            lateness.window_ends = now + limits::MARGIN_WINDOW;
        }
        if self.holds_any()
            && let Some(end) = self.lease_end()
        {
            let margin = end.saturating_sub(now);
            let smallest = &mut self.lateness.margins[0];
            *smallest = Some(smallest.map_or(margin, |old| old.min(margin)));
        }
    }

    /// The longest delay of the loop that ended at most one lease duration ago; zero if none did.
    pub(super) fn recent_delay(&self, now: Now) -> Now {
        let is_recent = now <= self.lateness.delay_ended_at + self.config.timing.lease;
        if is_recent { self.lateness.delay } else { Now::ZERO }
    }

    /// The least time that was left of the lease, in the last one or two
    /// [`limits::MARGIN_WINDOW`]s. `None` if this node held no group then, or if its lease never
    /// expires.
    pub fn lease_margin(&self) -> Option<Now> {
        self.lateness.margins.into_iter().flatten().min()
    }
}
