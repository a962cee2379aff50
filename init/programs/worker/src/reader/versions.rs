//! Chooses the root of each service, and names the directory of its version.
//!
//! An operator sends only the roots that change. The node adds the roots of earlier deploys, so the
//! change that it stores and passes on is complete.

use std::collections::BTreeMap;

use kodo_api::{self as api, ServiceRoot};
use kodo_config::cluster::{Cluster, Service};
use kodo_config::start::ImageStartSettings;
use kodo_processes::reader::ChangeSource;
use kodo_sealed::files::{Digests, Entry, digest};
use kodo_sealed::history::describe;
use kodo_sealed::manifest::AnyChangeSet;
use kodo_sealed::root::{Root, Roots};
use serde::{Deserialize, Serialize};

use crate::setup::Starts;

/// Maps each deployable service to its root, and to a hash of everything whose change restarts the
/// service.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Versions {
    all: BTreeMap<String, (Root, u64)>,
    /// The services whose deployed root has given way to another version in the image.
    replaced: Vec<String>,
}

impl Versions {
    pub(crate) fn new(cluster: &Cluster, mut roots: Roots, files: &Digests) -> Versions {
        let version = |service: &Service| {
            let (name, root) = roots.remove_entry(&service.name)?;
            let files = files.get(&name).filter(|_| service.restart_for_files);
            let hash = digest(&(service.start_hash(), root.index.id, &root.start, files));
            Some((name, (root, hash)))
        };
        Versions {
            all: cluster.services.iter().filter_map(version).collect(),
            replaced: Vec::new(),
        }
    }

    /// Returns the versions that apply after `update`. Also rewrites the change's manifest to list
    /// every root that replaces a root of the `image`.
    pub(super) fn after(
        &self,
        image: &Versions,
        (update, source): (&mut AnyChangeSet, ChangeSource),
        (old, cluster): (&Cluster, &Cluster),
        files: &Digests,
    ) -> Result<Versions, String> {
        let (mut sent, history) = match update {
            AnyChangeSet::Listed(manifest) => {
                (std::mem::take(&mut manifest.roots), manifest.history.services.clone())
            }
            AnyChangeSet::Inline(_) => Default::default(),
        };
        let mut roots = Roots::new();
        let mut replaced = Vec::new();
        for service @ Service { name, .. } in
            cluster.services.iter().filter(|service| service.is_deployable())
        {
            let Some(original) = image.root(name) else { continue };
            let fits = |root: &Root| root.settings == service.root_hash();
            let replaces = Some(original.index.id);
            let refusal = || {
                format!(
                    "service {name} needs another root file system: run `kodo apply` with the same kodo release as the nodes, or install an image with `kodo update`"
                )
            };
            let is_newer = |root: &Root| {
                describe(original, None, None).has_older_root(&describe(
                    root,
                    None,
                    history.get(name),
                ))
            };
            // A rollback may have left a root that was built for other settings.
            let stays = |root: &&Root| {
                fits(root)
                    || old
                        .services
                        .iter()
                        .any(|old| old.name == *name && old.root_hash() == service.root_hash())
            };
            let root = match (source, sent.remove(name)) {
                (ChangeSource::Operator, Some(root)) if root == *original => root,
                (ChangeSource::Operator, Some(root)) => Root { replaces, ..root },
                (ChangeSource::Operator, None) => self
                    .root(name)
                    .filter(stays)
                    .or(Some(original).filter(|root| fits(root)))
                    .ok_or_else(refusal)?
                    .clone(),
                (_, Some(root)) if root.replaces == replaces || !fits(original) => root,
                (_, Some(root)) if is_newer(&root) => Root { replaces, ..root },
                // No root was deployed, or it was deployed over an older image: use this image's
                // root.
                (_, root) => {
                    let is_other = root.is_some_and(|root| root.origin() != original.origin());
                    replaced.extend(is_other.then(|| name.clone()));
                    original.clone()
                }
            };
            if root.replaces.is_some() {
                let AnyChangeSet::Listed(manifest) = update else { return Err(refusal()) };
                manifest.roots.insert(name.clone(), root.clone());
            }
            roots.insert(name.clone(), root);
        }
        Ok(Versions { replaced, ..Versions::new(cluster, roots, files) })
    }

    pub(super) fn was_replaced(&self, service: &str) -> bool {
        self.replaced.iter().any(|name| name == service)
    }

    pub(super) fn roots(&self) -> impl Iterator<Item = (&String, &Root)> {
        self.all.iter().map(|(name, (root, _))| (name, root))
    }

    pub(super) fn hash(&self, service: &str) -> Option<u64> {
        self.all.get(service).map(|(_, hash)| *hash)
    }

    pub(super) fn root(&self, service: &str) -> Option<&Root> {
        self.all.get(service).map(|(root, _)| root)
    }

    /// The index of a service's deployed root; `None` if the service uses the root from the image.
    pub(super) fn deployed(&self, service: &str) -> Option<&Entry> {
        self.root(service).filter(|root| root.replaces.is_some()).map(|root| &root.index)
    }

    /// The name of the directory in which a service runs.
    pub(super) fn directory(&self, image: &Versions, service: &str) -> String {
        match self.all.get(service).zip(image.all.get(service)) {
            Some(((_, own), (_, original))) if own != original => format!("{service}@{own:016x}"),
            _ => service.to_owned(),
        }
    }

    /// Overrides the image's start settings in `starts` with the start settings of these roots.
    pub(super) fn starts(&self, mut starts: Starts) -> Result<Starts, String> {
        for (name, (root, _)) in &self.all {
            starts.insert(name.clone(), ImageStartSettings::from_bytes(&root.start)?);
        }
        Ok(starts)
    }

    pub(crate) fn status(&self) -> BTreeMap<String, ServiceRoot> {
        let status = |root: &Root| ServiceRoot {
            settings: api::hash(root.settings),
            source: api::hash(root.source),
            deployed: root.replaces.map(|_| api::hash(root.digest())),
        };
        self.all.iter().map(|(name, (root, _))| (name.clone(), status(root))).collect()
    }
}
