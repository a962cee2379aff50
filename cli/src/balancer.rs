//! `kodo balancer`: shows the real servers, and drains or enables one.

use std::fmt::Write as _;
use std::time::Duration;

use clap::{Args, Subcommand};
use kodo_api::{Balancer, Server, ServerState, Status};
use kodo_config::cluster::Endpoint;

use crate::client::Client;
use crate::exit::Error;
use crate::table::table;
use crate::terminal::print;

/// Time until a node's kernel has a drain: its helper learns of it within a second.
const PATIENCE: Duration = Duration::from_secs(10);
const LOOK: Duration = Duration::from_millis(300);

#[derive(Debug, Args)]
pub(crate) struct Asked {
    #[command(subcommand)]
    pub(crate) action: Option<Action>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Send a real server no new clients, in all balancers. It keeps its connections.
    Drain {
        /// Its address; with a port for the balancers of that port only.
        server: String,
    },
    /// Undo `drain`.
    Enable {
        /// Its address, as it was drained.
        server: String,
    },
}

/// Waits until the node's balancers show a drain or its end, and prints the server's states.
pub(crate) fn confirm(client: &Client, server: &str, drained: bool) -> Result<(), Error> {
    let wanted = Endpoint::read(server);
    let is_meant = |it: &&Server| {
        let both = wanted.zip(Endpoint::read(&it.address));
        !it.emergency
            && both.is_some_and(|(wanted, it)| {
                wanted == it || (wanted.port.is_none() && wanted.address == it.address)
            })
    };
    let shown = client.watch(LOOK, PATIENCE, |status| {
        let status = status.ok_or("no node answers")?;
        let balancers = status.balancers.iter().filter(|it| !it.proxy);
        let all: Vec<_> = balancers
            .flat_map(|it| it.servers.iter().filter(is_meant).map(move |server| (it, server)))
            .collect();
        let old = if drained { ServerState::Up } else { ServerState::Drained };
        match all.iter().find(|(_, server)| server.state == old && server.weight > 0) {
            Some((balancer, server)) => {
                Err(format!("waiting for the change of {} in {}", server.address, balancer.name))
            }
            None => Ok(table(
                all.iter().map(|(it, server)| [vec![it.name.clone()], row(server)].concat()),
            )),
        }
    })?;
    let hint = "try: kodo balancer; enable a server in the form in which it was drained, with or without its port";
    print(&shown.map_err(|why| Error::Refused(format!("gave up {why}\n  {hint}")))?)
}

fn state(server: &Server) -> &'static str {
    match server.state {
        ServerState::Up => "up",
        ServerState::Down => "DOWN",
        ServerState::Drained => "DRAINED",
        ServerState::Spare => "not needed",
        ServerState::Unknown => "NOT CHECKED",
    }
}

fn row(server: &Server) -> Vec<String> {
    let weight =
        if server.emergency { "emergency".to_owned() } else { format!("weight {}", server.weight) };
    let connections = format!("{} connections", server.connections);
    vec![
        server.address.clone(),
        state(server).to_owned(),
        weight,
        connections,
        server.reason.clone(),
    ]
}

/// All balancers with their servers, and how many connections each node knows.
pub(crate) fn show(status: &Status) -> String {
    let mut out = String::new();
    for Balancer { name, address, method, group, servers, .. } in &status.balancers {
        let holder =
            status.groups.iter().find(|it| it.name == *group).and_then(|it| it.holder.as_deref());
        let place = holder.map_or("NOWHERE".to_owned(), |node| format!("on {node}"));
        let _ = writeln!(out, "  {name}   {address} ({method})   {place}");
        out.extend(table(servers.iter().map(row)).lines().map(|line| format!("  {line}\n")));
    }
    for (node, table) in status.nodes.iter().filter_map(|node| Some((&node.name, node.table?))) {
        let _ = match table.complete {
            true => writeln!(out, "  {node} knows {} connections", table.connections),
            false => writeln!(out, "  {node} LACKS THE CONNECTION TABLE"),
        };
    }
    out
}
