//! Keeps the history of deploys, by which a version outlasts a change of the image.
//!
//! An image has no date. But one that ran when a version was deployed is older than that version,
//! and so is any image with the same root or the same files for the service. Any other image counts
//! as newer.

use std::collections::BTreeMap;

use kodo_api::ServiceVersion;
use kodo_config::Change;
use kodo_engine::Key;
use kodo_sealed::files::{LARGEST, Listing};
use kodo_sealed::history::{History, ServiceHistory, Version, describe};
use kodo_sealed::manifest::{AnyChangeSet, Manifest};
use kodo_sealed::root::Root;
use serde::{Deserialize, Serialize};

use super::NodeState;
use super::versions::Versions;

/// The digests that are kept of older images. Each image has up to three.
const MAX_OLDER_DIGESTS: usize = 12;

/// What the next change needs to know of the active one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ActiveDeploys {
    /// The key of the active change, which identifies the command that has made it.
    pub(super) key: Option<Key>,
    listings: BTreeMap<String, Listing>,
    /// Without the listings of previous versions, which its encoding leaves out.
    records: BTreeMap<String, ServiceHistory>,
    previous_listings: BTreeMap<String, Listing>,
}

impl ActiveDeploys {
    /// The state of an image with these `files`.
    pub(crate) fn of_image(listings: BTreeMap<String, Listing>) -> ActiveDeploys {
        ActiveDeploys { listings, ..ActiveDeploys::default() }
    }

    fn history(&self) -> History {
        let mut services = self.records.clone();
        for (service, record) in &mut services {
            if let Some(previous) = &mut record.previous {
                previous.listing = self.previous_listings.get(service).cloned();
            }
        }
        History { began_at: 0, services }
    }

    /// The root and the files of a service's previous version.
    pub(super) fn previous(&self, service: &str) -> Option<(&Root, Option<&Listing>)> {
        let previous = self.records.get(service)?.previous.as_ref()?;
        Some((&previous.root, self.previous_listings.get(service)))
    }

    /// The state with this `update`, which has its final history.
    fn after(known: &NodeState, update: &AnyChangeSet) -> ActiveDeploys {
        let AnyChangeSet::Listed(manifest) = update else {
            let mut listings = known.running.deploys.listings.clone();
            for (service, listing) in &mut listings {
                *listing = update.listing(service).unwrap_or_else(|| listing.clone());
            }
            return ActiveDeploys::of_image(listings);
        };
        let previous = |(service, record): (&String, &ServiceHistory)| {
            Some((service.clone(), record.previous.as_ref()?.listing.clone()?))
        };
        ActiveDeploys {
            key: Some(manifest.key.clone()),
            listings: manifest.listings.clone(),
            records: manifest.history.services.clone(),
            previous_listings: manifest.history.services.iter().filter_map(previous).collect(),
        }
    }

    /// Adds an operator's deploys to the history, and that to the `update`.
    pub(super) fn applied(
        known: &NodeState,
        update: &mut AnyChangeSet,
        versions: &Versions,
        changes: &[Change],
        began_at: u64,
    ) -> ActiveDeploys {
        let AnyChangeSet::Listed(manifest) = update else {
            return ActiveDeploys::after(known, update);
        };
        let NodeState { image, running, by, .. } = known;
        let mut history = running.deploys.history();
        if !changes.is_empty() {
            let all = history.services.values_mut().flat_map(|record| &mut record.previous);
            all.for_each(|previous| previous.bundle = None);
        }
        let time =
            if began_at > 0 { began_at / 1000 } else { kodo_sys::time_of_day::now().as_secs() };
        for (service, root) in versions.roots() {
            let listing = running.deploys.listings.get(service);
            let old_root = running.versions.root(service);
            let has_same_content = old_root.map(Root::digest) == Some(root.digest())
                && listing == manifest.listings.get(service);
            if has_same_content && running.versions.hash(service) == versions.hash(service) {
                continue;
            }
            let is_own =
                |change: &Change| change.place.table == "service" && change.place.name == *service;
            let bundle =
                (!changes.is_empty() && changes.iter().all(is_own)).then(|| running.bundle.clone());
            let record = history.services.entry(service.clone()).or_default();
            record.previous = old_root
                .filter(|_| !has_same_content || bundle.is_some())
                .map(|root| Version { root: root.clone(), listing: listing.cloned(), bundle });
            // The order of deploys must not depend on the clocks.
            let earliest = record.deployed.as_ref().map_or(0, |(time, _)| time + 1);
            record.deployed = Some((time.max(earliest), by.clone()));
            let roots = image.versions.root(service).into_iter();
            let files = image.deploys.listings.get(service).map(|listing| listing.digest);
            let parts: Vec<_> =
                roots.flat_map(|root| [root.digest(), root.origin()]).chain(files).collect();
            record.older_images.retain(|digest| !parts.contains(digest));
            record.older_images.extend(parts);
            record
                .older_images
                .drain(..record.older_images.len().saturating_sub(MAX_OLDER_DIGESTS));
        }
        history.services.retain(|service, _| image.versions.root(service).is_some());
        let listed = manifest.listings.values().map(|listing| listing.to_bytes().len());
        if listed.sum::<usize>() + history.size() > LARGEST {
            history.services.values_mut().for_each(|record| record.previous = None);
        }
        manifest.history = history;
        ActiveDeploys::after(known, update)
    }

