//! The balancer helper: keeps the kernel's IPVS rules equal to the cluster file and the servers'
//! health, and gives other nodes the whole connection table.
//!
//! Every node has all rules, whether it holds a VIP or not. The checker process, which is
//! unprivileged, talks to the servers. A restarted helper adopts the kernel's rules and
//! connections.

mod flush;
mod kernel;
pub(crate) mod listing;
mod peers;
mod recent;
mod relay;
mod report;
mod rules;
pub(crate) mod table;
mod transfer;

use std::collections::BTreeSet;
use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_api::Reason;
use kodo_engine::surface::Level;
use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::UnservedCounts;
use kodo_node::status::Name;
use kodo_processes::balancer::{BalancerSetup, ClusterState, FromBalancer, ToBalancer};
use kodo_processes::channel::{Incoming, Link};
use kodo_processes::checker::{Checked, Target, target, targets};
use kodo_settings::balancer::Balancer;
use kodo_sys::ipvs::Ipvs;
use kodo_sys::poll::{EventBuffer, Interest, Poller};
use kodo_sys::{Result, clock};

use self::flush::Flush;
use self::peers::{Peers, SILENCE};
use self::relay::Relay;
use self::rules::{Health, IpvsRules};
use self::transfer::TableTransfer;

/// Limit for an answer of the kernel.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Interval of reports to the API and to the other nodes.
const TICK: Duration = Duration::from_secs(1);
/// How long after a takeover unknown connections are adopted: if all nodes are there, and if the
/// newest connections may have been lost with one.
const ADOPTION_TIMES: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(60)];
const KEY_PID1: u64 = 0;
const KEY_PEERS: u64 = 1;
const KEY_CHECKER: u64 = 2;
const KEY_LISTS: u64 = 3;
/// Lists of the table at once: more than the connections process has.
const LISTS: usize = 8;

fn seconds(time: Duration) -> u32 {
    time.as_secs().try_into().unwrap_or(u32::MAX)
}

/// Whether the table's entries for `service` belong to this balancer, by its VIP or its firewall
/// mark.
fn owns(balancer: &Balancer, service: table::SharedAttributes) -> bool {
    balancer.address == service.address || balancer.mark() == Some(service.mark)
}

pub(crate) fn run(mut pid1: Link) -> Result<()> {
    let mut situation = ClusterState::default();
    let setup = loop {
        match pid1.receive()? {
            Some((ToBalancer::Cluster(known), _)) => situation = known,
            Some((ToBalancer::Setup(setup), _)) => break setup,
            _ => return Ok(()),
        }
    };
    kernel::load(&setup.balancers)?;
    let poller = Poller::new()?;
    let mut ipvs = Ipvs::open(TIMEOUT)?;
    let (rules, health) = IpvsRules::adopt(&mut ipvs, &setup.balancers)?;
    // A takeover may have happened while no helper ran.
    kernel::adopt_unknown(true)?;
    let id = setup.cluster.to_le_bytes()[0].max(1);
    let relay = (!setup.peers.is_empty()).then(|| Relay::start(&mut ipvs, &poller, id));
    let mut helper = Helper {
        pid1,
        checker: None,
        lists: Vec::new(),
        admin: None,
        poller,
        ipvs,
        targets: targets(&setup.balancers),
        setup,
        situation,
        health,
        contradicted: BTreeSet::new(),
        reported: None,
        rules,
        failure: None,
        peers: Peers::new(kodo_sys::machine::unique()?),
        relay: relay.transpose()?,
        connected_at: None,
        flush: Flush::default(),
        taken_over_at: clock::boottime(),
        adopts: true,
        is_full: false,
        connections: 0,
        unserved: BTreeSet::new(),
        logged_macs: BTreeSet::new(),
        is_ready: false,
    };
    helper.serve()
}

struct Helper {
    pid1: Link,
    checker: Option<Link>,
    /// The channels on which the connections process asks for pages of the table.
    lists: Vec<Link>,
    /// The admin process, and the report that it has.
    admin: Option<(Link, kodo_processes::admin::BalancerStates)>,
    poller: Poller,
    ipvs: Ipvs,
    setup: BalancerSetup,
    situation: ClusterState,
    targets: BTreeSet<Target>,
    health: Health,
    /// The servers whose newest check contradicts their health.
    contradicted: BTreeSet<Target>,
    /// What PID 1 knows of each group's servers.
    reported: Option<Vec<(Name, UnservedCounts)>>,
    rules: IpvsRules,
    /// Why the kernel does not have the rules.
    failure: Option<String>,
    peers: Peers,
    /// `None` if no other node shares the table.
    relay: Option<Relay>,
    /// Since when it has the crossover.
    connected_at: Option<Duration>,
    flush: Flush,
    taken_over_at: Duration,
    /// Whether the kernel adopts unknown connections.
    adopts: bool,
    /// Whether the table has reached its limit.
    is_full: bool,
    connections: u64,
    /// The balancers that were logged for having no server.
    unserved: BTreeSet<String>,
    /// The hardware addresses of the servers that were logged for answering ARP.
    logged_macs: BTreeSet<String>,
    is_ready: bool,
}

