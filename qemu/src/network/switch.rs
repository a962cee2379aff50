//! The LAN's switch: learns the port of each station.
//!
//! Owns the address table. Sans-I/O; reads only the Ethernet header.

use std::collections::HashMap;
use std::time::Duration;

use super::mac::{self, EtherType, Mac};
use crate::time::LabTime;

/// An address without traffic for this long is removed (IEEE 802.1D's default).
const AGEING_TIME: Duration = Duration::from_secs(300);

/// The destination of a frame.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FrameDestination {
    To(usize),
    /// Every port except the one where it came in.
    Flood,
    /// Dropped: the station is at the port where the frame came in, or the switch does not pass
    /// such frames.
    Nowhere,
}

#[derive(Debug, Default)]
pub(super) struct Switch {
    table: HashMap<Mac, (usize, LabTime)>,
    /// Passes only IP and ARP, as many clouds do.
    pub(super) ip_only: bool,
}

impl Switch {
    /// Learns the sender's port from a frame, and returns the frame's destination.
    pub(super) fn forward(&mut self, now: LabTime, port: usize, frame: &[u8]) -> FrameDestination {
        let (Some(from), Some(to)) = (mac::source(frame), mac::destination(frame)) else {
            return FrameDestination::Nowhere;
        };
        if to.is_link_local()
            || (self.ip_only && !EtherType::of(frame).is_some_and(EtherType::is_ip))
        {
            return FrameDestination::Nowhere;
        }
        if !from.is_group() {
            self.table.insert(from, (port, now));
        }
        if to.is_group() {
            return FrameDestination::Flood;
        }
        match self.table.get(&to) {
            Some(&(there, _)) if there == port => FrameDestination::Nowhere,
            Some(&(there, seen)) if now.saturating_sub(seen) < AGEING_TIME => {
                FrameDestination::To(there)
            }
            _ => FrameDestination::Flood,
        }
    }

    /// Removes the stations at a port that lost its carrier.
    pub(super) fn forget(&mut self, port: usize) {
        self.table.retain(|_, (there, _)| *there != port);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(to: u8, from: u8) -> Vec<u8> {
        let mut frame = vec![0; 60];
        frame[5] = to;
        frame[11] = from;
        frame
    }

    #[test]
    fn switch_learns_moves_ages_and_forgets_addresses() {
        let mut switch = Switch::default();
        let t = Duration::from_secs;
        assert_eq!(switch.forward(t(0), 0, &frame(2, 1)), FrameDestination::Flood);
        assert_eq!(switch.forward(t(1), 1, &frame(1, 2)), FrameDestination::To(0));
        assert_eq!(switch.forward(t(1), 0, &frame(1, 9)), FrameDestination::Nowhere);
        // Station 1 moves to port 2.
        assert_eq!(switch.forward(t(2), 2, &frame(2, 1)), FrameDestination::To(1));
        assert_eq!(switch.forward(t(2), 1, &frame(1, 2)), FrameDestination::To(2));
        switch.forget(2);
        assert_eq!(switch.forward(t(3), 1, &frame(1, 2)), FrameDestination::Flood);
        switch.forward(t(4), 0, &frame(2, 1));
        assert_eq!(switch.forward(t(400), 1, &frame(1, 2)), FrameDestination::Flood);
    }

    #[test]
    fn switch_drops_lacp_and_ip_only_switch_drops_heartbeats() {
        let mut switch = Switch::default();
        let passes = |switch: &mut Switch, to, kind| {
            let frame = crate::network::frames::ethernet(Mac([2; 6]), to, kind, &[0; 46]);
            switch.forward(LabTime::ZERO, 0, &frame) == FrameDestination::Flood
        };
        assert!(!passes(&mut switch, Mac([0x01, 0x80, 0xc2, 0, 0, 2]), EtherType(0x8809)));
        assert!(passes(&mut switch, Mac::BROADCAST, EtherType::KODO));
        switch.ip_only = true;
        assert!(!passes(&mut switch, Mac::BROADCAST, EtherType::KODO));
        assert!(passes(&mut switch, Mac::BROADCAST, EtherType::ARP));
    }

    #[test]
    fn multicast_floods_and_truncated_frames_are_dropped() {
        let mut switch = Switch::default();
        let mut group = frame(1, 2);
        group[0] = 3;
        assert_eq!(switch.forward(LabTime::ZERO, 0, &group), FrameDestination::Flood);
        assert_eq!(switch.forward(LabTime::ZERO, 0, &[0; 5]), FrameDestination::Nowhere);
    }
}
