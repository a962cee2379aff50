//! This node's health: readings in, a damped value for the others out.
//!
//! A reading counts once it has been as bad for [`limits::UNHEALTHY_AFTER`], or as good for
//! [`limits::HEALTHY_AFTER`]. Without a reading for [`limits::READING`], the node counts as
//! healthy. A node whose readings flap is unhealthy until they are quiet. The cluster file says how
//! a group treats an unhealthy node, and placement follows it. Readings come from outside, and say
//! nothing about whether clients reach the node.

use super::Engine;
use crate::limits;
use crate::schedule::Timer;
use crate::surface::{Event, Health};
use crate::types::{NodeId, Now};

#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct HealthMonitor {
    /// The last reading, and its time.
    reading: Health,
    read_at: Option<Now>,
    /// The value reported to the others.
    pub(super) reported: Health,
    /// The mildest reading since the readings began to differ from `reported`, and when that began.
    pending: Option<(Health, Now)>,
}

impl HealthMonitor {
    /// Takes a reading.
    fn record_reading(&mut self, now: Now, health: Health) {
        self.reading = health;
        self.read_at = Some(now);
    }

    /// Applies the damping. Returns when to call again.
    fn apply_damping(&mut self, now: Now) -> Option<Now> {
        let expires = self.read_at.map(|at| at + limits::READING);
        let fresh = expires.filter(|at| now < *at);
        let read = match fresh {
            Some(_) => self.reading,
            None => Health::Green,
        };
        if read == self.reported {
            self.pending = None;
            return fresh;
        }
        let worse = read > self.reported;
        let (health, since) = match self.pending {
            Some((health, since)) if worse && health > self.reported => (health.min(read), since),
            Some((health, since)) if !worse && health < self.reported => (health.max(read), since),
            _ => (read, now),
        };
        let wait = if worse { limits::UNHEALTHY_AFTER } else { limits::HEALTHY_AFTER };
        if now >= since + wait {
            self.reported = health;
            self.pending = None;
            // The latest reading may be even worse, or better.
            return Some(now);
        }
        self.pending = Some((health, since));
        fresh.into_iter().chain([since + wait]).min()
    }
}

impl Engine {
    /// Takes a reading of this node's health. The caller repeats it at least every third of
    /// [`limits::READING`], or it expires.
    pub fn handle_health(&mut self, now: Now, health: Health) {
        self.begin_input(now);
        self.detection.health_monitor.record_reading(now, health);
        self.finish_input(now);
    }

    /// Updates this node's own health.
    pub(super) fn watch_health(&mut self, now: Now) {
        let before = self.detection.health_monitor.reported;
        if let Some(at) = self.detection.health_monitor.apply_damping(now) {
            self.schedule.set(Timer::Detect, at);
        }
        let health = self.detection.health_monitor.reported;
        if health != before {
            self.outbox.log(Event::Health { health });
            self.note_change();
        }
    }

    /// A node's health, as far as heard.
    pub fn health(&self, node: NodeId) -> Health {
        if node == self.config.me {
            return self.detection.health_monitor.reported;
        }
        let incarnation = self.live_incarnation(node);
        incarnation.map_or(Health::Green, |incarnation| incarnation.reported.health)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reported value after these readings, each repeated for a number of seconds.
    fn reported(readings: &[(u64, Health)]) -> Health {
        let mut health_monitor = HealthMonitor::default();
        let mut now = Now::ZERO;
        for (seconds, health) in readings {
            for _ in 0..*seconds {
                health_monitor.record_reading(now, *health);
                health_monitor.apply_damping(now);
                health_monitor.apply_damping(now);
                now += Now::from_secs(1);
            }
        }
        health_monitor.reported
    }

    #[test]
    fn short_burst_of_red_readings_is_ignored() {
        let ill = limits::UNHEALTHY_AFTER.as_secs();
        assert_eq!(reported(&[(ill, Health::Red)]), Health::Green);
        assert_eq!(reported(&[(ill + 1, Health::Red)]), Health::Red);
    }

    #[test]
    fn health_recovers_after_lasting_good_readings() {
        let well = limits::HEALTHY_AFTER.as_secs();
        let red = (30, Health::Red);
        assert_eq!(reported(&[red, (well, Health::Green)]), Health::Red);
        assert_eq!(reported(&[red, (well + 1, Health::Green)]), Health::Green);
        assert_eq!(reported(&[red, (well + 1, Health::Yellow)]), Health::Yellow);
    }

    #[test]
    fn flapping_readings_stay_red() {
        let mut flaps = std::vec::Vec::new();
        for _ in 0..20 {
            flaps.extend([(15, Health::Red), (60, Health::Green)]);
        }
        assert_eq!(reported(&flaps), Health::Red);
    }

    #[test]
    fn mixed_red_and_yellow_readings_report_yellow_first() {
        let mix = [(6, Health::Red), (6, Health::Yellow)];
        assert_eq!(reported(&mix), Health::Yellow);
    }

    #[test]
    fn readings_that_stop_are_forgotten() {
        let mut health_monitor = HealthMonitor::default();
        for second in 0..20 {
            health_monitor.record_reading(Now::from_secs(second), Health::Red);
            health_monitor.apply_damping(Now::from_secs(second));
        }
        assert_eq!(health_monitor.reported, Health::Red);
        let mut now = Now::from_secs(20);
        while let Some(at) = health_monitor.apply_damping(now) {
            now = at.max(now + Now::from_millis(1));
            assert!(now < Now::from_secs(300), "it ends");
        }
        assert_eq!(health_monitor.reported, Health::Green);
        assert!(now >= Now::from_secs(19) + limits::READING + limits::HEALTHY_AFTER);
    }
}
