//! A complete stack with random calls in random order, and a clock that advances.
//!
//! The bytes are a program: each operation reads an opcode and its arguments from them. The checks
//! are the properties on which the node relies. The output is bounded. The stack claims no VIP that
//! is not announced, and sends nothing on a port without a link. No timer stays due, and no packet
//! from outside causes more than a fixed number of answers.

use core::net::IpAddr;
use std::collections::BTreeMap;

use kodo_netstack::config::{Config, PortConfig, TargetConfig, VipConfig, Vips, WitnessConfig};
use kodo_netstack::packet::{self, Packet};
use kodo_netstack::{
    Event, Line, Mac, Now, PathEndpoint, Port, Prefix, Stack, Transmit, VipIndex, ethernet, limits,
};

use crate::targets::{Program, Target};

/// A program of calls.
pub const OPERATIONS: Target = Target {
    name: "netstack-operations",
    run: |bytes| Harness::new().run_program(bytes),
    examples: programs,
    words: &[&[0, 40], &[1, 200], &[5, 0], &[6, 0], &[7, 0], &[4, 0, 0], &[3, 0, 1]],
    longest: 600,
    inputs: 10_000,
};

const VIPS: [&str; 4] = ["192.168.0.33", "fd00::33", "192.168.0.34", "10.0.0.33"];
const PORTS: u8 = 2;
const LINES: u8 = 2;
/// Maximum number of waiting frames: heartbeats, three for each VIP, and two for each target, the
/// peer and the witness.
const MAX_WAITING: usize = limits::HEARTBEATS + 3 * VIPS.len() + 2 * 5;
const WITNESS: &str = "192.168.0.5";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LinkState {
    has_device: bool,
    has_carrier: bool,
}

const LINK_UP: LinkState = LinkState { has_device: true, has_carrier: true };
const LINK_DOWN: LinkState = LinkState { has_device: false, has_carrier: false };

/// The stack, and the state that the checks expect of it.
struct Harness {
    stack: Stack,
    now: Now,
    links: [LinkState; PORTS as usize],
    /// Only packets came in since the last drain.
    only_received: bool,
    /// When each VIP was last announced in reaction to a packet.
    defended_at: BTreeMap<u8, Now>,
    /// The newest ping or request to the witness, by port.
    last_request: [Option<Vec<u8>>; PORTS as usize],
}

