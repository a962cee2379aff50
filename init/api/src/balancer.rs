//! Balancers and proxies with their servers, as one node sees them.

use serde::{Deserialize, Serialize};

use crate::{Node, Status};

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

impl Balancer {
    /// A sentence that reports the outage, if all regular servers are down or drained.
    #[must_use]
    pub fn outage(&self) -> Option<String> {
        let is_out =
            |server: &Server| matches!(server.state, ServerState::Down | ServerState::Drained);
        let (name, mut servers) = (&self.name, self.servers.iter());
        servers.clone().all(|server| server.emergency || is_out(server)).then(|| {
            match servers.find(|server| server.emergency && !is_out(server)) {
                Some(spare) => format!("{name} has only its emergency server, {}", spare.address),
                None => format!("{name} has no server that takes clients"),
            }
        })
    }

    /// The balancer's problems: one if no regular server is known to be up, and one for each server
    /// that is down.
    pub(crate) fn concerns(&self) -> impl Iterator<Item = crate::Problem> {
        let name = &self.name;
        let is_served =
            self.servers.iter().any(|server| !server.emergency && server.state == ServerState::Up);
        let unknown = || {
            let unchecked = self
                .servers
                .iter()
                .find(|server| server.state == ServerState::Unknown && !server.reason.is_empty());
            let why = unchecked.map_or(String::new(), |server| format!(": {}", server.reason));
            (!is_served).then(|| format!("{name} has no server that is known to be up{why}"))
        };
        let down = self.servers.iter().filter(|server| server.state == ServerState::Down);
        let down = down.map(move |server| {
            format!("{name}: server {} is down: {}", server.address, server.reason)
        });
        let outage =
            self.outage().or_else(unknown).map(|text| crate::Reason::NoServer.of(name, text));
        outage.into_iter().chain(down.map(|text| crate::Reason::ServerDown.of(name, text)))
    }
}

impl Status {
    /// A warning if `node` has an incomplete copy of the balancers' connection table.
    #[must_use]
    pub fn table_gap(&self, node: &Node) -> Option<String> {
        let (name, has) = (&node.name, node.table.filter(|table| !table.complete)?.connections);
        let most =
            self.nodes.iter().filter_map(|node| node.table).map(|table| table.connections).max()?;
        Some(match has {
            0 => format!(
                "{name} lacks the connection table: a failover resets connections; if that lasts, \
                 check the crossover"
            ),
            _ => format!(
                "{name} is loading the connection table, and has {has} of {most} connections: a \
                 failover now resets those that it lacks"
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_names_the_emergency_server_only_while_that_is_up() {
        let outage = |regular, spare| {
            let server = |(state, emergency)| {
                let (address, reason) = ("s".to_owned(), String::new());
                Server { address, state, emergency, weight: 1, connections: 0, reason }
            };
            let [name, address, method, group] = ["b", "", "", ""].map(str::to_owned);
            let servers = [(regular, false), (spare, true)].map(server).into();
            Balancer { name, proxy: true, address, method, group, servers }.outage()
        };
        let (up, down) = (ServerState::Up, ServerState::Down);
        assert_eq!([outage(up, down), outage(ServerState::Unknown, up)], [None, None]);
        assert_eq!(outage(down, up).unwrap(), "b has only its emergency server, s");
        assert_eq!(outage(down, down).unwrap(), "b has no server that takes clients");
    }
}
