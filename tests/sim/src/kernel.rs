//! The parts of a machine beside PID 1: the address table, the gates, the kernel's IP stack, the
//! helpers' queues and the service processes.
//!
//! Owns their state in one incarnation of a machine. It never uses the node's state: a stuck PID 1
//! is silenced by the last deadlines of its gates.

use core::net::Ipv4Addr;
use core::time::Duration;
use std::collections::VecDeque;

use kodo_node::io::{Action, Token};

use crate::clock::At;
use crate::cluster;
use crate::gate::{Gate, Verdict};
use crate::host::HOST;
use crate::packet::{self, Arp, Mac, Packet};
use crate::plan::ClusterPlan;

/// The kernel of one incarnation.
#[derive(Debug)]
pub(crate) struct Kernel {
    /// Hardware address of the LAN port.
    mac: Mac,
    own: Ipv4Addr,
    /// By group: whether its VIP is in the address table.
    pub(crate) bound: Vec<bool>,
    /// The same, without VIPs that stay only for old connections.
    pub(crate) held: Vec<bool>,
    /// By group: whether its VIP on the second LAN is bound. With a router, the first is the
    /// active-active VIP.
    pub(crate) inside: Vec<bool>,
    /// By VIP. The VIPs on the second LAN come last.
    pub(crate) gates: Vec<Gate>,
    /// Requests to the net helper, oldest first.
    pub(crate) net: VecDeque<(Token, Action)>,
    /// By group: its service. The agent comes last.
    pub(crate) services: Vec<Service>,
    pub(crate) speaker: crate::router::Speaker,
    pub(crate) checker: crate::servers::ServerChecker,
}

/// The processes of a service.
#[derive(Clone, Debug, Default)]
pub(crate) struct Service {
    pub(crate) process: Option<Process>,
    /// Requested kills of a process that cannot be killed.
    pub(crate) kills: Vec<Token>,
    pub(crate) generation: u32,
    /// The request of a running hook.
    pub(crate) hook: Option<Token>,
}

/// The service's process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Process {
    /// Its number. Exits of earlier processes do not concern it.
    pub(crate) generation: u32,
    /// When it begins to answer.
    pub(crate) ready: At,
    /// It may act as the owner. Where there are roles, it is the promoted instance.
    pub(crate) promoted: bool,
}

impl Kernel {
    pub(crate) fn new(mac: Mac, own: Ipv4Addr, plan: &ClusterPlan) -> Kernel {
        let groups = plan.group_count();
        Kernel {
            mac,
            own,
            bound: vec![false; groups],
            inside: vec![false; groups],
            held: vec![false; groups],
            gates: vec![Gate::default(); 2 * groups],
            net: VecDeque::new(),
            services: vec![Service::default(); plan.services()],
            speaker: Default::default(),
            checker: Default::default(),
        }
    }

    /// Resets the state for a new incarnation.
    pub(crate) fn reset(&mut self) {
        self.bound.fill(false);
        self.inside.fill(false);
        self.held.fill(false);
        self.gates.fill(Gate::default());
        self.net.clear();
        (self.speaker, self.checker) = Default::default();
        self.services.fill(Service::default());
    }

    /// Whether a group's VIP on the second LAN answers at this time of the machine's own clock.
    pub(crate) fn answers_on_second_lan(&self, group: usize, local: Duration) -> bool {
        self.inside[group] && self.gates[self.inside.len() + group].is_open(local)
    }

    /// Whether the gate of a group's VIP is open at this time of the machine's own clock.
    pub(crate) fn is_gate_open(&self, group: usize, local: Duration) -> bool {
        self.gates.get(group).is_some_and(|gate| gate.is_open(local))
    }

