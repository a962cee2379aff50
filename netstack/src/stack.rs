//! The netstack as one state machine for all ports and lines of a node.
//!
//! Owns the tables (ports, lines, VIPs, peers, targets, members) and gives each input to the
//! entries that it concerns. Data to send is kept as flags in these entries, apart from a short
//! queue of heartbeats. Of the events, each entry keeps at most one of a kind. So no queue can
//! overflow, and nothing outdated is sent.

use core::net::IpAddr;

use heapless::{Deque, Vec};

use crate::announce::{ArpSender, PortIdentity, Vip};
use crate::config::{Config, PortConfig};
use crate::jitter::Jitter;
use crate::packet::{self, Datagram, Packet};
use crate::parts::{self, Reassembler};
use crate::ping::PingTarget;
use crate::selection::AddressSubset;
use crate::serial::{self, Decoder};
use crate::surface::{Counters, Event, Ingress, Transmit};
use crate::types::{Line, Mac, Now, PathEndpoint, Port, VipIndex};
use crate::udp::Peer;
use crate::vips::VipTable;
use crate::witness::Witness;
use crate::{ethernet, limits};

/// All ports and lines of one node.
///
/// Inputs are the `handle_*`, `send_*` and VIP calls, with a `now` that never goes back. After each
/// input, drain [`Stack::poll_transmit`] and [`Stack::poll_event`]. Call [`Stack::handle_timer`] no
/// later than [`Stack::poll_deadline`], but first pass in the packets that have arrived: they may
/// contain the answer that the timer waits for. Allocates nothing. An index outside the
/// configuration is a bug of the caller and panics.
#[derive(Debug)]
pub struct Stack {
    ports: Vec<PortState, { limits::PORTS }>,
    lines: Vec<Decoder, { limits::LINES }>,
    vips: VipTable,
    peers: Vec<Peer, { limits::PEERS }>,
    udp_port: u16,
    reassembler: Reassembler,
    targets: Vec<PingTarget, { limits::TARGETS }>,
    witness: Option<Witness>,
    /// Hardware addresses of the other nodes, oldest first.
    members: Deque<Mac, { limits::MEMBERS }>,
    heartbeats: Deque<Heartbeat, { limits::HEARTBEATS }>,
    jitter: Jitter,
    counters: Counters,
    /// The time of the latest input.
    now: Now,
}

#[derive(Debug)]
struct PortState {
    config: PortConfig,
    mac: Option<Mac>,
    carrier: bool,
}

#[derive(Debug)]
struct Heartbeat {
    wire: PathEndpoint,
    payload: Vec<u8, { limits::HEARTBEAT }>,
    /// Number of its frames that were built: one for each part and destination.
    built: usize,
}

impl Stack {
    /// A netstack without devices on its ports. `seed` spreads its timers.
    ///
    /// # Panics
    /// When the configuration names a port that it does not have, too many lines, or a target
    /// without an interval.
    pub fn new(config: Config, seed: u64) -> Stack {
        let mut jitter = Jitter::new(seed);
        let Config {
            ports,
            lines,
            vips,
            announce_rate,
            peers,
            udp_port,
            targets,
            members,
            witness,
        } = config;
        assert!(usize::from(lines) <= limits::LINES, "more serial lines than the limit");
        let have_intervals = targets.iter().all(|target| !target.interval.is_zero());
        assert!(have_intervals, "a ping target without an interval");
        let port_config = |port: Port| {
            ports
                .get(usize::from(port.0))
                .expect("a VIP, peer, target or witness names a port of the node")
        };
        let targets = targets
            .iter()
            .map(|target| PingTarget::new(target, port_config(target.port), &mut jitter))
            .collect();
        let witness = witness.map(|witness| Witness::new(&witness, port_config(witness.port)));
        // Only checks that the port of each VIP exists.
        for (_, vip) in vips.iter() {
            port_config(vip.port);
        }
        let peers = peers
            .iter()
            .map(|(port, address)| Peer::new(*address, *port, port_config(*port)))
            .collect();
        let ports = ports
            .into_iter()
            .map(|config| PortState { config, mac: None, carrier: false })
            .collect();
        let mut stack = Stack {
            ports,
            lines: (0..lines).map(|_| Decoder::default()).collect(),
            vips: VipTable::new(vips, announce_rate),
            peers,
            udp_port,
            reassembler: Reassembler::default(),
            targets,
            witness,
            members: Deque::new(),
            heartbeats: Deque::new(),
            jitter,
            counters: Counters::default(),
            now: Now::ZERO,
        };
        members.into_iter().for_each(|mac| stack.learn_member(mac));
        stack
    }

