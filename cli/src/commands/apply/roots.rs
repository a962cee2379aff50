//! Builds the root file systems that the nodes lack.
//!
//! A root is rebuilt when its settings or its source files on this host change, but not when Debian
//! changes a package. So a change of an application never upgrades its database too.

use std::collections::BTreeMap;
use std::path::Path;

use itertools::Itertools as _;
use kodo_api::{self as api, Install, ServiceRoot, Status};
use kodo_config::cluster::{Cluster, Service};
use kodo_host_tools::BuildProgress;
use kodo_image::apt::Lock;
use kodo_image::deploy::{self, DeployableRoot};

use crate::cluster::nodes::ReachableNode;
use crate::commands::apply::Apply;
use crate::commands::apply::requests::install_state;
use crate::error::Error;

/// New roots by the names of their services.
pub(super) type Deploys = BTreeMap<String, DeployableRoot>;

/// Builds the root file system of each service that is outdated or named by `--rebuild`.
pub(super) fn build(
    args: &Apply,
    cluster: &Cluster,
    nodes: &[ReachableNode],
) -> Result<Deploys, Error> {
    let refused = |error: kodo_image::Error| Error::refused(error);
    let base = args.file.parent().unwrap_or(Path::new(""));
    let lock = args.lock.as_deref().map(Lock::read).transpose().map_err(refused)?;
    let services = || cluster.services.iter().filter(|service| service.is_deployable());
    if let Some(name) =
        args.rebuild.iter().find(|name| services().all(|service| service.name != **name))
    {
        let known = services().map(|service| &service.name).join(", ");
        return Err(Error::usage(format!(
            "cannot rebuild {name}; these services can be rebuilt: {known}"
        )));
    }
    let mut deploys = Deploys::new();
    for service @ Service { name, .. } in services() {
        let is_rebuild_requested = args.rebuild.contains(name);
        if !all_can_deploy(nodes) {
            let why = format!(
                "the root file system of {name} is not compared: a node runs an earlier release, and needs `kodo update`"
            );
            if is_rebuild_requested || args.strict {
                return Err(Error::refused(why));
            } else {
                eprintln!("note: {why}");
            }
        } else if is_rebuild_requested || is_outdated(args, service, base, nodes)? {
            let deploy = DeployableRoot::build(
                cluster,
                service,
                base,
                lock.clone(),
                &mut BuildProgress::new(),
            );
            deploys.insert(name.clone(), deploy.map_err(refused)?);
        }
    }
    Ok(deploys)
}

/// Whether all nodes run a release that can try and deploy new versions of services.
pub(super) fn all_can_deploy(nodes: &[ReachableNode]) -> bool {
    nodes
        .iter()
        .all(|node| node.status.active.as_ref().is_some_and(|active| active.roots.is_some()))
}

/// The root file system that a node reports for `service`.
fn reported_root<'a>(status: &'a Status, service: &str) -> Option<&'a ServiceRoot> {
    status.active.as_ref()?.roots.as_ref()?.get(service)
}

/// Whether a service's root must be rebuilt: its settings or source files have changed, the nodes
/// have different roots, or a node has not installed the deployed content.
fn is_outdated(
    args: &Apply,
    service: &Service,
    base: &Path,
    nodes: &[ReachableNode],
) -> Result<bool, Error> {
    let roots: Vec<_> =
        nodes.iter().filter_map(|node| reported_root(&node.status, &service.name)).collect();
    let Some((root, own)) = roots.first().zip(service.kind.root()) else {
        // A service that is added again would get the root of the image.
        let mut all = nodes.iter().flat_map(|node| &node.status.active);
        return Ok(all.any(|active| active.versions.contains_key(&service.name)));
    };
    let lacks_content = root.deployed.is_some()
        && nodes.iter().any(|node| install_state(&node.status) != Install::Done);
    if !roots.iter().all_equal() || lacks_content || root.settings != api::hash(service.root_hash())
    {
        return Ok(true);
    }
    match deploy::source(own, base) {
        Ok(source) => Ok(root.source != api::hash(source)),
        Err(error) => {
            args.warn_skipped(&format!("{} keeps its root file system: {error}", service.name))?;
            Ok(false)
        }
    }
}
