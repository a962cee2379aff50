//! Configuration of the services. `kodo-config` makes it from a validated cluster file. It is only
//! asserted here, not validated again.

use heapless::{String, Vec};
use serde::{Deserialize, Serialize};

use super::limits;
use crate::Now;

/// A service's name from the cluster file.
pub type Name = String<{ limits::NAME }>;

/// All services of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// In the order of the cluster file. The position is the [`super::ServiceIndex`].
    pub services: Vec<ServiceConfig, { limits::SERVICES }>,
}

/// One service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceConfig {
    /// From the cluster file.
    pub name: Name,
    /// Longest time from the request to spawn it until it is ready. After that the start has
    /// failed.
    pub start_timeout: Now,
    /// Time from TERM to KILL.
    pub stop_timeout: Now,
    /// Its health check. Without one it is ready as soon as its exec succeeded.
    pub probe: Option<ProbeConfig>,
    /// Whether it has a reload signal.
    pub reloads: bool,
    /// Whether it has hooks for promotion and demotion. Otherwise only the node knows its role.
    pub told: bool,
    /// Wait before the first restart in place.
    pub backoff_min: Now,
    /// Longest wait before a restart. After a run that was ready for this long, the waits begin
    /// again with the shortest.
    pub backoff_max: Now,
}

impl Config {
    /// The first rule that this configuration breaks, if any.
    #[must_use]
    pub fn fault(&self) -> Option<&'static str> {
        self.services.iter().find_map(ServiceConfig::fault)
    }
}

impl ServiceConfig {
    /// The longest time from a stop to its answer.
    #[must_use]
    pub fn stop_bound(&self) -> Now {
        self.stop_timeout.saturating_add(limits::KILL_TIMEOUT)
    }

    /// The longest time from the start of a stopped service to its answer.
    #[must_use]
    pub fn start_bound(&self) -> Now {
        self.start_timeout.saturating_add(limits::KILL_TIMEOUT)
    }

    pub(crate) fn assert_valid(&self) {
        if let Some(fault) = self.fault() {
            panic!("{fault}");
        }
    }

    fn fault(&self) -> Option<&'static str> {
        let probe = self.probe.as_ref();
        let rules = [
            (!self.start_timeout.is_zero(), "the start timeout is zero"),
            (!self.stop_timeout.is_zero(), "the stop timeout is zero"),
            (!self.backoff_min.is_zero(), "the shortest back-off is zero"),
            (self.backoff_min <= self.backoff_max, "the shortest back-off exceeds the longest"),
            (
                probe.is_none_or(|probe| !probe.interval.is_zero()),
                "the health check interval is zero",
            ),
            (
                probe.is_none_or(|probe| !probe.timeout.is_zero()),
                "the health check timeout is zero",
            ),
            (
                probe.is_none_or(|probe| probe.rise > 0 && probe.fall > 0),
                "`rise` or `fall` is zero",
            ),
        ];
        let mut broken = rules.into_iter().filter(|(holds, _)| !holds);
        broken.next().map(|(_, rule)| rule)
    }
}

/// The health check of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeConfig {
    /// Time from one probe to the next.
    pub interval: Now,
    /// A probe without an answer for this long has failed.
    pub timeout: Now,
    /// Successes in a row that make a starting service ready.
    pub rise: u8,
    /// Failures in a row that make a ready service failed.
    pub fall: u8,
    /// How long a service may stay without a sign of work while it may be busy. With zero, every
    /// failed probe counts, and the service is never examined.
    pub busy_timeout: Now,
}