impl Helper {
    /// Ends only with PID 1. Other errors are logged, and what failed is tried again.
    fn serve(&mut self) -> Result<()> {
        self.poller.add(&self.pid1, KEY_PID1, Interest::Read)?;
        let mut ready = EventBuffer::new();
        let mut due = Duration::ZERO;
        let mut logged = String::new();
        self.update_rules()?;
        loop {
            let now = clock::boottime();
            let relay = self.relay.as_ref().and_then(|relay| relay.deadline(now));
            let until = relay.into_iter().chain(self.flush.deadline()).fold(due, Duration::min);
            self.poller.wait(&mut ready, Some(until.saturating_sub(now)))?;
            if ready.iter().any(|wake| wake.key == KEY_CHECKER) {
                self.receive_verdicts()?;
            }
            if ready.iter().any(|wake| wake.key == KEY_LISTS) {
                self.answer_lists();
            }
            let mut request = None;
            if ready.iter().any(|wake| wake.key == KEY_PID1) {
                match self.pid1.receive_one()? {
                    Incoming::Message(message, attached) => request = Some((message, attached)),
                    Incoming::Ping => {}
                    Incoming::Closed => return Ok(()),
                }
            }
            let now = clock::boottime();
            let is_tick = now >= due;
            due = if is_tick { now + TICK } else { due };
            if let Err(error) = self.run_turn(now, request, is_tick) {
                let text = format!("balancer helper: {error}; it goes on");
                if std::mem::replace(&mut logged, text.clone()) != text {
                    self.log(LogClass::alert(EventKind::InternalError, "balancer"), text)?;
                }
            }
        }
    }

    /// Receives the checker's results, and updates the kernel's rules. If the checker has exited,
    /// drops its channel; the servers keep their states until a new checker reports.
    fn receive_verdicts(&mut self) -> Result<()> {
        match self.checker.as_mut().map(Link::take) {
            Some(Ok(Some(verdicts))) => {
                self.handle_verdicts(verdicts).and_then(|()| self.update_rules())
            }
            _ => self.set_checker(None),
        }
    }

    /// Answers each pending request of the connections process with a page of the table. Drops the
    /// channels that are closed or fail.
    fn answer_lists(&mut self) {
        let (now, Some(relay)) = (seconds(clock::boottime()), &mut self.relay) else { return };
        self.lists.retain_mut(|list| match list.take() {
            Ok(cursor) => {
                cursor.is_some_and(|cursor| list.offer(&relay.table().page(now, cursor), None))
            }
            Err(error) => kodo_sys::would_block(&error),
        });
    }

    /// Replaces the channel to the checker process, also in the poller. `None` only removes it.
    fn set_checker(&mut self, new: Option<OwnedFd>) -> Result<()> {
        let old = std::mem::replace(&mut self.checker, new.map(Link::from));
        old.map_or(Ok(()), |old| self.poller.remove(&old))?;
        self.checker
            .as_ref()
            .map_or(Ok(()), |new| self.poller.add(new, KEY_CHECKER, Interest::Read))
    }

    /// Does the work of one wake-up: PID 1's request if there is one, replication, and with
    /// `is_tick` the work that is due every second. Reports `Ready` to PID 1 once, when
    /// [`Self::is_synchronized`] first holds.
    fn run_turn(
        &mut self,
        now: Duration,
        request: Option<(ToBalancer, Option<OwnedFd>)>,
        is_tick: bool,
    ) -> Result<()> {
        request
            .map_or(Ok(()), |(request, attached)| self.handle_request(now, request, attached))?;
        self.replicate(now)?;
        let becomes_ready = !self.is_ready && self.is_synchronized(now);
        if is_tick {
            if self.failure.is_some() {
                self.update_rules()?;
            }
            self.relay.iter_mut().for_each(|relay| relay.table().sweep(seconds(now)));
            self.limit_adoption(now)?;
        }
        if is_tick || becomes_ready {
            self.report(now)?;
            self.announce_to_peers(now);
        }
        if becomes_ready {
            self.is_ready = true;
            self.pid1.send(&FromBalancer::Ready)?;
        }
        Ok(())
    }

