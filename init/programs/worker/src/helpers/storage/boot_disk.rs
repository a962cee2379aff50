//! Makes the partitions of volumes with the key `boot_disk`.
//!
//! A boot disk gets a volume's partition only once. Otherwise two nodes whose data disks are
//! missing would make new replicas, and serve an empty volume. So while a replica is on another
//! disk, the boot disk has a retired partition in its place, however small.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kodo_api::NodeDisk;
use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::VolumeId;
use kodo_partitions::{ALIGNMENT, Partition, Table};
use kodo_processes::volume::StoreSetup;
use kodo_sealed::disks::{Action, Command};
use kodo_sys::clock;

use super::inventory::Drive;
use super::{Helper, Outcome, lock, retired_name, volumes};
use crate::helpers::whole_disk::WholeDisk;

/// Time for a slower disk to appear, which may have the partition.
const DISKS_APPEAR: Duration = Duration::from_secs(15);

pub(super) struct BootDiskWatcher {
    may_create_at: Duration,
    /// Each disk is tried once for each volume.
    tried: BTreeSet<(u64, u8)>,
}

impl BootDiskWatcher {
    pub(super) fn new() -> BootDiskWatcher {
        BootDiskWatcher { may_create_at: clock::boottime() + DISKS_APPEAR, tried: BTreeSet::new() }
    }

    /// Creates the partitions that the boot disk lacks, by the newest list of disks. Returns the
    /// time after which it should be called again.
    pub(super) fn create_missing_partitions(&mut self, helper: &Arc<Helper>) -> Option<Duration> {
        let all = lock(&helper.survey).list();
        let has = |disk: &NodeDisk, name: &str| {
            disk.partitions.iter().any(|partition| partition.name == name)
        };
        // A USB drive is usually an installation medium.
        let boots = |disk: &NodeDisk| disk.has_running_image && !disk.usb && disk.error.is_none();
        let boot_disks: Vec<_> = all.iter().filter(|(_, disk)| boots(disk)).collect();
        let mut wait = None;
        for (VolumeId(id), volume, name) in volumes(&helper.setup) {
            let is_shared = matches!(volume.store, StoreSetup::Shared(_));
            let holders = all.iter().filter(|(_, disk)| has(disk, name));
            holders.filter(|_| is_shared).for_each(|(drive, _)| helper.add_new_partitions(drive));
            if !matches!(&volume.store, StoreSetup::Mirrored(mirror) if mirror.boot_disk.is_some())
            {
                continue;
            }
            let is_elsewhere = all.iter().any(|(_, disk)| has(disk, name));
            let is_sure = boot_disks.len() == 1 && all.iter().all(|(_, disk)| disk.error.is_none());
            for (drive, disk) in &boot_disks {
                if has(disk, name) || has(disk, &retired_name(name)) || !(is_elsewhere || is_sure) {
                    continue;
                }
                let left =
                    self.may_create_at.checked_sub(clock::boottime()).filter(|_| !is_elsewhere);
                if left.is_some() || lock(&helper.commands).is_busy() {
                    wait = left.or(Some(DISKS_APPEAR));
                } else if self.tried.insert((drive.sequence, id)) {
                    let action = Action::Use { volume: volume.name.clone(), size: 0 };
                    let done = match require_no_lost_partition(helper, drive, disk) {
                        // That backup keeps the partition from being made, too.
                        Err(_) if is_elsewhere => Ok(()),
                        Err(refusal) => Err(refusal),
                        Ok(()) if is_elsewhere => add_retired(drive, name),
                        Ok(()) => {
                            helper.start_automatic(&Command::Disk(disk.serial.clone(), action))
                        }
                    };
                    if let Err(refusal) = done {
                        let volume = &volume.name;
                        let why = refusal.why;
                        let text = format!(
                            "volume {volume}: no partition is made on the boot disk: {why}"
                        );
                        helper.log(LogClass::alert(EventKind::DiskError, ""), text);
                    }
                }
            }
        }
        wait
    }
}

impl Helper {
    /// Tells the kernel of partitions that another node has made on a shared disk.
    fn add_new_partitions(&self, drive: &Drive) {
        if !lock(&self.commands).is_busy() {
            // If this fails, the volume reports that its partition is missing.
            let _ = WholeDisk::open_read_only(&drive.directory).and_then(|disk| disk.add_missing());
        }
    }
}

/// Fails if only the backup GPT lists a volume's partition. `dd` of an image removes partitions
/// from the primary table, but leaves the backup and the data. Any change of the table would
/// overwrite that backup.
fn require_no_lost_partition(helper: &Helper, drive: &Drive, disk: &NodeDisk) -> Outcome {
    let backup = WholeDisk::open_read_only(&drive.directory)?.backup_table()?;
    let is_former = |old: &Partition| {
        volumes(&helper.setup).any(|(.., name)| old.name == name || old.name == retired_name(name))
            && disk.partitions.iter().all(|partition| partition.start != old.range.start)
    };
    let former = backup.iter().flat_map(Table::partitions).find(is_former);
    former.map_or(Ok(()), |Partition { name, .. }| {
        let why = format!(
            "it had {name} before the image was written over its table. `kodo disk use` overwrites that data"
        );
        Err(why.into())
    })
}

/// Adds a small retired partition, which records that the volume has had a replica. A disk without
/// free space needs none.
fn add_retired(drive: &Drive, name: &str) -> Outcome {
    let disk = drive.open()?;
    disk.edit(|table| {
        let gap = table.largest_gap();
        if gap.is_empty() {
            Ok(())
        } else {
            table.add(&retired_name(name), &(gap.end - ALIGNMENT..gap.end))
        }
    })?;
    Ok(disk.add_missing()?)
}
