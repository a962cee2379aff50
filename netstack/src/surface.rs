//! Inputs and outputs of a [`Stack`](crate::Stack): types only.

use core::net::IpAddr;

use heapless::Vec;

use crate::limits;
use crate::types::{Line, Mac, Now, Port, VipIndex};

/// The kind of a received packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ingress<'a> {
    /// A heartbeat, not authenticated yet. It may be our own, sent back by a switch, or come from a
    /// machine with the same hardware address. The boot id inside tells them apart.
    Heartbeat {
        /// Its bytes, without framing and padding.
        payload: &'a [u8],
        /// The machine that sent it, unless it came through a router.
        source: Option<Mac>,
    },
    /// A datagram from the witness's address, not authenticated yet.
    Answer {
        /// Its bytes, without any headers.
        payload: &'a [u8],
    },
    /// Nothing for the node: the netstack used it, it concerns nothing here, or it is malformed
    /// (then it is counted).
    Done,
}

/// Data to send as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "no allocation; one lives at a time")]
pub enum Transmit {
    /// A whole Ethernet frame.
    Port(Port, Vec<u8, { limits::PACKET }>),
    /// Bytes for a serial line.
    Line(Line, Vec<u8, { limits::SERIAL }>),
}

/// An event for the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// Addresses of this VIP are free: a search that was asked for has ended, or a conflict has.
    /// For each VIP only the newer one of this event and [`Event::AddressTaken`] is kept.
    AddressFree(VipIndex),
    /// This machine outside the cluster answers for an address of the VIP, whether it is announced
    /// here or not. The search is repeated until the machine is gone ([`Event::AddressFree`]), even
    /// if the VIP is withdrawn meanwhile.
    AddressTaken(VipIndex, IpAddr, Mac),
    /// A member ([`crate::Stack::is_member`]) claims an address that is announced here. At most one
    /// event in [`limits::DEFEND_INTERVAL`] for each VIP.
    Conflict(VipIndex, IpAddr, Mac),
    /// A ping target answered a request.
    Answered {
        /// When the request was sent.
        sent: Now,
    },
}

/// Counters since boot. All saturate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Malformed packets of a relevant kind.
    pub malformed: u32,
    /// Bytes on all serial lines that belong to no valid frame.
    pub noise: u32,
    /// Sequences of bytes on all serial lines that are not a valid frame.
    pub broken: u32,
    /// Heartbeats and questions that were refused, or replaced by newer ones before they were sent.
    pub unsent: u32,
}
