//! The formats that are encrypted and authenticated with a key derived from the cluster key. The
//! main one is the change for running nodes: a cluster file, and the files that its services serve.
//!
//! There are three sealed forms: a [`manifest::Manifest`], and the older [`ChangeSet`] and
//! [`Bundle`]. Nodes read all of them, and `kodo` sends the newest that all nodes know. A node
//! stores a change, and passes it on, sealed for the image from which it booted. An image that is
//! built later is newer than the change.

pub mod archive;
pub mod bundle;
pub mod cipher;
pub mod disks;
pub mod files;
pub mod history;
pub mod manifest;
pub mod root;
pub mod run;
mod seal;
pub mod slot;
#[cfg(feature = "tar")]
pub mod tar;
#[cfg(test)]
mod tests;
pub mod transfer;

use std::collections::BTreeMap;

use bundle::{Bundle, NONCE, OpenError, TooLarge};
use kodo_engine::Key;
use seal::SealedFormat;
use serde::{Deserialize, Serialize};

use crate::cipher::{derive, hex};
use crate::files::File;

/// The size limit of a change in bytes.
pub const LARGEST: usize = bundle::LARGEST + files::LARGEST;

const SEALED: SealedFormat =
    SealedFormat { magic: b"kodo file 2\0", purpose: b"kodo file 2", largest: LARGEST };

/// The form in which a node stores a change.
const KEPT: SealedFormat =
    SealedFormat { magic: b"kodo kept 1\0", purpose: b"kodo kept", largest: LARGEST };

/// A config change for running nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSet {
    /// The number of the change, counted since the image was built. The older form has none.
    pub number: Option<u64>,
    /// The cluster file.
    pub bundle: Bundle,
    /// The files of each service, by its name. A service that is missing here keeps its files.
    pub files: BTreeMap<String, Vec<File>>,
}

impl ChangeSet {
    /// A change that leaves the files of all services as they are.
    #[must_use]
    pub fn without_files(number: u64, bundle: &Bundle) -> ChangeSet {
        ChangeSet { number: Some(number), bundle: bundle.clone(), files: BTreeMap::new() }
    }

    /// Seals the change with a cluster key. It may replace the cluster files with these hashes.
    ///
    /// # Errors
    /// If it is larger than a node accepts.
    pub fn seal(
        &self,
        key: &Key,
        replaces: &[u64],
        nonce: [u8; NONCE],
    ) -> Result<Vec<u8>, TooLarge> {
        self.seal_as(&SEALED, key, replaces, nonce)
    }

    /// Opens a change that was sealed with one of these keys to replace the cluster file with this
    /// hash.
    ///
    /// # Errors
    /// Why this node refuses it.
    pub fn open(sealed: Vec<u8>, keys: &[Key], running: u64) -> Result<ChangeSet, OpenError> {
        if sealed.starts_with(SEALED.magic) {
            return SEALED.open(keys, running, sealed);
        }
        Ok(ChangeSet {
            number: None,
            bundle: Bundle::open(&sealed, keys, running)?,
            files: BTreeMap::new(),
        })
    }

    /// Seals the change for nodes whose image has this key and this number ([`files::image`]).
    ///
    /// # Errors
    /// As [`ChangeSet::seal`].
    pub fn keep(&self, key: &Key, image: u64, nonce: [u8; NONCE]) -> Result<Vec<u8>, TooLarge> {
        self.seal_as(&KEPT, key, &[image], nonce)
    }

    /// Opens a stored change with the keys and the number of this node's image.
    ///
    /// # Errors
    /// Why it is not for this image.
    pub fn kept(sealed: Vec<u8>, keys: &[Key], image: u64) -> Result<ChangeSet, OpenError> {
        KEPT.open(keys, image, sealed)
    }

    fn seal_as(
        &self,
        kind: &SealedFormat,
        key: &Key,
        replaces: &[u64],
        nonce: [u8; NONCE],
    ) -> Result<Vec<u8>, TooLarge> {
        self.bundle.fits()?;
        kind.seal(key, replaces, nonce, self)
    }
}

/// The key that seals a change for other nodes: normally the cluster key. During a rotation it is
/// derived from both cluster keys, so the old key alone can neither read nor forge a change.
///
/// # Panics
/// If `keys` is empty.
#[must_use]
pub fn peer_key(keys: &[Key]) -> Key {
    let [one, other] = keys else { return keys[0].clone() };
    let low = one.0.min(other.0);
    let high = one.0.max(other.0);
    Key(derive(&Key(low), &[b"kodo both keys", &high[..]].concat()))
}

/// A token that proves to another node that this one has the cluster key, without revealing the
/// key.
#[must_use]
pub fn member_token(key: &Key) -> String {
    hex(&derive(key, b"kodo member"))
}

const SECRET: SealedFormat =
    SealedFormat { magic: b"kodo secret 1\0", purpose: b"kodo secret", largest: LARGEST };
const REPORT: SealedFormat =
    SealedFormat { magic: b"kodo report 1\0", purpose: b"kodo report", largest: LARGEST };

/// Seals a secret for an image, which may be public. Equal inputs give equal bytes.
///
/// # Errors
/// If it is larger than any change.
pub fn seal_secret(key: &Key, text: &str) -> Result<Vec<u8>, TooLarge> {
    let unique = derive(key, &[b"kodo secret nonce", text.as_bytes()].concat());
    SECRET.seal(key, &[0], core::array::from_fn(|at| unique[at]), &text)
}

/// Opens the result of [`seal_secret`].
#[must_use]
pub fn open_secret(keys: &[Key], sealed: Vec<u8>) -> Option<String> {
    SECRET.open(keys, 0, sealed).ok()
}

/// The key for reports between the nodes' APIs. It does not reveal the cluster key.
#[must_use]
pub fn report_key(key: &Key) -> Key {
    Key(derive(key, b"kodo peer"))
}

/// Seals a report as the answer to one request.
///
/// # Errors
/// If it is larger than any change.
pub fn seal_report(
    key: &Key,
    request: u64,
    nonce: [u8; NONCE],
    json: &str,
) -> Result<Vec<u8>, TooLarge> {
    REPORT.seal(key, &[request], nonce, &json)
}

/// Opens the answer to this request.
#[must_use]
pub fn open_report(keys: &[Key], request: u64, sealed: Vec<u8>) -> Option<String> {
    REPORT.open(keys, request, sealed).ok()
}

/// The token with which a node's notify process reads its API on loopback.
#[must_use]
pub fn local_token(key: &Key) -> String {
    hex(&derive(key, b"kodo notify"))
}
