//! Lists what an image would replace of the configuration that `kodo apply` gave this node.

use std::collections::BTreeMap;

use kodo_config::{ChangeCost, Cluster};
use kodo_sealed::files::{Id, is_certificate};
use kodo_sealed::manifest::AnyChangeSet;

use super::{NAME, NodeState, error_text, fit_lines};
use crate::Outcome;

/// The certificates among each service's applied files, by their paths.
pub(crate) type Certificates = BTreeMap<String, BTreeMap<String, Id>>;

/// Collects the certificates among the files that a change has for each service.
pub(super) fn certificates(cluster: &Cluster, update: &AnyChangeSet) -> Certificates {
    let of_service = |name: &String| {
        let entries = update.listing(name)?.entries.into_iter();
        let entries = entries.filter(|entry| is_certificate(&entry.path));
        Some((name.clone(), entries.map(|entry| (entry.path, entry.id)).collect()))
    };
    cluster.services.iter().filter_map(|service| of_service(&service.name)).collect()
}

/// Lists what booting an image would replace of the running configuration. `sealed` is the image's
/// configuration as a change. Returns the hash of its cluster file, and one line for each
/// difference, with certificates and admin settings first.
pub(super) fn by_image(known: &NodeState, sealed: Vec<u8>) -> Outcome<(u64, Vec<String>)> {
    let parse = |bundle| Cluster::of_bundle(bundle, NAME).map_err(|items| error_text(&items));
    let running = parse(&known.running.bundle)?;
    let update = AnyChangeSet::open(sealed, &running.keys, running.file_hash())?;
    let image = parse(update.bundle())?;
    let in_image = certificates(&image, &update);
    let mut replaced = Vec::new();
    for (service, applied) in &known.running.certificates {
        for (path, id) in applied {
            replaced.extend(match in_image.get(service).and_then(|all| all.get(path)) {
                Some(other) if other == id => None,
                Some(_) => {
                    Some(format!("service {service}: certificate {path}: applied -> the image's"))
                }
                None => Some(format!("service {service}: certificate {path}: gone")),
            });
        }
    }
    let mut changes = image.changes_on(&parse(&known.image.bundle)?, &running);
    // These differ from the running image too, so they undo nothing that was applied.
    changes.retain(|change| change.takes != ChangeCost::Images);
    changes.sort_by_key(|change| !matches!(change.place.table, "admin" | "admin token"));
    for mut change in changes {
        // The nodes reboot anyway.
        change.takes = ChangeCost::Nothing;
        replaced.push(change.to_string());
    }
    // A proxy's files follow from settings that are listed already, and from the release.
    for service in image.services.iter().filter(|service| service.proxies_of.is_none()) {
        let digest = update.listing(&service.name).map(|listing| listing.digest);
        if digest.zip(known.active.files.get(&service.name)).is_some_and(|(new, old)| new != *old) {
            replaced.push(format!("service {}: files differ", service.name));
        }
    }
    Ok((image.file_hash(), fit_lines(&replaced)))
}