    /// Whether all servers were checked, and all nodes that run have sent their connections.
    fn is_synchronized(&self, now: Duration) -> bool {
        let waited = self.connected_at.is_some_and(|since| now >= since + SILENCE);
        self.health.len() == self.targets.len()
            && (waited || self.peers.are_all_live(now, &self.setup))
            && self.peers.is_complete(now)
    }

    /// Advances the replication of connections: reads the relay's sockets, sends the table to a
    /// node that has requested it, requests it for this node if needed, and completes the flushes
    /// of planned moves.
    fn replicate(&mut self, now: Duration) -> Result<()> {
        let Some(relay) = &mut self.relay else { return Ok(()) };
        let events = relay.exchange(now, self.peers.request);
        events.reports.into_iter().for_each(|report| self.peers.receive(now, &self.setup, report));
        // Drop a transfer that no node waits for any more.
        relay.transfer.take_if(|transfer| {
            self.peers.pending_requests(now).all(|wanted| wanted != transfer.request)
        });
        if let Some(mut listing) = relay.listing.take() {
            let is_done = listing.advance(seconds(now), &self.setup.balancers, relay.table());
            relay.listing = (!is_done).then_some(listing);
        }
        // A transfer starts only when the table has all connections of the kernel.
        if relay.transfer.is_none() && relay.listing.is_none() {
            relay.transfer = self.peers.pending_requests(now).next().map(TableTransfer::new);
        }
        let is_active_here = |balancer: &&Balancer| self.situation.groups.contains(&balancer.group);
        let selected = |service| {
            self.setup
                .balancers
                .iter()
                .filter(is_active_here)
                .any(|balancer| owns(balancer, service))
        };
        let answered =
            relay.send_part(now, selected).inspect(|request| self.peers.mark_answered(*request));
        // Request the table only once the kernel has the servers, or it would not count their
        // connections.
        let is_checked = self.is_ready || self.health.len() == self.targets.len();
        if (is_checked && self.peers.renew_request(now)) || answered.is_some() {
            self.announce_to_peers(now);
        }
        if events.loading && !self.is_ready {
            self.pid1.send(&FromBalancer::Loading)?;
        }
        self.advance_flush(now, events.flushed, events.confirmations)
    }

    /// Takes the next steps of planned moves. `is_sent` and `confirmations` come from the relay's
    /// events.
    fn advance_flush(&mut self, now: Duration, is_sent: bool, confirmations: usize) -> Result<()> {
        for token in self.flush.finish(now, confirmations) {
            self.pid1.send(&FromBalancer::Flushed(token))?;
        }
        if is_sent && self.flush.handle_sent(now, self.peers.count_live(now)) {
            self.relay.iter_mut().for_each(Relay::ask_for_confirmation);
        }
        if self.flush.begin_sending(now) { Relay::flush() } else { Ok(()) }
    }

    /// Lets the kernel adopt unknown connections only for a while after a takeover. A standby has
    /// no traffic, and must be ready for its first packet.
    fn limit_adoption(&mut self, now: Duration) -> Result<()> {
        let time = match self.relay {
            None => self.setup.timeouts.tcp_timeout,
            Some(_) => ADOPTION_TIMES[usize::from(!self.peers.are_all_live(now, &self.setup))],
        };
        let is_active = self.situation.active.contains(&self.setup.node);
        let adopts = !is_active || (self.adopts && now < self.taken_over_at + time);
        self.set_adoption(adopts)
    }

    /// Sets whether the kernel adopts unknown connections, unless it has that setting already.
    fn set_adoption(&mut self, adopts: bool) -> Result<()> {
        if adopts != self.adopts {
            kernel::adopt_unknown(adopts)?;
            self.adopts = adopts;
        }
        Ok(())
    }

    fn log(&mut self, class: LogClass, text: String) -> Result<()> {
        self.pid1.send(&FromBalancer::Log(class, text))
    }

