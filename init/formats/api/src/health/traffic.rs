//! The problems of balancers, routes, connection tables and BGP.

use crate::{Balancer, ClusterRole, Node, Peering, Server, ServerState, Status};

impl Balancer {
    /// A sentence that reports the outage, if all regular servers are down or drained.
    #[must_use]
    pub fn outage(&self) -> Option<String> {
        let is_out =
            |server: &Server| matches!(server.state, ServerState::Down | ServerState::Drained);
        let name = &self.name;
        let mut servers = self.servers.iter();
        servers.clone().all(|server| server.emergency || is_out(server)).then(|| {
            match servers.find(|server| server.emergency && !is_out(server)) {
                Some(spare) => format!("{name} has only its emergency server, {}", spare.address),
                None => format!("{name} has no server that takes clients"),
            }
        })
    }

    /// The balancer's problems: one if no regular server is known to be up, and one for each server
    /// that is down.
    pub(crate) fn concerns(&self, status: &Status) -> impl Iterator<Item = crate::Problem> {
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
        // If this node is cut off from the servers, other nodes serve the clients. That is reported
        // as the problem `cut-off`, not as an outage.
        let is_cut_off = status
            .groups
            .iter()
            .filter(|group| group.name == self.group)
            .flat_map(|group| &group.placement)
            .any(|facts| facts.cut_off.contains(&status.node));
        let outage = self
            .outage()
            .or_else(unknown)
            .filter(|_| !is_cut_off)
            .map(|text| crate::Reason::NoServer.of(name, text));
        outage.into_iter().chain(down.map(|text| crate::Reason::ServerDown.of(name, text)))
    }
}

impl Status {
    /// A warning if `node` has an incomplete copy of the balancers' connection table.
    #[must_use]
    pub fn connection_table_warning(&self, node: &Node) -> Option<String> {
        let name = &node.name;
        let has = node.table.filter(|table| !table.complete)?.connections;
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

impl Status {
    /// A warning if `node` is a live standby of the gateway group, but lacks copies of the
    /// connections that the group forwards.
    #[must_use]
    pub fn forwarded_connections_warning(&self, node: &str) -> Option<String> {
        let group = &self
            .forwarded
            .as_ref()
            .filter(|forwarded| forwarded.lacking.iter().any(|name| name == node))?
            .group;
        // No warning unless the group is active on another node, and this node is alive.
        self.groups
            .iter()
            .find(|known| known.name == *group)?
            .holder
            .as_ref()
            .filter(|holder| *holder != node)?;
        self.nodes.iter().find(|member| member.name == node && member.role != ClusterRole::Dead)?;
        Some(format!(
            "{node} lacks connections that {group} forwards (if that lasts, compare the nodes' memory, and open TCP port 5584 between them): a failover breaks them"
        ))
    }
}

impl Peering {
    /// A sentence with advice if the BGP session or its BFD is down.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        let Peering { peer, state, .. } = self;
        match (self.established, self.bfd || self.bfd_off) {
            (true, true) => None,
            (true, false) => Some(format!(
                "BFD with {peer} is down: the router notices a failure only after the hold time; enable BFD there, or write `bfd = false` for this peer"
            )),
            (false, _) => Some(format!(
                "BGP with {peer} is down ({state}): check the link, the AS numbers and the password"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_names_the_emergency_server_only_while_that_is_up() {
        let outage = |regular, spare| {
            let server = |(state, emergency)| {
                let address = "s".to_owned();
                let reason = String::new();
                Server { address, state, emergency, weight: 1, connections: 0, reason }
            };
            let [name, address, method, group] = ["b", "", "", ""].map(str::to_owned);
            let servers = [(regular, false), (spare, true)].map(server).into();
            Balancer { name, proxy: true, address, method, group, servers }.outage()
        };
        let up = ServerState::Up;
        let down = ServerState::Down;
        assert_eq!([outage(up, down), outage(ServerState::Unknown, up)], [None, None]);
        assert_eq!(outage(down, up).unwrap(), "b has only its emergency server, s");
        assert_eq!(outage(down, down).unwrap(), "b has no server that takes clients");
    }
}
