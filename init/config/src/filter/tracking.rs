//! The packets that connection tracking skips, so that a full table stops none of them: the node's own
//! TCP, its listeners' clients, and the balancers' connections.

use core::net::IpAddr;
use std::collections::BTreeSet;

use kodo_settings::filter::Chain;

use super::implied;
use super::rules::{Rules, and, sockets};
use super::traffic::{Traffic, any, family};
use super::values::Ports;
use crate::cluster::Protocol;

const SKIP: &str = "notrack accept";
/// The balancers' connection table.
const IPVS: Ports = Ports(8848, 8850);

impl Rules<'_> {
    /// The TCP and UDP ports that are not tracked on an address whose other ports are.
    fn served(&self, address: IpAddr) -> [Vec<Ports>; 2] {
        let ftp = Ports::each(crate::ipvs::ftp_ports(&self.cluster.balancers));
        let kinds: [fn(&Traffic) -> &[Ports]; 2] = [|it| &it.tcp, |it| &it.udp];
        kinds.map(|ports| {
            let is_tracked = |own: &Ports| {
                own.meet(&ftp)
                    || self
                        .filter
                        .nat
                        .iter()
                        .any(|it| it.address == address && own.meet(ports(&it.traffic)))
            };
            self.listeners
                .iter()
                .filter(|it| it.traffic.reaches(address))
                .flat_map(|it| ports(&it.traffic))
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
        let open = filter.allowed.iter().filter(|it| {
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
            self.add(
                line,
                "the node's own",
                and(all.chain(sockets(far, "udp", &implied::vital_servers(cluster))), is_local),
                SKIP,
            );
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
            self.add(
                line,
                "real servers",
                ['s', 'd'].map(|side| sockets(side, name, &all)).concat(),
                SKIP,
            );
        }
    }
}
