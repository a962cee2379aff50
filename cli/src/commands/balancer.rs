//! `kodo balancer`: shows the real servers, and drains or enables one.

use std::collections::BTreeSet;

use std::time::Duration;

use clap::{Args, Subcommand};
use kodo_api::{Balancer, OperatorCommand, Server, ServerState, Status};
use kodo_config::cluster::Endpoint;

use crate::cluster::access::NodeAccess;
use crate::cluster::client::Client;
use crate::cluster::order;
use crate::error::Error;
use crate::output::balancers::{row, show};
use crate::output::table::table;
use crate::output::terminal::print;

/// Time until a drain is in force: a busy proxy reloads, and its node reports that to the others.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) action: Option<Action>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Send a real server no new clients, in all balancers and proxies. It keeps its connections,
    /// except in a TCP route with a backup server.
    #[command(alias = "disable")]
    Drain {
        /// Its address; with a port for the balancers of that port only.
        server: String,
    },
    /// Undo `drain`.
    Enable {
        /// Its address; with a port if only that port was drained.
        server: String,
    },
}

pub(crate) fn run(action: Option<Action>, access: &NodeAccess) -> Result<(), Error> {
    let (server, on) = match action {
        Some(Action::Drain { server }) => (server, true),
        Some(Action::Enable { server }) => (server, false),
        None => {
            let nodes = active_nodes(access, 1, |status| {
                status.balancers.iter().any(|balancer| is_active(status, balancer))
            })?;
            let (_, status) = &nodes[0];
            if status.balancers.is_empty() {
                return print(&format!(
                    "{} runs no balancer and no proxy with servers. If the cluster file has one, `kodo status` says why.\n",
                    status.node
                ));
            }
            return print(&format!("BALANCERS on {}\n{}", status.node, show(status)));
        }
    };
    let nodes = active_nodes(access, usize::MAX, |status| {
        matching_servers(status, &server).any(|(balancer, _)| is_active(status, balancer))
    })?;
    let (first, _) = &nodes[0];
    if !on {
        let ports = nodes.iter().flat_map(|(_, status)| drained_ports(status, &server));
        for server in ports.collect::<BTreeSet<_>>() {
            first.order(&OperatorCommand::Drain { server, on })?;
        }
    }
    let message =
        format!("{server} is {} in all balancers", if on { "drained" } else { "enabled" });
    order::send(first, &OperatorCommand::Drain { server: server.clone(), on }, &message)?;
    for (client, status) in &nodes {
        if nodes.len() > 1 {
            print(&format!("on {}:\n", status.node))?;
        }
        await_drain_state(client, &server, on)?;
    }
    Ok(())
}

/// Up to `limit` nodes whose status is `wanted`, or else the first that answers; never none. A
/// standby may not run the proxy, and does not count its connections.
fn active_nodes(
    access: &NodeAccess,
    limit: usize,
    wanted: impl Fn(&Status) -> bool,
) -> Result<Vec<(Client, Status)>, Error> {
    let active: Vec<_> = access
        .client_for_each_node()?
        .filter_map(|(node, _)| node.status().ok().map(|status| (node, status)))
        .filter(|(_, status)| wanted(status))
        .take(limit)
        .collect();
    if !active.is_empty() {
        return Ok(active);
    }
    let client = access.client_for_any_node()?;
    let status = client.status()?;
    Ok(vec![(client, status)])
}

/// Whether the balancer's group runs on the node that gave this status.
fn is_active(status: &Status, balancer: &Balancer) -> bool {
    status.groups.iter().any(|group| group.name == balancer.group && group.is_on(&status.node))
}

/// The regular servers that an address means, with or without a port, each with its balancer.
fn matching_servers<'s>(
    status: &'s Status,
    server: &str,
) -> impl Iterator<Item = (&'s Balancer, &'s Server)> {
    let wanted = Endpoint::read(server);
    let all = status
        .balancers
        .iter()
        .flat_map(|balancer| balancer.servers.iter().map(move |one| (balancer, one)));
    all.filter(move |(_, known)| {
        let both = wanted.zip(Endpoint::read(&known.address));
        !known.emergency
            && both.is_some_and(|(wanted, known)| {
                wanted == known || (wanted.port.is_none() && wanted.address == known.address)
            })
    })
}

/// The ports of an address that may each have a drain of their own. A server that is down does not
/// show whether it is drained.
fn drained_ports(status: &Status, server: &str) -> BTreeSet<String> {
    matching_servers(status, server)
        .filter(|(_, known)| known.state != ServerState::Up)
        .map(|(_, known)| known.address.clone())
        .filter(|address| address != server)
        .collect()
}

/// Waits until the node's balancers show a drain or its end, and prints the server's states.
fn await_drain_state(client: &Client, server: &str, drained: bool) -> Result<(), Error> {
    let lacks_change = |route: &Balancer, server: &Server| {
        if !drained {
            server.state == ServerState::Drained
        } else if route.proxy {
            server.state != ServerState::Drained
        } else {
            server.state == ServerState::Up
        }
    };
    let status = client.poll_status(TIMEOUT, |status| {
        let status = status.ok_or("no node answers")?;
        let waits = matching_servers(&status, server)
            .find(|(balancer, known)| lacks_change(balancer, known) && known.weight > 0)
            .map(|(balancer, known)| {
                format!("waiting for the change of {} in {}", known.address, balancer.name)
            });
        waits.map_or(Ok(status), Err)
    })?;
    let hint = "kodo balancer; a server that was drained without a port is enabled without one";
    let status = status.map_err(|why| Error::refused(format!("gave up: {why}")).hint(hint))?;
    let all = || matching_servers(&status, server);
    if all().next().is_none() {
        if drained {
            return Err(Error::refused(
                "the drain is ordered, but the proxy runs on no node that answered",
            )
            .hint("kodo status"));
        }
        // Not an error: this also clears the drain of a server that the file no longer has.
        return print(&format!(
            "warning: no node that answered runs a balancer or proxy with {server}, so it may get \
             no clients. `kodo balancer` lists the servers.\n"
        ));
    }
    print(&table(
        all().map(|(balancer, server)| [vec![balancer.name.clone()], row(server)].concat()),
    ))?;
    for (balancer, _) in all().filter(|(balancer, _)| has_no_usable_server(balancer)) {
        print(&format!("warning: {} has no server that takes clients\n", balancer.name))?;
    }
    Ok(())
}

/// Whether every server of a balancer is down or drained, the emergency server too.
fn has_no_usable_server(balancer: &Balancer) -> bool {
    balancer
        .servers
        .iter()
        .all(|server| matches!(server.state, ServerState::Down | ServerState::Drained))
}
