//! All VIPs of a node: finds the one that a packet concerns, and decides whose frame leaves next.

use core::net::IpAddr;

use heapless::Vec;

use crate::announce::{ArpSender, PortIdentity, ProbeVerdict, Vip};
use crate::config::{Config, Vips};
use crate::jitter::Jitter;
use crate::limits;
use crate::pace::RateLimiter;
use crate::packet::Frame;
use crate::surface::Event;
use crate::types::{Mac, Now, Port, VipIndex};

/// The configuration and the state of all VIPs, and the rate limit that they share.
#[derive(Debug)]
pub(crate) struct VipTable {
    config: Vips,
    vips: Vec<(Port, Vip), { limits::VIPS }>,
    pace: RateLimiter,
}

impl VipTable {
    pub(crate) fn new(config: Vips, rate: u32) -> VipTable {
        let vips = config
            .iter()
            .map(|(index, vip)| (vip.port, Vip::new(config.addresses(index).len(), vip.standing)))
            .collect();
        VipTable { config, vips, pace: RateLimiter::new(rate) }
    }

    /// Changes to the VIPs of another configuration. `usable` tells whether a port can send.
    pub(crate) fn adopt(
        &mut self,
        now: Now,
        config: &Config,
        usable: impl Fn(Port) -> bool,
        jitter: &mut Jitter,
    ) {
        assert!(config.vips.count() >= self.vips.len(), "VIPs keep their index");
        for (index, vip) in config.vips.iter() {
            let old = self.config.addresses(index);
            let new = config.vips.addresses(index);
            let slot = self.vips.get_mut(usize::from(index.0));
            let keeps_state = !old.is_empty()
                && !new.is_empty()
                && self.config.get(index).is_some_and(|known| known.routed == vip.routed);
            let mut fresh = || {
                let mut fresh = Vip::new(new.len(), vip.standing);
                fresh.handle_link(now, usable(vip.port) && !vip.routed, true, jitter);
                (vip.port, fresh)
            };
            match slot {
                Some((port, known)) if *port == vip.port && keeps_state => {
                    known.set_standing(now, vip.standing);
                    if old != new {
                        known.change_addresses(now, old, new, jitter);
                    }
                    if vip.routed {
                        known.trust_added();
                    }
                }
                Some(slot) => *slot = fresh(),
                None => assert!(self.vips.push(fresh()).is_ok(), "as many as the configuration"),
            }
        }
        self.config.clone_from(&config.vips);
        self.pace = RateLimiter::new(config.announce_rate);
    }

    pub(crate) fn get(&self, vip: VipIndex) -> &Vip {
        &self.vips[usize::from(vip.0)].1
    }

    pub(crate) fn get_mut(&mut self, vip: VipIndex) -> &mut Vip {
        &mut self.vips[usize::from(vip.0)].1
    }

    /// The position of an address in a VIP's list.
    pub(crate) fn position(&self, vip: VipIndex, address: IpAddr) -> Option<usize> {
        self.config.addresses(vip).binary_search(&address).ok()
    }

    pub(crate) fn foreign_host(&self, vip: VipIndex) -> Option<(IpAddr, Mac)> {
        self.get(vip).foreign_host().map(|(at, mac)| (self.config.addresses(vip)[at], mac))
    }

    /// Passes a change of a port's link to its VIPs, except the routed ones.
    pub(crate) fn handle_link(
        &mut self,
        now: Now,
        port: Port,
        up: bool,
        is_new_device: bool,
        jitter: &mut Jitter,
    ) {
        for ((_, vip), _) in self
            .vips
            .iter_mut()
            .zip(self.config.iter())
            .filter(|(_, (_, settings))| settings.port == port && !settings.routed)
        {
            vip.handle_link(now, up, is_new_device, jitter);
        }
    }

    /// Calls `handle` with the VIP that has this address on this port, and the address's position.
    pub(crate) fn route_claim(
        &mut self,
        (port, address): (Port, IpAddr),
        by: impl FnOnce() -> ArpSender,
        handle: impl FnOnce(&mut Vip, usize, ArpSender),
    ) {
        let mut vips = (0..).map(VipIndex).zip(&mut self.vips).filter(|(_, (at, _))| *at == port);
        let found = vips.find_map(|(index, (_, vip))| {
            self.config.get(index).filter(|vip| !vip.routed)?;
            Some((vip, self.config.addresses(index).binary_search(&address).ok()?))
        });
        if let Some((vip, at)) = found {
            handle(vip, at, by());
        }
    }

    pub(crate) fn handle_timer(&mut self, now: Now, jitter: &mut Jitter) {
        self.vips.iter_mut().for_each(|(_, vip)| vip.handle_timer(now, jitter));
    }

    pub(crate) fn due(&self) -> Option<Now> {
        let vips = self.vips.iter().map(|(_, vip)| vip);
        let waiting = vips.clone().any(Vip::has_frames).then(|| self.pace.next_at());
        vips.filter_map(Vip::due).chain(waiting).min()
    }

    /// The next frame, if the rate allows one. Those that clients wait for come first.
    pub(crate) fn poll_transmit(
        &mut self,
        now: Now,
        sender: impl Fn(Port) -> Option<PortIdentity>,
    ) -> Option<(Port, Frame)> {
        if now < self.pace.next_at() || !self.vips.iter().any(|(_, vip)| vip.has_frames()) {
            return None;
        }
        for is_eligible in [Vip::is_urgent, Vip::has_frames] {
            for (index, (port, vip)) in (0..).map(VipIndex).zip(&mut self.vips) {
                if is_eligible(vip)
                    && let Some(by) = sender(*port)
                    && let Some(frame) = vip.poll_transmit(now, self.config.addresses(index), by)
                {
                    self.pace.spend(now);
                    return Some((*port, frame));
                }
            }
        }
        None
    }

    pub(crate) fn poll_event(&mut self) -> Option<Event> {
        (0..).map(VipIndex).zip(&mut self.vips).find_map(|(index, (_, vip))| {
            let address = |at: usize| self.config.addresses(index)[at];
            if let Some((at, mac)) = vip.poll_conflict() {
                return Some(Event::Conflict(index, address(at), mac));
            }
            Some(match vip.poll_verdict()? {
                ProbeVerdict::Free => Event::AddressFree(index),
                ProbeVerdict::Taken(at, mac) => Event::AddressTaken(index, address(at), mac),
            })
        })
    }
}
