//! The durations that the promises name, computed a second time.
//!
//! Written from the protocol's description, not from the engine's code, so that a mistake in the
//! engine does not hide itself.

use core::time::Duration;

use kodo_engine::config::Timing;

use crate::plan::Plan;

/// How long an old owner may still answer after the first fresh frame that names a newer one.
pub(crate) const YIELD: Duration = Duration::from_millis(50);

/// The bounds of one cluster file.
#[derive(Clone, Debug)]
pub(crate) struct Bounds {
    pub(crate) keepalive: Duration,
    pub(crate) deadtime: Duration,
    /// R of a light group.
    pub(crate) release: Duration,
    /// R of a guarded group: the watchdog resets its node.
    guard: Duration,
    /// W = (1 + rho) * (L / (1 - rho) + R), rho one percent, of a light group.
    pub(crate) wait: Duration,
    /// L, by the holder's own clock.
    pub(crate) lease_by_own_clock: Duration,
    /// L by the slowest clock, plus two thirds of a percent.
    pub(crate) lease: Duration,
    pub(crate) granted: Duration,
    /// By group.
    guarded: Vec<bool>,
}

impl Bounds {
    pub(crate) fn new(plan: &Plan, timing: &Timing) -> Bounds {
        let release = timing.release;
        let guard = release + plan.cluster.watchdog + timing.keepalive;
        let lease = timing.lease.div_f64(0.99);
        Bounds {
            keepalive: timing.keepalive,
            deadtime: timing.deadtime,
            release,
            guard,
            wait: takeover_wait(lease, release),
            lease_by_own_clock: timing.lease,
            lease,
            granted: plan.cluster.watchdog,
            guarded: (0..plan.cluster.group_count())
                .map(|group| plan.cluster.guarded(group))
                .collect(),
        }
    }

    /// Whether a group holds data.
    pub(crate) fn is_guarded(&self, group: usize) -> bool {
        self.guarded[group]
    }

    /// R of a group.
    pub(crate) fn release_of(&self, group: usize) -> Duration {
        if self.is_guarded(group) { self.guard } else { self.release }
    }

    /// W of a group.
    pub(crate) fn wait_of(&self, group: usize) -> Duration {
        takeover_wait(self.lease, self.release_of(group))
    }
}

/// W for this lease and this release time.
fn takeover_wait(lease: Duration, release: Duration) -> Duration {
    (lease + release).mul_f64(1.01)
}
