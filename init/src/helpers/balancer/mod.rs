//! The balancer helper: keeps the kernel's IPVS rules equal to the cluster file and the servers'
//! health, and gives other nodes the whole connection table.
//!
//! Every node has all rules, whether it holds a VIP or not. The checker process, which is
//! unprivileged, talks to the servers.

pub(crate) mod messages;
mod peers;
mod rules;
mod table;

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::os::fd::AsFd as _;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use kodo_admin::relay::Balancing;
use kodo_config::cluster::{Balancer, Mac, Protocol};
use kodo_config::ipvs::{ftp_ports, modules};
use kodo_engine::surface::Level;
use kodo_node::fact::{EventKind, Fact};
use kodo_node::io::Token;
use kodo_probe::servers::{Target, Verdict, target, targets};
use kodo_sys::ipvs::{GROUP, Ipvs, SYNC_PORT, multicast};
use kodo_sys::netlink::Route;
use kodo_sys::poll::{Interest, Poller, Ready};
use kodo_sys::{Result, clock, inventory};

use self::messages::{BalancerSetup, FromBalancer, Situation, ToBalancer};
use self::peers::{Peers, Report, SILENCE};
use self::rules::{Health, Rules};
use super::{Index, Link};
use crate::wire;

/// Limit for an answer of the kernel.
const PATIENCE: Duration = Duration::from_secs(30);
/// Interval of reports to the API and to the other nodes.
const TICK: Duration = Duration::from_secs(1);
/// Interval of looks at a table that is being sent.
const SENDING: Duration = Duration::from_millis(2);
/// The UDP port of the nodes' reports.
const REPORT_PORT: u16 = SYNC_PORT + 1;
/// Bytes of a report with 31 answered requests.
const REPORT: usize = 512;
const KEY_PID1: u64 = 0;
const KEY_PEERS: u64 = 1;

/// Settings below `/proc/sys/net/ipv4/vs` (`Documentation/networking/ipvs-sysctl.rst`).
const SETTINGS: [(&str, &str); 9] = [
    // The clients of a removed server are reset, and sticky clients leave a drained one.
    ("expire_nodest_conn", "1"),
    ("expire_quiescent_template", "1"),
    // A connection that the standby did not know may still find its server.
    ("sloppy_tcp", "1"),
    // Each change of a connection is sent, and then one message a minute.
    ("sync_threshold", "0 0"),
    ("sync_refresh_period", "60"),
    ("sync_retries", "1"),
    ("sync_sock_size", "1048576"),
    // A full-size packet is fragmented in a tunnel, because many clients never get ICMP.
    ("pmtu_disc", "0"),
    ("run_estimation", "0"),
];

/// Why the table is sent.
#[derive(Clone, Copy, Debug)]
enum Purpose {
    Request(u64),
    Move(Token),
}

pub(crate) fn run() -> Result<()> {
    let mut pid1 = Link::inherit("kodo-balancer")?;
    let Some((ToBalancer::Setup(setup), _)) = pid1.receive()? else { return Ok(()) };
    load(&setup.balancers)?;
    let (done, sent) = mpsc::channel();
    let mut helper = Helper {
        pid1,
        poller: Poller::new()?,
        ipvs: Ipvs::open(PATIENCE)?,
        targets: targets(&setup.balancers),
        setup,
        situation: Situation::default(),
        health: Health::new(),
        rules: Rules::default(),
        failure: None,
        peers: Peers::new(kodo_sys::machine::unique()?),
        crossover: None,
        sending: 0,
        done,
        sent,
        connections: 0,
        named: BTreeSet::new(),
        is_ready: false,
    };
    helper.serve()
}

/// Loads the kernel's modules, and sets them up.
fn load(balancers: &[Balancer]) -> Result<()> {
    let mut index = Index::of_this_kernel();
    index.set_parameters("ip_vs", "conn_tab_bits=16".into());
    let ftp: Vec<String> = ftp_ports(balancers).iter().map(u16::to_string).collect();
    if !ftp.is_empty() {
        index.set_parameters("ip_vs_ftp", format!("ports={}", ftp.join(",")));
        // Rewriting the address in an answer to PASV needs connection tracking.
        index.set_parameters("nf_conntrack", "enable_hooks=1".into());
    }
    for module in modules(balancers) {
        index.load_with_dependencies(&module)?;
    }
    SETTINGS.iter().try_for_each(|(name, value)| {
        std::fs::write(format!("/proc/sys/net/ipv4/vs/{name}"), value)
    })
}

