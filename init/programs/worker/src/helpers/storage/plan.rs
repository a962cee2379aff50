//! Decides from the list of disks what a command would destroy, or why it must not. The volumes
//! then judge their own partitions: see `losses` in [`PartitionImpact`].

use kodo_api::{DiskContent, DiskPartition, NodeDisk};
use kodo_node::io::VolumeId;
use kodo_processes::storage::StorageSetup;
use kodo_processes::volume::{StoreSetup, VolumeSetup};
use kodo_settings::disks::Refusal;

use super::{Outcome, retired_name, volumes};

/// The disk that a command names, among all disks of the node.
pub(super) struct TargetDisk<'a> {
    pub(super) setup: &'a StorageSetup,
    pub(super) all: &'a [NodeDisk],
    pub(super) disk: &'a NodeDisk,
}

/// A volume's partition that a command would destroy or retire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AffectedPartition {
    pub(super) volume: VolumeId,
    /// The device of its disk.
    pub(super) disk: String,
    pub(super) start: u64,
    pub(super) has_data: bool,
}

/// The partitions that a command keeps, and those of volumes that it destroys or retires.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PartitionImpact {
    /// The starts of the disk's partitions that are not written.
    pub(super) kept: Vec<u64>,
    pub(super) losses: Vec<AffectedPartition>,
}

impl<'a> TargetDisk<'a> {
    pub(super) fn find(
        setup: &'a StorageSetup,
        all: &'a [NodeDisk],
        serial: &str,
    ) -> Outcome<Self> {
        let Some(disk) = all.iter().find(|disk| disk.serial == serial) else {
            let serials: Vec<&str> = all.iter().map(|disk| &*disk.serial).collect();
            let why = format!("it has no disk with the serial number {serial}");
            return Err(Refusal::new(why, format!("one of: {}", serials.join(", "))));
        };
        Ok(TargetDisk { setup, all, disk })
    }

    /// Fails if the disk cannot be read. Only an erase of the whole disk does not depend on what it
    /// contains.
    pub(super) fn require_readable(&self) -> Outcome {
        let Some(error) = &self.disk.error else { return Ok(()) };
        let why = format!("disk {} cannot be read: {error}", self.disk.serial);
        Err(Refusal::new(why, "`kodo log --kernel` shows the errors of disks"))
    }

    pub(super) fn erase_disk(&self) -> Outcome<PartitionImpact> {
        let serial = &self.disk.serial;
        // It may have booted from either of two disks with the image. A USB drive does not count,
        // because it will be removed.
        let has_spare = self.other_boot_disks().any(|other| !other.usb);
        if self.disk.has_running_image && !has_spare {
            return Err(Refusal::new(
                format!("{serial} is its boot disk"),
                "--partition NAME erases one partition; to retire the disk, first `kodo disk install` on another one",
            ));
        }
        for partition in &self.disk.partitions {
            self.require_no_heartbeats(partition)?;
            if self.owner(partition).is_some_and(|(_, volume)| is_shared(volume)) {
                return Err(Refusal::new(
                    format!(
                        "{serial} has a shared volume, whose partition the other nodes know too"
                    ),
                    format!("--partition {} erases the volume's data", partition.name),
                ));
            }
        }
        Ok(self.impact_if_kept(|_| false))
    }

    pub(super) fn erase_partition(
        &self,
        name: &str,
    ) -> Outcome<(&'a DiskPartition, PartitionImpact)> {
        let serial = &self.disk.serial;
        let named: Vec<_> =
            self.disk.partitions.iter().filter(|partition| partition.name == name).collect();
        let [partition] = named[..] else {
            let why = format!("{serial} has {} partitions named {name:?}", named.len());
            return Err(Refusal::new(why, "`kodo disk` lists them"));
        };
        if self.disk.has_running_image && kodo_partitions::install::OWN.contains(&name) {
            return Err(format!("the node needs {name} to boot").into());
        }
        self.require_no_heartbeats(partition)?;
        Ok((partition, self.impact_if_kept(|other| other != partition)))
    }

    /// The impact of making this disk's partition with this name the volume's only one.
    pub(super) fn retire_others(&self, name: &str) -> PartitionImpact {
        let mut planned = self.impact_if_kept(|_| true);
        for other in self.others() {
            let present = other.partitions.iter().filter(|partition| partition.name == name);
            planned.losses.extend(present.filter_map(|partition| self.affected(other, partition)));
        }
        planned
    }

