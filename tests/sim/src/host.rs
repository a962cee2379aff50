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
use crate::wires::{INWARD, OUTWARD};
use crate::world::World;

pub(crate) const HOST: Mac = [0x52, 0x54, 0, 0, 0, 0xaa];
const FOREIGN_HOST: Mac = [0x52, 0x54, 0, 0, 0, 0xbb];
/// Frames of a flood between two requests of the client.
const FLOOD: u64 = 5000;
/// Interval of the client's ARP requests without an entry (RFC 1122, 2.3.2.1).
const ARP_INTERVAL: Duration = Duration::from_secs(1);

/// The gateway, the client and the other machine, on one cable.
#[derive(Debug)]
pub(crate) struct Host {
    neighbour_timeout: Option<Duration>,
    /// By group: the client's entry and its observations.
    clients: Vec<ClientState>,
}

/// The client's neighbour entry and its requests for one VIP.
#[derive(Clone, Debug, Default)]
struct ClientState {
    vip: Option<Mac>,
    asked: Option<At>,
    number: u64,
    /// When the request was sent that still waits for its answer.
    waiting: Option<At>,
    answered: Option<(At, Mac)>,
}

impl Host {
    pub(crate) fn new(neighbour_timeout: Option<Duration>, groups: usize) -> Host {
        Host { neighbour_timeout, clients: vec![ClientState::default(); groups] }
    }

    /// By group: the machine that answered the client just now, if any.
    pub(crate) fn served_by(&self, now: At) -> Vec<Option<Mac>> {
        let by = |client: &ClientState| {
            let (at, mac) = client.answered?;
            (now.saturating_sub(at) <= Duration::from_millis(250)).then_some(mac)
        };
        self.clients.iter().map(by).collect()
    }
}

impl World {
    /// Sends the client's requests to each service.
    pub(crate) fn send_client_requests(&mut self) {
        for id in 0..self.machines.len() {
            if self.flood_at(id).is_some()
                && self.wires.carries(Wire::Lan(id), INWARD)
                && self.wires.carries(Wire::Host, OUTWARD)
            {
                self.machines[id].frames += FLOOD;
            }
        }
        for group in 0..self.host.clients.len() {
            self.send_client_request(group);
        }
    }

    /// Sends the client's next request to a group's VIP, or an ARP request for that VIP.
    fn send_client_request(&mut self, group: usize) {
        let now = self.now();
        let vip = cluster::vip(group);
        let neighbour_timeout = self.host.neighbour_timeout;
        let client = &mut self.host.clients[group];
        if let Some(router) = self.router.as_ref().filter(|_| group == 0) {
            let Some(machine) = router.next_hop() else { return self.facts.unrouted.push(now) };
            client.vip = Some(cluster::mac(machine, cluster::LAN_PORT));
            client.waiting = None;
        }
        let waited = client.waiting.map_or(Duration::ZERO, |since| now - since);
        if neighbour_timeout.is_some_and(|neighbour_timeout| waited > neighbour_timeout) {
            client.vip = None;
            client.waiting = None;
        }
        let frame = match client.vip {
            Some(mac) => {
                client.number += 1;
                client.waiting.get_or_insert(now);
                packet::client((mac, HOST), CLIENT, vip, false, client.number)
            }
            None if client.asked.is_none_or(|at| now - at >= ARP_INTERVAL) => {
                client.asked = Some(now);
                let question = Arp { request: true, mac: HOST, sender: CLIENT, target: vip };
                packet::arp(BROADCAST, question, [0; 6])
            }
            None => return,
        };
        self.send_from_host(frame);
    }

    /// The client's observations of the VIP with this address.
    fn client_state(&mut self, address: Ipv4Addr) -> Option<&mut ClientState> {
        self.host.clients.get_mut(cluster::group_of(address)?)
    }

    fn send_from_host(&mut self, bytes: Vec<u8>) {
        self.send_to_switch(Wire::Host, &Rc::new(Frame::untracked(bytes)));
    }

    /// A frame reaches the host's port.
    pub(crate) fn receive_at_host(&mut self, frame: &Frame) {
        let now = self.now();
        let bytes = &frame.bytes;
        let from = packet::source(bytes);
        let has_foreign_host = self.active_faults().any(|fault| *fault == Fault::Stranger);
        match packet::parse(bytes) {
            Packet::Arp(arp) => {
                if let Some(client) = self.client_state(arp.sender) {
                    // Accepted if the address is known or was asked for, or if it is an
                    // announcement (Linux: arp_accept).
                    client.vip = Some(arp.mac);
                    client.waiting = None;
                }
                let gratuitous = arp.sender == arp.target;
                let answer = |mac, address| {
                    let arp = Arp { request: false, mac, sender: address, target: arp.sender };
                    packet::arp(from, arp, from)
                };
                if arp.request && (arp.target == GATEWAY || arp.target == CLIENT) && !gratuitous {
                    self.send_from_host(answer(HOST, arp.target));
                }
                let vip = cluster::vip(0);
                if arp.request && arp.target == vip && has_foreign_host && !gratuitous {
                    self.send_from_host(answer(FOREIGN_HOST, vip));
                }
            }
            Packet::EchoRequest(ip) if ip.destination == GATEWAY => {
                let reply = packet::echo_reply(from, HOST, &ip);
                self.send_from_host(reply);
            }
            Packet::Client(ip, true, number) => {
                let Some(group) = cluster::group_of(ip.source) else {
                    return;
                };
                let client = &mut self.host.clients[group];
                if number + 2 >= client.number {
                    client.waiting = None;
                    client.answered = Some((now, from));
                    self.facts.record_client_answer(now, group);
                }
            }
            _ => {}
        }
    }
}
