//! Who needs the connection table. Each node sends a report over the crossover every second.
//!
//! A node asks for the table by changing the number of its request. Each other node sends its
//! connections, and then repeats that number. Without I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use kodo_api::ConnectionTable;
use serde::{Deserialize, Serialize};

use super::messages::BalancerSetup;

/// A node without a report for this long may have missed connections, and this node some of its.
pub(super) const SILENCE: Duration = Duration::from_millis(3_500);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Report {
    cluster: u32,
    node: String,
    request: u64,
    /// The other nodes' requests that the sender has answered.
    answered: Vec<u64>,
    table: ConnectionTable,
}

#[derive(Debug)]
pub(super) struct Peers {
    request: u64,
    /// By node: its newest report, when that came, and its newest request that was answered here.
    known: BTreeMap<String, (Report, Duration, Option<u64>)>,
}

impl Peers {
    /// `request` is random, so that it differs from those of other nodes and earlier boots.
    pub(super) fn new(request: u64) -> Peers {
        Peers { request, known: BTreeMap::new() }
    }

    /// Asks all nodes for their connections again.
    pub(super) fn ask(&mut self) {
        self.request = self.request.wrapping_add(1);
    }

    /// Takes a report. Returns its request if that is new.
    pub(super) fn receive(
        &mut self,
        now: Duration,
        setup: &BalancerSetup,
        report: Report,
    ) -> Option<u64> {
        if report.cluster != setup.cluster || !setup.peers.contains(&report.node) {
            return None;
        }
        let (request, old) = (report.request, self.known.remove(&report.node));
        if old.as_ref().is_some_and(|(_, at, _)| now >= *at + SILENCE) {
            self.ask();
        }
        let answered = old.as_ref().and_then(|(.., answered)| *answered);
        self.known.insert(report.node.clone(), (report, now, answered));
        old.is_none_or(|(old, ..)| old.request != request).then_some(request)
    }

    /// The connections were sent for this request.
    pub(super) fn answered(&mut self, request: u64) {
        for (.., answered) in self.known.values_mut().filter(|(it, ..)| it.request == request) {
            *answered = Some(request);
        }
    }

    /// Lets the next report of a node count as a new request, because the answer failed.
    pub(super) fn failed(&mut self, request: u64) {
        self.known.retain(|_, (report, ..)| report.request != request);
    }

    fn heard(&self, now: Duration) -> impl Iterator<Item = &Report> {
        self.known.values().filter(move |(_, at, _)| now < *at + SILENCE).map(|(it, ..)| it)
    }

    pub(super) fn hears_all(&self, now: Duration, setup: &BalancerSetup) -> bool {
        self.heard(now).count() == setup.peers.len()
    }

    /// Whether every node that is heard has answered the newest request.
    pub(super) fn is_complete(&self, now: Duration) -> bool {
        self.heard(now).all(|report| report.answered.contains(&self.request))
    }

    /// This node's report.
    pub(super) fn report(&self, now: Duration, setup: &BalancerSetup, connections: u64) -> Report {
        Report {
            cluster: setup.cluster,
            node: setup.node.clone(),
            request: self.request,
            answered: self.known.values().filter_map(|(.., answered)| *answered).collect(),
            table: ConnectionTable { connections, complete: self.is_complete(now) },
        }
    }

    /// The tables of all nodes that share them. That of a silent node is incomplete.
    pub(super) fn tables(
        &self,
        now: Duration,
        setup: &BalancerSetup,
        connections: u64,
    ) -> BTreeMap<String, ConnectionTable> {
        let silent = setup.peers.iter().map(|name| (name.clone(), ConnectionTable::default()));
        let own = (!setup.peers.is_empty()).then(|| self.report(now, setup, connections));
        let heard = self.heard(now).chain(&own).map(|it| (it.node.clone(), it.table));
        silent.chain(heard).collect()
    }
}
