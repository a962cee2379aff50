//! The health of this machine, by the kernel's measurements.
//!
//! Owns the interval of the checks. The worst finding counts. The engine decides how long a finding
//! must last to have an effect. A value that cannot be read is ignored, so the node counts as
//! healthy.

use std::time::Duration;

use kodo_engine::surface::Health;

use super::{heat, pressure};

/// Interval of the checks, several times shorter than the validity of a reading.
const EVERY: Duration = Duration::from_secs(5);

/// A problem of this machine: its severity, and the reading with its limit.
pub(super) type Finding = (Health, String);

/// The time of the next check, and the health that was reported last.
#[derive(Debug)]
pub(super) struct Checkup {
    next: Duration,
    told: Health,
}

impl Checkup {
    pub(super) fn new(now: Duration) -> Checkup {
        Checkup { next: now + EVERY, told: Health::Green }
    }

    pub(super) fn wake_in(&self, now: Duration) -> Duration {
        self.next.saturating_sub(now)
    }

    /// Checks the machine if that is due. Returns a finding to report. There is none while the
    /// machine is healthy.
    pub(super) fn look(&mut self, now: Duration) -> Option<Finding> {
        if now < self.next {
            return None;
        }
        self.next = now + EVERY;
        let found = [pressure::look(), heat::look()].into_iter().flatten();
        self.news(found.max_by_key(|(health, _)| *health))
    }

    /// Selects the findings to report: all problems, and the return to green once.
    fn news(&mut self, worst: Option<Finding>) -> Option<Finding> {
        let (health, why) = worst.unwrap_or_default();
        let news = health != Health::Green || self.told != Health::Green;
        self.told = health;
        news.then_some((health, why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_well_machine_says_nothing() {
        let mut checkup = Checkup::new(Duration::ZERO);
        assert_eq!(checkup.look(Duration::from_secs(1)), None);
        assert_eq!(checkup.wake_in(Duration::from_secs(1)), Duration::from_secs(4));
        let red = || Some((Health::Red, "hot".to_owned()));
        let well = Some((Health::Green, String::new()));
        let told = [None, red(), red(), None, None].map(|worst| checkup.news(worst));
        assert_eq!(told, [None, red(), red(), well, None]);
    }
}