    /// The answer of the kernel, or of the service, to a frame on the LAN port.
    pub(crate) fn answer(
        &self,
        local: Duration,
        frame: &[u8],
        serving: impl Fn(usize) -> bool,
    ) -> Option<Vec<u8>> {
        let to = packet::source(frame);
        let vip = |address| {
            let is_answered =
                |group: &usize| self.bound[*group] && self.is_gate_open(*group, local);
            cluster::group_of(address).filter(is_answered)
        };
        let mine = |address| address == self.own || vip(address).is_some();
        match packet::parse(frame) {
            Packet::Arp(question) if question.request && mine(question.target) => {
                // A gratuitous request asks about the asker's own address: no answer.
                (question.sender != question.target).then(|| {
                    let answer = Arp {
                        request: false,
                        mac: self.mac,
                        sender: question.target,
                        target: question.sender,
                    };
                    packet::arp(to, answer, question.mac)
                })
            }
            Packet::EchoRequest(ip) if mine(ip.destination) => {
                Some(packet::echo_reply(to, self.mac, &ip))
            }
            Packet::Client(ip, false, number) => {
                let group = cluster::group_of(ip.destination)?;
                match self.gates[group].verdict(local, to) {
                    Verdict::Accept => (self.bound[group] && serving(group)).then(|| {
                        packet::client((HOST, self.mac), ip.destination, ip.source, true, number)
                    }),
                    Verdict::Forward(next) => Some([&next, &self.mac, &frame[12..]].concat()),
                    Verdict::Drop => None,
                }
            }
            _ => None,
        }
    }

    /// Whether the gate lets a frame of PID 1 out. PID 1 may ask about a VIP at any time.
    pub(crate) fn allows_outgoing(&self, local: Duration, frame: &[u8]) -> bool {
        let Packet::Arp(arp) = packet::parse(frame) else {
            return true;
        };
        cluster::group_of(arp.sender)
            .is_none_or(|group| self.gates.get(group).is_some_and(|gate| gate.announces(local)))
    }

    /// Whether PID 1's packet socket lets a frame through.
    pub(crate) fn reaches_pid1(frame: &[u8]) -> bool {
        matches!(
            packet::parse(frame),
            Packet::Heartbeat | Packet::Arp(_) | Packet::EchoReply(_) | Packet::Udp(..)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAC: Mac = [2, 0, 0, 0, 0, 1];
    const OTHER: Mac = [2, 0, 0, 0, 0, 2];
    const OWN: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 18);
    const CLIENT: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 100);

    fn open_until(until: Duration) -> Gate {
        Gate::new(kodo_node::io::GateSetting { until, ..Default::default() }, Duration::ZERO)
    }

    fn question(target: Ipv4Addr) -> Vec<u8> {
        let arp = Arp { request: true, mac: OTHER, sender: CLIENT, target };
        packet::arp(packet::BROADCAST, arp, [0; 6])
    }

    #[test]
    fn vip_answers_only_while_bound_and_its_gate_is_open() {
        let early = Duration::from_millis(9);
        let late = Duration::from_millis(10);
        let vip = cluster::vip(0);
        let mut kernel = Kernel::new(MAC, OWN, &crate::scenario::fault_free_plan(1).cluster);
        kernel.gates[0] = open_until(late);
        let request = packet::client((MAC, OTHER), CLIENT, vip, false, 1);
        let answers = |kernel: &Kernel, at, frame: &[u8], serves: bool| {
            kernel.answer(at, frame, |_| serves).is_some()
        };
        assert!(answers(&kernel, early, &question(OWN), false));
        assert!(!answers(&kernel, early, &question(vip), false));
        assert!(!answers(&kernel, early, &request, true), "not bound");
        kernel.bound[0] = true;
        assert!(answers(&kernel, early, &question(vip), false));
        assert!(!answers(&kernel, early, &request, false), "nobody listens");
        assert!(answers(&kernel, early, &request, true));
        // The gate closes by itself, for the VIP only.
        assert!(!answers(&kernel, late, &request, true));
        assert!(!answers(&kernel, late, &question(vip), true));
        assert!(answers(&kernel, late, &question(OWN), true));
    }

    #[test]
    fn closed_gate_blocks_announcements_but_not_arp_probes() {
        let vip = cluster::vip(0);
        let mut kernel = Kernel::new(MAC, OWN, &crate::scenario::fault_free_plan(1).cluster);
        kernel.gates[0] = open_until(Duration::from_millis(10));
        let early = Duration::ZERO;
        let late = Duration::from_millis(10);
        let arp_from = |sender| {
            let arp = Arp { request: true, mac: MAC, sender, target: vip };
            packet::arp(packet::BROADCAST, arp, [0; 6])
        };
        assert!(kernel.allows_outgoing(early, &arp_from(vip)));
        assert!(!kernel.allows_outgoing(late, &arp_from(vip)), "an announcement");
        assert!(kernel.allows_outgoing(late, &arp_from(Ipv4Addr::UNSPECIFIED)));
        assert!(kernel.allows_outgoing(late, &arp_from(OWN)));
    }
}
