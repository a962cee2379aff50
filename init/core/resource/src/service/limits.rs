//! All limits of the supervisor.

use crate::Now;

/// Services of one node.
pub const SERVICES: usize = 64;
/// Bytes of a service's name.
pub const NAME: usize = 32;
/// Events waiting to be polled. Each call adds at most three, [`super::Supervisor::handle_timer`]
/// at most three per service, and the caller drains them in between. The table is larger, for a
/// caller that makes a few calls before it drains.
pub const EVENTS: usize = 4 * SERVICES;
/// A kill that is not confirmed within this time has failed. The process then hangs in the kernel
/// (a dead disk), where no signal ends it.
pub const KILL_TIMEOUT: Now = Now::from_secs(3);
/// Wait before a failed kill is repeated.
pub const KILL_RETRY: Now = Now::from_millis(100);
/// A service that starts is probed again after this fraction of the time that it has taken so far.
/// So a quick start is noticed at once, and probes do not slow a long one down.
pub const START_PROBE_DIVISOR: u32 = 16;
/// The shortest of those intervals.
pub const START_PROBE: Now = Now::from_millis(50);
/// A service is no longer busy when its probe passes this long after it last was. Load comes in
/// waves, and each end and new beginning is an alert.
pub const BUSY_HOLD: Now = Now::from_secs(15);
/// The same after it has turned a probe away. Such a server has no queue, so many probes in a row
/// can find a free place while clients are still refused.
pub const BUSY_HOLD_AFTER_REFUSAL: Now = Now::from_secs(60);
/// After a service was killed at its `busy_timeout`, it is not killed for that reason again for
/// this long. If it is full again, the kill has not helped, and another one would only drop its
/// clients.
pub const KILL_PAUSE: Now = Now::from_secs(3600);
/// A service that has been ready for this long is not parked: it can start, so its failure counts.
pub const PROVEN: Now = Now::from_secs(10);
/// Doublings of the restart backoff. More are never needed, and would overflow in the end.
pub const DOUBLINGS: u32 = 16;

const _: () = assert!(
    EVENTS >= 3 * SERVICES,
    "one timer call may bring an event of each service, of its role and of its load"
);
const _: () = assert!(
    KILL_RETRY.as_nanos() * 4 < KILL_TIMEOUT.as_nanos(),
    "a failed kill is repeated a few times before it is given up"
);
