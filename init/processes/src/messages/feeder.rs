//! Messages from PID 1 to the process that feeds a slow watchdog.

/// Message of PID 1: feed the watchdog.
pub const FEED: &[u8] = b"f";

/// Message of PID 1: stop the watchdog, because the machine is being switched off.
pub const DISARM: &[u8] = b"V";
