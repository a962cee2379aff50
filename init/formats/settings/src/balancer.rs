//! Balancers, their real servers and the health checks of those.

use core::fmt;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// A checked balancer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Balancer {
    /// Its name.
    pub name: String,
    /// The name of its VIP's group.
    pub group: String,
    /// The address that clients use.
    pub address: IpAddr,
    /// The ports that clients use, in ascending order. At least one.
    pub ports: Vec<u16>,
    /// The transport protocol.
    pub protocol: Protocol,
    /// How packets reach the servers.
    pub forward: Forward,
    /// The kernel's name of the scheduler.
    pub schedule: String,
    /// How long a client keeps its server.
    pub sticky: Option<Duration>,
    /// The server of last resort. A service of the node itself has the balancer's address.
    pub emergency: Option<Endpoint>,
    /// The different health checks of its servers.
    pub checks: Vec<Check>,
    /// Its servers. Each has a port, unless the balancer has several.
    pub servers: Vec<RealServer>,
}

impl Balancer {
    /// The firewall mark of a balancer with several ports. It is the same on all nodes.
    #[must_use]
    pub fn mark(&self) -> Option<u32> {
        (self.ports.len() > 1).then(|| kodo_engine::operator::tag(&self.name).max(1))
    }

    /// Where clients reach it: `203.0.113.5:80,443`.
    #[must_use]
    pub fn listens(&self) -> String {
        let first = Endpoint { address: self.address, port: self.ports.first().copied() };
        self.ports.iter().skip(1).fold(first.to_string(), |text, port| format!("{text},{port}"))
    }
}

/// A real server of one balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RealServer {
    /// Where it listens.
    pub endpoint: Endpoint,
    /// Its share of the clients.
    pub weight: u16,
    /// Its position in [`Balancer::checks`].
    pub check: usize,
}

/// The transport protocol of a balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// TCP, with the data connections of FTP.
    Ftp,
}

/// How packets reach a real server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Forward {
    /// With its address as the destination. Answers return through the node.
    Nat,
    /// Unchanged, to its hardware address.
    Direct,
    /// Inside another IP packet.
    Tunnel,
}

/// How a real server is checked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Check {
    /// The request, and the answer that it needs.
    pub kind: CheckKind,
    /// The port, if it is not the server's.
    pub port: Option<u16>,
    /// HTTP's `Host`, or the name to look up.
    pub host: Option<String>,
    /// The time from one check to the next.
    pub interval: Duration,
    /// The time after which a missing answer is a bad one.
    pub timeout: Duration,
    /// Good checks in a row that make a server healthy.
    pub rise: u8,
    /// Bad checks in a row that make it failed.
    pub fall: u8,
}

/// In place of a status: 200 to 299.
pub const ANY_SUCCESS: u16 = 2;

/// The HTTP statuses that count as healthy, given the `status` setting of a health check.
#[must_use]
pub fn healthy_statuses(status: Option<u16>) -> core::ops::RangeInclusive<u16> {
    match status {
        None => 200..=399,
        Some(ANY_SUCCESS) => 200..=299,
        Some(status) => status..=status,
    }
}

/// A kind of health check.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CheckKind {
    /// The server always counts as healthy.
    None,
    /// Opens a connection.
    Tcp,
    /// Requests a page.
    Http {
        /// Whether to use TLS. Any certificate is accepted.
        secure: bool,
        /// The path of the request.
        path: String,
        /// The only healthy status, or [`ANY_SUCCESS`]. By default all below 400 are healthy.
        status: Option<u16>,
        /// A text that the page must contain.
        body: Option<String>,
    },
    /// Sends a datagram.
    Udp {
        /// The datagram, which must be answered. Without one, silence is healthy.
        send: Option<String>,
        /// A text that the answer must contain.
        body: Option<String>,
    },
    /// Looks up a name by UDP.
    Dns,
}

impl core::fmt::Display for Check {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let Check { kind, port, host, interval, timeout, rise, fall } = self;
        let body = match kind {
            CheckKind::None => return f.write_str("no health check"),
            CheckKind::Tcp => f.write_str("a connection").map(|()| &None),
            CheckKind::Dns => f.write_str("a DNS query").map(|()| &None),
            CheckKind::Udp { send: None, body } => f.write_str("a datagram").map(|()| body),
            CheckKind::Udp { send: Some(send), body } => {
                write!(f, "{send:?} by UDP").map(|()| body)
            }
            CheckKind::Http { secure, path, status, body } => {
                write!(f, "{} {path}", if *secure { "HTTPS" } else { "HTTP" })?;
                status
                    .iter()
                    .try_for_each(|status| write!(f, " with status {status:x<3}"))
                    .map(|()| body)
            }
        }?;
        body.iter().try_for_each(|body| write!(f, " containing {body:?}"))?;
        host.iter().try_for_each(|host| write!(f, " for {host}"))?;
        port.iter().try_for_each(|port| write!(f, " at port {port}"))?;
        let [interval, timeout] = [*interval, *timeout].map(crate::time::ExactDuration);
        write!(f, " every {interval}, timeout {timeout}, rise {rise}, fall {fall}")
    }
}

