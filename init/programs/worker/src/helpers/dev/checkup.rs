//! The health of this machine, by the kernel's measurements.
//!
//! Owns the interval of the checks. The worst finding counts. The engine decides how long a finding
//! must last to have an effect. A value that cannot be read is ignored, so the node counts as
//! healthy.

use std::time::Duration;

use kodo_engine::surface::Health;

use super::{heat, pressure};

/// Interval of the checks, several times shorter than the validity of a reading.
const INTERVAL: Duration = Duration::from_secs(5);

/// A problem of this machine: its severity, and the reading with its limit.
pub(super) type Finding = (Health, String);

/// The time of the next check, and the health that was reported last.
#[derive(Debug)]
pub(super) struct HealthMonitor {
    next: Duration,
    reported: Health,
}

impl HealthMonitor {
    pub(super) fn new(now: Duration) -> HealthMonitor {
        HealthMonitor { next: now + INTERVAL, reported: Health::Green }
    }

    pub(super) fn wake_in(&self, now: Duration) -> Duration {
        self.next.saturating_sub(now)
    }

    /// Checks the machine if that is due. Returns a finding to report. There is none while the
    /// machine is healthy.
    pub(super) fn check_if_due(&mut self, now: Duration) -> Option<Finding> {
        if now < self.next {
            return None;
        }
        self.next = now + INTERVAL;
        let found = [pressure::check(), heat::check()].into_iter().flatten();
        self.select_report(found.max_by_key(|(health, _)| *health))
    }

    /// Selects the findings to report: all problems, and the return to green once.
    fn select_report(&mut self, worst: Option<Finding>) -> Option<Finding> {
        let (health, why) = worst.unwrap_or_default();
        let news = health != Health::Green || self.reported != Health::Green;
        self.reported = health;
        news.then_some((health, why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn healthy_machine_is_reported_only_after_a_problem() {
        let mut checkup = HealthMonitor::new(Duration::ZERO);
        assert_eq!(checkup.check_if_due(Duration::from_secs(1)), None);
        assert_eq!(checkup.wake_in(Duration::from_secs(1)), Duration::from_secs(4));
        let red = || Some((Health::Red, "hot".to_owned()));
        let well = Some((Health::Green, String::new()));
        let reported = [None, red(), red(), None, None].map(|worst| checkup.select_report(worst));
        assert_eq!(reported, [None, red(), red(), well, None]);
    }
}
