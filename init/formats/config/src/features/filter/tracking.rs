//! The packets that connection tracking skips, so that a full table stops none of them: the node's
//! own TCP, its listeners' clients, and the balancers' connections.

use core::net::IpAddr;
use std::collections::BTreeSet;

use kodo_settings::balancer::Protocol;
use kodo_settings::filter::Chain;

use super::condition::{Action, Condition, Side, and, any_of, sockets};
use super::implied;
use super::rules::{EPHEMERAL, Rules};
use crate::cluster::filter::{IpProtocol, Nat, Ports};
use kodo_settings::balancer;

/// The balancers' connection table.
const IPVS: Ports = Ports(8848, 8850);

impl Rules<'_> {
    /// The TCP ports and the UDP ports of the listeners on `address` that skip connection tracking.
    /// Ports that FTP or port forwarding uses stay tracked, and are left out.
    pub(super) fn untracked_ports(&self, address: IpAddr) -> [Vec<Ports>; 2] {
        let ftp = Ports::each(balancer::ftp_ports(&self.cluster.balancers));
        [0, 1].map(|protocol| {
            let is_tracked = |own: &Ports| {
                own.overlaps_any(&ftp)
                    || self.filter.nat.iter().any(|nat| {
                        nat.address == address
                            && nat.to.is_some()
                            && own.overlaps_any(nat.traffic.ports()[protocol])
                    })
            };
            self.listeners
                .iter()
                .filter(|listener| listener.traffic.reaches(address))
                .flat_map(|listener| listener.traffic.ports()[protocol])
                .copied()
                .filter(|range| !is_tracked(range))
                .collect()
        })
    }

    /// The largest range of ports from 1024 on that source NAT may use on `address`. It avoids the
    /// untracked ports, because replies to those would not be translated.
    pub(super) fn free_ports(&self, address: IpAddr) -> Option<Ports> {
        let mut taken = [
            self.untracked_ports(address).concat(),
            vec![Ports(0, 1023), Ports(u16::MAX, u16::MAX)],
        ]
        .concat();
        taken.sort();
        let gaps = taken.windows(2).map(|pair| {
            let Ports(_, end) = pair[0];
            let Ports(next, _) = pair[1];
            Ports(end.saturating_add(1).max(1024), next - 1)
        });
        gaps.filter(|&Ports(first, last)| first < last)
            .max_by_key(|&Ports(first, last)| last - first)
    }

    /// Adds the rules of the raw chains, which decide which packets skip connection tracking.
    pub(super) fn exempt_from_tracking(&mut self) {
        let cluster = self.cluster;
        let filter = self.filter;
        let line = self.filter.lines.own;
        let ftp = cluster
            .balancers
            .iter()
            .filter(|balancer| balancer.protocol == Protocol::Ftp)
            .map(|balancer| balancer.address);
        let tracked: BTreeSet<_> = filter.nat.iter().map(|nat| nat.address).chain(ftp).collect();
        let open = filter.allowed().filter(|rule| {
            !rule.forward
                && rule.traffic.from.is_empty()
                && rule.traffic.to.is_empty()
                && rule.traffic.lans[0].is_none()
        });
        let udp = self
            .listeners
            .iter()
            .map(|listener| &listener.traffic)
            .chain(open.map(|rule| &rule.traffic))
            .flat_map(|traffic| traffic.udp.clone());
        let udp: Vec<_> = udp
            .filter(|ports| *ports != Ports::ALL)
            .chain([IPVS])
            .chain(Ports::each([cluster.udp_port]))
            .collect();
        for (chain, own, is_local) in [
            (Chain::RawInput, Side::Destination, &[Condition::NotRouted][..]),
            (Chain::RawOutput, Side::Source, &[]),
        ] {
            self.chain = chain;
            for address in &tracked {
                let vip = Condition::Address(own, vec![(*address).into()]);
                let [tcp, udp] = self.untracked_ports(*address);
                let listeners =
                    [(IpProtocol::TCP, tcp), (IpProtocol::UDP, udp)].map(|(protocol, ports)| {
                        vec![vip.clone(), Condition::Port(protocol, own, ports)]
                    });
                self.add(line, "listeners", listeners.into(), Action::SkipTracking);
                self.add(line, "NAT or FTP", any_of([vip]), Action::Accept);
            }
            let own_udp = |ports| Condition::Port(IpProtocol::UDP, own, ports);
            let mut all =
                any_of([Condition::NotProtocol(vec![IpProtocol::UDP]), own_udp(udp.clone())]);
            // A service may ask from any port, and only tracking admits the answers to those.
            let vital = sockets(IpProtocol::UDP, own.opposite(), &implied::vital_servers(cluster));
            all.extend(and(vital, &[own_udp(vec![EPHEMERAL])]));
            // BFD is never answered, so a full table would evict its entry.
            if chain == Chain::RawOutput && !cluster.bgp.is_empty() {
                all.push(vec![Condition::Port(
                    IpProtocol::UDP,
                    Side::Destination,
                    Ports::each(implied::BFD),
                )]);
            }
            self.add(line, "the node's own", and(all, is_local), Action::SkipTracking);
        }
        self.chain = Chain::RawInput;
        for (protocol, number) in
            [(Protocol::Tcp, IpProtocol::TCP), (Protocol::Udp, IpProtocol::UDP)]
        {
            let mut all: Vec<_> = cluster
                .balancers
                .iter()
                .filter(|balancer| balancer.protocol == protocol)
                .flat_map(implied::reply_sources)
                .collect();
            all.retain(|server| {
                !filter.nat.iter().filter_map(|nat| nat.to).any(|target| {
                    target.address == server.ip()
                        && target.port.is_none_or(|port| port == server.port())
                })
            });
            // A server may send its own requests from the port on which it serves, as NTP and SIP
            // do.
            all.retain(|server| {
                protocol != Protocol::Udp
                    || !filter
                        .nat
                        .iter()
                        .flat_map(Nat::inside)
                        .any(|hosts| hosts.0.contains(server.ip()))
            });
            self.add(
                line,
                "real servers",
                [Side::Source, Side::Destination].map(|side| sockets(number, side, &all)).concat(),
                Action::SkipTracking,
            );
        }
    }
}
