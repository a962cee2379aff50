//! The partition of a volume.

use serde::{Deserialize, Serialize};

/// The partition of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partition {
    /// Its name, the same on all nodes.
    pub name: String,
    /// Its file system.
    pub file_system: FileSystem,
}

/// The file system of a volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileSystem {
    /// ext4
    #[default]
    Ext4,
    /// XFS
    Xfs,
}

impl FileSystem {
    /// Its name in the cluster file and in the kernel.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Ext4 => "ext4",
            Self::Xfs => "xfs",
        }
    }
}
