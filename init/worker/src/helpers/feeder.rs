//! Feeds a watchdog whose driver may block, such as one on a management controller.
//!
//! Feeds once for each message from PID 1, and never by itself. So a node whose loop hangs is reset
//! all the same.

use kodo_channel::Link;
use kodo_processes::feeder::DISARM;
use kodo_processes::spawn::DEVICE;
use kodo_sys::Result;
use kodo_sys::seqpacket::Channel;
use kodo_sys::watchdog::Watchdog;

/// Runs until PID 1 is gone. The watchdog keeps running after that.
pub(crate) fn run(pid1: Link) -> Result<()> {
    let pid1 = Channel::from_fd(pid1.into_fd());
    let watchdog = Watchdog::from_fd(kodo_sys::process::inherited(DEVICE)?);
    let mut word = [0; 1];
    loop {
        if pid1.receive_waiting(&mut word)?.len == 0 {
            return Ok(());
        }
        // Messages that arrived during a slow feeding count as one.
        while word != DISARM && pid1.receive(&mut word).is_ok_and(|received| received.len > 0) {}
        if word == DISARM {
            // If the driver cannot stop it, the watchdog resets a machine that is off anyway.
            let _ = watchdog.disarm();
            return Ok(());
        }
        watchdog.feed()?;
    }
}
