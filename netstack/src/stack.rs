//! The netstack as one state machine for all ports and lines of a node.
//!
//! Owns the tables (ports, lines, VIPs, targets, members) and gives each input to the entries that
//! it concerns. Data to send is kept as flags in these entries, apart from a short queue of
//! heartbeats. Of the events, each entry keeps at most one of a kind. So no queue can overflow, and
//! nothing outdated is sent.

use core::net::{IpAddr, Ipv6Addr};

use heapless::{Deque, Vec};

use crate::announce::{Claimant, Verdict, Vip};
use crate::config::{Config, PortConfig};
use crate::jitter::Jitter;
use crate::packet::{self, Packet};
use crate::ping::Target;
use crate::serial::{self, Decoder};
use crate::surface::{Counters, Event, Ingress, Transmit};
use crate::types::{Line, Mac, Now, Port, VipIndex, Wire};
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
    vips: Vec<(Port, Vip), { limits::VIPS }>,
    targets: Vec<Target, { limits::TARGETS }>,
    witness: Option<Witness>,
    /// Hardware addresses of the other nodes, oldest first.
    members: Deque<Mac, { limits::MEMBERS }>,
    heartbeats: Deque<Heartbeat, { limits::HEARTBEATS }>,
    jitter: Jitter,
    counters: Counters,
}

#[derive(Debug)]
struct PortState {
    config: PortConfig,
    mac: Option<Mac>,
    carrier: bool,
}

#[derive(Debug)]
struct Heartbeat {
    wire: Wire,
    payload: Vec<u8, { limits::FRAME }>,
}

impl Stack {
    /// A netstack without devices on its ports. `seed` spreads its timers.
    ///
    /// # Panics
    /// When the configuration names a port that it does not have, too many lines, or a target
    /// without an interval.
    pub fn new(config: Config, seed: u64) -> Stack {
        let mut jitter = Jitter::new(seed);
        let Config { ports, lines, vips, targets, members, witness } = config;
        assert!(usize::from(lines) <= limits::LINES, "more serial lines than the limit");
        let timed = targets.iter().all(|target| !target.interval.is_zero());
        assert!(timed, "a ping target without an interval");
        let at = |port: Port| {
            ports
                .get(usize::from(port.0))
                .expect("a VIP, target or witness names a port of the node")
        };
        let targets = targets
            .iter()
            .map(|target| Target::new(target, at(target.port), &mut jitter))
            .collect();
        let witness = witness.map(|witness| Witness::new(&witness, at(witness.port)));
        let vips = vips
            .iter()
            .map(|vip| {
                at(vip.port);
                (vip.port, Vip::new(vip.address, vip.standing))
            })
            .collect();
        let ports = ports
            .into_iter()
            .map(|config| PortState { config, mac: None, carrier: false })
            .collect();
        let mut stack = Stack {
            ports,
            lines: (0..lines).map(|_| Decoder::default()).collect(),
            vips,
            targets,
            witness,
            members: Deque::new(),
            heartbeats: Deque::new(),
            jitter,
            counters: Counters::default(),
        };
        members.into_iter().for_each(|mac| stack.learn_member(mac));
        stack
    }

    /// Changes the VIPs. A VIP that is the same at its position keeps its state, all others start
    /// anew. Nothing else may differ.
    ///
    /// # Panics
    /// When the configuration has fewer VIPs than before, or one on a port that does not exist.
    pub fn adopt(&mut self, now: Now, config: &Config) {
        assert!(config.vips.len() >= self.vips.len(), "VIPs keep their index");
        for (n, vip) in config.vips.iter().enumerate() {
            if let Some((port, known)) = self.vips.get_mut(n)
                && (*port, known.address()) == (vip.port, vip.address)
            {
                known.stand(now, vip.standing);
                continue;
            }
            let up = self.is_usable(vip.port);
            let mut fresh = Vip::new(vip.address, vip.standing);
            fresh.link(now, up, true, &mut self.jitter);
            match self.vips.get_mut(n) {
                Some(slot) => *slot = (vip.port, fresh),
                None => {
                    let fits = self.vips.push((vip.port, fresh));
                    assert!(fits.is_ok(), "as many slots as the configuration has");
                }
            }
        }
    }

