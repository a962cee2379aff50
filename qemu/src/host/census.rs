//! The observer: asks its LAN for every VIP at a fixed interval, so that each owner's answers
//! appear on the wire.
//!
//! Owns the schedule. The observer is a host of its own, so the answers do not update the client's
//! neighbour cache. An emulated node cannot answer for hundreds of addresses in every interval, so
//! only the first [`CLOSELY_WATCHED_VIPS`] are asked that often. Of a longer list, each address is
//! also asked at once when a new owner announces it, which is when two owners are most likely.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use super::Host;
use crate::network::mac::Mac;
use crate::network::sighting::{ClaimKind, claimed_address};
use crate::time::LabTime;

/// Number of addresses that the lab follows closely, and reports one by one.
pub(crate) const CLOSELY_WATCHED_VIPS: usize = 8;
/// The other addresses are asked once in so many intervals. By default that is less than the
/// silence after which the judge takes an owner for gone.
const ROUNDS: usize = 7;

/// Asks a LAN who owns each VIP.
#[derive(Debug)]
pub(crate) struct VipPoller {
    vips: Vec<IpAddr>,
    /// For a long list: the MAC address in the last announcement of each address.
    announced: HashMap<IpAddr, Option<Mac>>,
    every: Duration,
    paused: bool,
    next: LabTime,
    round: usize,
}

impl VipPoller {
    pub(crate) fn new(vips: Vec<IpAddr>, every: Duration) -> Self {
        let announced = vips
            .iter()
            .filter(|_| vips.len() > CLOSELY_WATCHED_VIPS)
            .map(|vip| (*vip, None))
            .collect();
        Self { vips, announced, every, paused: false, next: LabTime::ZERO, round: 0 }
    }

    /// Pauses the requests, or resumes them.
    pub(crate) fn set_paused(&mut self, paused: bool) {
        self.paused = paused;
    }

    fn is_active(&self) -> bool {
        !self.paused && !self.every.is_zero() && !self.vips.is_empty()
    }

    /// Asks for the VIPs whose turn it is, if the interval is over.
    pub(crate) fn poll(&mut self, now: LabTime, observer: &mut Host) {
        if !self.is_active() || now < self.next {
            return;
        }
        self.next = now + self.every;
        self.round = (self.round + 1) % ROUNDS;
        for (n, &vip) in self.vips.iter().enumerate() {
            if n < CLOSELY_WATCHED_VIPS || n % ROUNDS == self.round {
                observer.request_mac(vip);
            }
        }
    }

    /// Handles a frame that arrived at the observer.
    pub(crate) fn handle_frame(&mut self, frame: &[u8], observer: &mut Host) {
        if let Some((vip, ClaimKind::Announcement, mac)) = claimed_address(frame)
            && let Some(owner) = self.announced.get_mut(&vip)
            && owner.replace(mac) != Some(mac)
            && self.is_active()
        {
            observer.request_mac(vip);
        }
    }

    pub(crate) fn deadline(&self) -> Option<LabTime> {
        self.is_active().then_some(self.next)
    }
}
