//! A virtual cable for tests: a node's port with static addresses and VIPs at one end, a client at
//! the other.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use super::frames::{CLIENT4, STATIC4, STATIC6, VIP4, VIP6, arp, claims_address};
use crate::packet::PacketSocket;
use crate::veth::VethPair;

/// Time limit for an answer that must come.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for frames that another one may have overtaken.
const REORDER_TIMEOUT: Duration = Duration::from_millis(30);

#[derive(Debug)]
pub(super) struct Cable(VethPair);

impl Cable {
    /// A cable that is ready for use; `None` if the kernel has no virtual NICs.
    pub(super) fn new() -> Option<Cable> {
        let addresses: [(IpAddr, u8); 4] =
            [(STATIC4.into(), 24), (VIP4.into(), 32), (STATIC6.into(), 64), (VIP6.into(), 128)];
        let cable = match VethPair::new(&addresses) {
            Ok(wire) => Cable(wire),
            Err(error) if crate::errno(&error) == libc::EOPNOTSUPP => {
                kodo_tests_support::skip::skip("this kernel makes no pair of virtual NICs");
                return None;
            }
            Err(error) => panic!("{error}"),
        };
        // The kernel detects the carrier with a delay, and sends nothing before.
        let end = Instant::now() + ANSWER_TIMEOUT;
        while cable.0.listen(REORDER_TIMEOUT, |_| true).is_empty() {
            assert!(Instant::now() < end, "the port's kernel does not answer");
            cable.send(&arp(true, CLIENT4, STATIC4));
        }
        // Drops the answers to repeated questions.
        cable.take_frames();
        Some(cable)
    }

    /// Index of the node's port.
    pub(super) fn nic(&self) -> u32 {
        self.0.nic()
    }

    pub(super) fn mac(&self) -> [u8; 6] {
        let route =
            &mut crate::netlink::RouteSocket::open(std::time::Duration::from_secs(5)).unwrap();
        let links = crate::inventory::links(route).unwrap();
        links.iter().find(|link| link.state.index == self.nic()).unwrap().mac
    }

    /// A packet socket like PID 1's for ARP and NDP.
    pub(super) fn pid1_socket(&self) -> PacketSocket {
        PacketSocket::open(self.nic(), crate::filter::FrameClass::Arp).unwrap()
    }

    pub(super) fn unplug(&self) {
        self.0.unplug().unwrap();
    }

    /// Sends a frame from the client.
    pub(super) fn send(&self, frame: &[u8]) {
        self.0.send(frame).unwrap();
    }

    /// All frames that have left the port so far. As a marker, the port must answer one more
    /// question about its static address. Frames that the answer has overtaken are included.
    pub(super) fn take_frames(&self) -> Vec<Vec<u8>> {
        self.collect(|_| false)
    }

    /// Whether such a frame has left the port.
    pub(super) fn sees(&self, wanted: impl Fn(&[u8]) -> bool) -> bool {
        self.collect(&wanted).iter().any(|frame| wanted(frame))
    }

    fn collect(&self, enough: impl Fn(&[u8]) -> bool) -> Vec<Vec<u8>> {
        self.send(&arp(true, CLIENT4, STATIC4));
        let answer =
            |frame: &[u8]| frame[12..14] == [0x08, 0x06] && claims_address(frame, STATIC4.into());
        let mut seen = self.0.listen(ANSWER_TIMEOUT, answer);
        assert!(
            seen.last().is_some_and(|frame| answer(frame)),
            "the static address answers whatever the gate does"
        );
        if !seen.iter().any(|frame| enough(frame)) {
            seen.extend(self.0.listen(REORDER_TIMEOUT, enough));
        }
        seen
    }
}
