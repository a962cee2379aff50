//! The packets that connection tracking skips, so that a full table stops none of them: the node's own
//! TCP, its listeners' clients, and the balancers' connections.

use core::net::IpAddr;
use std::collections::BTreeSet;

use kodo_settings::filter::Chain;

use super::implied;
use super::nat::Nat;
use super::rules::{EPHEMERAL, Rules, and, sockets};
use super::traffic::{any, family};
use super::values::Ports;
use crate::cluster::Protocol;

const SKIP: &str = "notrack accept";
/// The balancers' connection table.
const IPVS: Ports = Ports(8848, 8850);

impl Rules<'_> {
    /// The TCP and UDP ports that are not tracked on an address whose other ports are.
    pub(super) fn served(&self, address: IpAddr) -> [Vec<Ports>; 2] {
        let ftp = Ports::each(crate::ipvs::ftp_ports(&self.cluster.balancers));
        [0, 1].map(|protocol| {
            let is_tracked = |own: &Ports| {
                own.meet(&ftp)
                    || self.filter.nat.iter().any(|it| {
                        it.address == address
                            && it.to.is_some()
                            && own.meet(it.traffic.ports()[protocol])
                    })
            };
            self.listeners
                .iter()
                .filter(|it| it.traffic.reaches(address))
                .flat_map(|it| it.traffic.ports()[protocol])
                .copied()
                .filter(|it| !is_tracked(it))
                .collect()
        })
    }

    /// The largest range from 1024 on without those: answers to them would not be translated.
    pub(super) fn free_ports(&self, address: IpAddr) -> Option<Ports> {
        let mut taken =
            [self.served(address).concat(), vec![Ports(0, 1023), Ports(u16::MAX, u16::MAX)]]
                .concat();
        taken.sort();
        let gaps = taken
            .windows(2)
            .map(|pair| Ports(pair[0].1.saturating_add(1).max(1024), pair[1].0 - 1));
        gaps.filter(|it| it.0 < it.1).max_by_key(|it| it.1 - it.0)
    }

    pub(super) fn exempt_from_tracking(&mut self) {
        let (cluster, filter, line) = (self.cluster, self.filter, self.filter.lines.own);
        let ftp =
            cluster.balancers.iter().filter(|it| it.protocol == Protocol::Ftp).map(|it| it.address);
        let tracked = BTreeSet::from_iter(filter.nat.iter().map(|it| it.address).chain(ftp));
        let open = filter.allowed().filter(|it| {
            !it.forward
                && it.traffic.from.is_empty()
                && it.traffic.to.is_empty()
                && it.traffic.lans[0].is_none()
        });
        let udp = self
            .listeners
            .iter()
            .map(|it| &it.traffic)
            .chain(open.map(|it| &it.traffic))
            .flat_map(|it| it.udp.clone());
        let udp = Vec::from_iter(
            udp.filter(|it| *it != Ports::ALL).chain([IPVS]).chain(Ports::each([cluster.udp_port])),
        );
        for (chain, own, far, is_local) in [
            (Chain::RawInput, 'd', 's', "fib daddr type != unicast"),
            (Chain::RawOutput, 's', 'd', ""),
        ] {
            self.chain = chain;
            for address in &tracked {
                let (vip, [tcp, udp]) =
                    (format!("{} {own}addr {address}", family(*address)), self.served(*address));
                self.add(
                    line,
                    "listeners",
                    any(&format!("{vip} tcp {own}port"), tcp)
                        .into_iter()
                        .chain(any(&format!("{vip} udp {own}port"), udp)),
                    SKIP,
                );
                self.add(line, "NAT or FTP", [vip], "accept");
            }
            let all = ["meta l4proto != udp".to_owned()]
                .into_iter()
                .chain(any(&format!("udp {own}port"), &udp));
            // A service may ask from any port, and only tracking admits the answers to those.
            let vital = and(
                sockets(far, "udp", &implied::vital_servers(cluster)),
                &format!("udp {own}port {EPHEMERAL}"),
            );
            // BFD is never answered, so a full table would evict its entry.
            let bfd = any("udp dport", implied::BFD)
                .filter(|_| chain == Chain::RawOutput && !cluster.bgp.is_empty());
            self.add(line, "the node's own", and(all.chain(vital).chain(bfd), is_local), SKIP);
        }
        self.chain = Chain::RawInput;
        for (protocol, name) in [(Protocol::Tcp, "tcp"), (Protocol::Udp, "udp")] {
            let mut all = Vec::from_iter(
                cluster
                    .balancers
                    .iter()
                    .filter(|it| it.protocol == protocol)
                    .flat_map(implied::answerers),
            );
            all.retain(|server| {
                !filter.nat.iter().filter_map(|it| it.to).any(|it| {
                    it.address == server.ip() && it.port.is_none_or(|port| port == server.port())
                })
            });
            // A server may send its own requests from the port on which it serves, as NTP and SIP do.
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
                ['s', 'd'].map(|side| sockets(side, name, &all)).concat(),
                SKIP,
            );
        }
    }
}
