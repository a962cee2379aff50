//! Who needs the connection table. Each node sends a report over the crossover every second.
//!
//! A node asks for the table by changing the number of its request. Each other node sends its
//! connections, and then repeats that number. Without I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use kodo_api::ConnectionTable;
use kodo_processes::balancer::BalancerSetup;
use serde::{Deserialize, Serialize};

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

/// The shortest time between two requests, if servers flap or the tables keep differing.
const PAUSE: Duration = Duration::from_secs(10);
/// A table with too few connections for this long has lost some.
const LAG: Duration = Duration::from_secs(8);
/// Connections by which a table may always lag behind: those that the kernel still collects.
const SLACK: u64 = 100;

#[derive(Debug)]
pub(super) struct Peers {
    pub(super) request: u64,
    /// The request is out of date, and is renewed when that is allowed.
    is_stale: bool,
    /// No new request is made before this time.
    quiet_until: Duration,
    /// Since when this node has fewer connections than the active one, and that node's lowest
    /// number since.
    behind: Option<(Duration, u64)>,
    /// By the names of the other nodes.
    known: BTreeMap<String, Peer>,
}

/// What this node knows of another one.
#[derive(Debug)]
struct Peer {
    /// Its newest report.
    report: Report,
    received_at: Duration,
    /// Its newest request that this node has answered.
    answered: Option<u64>,
}

impl Peers {
    /// `request` is random, so that it differs from those of other nodes and earlier boots.
    pub(super) fn new(request: u64) -> Peers {
        let quiet_until = Duration::ZERO;
        let known = BTreeMap::new();
        Peers { request, is_stale: true, quiet_until, behind: None, known }
    }

    /// Records that this node may lack connections, and so needs the table again.
    pub(super) fn mark_stale(&mut self) {
        self.is_stale = true;
    }

    /// Makes a new request for the table if this node may lack connections, and returns whether it
    /// did. Waits until the last request is answered and [`PAUSE`] old, so that no running transfer
    /// is restarted.
    pub(super) fn renew_request(&mut self, now: Duration) -> bool {
        let is_due = self.is_stale && now >= self.quiet_until && self.is_answered(now);
        if is_due {
            self.request = self.request.wrapping_add(1);
            self.is_stale = false;
            self.quiet_until = now + PAUSE;
        }
        is_due
    }

    /// Compares this node's number of connections with that of the active nodes, and asks for the
    /// table if it stays too low. `own` is this node's name and number. An active node is never
    /// behind.
    pub(super) fn compare(&mut self, now: Duration, own: (&String, u64), active: &[String]) {
        let (name, ours) = own;
        let theirs = self
            .recent_reports(now)
            .filter(|report| active.contains(&report.node) && !active.contains(name));
        let theirs = theirs.map(|report| report.table.connections).max().unwrap_or(0);
        // A copy that only lags behind a growing table reaches the earlier number.
        let (since, lowest) =
            self.behind.map_or((now, theirs), |(since, lowest)| (since, lowest.min(theirs)));
        self.behind = (lowest > ours + SLACK + ours / 50).then_some((since, lowest));
        self.is_stale |= self.is_behind(now) && self.is_answered(now);
    }

    /// Whether this node has had clearly fewer connections than an active node for at least
    /// [`LAG`].
    fn is_behind(&self, now: Duration) -> bool {
        self.behind.is_some_and(|(since, _)| now >= since + LAG)
    }

    /// Records another node's report, unless it is from a foreign cluster or node. If that node had
    /// been silent, this node may have missed connections, and needs the table again.
    pub(super) fn receive(&mut self, now: Duration, setup: &BalancerSetup, report: Report) {
        if report.cluster != setup.cluster || !setup.peers.contains(&report.node) {
            return;
        }
        let old = self.known.get(&report.node);
        self.is_stale |= old.is_some_and(|peer| now >= peer.received_at + SILENCE);
        let answered = old.and_then(|peer| peer.answered);
        self.known.insert(report.node.clone(), Peer { report, received_at: now, answered });
    }

