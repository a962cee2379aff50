//! The protocol's timings, and the watchdog.

use core::time::Duration;

use serde::Serialize;

/// The timings of the protocol, all of them set. `explain timing` says what each limit means.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Timing {
    /// The profile from which the defaults come.
    #[serde(skip)]
    pub profile: Profile,
    /// The interval between heartbeats on a path.
    pub keepalive: Duration,
    /// The silence after which a peer is late.
    pub warntime: Duration,
    /// The silence after which a peer counts as dead.
    pub deadtime: Duration,
    /// How long a node that has booted waits for the others, before it may decide without them.
    pub initdead: Duration,
    /// The longest wait after boot for carrier and for the state partition.
    pub linkwait: Duration,
    /// How long a node may hold its groups without proof that others hear it.
    pub lease: Duration,
    /// How long the release of a VIP may take after the lease has ended.
    pub release: Duration,
    /// Which timings are written in the file.
    #[serde(skip)]
    pub written: ExplicitTimings,
}

/// Which timings are written in the file. The others follow from the profile or from each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExplicitTimings {
    /// `keepalive`
    pub keepalive: bool,
    /// `warntime`
    pub warntime: bool,
    /// `deadtime`
    pub deadtime: bool,
    /// `initdead`
    pub initdead: bool,
    /// `linkwait`
    pub linkwait: bool,
    /// `lease`
    pub lease: bool,
    /// `release`
    pub release: bool,
}

/// A named set of timings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Profile {
    /// For machines on a quiet network: 100 ms and 500 ms.
    Default,
    /// For virtual machines on a busy host: 250 ms and 2 s.
    Lab,
    /// For hardware that was measured to keep these times: 40 ms and 200 ms.
    Fast,
    /// For quiet physical machines: as many heartbeats as the default, and the shortest deadtime
    /// that tolerates the loss of one.
    Prompt,
    /// For dedicated hardware: 10 ms and 45 ms.
    Instant,
    /// For new clusters: 100 ms and 600 ms.
    Steady,
    /// For new clusters with volumes, roles or fencing: 200 ms and 1.5 s.
    Patient,
}

/// The hardware watchdog.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Watchdog {
    /// The timeout to request from the driver, in whole seconds. At boot the node reads back the
    /// real one.
    pub timeout: Duration,
    /// Whether the kernel's software watchdog may replace missing hardware.
    pub softdog: bool,
}

/// The longest release of a guarded group. A node that missed its deadline feeds its watchdog at
/// most once more, and is then reset.
pub(crate) fn guarded_release_time(timing: &Timing, watchdog: &Watchdog) -> Duration {
    timing.release + timing.keepalive + watchdog.timeout
}
