//! A NIC for smoltcp, made of two queues.

use std::collections::VecDeque;

use smoltcp::phy::{Device, DeviceCapabilities, Medium, RxToken, TxToken};
use smoltcp::time::Instant;

/// The largest frame: an MTU of 1500 bytes and the Ethernet header.
const FRAME_MAX: usize = 1514;

/// Frames to and from a TCP/IP stack.
#[derive(Debug, Default)]
pub(super) struct Queues {
    pub(super) incoming: VecDeque<Vec<u8>>,
    pub(super) outgoing: VecDeque<Vec<u8>>,
}

pub(super) struct ReceivedFrame(Vec<u8>);

pub(super) struct TransmitSlot<'a>(&'a mut VecDeque<Vec<u8>>);

impl Device for Queues {
    type RxToken<'a> = ReceivedFrame;
    type TxToken<'a> = TransmitSlot<'a>;

    fn receive(&mut self, _: Instant) -> Option<(ReceivedFrame, TransmitSlot<'_>)> {
        Some((ReceivedFrame(self.incoming.pop_front()?), TransmitSlot(&mut self.outgoing)))
    }

    fn transmit(&mut self, _: Instant) -> Option<TransmitSlot<'_>> {
        Some(TransmitSlot(&mut self.outgoing))
    }

    fn capabilities(&self) -> DeviceCapabilities {
        let mut capabilities = DeviceCapabilities::default();
        capabilities.medium = Medium::Ethernet;
        capabilities.max_transmission_unit = FRAME_MAX;
        capabilities
    }
}

impl RxToken for ReceivedFrame {
    fn consume<R, F: FnOnce(&[u8]) -> R>(self, f: F) -> R {
        f(&self.0)
    }
}

impl TxToken for TransmitSlot<'_> {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, len: usize, f: F) -> R {
        let mut frame = vec![0; len];
        let result = f(&mut frame);
        self.0.push_back(frame);
        result
    }
}
