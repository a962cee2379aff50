//! The hardware watchdog: when it is fed, and its bound that others may count on.
//!
//! Only a tick in which every stage ran feeds it. While a guarded group is being released, the
//! watchdog is fed only as long as its reset would still come in time, because the loop may stop at
//! any moment and other nodes take over after W.

use super::Engine;
use super::outbox::QueuedEffect;
use crate::surface::{Event, ResetReason};
use crate::types::{GroupId, Now};

/// The timeout that the driver granted.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Watchdog {
    /// The bound that guarded groups may count on; `None` until a watchdog is open.
    granted: Option<Now>,
    /// The watchdog resets this machine at most this long after the last feeding.
    latest_reset: Now,
    /// Feeding is suspended, because a guarded group has not been released in time.
    is_starved: bool,
    /// Feeding fails, so the watchdog may not be armed.
    is_failing: bool,
}

impl Engine {
    /// Takes the report that the hardware watchdog is open. It resets this machine at most
    /// `granted` after the last feeding.
    pub fn handle_watchdog(&mut self, now: Now, granted: Now) {
        self.begin_input(now);
        // W has room for one more keepalive, which `last_feeding_at` leaves free.
        let timing = &self.config.timing;
        let configured = timing.guard.saturating_sub(timing.release + timing.keepalive);
        let keeps_bound = granted <= configured + timing.keepalive;
        self.watchdog = Watchdog {
            granted: Some(if keeps_bound { granted.min(configured) } else { granted }),
            latest_reset: granted,
            is_starved: false,
            is_failing: false,
        };
        self.outbox.log(Event::Watchdog { granted });
        self.finish_input(now);
    }

    /// Handles the report that the watchdog cannot be fed. This node counts as having no watchdog
    /// until the next [`Engine::handle_watchdog`].
    pub fn handle_watchdog_failure(&mut self, now: Now) {
        self.begin_input(now);
        self.watchdog.is_failing = true;
        self.finish_input(now);
    }

    /// Feeds the watchdog, if that is still allowed.
    pub(super) fn feed_watchdog(&mut self, now: Now, ticked: bool) {
        let allowed = self.last_feeding_at().is_none_or(|last| now <= last);
        if (ticked && allowed) || self.is_extra_feeding_due(now) {
            self.outbox.push(QueuedEffect::FeedWatchdog);
        }
        self.watchdog.is_starved = !allowed;
    }

    /// Whether the watchdog must be fed now, because the next tick may be too late. This applies to
    /// the last feeding that a pending release allows, and to the first one after that release.
    pub(super) fn is_extra_feeding_due(&self, now: Now) -> bool {
        self.last_feeding_at().map_or(self.watchdog.is_starved && !self.outbox.resetting, |last| {
            now + self.wake_up_margin() >= last && now <= last
        })
    }

    /// When the watchdog may be fed for the last time while a guarded group is released.
    pub(super) fn last_feeding_at(&self) -> Option<Now> {
        let guarded = self.config.group_ids().filter(|id| self.config.groups[id.index()].guarded);
        let due = guarded
            .filter_map(|id| self.groups[id.index()].release_by.filter(|_| !self.is_silenced(id)))
            .min()?;
        Some((due + self.reset_margin()).saturating_sub(self.watchdog.latest_reset))
    }

    /// If a guarded group is not released in time, the node resets itself, this long before the
    /// watchdog's latest reset.
    pub(super) fn reset_margin(&self) -> Now {
        self.config.timing.release.max(2 * self.wake_up_margin())
    }

    /// Resets the node if the loop stalled for so long that the watchdog should have fired, and
    /// a guarded group may still act here.
    pub(super) fn reset_if_watchdog_overdue(&mut self, overdue: Now) {
        let fired = self.watchdog.granted.is_some_and(|granted| overdue >= granted);
        let mut files = self.config.groups.iter().zip(&self.groups);
        if fired && files.any(|(file, group)| file.guarded && group.claim.may_act()) {
            self.outbox.request_reset(ResetReason::ReleaseOverdue, None);
        }
    }

    /// Whether a guarded group must not run here, because the watchdog does not keep the bound that
    /// others count on.
    pub(super) fn lacks_required_watchdog(&self, id: GroupId) -> bool {
        let timing = &self.config.timing;
        let keeps_bound = self
            .watchdog()
            .is_some_and(|granted| timing.release + granted + timing.keepalive <= timing.guard);
        self.config.groups[id.index()].guarded && !keeps_bound
    }

    /// The timeout that the hardware watchdog's driver granted, while it is armed.
    pub fn watchdog(&self) -> Option<Now> {
        self.watchdog.granted.filter(|_| !self.watchdog.is_failing)
    }
}
