//! Finds the APIs of a file's nodes.
//!
//! A node is identified by the name in its status, not by the address that it was reached at.

use kodo_api::Status;
use kodo_config::Cluster;

use crate::cluster::client::{ApiAddress, Client, Login, RequestError};

/// A node that answers.
pub(crate) struct ReachableNode {
    /// Its name in the file.
    pub(crate) name: String,
    /// Where it answered.
    pub(crate) address: ApiAddress,
    pub(crate) client: Client,
    /// Its status when it was found.
    pub(crate) status: Status,
}

/// The nodes of a file, in its order.
pub(crate) struct Nodes {
    pub(crate) found: Vec<ReachableNode>,
    /// Names of the nodes that do not answer.
    pub(crate) missing: Vec<String>,
    /// Each address that did not answer, with the reason.
    pub(crate) silent: Vec<String>,
}

/// Asks all addresses.
///
/// # Errors
/// When a machine does not know the token, or is not a node of this cluster.
pub(crate) fn find(
    cluster: &Cluster,
    node_addresses: Vec<Vec<ApiAddress>>,
    login: &Login,
) -> Result<Nodes, RequestError> {
    let mut found: Vec<ReachableNode> = Vec::new();
    let mut silent = Vec::new();
    for addresses in node_addresses {
        let client = Client::new(addresses, login);
        match client.locate() {
            Ok((address, status)) if status.cluster != cluster.name => {
                let what = format!("it is a node of cluster {}", status.cluster);
                return Err(RequestError::Foreign(address, what));
            }
            Ok((address, status)) if found.iter().all(|node| node.name != status.node) => {
                found.push(ReachableNode { name: status.node.clone(), address, client, status });
            }
            Ok(_) => {}
            Err(RequestError::Unreachable(tried)) => {
                silent.extend(tried.iter().map(|(place, why)| format!("{place}: {why}")));
            }
            Err(failure) => return Err(failure),
        }
    }
    let place = |node: &ReachableNode| cluster.node_by_name(&node.name).unwrap_or(usize::MAX);
    found.sort_by_key(place);
    let missing = cluster.nodes.iter().map(|node| node.name.clone());
    let missing = missing.filter(|name| found.iter().all(|node| node.name != *name));
    Ok(Nodes { missing: missing.collect(), found, silent })
}

impl Nodes {
    /// Whether all nodes accept a change that only lists the services' files.
    pub(crate) fn accept_manifests(&self) -> bool {
        self.found
            .iter()
            .all(|node| node.status.active.as_ref().is_some_and(|active| active.applied.is_some()))
    }

    /// Whether all nodes report the files that they serve, and give each other changes. Older
    /// releases do neither.
    pub(crate) fn share_changes(&self) -> bool {
        self.found.iter().all(|node| node.status.active.is_some())
    }
}
