//! Sends questions to the witness and receives its answers, over UDP.
//!
//! Owns the next hop and the newest question. A question waits until the next hop is known, and a
//! newer one replaces it. It contains the time at which it was made, so it may be sent late. The
//! engine authenticates the answers.
//!
//! The kernel receives the answers too. PID 1 binds a socket to [`limits::WITNESS_PORT`] and never
//! reads it, so that the kernel does not report an unreachable port to the witness.

use core::net::IpAddr;

use heapless::Vec;

use crate::config::{PortConfig, WitnessConfig};
use crate::limits;
use crate::neighbour::NextHop;
use crate::packet::{self, Datagram, Frame};
use crate::types::{Mac, Now};

/// The witness, as seen from its port.
#[derive(Debug)]
pub(crate) struct Witness {
    address: IpAddr,
    udp: u16,
    pub(crate) hop: NextHop,
    question: Option<Vec<u8, { limits::DATAGRAM }>>,
}

impl Witness {
    pub(crate) fn new(config: &WitnessConfig, port: &PortConfig) -> Witness {
        Witness {
            address: config.address,
            udp: config.udp,
            hop: NextHop::to(config.address, config.port, port),
            question: None,
        }
    }

    /// Handles a change of the port's link. `is_new_device` is true if the port has another device
    /// now.
    pub(crate) fn handle_link(&mut self, up: bool, is_new_device: bool) {
        if self.hop.handle_link(up, is_new_device) {
            self.question = None;
        }
    }

    /// Queues a question. Returns true if it replaces one that was never sent, and `None` if it
    /// cannot be sent.
    pub(crate) fn send(&mut self, now: Now, question: &[u8]) -> Option<bool> {
        if self.hop.route.is_none() || !self.hop.link || question.is_empty() {
            return None;
        }
        let question = Vec::from_slice(question).ok()?;
        self.hop.resolve_if_due(now);
        Some(self.question.replace(question).is_some())
    }

    /// Handles a datagram on this port. Returns whether it may be an answer.
    pub(crate) fn handle_datagram(&mut self, now: Now, datagram: &Datagram<'_>) -> bool {
        let route = self.hop.route;
        let ours = route.is_some_and(|route| route.own == datagram.destination)
            && datagram.source == self.address
            && datagram.ports == (self.udp, limits::WITNESS_PORT);
        if ours {
            self.hop.confirm(now);
        }
        ours
    }

    /// The next frame to send, if any.
    pub(crate) fn poll_transmit(&mut self, mac: Mac) -> Option<Frame> {
        if let Some(frame) = self.hop.take_question(mac) {
            return Some(frame);
        }
        let (own, macs) = self.hop.addresses(mac)?;
        let ports = (limits::WITNESS_PORT, self.udp);
        packet::datagram(macs, (own, self.address), ports, &self.question.take()?)
    }
}
