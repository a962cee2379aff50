//! The observer: asks its LAN for every VIP at a fixed interval, so that each owner's answers
//! appear on the wire.
//!
//! Owns the schedule. The observer is a host of its own, so the answers do not update the client's
//! neighbour cache. An emulated node cannot answer for hundreds of addresses in every interval, so
//! only the first [`FEW`] are asked that often. Of a longer list, each address is also asked at
//! once when a new owner announces it, which is when two owners are most likely.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use super::Host;
use crate::network::mac::Mac;
use crate::network::sighting::{Kind, speaks_for};
use crate::time::LabTime;

/// Number of addresses that the lab follows closely, and reports one by one.
pub(crate) const FEW: usize = 8;
/// The other addresses are asked once in so many intervals. By default that is less than the
/// silence after which the judge takes an owner for gone.
const ROUNDS: usize = 7;

#[derive(Debug)]
pub(crate) struct Census {
    vips: Vec<IpAddr>,
    /// For a long list: the MAC address in the last announcement of each address.
    announced: HashMap<IpAddr, Option<Mac>>,
    every: Duration,
    held: bool,
    next: LabTime,
    round: usize,
}

impl Census {
    pub(crate) fn new(vips: Vec<IpAddr>, every: Duration) -> Self {
        let announced = vips.iter().filter(|_| vips.len() > FEW).map(|vip| (*vip, None)).collect();
        Self { vips, announced, every, held: false, next: LabTime::ZERO, round: 0 }
    }

    /// Pauses the requests, or resumes them.
    pub(crate) fn hold(&mut self, held: bool) {
        self.held = held;
    }

    fn asks(&self) -> bool {
        !self.held && !self.every.is_zero() && !self.vips.is_empty()
    }

    /// Asks for the VIPs whose turn it is, if the interval is over.
    pub(crate) fn poll(&mut self, now: LabTime, observer: &mut Host) {
        if !self.asks() || now < self.next {
            return;
        }
        self.next = now + self.every;
        self.round = (self.round + 1) % ROUNDS;
        for (n, &vip) in self.vips.iter().enumerate() {
            if n < FEW || n % ROUNDS == self.round {
                observer.ask(vip);
            }
        }
    }

    /// Handles a frame that arrived at the observer.
    pub(crate) fn hear(&mut self, frame: &[u8], observer: &mut Host) {
        if let Some((vip, Kind::Announcement, mac)) = speaks_for(frame)
            && let Some(owner) = self.announced.get_mut(&vip)
            && owner.replace(mac) != Some(mac)
            && self.asks()
        {
            observer.ask(vip);
        }
    }

    pub(crate) fn deadline(&self) -> Option<LabTime> {
        self.asks().then_some(self.next)
    }
}
