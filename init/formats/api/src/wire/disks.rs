//! A node's disks: what is on them, and their health.

use std::fmt;

use serde::{Deserialize, Serialize};

/// `GET`: the node's disks, as a list of [`NodeDisk`].
pub const DISKS: &str = "/v1/disks";
/// `POST`: a sealed step of `kodo disk`, or of a volume's repair.
pub const DISK_COMMAND: &str = "/v1/disks/command";

/// A disk of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeDisk {
    /// Its serial number, by which commands name it. If it has none, or shares it with another
    /// disk, its bus address follows after an `@`.
    pub serial: String,
    /// Its vendor and model; may be empty.
    pub model: String,
    /// The kernel's name for it, which may change at any boot.
    pub device: String,
    /// Its size in bytes.
    pub size: u64,
    /// Whether it is attached by USB.
    pub usb: bool,
    /// Whether one of its slots has the image that the node runs.
    pub has_running_image: bool,
    /// What is on it.
    pub content: DiskContent,
    /// Its partitions, in the order of their places.
    pub partitions: Vec<DiskPartition>,
    /// Why it, or a part of it, cannot be read. Its content is then incomplete or old.
    pub error: Option<String>,
    /// Percent that are done, while it is being erased or gets an image.
    pub progress: Option<u8>,
    /// `null` if it reports no SMART data, or the image has no volume.
    pub health: Option<DiskHealth>,
}

/// A partition of a disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DiskPartition {
    /// Its name in the partition table; may be empty.
    pub name: String,
    /// Its offset in bytes.
    pub start: u64,
    /// Its size in bytes.
    pub size: u64,
    /// What is on it.
    pub content: DiskContent,
    /// The volume whose partition has this name.
    pub volume: Option<String>,
    /// Whether that volume has attached it. Another partition may have the same name.
    pub attached: bool,
}

impl DiskPartition {
    /// Whether its volume has attached another partition of these disks instead.
    #[must_use]
    pub fn is_duplicate(&self, disks: &[NodeDisk]) -> bool {
        let mut all = disks.iter().flat_map(|disk| &disk.partitions);
        !self.attached && all.any(|other| other.attached && other.name == self.name)
    }
}

/// What the first and last bytes of a disk or partition show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum DiskContent {
    /// Only zeros.
    Blank,
    /// An erase has begun, and has not finished.
    PartlyErased,
    /// A partition table.
    Partitions,
    /// A replica of a mirrored volume.
    Replica,
    /// An image of kodo.
    Image,
    /// ext2, ext3 or ext4.
    Ext4,
    /// XFS.
    Xfs,
    /// Btrfs.
    Btrfs,
    /// FAT.
    Fat,
    /// NTFS.
    Ntfs,
    /// Linux's swap space.
    Swap,
    /// A physical volume of LVM.
    Lvm,
    /// A member of a Linux software RAID.
    Raid,
    /// Data that LUKS has encrypted.
    Luks,
    /// Anything else.
    #[default]
    #[serde(other)]
    Unknown,
}

impl fmt::Display for DiskContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DiskContent::Blank => "blank",
            DiskContent::PartlyErased => "partly erased",
            DiskContent::Partitions => "partition table",
            DiskContent::Replica => "DRBD replica",
            DiskContent::Image => "kodo image",
            DiskContent::Ext4 => "ext4",
            DiskContent::Xfs => "XFS",
            DiskContent::Btrfs => "Btrfs",
            DiskContent::Fat => "FAT",
            DiskContent::Ntfs => "NTFS",
            DiskContent::Swap => "swap",
            DiskContent::Lvm => "LVM",
            DiskContent::Raid => "Linux RAID",
            DiskContent::Luks => "LUKS",
            DiskContent::Unknown => "data",
        })
    }
}

/// What a disk reports about itself by SMART.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DiskHealth {
    /// Its own verdict.
    pub passed: bool,
    /// The bits of NVMe's "critical warning".
    pub nvme_warning: u8,
    /// The used part of an SSD's rated writes, which may exceed 100.
    pub wear_percent: Option<u16>,
    /// Its media errors and defective sectors.
    pub media_errors: Option<u64>,
    /// Those that are new since the node's boot, until a week has passed without another one.
    pub new_media_errors: u64,
    /// Sectors that cannot be read at present.
    pub unreadable_sectors: u64,
}

impl DiskHealth {
    /// From this percentage on, wear is a problem.
    pub const WORN: u16 = 90;

    /// Why the disk should be replaced.
    #[must_use]
    pub fn concern(&self) -> Option<String> {
        /// NVM Express Base Specification, "SMART / Health Information" log page.
        const WARNINGS: [&str; 5] = [
            "few spare blocks",
            "temperature",
            "degraded reliability",
            "read-only",
            "failed power-loss protection",
        ];
        let warnings = (0..).zip(WARNINGS).filter(|(bit, _)| self.nvme_warning >> bit & 1 == 1);
        let warnings: Vec<&str> = warnings.map(|(_, text)| text).collect();
        if !warnings.is_empty() {
            Some(format!("NVMe critical warning: {}", warnings.join(", ")))
        } else if !self.passed {
            Some("its SMART health check has failed".to_owned())
        } else if self.unreadable_sectors > 0 {
            Some(format!("{} unreadable sectors", self.unreadable_sectors))
        } else if self.new_media_errors > 0 {
            Some(format!("{} new media errors", self.new_media_errors))
        } else {
            let wear = self.wear_percent.filter(|wear| *wear >= DiskHealth::WORN)?;
            Some(format!("{wear} % of its rated writes are used"))
        }
    }
}
