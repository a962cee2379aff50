//! Proxies and their routes.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::collections::BTreeMap;

use kodo_settings::balancer::Check;
use kodo_settings::network::Cidr;
use serde::Serialize;
use toml::Spanned;

use super::identity::Hash;

pub(crate) type Headers = BTreeMap<Spanned<String>, Spanned<String>>;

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
    pub(crate) is_short: bool,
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
    pub(crate) fn has_tls(&self) -> bool {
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
    pub(crate) hosts: Vec<String>,
    pub(crate) path: Option<String>,
    pub(crate) path_regex: Option<String>,
    pub(crate) header_regex: Vec<(String, String)>,
    /// `https` or a URL, and the status.
    pub(crate) redirect: Option<(String, u16)>,
    pub(crate) timeout: Duration,
    pub(crate) schedule: Schedule,
    pub(crate) sticky: Option<(Affinity, Duration)>,
    /// The health check of its servers.
    pub check: Check,
    /// Its servers, then the backup servers in their order, and the emergency server last.
    pub servers: Vec<Backend>,
    /// The PROXY protocol towards them, and whether a health check on another port uses it too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) send_proxy: Option<(ProxyVersion, bool)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failover: Option<Failover>,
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum ProxyVersion {
    V1,
    V2,
}

/// A server of a route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Backend {
    /// Where it listens.
    pub address: SocketAddr,
    /// Its share of the requests.
    pub weight: u16,
    pub(crate) tls: bool,
    /// Whether it is used only while all others are down.
    pub emergency: bool,
    /// Whether it is used only while all before it are down.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub(crate) backup: bool,
    /// The file of its certificate's authority, and the name that the certificate must have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verified: Option<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum Schedule {
    RoundRobin,
    LeastConnections,
}

/// What identifies a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum Affinity {
    Address,
    Cookie(String),
    Header(String),
    Parameter(String),
    PathParameter,
    Login,
}

impl ProxyRoute {
    /// Whether the route has no condition, and so matches every request.
    pub(crate) fn matches_all(&self) -> bool {
        self.hosts.is_empty() && self.path.is_none() && self.regexes().next().is_none()
    }

    /// Its regular expressions.
    pub fn regexes(&self) -> impl Iterator<Item = &String> {
        self.path_regex.iter().chain(self.header_regex.iter().map(|(_, regex)| regex))
    }
}

/// Adds the settings that are left out of the serialized Proxy, if the file sets them.
pub(super) fn hash_newer_settings(proxies: &[Proxy], hash: &mut Hash) {
    for proxy in proxies.iter().filter(|proxy| proxy.max_connections.is_some()) {
        hash.add("max connections", &(&proxy.name, proxy.max_connections));
    }
    for proxy in proxies.iter().filter(|proxy| proxy.threads.is_some()) {
        hash.add("threads", &(&proxy.name, proxy.threads));
    }
    for proxy in proxies.iter().filter(|proxy| proxy.request_log) {
        hash.add("request log", &proxy.name);
    }
}
