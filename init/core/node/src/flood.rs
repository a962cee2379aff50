//! Distinguishes a packet flood from a dead network, while ping replies are missing.
//!
//! A flood follows the VIP, so a failover would not help. The ports' counters are read only while
//! pings go unanswered.

use kodo_engine::Now;

use crate::io::{Output, Port};
use crate::limits;
use crate::node::Node;

/// The readings of the ports' frame counters.
#[derive(Debug, Default)]
pub(crate) struct FloodMeter {
    /// When the counters are read next.
    due: Now,
    /// The ports that are still to be read, one bit each.
    unread: u64,
    /// Each port's last reading, and its time.
    readings: heapless::LinearMap<Port, (u64, Now), { limits::PORTS }>,
}

const _: () = assert!(limits::PORTS <= u64::BITS as usize, "a bit for each port");

impl Node {
    /// While ping replies are missing, schedules readings of the ports that have ping targets.
    pub(crate) fn watch_floods(&mut self) {
        if !self.engine.misses_pings(self.now) {
            self.meter.readings.clear();
        } else if self.now >= self.meter.due {
            self.meter.due = self.now + self.config.engine.timing.deadtime / 2;
            let targets = self.config.netstack.targets.iter();
            self.meter.unread = targets.fold(0, |ports, target| ports | 1 << target.port.0);
        }
    }

    /// Returns the request to read the counter of the next unread port.
    pub(crate) fn poll_flood_meter(&mut self) -> Option<Output> {
        let port = u8::try_from(self.meter.unread.checked_ilog2()?).ok()?;
        self.meter.unread &= !(1 << port);
        Some(Output::CountFrames(Port(port)))
    }

    /// Records a port's total of received frames, and reports a flood if the total grows too fast.
    pub(crate) fn handle_frames(&mut self, port: Port, frames: u64) {
        let Ok(Some((before, at))) = self.meter.readings.insert(port, (frames, self.now)) else {
            return;
        };
        let flood_threshold = limits::FLOOD * (self.now - at).as_millis() / 1000;
        if u128::from(frames.saturating_sub(before)) > flood_threshold {
            self.engine.handle_flood(self.now);
        }
    }
}