    /// A port's device appeared with this hardware address, or disappeared.
    pub fn handle_port(&mut self, now: Now, port: Port, mac: Option<Mac>) {
        let entry = &mut self.ports[usize::from(port.0)];
        let anew = entry.mac != mac;
        entry.mac = mac;
        entry.carrier &= mac.is_some();
        self.link(now, port, anew);
    }

    /// A port's carrier appeared or disappeared. Nothing is sent without carrier.
    pub fn handle_carrier(&mut self, now: Now, port: Port, up: bool) {
        self.ports[usize::from(port.0)].carrier = up;
        self.link(now, port, false);
    }

    /// Whether a port has a device and carrier.
    pub fn is_usable(&self, port: Port) -> bool {
        self.ports[usize::from(port.0)].usable().is_some()
    }

    /// Handles a received Ethernet frame. Never panics, whatever its bytes.
    pub fn handle_packet<'a>(&mut self, now: Now, port: Port, frame: &'a [u8]) -> Ingress<'a> {
        let Ok(received) = packet::parse(frame) else {
            add(&mut self.counters.malformed);
            return Ingress::Done;
        };
        match received.packet {
            Packet::Heartbeat(payload) => Ingress::Heartbeat { payload, source: received.source },
            Packet::Claim { address, mac, replaces } if !self.is_own(mac) => {
                self.rival(now, port, address, mac, Vip::claimed);
                for target in self.targets_on(port) {
                    target.learn(now, address, mac, replaces);
                }
                if let Some(witness) = self.witness_on(port) {
                    witness.hop.learn(now, address, mac, replaces);
                }
                Ingress::Done
            }
            Packet::Query { address, mac } if !self.is_own(mac) => {
                self.rival(now, port, address, mac, Vip::wanted);
                Ingress::Done
            }
            Packet::EchoReply(echo) => {
                self.targets_on(port).for_each(|target| target.answer(now, &echo));
                Ingress::Done
            }
            Packet::Datagram(datagram) => {
                let witness = self.witness_on(port);
                if witness.is_some_and(|witness| witness.answer(now, &datagram)) {
                    let payload = datagram.data;
                    return Ingress::Answer { payload };
                }
                Ingress::Done
            }
            // Some switches and bridges send our own packets back.
            Packet::Claim { .. } | Packet::Query { .. } | Packet::Other => Ingress::Done,
        }
    }

    /// Handles bytes from a serial line. Takes them from the front of `bytes` up to the end of the
    /// next valid frame and returns its payload, not authenticated yet. Call it until it returns
    /// `None`; then all bytes are taken.
    pub fn handle_serial(&mut self, line: Line, bytes: &mut &[u8]) -> Option<&[u8]> {
        self.lines[usize::from(line.0)].next(bytes)
    }

    /// Queues a heartbeat. Returns false if it is empty or too long, or if its port has no link. It
    /// is not kept for later then, and counted.
    pub fn send(&mut self, wire: Wire, payload: &[u8]) -> bool {
        let linked = match wire {
            Wire::Port(port) => self.is_usable(port),
            Wire::Line(line) => {
                let known = usize::from(line.0) < self.lines.len();
                assert!(known, "the node has no such serial line");
                true
            }
        };
        let payload = Vec::from_slice(payload).ok();
        let payload = payload.filter(|payload| linked && !payload.is_empty());
        let Some(payload) = payload else {
            add(&mut self.counters.unsent);
            return false;
        };
        if self.heartbeats.is_full() {
            // The newest heartbeat contains everything that the oldest does.
            self.heartbeats.pop_front();
            add(&mut self.counters.unsent);
        }
        let kept = self.heartbeats.push_back(Heartbeat { wire, payload });
        debug_assert!(kept.is_ok(), "there is room after a pop");
        true
    }

    /// Queues a question to the witness. It is sent once the next hop is known. A newer question
    /// replaces it. Returns false if it cannot be sent, now or ever.
    pub fn send_witness(&mut self, now: Now, question: &[u8]) -> bool {
        let witness = self.witness.as_mut();
        let replaces = witness.and_then(|witness| witness.send(now, question));
        if replaces != Some(false) {
            add(&mut self.counters.unsent);
        }
        replaces.is_some()
    }

    /// Searches for a machine outside the cluster that has a VIP. The result follows as an
    /// [`Event`], within [`limits::PROBE_TIME`], or [`limits::LAST_QUESTION`] if a search ended
    /// less than [`limits::VERDICT_VALID`] ago. Has no effect on an announced VIP.
    pub fn probe(&mut self, now: Now, vip: VipIndex) {
        self.vips[usize::from(vip.0)].1.probe(now, &mut self.jitter);
    }

    /// Announces a VIP that was bound here: in a burst, in another one after
    /// [`limits::SECOND_BURST`], then every [`limits::REFRESH`], until it is withdrawn. The
    /// schedule starts again when this is called again, and whenever the port's link comes up.
    pub fn announce(&mut self, now: Now, vip: VipIndex) {
        self.vips[usize::from(vip.0)].1.announce(now, &mut self.jitter);
    }

    /// Stops all packets about a VIP at once and forgets its state, except for a conflict: that
    /// search goes on until the other machine is gone. [`Stack::defend`] is off again.
    pub fn withdraw(&mut self, now: Now, vip: VipIndex) {
        self.vips[usize::from(vip.0)].1.withdraw(now);
    }

    /// Whether to answer a claim on an announced VIP with an announcement, at most once in
    /// [`limits::DEFEND_INTERVAL`]. Allow it only while the lease is valid.
    pub fn defend(&mut self, vip: VipIndex, allowed: bool) {
        self.vips[usize::from(vip.0)].1.defend(allowed);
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

    /// The machine outside the cluster that answers for a VIP, as far as known.
    pub fn stranger(&self, vip: VipIndex) -> Option<Mac> {
        self.vips[usize::from(vip.0)].1.stranger()
    }

    /// Whether a VIP was bound here so recently that a conflicting machine must have had it before.
    pub fn is_young(&self, now: Now, vip: VipIndex) -> bool {
        self.vips[usize::from(vip.0)].1.young(now)
    }

    /// True from [`Stack::announce`] to [`Stack::withdraw`].
    pub fn is_announced(&self, vip: VipIndex) -> bool {
        self.vips[usize::from(vip.0)].1.bound()
    }

    /// Runs all timers.
    pub fn handle_timer(&mut self, now: Now) {
        for (_, vip) in &mut self.vips {
            vip.timer(now, &mut self.jitter);
        }
        for target in &mut self.targets {
            target.timer(now);
        }
    }

    /// When to call [`Stack::handle_timer`] next. `None` if no timer is running.
    pub fn poll_deadline(&self) -> Option<Now> {
        let vips = self.vips.iter().filter_map(|(_, vip)| vip.due());
        vips.chain(self.targets.iter().filter_map(Target::due)).min()
    }

    /// The next data to send: heartbeats first, then packets about VIPs, then questions and pings.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        while let Some(Heartbeat { wire, payload }) = self.heartbeats.pop_front() {
            let framed = match wire {
                Wire::Port(port) => self.ports[usize::from(port.0)]
                    .usable()
                    .and_then(|mac| ethernet::heartbeat(mac, &payload))
                    .map(|frame| Transmit::Port(port, frame)),
                Wire::Line(line) => {
                    serial::encode(&payload).map(|bytes| Transmit::Line(line, bytes))
                }
            };
            match framed {
                Some(transmit) => return Some(transmit),
                // The link was lost after the heartbeat was queued.
                None => add(&mut self.counters.unsent),
            }
        }
        for (port, vip) in &mut self.vips {
            let entry = &self.ports[usize::from(port.0)];
            let frame = entry.usable().and_then(|mac| vip.transmit(mac, entry.own_ipv6()));
            if let Some(frame) = frame {
                return Some(Transmit::Port(*port, frame));
            }
        }
        if let Some(witness) = &mut self.witness {
            let port = witness.hop.port;
            let mac = self.ports[usize::from(port.0)].usable();
            if let Some(frame) = mac.and_then(|mac| witness.transmit(mac)) {
                return Some(Transmit::Port(port, frame));
            }
        }
        for target in &mut self.targets {
            let port = target.hop.port;
            let mac = self.ports[usize::from(port.0)].usable();
            if let Some(frame) = mac.and_then(|mac| target.transmit(mac)) {
                return Some(Transmit::Port(port, frame));
            }
        }
        None
    }

    /// The next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        for (index, (_, vip)) in (0..).map(VipIndex).zip(&mut self.vips) {
            if let Some(mac) = vip.poll_conflict() {
                return Some(Event::Conflict(index, mac));
            }
            match vip.poll_verdict() {
                Some(Verdict::Free) => return Some(Event::AddressFree(index)),
                Some(Verdict::Taken(mac)) => return Some(Event::AddressTaken(index, mac)),
                None => {}
            }
        }
        let mut answered = self.targets.iter_mut().filter_map(Target::poll_answered);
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

    fn link(&mut self, now: Now, port: Port, anew: bool) {
        let up = self.is_usable(port);
        for (_, vip) in self.vips.iter_mut().filter(|(at, _)| *at == port) {
            vip.link(now, up, anew, &mut self.jitter);
        }
        for target in self.targets_on(port) {
            target.link(now, up, anew);
        }
        if let Some(witness) = self.witness_on(port) {
            witness.link(up, anew);
        }
    }

    fn targets_on(&mut self, port: Port) -> impl Iterator<Item = &mut Target> {
        let targets = self.targets.iter_mut();
        targets.filter(move |target| target.hop.port == port)
    }

    fn witness_on(&mut self, port: Port) -> Option<&mut Witness> {
        self.witness.as_mut().filter(|it| it.hop.port == port)
    }

    fn is_own(&self, mac: Mac) -> bool {
        self.ports.iter().any(|port| port.mac == Some(mac))
    }

    /// Passes a claim on an address, or a query for it, to the VIP with that address on this port.
    fn rival(
        &mut self,
        now: Now,
        port: Port,
        address: IpAddr,
        mac: Mac,
        tell: impl Fn(&mut Vip, Now, Claimant, &mut Jitter),
    ) {
        let by = match self.is_member(mac) {
            true => Claimant::Member(mac),
            false => Claimant::Stranger(mac),
        };
        let mut vips = self.vips.iter();
        let is_it = |(at, vip): &(Port, Vip)| *at == port && vip.address() == address;
        // If a new cluster file renamed the VIP, the address is in the table twice. One entry is
        // idle.
        let active = vips.position(|vip| is_it(vip) && !vip.1.idle());
        let found = active.or_else(|| self.vips.iter().position(is_it));
        if let Some((_, vip)) = found.and_then(|n| self.vips.get_mut(n)) {
            tell(vip, now, by, &mut self.jitter);
        }
    }
}

impl PortState {
    /// The port's hardware address, if it can send.
    fn usable(&self) -> Option<Mac> {
        self.mac.filter(|_| self.carrier)
    }

    fn own_ipv6(&self) -> Option<Ipv6Addr> {
        self.config.addresses.iter().find_map(|prefix| match prefix.address {
            IpAddr::V6(address) => Some(address),
            IpAddr::V4(_) => None,
        })
    }
}

fn add(counter: &mut u32) {
    *counter = counter.saturating_add(1);
}