fn ip(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

fn mac(n: u8) -> Mac {
    Mac([2, 0, 0, 0, 0, n])
}

impl Harness {
    fn new() -> Harness {
        let lan = |addresses: &[(&str, u8)], gateways: &[&str]| PortConfig {
            addresses: addresses
                .iter()
                .map(|(address, len)| Prefix { address: ip(address), len: *len })
                .collect(),
            gateways: gateways.iter().map(|address| ip(address)).collect(),
            ..PortConfig::default()
        };
        let target = |address: &str, port: u8, ms: u64| TargetConfig {
            address: ip(address),
            port: Port(port),
            interval: Now::from_millis(ms),
        };
        let mut vips = Vips::default();
        for address in VIPS {
            let port = Port(u8::from(address.starts_with("10.")));
            let vip = VipConfig { port, standing: address.contains(':'), routed: false };
            vips.push(vip, [ip(address)]).expect("a few VIPs");
        }
        let config = Config {
            ports: [
                lan(&[("192.168.0.18", 24), ("fd00::18", 64)], &["192.168.0.1", "fe80::1"]),
                lan(&[("10.0.0.18", 8)], &[]),
            ]
            .into_iter()
            .collect(),
            lines: LINES,
            members: std::iter::empty().collect(),
            vips,
            // No frame waits, so that each can be judged by the input before it.
            announce_rate: u32::MAX,
            peers: [(Port(1), ip("10.0.0.1"))].into_iter().collect(),
            udp_port: limits::UDP_PORT,
            targets: [
                target("192.168.0.1", 0, 100),
                target("2001:db8::1", 0, 250),
                target("10.0.0.1", 1, 1000),
            ]
            .into_iter()
            .collect(),
            witness: Some(WitnessConfig { address: ip(WITNESS), udp: 7007, port: Port(0) }),
        };
        Harness {
            stack: Stack::new(config, 7),
            now: Now::from_secs(1),
            links: [LINK_DOWN; PORTS as usize],
            only_received: true,
            defended_at: BTreeMap::new(),
            last_request: [None, None],
        }
    }

    fn run_program(mut self, program: &[u8]) {
        let mut program = Program(program);
        while let Some(next) = program.0.first() {
            // Sometimes several calls happen before a drain.
            let drains = *next < 0xf0;
            self.step(&mut program);
            if drains {
                self.drain();
            }
        }
        self.drain();
    }

    /// Runs one operation.
    fn step(&mut self, program: &mut Program<'_>) {
        let opcode = program.byte() % 16;
        let argument = program.byte();
        let port = Port(argument % PORTS);
        let at = usize::from(port.0);
        let vip = VipIndex(argument % u8::try_from(VIPS.len()).expect("a few VIPs"));
        // These opcodes only deliver packets.
        self.only_received &= matches!(opcode, 4 | 12 | 13);
        match opcode {
            0 => {
                self.now += Now::from_millis(argument.into());
                self.fire_timer();
            }
            1 => {
                self.now += Now::from_millis(u64::from(argument) * 100);
                self.fire_timer();
            }
            2 => {
                let device = Some(program.byte() % 4).filter(|device| *device > 0).map(mac);
                self.stack.handle_port(self.now, port, device);
                self.links[at].has_device = device.is_some();
                self.links[at].has_carrier &= device.is_some();
            }
            3 => {
                let up = !program.byte().is_multiple_of(4);
                self.stack.handle_carrier(self.now, port, up);
                self.links[at].has_carrier = up;
            }
            4 => self.receive_foreign_packet(port, program),
            5 => self.stack.probe(self.now, vip),
            6 => self.stack.announce(self.now, vip),
            7 => {
                self.stack.withdraw(self.now, vip);
                self.defended_at.remove(&vip.0);
            }
            8 => self.stack.defend(vip, program.byte().is_multiple_of(2)),
            9 => self.stack.learn_member(mac(program.byte())),
            10 => {
                let payload = program.take(usize::from(argument));
                let sent = self.stack.send(self.now, PathEndpoint::Port(port), payload);
                assert_eq!(sent, self.links[at] == LINK_UP && !payload.is_empty());
            }
            11 => {
                let line = Line(argument % LINES);
                let length = usize::from(program.byte());
                let mut bytes = program.take(length);
                while self.stack.handle_serial(line, &mut bytes).is_some() {}
                assert!(self.stack.send(self.now, PathEndpoint::Line(line), &[argument; 9]));
            }
            12 => {
                // An answer to the newest ping or request, intact or damaged.
                let damage = usize::from(program.byte());
                if let Some(mut answer) = self.last_request[at].clone() {
                    turn_into_answer(&mut answer);
                    if let Some(byte) = answer.get_mut(damage) {
                        *byte ^= 1;
                    }
                    self.stack.handle_packet(self.now, port, &super::with_valid_checksums(&answer));
                }
            }
            13 => {
                let length = usize::from(program.byte());
                let frame = program.take(length);
                self.stack.handle_packet(self.now, port, frame);
                self.stack.handle_packet(self.now, port, &super::with_valid_checksums(frame));
            }
            14 => {
                let question = program.take(usize::from(argument));
                let sent = self.stack.send_witness(self.now, question);
                let fits = (1..=limits::DATAGRAM).contains(&question.len());
                assert_eq!(sent, self.links[0] == LINK_UP && fits);
            }
            // A timer that runs late.
            _ => self.now += Now::from_millis(argument.into()),
        }
    }

    /// Runs the timers, and checks that none stays due.
    fn fire_timer(&mut self) {
        self.stack.handle_timer(self.now);
        self.drain();
        // Timers wait for the frames before them.
        self.only_received = false;
        self.stack.handle_timer(self.now);
        self.drain();
        let due = self.stack.poll_deadline();
        assert!(due.is_none_or(|due| due > self.now), "a timer stays due");
    }

    /// Another machine claims or requests a relevant address.
    fn receive_foreign_packet(&mut self, port: Port, program: &mut Program<'_>) {
        let who = mac(program.byte());
        let which = program.byte();
        let about = [VIPS.as_slice(), &["192.168.0.1", "fe80::1", "10.0.0.1", WITNESS]].concat();
        let address = ip(about[usize::from(which & 0x7f) % about.len()]);
        // The highest bit selects a claim instead of a query.
        let frame = match (which & 0x80 == 0, address) {
            (true, _) => packet::query(who, address),
            (false, IpAddr::V4(address)) => packet::announce_request(who, address),
            (false, IpAddr::V6(address)) => packet::advertise(who, address, false),
        };
        self.stack.handle_packet(self.now, port, &frame);
    }

    /// Takes and checks all waiting frames.
    fn drain(&mut self) {
        let mut frames = 0;
        let mut claims: BTreeMap<u8, usize> = BTreeMap::new();
        while let Some(transmit) = self.stack.poll_transmit() {
            frames += 1;
            assert!(frames <= MAX_WAITING, "output without end");
            match transmit {
                Transmit::Port(port, frame) => {
                    if let Some(vip) = self.check_frame(port, &frame) {
                        *claims.entry(vip).or_default() += 1;
                    }
                }
                Transmit::Line(line, bytes) => {
                    assert!(line.0 < LINES);
                    assert!((bytes.first(), bytes.last()) == (Some(&0), Some(&0)));
                }
            }
        }
        if core::mem::replace(&mut self.only_received, true) {
            for (vip, count) in claims {
                assert!(count <= 2, "a received packet caused too many announcements");
                let before = self.defended_at.insert(vip, self.now);
                let quiet = before.is_none_or(|at| self.now - at >= limits::DEFEND_INTERVAL);
                assert!(quiet, "defended twice in a second");
            }
        }
        let mut events = 0;
        while let Some(event) = self.stack.poll_event() {
            events += 1;
            assert!(events <= 2 * VIPS.len() + 3, "events without end");
            match event {
                Event::AddressFree(vip) => assert_eq!(self.stack.foreign_host(vip), None),
                Event::AddressTaken(vip, address, mac) => {
                    assert_eq!(self.stack.foreign_host(vip), Some((address, mac)));
                    assert!(mac.is_station());
                }
                Event::Conflict(vip, _, mac) => {
                    assert!(
                        self.stack.is_announced(vip),
                        "a conflict for a VIP that is not announced"
                    );
                    assert!(mac.is_station());
                }
                Event::Answered { sent, .. } => assert!(sent <= self.now, "from the future"),
            }
        }
    }

    /// Checks one frame. Returns the VIP that it announces, if any.
    fn check_frame(&mut self, port: Port, frame: &[u8]) -> Option<u8> {
        let at = usize::from(port.0);
        assert_eq!(self.links[at], LINK_UP, "a frame was sent on a port without a link");
        assert!((ethernet::SHORTEST..=limits::PACKET).contains(&frame.len()));
        let received = packet::parse(frame).expect("we send nothing malformed");
        match received.packet {
            Packet::Claim { address, mac, replaces } => {
                assert_eq!(mac, received.source, "claimed for another station");
                assert!(replaces);
                let vip = (0..).zip(VIPS).find(|(_, vip)| ip(vip) == address);
                // A request for a next hop's address also announces the node's static address.
                let (vip, _) = vip?;
                assert!(
                    self.stack.is_announced(VipIndex(vip)),
                    "a frame claims a VIP that is not announced"
                );
                Some(vip)
            }
            Packet::Other | Packet::Datagram(_) => {
                self.last_request[at] = Some(frame.to_vec());
                None
            }
            Packet::Query { .. } | Packet::Heartbeat(_) | Packet::Part(_) => None,
            Packet::EchoReply(_) => panic!("the stack must not answer pings"),
        }
    }
}

/// Turns a ping or request into its answer, with sender and receiver swapped.
fn turn_into_answer(frame: &mut [u8]) {
    // Offsets in an IPv4 or IPv6 frame, and the ICMP type of an echo reply.
    let (addresses, protocol, body, reply) = match frame[12..14] {
        [0x08, 0x00] => (26..34, 23, 34, 0),
        _ => (22..54, 20, 54, 129),
    };
    frame[..12].rotate_left(6);
    let half = addresses.len() / 2;
    frame[addresses].rotate_left(half);
    // 17 is UDP, whose ports are swapped.
    if frame[protocol] == 17 {
        frame[body..body + 4].rotate_left(2);
    } else {
        frame[body] = reply;
    }
}

/// Useful programs, as a base for mutations.
fn programs() -> Vec<Vec<u8>> {
    // Each operation is an opcode of `step`, followed by its arguments.
    let up = [2, 0, 1, 3, 0, 1, 2, 1, 2, 3, 1, 1];
    let resolve = [4, 0, 9, 0x84, 4, 0, 9, 0x85, 4, 1, 9, 0x86];
    let takeover = [5, 0, 0, 30, 0, 30, 0, 40, 6, 0, 8, 0, 0, 1, 60, 1, 255];
    let rivals = [9, 0, 5, 4, 0, 5, 0x80, 4, 0, 7, 0x80, 5, 2, 4, 0, 7, 0x82, 1, 40, 1, 40];
    let pings = [0, 100, 12, 0, 0xff, 0, 100, 12, 0, 50, 12, 1, 0xff];
    let gone = [3, 0, 0, 1, 50, 3, 0, 1, 7, 0, 1, 100];
    let beats = [10, 4, 1, 2, 3, 4, 11, 0, 5, 0, 1, 1, 1, 0];
    let questions = [14, 3, 1, 2, 3, 4, 0, 9, 0x87, 14, 2, 1, 2, 0, 50, 3, 0, 0, 14, 1, 1];
    let parts: [&[u8]; 7] = [&resolve, &takeover, &rivals, &pings, &gone, &beats, &questions];
    let mut programs: Vec<Vec<u8>> = parts.map(|part| [&up, part].concat()).to_vec();
    programs.push([&up[..], &parts.concat()].concat());
    programs
}