    /// The requests for the table that this node has not answered yet. Those of silent nodes are
    /// left out.
    pub(super) fn pending_requests(&self, now: Duration) -> impl Iterator<Item = u64> {
        let live = self.known.values().filter(move |peer| now < peer.received_at + SILENCE);
        live.filter(|peer| peer.answered != Some(peer.report.request))
            .map(|peer| peer.report.request)
    }

    /// Records that the connections were sent for this request.
    pub(super) fn mark_answered(&mut self, request: u64) {
        for peer in self.known.values_mut().filter(|peer| peer.report.request == request) {
            peer.answered = Some(request);
        }
    }

    /// The number of other nodes that have sent a report within [`SILENCE`].
    pub(super) fn count_live(&self, now: Duration) -> usize {
        self.recent_reports(now).count()
    }

    fn recent_reports(&self, now: Duration) -> impl Iterator<Item = &Report> {
        self.known
            .values()
            .filter(move |peer| now < peer.received_at + SILENCE)
            .map(|peer| &peer.report)
    }

    /// Whether every other node has sent a report within [`SILENCE`].
    pub(super) fn are_all_live(&self, now: Duration, setup: &BalancerSetup) -> bool {
        self.count_live(now) == setup.peers.len()
    }

    /// Whether every node that is not silent has answered this node's newest request.
    fn is_answered(&self, now: Duration) -> bool {
        self.recent_reports(now).all(|report| report.answered.contains(&self.request))
    }

    /// Whether this node has the connections of every node that is not silent.
    pub(super) fn is_complete(&self, now: Duration) -> bool {
        (!self.is_stale || self.count_live(now) == 0)
            && self.is_answered(now)
            && !self.is_behind(now)
    }

    /// Forgets all reports, and allows a new request at once. For a new crossover, on which no
    /// transfer can be under way.
    pub(super) fn restart(&mut self) {
        *self = Peers::new(self.request);
    }

    /// This node's report.
    pub(super) fn report(&self, now: Duration, setup: &BalancerSetup, connections: u64) -> Report {
        Report {
            cluster: setup.cluster,
            node: setup.node.clone(),
            request: self.request,
            answered: self.known.values().filter_map(|peer| peer.answered).collect(),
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
        let heard =
            self.recent_reports(now).chain(&own).map(|report| (report.node.clone(), report.table));
        silent.chain(heard).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A standby beside an active node that answers each request within a second.
    struct Pair {
        setup: BalancerSetup,
        standby: Peers,
        now: Duration,
    }

    impl Pair {
        fn new() -> Pair {
            let setup = BalancerSetup { peers: vec!["active".into()], ..BalancerSetup::default() };
            let mut pair = Pair { setup, standby: Peers::new(0), now: Duration::ZERO };
            pair.run(20, 0, false);
            pair
        }

        /// Returns the number of requests in this time. The active node has 1,000 connections.
        fn run(&mut self, seconds: u32, missing: u64, flaps: bool) -> u64 {
            let first = self.standby.request;
            for _ in 0..seconds {
                self.now += Duration::from_secs(1);
                self.standby.is_stale |= flaps;
                self.standby.renew_request(self.now);
                let table = ConnectionTable { connections: 1000, complete: true };
                let node = "active".to_owned();
                let answered = vec![self.standby.request];
                let report = Report { cluster: 0, node, request: 0, answered, table };
                self.standby.receive(self.now, &self.setup, report);
                let own = (&self.setup.node, 1000 - missing);
                self.standby.compare(self.now, own, &self.setup.peers);
            }
            self.standby.request - first
        }
    }

    #[test]
    fn standby_that_lost_connections_is_incomplete_and_requests_the_table() {
        let mut pair = Pair::new();
        assert_eq!(pair.run(60, 50, false), 0);
        assert!(pair.standby.is_complete(pair.now));
        assert_eq!(pair.run(12, 150, false), 1);
        assert!(!pair.standby.is_complete(pair.now));
        pair.run(12, 0, false);
        assert!(pair.standby.is_complete(pair.now));
    }

    #[test]
    fn flapping_server_causes_few_transfers() {
        assert_eq!(Pair::new().run(60, 0, true), 6);
    }
}