    /// The impact of a new partition for this volume: its partitions on other disks are retired,
    /// and those on this disk are dropped. `size` is the largest that any node reports for it.
    pub(super) fn assign(
        &self,
        volume: &VolumeSetup,
        name: &str,
        size: u64,
    ) -> Outcome<PartitionImpact> {
        let serial = &self.disk.serial;
        let mut planned = self.impact_if_kept(|partition| {
            partition.name != name && partition.name != retired_name(name)
        });
        planned.losses.extend(self.retire_others(name).losses);
        let has_disk = size > 0 || !planned.losses.is_empty();
        if is_shared(volume) && (self.disk.has_running_image || has_disk) {
            return Err(Refusal::new(
                format!(
                    "{} is a shared volume, which needs one blank disk of its own, the same on all nodes",
                    volume.name
                ),
                "to move it, export its files, detach its disk from all nodes, and import them afterwards",
            ));
        }
        if !self.disk.has_running_image && self.disk.content != DiskContent::Blank {
            return Err(not_blank(serial));
        }
        Ok(planned)
    }

    /// The partitions that an installation keeps on any disk.
    pub(super) fn data_partitions(&self) -> Vec<String> {
        let names =
            volumes(self.setup).flat_map(|(.., name)| [name.to_owned(), retired_name(name)]);
        names.chain(self.setup.heartbeat_partition.clone()).collect()
    }

    /// The impact of an installation that keeps the partitions with these starts.
    pub(super) fn install(&self, kept: &[u64]) -> Outcome<PartitionImpact> {
        let serial = &self.disk.serial;
        if self.disk.has_running_image && self.other_boot_disks().next().is_none() {
            return Err(Refusal::new(
                format!("{serial} is its boot disk"),
                "`kodo update` replaces the image; to reinstall the disk, boot a newly built image from another medium",
            ));
        }
        for partition in &self.disk.partitions {
            let owner = self.owner(partition).map(|(_, volume)| volume);
            if let Some(volume) = owner.filter(|volume| is_shared(volume)) {
                return Err(format!("{serial} is the shared disk of {}", volume.name).into());
            }
            self.require_no_heartbeats(partition)?;
        }
        Ok(self.impact_if_kept(|partition| kept.contains(&partition.start)))
    }

    fn others(&self) -> impl Iterator<Item = &'a NodeDisk> {
        self.all.iter().filter(|other| other.device != self.disk.device)
    }

    fn other_boot_disks(&self) -> impl Iterator<Item = &'a NodeDisk> {
        self.others().filter(|other| other.has_running_image && other.error.is_none())
    }

    fn impact_if_kept(&self, is_kept: impl Fn(&DiskPartition) -> bool) -> PartitionImpact {
        let (kept, lost): (Vec<_>, Vec<_>) =
            self.disk.partitions.iter().partition(|partition| is_kept(partition));
        PartitionImpact {
            kept: kept.iter().map(|partition| partition.start).collect(),
            losses: lost
                .iter()
                .filter_map(|partition| self.affected(self.disk, partition))
                .collect(),
        }
    }

    fn affected(&self, disk: &NodeDisk, partition: &DiskPartition) -> Option<AffectedPartition> {
        let (id, volume) = self.owner(partition)?;
        let has_data = match partition.content {
            DiskContent::Blank | DiskContent::PartlyErased => false,
            content => content == DiskContent::Replica || is_shared(volume) || disk.error.is_some(),
        };
        Some(AffectedPartition {
            volume: id,
            disk: disk.device.clone(),
            start: partition.start,
            has_data,
        })
    }

    /// The volume that has this partition, or has had it.
    fn owner(&self, partition: &DiskPartition) -> Option<(VolumeId, &'a VolumeSetup)> {
        let is_named = |name: &str| partition.name == name || partition.name == retired_name(name);
        volumes(self.setup).find(|(.., name)| is_named(name)).map(|(id, volume, _)| (id, volume))
    }

    fn require_no_heartbeats(&self, partition: &DiskPartition) -> Outcome {
        if self.setup.heartbeat_partition.as_ref() == Some(&partition.name) {
            return Err(format!("the nodes exchange heartbeats over {}", partition.name).into());
        }
        Ok(())
    }
}

pub(super) fn not_blank(serial: &str) -> Refusal {
    Refusal::new(
        format!("{serial} is not blank"),
        "if it holds nothing of value, `kodo disk erase` it first",
    )
}

fn is_shared(volume: &VolumeSetup) -> bool {
    matches!(volume.store, StoreSetup::Shared(_))
}
