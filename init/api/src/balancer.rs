//! Balancers and proxies with their servers, as one node sees them.

use serde::{Deserialize, Serialize};

/// A `[[balancer]]`, or one route of a `[[proxy]]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Balancer {
    /// Its name. For a route: the proxy's name, a dot, and the route's number.
    pub name: String,
    /// Whether it is a route of a proxy, whose servers are drained by their weight in the file.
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
    /// It is the emergency server, and is not needed.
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

impl Balancer {
    /// What is wrong with it, if anything.
    pub(crate) fn concerns(&self) -> impl Iterator<Item = String> {
        let name = &self.name;
        let mut regular = self.servers.iter().filter(|server| !server.emergency);
        let none = !regular.any(|server| server.state == ServerState::Up);
        let none = none.then(|| match self.servers.iter().find(|server| server.emergency) {
            Some(spare) => format!("{name} has only its emergency server, {}", spare.address),
            None => format!("{name} has no server that takes clients"),
        });
        let down = self.servers.iter().filter(|server| server.state == ServerState::Down);
        let down =
            down.map(move |it| format!("{name}: server {} is down: {}", it.address, it.reason));
        none.into_iter().chain(down)
    }
}
