//! Describes services' roots by their content, so that `kodo apply` sends only what nodes lack.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;

use kodo_config::cluster::{self, Cluster, Recipe, RootOrigin, Service};
use kodo_sealed::bundle::encoded;
use kodo_sealed::files::{Id, Listing, digest};
use kodo_sealed::root::{self as format, Attributes, Item, ItemKind, Root};

use crate::apt::{Lock, Repository};
use crate::archive::{Entry, EntryContent, Tree};
use crate::cache::Cache;
use crate::error::{Error, Result};
use crate::progress::Progress;
use crate::root::{BuiltRoot, RootRequest};
use crate::{bytecode, root};

/// A service's root file system, in the form in which `kodo apply` sends it to running nodes.
#[derive(Debug)]
pub struct DeployableRoot {
    /// Its description.
    pub root: Root,
    /// The content of the root's index and of each of its files, by content id.
    pub contents: HashMap<Id, Arc<Vec<u8>>>,
}

/// Hashes the local inputs of a service's root: its program or container image, and the overlay of
/// a custom recipe. `base` is the cluster file's directory.
pub fn source(root: &cluster::Root, base: &Path) -> Result<u64> {
    let origin = match root.origin.get_ref() {
        RootOrigin::Oci(path) | RootOrigin::Program(path) => {
            let path = base.join(path);
            let id = std::fs::File::open(&path).and_then(format::content_id);
            Some(id.map_err(|why| Error::file("read", &path, &why))?)
        }
        RootOrigin::Debian(_) => None,
    };
    let overlay = match &root.recipe {
        Some(Recipe::Directory(path)) => root::recipes::own_overlay(path, base)?,
        _ => None,
    };
    Ok(digest(&(origin, overlay.map(|files| Listing::of(&files).digest))))
}

impl DeployableRoot {
    /// Builds the root of one service, as an image would have it.
    pub fn build(
        cluster: &Cluster,
        service: &Service,
        base: &Path,
        lock: Option<Lock>,
        progress: &mut dyn Progress,
    ) -> Result<DeployableRoot> {
        let wanted =
            root::requests(cluster, base)?.into_iter().find(|root| root.name == service.name);
        let wanted = wanted
            .ok_or_else(|| Error::new(format!("{} has no root file system", service.name)))?;
        let repository = Repository::new(&Cache::user()?, cluster.image.suite, lock);
        let mut built = match root::build(&wanted, &repository, progress) {
            Err(error) if error.has_stale_lists() => {
                root::build(&wanted, &repository.refreshed(), progress)
            }
            done => done,
        }?;
        bytecode::compile(&mut built, &wanted, progress)?;
        Ok(DeployableRoot::of(service, &wanted, &built))
    }

    /// Indexes a root that has been built, and collects the content of its files.
    pub(crate) fn of(service: &Service, wanted: &RootRequest, built: &BuiltRoot) -> DeployableRoot {
        // The service's `files` are left out, because they are updated independently of the root.
        let own = wanted
            .files
            .iter()
            .filter_map(|file| built.tree.insertion_path(file.path.trim_start_matches('/')));
        let own: BTreeSet<_> = own.collect();
        let mut items = Vec::new();
        let mut contents = HashMap::new();
        for (path, entry) in built.tree.entries().filter(|(path, _)| !own.contains(*path)) {
            let kind = match &entry.node {
                EntryContent::Directory => ItemKind::Directory,
                EntryContent::Symlink(target) => ItemKind::Symlink(target.clone()),
                EntryContent::Fifo => ItemKind::Fifo,
                EntryContent::CharDevice { .. } => continue,
                EntryContent::File(bytes) => {
                    let content = format::content(path, bytes);
                    contents.insert(content.id, Arc::clone(bytes));
                    ItemKind::File(content.id, content.size)
                }
            };
            let Entry { mode, owner, modified, .. } = *entry;
            items.push(Item {
                path: path.to_owned(),
                attributes: Attributes { mode, owner, modified },
                kind,
            });
        }
        let index = encoded(&items);
        let root = Root {
            settings: service.root_hash(),
            source: built.source,
            index: format::content(&format::index_name(&service.name), &index),
            start: built.start.to_bytes(),
            replaces: None,
        };
        contents.insert(root.index.id, index.into());
        DeployableRoot { root, contents }
    }

    /// Adds the description and the index to an image.
    pub(crate) fn add_to(&self, tree: &mut Tree, service: &str) {
        let index = &self.root.index;
        // An archive sets the mode of each directory that it contains.
        tree.directory("etc/kodo", 0o700);
        for (name, bytes) in [
            (service, encoded(&self.root)),
            (&index.path, self.contents[&index.id].to_vec()),
            (format::KEEPS_DEPLOYS, Vec::new()),
        ] {
            tree.file(
                &format!("{}/{name}", &format::DIRECTORY[1..]),
                0o600,
                bytes,
                "the service's root",
            );
        }
    }
}
