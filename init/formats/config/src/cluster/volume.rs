//! Volumes and synced directories.

use core::net::IpAddr;
use core::time::Duration;

use kodo_settings::network::Cidr;
use kodo_settings::volume::{BootDisk, Partition};
use serde::Serialize;

/// A volume or synced directory.
#[derive(Clone, Debug)]
pub struct Volume {
    /// Its name.
    pub name: String,
    /// The directory where the services of its group see it.
    pub mount: String,
    /// Directories whose writes are synchronous, as the services see them.
    pub durable: Vec<String>,
    /// Whether it is mirrored over the LAN while the crossover is down.
    pub lan_fallback: bool,
    /// A replica's disk that does not answer for this long has failed.
    pub disk_timeout: Duration,
    /// The partition that a node makes for it by itself.
    pub boot_disk: Option<BootDisk>,
    /// Where its data is.
    pub store: VolumeStorage,
    /// The time for a mount, and for an unmount.
    pub(crate) timeouts: [Duration; 2],
}

/// Where the data of a volume is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum VolumeStorage {
    /// On each of two nodes. The replicas are compared every so many days, if ever.
    Mirrored(Partition, Option<u32>),
    /// On a disk that all nodes of its group reach.
    Shared(Partition),
    /// In the memory of each node of its group, up to so many bytes.
    Synced(u64),
}

impl Volume {
    /// The default outlasts a SAN's path failover: Linux gives an iSCSI path two minutes.
    pub(crate) const DISK_TIMEOUT: Duration = Duration::from_secs(180);

    /// The time for a mount, with the check of the file system.
    #[must_use]
    pub fn start_timeout(&self) -> Duration {
        self.timeouts[0]
    }

    /// Its partition, unless it is in memory.
    #[must_use]
    pub fn partition(&self) -> Option<&Partition> {
        match &self.store {
            VolumeStorage::Mirrored(partition, _) | VolumeStorage::Shared(partition) => {
                Some(partition)
            }
            VolumeStorage::Synced(_) => None,
        }
    }

    /// Whether each of two nodes has a replica on disk.
    #[must_use]
    pub fn is_mirrored(&self) -> bool {
        matches!(self.store, VolumeStorage::Mirrored(..))
    }

    /// Whether it is on a shared disk.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        matches!(self.store, VolumeStorage::Shared(_))
    }
}

/// How a node reaches the other replica of a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replication {
    /// The position of the other node.
    pub node: usize,
    /// The TCP port on both nodes.
    pub port: u16,
    /// Over the crossover, if both nodes have addresses in one network there.
    pub crossover: Option<ReplicationLink>,
    /// Over the clients' LAN, if both nodes have addresses in one network there.
    pub lan: Option<ReplicationLink>,
}

/// Two addresses in one network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicationLink {
    /// This node's own.
    pub own: IpAddr,
    /// The other node's.
    pub peer: IpAddr,
}

impl ReplicationLink {
    /// The first network in which both nodes have an address.
    pub(crate) fn between<'a>(
        mut own: impl Iterator<Item = &'a Cidr>,
        peer: impl Iterator<Item = &'a Cidr>,
    ) -> Option<Self> {
        let peers: Vec<_> = peer.collect();
        own.find_map(|own| {
            let peer = peers.iter().find(|peer| own.contains(peer.address))?;
            Some(Self { own: own.address, peer: peer.address })
        })
    }
}
