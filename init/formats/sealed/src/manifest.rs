//! The form of an update that lists the services' files instead of containing them.
//!
//! The content travels separately, and only where it is missing: see [`super::transfer`].

use std::collections::BTreeMap;

use kodo_engine::Key;
use serde::{Deserialize, Serialize};

use super::bundle::{Bundle, NONCE, TooLarge, Unopened};
use super::seal::Kind;
use super::{LARGEST, Update};
use crate::files::Listing;
use crate::history::History;
use crate::root::Roots;

const SEALED: Kind = Kind { magic: b"kodo file 3\0", purpose: b"kodo file 3", largest: LARGEST };
const KEPT: Kind = Kind { magic: b"kodo kept 2\0", purpose: b"kodo kept 2", largest: LARGEST };

/// The formats in which the roots follow the manifest. They are used only if there are roots.
const SEALED_ROOTS: Kind =
    Kind { magic: b"kodo file 4\0", purpose: b"kodo file 4", largest: LARGEST };
const KEPT_ROOTS: Kind =
    Kind { magic: b"kodo kept 3\0", purpose: b"kodo kept 3", largest: LARGEST };

/// A cluster file, and the listings of its services' files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The number of the update, counted since the image was built.
    pub number: u64,
    /// The cluster file.
    pub bundle: Bundle,
    /// A random key that seals the content of this update's files, in transit and on disk.
    pub key: Key,
    /// The listing of each service that has `files`, by the service's name.
    pub listings: BTreeMap<String, Listing>,
    /// In an operator's update, the roots that change. In a node's update, all roots that differ
    /// from those of its image.
    #[serde(skip)]
    pub roots: Roots,
    /// In an operator's update, only when it began. Nodes add the deploys.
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

    /// Opens what [`AnyUpdate::keep`] has sealed for any image.
    ///
    /// # Errors
    /// If it has another key or form.
    pub fn kept_for_any_image(sealed: Vec<u8>, keys: &[Key]) -> Result<Manifest, Unopened> {
        if sealed.starts_with(KEPT_ROOTS.magic) {
            KEPT_ROOTS.open_any(keys, sealed).map(|(_, both)| with_roots(both))
        } else {
            KEPT.open_any(keys, sealed).map(|(_, manifest)| unpacked(manifest))
        }
    }
}

/// An update in either form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnyUpdate {
    /// From or for a release that sends whole directories.
    Inline(Update),
    /// With listings.
    Listed(Manifest),
}

impl AnyUpdate {
    /// As [`Update::seal`].
    ///
    /// # Errors
    /// If it is larger than a node accepts.
    pub fn seal(&self, key: &Key, old: &[u64], nonce: [u8; NONCE]) -> Result<Vec<u8>, TooLarge> {
        self.bundle().fits()?;
        match self {
            AnyUpdate::Inline(update) => update.seal(key, old, nonce),
            AnyUpdate::Listed(manifest) if !manifest.roots.is_empty() => {
                SEALED_ROOTS.seal(key, old, nonce, &(manifest.packed(), &manifest.roots))
            }
            AnyUpdate::Listed(manifest) => SEALED.seal(key, old, nonce, &manifest.packed()),
        }
    }

    /// As [`Update::open`].
    ///
    /// # Errors
    /// Why this node refuses it.
    pub fn open(sealed: Vec<u8>, keys: &[Key], running: u64) -> Result<AnyUpdate, Unopened> {
        if sealed.starts_with(SEALED_ROOTS.magic) {
            return SEALED_ROOTS.open(keys, running, sealed).map(with_roots).map(AnyUpdate::Listed);
        }
        if sealed.starts_with(SEALED.magic) {
            SEALED.open(keys, running, sealed).map(unpacked).map(AnyUpdate::Listed)
        } else {
            Update::open(sealed, keys, running).map(AnyUpdate::Inline)
        }
    }

    /// As [`Update::kept`].
    ///
    /// # Errors
    /// Why it is not for this image.
    pub fn kept(sealed: Vec<u8>, keys: &[Key], image: u64) -> Result<AnyUpdate, Unopened> {
        if sealed.starts_with(KEPT_ROOTS.magic) {
            return KEPT_ROOTS.open(keys, image, sealed).map(with_roots).map(AnyUpdate::Listed);
        }
        if sealed.starts_with(KEPT.magic) {
            KEPT.open(keys, image, sealed).map(unpacked).map(AnyUpdate::Listed)
        } else {
            Update::kept(sealed, keys, image).map(AnyUpdate::Inline)
        }
    }

    /// As [`Update::keep`]. Uses the inline form where possible, which earlier releases can read.
    ///
    /// # Errors
    /// If it is larger than a node accepts.
    pub fn keep(&self, key: &Key, image: u64, nonce: [u8; NONCE]) -> Result<Vec<u8>, TooLarge> {
        match self {
            AnyUpdate::Inline(update) => update.keep(key, image, nonce),
            AnyUpdate::Listed(manifest) if !manifest.roots.is_empty() => {
                KEPT_ROOTS.seal(key, &[image], nonce, &(manifest.packed(), &manifest.roots))
            }
            AnyUpdate::Listed(Manifest { number, bundle, listings, history, .. })
                if listings.is_empty() && history.services.is_empty() =>
            {
                Update::without_files(*number, bundle).keep(key, image, nonce)
            }
            AnyUpdate::Listed(manifest) => KEPT.seal(key, &[image], nonce, &manifest.packed()),
        }
    }

    /// The number of the update. The oldest form has none.
    #[must_use]
    pub fn number(&self) -> Option<u64> {
        match self {
            AnyUpdate::Inline(update) => update.number,
            AnyUpdate::Listed(manifest) => Some(manifest.number),
        }
    }

    /// The cluster file.
    #[must_use]
    pub fn bundle(&self) -> &Bundle {
        match self {
            AnyUpdate::Inline(update) => &update.bundle,
            AnyUpdate::Listed(manifest) => &manifest.bundle,
        }
    }

    /// The listing of a service's files. `None` if the service keeps the files that it has.
    #[must_use]
    pub fn listing(&self, service: &str) -> Option<Listing> {
        match self {
            AnyUpdate::Inline(update) => update.files.get(service).map(|files| Listing::of(files)),
            AnyUpdate::Listed(manifest) => manifest.listings.get(service).cloned(),
        }
    }
}

fn unpacked(mut manifest: Manifest) -> Manifest {
    Manifest { history: History::take_from(&mut manifest.listings), ..manifest }
}

fn with_roots((manifest, roots): (Manifest, Roots)) -> Manifest {
    Manifest { roots, ..unpacked(manifest) }
}