    /// Changes the VIPs and their rate. An address that stays in its VIP, on the same port, keeps
    /// its state. Nothing else may differ.
    ///
    /// # Panics
    /// When the configuration has fewer VIPs than before, or one on a port that does not exist.
    pub fn adopt(&mut self, now: Now, config: &Config) {
        self.now = now;
        let usable = |port: Port| self.ports[usize::from(port.0)].usable_mac().is_some();
        self.vips.adopt(now, config, usable, &mut self.jitter);
    }

    /// Handles a port's device that appeared with this hardware address, or with `None`
    /// disappeared.
    pub fn handle_port(&mut self, now: Now, port: Port, mac: Option<Mac>) {
        let entry = &mut self.ports[usize::from(port.0)];
        let is_new_device = entry.mac != mac;
        entry.mac = mac;
        entry.carrier &= mac.is_some();
        self.handle_link(now, port, is_new_device);
    }

    /// Handles a change of a port's carrier. Nothing is sent without carrier.
    pub fn handle_carrier(&mut self, now: Now, port: Port, up: bool) {
        self.ports[usize::from(port.0)].carrier = up;
        self.handle_link(now, port, false);
    }

    /// Whether a port has a device and carrier.
    pub fn is_usable(&self, port: Port) -> bool {
        self.ports[usize::from(port.0)].usable_mac().is_some()
    }

    /// Handles a received Ethernet frame. Never panics, whatever its bytes.
    pub fn handle_packet<'a>(&'a mut self, now: Now, port: Port, frame: &'a [u8]) -> Ingress<'a> {
        self.now = now;
        let Ok(received) = packet::parse(frame) else {
            increment(&mut self.counters.malformed);
            return Ingress::Done;
        };
        match received.packet {
            Packet::Heartbeat(_) | Packet::Part(_) => {
                return self.extract_heartbeat(port, received.packet, Some(received.source));
            }
            Packet::Datagram(datagram) => {
                return self.handle_datagram(port, &datagram, received.source);
            }
            Packet::Claim { address, mac, replaces } if !self.is_own(mac) => {
                self.route_claim(port, address, mac, Vip::handle_claim);
                for target in self.targets_on(port) {
                    target.learn(now, address, mac, replaces);
                }
                for peer in self.peers_on(port) {
                    peer.hop.learn(now, address, mac, replaces);
                }
                if let Some(witness) = self.witness_on(port) {
                    witness.hop.learn(now, address, mac, replaces);
                }
            }
            Packet::Query { address, mac } if !self.is_own(mac) => {
                self.route_claim(port, address, mac, Vip::handle_query);
            }
            Packet::EchoReply(echo) => {
                self.targets_on(port).for_each(|target| target.handle_reply(now, &echo));
            }
            // Some switches and bridges send our own packets back.
            Packet::Claim { .. } | Packet::Query { .. } | Packet::Other => {}
        }
        Ingress::Done
    }