struct Helper {
    pid1: Link,
    poller: Poller,
    ipvs: Ipvs,
    setup: BalancerSetup,
    situation: Situation,
    targets: BTreeSet<Target>,
    health: Health,
    rules: Rules,
    /// Why the kernel does not have the rules.
    failure: Option<String>,
    peers: Peers,
    /// The socket on the crossover, and since when it is open.
    crossover: Option<(UdpSocket, Duration)>,
    /// Threads that send the table, and their results.
    sending: usize,
    done: Sender<(Purpose, bool)>,
    sent: Receiver<(Purpose, bool)>,
    connections: u64,
    /// The hardware addresses of the servers that were logged for answering ARP.
    named: BTreeSet<String>,
    is_ready: bool,
}

impl Helper {
    fn serve(&mut self) -> Result<()> {
        self.poller.add(&self.pid1, KEY_PID1, Interest::Read)?;
        let (mut ready, mut due) = (Ready::new(), Duration::ZERO);
        self.update()?;
        loop {
            let wait =
                if self.sending > 0 { SENDING } else { due.saturating_sub(clock::boottime()) };
            self.poller.wait(&mut ready, Some(wait))?;
            for wake in ready.iter() {
                if wake.key == KEY_PEERS {
                    self.listen()?;
                } else if let Some((request, _)) = self.pid1.receive()? {
                    self.request(request)?;
                } else {
                    return Ok(());
                }
            }
            while let Ok((purpose, sent)) = self.sent.try_recv() {
                self.sending -= 1;
                self.finish(purpose, sent)?;
            }
            let now = clock::boottime();
            if now >= due {
                due = now + TICK;
                if self.failure.is_some() {
                    self.update()?;
                }
                self.report(now)?;
                self.announce();
            }
            if !self.is_ready && self.has_everything(now) {
                self.is_ready = true;
                self.report(now)?;
                self.announce();
                self.pid1.send(&FromBalancer::Ready)?;
            }
        }
    }

    /// Whether all servers were checked, and all nodes that run have sent their connections.
    fn has_everything(&self, now: Duration) -> bool {
        let waited = self.crossover.as_ref().is_some_and(|(_, since)| now >= *since + SILENCE);
        self.health.len() == self.targets.len()
            && (waited || self.peers.hears_all(now, &self.setup))
            && self.peers.is_complete(now)
    }

    fn log(&mut self, level: Level, fact: Fact, text: String) -> Result<()> {
        self.pid1.send(&FromBalancer::Log(level, fact, text))
    }

    fn request(&mut self, request: ToBalancer) -> Result<()> {
        match request {
            ToBalancer::Setup(setup) => {
                // A server whose check has changed keeps its state until the new check has a result.
                let old: Vec<_> = self
                    .entries()
                    .filter_map(|(key, it)| Some((key, *self.health.get(&it)?)))
                    .collect();
                (self.targets, self.setup) = (targets(&setup.balancers), setup);
                let kept = |(key, it)| Some((it, old.iter().find(|(known, _)| *known == key)?.1));
                self.health = self.entries().filter_map(kept).collect();
            }
            ToBalancer::Health(verdicts) => self.checked(verdicts)?,
            ToBalancer::Cluster(situation) => self.situation = situation,
            ToBalancer::Crossover(link) => {
                return self.connect(link).or_else(|error| {
                    let text = format!("the connection table cannot use the crossover: {error}");
                    self.log(Level::Alert, Fact::default(), text)
                });
            }
            ToBalancer::Send(token, addresses) => {
                return self.send(Purpose::Move(token), |it| addresses.contains(&it.address));
            }
        }
        self.update()
    }

