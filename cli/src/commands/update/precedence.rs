//! Reports which configuration the nodes run after an update: the image's, or the applied one.
//!
//! A stored update belongs to the cluster file and `files` of the image on which it was applied. It
//! wins on every image that has those, and any other image replaces it.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use kodo_api::{self as api, ActiveConfiguration, FileRead, ServiceRoot, ServiceVersion, Status};
use kodo_config::files::{self, Listing, is_certificate};
use kodo_config::words::and;
use kodo_config::{Bundle, Cluster};
use kodo_engine::Key;
use kodo_sealed::bundle::whole;
use kodo_sealed::history::describe;
use kodo_sealed::manifest::{AnyChangeSet, Manifest};
use kodo_sealed::root::{self, Roots};
use kodo_sys::machine::random;
use kodo_transport::tls::Validity;

use super::image::{CLUSTER_FILE, read_named_file};
use crate::cluster::client::Client;
use kodo_image::initramfs::Files;

/// The cluster file and the services' files of an image.
pub(super) struct Configuration {
    bundle: Bundle,
    listings: BTreeMap<String, Listing>,
    roots: Roots,
    /// Whether its release keeps the versions that were deployed after it.
    keeps_deploys: bool,
    /// What a node reports that runs it.
    active: ActiveConfiguration,
}

/// What an image does to a deployed version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DeployOutcome {
    Stays,
    /// `by_older`: the nodes know that the image's version is older.
    Replaced {
        by_older: bool,
    },
}

/// Whether the nodes have the new image yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NewImage {
    Installed,
    Planned,
}

impl Configuration {
    /// Reads the configuration in an image. `None` if this release cannot read its cluster file.
    pub(super) fn of(image: &Files, keys: &[Key]) -> Option<Configuration> {
        let load = |secret, path: &str| Ok(read_named_file(image, keys, secret, path)?);
        let text = str::from_utf8(image.get(CLUSTER_FILE)?).ok()?;
        let (bundle, cluster) = Cluster::gather(CLUSTER_FILE, text, &load).ok()?;
        let listing = |name: &String| {
            let bytes = image.get(&format!("{}/{name}", &files::DIRECTORY[1..]))?;
            Some((name.clone(), Listing::from_bytes(bytes)?))
        };
        let listings: BTreeMap<String, Listing> =
            cluster.services.iter().filter_map(|service| listing(&service.name)).collect();
        let digests: files::Digests =
            listings.iter().map(|(name, listing)| (name.clone(), listing.digest)).collect();
        let active = ActiveConfiguration {
            file: api::hash(cluster.file_hash()),
            image: api::hash(files::image(cluster.file_hash(), &digests)),
            number: 0,
            files: digests.into_iter().map(|(name, digest)| (name, api::hash(digest))).collect(),
            applied: None,
            roots: None,
            versions: BTreeMap::new(),
        };
        let root = |name: &String| {
            Some((name.clone(), whole(image.get(&format!("{}/{name}", &root::DIRECTORY[1..]))?)?))
        };
        let roots = cluster.services.iter().filter_map(|service| root(&service.name)).collect();
        let marker = format!("{}/{}", &root::DIRECTORY[1..], root::KEEPS_DEPLOYS);
        let keeps_deploys = image.contains_key(&marker);
        Some(Configuration { bundle, listings, roots, keeps_deploys, active })
    }

