//! Sends the first packets of connections through a router, and records how each one arrives.
//!
//! The router is a network namespace with a firewall's rules, or a node.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::time::{Duration, Instant};

use rustix::net::{AddressFamily, SocketType, ipproto};

use crate::hosts::Host;
use crate::load::checksum;

/// ICMP.
pub const ICMP: u8 = 1;
/// TCP.
pub const TCP: u8 = 6;
/// UDP.
pub const UDP: u8 = 17;
const FIRST_PORT: u16 = 20_000;

/// The first packet of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Probe {
    /// The LAN on which it is sent, from 0.
    pub lan: usize,
    /// Its source.
    pub from: Ipv4Addr,
    /// Its destination. ICMP ignores the port.
    pub to: SocketAddrV4,
    /// Its IP protocol.
    pub protocol: u8,
    /// Its class of service.
    pub dscp: u8,
}

/// How a packet has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// The position of the host in [`arrivals`].
    pub host: usize,
    /// Its source.
    pub from: Ipv4Addr,
    /// Its destination. For ICMP, the port is 0.
    pub to: SocketAddrV4,
}

impl Probe {
    /// The packet. Its number is in the IP header's identifier, and selects its source port.
    fn encode(self, number: u16) -> Vec<u8> {
        let port = FIRST_PORT + number;
        let addresses = [self.from.octets(), self.to.ip().octets()].concat();
        let ports = [port.to_be_bytes(), self.to.port().to_be_bytes()].concat();
        // An echo request, a SYN or an empty datagram, and the offset of its checksum.
        let (mut payload, sum_at) = match self.protocol {
            ICMP => ([&[8, 0, 0, 0][..], &port.to_be_bytes(), &[0, 0]].concat(), 2),
            TCP => ([&ports[..], &[0; 8], &[0x50, 2, 0xff, 0xff, 0, 0, 0, 0]].concat(), 16),
            _ => ([&ports[..], &[0, 8, 0, 0]].concat(), 6),
        };
        let length = u8::try_from(payload.len()).expect("a short packet");
        let pseudo_header = [&addresses[..], &[0, self.protocol, 0, length]].concat();
        let sum = checksum(
            &[if self.protocol == ICMP { &[][..] } else { &pseudo_header }, &payload].concat(),
        );
        payload[sum_at..sum_at + 2].copy_from_slice(&sum);
        // The kernel fills in length and checksum, and replaces an identifier of 0.
        let start = [0x45, self.dscp << 2, 0, 0];
        [
            &start[..],
            &(number + 1).to_be_bytes(),
            &[0, 0, 64, self.protocol, 0, 0],
            &addresses,
            &payload,
        ]
        .concat()
    }
}

/// Lets a host record the packets that get to this hook, and drop them. Earlier records are
/// removed.
pub fn start_recording(host: &Host, hook: &str) {
    host.run_with_input(
        "nft -f -",
        &format!(
            "table ip record\ndelete table ip record\ntable ip record {{\n\
             set seen {{ typeof ip id . ip saddr . ip daddr . th dport; flags dynamic; size 65535; }}\n\
             set pings {{ typeof ip id . ip saddr . ip daddr; flags dynamic; size 65535; }}\n\
             chain last {{ type filter hook {hook} priority 300; policy drop\n\
             th dport < {FIRST_PORT} meta l4proto {{ tcp, udp }} add @seen {{ ip id . ip saddr . ip daddr . th dport }}\n\
             icmp type echo-request add @pings {{ ip id . ip saddr . ip daddr }}\n}}\n}}\n"
        ),
    );
}

/// Sends each packet from the host of its LAN to that LAN's router.
pub fn send(lans: &[(&Host, Ipv4Addr)], probes: &[Probe]) {
    for (lan, (host, router)) in lans.iter().enumerate() {
        let raw = host.enter(|| {
            rustix::net::socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::RAW))
        });
        let socket = UdpSocket::from(raw.expect("a raw socket"));
        for (number, probe) in (0..).zip(probes).filter(|(_, probe)| probe.lan == lan) {
            socket.send_to(&probe.encode(number), (*router, 0)).expect("sent");
        }
    }
}

