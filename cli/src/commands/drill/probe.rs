//! The client of `kodo drill all`: tries each VIP all the time, and measures how long it gets no
//! answer.

use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};
use std::{fmt, io};

use kodo_config::Cluster;
use kodo_config::cluster::{Group, Member, Protocol};
use kodo_sys::icmp::EchoSocket;

/// Shorter than the time after which TCP repeats its SYN.
const TIMEOUT: Duration = Duration::from_millis(900);

/// What is tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Connect(SocketAddr),
    Ping(IpAddr),
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Connect(address) => write!(f, "connections to {address}"),
            Target::Ping(address) => write!(f, "ping of {address}"),
        }
    }
}

impl Target {
    /// The ways to reach a group, the best first.
    pub(super) fn of(cluster: &Cluster, group: &Group) -> Vec<Target> {
        let mut addresses = Vec::new();
        let mut ports = Vec::new();
        let promoted = group.promotes.iter().flat_map(|clone| &cluster.groups[*clone].members);
        for member in group.members.iter().chain(promoted) {
            match *member {
                Member::Vip(vip) => addresses.push(cluster.vips[vip].addresses[0].address),
                Member::Service(service) if cluster.services[service].proxies_of.is_none() => {
                    ports.extend(cluster.services[service].public_ports());
                }
                Member::Service(_) | Member::Volume(_) => {}
            }
        }
        let proxies = cluster
            .proxies
            .iter()
            .filter(|proxy| proxy.group == group.name)
            .map(|proxy| (proxy.addresses[0], proxy.port));
        let balancers = cluster
            .balancers
            .iter()
            .filter(|balancer| balancer.group == group.name && balancer.protocol != Protocol::Udp);
        let balancers =
            balancers.filter_map(|balancer| Some((balancer.address, *balancer.ports.first()?)));
        let services =
            addresses.iter().flat_map(|address| ports.iter().map(|port| (*address, *port)));
        let sockets = proxies.chain(balancers).chain(services).filter(|(_, port)| *port != 0);
        sockets
            .map(|socket| Target::Connect(socket.into()))
            .chain(addresses.iter().copied().map(Target::Ping))
            .collect()
    }

    /// Connects to the target, or pings it, once.
    pub(super) fn attempt(self) -> io::Result<()> {
        static SEQUENCE: AtomicU16 = AtomicU16::new(0);
        match self {
            Target::Connect(address) => TcpStream::connect_timeout(&address, TIMEOUT).map(drop),
            Target::Ping(address) => EchoSocket::open(address, None)?.ping(
                SEQUENCE.fetch_add(1, Ordering::Relaxed),
                0,
                TIMEOUT,
            ),
        }
    }
}

#[derive(Debug)]
struct ProbeResults {
    answered_at: Instant,
    /// When the newest good attempt, and the newest failed one, began.
    good_at: Instant,
    failed_at: Option<Instant>,
    longest_gap: Duration,
}

/// Tries a target until it is dropped. Attempts overlap, so a timeout does not blur the result.
pub(super) struct Probe(Arc<Mutex<ProbeResults>>);

fn lock(record: &Mutex<ProbeResults>) -> MutexGuard<'_, ProbeResults> {
    record.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Tries the target once, and notes the result in `record`.
fn attempt(target: Target, record: &Mutex<ProbeResults>) {
    let began = Instant::now();
    let result = target.attempt();
    let mut record = lock(record);
    match result {
        Ok(()) => {
            record.longest_gap = record.longest_gap.max(record.answered_at.elapsed());
            record.answered_at = Instant::now();
            record.good_at = record.good_at.max(began);
        }
        Err(_) => record.failed_at = record.failed_at.max(Some(began)),
    }
}

impl Probe {
    /// Starts a thread that tries `target` at every `interval`, until the probe is dropped.
    pub(super) fn start(target: Target, interval: Duration) -> Probe {
        let now = Instant::now();
        let record = Arc::new(Mutex::new(ProbeResults {
            answered_at: now,
            good_at: now,
            failed_at: None,
            longest_gap: Duration::ZERO,
        }));
        let wanted: Weak<_> = Arc::downgrade(&record);
        std::thread::spawn(move || {
            while let Some(record) = wanted.upgrade() {
                // Without a thread, this attempt is left out.
                let _ = std::thread::Builder::new().spawn(move || attempt(target, &record));
                std::thread::sleep(interval);
            }
        });
        Probe(record)
    }

    /// Whether an attempt that began after this time has succeeded, and no later one has failed.
    pub(super) fn is_answered_after(&self, time: Instant) -> bool {
        let record = lock(&self.0);
        record.good_at > time && record.failed_at < Some(record.good_at)
    }

    /// Begins a new measurement.
    pub(super) fn reset(&self) {
        let mut record = lock(&self.0);
        record.failed_at = None;
        record.longest_gap = Duration::ZERO;
    }

    /// The longest time without an answer since the last `reset`. Zero if no attempt has failed.
    pub(super) fn outage(&self) -> Duration {
        let record = lock(&self.0);
        record
            .failed_at
            .map_or(Duration::ZERO, |_| record.longest_gap.max(record.answered_at.elapsed()))
    }
}
