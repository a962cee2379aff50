//! `kodo move`: a planned move of a group.

use std::time::Duration;

use kodo_api::{ClusterRole, OperatorCommand};

use crate::cluster::access::NodeAccess;
use crate::cluster::client::Client;
use crate::cluster::order;
use crate::error::Error;
use crate::output::terminal::print;

/// Time for a large connection table to reach another node.
const TABLE_SYNC_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn run(
    group: String,
    node: String,
    once: bool,
    access: &NodeAccess,
) -> Result<(), Error> {
    let message = format!("{group} moves to {node}{}", if once { ", this once" } else { "" });
    let client = access.client_for_any_node()?;
    await_connection_sync(&client, &group, &node)?;
    order::send(&client, &OperatorCommand::Move { group, node, once }, &message)
}

/// Before `group` moves to `node`, waits until that node has the group's balanced and forwarded
/// connections. Prints a warning if it still lacks some after the timeout.
fn await_connection_sync(client: &Client, group: &str, node: &str) -> Result<(), Error> {
    let waited = client.poll_status(TABLE_SYNC_TIMEOUT, |status| {
        let Some(status) = status else { return Ok(()) };
        if status.forwarded.as_ref().is_some_and(|forwarded| forwarded.group == group)
            && let Some(gap) = status.forwarded_connections_warning(node)
        {
            return Err(gap);
        }
        let is_balanced =
            status.balancers.iter().any(|balancer| !balancer.proxy && balancer.group == group);
        let target = status
            .nodes
            .iter()
            .find(|member| member.name == node && member.role != ClusterRole::Dead);
        target
            .filter(|_| is_balanced)
            .and_then(|target| status.connection_table_warning(target))
            .map_or(Ok(()), Err)
    })?;
    waited.or_else(|why| print(&format!("warning: {why}. So does this move\n")))
}
