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

    /// The port became usable or unusable. `anew` if it has another device now.
    pub(crate) fn link(&mut self, up: bool, anew: bool) {
        if self.hop.link(up, anew) {
            self.unanswered = 0;
        }
    }

    /// A heartbeat is about to be sent. One lost ARP packet must not outlast a deadtime, so a next
    /// hop that is unknown or silent is resolved with every heartbeat for a while.
    pub(crate) fn prepare(&mut self, now: Now) {
        let doubtful = !self.hop.is_known() || self.unanswered >= limits::UNANSWERED.start;
        if doubtful && self.unanswered < limits::UNANSWERED.end {
            self.hop.ask_at_once(now);
        } else {
            self.hop.ask(now);
        }
        self.unanswered = self.unanswered.saturating_add(1);
    }

    /// A datagram from the peer's address arrived from this hardware address. Returns whether that
    /// is the peer's own, and not a router's.
    pub(crate) fn heard(&mut self, now: Now, source: Mac) -> bool {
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
