//! The versions of services.

use serde::{Deserialize, Serialize};

/// The version of a service on one node: its root file system and its `files`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceVersion {
    /// A short name for it; empty if the service was removed from the cluster file.
    pub id: String,
    /// The digest of its root file system.
    pub root: String,
    /// The digest of what that was built from.
    pub origin: String,
    /// Whether that root was deployed, and is not the one in the node's image.
    pub has_own_root: bool,
    /// The digest of its `files`; empty without any.
    pub files: String,
    /// When it was deployed, in seconds since 1970; null if it came with an image.
    pub deployed_at: Option<u64>,
    /// The name of the token that deployed it.
    pub deployed_by: Option<String>,
    /// The digests of roots, origins and files in the images that ran before that deploy.
    pub older_images: Vec<String>,
}

impl ServiceVersion {
    /// Whether a node replaces this root by that of `other`, whatever their images.
    #[must_use]
    pub fn has_older_root(&self, other: &ServiceVersion) -> bool {
        let is_older = self.has_own_root
            || other.older_images.contains(&self.root)
            || (self.origin != other.origin && other.older_images.contains(&self.origin));
        self.precedes(other) && other.has_own_root && self.root != other.root && is_older
    }

    /// The same for its files.
    #[must_use]
    pub fn has_older_files(&self, other: &ServiceVersion) -> bool {
        let is_older = self.deployed_at.is_some() || other.older_images.contains(&self.files);
        let are_comparable = !self.files.is_empty() && !other.files.is_empty();
        self.precedes(other) && are_comparable && self.files != other.files && is_older
    }

    /// Whether its root or its files are older.
    #[must_use]
    pub fn is_older(&self, other: &ServiceVersion) -> bool {
        self.has_older_root(other) || self.has_older_files(other)
    }

    /// Whether both versions exist, and `other` was deployed later.
    fn precedes(&self, other: &ServiceVersion) -> bool {
        self.deployed_at < other.deployed_at && !self.id.is_empty() && !other.id.is_empty()
    }
}
