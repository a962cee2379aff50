//! Proxies and their routes.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use serde::Serialize;

use crate::balancer::Check;
use crate::network::Cidr;

/// A checked proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Proxy {
    /// Its name.
    pub name: String,
    /// The name of its VIP's group.
    pub group: String,
    /// The addresses on which it listens.
    pub addresses: Vec<IpAddr>,
    /// Its port.
    pub port: u16,
    /// Paths of its certificates, relative to the cluster file. Without any it serves plain HTTP.
    pub certificates: Vec<String>,
    /// The allowed methods; empty for all.
    pub methods: Vec<String>,
    /// The largest body of a request, in bytes.
    pub max_body: Option<u64>,
    /// The longest URL, in bytes.
    pub max_url: Option<u32>,
    /// The most client connections of its group's proxies together.
    #[serde(skip)]
    pub max_connections: Option<u32>,
    /// The threads of its group's proxies together.
    #[serde(skip)]
    pub threads: Option<u32>,
    /// Whether its requests go to the syslog servers.
    #[serde(skip)]
    pub request_log: bool,
    /// How long a client may be silent.
    pub client_timeout: Duration,
    /// Request headers to remove.
    pub remove_headers: Vec<String>,
    /// Request headers to set.
    pub set_headers: Vec<(String, String)>,
    /// Response headers to set.
    pub set_response_headers: Vec<(String, String)>,
    /// Whether a `Location` that names a server is changed to the listener.
    pub rewrite_location: bool,
    /// Its routes, in their order.
    pub routes: Vec<ProxyRoute>,
    /// Whether it has the short form, whose last route waits while its service restarts.
    #[serde(skip)]
    pub is_short: bool,
    /// Whether it passes TCP on. Like the following keys, it enters the file's hash only where it
    /// is set.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub tcp: bool,
    /// The networks whose connections begin with the PROXY protocol.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accept_proxy: Vec<Cidr>,
    /// The names of its certificate from ACME, sorted and in lower case.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub acme: Vec<String>,
}

impl Proxy {
    /// Whether it terminates TLS.
    pub fn has_tls(&self) -> bool {
        !self.certificates.is_empty() || !self.acme.is_empty()
    }

    /// The protocol that the proxy's clients use, as a URL scheme.
    #[must_use]
    pub fn scheme(&self) -> &'static str {
        match (self.tcp, self.has_tls()) {
            (false, false) => "http",
            (false, true) => "https",
            (true, false) => "tcp",
            (true, true) => "tls",
        }
    }
}

/// A checked route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ProxyRoute {
    /// The host names that it matches; empty for all.
    pub hosts: Vec<String>,
    /// The beginning of the paths that it matches.
    pub path: Option<String>,
    /// A pattern of the paths that it matches.
    pub path_regex: Option<String>,
    /// Headers that must match: each name and pattern.
    pub header_regex: Vec<(String, String)>,
    /// `https` or a URL, and the status.
    pub redirect: Option<(String, u16)>,
    /// The time for a server to answer.
    pub timeout: Duration,
    /// How it chooses a server.
    pub schedule: Schedule,
    /// What keeps a client on its server, and for how long.
    pub sticky: Option<(Affinity, Duration)>,
    /// The health check of its servers.
    pub check: Check,
    /// Its servers, then the backup servers in their order, and the emergency server last.
    pub servers: Vec<Backend>,
    /// The PROXY protocol towards them, and whether a health check on another port uses it too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub send_proxy: Option<(ProxyVersion, bool)>,
    /// What the file sets for open connections; see [`Proxy::failover`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover: Option<Failover>,
}

/// What a TCP route with a backup server does when a server fails or returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Failover {
    /// It ends the connections to the former server.
    Disconnect,
    /// The same, but clients stay on a backup server until that fails.
    Stay,
    /// Open connections stay where they are.
    Keep,
}

/// A version of the PROXY protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum ProxyVersion {
    /// Text.
    V1,
    /// Binary.
    V2,
}

/// A server of a route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Backend {
    /// Where it listens.
    pub address: SocketAddr,
    /// Its share of the requests.
    pub weight: u16,
    /// Whether it is reached by TLS.
    pub tls: bool,
    /// Whether it is used only while all others are down.
    pub emergency: bool,
    /// Whether it is used only while all before it are down.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub backup: bool,
    /// The file of its certificate's authority, and the name that the certificate must have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verified: Option<(String, String)>,
}

/// How a route chooses a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Schedule {
    /// In turn, by weight.
    RoundRobin,
    /// The server with the fewest connections.
    LeastConnections,
}

/// What identifies a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Affinity {
    /// The client's address.
    Address,
    /// The cookie with this name.
    Cookie(String),
    /// The header with this name.
    Header(String),
    /// The query parameter with this name.
    Parameter(String),
    /// The part of the path after a semicolon.
    PathParameter,
    /// The login of HTTP basic authentication.
    Login,
}

impl ProxyRoute {
    /// Whether the route has no condition, and so matches every request.
    pub fn matches_all(&self) -> bool {
        self.hosts.is_empty() && self.path.is_none() && self.regexes().next().is_none()
    }

    /// Its regular expressions.
    pub fn regexes(&self) -> impl Iterator<Item = &String> {
        self.path_regex.iter().chain(self.header_regex.iter().map(|(_, regex)| regex))
    }
}
impl Proxy {
    /// What happens to the open connections of `route` when it switches to or from a backup server.
    #[must_use]
    pub fn failover(&self, route: &ProxyRoute) -> Failover {
        if self.tcp && route.servers.iter().any(|server| server.backup) {
            route.failover.unwrap_or(Failover::Disconnect)
        } else {
            Failover::Keep
        }
    }
}