    /// Each server of each balancer, with its check.
    fn entries(
        &self,
    ) -> impl Iterator<Item = ((kodo_sys::ipvs::Match, kodo_config::cluster::Endpoint), Target)>
    {
        let all = self
            .setup
            .balancers
            .iter()
            .flat_map(|it| it.servers.iter().map(move |server| (it, server)));
        all.map(|(balancer, server)| {
            ((rules::key(balancer), server.endpoint), target(balancer, server))
        })
    }

    fn checked(&mut self, verdicts: Vec<Verdict>) -> Result<()> {
        let mut lines = Vec::new();
        for (checked, verdict) in self.targets.iter().zip(verdicts) {
            let Some(verdict) = verdict else { continue };
            let old = self.health.insert(checked.clone(), verdict);
            if old.is_none_or(|old| old.is_ok()) == verdict.is_ok() {
                continue;
            }
            let uses =
                |it: &&Balancer| it.servers.iter().any(|server| target(it, server) == *checked);
            let name = self.setup.balancers.iter().find(uses).map_or("", |it| &it.name);
            let server = format!("balancer {name}: server {}", checked.0);
            lines.push(match verdict {
                Ok(()) => (
                    Level::Info,
                    Fact::of(EventKind::ServerUp, name),
                    format!("{server} is up again"),
                ),
                Err(why) => (
                    Level::Warn,
                    Fact::of(EventKind::ServerDown, name),
                    format!("{server} is down, and gets no clients: {why}"),
                ),
            });
        }
        lines.into_iter().try_for_each(|(level, fact, text)| self.log(level, fact, text))
    }

    /// Brings the kernel's rules up to date.
    fn update(&mut self) -> Result<()> {
        match self.rules.update(
            &mut self.ipvs,
            &self.setup.balancers,
            &self.health,
            &self.situation.marks,
        ) {
            Ok(added) => {
                self.failure = None;
                if added {
                    // The kernel has dropped that server's connections, or did not count them.
                    self.peers.ask();
                    self.announce();
                }
                Ok(())
            }
            Err(error) => {
                let text = format!("the kernel refuses a balancer's rules: {error}");
                match self.failure.replace(text.clone()) {
                    None => self.log(Level::Alert, Fact::default(), text),
                    Some(_) => Ok(()),
                }
            }
        }
    }

    fn sync_id(&self) -> u8 {
        self.setup.cluster.to_le_bytes()[0].max(1)
    }

    fn connect(&mut self, link: u32) -> Result<()> {
        if let Some((old, _)) = self.crossover.take() {
            self.poller.remove(&old)?;
        }
        let links = inventory::links(&mut Route::open(PATIENCE)?)?;
        let found =
            links.iter().find(|it| it.state.index == link).ok_or(std::io::ErrorKind::NotFound)?;
        self.ipvs.synchronize(&found.name, self.sync_id())?;
        let socket = multicast(link, REPORT_PORT)?;
        socket.set_read_timeout(Some(SENDING))?;
        socket.set_write_timeout(Some(TICK))?;
        self.poller.add(&socket, KEY_PEERS, Interest::Read)?;
        self.crossover = Some((socket, clock::boottime()));
        self.peers.ask();
        self.announce();
        Ok(())
    }

    /// Sends this node's report to the others. A lost one is repeated within a second.
    fn announce(&self) {
        let report = self.peers.report(clock::boottime(), &self.setup, self.connections);
        if let (Some((socket, _)), Ok(bytes)) =
            (&self.crossover, wire::encode(&report, &mut [0; REPORT]))
        {
            let _ = socket.send_to(bytes, (GROUP, REPORT_PORT));
        }
    }

    fn listen(&mut self) -> Result<()> {
        let mut buffer = [0; REPORT];
        let length = self.crossover.as_ref().and_then(|(socket, _)| socket.recv(&mut buffer).ok());
        let report = length.and_then(|length| wire::decode::<Report>(&buffer[..length]).ok());
        let Some(request) =
            report.and_then(|it| self.peers.receive(clock::boottime(), &self.setup, it))
        else {
            return Ok(());
        };
        let held = self.situation.groups.clone();
        self.send(Purpose::Request(request), |balancer| held.contains(&balancer.group))
    }