    fn handle_request(
        &mut self,
        now: Duration,
        request: ToBalancer,
        attached: Option<OwnedFd>,
    ) -> Result<()> {
        match request {
            ToBalancer::Setup(setup) => {
                if targets(&setup.balancers) != self.targets {
                    // The running checker's results are in the order of the old checks.
                    self.set_checker(None)?;
                }
                // A server whose check has changed keeps its state until the new check has a
                // result.
                let old: Vec<_> = self
                    .server_checks()
                    .filter_map(|(key, entry)| Some((key, *self.health.get(&entry)?)))
                    .collect();
                self.targets = targets(&setup.balancers);
                self.setup = setup;
                let kept =
                    |(key, entry)| Some((entry, old.iter().find(|(known, _)| *known == key)?.1));
                self.health = self.server_checks().filter_map(kept).collect();
            }
            ToBalancer::Checker => return self.set_checker(attached),
            ToBalancer::List => {
                let has_table = self.relay.as_ref().is_some_and(|relay| relay.listing.is_none());
                if let Some(list) =
                    attached.filter(|_| has_table && self.lists.len() < LISTS).map(Link::from)
                {
                    self.poller.add(&list, KEY_LISTS, Interest::Read)?;
                    self.lists.push(list);
                }
                return Ok(());
            }
            ToBalancer::Observer => {
                self.admin = attached.map(|descriptor| (descriptor.into(), Default::default()));
                return self.report(now);
            }
            ToBalancer::Cluster(situation) => self.situation = situation,
            ToBalancer::Crossover(link) => {
                let Some(relay) = &mut self.relay else { return Ok(()) };
                relay.connect(&mut self.ipvs, &self.poller, link).map_err(|error| {
                    std::io::Error::other(format!("the crossover cannot be used: {error}"))
                })?;
                self.connected_at = Some(now);
                self.peers.restart();
                return Ok(());
            }
            ToBalancer::Takeover => {
                self.taken_over_at = now;
                return self.set_adoption(true);
            }
            ToBalancer::Flush(token) if self.peers.count_live(now) == 0 => {
                return self.pid1.send(&FromBalancer::Flushed(token));
            }
            ToBalancer::Flush(token) => {
                self.flush.begin(now, token);
                return Ok(());
            }
        }
        self.update_rules()
    }

    /// Each server of each balancer, with its check.
    fn server_checks(
        &self,
    ) -> impl Iterator<Item = ((kodo_sys::ipvs::ServiceMatch, kodo_settings::balancer::Endpoint), Target)>
    {
        let all = self
            .setup
            .balancers
            .iter()
            .flat_map(|balancer| balancer.servers.iter().map(move |server| (balancer, server)));
        all.map(|(balancer, server)| {
            ((rules::key(balancer), server.endpoint), target(balancer, server))
        })
    }

    /// Records the checker's results, which are in the order of `self.targets`, and logs each
    /// server that has gone down or come back.
    fn handle_verdicts(&mut self, verdicts: Vec<Checked>) -> Result<()> {
        let mut lines = Vec::new();
        self.contradicted.clear();
        for (checked, (verdict, is_in_doubt)) in self.targets.iter().zip(verdicts) {
            self.contradicted.extend(is_in_doubt.then(|| checked.clone()));
            let Some(verdict) = verdict else { continue };
            let old = self.health.insert(checked.clone(), verdict);
            // Only changes are logged. A server without an earlier result counts as up.
            if old.is_none_or(|old| old.is_ok()) == verdict.is_ok() {
                continue;
            }
            let uses = |balancer: &&Balancer| {
                balancer.servers.iter().any(|server| target(balancer, server) == *checked)
            };
            let name = self.setup.balancers.iter().find(uses).map_or("", |balancer| &balancer.name);
            let server = format!("balancer {name}: server {}", checked.0);
            lines.push(match verdict {
                Ok(()) => (
                    LogClass::new(Level::Info, EventKind::ServerUp, name),
                    format!("{server} is up again"),
                ),
                Err(why) => (
                    LogClass::new(Level::Warn, EventKind::ServerDown, name),
                    format!("{server} is down, and gets no clients: {why}"),
                ),
            });
        }
        lines.into_iter().try_for_each(|(class, text)| self.log(class, text))
    }

    /// Brings the kernel's rules up to date.
    fn update_rules(&mut self) -> Result<()> {
        self.report_servers()?;
        let setup = &self.setup;
        let marks = &self.situation.marks;
        let updated = self.ipvs.set_timeouts(setup.timeouts.all().map(|(_, time)| seconds(time)));
        let updated = updated.and_then(|()| {
            self.rules.update(&mut self.ipvs, &setup.balancers, &self.health, marks, self.is_full)
        });
        let changes = match updated {
            Ok(changes) => changes,
            Err(error) => {
                let text = format!("the kernel refuses a balancer's rules: {error}");
                return match self.failure.replace(text.clone()) {
                    None => self.log(Reason::Rules.raised(), text),
                    Some(_) => Ok(()),
                };
            }
        };
        self.failure = None;
        if changes.added {
            // The kernel has dropped that server's connections, or did not count them.
            self.peers.mark_stale();
        }
        for (position, server) in changes.removed {
            let selected = |service| owns(&setup.balancers[position], service);
            self.relay.iter_mut().for_each(|relay| {
                relay.table().remove_server(selected, server.ip(), server.port());
            });
        }
        Ok(())
    }

    /// Sends this node's report to the other nodes. It is sent every second, so a lost report does
    /// no harm.
    fn announce_to_peers(&self, now: Duration) {
        if let Some(relay) = &self.relay {
            relay.announce(&self.peers.report(now, &self.setup, self.connections));
        }
    }
}