    /// Corrects the history of a kept change for the services whose deployed root the image
    /// replaces.
    pub(super) fn adopted(
        known: &NodeState,
        update: &mut AnyChangeSet,
        versions: &Versions,
    ) -> ActiveDeploys {
        if let AnyChangeSet::Listed(manifest) = update {
            for (service, record) in &mut manifest.history.services {
                let original = known.image.versions.root(service);
                // The content of another image's root is gone.
                record.previous.take_if(|previous| {
                    previous.root.replaces.is_none() && Some(&previous.root) != original
                });
                if versions.was_replaced(service) {
                    record.deployed = None;
                    record.previous = None;
                }
            }
        }
        ActiveDeploys::after(known, update)
    }

    /// The version of each service of the `image`.
    pub(crate) fn status(
        &self,
        versions: &Versions,
        image: &Versions,
    ) -> BTreeMap<String, ServiceVersion> {
        let status = |service: &String| {
            let root = versions.root(service)?;
            Some(describe(root, self.listings.get(service), self.records.get(service)))
        };
        image.roots().map(|(name, _)| (name.clone(), status(name).unwrap_or_default())).collect()
    }
}

/// Makes a change of this node's present configuration, with the versions of a `foreign` one that
/// are newer. Also returns whether there are any. `None` if it has no history.
pub(super) fn merge(known: &NodeState, mut foreign: Manifest) -> Option<(Manifest, bool)> {
    let NodeState { running, active, .. } = known;
    let deployed = running.versions.roots().filter(|(_, root)| root.replaces.is_some());
    let mut own = Manifest {
        number: active.number,
        bundle: running.bundle.clone(),
        // The stored content has this key, and so has that of the other nodes.
        key: foreign.key.clone(),
        listings: running.deploys.listings.clone(),
        roots: deployed.map(|(service, root)| (service.clone(), root.clone())).collect(),
        history: running.deploys.history(),
    };
    let mut has_newer = false;
    for (service, mut record) in std::mem::take(&mut foreign.history.services) {
        let Some(root) = running.versions.root(&service) else { continue };
        let their_root = foreign.roots.remove(&service);
        let their_files = foreign.listings.remove(&service);
        let ours = describe(root, own.listings.get(&service), own.history.services.get(&service));
        let theirs =
            describe(their_root.as_ref().unwrap_or(root), their_files.as_ref(), Some(&record));
        let takes_root = their_root.is_some() && ours.has_older_root(&theirs);
        let takes_files = ours.has_older_files(&theirs);
        if takes_root {
            let replaces = known.image.versions.root(&service).map(|original| original.index.id);
            own.roots.extend(their_root.map(|root| (service.clone(), Root { replaces, ..root })));
        }
        own.listings
            .extend(their_files.filter(|_| takes_files).map(|listing| (service.clone(), listing)));
        if takes_root || takes_files {
            has_newer = true;
            record.previous.iter_mut().for_each(|previous| previous.bundle = None);
        } else if ours.deployed_at.is_some() {
            continue;
        } else {
            let is_same = (&ours.origin, &ours.files) == (&theirs.origin, &theirs.files);
            record.deployed = record.deployed.filter(|_| is_same);
            record.previous = None;
        }
        own.history.services.insert(service, record);
    }
    (!own.history.services.is_empty()).then_some((own, has_newer))
}
