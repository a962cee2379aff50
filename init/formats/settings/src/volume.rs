//! The partition of a volume.

use serde::{Deserialize, Serialize};

/// The directory at the top of a volume in which the node keeps its own files.
pub const OWN_DIRECTORY: &str = ".kodo-import";
/// The entries at the top of a volume that are not exported, backed up or replaced.
pub const RESERVED: [&str; 2] = [OWN_DIRECTORY, "lost+found"];

/// The partition of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partition {
    /// Its name, the same on all nodes.
    pub name: String,
    /// Its file system.
    pub file_system: FileSystem,
}

/// The partition that a node makes for a volume in the free space of its boot disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BootDisk {
    /// It takes all of that space.
    All,
    /// It has so many bytes.
    Bytes(u64),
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
