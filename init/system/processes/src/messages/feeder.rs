//! Messages between PID 1 and the process that feeds a slow watchdog.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToFeeder {
    /// Answered by [`FeedResult`].
    Feed,
    /// Stop the watchdog, because the machine is being switched off.
    Disarm,
}

/// Whether the driver has accepted a feeding, or its errno.
pub type FeedResult = Result<(), i32>;
