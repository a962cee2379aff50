//! The other end of the LAN: the gateway and ping target, the client, and sometimes another machine
//! that uses the VIP's address.
//!
//! Owns the client's neighbour entries and its observations. The client believes ARP, as hosts do.
//! If announcements fail, it asks again only after its patience is over.

use core::net::Ipv4Addr;
use core::time::Duration;
use std::rc::Rc;

use crate::clock::At;
use crate::cluster::{self, CLIENT, GATEWAY};
use crate::origin::Frame;
use crate::packet::{self, Arp, BROADCAST, Mac, Packet};
use crate::plan::{Fault, Wire};
use crate::world::World;

pub(crate) const HOST: Mac = [0x52, 0x54, 0, 0, 0, 0xaa];
const STRANGER: Mac = [0x52, 0x54, 0, 0, 0, 0xbb];
/// Frames of a flood between two requests of the client.
const FLOOD: u64 = 5000;
/// Interval of the client's ARP requests without an entry (RFC 1122, 2.3.2.1).
const ASK: Duration = Duration::from_secs(1);

/// The gateway, the client and the other machine, on one cable.
#[derive(Debug)]
pub(crate) struct Host {
    patience: Option<Duration>,
    /// By group: the client's entry and its observations.
    seen: Vec<Seen>,
}

#[derive(Clone, Debug, Default)]
struct Seen {
    vip: Option<Mac>,
    asked: Option<At>,
    number: u64,
    /// When the request was sent that still waits for its answer.
    waiting: Option<At>,
    answered: Option<(At, Mac)>,
}

impl Host {
    pub(crate) fn new(patience: Option<Duration>, groups: usize) -> Host {
        Host { patience, seen: vec![Seen::default(); groups] }
    }

    /// By group: the machine that answered the client just now, if any.
    pub(crate) fn served(&self, now: At) -> Vec<Option<Mac>> {
        let by = |seen: &Seen| {
            let (at, mac) = seen.answered?;
            (now.saturating_sub(at) <= Duration::from_millis(250)).then_some(mac)
        };
        self.seen.iter().map(by).collect()
    }
}

impl World {
    /// Sends the client's requests to each service.
    pub(crate) fn client(&mut self) {
        for id in 0..self.machines.len() {
            if self.flood_at(id).is_some()
                && self.wires.carries(Wire::Lan(id), false)
                && self.wires.carries(Wire::Host, true)
            {
                self.machines[id].frames += FLOOD;
            }
        }
        for group in 0..self.host.seen.len() {
            self.client_asks(group);
        }
    }

    fn client_asks(&mut self, group: usize) {
        let now = self.now();
        let vip = cluster::vip(group);
        let patience = self.host.patience;
        let seen = &mut self.host.seen[group];
        if let Some(router) = self.router.as_ref().filter(|_| group == 0) {
            let Some(machine) = router.next_hop() else { return self.facts.unrouted.push(now) };
            seen.vip = Some(cluster::mac(machine, cluster::LAN_PORT));
            seen.waiting = None;
        }
        let waited = seen.waiting.map_or(Duration::ZERO, |since| now - since);
        if patience.is_some_and(|patience| waited > patience) {
            seen.vip = None;
            seen.waiting = None;
        }
        let frame = match seen.vip {
            Some(mac) => {
                seen.number += 1;
                seen.waiting.get_or_insert(now);
                packet::client((mac, HOST), CLIENT, vip, false, seen.number)
            }
            None if seen.asked.is_none_or(|at| now - at >= ASK) => {
                seen.asked = Some(now);
                let question = Arp { request: true, mac: HOST, sender: CLIENT, target: vip };
                packet::arp(BROADCAST, question, [0; 6])
            }
            None => return,
        };
        self.host_sends(frame);
    }

    /// The client's observations of the VIP with this address.
    fn seen(&mut self, address: Ipv4Addr) -> Option<&mut Seen> {
        self.host.seen.get_mut(cluster::group_of(address)?)
    }

    fn host_sends(&mut self, bytes: Vec<u8>) {
        self.enters_switch(Wire::Host, &Rc::new(Frame::plain(bytes)));
    }

    /// A frame reaches the host's port.
    pub(crate) fn at_host(&mut self, frame: &Frame) {
        let now = self.now();
        let bytes = &frame.bytes;
        let from = packet::source(bytes);
        let stranger = self.faults().any(|fault| *fault == Fault::Stranger);
        match packet::parse(bytes) {
            Packet::Arp(arp) => {
                if let Some(seen) = self.seen(arp.sender) {
                    // Accepted if the address is known or was asked for, or if it is an
                    // announcement (Linux: arp_accept).
                    seen.vip = Some(arp.mac);
                    seen.waiting = None;
                }
                let gratuitous = arp.sender == arp.target;
                let answer = |mac, address| {
                    let arp = Arp { request: false, mac, sender: address, target: arp.sender };
                    packet::arp(from, arp, from)
                };
                if arp.request && (arp.target == GATEWAY || arp.target == CLIENT) && !gratuitous {
                    self.host_sends(answer(HOST, arp.target));
                }
                let vip = cluster::vip(0);
                if arp.request && arp.target == vip && stranger && !gratuitous {
                    self.host_sends(answer(STRANGER, vip));
                }
            }
            Packet::EchoRequest(ip) if ip.destination == GATEWAY => {
                let reply = packet::echo_reply(from, HOST, &ip);
                self.host_sends(reply);
            }
            Packet::Client(ip, true, number) => {
                let Some(group) = cluster::group_of(ip.source) else {
                    return;
                };
                let seen = &mut self.host.seen[group];
                if number + 2 >= seen.number {
                    seen.waiting = None;
                    seen.answered = Some((now, from));
                    self.facts.answered(now, group);
                }
            }
            _ => {}
        }
    }
}
