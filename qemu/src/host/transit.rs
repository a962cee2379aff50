//! Traffic through a gateway pair: the client on one LAN sends datagrams to the client on another,
//! with a VIP as its router.
//!
//! Owns the schedule, and which node forwarded the last datagram.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use super::Host;
use crate::network::frames;
use crate::network::mac::{self, EtherType, Mac};
use crate::time::LabTime;

/// Interval between two datagrams.
const SEND_INTERVAL: Duration = Duration::from_millis(100);
/// A node forwards if a datagram came from it this recently.
const RECENT: Duration = Duration::from_millis(500);
/// The discard port (RFC 863).
const PORT: u16 = 9;

/// The index of a host, and its address.
type HostAddress = (usize, Ipv4Addr);

/// One direction between two LANs.
#[derive(Debug)]
pub(crate) struct Transit {
    /// `lan2 -> lan`
    pub(crate) name: String,
    from: HostAddress,
    via: Ipv4Addr,
    to: HostAddress,
    /// The nodes by their MAC addresses.
    nodes: Vec<(Mac, Arc<str>)>,
    next: LabTime,
    last: Option<(LabTime, Mac)>,
}

impl Transit {
    pub(crate) fn new(
        name: String,
        from: HostAddress,
        via: Ipv4Addr,
        to: HostAddress,
        nodes: Vec<(Mac, Arc<str>)>,
    ) -> Self {
        Self { name, from, via, to, nodes, next: LabTime::ZERO, last: None }
    }

    /// Sends a datagram if the interval is over.
    pub(crate) fn poll(&mut self, now: LabTime, hosts: &mut [Host]) {
        if now >= self.next {
            self.next = now + SEND_INTERVAL;
            let [from, to] = self.endpoints();
            let packet = frames::datagram(from, to, self.name.as_bytes());
            hosts[self.from.0].send_via(now, self.via.into(), EtherType::IPV4, &packet);
        }
    }

    pub(crate) fn deadline(&self) -> LabTime {
        self.next
    }

    /// Handles a frame that arrived at a host. `None` if it is not one of these datagrams.
    pub(crate) fn handle_frame(&mut self, now: LabTime, at: usize, frame: &[u8]) -> Option<()> {
        // NAT may have changed its source.
        let (_, to, payload) = frames::datagram_in(frame).filter(|_| at == self.to.0)?;
        let sender = mac::source(frame)?;
        (to == self.endpoints()[1] && payload == self.name.as_bytes())
            .then(|| self.last = Some((now, sender)))
    }

    /// The node that forwards now.
    pub(crate) fn forwarder(&self, now: LabTime) -> Option<Arc<str>> {
        let (_, sender) = self.last.filter(|(at, _)| now.saturating_sub(*at) <= RECENT)?;
        self.nodes.iter().find(|(mac, _)| *mac == sender).map(|(_, node)| Arc::clone(node))
    }

    fn endpoints(&self) -> [SocketAddrV4; 2] {
        [self.from, self.to].map(|(_, address)| SocketAddrV4::new(address, PORT))
    }
}