    /// The services whose deployed version differs from the image's.
    pub(super) fn deploys<'s>(&self, status: &'s Status) -> Vec<(&'s String, u64, DeployOutcome)> {
        let Some(active) = &status.active else { return Vec::new() };
        // An earlier release may not know a key of the applied cluster file.
        let keeps_all =
            self.keeps(active) && (self.keeps_deploys || active.file == self.active.file);
        let compare = |(name, deployed): (&'s String, &'s ServiceVersion)| {
            let time = deployed.deployed_at.filter(|_| !deployed.id.is_empty())?;
            let own = describe(self.roots.get(name)?, self.listings.get(name), None);
            let keeps_root = own.origin == deployed.origin
                || (self.keeps_deploys && own.has_older_root(deployed))
                || (keeps_all && deployed.older_images.iter().rev().take(3).contains(&own.root));
            let keeps_files = own.files == deployed.files
                || (self.keeps_deploys && own.has_older_files(deployed))
                || keeps_all;
            let effect = if keeps_root && keeps_files {
                DeployOutcome::Stays
            } else {
                DeployOutcome::Replaced { by_older: own.is_older(deployed) }
            };
            let differs = (&own.origin, &own.files) != (&deployed.origin, &deployed.files);
            differs.then_some((name, time, effect))
        };
        active.versions.iter().filter_map(compare).collect()
    }

    /// A note that names the nodes on which an applied configuration overrides the image's. Empty
    /// if there are none.
    pub(super) fn overridden(&self, statuses: &[&Status], image: NewImage) -> String {
        let wins = |status: &&&Status| {
            applied(status).is_some_and(|active| {
                // Only a node that runs the image knows whether a deployed root stays.
                let is_deployed = image == NewImage::Installed && deployed(active).next().is_some();
                self.keeps(active)
                    && (is_deployed
                        || (&active.file, &active.files) != (&self.active.file, &self.active.files))
            })
        };
        let nodes: Vec<_> = statuses.iter().filter(wins).collect();
        let Some(file) = nodes.first().map(|status| &status.file) else { return String::new() };
        let names = and(&nodes.iter().map(|status| &status.node).collect::<Vec<_>>());
        let (verb, when) = if image == NewImage::Installed {
            ("is", "")
        } else {
            ("will be", " after this update")
        };
        format!(
            "note: the image's configuration {verb} overridden on {names} by the last `kodo apply` \
             (file {file}), which was made on an image with the same cluster file and `files`\n  \
             try: to run the image's cluster file, `kodo apply` it{when}\n"
        )
    }

    /// A note that lists the settings from `kodo apply` that the image will replace on a node.
    /// `None` if nothing changes.
    pub(super) fn replaces(&self, client: &Client, status: &Status, key: &Key) -> Option<String> {
        let active = applied(status)?;
        let compared =
            if self.keeps(active) { Some(Vec::new()) } else { self.compare(client, active, key) };
        let mut changes = match compared {
            Some(changes) => changes,
            // An older node cannot compare.
            None if active.file != self.active.file => vec![format!(
                "the cluster file, with its tokens and certificates: {} -> {}",
                active.file, self.active.file
            )],
            None if active.files != self.active.files => vec!["the services' files".to_owned()],
            None => Vec::new(),
        };
        // Nodes that report versions get a question instead.
        let is_other = |(name, root): &(&String, &ServiceRoot)| {
            active.versions.is_empty()
                && self.roots.get(*name).is_none_or(|own| api::hash(own.source) != root.source)
        };
        changes.extend(deployed(active).filter(is_other).map(|(name, _)| {
            format!("service {name}: the image has another version than was deployed")
        }));
        for (name, ..) in
            self.deploys(status).into_iter().filter(|(.., effect)| *effect == DeployOutcome::Stays)
        {
            changes.retain(|change| !change.starts_with(&format!("service {name}: files")));
        }
        let lines: String = changes.iter().map(|change| format!("  {change}\n")).collect();
        (!changes.is_empty()).then(|| {
            format!(
                "note: the image replaces what `kodo apply` gave the nodes. This changes:\n{lines}  \
                 try: if that is not meant, press Ctrl-C, and build the image from the current files; \
                 for a rollback, with --lock and the old kodo.lock\n"
            )
        })
    }

    /// Whether a node keeps the applied configuration `active` after it boots this image. A release
    /// that cannot deploy services cannot read a configuration with deployed roots.
    fn keeps(&self, active: &ActiveConfiguration) -> bool {
        active.image == self.active.image
            && deployed(active).all(|(name, _)| self.roots.contains_key(name))
    }

    /// Asks a node how this configuration differs from its `active` one. `None` if the request
    /// fails.
    fn compare(
        &self,
        client: &Client,
        active: &ActiveConfiguration,
        key: &Key,
    ) -> Option<Vec<String>> {
        let update = AnyChangeSet::Listed(Manifest {
            number: active.number,
            bundle: self.bundle.clone(),
            key: Key(random().ok()?),
            listings: self.listings.clone(),
            roots: BTreeMap::new(),
            history: Default::default(),
        });
        let running = u64::from_str_radix(&active.file, 16).ok()?;
        let sealed = update.seal(key, &[running], random().ok()?).ok()?;
        client.post::<FileRead>(api::IMAGE_DIFF, &sealed).ok().map(|read| read.changes)
    }
}

/// The root file systems that `kodo apply` has deployed, with the names of their services.
fn deployed(active: &ActiveConfiguration) -> impl Iterator<Item = (&String, &ServiceRoot)> {
    active.roots.iter().flatten().filter(|(_, root)| root.deployed.is_some())
}

/// A node's configuration, if it comes from `kodo apply`.
fn applied(status: &Status) -> Option<&ActiveConfiguration> {
    status.active.as_ref().filter(|active| active.number > 0)
}

/// A warning line for each certificate in the `files` of an image's services that has expired or
/// expires soon.
pub(super) fn certificate_expiry_warnings(image: &Files) -> String {
    let mut warnings = String::new();
    for (service, listing) in service_listings(image) {
        for entry in listing.entries.iter().filter(|entry| is_certificate(&entry.path)) {
            let validity = service_file(image, service, entry)
                .and_then(|pem| Validity::of_pem(&String::from_utf8_lossy(pem)));
            let name = format!("{} of service {service} in the image", entry.path);
            let warning =
                validity.and_then(|validity| kodo_image::certificates::expiry(&name, validity));
            warnings.extend(warning.map(|warning| format!("warning: {warning}\n")));
        }
    }
    warnings
}

/// The listings of `files` in an image, each with the name of its service.
fn service_listings(image: &Files) -> impl Iterator<Item = (&str, Listing)> {
    image.iter().filter_map(|(path, bytes)| {
        let service = path.strip_prefix(&files::DIRECTORY[1..])?.strip_prefix('/')?;
        Some((service, Listing::from_bytes(bytes)?))
    })
}

/// The content of a file in a service's listing. Its listed path is relative to a directory in the
/// service's root, so this takes the first file in that root whose path ends with the listed one.
fn service_file<'a>(image: &'a Files, service: &str, entry: &files::Entry) -> Option<&'a [u8]> {
    let root = format!("srv/{service}/");
    let end = format!("/{}", entry.path);
    let (_, bytes) =
        image.iter().find(|(path, _)| path.starts_with(&root) && path.ends_with(&end))?;
    Some(bytes.as_slice())
}