/// What these hosts have recorded, by the number of the packet.
pub fn arrivals(hosts: &[&Host]) -> BTreeMap<usize, Arrival> {
    let mut all = BTreeMap::new();
    for (host, recorder) in hosts.iter().enumerate() {
        let listing = recorder.run_with_input("nft -n list table ip record", "");
        for elements in
            listing.split("elements = {").skip(1).filter_map(|rest| rest.split('}').next())
        {
            for element in elements.split(',') {
                let fields: Vec<_> = element.trim().split(" . ").collect();
                let [from, to] = [1, 2].map(|field| fields[field].parse().expect("an address"));
                let to = SocketAddrV4::new(
                    to,
                    fields.get(3).map_or(0, |port| port.parse().expect("a port")),
                );
                let identifier: usize = fields[0].parse().expect("an identifier");
                all.insert(identifier.wrapping_sub(1), Arrival { host, from, to });
            }
        }
    }
    all
}

/// A router with one host on each of its LANs, all in network namespaces.
#[derive(Debug)]
pub struct RouterFixture {
    /// Its interfaces are `eth0`, `eth1` and so on, in the link groups that a node gives its ports.
    pub router: Host,
    hosts: Vec<(Host, Ipv4Addr)>,
}

impl RouterFixture {
    /// Each LAN is given by the addresses of the router and those of its host, all with a prefix
    /// of 24. The first host is the router's default gateway.
    pub fn new(lans: &[(&[&str], &[&str])]) -> RouterFixture {
        let router = Host::alone();
        let mut hosts = Vec::new();
        for (lan, (own, others)) in lans.iter().enumerate() {
            let host = Host::alone();
            let name = format!("eth{lan}");
            router.link(&host, &name);
            router.ip(&format!("link set {name} group {}", lan + 1));
            for (end, addresses) in [(&router, own), (&host, others)] {
                addresses
                    .iter()
                    .for_each(|address| end.ip(&format!("address add {address}/24 dev {name}")));
            }
            hosts.push((host, own[0].parse().expect("an address")));
        }
        router.ip(&format!("route add default via {}", lans[0].1[0]));
        router.sysctl("ipv4/ip_forward", "1");
        RouterFixture { router, hosts }
    }

    /// Loads rules with this command, and returns what becomes of the packets. The router is the
    /// last host.
    pub fn try_rules(
        &self,
        command: &str,
        rules: &str,
        probes: &[Probe],
    ) -> BTreeMap<usize, Arrival> {
        self.router.run_with_input("nft -f -", "flush ruleset\n");
        self.router.run_with_input(command, rules);
        let flush =
            || kodo_sys::conntrack::ConntrackSocket::open(Duration::from_secs(5))?.flush(0, 0);
        self.router.enter(flush).expect("an empty table");
        let mut recorders: Vec<_> = self.hosts.iter().map(|(host, _)| host).collect();
        recorders.iter().for_each(|host| start_recording(host, "prerouting"));
        start_recording(&self.router, "input");
        recorders.push(&self.router);
        // Counts the packets that arrive, and those that are forwarded (TTL 63).
        let counters = "table ip count {\nchain first { type filter hook prerouting priority -400; counter; }\n\
                        chain last { type filter hook postrouting priority 400; ip ttl 63 counter; }\n}\n";
        self.router.run_with_input("nft -f -", counters);
        send(&self.hosts.iter().map(|(host, router)| (host, *router)).collect::<Vec<_>>(), probes);
        // Waits until the router has seen every probe, and the hosts every forwarded one.
        let began = Instant::now();
        loop {
            let listing = self.router.run_with_input("nft list table ip count", "");
            let counts = listing
                .split("packets ")
                .skip(1)
                .filter_map(|rest| rest.split(' ').next()?.parse().ok());
            let counts: Vec<usize> = counts.collect();
            let arrived = arrivals(&recorders);
            if counts
                == [
                    probes.len(),
                    arrived.values().filter(|arrival| arrival.host < self.hosts.len()).count(),
                ]
            {
                return arrived;
            }
            assert!(
                began.elapsed() < Duration::from_secs(20),
                "packets are missing: {counts:?}\n{rules}"
            );
        }
    }
}
