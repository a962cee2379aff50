//! Keeps a damaged replica from serving, and from being copied over the good one.
//!
//! DRBD's metadata is at the end of the partition, so a replica whose start was erased still counts
//! as up to date. It is examined before it first connects, before it is promoted, and regularly.

use std::path::Path;

use kodo_node::io::{MirrorProblem, ReplicaState};
use kodo_sys::disk::Disk;

use super::Mirror;
use crate::helpers::volume::disk::{Metadata, metadata};
use crate::helpers::volume::format::{self, VolumeContent};
use crate::helpers::volume::{Outcome, partition};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplicaVerdict {
    Sound,
    /// It is damaged, and the other replica has every acknowledged write.
    Rebuild,
    /// It is neither used nor overwritten.
    Refuse(MirrorProblem),
}

/// Decides what to do with a replica that has this content. `sector` is the logical sector size of
/// the disk.
fn verdict(metadata: Metadata, found: VolumeContent, sector: u64) -> ReplicaVerdict {
    match found {
        VolumeContent::FileSystem(superblock) if superblock.sector < sector => {
            ReplicaVerdict::Refuse(MirrorProblem::SectorSize)
        }
        VolumeContent::FileSystem(_) | VolumeContent::Unformatted => ReplicaVerdict::Sound,
        // Only this replica has the writes since it began to run degraded.
        VolumeContent::Damaged if !metadata.alone => ReplicaVerdict::Rebuild,
        VolumeContent::Unknown if !metadata.consistent => ReplicaVerdict::Rebuild,
        VolumeContent::Damaged | VolumeContent::Unknown => {
            ReplicaVerdict::Refuse(MirrorProblem::Damaged)
        }
    }
}

/// Examines the replica on a partition.
pub(super) fn examine(partition: &Path) -> Outcome<ReplicaVerdict> {
    let examined = || {
        let Some(metadata) = metadata(partition)?.filter(|metadata| !metadata.new) else {
            return Ok(ReplicaVerdict::Sound);
        };
        let found = format::examine(&Disk::open(partition)?, metadata.size)?;
        Ok(verdict(metadata, found, partition::sector_size(partition)))
    };
    examined().map_err(|error: std::io::Error| format!("it cannot be read: {error}"))
}

impl Mirror {
    /// Fails unless this secondary may be promoted. If it is damaged, it is taken out of service.
    pub(super) fn require_sound(&self, partition: &Path) -> Outcome {
        let verdict = examine(partition)?;
        if verdict == ReplicaVerdict::Sound {
            return Ok(());
        }
        let _exclusive = self.connecting();
        self.refuse(if let ReplicaVerdict::Refuse(problem) = verdict {
            problem
        } else {
            MirrorProblem::Damaged
        });
        // This fails only if there is no connection.
        let _ = self.drbd.leave(&self.setup).or_else(|_| self.drbd.disconnect(&self.setup));
        if verdict == ReplicaVerdict::Rebuild {
            self.rebuild()?;
        }
        Err("the replica on this node is not promoted".to_owned())
    }

    /// The regular examination. A read error is left to DRBD, which detaches a failed disk.
    pub(super) fn examine_regularly(&self, partition: &Path) {
        let state = self.state();
        let usability = state.usability;
        let primary = state.replica.is_primary();
        drop(state);
        if usability == ReplicaState::Unusable {
            return;
        }
        // No event announces that a new generation has reached the disk.
        if let Ok(Some(found)) = metadata(partition) {
            let mut state = self.state();
            state.metadata = Some(found);
            self.publish(&mut state);
        }
        if examine(partition).ok().is_none_or(|verdict| verdict == ReplicaVerdict::Sound) {
            return;
        }
        if !primary {
            // The reason was logged, and the node reports its replica as unusable.
            let _ = self.require_sound(partition);
        } else if usability == ReplicaState::Synced {
            // As after a disk failure, the node resets itself, and the other one takes over.
            self.refuse(MirrorProblem::Damaged);
        } else if self.state().facts.problem.replace(MirrorProblem::DamagedInUse).is_none() {
            self.volume.alert(MirrorProblem::DamagedInUse.text());
        }
    }

    /// Reports the replica as unusable. It stays disconnected from now on.
    pub(super) fn refuse(&self, problem: MirrorProblem) {
        let mut state = self.state();
        state.facts.problem = Some(problem);
        state.usability = ReplicaState::Unusable;
        self.volume.alert(problem.text());
        self.volume.report_facts(state.facts);
        self.publish(&mut state);
    }

    /// Marks the disconnected replica as inconsistent. No data changes until it connects to a
    /// consistent one, which has passed its own examination.
    pub(super) fn rebuild(&self) -> Outcome {
        self.drbd.invalidate().inspect_err(|why| self.volume.alert(why))?;
        self.volume.alert("the damaged replica on this node will be rebuilt from the other node");
        let mut state = self.state();
        state.replica.mark_invalidated();
        state.facts.problem = None;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kodo_settings::volume::FileSystem;

    use super::*;
    use crate::helpers::volume::disk::tests::{ALONE, IN_SYNC, add_metadata};
    use crate::helpers::volume::format::tests::Image;

    #[test]
    #[ignore = "needs e2fsprogs and xfsprogs"]
    fn erased_replica_is_rebuilt_unless_it_has_the_newest_writes() {
        let Some(image) = Image::formatted(FileSystem::Ext4) else { return };
        let verdicts = || {
            [IN_SYNC, ALONE].map(|flags| {
                add_metadata(&image, flags);
                examine(image.path()).unwrap()
            })
        };
        assert_eq!(verdicts(), [ReplicaVerdict::Sound; 2]);
        image.write(0, &vec![0; 1 << 20]);
        assert_eq!(
            verdicts(),
            [ReplicaVerdict::Rebuild, ReplicaVerdict::Refuse(MirrorProblem::Damaged)]
        );
    }

    #[test]
    #[ignore = "needs e2fsprogs and xfsprogs"]
    fn replica_with_lvm_is_not_invalidated() {
        let Some(image) = Image::new(8 << 20) else { return };
        image.write(512, b"LABELONE");
        add_metadata(&image, IN_SYNC);
        assert_eq!(examine(image.path()), Ok(ReplicaVerdict::Refuse(MirrorProblem::Damaged)));
    }

    #[test]
    #[ignore = "needs e2fsprogs and xfsprogs"]
    fn disk_with_larger_sectors_than_the_file_system_is_refused() {
        let Some(image) = Image::formatted(FileSystem::Xfs) else { return };
        let metadata = Metadata {
            alone: false,
            new: false,
            consistent: true,
            size: 400 << 20,
            data_id: 1,
            earlier_id: None,
        };
        let on_4kn =
            || verdict(metadata, format::examine(&image.disk, metadata.size).unwrap(), 4096);
        assert_eq!(on_4kn(), ReplicaVerdict::Sound);
        // `sb_sectsize`, as `mkfs.xfs` sets it by default on a disk with small sectors.
        image.write(102, &512_u16.to_be_bytes());
        assert_eq!(on_4kn(), ReplicaVerdict::Refuse(MirrorProblem::SectorSize));
    }
}