    /// Sends the connections of some balancers, in a thread: a large table takes seconds.
    fn send(&mut self, purpose: Purpose, selected: impl Fn(&Balancer) -> bool) -> Result<()> {
        let socket = self.crossover.as_ref().and_then(|(socket, _)| socket.try_clone().ok());
        let Some(socket) = socket.filter(|_| self.sending <= 2 * self.setup.peers.len()) else {
            return self.finish(purpose, false);
        };
        let balancers: Vec<Balancer> =
            self.setup.balancers.iter().filter(|it| selected(it)).cloned().collect();
        let (id, done) = (self.sync_id(), self.done.clone());
        let work = move || done.send((purpose, table::send(&socket, id, &balancers).is_ok()));
        match std::thread::Builder::new().spawn(work) {
            Ok(_) => self.sending += 1,
            Err(_) => self.finish(purpose, false)?,
        }
        Ok(())
    }

    fn finish(&mut self, purpose: Purpose, sent: bool) -> Result<()> {
        match purpose {
            Purpose::Move(token) => return self.pid1.send(&FromBalancer::Sent(token)),
            Purpose::Request(request) if sent => {
                self.peers.answered(request);
                self.announce();
            }
            Purpose::Request(request) => self.peers.failed(request),
        }
        Ok(())
    }

    /// Sends the servers' states and connections to the API.
    fn report(&mut self, now: Duration) -> Result<()> {
        let mut balancers = Vec::new();
        for balancer in &self.setup.balancers {
            let loads = self.ipvs.servers(rules::key(balancer)).unwrap_or_default();
            let servers = rules::servers(balancer, &self.health, &self.situation.marks);
            let counted = |(address, server): (_, kodo_api::Server)| {
                let load = loads.iter().find(|load| load.address == address);
                let open = load.map_or(0, |it| {
                    if balancer.protocol == Protocol::Udp { it.inactive } else { it.active }
                });
                kodo_api::Server { connections: open.into(), ..server }
            };
            balancers.push(kodo_api::Balancer {
                name: balancer.name.clone(),
                proxy: false,
                address: balancer.listens(),
                method: balancer.method(),
                group: balancer.group.clone(),
                servers: servers.into_iter().map(counted).collect(),
            });
        }
        self.connections =
            balancers.iter().flat_map(|it| &it.servers).map(|it| it.connections).sum();
        let report = Balancing {
            balancers,
            tables: self.peers.tables(now, &self.setup, self.connections),
            conflicts: self.conflicts()?,
            failure: self.failure.clone(),
        };
        let memory =
            crate::reader::share(&postcard::to_allocvec(&report).map_err(std::io::Error::other)?)?;
        self.pid1.send_with(&FromBalancer::Report, Some(memory.as_fd()))
    }

    /// The real servers that answer ARP for a VIP, by their hardware addresses. Logs new ones.
    fn conflicts(&mut self) -> Result<Vec<(String, String)>> {
        if self.situation.conflicts.is_empty() {
            self.named.clear();
            return Ok(Vec::new());
        }
        let neighbours = Route::open(PATIENCE).and_then(|mut it| inventory::neighbours(&mut it));
        let mut found = Vec::new();
        for neighbour in neighbours.unwrap_or_default() {
            let (server, mac) = (neighbour.address, neighbour.mac.map(|it| Mac(it).to_string()));
            let conflict = self.situation.conflicts.iter().find(|(_, it)| Some(it) == mac.as_ref());
            let is_server = self.targets.iter().any(|(checked, _)| checked.ip() == server);
            let Some((vip, mac)) = conflict.filter(|_| is_server).cloned() else { continue };
            if self.named.insert(mac.clone()) {
                let text = format!(
                    "the real server {server} answers ARP for {vip}: set arp_ignore=1 and arp_announce=2 there"
                );
                self.log(Level::Alert, Fact::default(), text)?;
            }
            found.push((mac, server.to_string()));
        }
        Ok(found)
    }
}
