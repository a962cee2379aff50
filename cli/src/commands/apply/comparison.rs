//! Seals a change, and shows how it differs from what the nodes run.

use std::fmt::Write as _;

use itertools::Itertools as _;
use kodo_api as api;
use kodo_api::{FileRead, Install, Status};
use kodo_config::cluster::Service;
use kodo_config::words::and;
use kodo_config::{Bundle, ChangeSet, Cluster, secrets};
use kodo_engine::Key;
use kodo_sealed::bundle::NONCE;
use kodo_sealed::history::History;
use kodo_sealed::manifest::{AnyChangeSet, Manifest};
use kodo_simulation as simulation;
use kodo_simulation::{PredictedState, action};
use kodo_sys::machine::random;

use super::requests::{ApplyStep, install_state, is_new_version, send_to_all, service_has_change};
use super::roots;
use super::roots::Deploys;
use crate::cluster::client::Login;
use crate::cluster::many_groups;
use crate::cluster::many_groups::OtherSlots;
use crate::cluster::nodes::{Nodes, ReachableNode};
use crate::cluster::service_files::ServiceFiles;
use crate::error::Error;
use crate::output::terminal::say;

/// All that a change consists of.
pub(super) struct ChangeContent<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) bundle: Bundle,
    pub(super) served: &'a ServiceFiles,
    pub(super) deploys: Deploys,
    /// The key of the active change, if content that a node lacks must come from the others.
    pub(super) active_key: Option<Key>,
}

/// A change, and how it differs from what each node runs.
pub(super) struct Comparison<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) served: &'a ServiceFiles,
    pub(super) deploys: Deploys,
    pub(super) nodes: &'a Nodes,
    /// The key that seals the content of its files, and that of the active change.
    pub(super) key: Key,
    pub(super) active_key: Option<Key>,
    /// The change, as the nodes get it.
    pub(super) sealed: Vec<u8>,
    /// The hash of the cluster file.
    pub(super) hash: String,
    /// The answer of each node.
    pub(super) verdicts: Vec<FileRead>,
    /// Whether the cluster file contains the operator's token.
    pub(super) keeps_token: bool,
}

impl<'a> Comparison<'a> {
    /// Seals the change. No node has seen it before [`Comparison::ask_nodes`].
    pub(super) fn new(
        content: ChangeContent<'a>,
        nodes: &'a Nodes,
        login: &Login,
    ) -> Result<Self, Error> {
        let ChangeContent { cluster, bundle, served, deploys, active_key } = content;
        let statuses: Vec<_> = nodes.found.iter().map(|node| &node.status).collect();
        many_groups::check_group_count(cluster.groups.len(), &statuses, OtherSlots::Kept)?;
        let key = Key(random().map_err(Error::refused)?);
        let sealed = seal(bundle, served, &deploys, cluster, nodes, &key)?;

        let hash = api::hash(cluster.file_hash());
        let keeps_token = has_token(cluster, login.token.expose());
        Ok(Comparison {
            cluster,
            served,
            deploys,
            nodes,
            key,
            active_key,
            sealed,
            hash,
            verdicts: Vec::new(),
            keeps_token,
        })
    }

    /// Lets each node compare the change with what it runs.
    pub(super) fn ask_nodes(self) -> Result<Self, Error> {
        let verdicts = send_to_all(&self.nodes.found, &self.sealed, ApplyStep::Compare)?;
        Ok(Comparison { verdicts, ..self })
    }

    pub(super) fn differs(&self) -> bool {
        self.has_new_roots() || !self.nodes.found.iter().all(|node| self.is_active_on(&node.status))
    }

    pub(super) fn has_new_roots(&self) -> bool {
        self.deploys.keys().any(|name| service_has_change(&self.verdicts, name, |_| true))
    }

    /// Whether a node has the services' files, as far as its release reports them.
    pub(super) fn has_files(&self, status: &Status) -> bool {
        !self.nodes.share_changes() || self.served.is_on(status)
    }

    /// Whether a node runs the cluster file, its packet filter and the services' files.
    pub(super) fn is_active_on(&self, status: &Status) -> bool {
        let has_filter = status.filter.as_ref().is_some_and(|filter| filter.file == self.hash);
        status.file == self.hash
            && self.has_files(status)
            && (self.cluster.filter.is_none() || has_filter)
            && install_state(status) == Install::Done
            && self.served.is_loaded_on(status)
    }

