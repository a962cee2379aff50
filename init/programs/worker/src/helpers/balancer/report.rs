//! What the helper reads from the kernel every second, and tells the API and the log.

use std::collections::BTreeMap;
use std::os::fd::AsFd as _;
use std::time::Duration;

use kodo_api::{Limit, LimitKind};
use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::UnservedCounts;
use kodo_node::status::{Name, name};
use kodo_processes::admin::{BalancerStates, FromNode};
use kodo_processes::balancer::FromBalancer;
use kodo_processes::checker::target;
use kodo_processes::sizes::MachineLimits;
use kodo_settings::balancer::Protocol;
use kodo_settings::network::Mac;
use kodo_sys::netlink::RouteSocket;
use kodo_sys::{Result, inventory};

use super::{Helper, TIMEOUT, rules};
use crate::helpers::unknown_servers;

impl Helper {
    /// Reads the connection counts from the kernel, and sends them with the servers' states to the
    /// admin process if anything has changed. Also uses the counts to notice a lagging or full
    /// table, and logs outages.
    pub(super) fn report(&mut self, now: Duration) -> Result<()> {
        let mut balancers = Vec::new();
        let mut entries = 0;
        for balancer in &self.setup.balancers {
            let loads = self.ipvs.servers(rules::key(balancer)).unwrap_or_default();
            entries += loads
                .iter()
                .map(|load| u64::from(load.active + load.inactive + load.sticky))
                .sum::<u64>();
            let servers = rules::servers(balancer, &self.health, &self.situation.marks);
            let counted = |(address, server): (_, kodo_api::Server)| {
                let load = loads.iter().find(|load| load.address == address);
                let open = load.map_or(0, |load| {
                    if balancer.protocol == Protocol::Udp { load.inactive } else { load.active }
                });
                kodo_api::Server { connections: open.into(), ..server }
            };
            balancers.push(kodo_api::Balancer {
                name: balancer.name.clone(),
                proxy: false,
                address: balancer.listens(),
                method: kodo_settings::balancer::method(balancer),
                group: balancer.group.clone(),
                servers: servers.into_iter().map(counted).collect(),
            });
        }
        self.connections = balancers
            .iter()
            .flat_map(|balancer| &balancer.servers)
            .map(|server| server.connections)
            .sum();
        self.peers.compare(now, (&self.setup.node, self.connections), &self.situation.active);
        let most = MachineLimits::of_this_machine().ipvs_entries();
        // A full table counts as full until it has shrunk to 98%.
        let is_full = entries >= if self.is_full { most / 100 * 98 } else { most };
        if std::mem::replace(&mut self.is_full, is_full) != is_full {
            self.update_rules()?;
        }
        self.log_outages(&balancers)?;
        let report = BalancerStates {
            entries: Some(Limit::new(LimitKind::IpvsTable, "", entries, most)),
            balancers,
            tables: self.peers.tables(now, &self.setup, self.connections),
            conflicts: self.conflicts()?,
            failure: self.failure.clone(),
        };
        if let Some((admin, known)) = &mut self.admin
            && report != *known
            && admin.offer(
                &FromNode::Balancing,
                Some(kodo_processes::channel::memory::encode(&report)?.as_fd()),
            )
        {
            *known = report;
        }
        Ok(())
    }

    /// Reports to PID 1 how many balancers of each group have no regular server that this node
    /// reaches, if that has changed.
    pub(super) fn report_servers(&mut self) -> Result<()> {
        let mut groups = BTreeMap::<Name, UnservedCounts>::new();
        for balancer in &self.setup.balancers {
            // Each count stays 1 only if its condition holds for every server.
            let mut own = UnservedCounts { certainly: 1, possibly: 1, ..UnservedCounts::default() };
            for server in balancer.servers.iter().filter(|server| {
                server.weight > 0 && !server.endpoint.is_drained(&self.situation.marks)
            }) {
                let checked = target(balancer, server);
                let (_, check) = &checked;
                let is_up = self
                    .health
                    .get(&checked)
                    .filter(|_| !self.contradicted.contains(&checked))
                    .map(std::result::Result::is_ok);
                own = UnservedCounts {
                    certainly: own.certainly & u16::from(is_up == Some(false)),
                    possibly: own.possibly & u16::from(is_up != Some(true)),
                    ..own.and(unknown_servers(check))
                };
            }
            let sum = groups.entry(name(&balancer.group)).or_default();
            *sum = sum.and(own);
        }
        let report: Vec<_> = groups.into_iter().collect();
        if self.reported.as_ref() != Some(&report) {
            self.pid1.send(&FromBalancer::Servers(report.clone()))?;
            self.reported = Some(report);
        }
        Ok(())
    }

    /// Logs an alert for each balancer that has an outage now, and had none at the last call.
    fn log_outages(&mut self, balancers: &[kodo_api::Balancer]) -> Result<()> {
        let before = std::mem::take(&mut self.unserved);
        for (name, text) in
            balancers.iter().filter_map(|balancer| Some((&balancer.name, balancer.outage()?)))
        {
            self.unserved.insert(name.clone());
            if !before.contains(name) {
                self.log(LogClass::alert(EventKind::NoServer, name), format!("balancer {text}"))?;
            }
        }
        Ok(())
    }

    /// The real servers that answer ARP for a VIP, by their hardware addresses. Logs new ones.
    fn conflicts(&mut self) -> Result<Vec<(String, String)>> {
        if self.situation.conflicts.is_empty() {
            self.logged_macs.clear();
            return Ok(Vec::new());
        }
        let neighbours =
            RouteSocket::open(TIMEOUT).and_then(|mut route| inventory::neighbours(&mut route));
        let mut found = Vec::new();
        for neighbour in neighbours.unwrap_or_default() {
            let server = neighbour.address;
            let mac = neighbour.mac.map(|bytes| Mac(bytes).to_string());
            let conflict = self
                .situation
                .conflicts
                .iter()
                .find(|(_, claimant)| Some(claimant) == mac.as_ref());
            let is_server = self.targets.iter().any(|(checked, _)| checked.ip() == server);
            let Some((vip, mac)) = conflict.filter(|_| is_server).cloned() else { continue };
            if self.logged_macs.insert(mac.clone()) {
                let text = format!(
                    "the real server {server} answers ARP for {vip}: set arp_ignore=1 and arp_announce=2 there"
                );
                self.log(LogClass::alert(EventKind::AddressConflict, ""), text)?;
            }
            found.push((mac, server.to_string()));
        }
        Ok(found)
    }
}
