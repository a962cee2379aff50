//! Balancers and proxies with their servers, as one node sees them.

use serde::{Deserialize, Serialize};

/// A `[[balancer]]`, or one route of a `[[proxy]]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Balancer {
    /// Its name. For a route: the proxy's name, a dot, and the route's number.
    pub name: String,
    /// Whether it is a route of a proxy.
    pub proxy: bool,
    /// Where clients reach it: `203.0.113.5:80`.
    pub address: String,
    /// How it forwards: `tcp, nat, wlc`.
    pub method: String,
    /// The group of its VIP.
    pub group: String,
    /// Its servers, the emergency server last.
    pub servers: Vec<Server>,
}

/// A real server of one balancer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Server {
    /// Its address, with its port if it has one.
    pub address: String,
    /// Whether it gets clients.
    pub state: ServerState,
    /// Whether it is the emergency server.
    pub emergency: bool,
    /// Its weight in the cluster file.
    pub weight: u32,
    /// Its open connections. For UDP, the flows that have not expired.
    pub connections: u64,
    /// Why it is down; otherwise empty.
    pub reason: String,
}

/// Whether a real server gets clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ServerState {
    /// It gets clients.
    Up,
    /// It failed its health check.
    Down,
    /// It keeps its connections, and gets no new ones.
    Drained,
    /// It is a backup or emergency server, and is not needed.
    Spare,
    /// It was not checked yet.
    #[serde(other)]
    Unknown,
}

/// A node's copy of the balancers' connection table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ConnectionTable {
    /// The open connections that it knows.
    pub connections: u64,
    /// Whether it has received the whole table, and is reached over the crossover.
    pub complete: bool,
}
