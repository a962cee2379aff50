//! Takes partitions away from everything on this node, before they are overwritten or renamed.

use kodo_processes::storage::{PartitionToErase, VolumeQuery};

use super::inventory::Drive;
use super::plan::AffectedPartition;
use super::{Helper, Outcome};
use crate::helpers::whole_disk::{KernelPartition, WholeDisk, known_partitions};

/// A volume's partition, with its disk.
#[derive(Clone, Debug)]
pub(super) struct VolumePartition {
    pub(super) partition: AffectedPartition,
    pub(super) drive: Drive,
    pub(super) may_be_last: bool,
}

impl VolumePartition {
    pub(super) fn kernel_partition(&self) -> Option<KernelPartition> {
        let mut all = known_partitions(&self.drive.directory).into_iter();
        // Another disk may have taken its place, and its directory.
        all.find(|known| known.range.start == self.partition.start && self.drive.is_present())
    }

    /// Asks its volume one of the questions about a [`PartitionToErase`].
    pub(super) fn ask(
        &self,
        helper: &Helper,
        question: fn(PartitionToErase) -> VolumeQuery,
    ) -> Outcome {
        let device = self.kernel_partition().map(|known| known.device);
        let loss = PartitionToErase {
            device,
            has_data: self.partition.has_data,
            may_be_last: self.may_be_last,
        };
        helper.ask_volume(self.partition.volume, question(loss)).map(drop)
    }

    /// Hides the partition, and has its volume give it up. A refusal undoes that.
    pub(super) fn give_up(&self, helper: &Helper) -> Outcome {
        let known = self.kernel_partition();
        known.iter().try_for_each(KernelPartition::hide)?;
        let result = self.ask(helper, VolumeQuery::GiveUp);
        if result.is_err() {
            known.iter().try_for_each(|known| known.show(&known.name))?;
        }
        result
    }
}

/// Deletes a disk's partitions from the kernel, except those with the `kept` starts. If that fails,
/// all are back as they were.
pub(super) fn withdraw(
    helper: &Helper,
    disk: &WholeDisk,
    kept: &[u64],
    partitions_at_risk: &[VolumePartition],
) -> Outcome {
    let mut lost = disk.kernel_partitions();
    lost.retain(|known| !kept.contains(&known.range.start));
    let delete_all = || {
        partitions_at_risk.iter().try_for_each(|at_risk| at_risk.give_up(helper))?;
        lost.iter().try_for_each(KernelPartition::hide)?;
        Ok(lost.iter().try_for_each(|known| disk.delete(known))?)
    };
    let result: Outcome = delete_all();
    if result.is_err() {
        // Showing fails for those that were deleted, and the table has them.
        lost.iter().for_each(|known| drop(known.show(&known.name)));
        disk.add_missing()?;
    }
    result
}
