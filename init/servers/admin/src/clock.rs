//! The two clocks, in milliseconds.

use std::time::SystemTime;

/// The time of day, in milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    since.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Milliseconds since the boot.
pub(crate) fn uptime_ms() -> u64 {
    kodo_sys::clock::boottime().as_millis().try_into().unwrap_or(u64::MAX)
}
