//! Heartbeats over UDP: one peer on one port.
//!
//! Datagrams leave through the packet socket, like every other frame of the netstack, so neither
//! the kernel's routes nor its neighbour queues can delay them. The kernel receives them too: PID 1
//! reserves their port, as for the witness.

use core::net::IpAddr;

use crate::config::PortConfig;
use crate::limits;
use crate::neighbour::NextHop;
use crate::packet::{self, Frame};
use crate::types::{Mac, Now, Port};

#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) address: IpAddr,
    pub(crate) hop: NextHop,
    /// Heartbeats sent since the last one arrived.
    unanswered: u8,
}

impl Peer {
    pub(crate) fn new(address: IpAddr, port: Port, config: &PortConfig) -> Peer {
        Peer { address, hop: NextHop::to(address, port, config), unanswered: 0 }
    }

    /// Handles a change of the port's link. `is_new_device` is true if the port has another device
    /// now.
    pub(crate) fn handle_link(&mut self, up: bool, is_new_device: bool) {
        if self.hop.handle_link(up, is_new_device) {
            self.unanswered = 0;
        }
    }

    /// Resolves the next hop if needed, and counts the heartbeat. One lost ARP packet must not
    /// outlast a deadtime, so a next hop that is unknown or silent is resolved with every heartbeat
    /// for a while.
    pub(crate) fn resolve_before_heartbeat(&mut self, now: Now) {
        let is_unconfirmed = !self.hop.is_known() || self.unanswered >= limits::UNANSWERED.start;
        if is_unconfirmed && self.unanswered < limits::UNANSWERED.end {
            self.hop.resolve_now(now);
        } else {
            self.hop.resolve_if_due(now);
        }
        self.unanswered = self.unanswered.saturating_add(1);
    }

    /// Handles a datagram from the peer's IP address. Returns whether `source` is the peer's own
    /// hardware address, and not a router's.
    pub(crate) fn handle_datagram(&mut self, now: Now, source: Mac) -> bool {
        self.unanswered = 0;
        let Some(route) = self.hop.route else { return false };
        let direct = route.hop == self.address;
        // Another router than ours may deliver it, so a datagram only confirms a known router.
        if direct || self.hop.is_known() {
            self.hop.learn(now, route.hop, source, false);
        }
        direct
    }

    /// The frame that carries a body to the peer. `None` while the next hop is unknown.
    pub(crate) fn frame(&self, mac: Mac, udp_port: u16, body: &[u8]) -> Option<Frame> {
        let (own, macs) = self.hop.addresses(mac)?;
        let mut frame = packet::datagram(macs, (own, self.address), (udp_port, udp_port), body)?;
        packet::mark_network_control(&mut frame);
        Some(frame)
    }
}
