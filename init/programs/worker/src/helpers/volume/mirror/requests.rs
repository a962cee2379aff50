//! Replies to the storage helper: whether a partition may be destroyed, and whether a repair may
//! begin.

use kodo_node::io::ReplicaState;
use kodo_processes::storage::{PartitionToErase, VolumeQuery};
use kodo_settings::disks::{Refusal, Step};

use super::attachment::Attachment;
use super::{Mirror, State, status};

impl Mirror {
    pub(super) fn reply(
        &self,
        question: &VolumeQuery,
        attachment: &mut Attachment<'_>,
        mounted: bool,
    ) -> Result<(), Refusal> {
        match question {
            VolumeQuery::CheckLoss(loss) | VolumeQuery::GiveUp(loss) => {
                let is_attached = attachment.uses_device(loss.device.as_deref());
                if is_attached && (mounted || self.state().replica.is_primary()) {
                    return Err(self.volume.in_use_refusal("this node"));
                }
                let is_served_elsewhere = self.volume.situation().is_served_elsewhere;
                if !loss.may_be_last
                    && !self.state().may_destroy(loss, is_attached, is_served_elsewhere)
                {
                    return Err(self.volume.last_replica_refusal());
                }
                if is_attached && !loss.may_be_last {
                    self.require_primary_peer()?;
                }
                if is_attached && matches!(question, VolumeQuery::GiveUp(_)) {
                    // If this fails, the release ends the connection.
                    let _ = self.drbd.leave(&self.setup);
                    attachment.release();
                }
                Ok(())
            }
            VolumeQuery::CheckRepair => self.check_repair().map(drop),
            VolumeQuery::Repair => {
                let first = self.check_repair()?;
                if first != Step::AwaitingGroup {
                    self.drbd.compare()?;
                }
                self.volume.repair.begin(first);
                Ok(())
            }
            VolumeQuery::RepairProgress(_) => Ok(()),
        }
    }

    /// Two replicas in sync could each be given up at the same moment, on the strength of the
    /// other. A primary is never given up.
    fn require_primary_peer(&self) -> Result<(), Refusal> {
        if self.state().usability == ReplicaState::Synced
            && !status::read(self.volume.id.0).peer_is_primary
        {
            return Err(Refusal::new(
                format!("volume {} is not in use on the other node", self.volume.name),
                "start its group there first; or `kodo disk erase --last-replica`",
            ));
        }
        Ok(())
    }

    /// The first step of a repair, if one may begin.
    fn check_repair(&self) -> Result<Step, Refusal> {
        self.volume.repair.require_idle()?;
        let link = status::read(self.volume.id.0);
        let usability = self.state().usability;
        let later = |why| {
            Refusal::new(
                why,
                format!(
                    "repeat this when `kodo volume {}` shows both replicas in sync",
                    self.volume.name
                ),
            )
        };
        match usability {
            _ if link.resync.is_some() => Err(later("a resync is in progress")),
            _ if link.comparison.is_some() => Err(Refusal::new(
                "a comparison is in progress",
                format!("repeat this when `kodo volume {}` shows its result", self.volume.name),
            )),
            // There is nothing to compare it with.
            ReplicaState::Alone if !link.connected => {
                self.require_equal().map(|()| Step::AwaitingGroup)
            }
            ReplicaState::Synced => self.require_equal().map(|()| Step::Comparing(0)),
            _ => Err(later("the replica on this node is not known to be current")),
        }
    }

    /// Ends the comparison of a repair when DRBD has finished it.
    pub(super) fn watch_comparison(&self) {
        let repair = &self.volume.repair;
        if !matches!(repair.step(), Some(Step::Comparing(_))) {
            return;
        }
        let link = status::read(self.volume.id.0);
        repair.set_step(match link.comparison {
            Some(progress) => Step::Comparing(progress.done),
            // DRBD also ends a comparison when a disk fails.
            None if !link.are_up_to_date => Step::Ended(Err(Refusal::new(
                "the replicas lost their connection, or a disk",
                "repeat the command",
            ))),
            None => self
                .require_equal()
                .map_or_else(|why| Step::Ended(Err(why)), |()| Step::AwaitingGroup),
        });
    }

    /// Fails if the replicas are known to differ. One of them may be intact.
    pub(super) fn require_equal(&self) -> Result<(), Refusal> {
        let link = status::read(self.volume.id.0);
        let name = &self.volume.name;
        if (link.connected && link.differing > 0) || self.state().awaits_choice() {
            return Err(Refusal::new(
                "the replicas differ, so one of them may be intact",
                format!(
                    "`kodo volume {name} discard NODE` overwrites the damaged one; `kodo log` shows where the mount failed"
                ),
            ));
        }
        Ok(())
    }
}

impl State {
    /// Whether all acknowledged writes on a partition are known to exist elsewhere.
    fn may_destroy(
        &self,
        loss: &PartitionToErase,
        is_attached: bool,
        is_served_elsewhere: bool,
    ) -> bool {
        if !is_attached {
            let has_current = matches!(self.usability, ReplicaState::Synced | ReplicaState::Alone);
            return !loss.has_data || has_current || is_served_elsewhere;
        }
        match (self.usability, self.metadata) {
            (ReplicaState::Synced, _) => !self.facts.contested,
            // The other node may have died a moment ago.
            (ReplicaState::Unsure | ReplicaState::Alone, _) | (_, None) => false,
            (ReplicaState::Unusable, Some(found)) => {
                found.new || !found.consistent || (is_served_elsewhere && !found.alone)
            }
        }
    }
}