    /// The services that get a new version.
    pub(super) fn restarted(&self) -> Vec<&'a Service> {
        if !roots::all_can_deploy(&self.nodes.found) {
            return Vec::new();
        }
        let services = self.cluster.services.iter();
        services
            .filter(|service| service_has_change(&self.verdicts, &service.name, is_new_version))
            .collect()
    }

    /// Prints the differences and their effects.
    pub(super) fn print(&self) {
        say(&differences(&self.nodes.found, &self.verdicts));
        say(&describe_moves(self.cluster, self.nodes));
        for service in self.cluster.services.iter().filter(|service| service.everywhere) {
            if service_has_change(&self.verdicts, &service.name, |change| {
                change.cost == api::Cost::Restart
            }) {
                let name = &service.name;
                say(&format!(
                    "While {name} restarts on the active node, its group may move to a standby.\n"
                ));
            }
        }
        if !self.keeps_token {
            say("Your token is not in this file: the nodes refuse it once they run the file.\n");
        }
    }
}

/// Seals the file with the key that signs from now on. The nodes must accept that key already.
fn seal(
    bundle: Bundle,
    served: &ServiceFiles,
    deploys: &Deploys,
    cluster: &Cluster,
    nodes: &Nodes,
    content_key: &Key,
) -> Result<Vec<u8>, Error> {
    let listed = nodes.accept_manifests();
    let nodes = &nodes.found;
    let hash = |node: &ReachableNode| u64::from_str_radix(&node.status.file, 16).ok();
    let running: Vec<u64> = nodes.iter().filter_map(hash).sorted().dedup().collect();
    let nonce = random::<NONCE>().map_err(|error| error.to_string())?;
    let key = cluster.keys.first().ok_or_else(|| Error::refused("the file has no key"))?;
    let next = |node: &ReachableNode| Some(node.status.active.as_ref()?.number + 1);
    let numbers: Option<Vec<u64>> = nodes.iter().map(next).collect();
    let Some(number) = numbers.and_then(|numbers| numbers.into_iter().max()) else {
        // A node of the first release takes only the cluster file.
        return bundle.seal(key, &running, nonce).map_err(Error::refused);
    };
    let update = if listed {
        let key = content_key.clone();
        let listings = served.listings()?;
        let roots =
            deploys.iter().map(|(name, deploy)| (name.clone(), deploy.root.clone())).collect();
        let clocks = nodes.iter().flat_map(|node| &node.status.clock);
        let began_at = clocks.map(|clock| clock.time_ms).max().unwrap_or(0);
        let history = History { began_at, ..History::default() };
        AnyChangeSet::Listed(Manifest { number, bundle, key, listings, roots, history })
    } else {
        AnyChangeSet::Inline(ChangeSet {
            number: Some(number),
            bundle,
            files: served.inline(nodes)?,
        })
    };
    update.seal(key, &running, nonce).map_err(Error::refused)
}

/// The differences from the files that the nodes run. Nodes with the same differences share a
/// paragraph.
pub(super) fn differences(nodes: &[ReachableNode], verdicts: &[FileRead]) -> String {
    let mut text = String::new();
    for changes in verdicts.iter().map(|verdict| &verdict.changes).unique() {
        let same = nodes.iter().zip(verdicts).filter(|(_, verdict)| verdict.changes == *changes);
        let names: Vec<&String> = same.map(|(node, _)| &node.name).collect();
        if changes.is_empty() {
            let _ = writeln!(text, "{}: no difference", and(&names));
            continue;
        }
        let _ = writeln!(text, "What changes on {}:", and(&names));
        for change in changes {
            let _ = writeln!(text, "  {change}");
        }
    }
    text
}

/// The moves that follow from the new file, from where groups run now.
fn describe_moves(cluster: &Cluster, nodes: &Nodes) -> String {
    let all = nodes.found.iter().map(|node| predict_moves(cluster, &node.status));
    match all.find_or_first(Result::is_ok) {
        None => String::new(),
        Some(Ok(lines)) if lines.is_empty() => "Placement: nothing is moved.\n".to_owned(),
        Some(Ok(lines)) => format!("Placement, besides restarts:\n  {}\n", lines.join("\n  ")),
        Some(Err(why)) => format!("Placement cannot be predicted: {why}\n"),
    }
}

fn predict_moves(cluster: &Cluster, status: &Status) -> Result<Vec<String>, String> {
    let mut future = PredictedState::under(simulation::config(cluster)?, status)?;
    let actions = future.settle();
    let lines = actions.iter().map(|one| action(future.config(), *one));
    Ok(lines.collect())
}

/// Whether the nodes still accept this token when they run the file.
fn has_token(cluster: &Cluster, token: &str) -> bool {
    let hash = secrets::sha256(token);
    let mut tokens = cluster.admin.iter().flat_map(|admin| &admin.tokens);
    tokens.any(|one| one.sha256 == hash)
}