/// The address of a real server, with its port if the file names one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Endpoint {
    /// The address.
    pub address: IpAddr,
    /// The port.
    pub port: Option<u16>,
}

impl Endpoint {
    /// Reads `ADDRESS` or `ADDRESS:PORT`.
    #[must_use]
    pub fn read(text: &str) -> Option<Endpoint> {
        match text.parse::<SocketAddr>() {
            Ok(both) => (both.port() != 0).then(|| both.into()),
            Err(_) => text.parse().ok().map(|address| Endpoint { address, port: None }),
        }
    }

    /// The tag of the mark that drains it.
    #[must_use]
    pub fn mark(self) -> u32 {
        kodo_engine::operator::tag(&self.to_string()).max(1)
    }

    /// Whether one of these marks drains it, by its address alone or with its port.
    #[must_use]
    pub fn is_drained(self, marks: &[u32]) -> bool {
        [self, Endpoint { port: None, ..self }]
            .iter()
            .any(|endpoint| marks.contains(&endpoint.mark()))
    }
}

impl From<SocketAddr> for Endpoint {
    fn from(both: SocketAddr) -> Endpoint {
        Endpoint { address: both.ip(), port: Some(both.port()) }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => SocketAddr::new(self.address, port).fmt(f),
            None => self.address.fmt(f),
        }
    }
}

/// The times after which an entry without traffic ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalancerTimeouts {
    /// An established TCP connection.
    pub tcp_timeout: Duration,
    /// One that a side has closed.
    pub tcp_fin_timeout: Duration,
    /// A UDP flow.
    pub udp_timeout: Duration,
}

/// The kernel's own.
impl Default for BalancerTimeouts {
    fn default() -> BalancerTimeouts {
        let [tcp_timeout, tcp_fin_timeout, udp_timeout] = [900, 120, 300].map(Duration::from_secs);
        BalancerTimeouts { tcp_timeout, tcp_fin_timeout, udp_timeout }
    }
}

impl BalancerTimeouts {
    /// Each timeout with the name of its key, in the order of `ipvsadm --set`.
    #[must_use]
    pub fn all(&self) -> [(&'static str, Duration); 3] {
        [
            ("tcp_timeout", self.tcp_timeout),
            ("tcp_fin_timeout", self.tcp_fin_timeout),
            ("udp_timeout", self.udp_timeout),
        ]
    }
}

/// A balancer's protocol, forwarding method and scheduler.
#[must_use]
pub fn method(balancer: &Balancer) -> String {
    format!("{}, {}, {}", balancer.protocol.name(), balancer.forward.name(), balancer.schedule)
}

/// The schedulers of IPVS.
pub const SCHEDULERS: [&str; 14] =
    ["rr", "wrr", "lc", "wlc", "lblc", "lblcr", "dh", "sh", "sed", "nq", "mh", "fo", "ovf", "twos"];

impl Protocol {
    /// Its name in the cluster file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
            Protocol::Ftp => "ftp",
        }
    }
}

impl Forward {
    /// Its name in the cluster file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Forward::Nat => "nat",
            Forward::Direct => "direct",
            Forward::Tunnel => "tunnel",
        }
    }
}

/// The kernel modules that these balancers need, with all schedulers, so that `kodo apply` can
/// change one.
#[must_use]
pub fn modules(balancers: &[Balancer]) -> Vec<String> {
    let schedulers = SCHEDULERS.iter().map(|name| format!("ip_vs_{name}"));
    let common = ["crc32c_generic".to_owned()].into_iter().chain(schedulers);
    let mut modules: Vec<String> = common.filter(|_| !balancers.is_empty()).collect();
    if !ftp_ports(balancers).is_empty() {
        modules.push("ip_vs_ftp".into());
    }
    if balancers.iter().any(|balancer| balancer.mark().is_some()) {
        modules.push("nf_tables".into());
    }
    modules
}

/// The ports on which the kernel must read FTP commands.
#[must_use]
pub fn ftp_ports(balancers: &[Balancer]) -> BTreeSet<u16> {
    let ftp = balancers.iter().filter(|balancer| balancer.protocol == Protocol::Ftp);
    ftp.flat_map(|balancer| balancer.ports.iter().copied()).collect()
}
