//! Feeds a watchdog whose driver may block, such as one on a management controller.
//!
//! Feeds once for each message from PID 1, and never by itself. So a node whose loop hangs is reset
//! all the same.

use std::time::Duration;

use kodo_processes::channel::Link;
use kodo_processes::feeder::{FeedResult, ToFeeder};
use kodo_processes::spawn::DEVICE;
use kodo_sys::watchdog::Watchdog;
use kodo_sys::{Result, clock};

/// The interval at which the watchdog's timeout is set again; it is also set after each error. A
/// restarted BMC may have reverted to its own settings, and the driver does not report when the BMC
/// refuses new ones.
const SET_TIMEOUT_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until PID 1 is gone. The watchdog keeps running after that.
pub(crate) fn run(mut pid1: Link) -> Result<()> {
    let watchdog = Watchdog::from_fd(kodo_sys::process::inherited(DEVICE)?);
    let seconds = u32::try_from(watchdog.timeout()?.as_secs()).map_err(std::io::Error::other)?;
    let mut set_again_at = Duration::ZERO;
    while let Some((request, _)) = pid1.receive::<ToFeeder>()? {
        if request == ToFeeder::Disarm {
            // If the driver cannot stop it, the watchdog resets a machine that is off anyway.
            let _ = watchdog.disarm();
            break;
        }
        // Messages that arrived during a slow feeding count as one.
        if pid1.is_readable_within(Some(Duration::ZERO))? {
            continue;
        }
        let mut result = watchdog.feed();
        if result.is_ok() && clock::boottime() >= set_again_at {
            set_again_at = clock::boottime() + SET_TIMEOUT_INTERVAL;

            result = watchdog.set_timeout(seconds).and_then(|_| watchdog.feed());
        }
        if result.is_err() {
            set_again_at = Duration::ZERO;
        }
        pid1.send::<FeedResult>(&result.map_err(|error| kodo_sys::errno(&error)))?;
    }
    Ok(())
}