    /// Handles a UDP datagram: an answer of the witness, or a heartbeat or a part of one.
    fn handle_datagram<'a>(
        &'a mut self,
        port: Port,
        datagram: &Datagram<'a>,
        from: Mac,
    ) -> Ingress<'a> {
        let now = self.now;
        if self.witness_on(port).is_some_and(|witness| witness.handle_datagram(now, datagram)) {
            return Ingress::Answer { payload: datagram.data };
        }
        let (_, destination_port) = datagram.ports;
        if destination_port != self.udp_port || self.peers_on(port).next().is_none() {
            return Ingress::Done;
        }
        // A peer with several addresses may send from another one. The engine authenticates it.
        let peer = self.peers_on(port).find(|peer| peer.address == datagram.source);
        let direct = peer.is_some_and(|peer| peer.handle_datagram(now, from));
        let Ok(packet) = packet::parse_heartbeat(datagram.data) else {
            increment(&mut self.counters.malformed);
            return Ingress::Done;
        };
        self.extract_heartbeat(port, packet, direct.then_some(from))
    }

    /// Returns the heartbeat in `packet`, or the one that `packet` completes as its last missing
    /// part. Otherwise `Ingress::Done`.
    fn extract_heartbeat<'a>(
        &'a mut self,
        port: Port,
        packet: Packet<'a>,
        source: Option<Mac>,
    ) -> Ingress<'a> {
        let payload = match packet {
            Packet::Heartbeat(payload) => Some(payload),
            Packet::Part(part) => self.reassembler.join(port, part),
            _ => None,
        };
        payload.map_or(Ingress::Done, |payload| Ingress::Heartbeat { payload, source })
    }

    /// Handles bytes from a serial line. Takes them from the front of `bytes` up to the end of the
    /// next valid frame and returns its payload, not authenticated yet. Call it until it returns
    /// `None`; then all bytes are taken.
    pub fn handle_serial(&mut self, line: Line, bytes: &mut &[u8]) -> Option<&[u8]> {
        self.lines[usize::from(line.0)].next(bytes)
    }

    /// Queues a heartbeat. Returns false if it is empty or too long, or if its port has no link. It
    /// is not kept for later then, and counted.
    pub fn send(&mut self, now: Now, wire: PathEndpoint, payload: &[u8]) -> bool {
        self.now = now;
        let sendable = match wire {
            PathEndpoint::Port(port) => self.is_usable(port),
            PathEndpoint::Line(line) => {
                let known = usize::from(line.0) < self.lines.len();
                assert!(known, "the node has no such serial line");
                payload.len() <= limits::FRAME
            }
        };
        let payload = Vec::from_slice(payload).ok();
        let payload = payload.filter(|payload| sendable && !payload.is_empty());
        let Some(payload) = payload else {
            increment(&mut self.counters.unsent);
            return false;
        };
        if self.heartbeats.is_full() {
            // The newest heartbeat contains everything that the oldest does.
            self.heartbeats.pop_front();
            increment(&mut self.counters.unsent);
        }
        if let PathEndpoint::Port(port) = wire {
            self.peers_on(port).for_each(|peer| peer.resolve_before_heartbeat(now));
        }
        let kept = self.heartbeats.push_back(Heartbeat { wire, payload, built: 0 });
        debug_assert!(kept.is_ok(), "there is room after a pop");
        true
    }

    /// Queues a question to the witness. It is sent once the next hop is known. A newer question
    /// replaces it. Returns false if it cannot be sent, now or ever.
    pub fn send_witness(&mut self, now: Now, question: &[u8]) -> bool {
        let witness = self.witness.as_mut();
        let replaces = witness.and_then(|witness| witness.send(now, question));
        if replaces != Some(false) {
            increment(&mut self.counters.unsent);
        }
        replaces.is_some()
    }

    /// Searches for a machine outside the cluster that has an address of a VIP. The result follows
    /// as an [`Event`], within [`limits::PROBE_TIME`], or [`limits::LAST_QUESTION`] if a search
    /// ended less than [`limits::VERDICT_VALID`] ago. Add the time that the questions need at the
    /// configured rate. Has no effect on an announced VIP.
    pub fn probe(&mut self, now: Now, vip: VipIndex) {
        self.now = now;
        self.vips.get_mut(vip).probe(now, &mut self.jitter);
    }

    /// Returns the addresses of a VIP to bind now: those that were searched for and have no other
    /// owner. From then on [`Stack::announce`] announces exactly these.
    pub fn hold(&mut self, vip: VipIndex) -> AddressSubset {
        self.vips.get_mut(vip).hold()
    }

    /// Whether [`Stack::hold`] must be called again for a bound VIP: its list has changed, or a
    /// conflict has begun or ended.
    pub fn is_stale(&self, vip: VipIndex) -> bool {
        self.vips.get(vip).is_stale()
    }

    /// Announces a VIP that was bound here: in a burst, in another one after
    /// [`limits::SECOND_BURST`], then every [`limits::REFRESH`], until it is withdrawn. The
    /// schedule starts again when this is called again, and whenever the port's link comes up.
    pub fn announce(&mut self, now: Now, vip: VipIndex) {
        self.now = now;
        self.vips.get_mut(vip).announce(now, &mut self.jitter);
    }

    /// Announces a VIP once that is not bound here, so that its clients wait for it.
    pub fn announce_unbound(&mut self, now: Now, vip: VipIndex) {
        self.vips.get_mut(vip).announce_unbound(now);
    }

    /// Stops all packets about a VIP at once and forgets its state, except for a conflict: that
    /// search goes on until the other machine is gone. [`Stack::defend`] is off again.
    pub fn withdraw(&mut self, now: Now, vip: VipIndex) {
        self.vips.get_mut(vip).withdraw(now);
    }

    /// Sets whether to answer a claim on an announced VIP with an announcement, at most once in
    /// [`limits::DEFEND_INTERVAL`]. Allow it only while the lease is valid.
    pub fn defend(&mut self, vip: VipIndex, allowed: bool) {
        self.vips.get_mut(vip).defend(allowed);
    }

    /// Adds the hardware address of a member, from an authentic heartbeat or from the cluster file.
    /// If the table is full, the oldest one is dropped.
    pub fn learn_member(&mut self, mac: Mac) {
        if self.is_member(mac) {
            return;
        }
        if self.members.is_full() {
            self.members.pop_front();
        }
        let kept = self.members.push_back(mac);
        debug_assert!(kept.is_ok(), "there is room after a pop");
    }

    /// Whether this is the hardware address of another node of the cluster.
    pub fn is_member(&self, mac: Mac) -> bool {
        self.members.iter().any(|member| *member == mac)
    }

    /// An address of a VIP for which a machine outside the cluster answers, and that machine.
    pub fn foreign_host(&self, vip: VipIndex) -> Option<(IpAddr, Mac)> {
        self.vips.foreign_host(vip)
    }

    /// Whether machines outside the cluster answer for all addresses of a VIP.
    pub fn is_blocked(&self, vip: VipIndex) -> bool {
        self.vips.get(vip).is_blocked()
    }

    /// Whether a VIP was bound here so recently that a conflicting machine must have had it before.
    pub fn is_recently_bound(&self, now: Now, vip: VipIndex) -> bool {
        self.vips.get(vip).is_recently_bound(now)
    }

    /// Whether this address of a VIP is announced here.
    pub fn announces(&self, vip: VipIndex, address: IpAddr) -> bool {
        self.vips.position(vip, address).is_some_and(|at| self.vips.get(vip).holds(at))
    }

    /// True from [`Stack::announce`] to [`Stack::withdraw`].
    pub fn is_announced(&self, vip: VipIndex) -> bool {
        self.vips.get(vip).is_bound()
    }

    /// Runs all timers.
    pub fn handle_timer(&mut self, now: Now) {
        self.now = now;
        self.vips.handle_timer(now, &mut self.jitter);
        for target in &mut self.targets {
            target.handle_timer(now);
        }
    }

    /// Pings the targets that answer at the longer `interval`, but only until `until`. A request
    /// goes out at that time at the latest.
    pub fn slow_down_pings(&mut self, until: Now, interval: Now) {
        self.targets.iter_mut().for_each(|target| target.slow_down(until, interval));
    }

    /// When to call [`Stack::handle_timer`] next. `None` if no timer is running.
    pub fn poll_deadline(&self) -> Option<Now> {
        self.targets.iter().filter_map(PingTarget::due).chain(self.vips.due()).min()
    }

    /// The next data to send: heartbeats first, then packets about VIPs, then questions and pings.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        if let Some(transmit) = self.next_heartbeat() {
            return Some(transmit);
        }
        let sender = |port: Port| self.ports[usize::from(port.0)].sender();
        if let Some((port, frame)) = self.vips.poll_transmit(self.now, sender) {
            return Some(Transmit::Port(port, frame));
        }
        for peer in &mut self.peers {
            let port = peer.hop.port;
            let mac = self.ports[usize::from(port.0)].usable_mac();
            if let Some(frame) = mac.and_then(|mac| peer.hop.take_question(mac)) {
                return Some(Transmit::Port(port, frame));
            }
        }
        if let Some(witness) = &mut self.witness {
            let port = witness.hop.port;
            let mac = self.ports[usize::from(port.0)].usable_mac();
            if let Some(frame) = mac.and_then(|mac| witness.poll_transmit(mac)) {
                return Some(Transmit::Port(port, frame));
            }
        }
        for target in &mut self.targets {
            let port = target.hop.port;
            let mac = self.ports[usize::from(port.0)].usable_mac();
            if let Some(frame) = mac.and_then(|mac| target.poll_transmit(mac)) {
                return Some(Transmit::Port(port, frame));
            }
        }
        None
    }

    /// The next frame of the oldest queued heartbeat.
    fn next_heartbeat(&mut self) -> Option<Transmit> {
        loop {
            let Heartbeat { wire, payload, built } = self.heartbeats.front_mut()?;
            let (frames, transmit) = match *wire {
                PathEndpoint::Line(line) => {
                    (1, serial::encode(payload).map(|frame| Transmit::Line(line, frame)))
                }
                PathEndpoint::Port(port) => {
                    let mut peers = self.peers.iter().filter(|peer| peer.hop.port == port);
                    // Without UDP peers, the heartbeat goes out once, as Ethernet multicast.
                    let peer_count = peers.clone().count();
                    let max_unsplit = if peer_count == 0 { limits::FRAME } else { limits::PART };
                    let part_count = parts::count(payload, max_unsplit);
                    let body = parts::encode(payload, *built % part_count, part_count);
                    let mac = self.ports[usize::from(port.0)].usable_mac();
                    let frame = mac.zip(body).and_then(|(mac, body)| {
                        match peers.nth(*built / part_count) {
                            Some(peer) => peer.frame(mac, self.udp_port, &body),
                            None => ethernet::frame(mac, &body),
                        }
                    });
                    (part_count * peer_count.max(1), frame.map(|frame| Transmit::Port(port, frame)))
                }
            };
            *built += 1;
            if *built == frames {
                self.heartbeats.pop_front();
            }
            match transmit {
                Some(transmit) => return Some(transmit),
                // The link was lost after the heartbeat was queued, or a next hop is unknown.
                None => increment(&mut self.counters.unsent),
            }
        }
    }

    /// The next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        if let Some(event) = self.vips.poll_event() {
            return Some(event);
        }
        let mut answered = self.targets.iter_mut().filter_map(PingTarget::poll_answered);
        answered.next().map(|sent| Event::Answered { sent })
    }

    /// The counters since boot.
    pub fn counters(&self) -> Counters {
        let mut counters = self.counters;
        for line in &self.lines {
            counters.noise = counters.noise.saturating_add(line.noise());
            counters.broken = counters.broken.saturating_add(line.broken());
        }
        counters
    }

    /// Passes the state of a port's link to its VIPs, peers, ping targets and witness.
    fn handle_link(&mut self, now: Now, port: Port, is_new_device: bool) {
        let up = self.is_usable(port);
        self.now = now;
        self.vips.handle_link(now, port, up, is_new_device, &mut self.jitter);
        self.peers_on(port).for_each(|peer| peer.handle_link(up, is_new_device));
        for target in self.targets_on(port) {
            target.handle_link(now, up, is_new_device);
        }
        if let Some(witness) = self.witness_on(port) {
            witness.handle_link(up, is_new_device);
        }
    }

    fn targets_on(&mut self, port: Port) -> impl Iterator<Item = &mut PingTarget> {
        let targets = self.targets.iter_mut();
        targets.filter(move |target| target.hop.port == port)
    }

    fn peers_on(&mut self, port: Port) -> impl Iterator<Item = &mut Peer> {
        self.peers.iter_mut().filter(move |peer| peer.hop.port == port)
    }

    fn witness_on(&mut self, port: Port) -> Option<&mut Witness> {
        self.witness.as_mut().filter(|witness| witness.hop.port == port)
    }

    fn is_own(&self, mac: Mac) -> bool {
        self.ports.iter().any(|port| port.mac == Some(mac))
    }

    /// Passes a claim on an address, or a query for it, to the VIP with that address on this port.
    fn route_claim(
        &mut self,
        port: Port,
        address: IpAddr,
        mac: Mac,
        handle: impl Fn(&mut Vip, Now, usize, ArpSender, &mut Jitter),
    ) {
        let by = || {
            if self.members.iter().any(|member| *member == mac) {
                ArpSender::Member(mac)
            } else {
                ArpSender::Foreign(mac)
            }
        };
        let now = self.now;
        let jitter = &mut self.jitter;
        self.vips.route_claim((port, address), by, |vip, at, by| handle(vip, now, at, by, jitter));
    }
}

impl PortState {
    /// The port's hardware address, if it can send.
    fn usable_mac(&self) -> Option<Mac> {
        self.mac.filter(|_| self.carrier)
    }

    fn sender(&self) -> Option<PortIdentity> {
        let own = self.config.addresses.iter().find_map(|prefix| match prefix.address {
            IpAddr::V6(address) => Some(address),
            IpAddr::V4(_) => None,
        });
        Some(PortIdentity { mac: self.usable_mac()?, own, router: self.config.forwards })
    }
}

fn increment(counter: &mut u32) {
    *counter = counter.saturating_add(1);
}
