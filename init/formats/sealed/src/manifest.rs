//! The form of a change that lists the services' files instead of containing them.
//!
//! The content travels separately, and only where it is missing: see [`super::transfer`].

use std::collections::BTreeMap;

use kodo_engine::Key;
use serde::{Deserialize, Serialize};

use super::bundle::{Bundle, NONCE, OpenError, TooLarge};
use super::seal::SealedFormat;
use super::{ChangeSet, LARGEST};
use crate::files::Listing;
use crate::history::History;
use crate::root::Roots;

const SEALED: SealedFormat =
    SealedFormat { magic: b"kodo file 3\0", purpose: b"kodo file 3", largest: LARGEST };
const KEPT: SealedFormat =
    SealedFormat { magic: b"kodo kept 2\0", purpose: b"kodo kept 2", largest: LARGEST };

/// The formats in which the roots follow the manifest. They are used only if there are roots.
const SEALED_ROOTS: SealedFormat =
    SealedFormat { magic: b"kodo file 4\0", purpose: b"kodo file 4", largest: LARGEST };
const KEPT_ROOTS: SealedFormat =
    SealedFormat { magic: b"kodo kept 3\0", purpose: b"kodo kept 3", largest: LARGEST };

/// A cluster file, and the listings of its services' files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The number of the change, counted since the image was built.
    pub number: u64,
    /// The cluster file.
    pub bundle: Bundle,
    /// A random key that seals the content of this change's files, in transit and on disk.
    pub key: Key,
    /// The listing of each service that has `files`, by the service's name.
    pub listings: BTreeMap<String, Listing>,
    /// In an operator's change, the roots that change. In a node's change, all roots that differ
    /// from those of its image.
    #[serde(skip)]
    pub roots: Roots,
    /// In an operator's change, only when it began. Nodes add the deploys.
    #[serde(skip)]
    pub history: History,
}

impl Manifest {
    /// The form that is encoded, with the history among the listings.
    fn packed(&self) -> Manifest {
        let mut packed = self.clone();
        self.history.add_to(&mut packed.listings);
        packed
    }

    /// Opens what [`AnyChangeSet::keep`] has sealed for any image.
    ///
    /// # Errors
    /// If it has another key or form.
    pub fn open_stored_for_any_image(sealed: Vec<u8>, keys: &[Key]) -> Result<Manifest, OpenError> {
        if sealed.starts_with(KEPT_ROOTS.magic) {
            KEPT_ROOTS.open_any(keys, sealed).map(|(_, both)| with_roots(both))
        } else {
            KEPT.open_any(keys, sealed).map(|(_, manifest)| unpacked(manifest))
        }
    }
}

/// A change in either form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnyChangeSet {
    /// From or for a release that sends whole directories.
    Inline(ChangeSet),
    /// With listings.
    Listed(Manifest),
}

impl AnyChangeSet {
    /// As [`ChangeSet::seal`].
    ///
    /// # Errors
    /// If it is larger than a node accepts.
    pub fn seal(&self, key: &Key, old: &[u64], nonce: [u8; NONCE]) -> Result<Vec<u8>, TooLarge> {
        self.bundle().fits()?;
        match self {
            AnyChangeSet::Inline(change) => change.seal(key, old, nonce),
            AnyChangeSet::Listed(manifest) if !manifest.roots.is_empty() => {
                SEALED_ROOTS.seal(key, old, nonce, &(manifest.packed(), &manifest.roots))
            }
            AnyChangeSet::Listed(manifest) => SEALED.seal(key, old, nonce, &manifest.packed()),
        }
    }

    /// As [`ChangeSet::open`].
    ///
    /// # Errors
    /// Why this node refuses it.
    pub fn open(sealed: Vec<u8>, keys: &[Key], running: u64) -> Result<AnyChangeSet, OpenError> {
        if sealed.starts_with(SEALED_ROOTS.magic) {
            return SEALED_ROOTS
                .open(keys, running, sealed)
                .map(with_roots)
                .map(AnyChangeSet::Listed);
        }
        if sealed.starts_with(SEALED.magic) {
            SEALED.open(keys, running, sealed).map(unpacked).map(AnyChangeSet::Listed)
        } else {
            ChangeSet::open(sealed, keys, running).map(AnyChangeSet::Inline)
        }
    }

    /// As [`ChangeSet::kept`].
    ///
    /// # Errors
    /// Why it is not for this image.
    pub fn kept(sealed: Vec<u8>, keys: &[Key], image: u64) -> Result<AnyChangeSet, OpenError> {
        if sealed.starts_with(KEPT_ROOTS.magic) {
            return KEPT_ROOTS.open(keys, image, sealed).map(with_roots).map(AnyChangeSet::Listed);
        }
        if sealed.starts_with(KEPT.magic) {
            KEPT.open(keys, image, sealed).map(unpacked).map(AnyChangeSet::Listed)
        } else {
            ChangeSet::kept(sealed, keys, image).map(AnyChangeSet::Inline)
        }
    }

    /// As [`ChangeSet::keep`]. Uses the inline form where possible, which earlier releases can
    /// read.
    ///
    /// # Errors
    /// If it is larger than a node accepts.
    pub fn keep(&self, key: &Key, image: u64, nonce: [u8; NONCE]) -> Result<Vec<u8>, TooLarge> {
        match self {
            AnyChangeSet::Inline(change) => change.keep(key, image, nonce),
            AnyChangeSet::Listed(manifest) if !manifest.roots.is_empty() => {
                KEPT_ROOTS.seal(key, &[image], nonce, &(manifest.packed(), &manifest.roots))
            }
            AnyChangeSet::Listed(Manifest { number, bundle, listings, history, .. })
                if listings.is_empty() && history.services.is_empty() =>
            {
                ChangeSet::without_files(*number, bundle).keep(key, image, nonce)
            }
            AnyChangeSet::Listed(manifest) => KEPT.seal(key, &[image], nonce, &manifest.packed()),
        }
    }

    /// The number of the change. The oldest form has none.
    #[must_use]
    pub fn number(&self) -> Option<u64> {
        match self {
            AnyChangeSet::Inline(change) => change.number,
            AnyChangeSet::Listed(manifest) => Some(manifest.number),
        }
    }

    /// The cluster file.
    #[must_use]
    pub fn bundle(&self) -> &Bundle {
        match self {
            AnyChangeSet::Inline(change) => &change.bundle,
            AnyChangeSet::Listed(manifest) => &manifest.bundle,
        }
    }

    /// The listing of a service's files. `None` if the service keeps the files that it has.
    #[must_use]
    pub fn listing(&self, service: &str) -> Option<Listing> {
        match self {
            AnyChangeSet::Inline(change) => {
                change.files.get(service).map(|files| Listing::of(files))
            }
            AnyChangeSet::Listed(manifest) => manifest.listings.get(service).cloned(),
        }
    }
}

/// Moves the history out of the listings of a decoded manifest.
fn unpacked(mut manifest: Manifest) -> Manifest {
    Manifest { history: History::take_from(&mut manifest.listings), ..manifest }
}

fn with_roots((manifest, roots): (Manifest, Roots)) -> Manifest {
    Manifest { roots, ..unpacked(manifest) }
}
