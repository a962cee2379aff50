//! How late this node's loop ran, and how close its lease came to expiring. No decision depends on it.

use super::Engine;
use crate::limits;
use crate::surface::Event;
use crate::types::Now;

#[derive(Clone, Debug, Default)]
pub(super) struct Lateness {
    /// The end and the length of the longest recent delay.
    delay: (Now, Now),
    /// Stalls shorter than warntime are not logged before this time.
    quiet_until: Now,
    /// The smallest margins of the present window and of the one before it.
    margins: [Option<Now>; 2],
    window_ends: Now,
}

impl Engine {
    /// Records that an input comes `overdue` after the deadline.
    pub(super) fn note_lateness(&mut self, now: Now, overdue: Now) {
        if overdue >= self.punctuality() && overdue > self.recent_delay(now) {
            self.lateness.delay = (now, overdue);
        }
        let (timing, lateness) = (&self.config.timing, &mut *self.lateness);
        if overdue >= timing.warntime
            || (overdue >= timing.keepalive / 2 && now >= lateness.quiet_until)
        {
            lateness.quiet_until = now + limits::REJECT_LOG;
            self.outbox.log(Event::Stalled { gap: overdue });
        }
        if now >= lateness.window_ends {
            lateness.margins = [None, lateness.margins[0]];
            lateness.window_ends = now + limits::MARGIN_WINDOW;
        }
        if self.holds_any()
            && let Some(end) = self.lease_end()
        {
            let (margin, smallest) = (end.saturating_sub(now), &mut self.lateness.margins[0]);
            *smallest = Some(smallest.map_or(margin, |old| old.min(margin)));
        }
    }

    /// The longest delay of the loop that ended within the last lease.
    pub(super) fn recent_delay(&self, now: Now) -> Now {
        let (ended, length) = self.lateness.delay;
        if now <= ended + self.config.timing.lease { length } else { Now::ZERO }
    }

    /// The least time that was left of the lease, in the last one or two [`limits::MARGIN_WINDOW`]s.
    /// `None` if this node held no group then, or if its lease never expires.
    pub fn lease_margin(&self) -> Option<Now> {
        self.lateness.margins.into_iter().flatten().min()
    }
}
