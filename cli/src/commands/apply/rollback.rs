//! `kodo rollback`: applies a service's previous version, which the nodes have kept.

use std::collections::HashMap;
use std::io::IsTerminal as _;

use kodo_api as api;
use kodo_config::Cluster;
use kodo_image::deploy::DeployableRoot;
use kodo_sealed::manifest::Manifest;
use kodo_sealed::root::Root;

use super::{Apply, Mode, check_missing, compare_and_apply};
use crate::cluster::access::NodeAccess;
use crate::cluster::nodes::{self, ReachableNode};
use crate::cluster::service_files::ServiceFiles;
use crate::commands::apply::comparison::ChangeContent;
use crate::error::Error;
use crate::local::cluster_file::load_cluster;
use crate::output::terminal::say;

/// Arguments of `kodo rollback`.
#[derive(Debug, clap::Args)]
pub(crate) struct Rollback {
    /// The service's name in the cluster file.
    service: String,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Continue without this node, which does not answer; may be given several times.
    #[arg(long, value_name = "NODE")]
    without: Vec<String>,
}

pub(crate) fn run(
    Rollback { service, yes, without }: &Rollback,
    access: &NodeAccess,
) -> Result<(), Error> {
    if !yes && !std::io::stdin().is_terminal() {
        return Err(Error::usage("rollback needs --yes when there is no terminal"));
    }
    let file = access.file().to_owned();
    let local = load_cluster(&file)?;
    let login = access.login_with_default_ca(None)?;
    let nodes = nodes::find(&local, access.node_addresses(&local)?, &login)?;
    let args = Apply { file, yes: *yes, without: without.clone(), ..Apply::default() };
    check_missing(&args, &format!("rollback {service}"), Mode::Rollback, &nodes)?;
    let number = |node: &&ReachableNode| node.status.active.as_ref().map(|active| active.number);
    let newest = nodes.found.iter().max_by_key(number).filter(|node| {
        node.status.active.as_ref().is_some_and(|active| active.versions.contains_key(service))
    });
    let newest = newest.ok_or_else(|| {
        Error::refused(format!("the nodes report no version of a service {service}"))
            .hint("check the name; nodes of a release before 0.6.0 need `kodo update`")
    })?;
    let no_previous_version = || {
        Error::refused(format!("the nodes have no previous version of {service}")).hint(
            "they keep it from its next deploy until an image replaces that; use `kodo apply`",
        )
    };
    let is_deployed =
        |active: &api::ActiveConfiguration| active.versions[service].deployed_at.is_some();
    newest
        .status
        .active
        .as_ref()
        .filter(|active| is_deployed(active))
        .ok_or_else(no_previous_version)?;
    let sealed = newest.client.bytes("GET", api::ACTIVE_CHANGE, b"")?;
    let mut active =
        Manifest::open_stored_for_any_image(sealed, &[kodo_sealed::peer_key(&local.keys)])
            .map_err(|_| {
                Error::refused("the nodes' images or cluster file have other keys than this host")
                    .hint("use the current key file, and finish a key rotation first")
            })?;
    let record = active.history.services.remove(service);
    let previous = record.and_then(|record| record.previous).ok_or_else(no_previous_version)?;
    active.listings.extend(previous.listing.map(|listing| (service.clone(), listing)));
    let bundle = previous.bundle.unwrap_or(active.bundle);
    let cluster = Cluster::of_bundle(&bundle, "the nodes' cluster file")
        .map_err(|_| Error::refused("this release cannot read the nodes' cluster file"))?;
    let has_files = |name: &String| {
        cluster.services.iter().any(|known| known.name == *name && known.files.is_some())
    };
    active.listings.retain(|name, _| has_files(name));
    let deploy =
        DeployableRoot { root: Root { replaces: None, ..previous.root }, contents: HashMap::new() };
    let content = ChangeContent {
        cluster: &cluster,
        bundle,
        served: &ServiceFiles::listed(active.listings),
        deploys: [(service.clone(), deploy)].into(),
        active_key: Some(active.key),
    };
    if compare_and_apply(&args, Mode::Rollback, content, &nodes, &login)? {
        say(&format!(
            "{service} has its previous version. Correct your files before the next `kodo apply`, which deploys them again.\n"
        ));
    }
    Ok(())
}
