//! Entity tags, which are hashes of the files' content.
//!
//! Size and time cannot serve: images are built with fixed times, so two versions of a file may
//! agree in both. A hash is also the same on every node. Files are hashed once, large ones in steps
//! between other requests.

use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::sync::{Mutex, PoisonError};

use sha2::{Digest as _, Sha256};
use tokio::sync::watch;
use tokio::time::timeout;

use super::{files, limits};

/// Identifies one version of a file on this machine: device, inode, size, and time of change.
type FileVersion = (u64, u64, u64, i64, i64);
/// A tag that is being computed, or has been.
type PendingTag = watch::Receiver<Option<String>>;

/// The cache of entity tags. Small files have their own map, so that they never evict the tag of a
/// large file, which is slow to compute.
#[derive(Debug, Default)]
pub(crate) struct TagCache {
    small: Mutex<BTreeMap<FileVersion, String>>,
    large: Mutex<BTreeMap<FileVersion, PendingTag>>,
}

impl TagCache {
    /// A file's tag with its quotes. Returns `None` if it is not known in time.
    pub(crate) async fn of(&self, file: &File, meta: &Metadata) -> Option<String> {
        let version = (meta.dev(), meta.ino(), meta.len(), meta.ctime(), meta.ctime_nsec());
        if meta.len() <= limits::CHUNK as u64 {
            return self.of_small(file, meta.len(), version).await;
        }
        let mut pending = self.pending(file, meta.len(), version)?;
        timeout(limits::TAG_WAIT, pending.wait_for(Option::is_some)).await.ok()?.ok()?.clone()
    }

    /// The tag of a file that fits into one chunk, from the cache or computed at once.
    async fn of_small(&self, file: &File, size: u64, version: FileVersion) -> Option<String> {
        let known = || self.small.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(tag) = known().get(&version) {
            return Some(tag.clone());
        }
        let tag = hash(file, size).await?;
        let mut known = known();
        if known.len() >= limits::TAGS {
            known.clear();
        }
        Some(known.entry(version).or_insert(tag).clone())
    }

    /// Finds the tag of a version, or starts to compute it.
    fn pending(&self, file: &File, size: u64, version: FileVersion) -> Option<PendingTag> {
        let mut tags = self.large.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(pending) = tags.get(&version) {
            return Some(pending.clone());
        }
        // A task drops its sender when it is done.
        let is_running = |pending: &PendingTag| pending.has_changed().is_ok();
        if tags.values().filter(|pending| is_running(pending)).count() >= limits::HASHING {
            return None;
        }
        if tags.len() >= limits::TAGS {
            tags.retain(|_, pending| is_running(pending));
        }
        let file = file.try_clone().ok()?;
        let (done, pending) = watch::channel(None);
        tokio::spawn(async move { done.send_replace(hash(&file, size).await) });
        tags.insert(version, pending.clone());
        Some(pending)
    }
}

/// Computes a file's tag: the first 128 bits of its SHA-256, in quotes.
async fn hash(file: &File, size: u64) -> Option<String> {
    let mut digest = Sha256::new();
    let mut left = 0..size;
    loop {
        digest.update(files::read(file, &mut left).ok()?);
        if left.is_empty() {
            let first = u128::from_be_bytes(*digest.finalize().first_chunk()?);
            return Some(format!("\"{first:032x}\""));
        }
        tokio::task::yield_now().await;
    }
}
