//! The packets that connection tracking skips, so that a full table stops none of them: the node's
//! own TCP, its listeners' clients, and the balancers' connections.

use core::net::IpAddr;
use std::collections::BTreeSet;

use kodo_settings::balancer::Protocol;
use kodo_settings::filter::Chain;

use super::condition::{Action, Condition, PacketSide, any_of, narrow, select_sockets};
use super::implied;
use super::rules::{EPHEMERAL_PORTS, RuleBuilder};
use crate::cluster::filter::{IpProtocol, Nat, PortRange};
use kodo_settings::balancer;

/// The UDP ports on which nodes replicate the balancers' connection table.
const IPVS_SYNC_PORTS: PortRange = PortRange(8848, 8850);

impl RuleBuilder<'_> {
    /// The TCP ports and the UDP ports of the listeners on `address` that skip connection tracking.
    /// Ports that FTP or port forwarding uses stay tracked, and are left out.
    pub(super) fn untracked_ports(&self, address: IpAddr) -> [Vec<PortRange>; 2] {
        let ftp = PortRange::each(balancer::ftp_ports(&self.cluster.balancers));
        [0, 1].map(|protocol| {
            let is_tracked = |own: &PortRange| {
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
    pub(super) fn free_ports(&self, address: IpAddr) -> Option<PortRange> {
        let mut taken = [
            self.untracked_ports(address).concat(),
            vec![PortRange(0, 1023), PortRange(u16::MAX, u16::MAX)],
        ]
        .concat();
        taken.sort();
        let gaps = taken.windows(2).map(|pair| {
            let PortRange(_, end) = pair[0];
            let PortRange(next, _) = pair[1];
            PortRange(end.saturating_add(1).max(1024), next - 1)
        });
        gaps.filter(|&PortRange(first, last)| first < last)
            .max_by_key(|&PortRange(first, last)| last - first)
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
        // NAT and FTP need connection tracking on their addresses.
        let tracked: BTreeSet<_> = filter.nat.iter().map(|nat| nat.address).chain(ftp).collect();
        let open = filter.allow_rules().filter(|rule| {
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
            .filter(|ports| *ports != PortRange::ALL)
            .chain([IPVS_SYNC_PORTS])
            .chain(PortRange::each([cluster.udp_port]))
            .collect();
        // The node's own traffic, in both directions.
        for (chain, own_side, is_local) in [
            (Chain::RawInput, PacketSide::Destination, &[Condition::NotRouted][..]),
            (Chain::RawOutput, PacketSide::Source, &[]),
        ] {
            self.chain = chain;
            for address in &tracked {
                let vip = Condition::Address(own_side, vec![(*address).into()]);
                let [tcp, udp] = self.untracked_ports(*address);
                let listeners =
                    [(IpProtocol::TCP, tcp), (IpProtocol::UDP, udp)].map(|(protocol, ports)| {
                        vec![vip.clone(), Condition::Port(protocol, own_side, ports)]
                    });
                self.add(line, "listeners", listeners.into(), Action::SkipTracking);
                self.add(line, "NAT or FTP", any_of([vip]), Action::Accept);
            }
            let own_udp = |ports| Condition::Port(IpProtocol::UDP, own_side, ports);
            let mut all =
                any_of([Condition::NotProtocol(vec![IpProtocol::UDP]), own_udp(udp.clone())]);
            // A service may ask from any port, and only tracking admits the answers to those.
            let vital = select_sockets(
                IpProtocol::UDP,
                own_side.opposite(),
                &implied::vital_servers(cluster),
            );
            all.extend(narrow(vital, &[own_udp(vec![EPHEMERAL_PORTS])]));
            // BFD is never answered, so a full table would evict its entry.
            if chain == Chain::RawOutput && !cluster.bgp.is_empty() {
                all.push(vec![Condition::Port(
                    IpProtocol::UDP,
                    PacketSide::Destination,
                    PortRange::each(implied::BFD),
                )]);
            }
            self.add(line, "the node's own", narrow(all, is_local), Action::SkipTracking);
        }
        // The traffic of real servers, unless NAT applies to it.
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
                        .flat_map(Nat::inside_hosts)
                        .any(|hosts| hosts.0.contains(server.ip()))
            });
            self.add(
                line,
                "real servers",
                [PacketSide::Source, PacketSide::Destination]
                    .map(|side| select_sockets(number, side, &all))
                    .concat(),
                Action::SkipTracking,
            );
        }
    }
}
