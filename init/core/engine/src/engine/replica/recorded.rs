//! Rights to promote that rest on the arbiter's record ([`crate::record`]). They have no time
//! limit, and outlast reboots.
//!
//! Owns this node's right, and what the partner may hold. A node takes or offers a right only while
//! neither node can hold one of another record. So the arbiter that confirms a node's right can
//! also end the partner's, even if several records of the volume exist on several disks.

use crate::record::statement::VolumeStatement;
use crate::record::{ArbiterRecord, Generation};
use crate::surface::ReplicaStatus;
use crate::types::{NodeId, Now};

/// The newest right that the partner may hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum LentRight {
    Nothing,
    UpTo(Generation),
    /// After a boot: any right of the record with this id.
    AnyOf(u32),
    /// After a boot without a right.
    Unknown,
}

/// What is known of this node's state partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum PartitionState {
    Unread,
    /// It was not found or is damaged. The next boot may find a right there.
    Missing,
    /// It was read, or this node has none.
    Known,
}

/// The newest report from the arbiter.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct ArbiterReport {
    pub(super) record: Option<ArbiterRecord>,
    /// False for an older release.
    pub(super) keeps_records: bool,
    pub(super) at: Now,
}

/// A right, and the [`ReplicaStatus::data_id`] of the replica that it is for.
pub(in crate::engine) type Right = (Generation, u32);

/// This node's recorded right to promote, and what it knows of its partner's.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct RecordedRights {
    right: Option<Right>,
    /// The right that may be on the state partition.
    stored: Option<Generation>,
    /// What the last confirmed write has put there.
    #[allow(
        clippy::option_option,
        reason = "there may have been no write, or one without a right"
    )]
    confirmed: Option<Option<Right>>,
    disk: PartitionState,
    lent: LentRight,
    /// The number of the newest heartbeat with an offer.
    offered_by: u64,
    /// The right that the partner has reported last.
    partners: Option<Generation>,
    pub(super) heard: Option<ArbiterReport>,
    /// The claim that waits for the arbiter.
    pub(super) claim: Option<Generation>,
}

impl RecordedRights {
    pub(super) fn new(has_disk: bool) -> RecordedRights {
        RecordedRights {
            right: None,
            stored: None,
            confirmed: None,
            disk: if has_disk { PartitionState::Unread } else { PartitionState::Known },
            lent: LentRight::Unknown,
            offered_by: 0,
            partners: None,
            heard: None,
            claim: None,
        }
    }

    /// No machine keeps a record. During a resize the partner may still report a right.
    pub(super) fn note_no_arbiter(&mut self) {
        self.heard = Some(ArbiterReport { record: None, keeps_records: false, at: Now::ZERO });
        if self.lent == LentRight::Unknown {
            self.lent = LentRight::Nothing;
        }
    }

    /// Whether the search for the state partition is over.
    pub(super) fn is_disk_search_over(&self) -> bool {
        self.disk != PartitionState::Unread
    }

    /// The statement in heartbeats about this node's right.
    pub(super) fn statement(&self) -> VolumeStatement {
        match self.disk {
            PartitionState::Known => VolumeStatement::Holds(self.held_right()),
            PartitionState::Unread | PartitionState::Missing => {
                VolumeStatement::HoldsAtLeast(self.held_right())
            }
        }
    }

    pub(super) fn record(&self) -> Option<ArbiterRecord> {
        self.heard?.record
    }

    /// The newest known generation of the arbiter's record, or of the last known one.
    pub(super) fn newest(&self) -> Option<Generation> {
        let lent = match self.lent {
            LentRight::UpTo(right) => Some(right),
            LentRight::Nothing | LentRight::AnyOf(_) | LentRight::Unknown => None,
        };
        let own = self.right.map(|(right, _)| right);
        let known = match self.heard {
            Some(heard) => heard.record?.generation,
            None => own.or(lent)?,
        };
        let same = [own, lent, Some(known)]
            .into_iter()
            .flatten()
            .filter(|generation| generation.id == known.id);
        same.max_by_key(|generation| generation.number)
    }

    /// The generation that a claim names. A replica that is not known to be current must not use
    /// one that it knows only from its partner: the arbiter would grant that claim, although it has
    /// voided the right.
    pub(super) fn generation_to_claim(&self, is_current: bool) -> Option<Generation> {
        let heard = self.record()?.generation;
        if is_current { self.newest() } else { Some(heard) }
    }

    /// The right that this node may have, in memory or on disk.
    pub(super) fn held_right(&self) -> Option<Generation> {
        self.right.map(|(right, _)| right).or(self.stored)
    }

    /// Whether neither node can hold a right of another record.
    fn is_only_record(&self, id: u32) -> bool {
        let is_lent_only = match self.lent {
            LentRight::Nothing => true,
            LentRight::UpTo(right) => right.id == id,
            LentRight::AnyOf(lent) => lent == id,
            LentRight::Unknown => false,
        };
        is_lent_only
            && self.is_disk_search_over()
            && self.held_right().is_none_or(|held| held.id == id)
    }

    /// Whether the record, as last heard, confirms that this replica is current.
    pub(super) fn is_confirmed(&self, me: NodeId, own: ReplicaStatus) -> bool {
        let right = self
            .right
            .filter(|(_, data_id)| *data_id == own.data_id || Some(*data_id) == own.earlier_id);
        let (Some((right, _)), Some(record)) = (right, self.record()) else { return false };
        record.confirms(me, right)
    }

    /// Whether the partner has claimed the record since this node took its right.
    pub(super) fn is_void(&self, me: NodeId) -> bool {
        let (Some((right, _)), Some(record)) = (self.right, self.record()) else { return false };
        record.voids(me, right)
    }

    /// Whether the partner has claimed the record, and has offered no right since. Its disk may
    /// then still have the mark, even after a resync.
    pub(super) fn is_claimed_by_partner(&self, me: NodeId) -> bool {
        self.record().is_some_and(|record| {
            record.claimant.is_some_and(|node| node != me)
                && self.right.is_none_or(|(right, _)| right != record.generation)
        })
    }

    /// Whether the partner has no right that the arbiter could confirm.
    pub(super) fn is_partner_right_over(&self, partner: NodeId) -> bool {
        match self.lent {
            LentRight::Nothing => true,
            LentRight::UpTo(right) => {
                self.record().is_some_and(|record| record.voids(partner, right))
            }
            LentRight::AnyOf(_) | LentRight::Unknown => false,
        }
    }

    /// Whether the partner's right is over, or is of the arbiter's record.
    pub(super) fn can_end_partner_right(&self, partner: NodeId) -> bool {
        let id = self.record().map(|record| record.generation.id);
        self.is_partner_right_over(partner)
            || matches!(self.lent, LentRight::UpTo(right) if Some(right.id) == id)
    }

    /// Whether the arbiter shows an older generation than before, as after a snapshot was restored.
    pub(super) fn is_arbiter_behind(&self) -> bool {
        self.record().is_some_and(|record| Some(record.generation) != self.newest())
    }

    /// Whether both nodes have the newest right, and this one has stored it if it can.
    pub(super) fn covers_both(&self) -> bool {
        self.covers_partner()
            && self.right.map(|(right, _)| right) == self.partners
            && (self.confirmed.is_none_or(|stored| stored == self.durable_right()))
    }

    /// Whether the partner has reported the newest right.
    pub(super) fn covers_partner(&self) -> bool {
        self.partners.is_some() && self.partners == self.newest()
    }

    /// The right that the partner lacks, and may take while the replicas are in sync.
    pub(super) fn offer(&self) -> Option<Generation> {
        self.newest().filter(|newest| self.is_only_record(newest.id) && !self.covers_partner())
    }

    /// Records that the heartbeat with this number has an offer.
    pub(super) fn lend(&mut self, right: Generation, heartbeat: u64) {
        if !matches!(self.lent, LentRight::AnyOf(_)) {
            self.lent = LentRight::UpTo(right);
        }
        self.offered_by = heartbeat;
    }

    /// Takes a right, if it is of the only record.
    fn take_right(&mut self, right: Generation, data_id: u32) {
        if self.newest().is_some_and(|newest| newest.id == right.id)
            && self.is_only_record(right.id)
        {
            self.right = Some((right, data_id));
        }
    }

    pub(super) fn give_up(&mut self) {
        self.right = None;
    }

    /// The replica is known to be current, and the replication has this id for its data now.
    pub(super) fn follow_data(&mut self, data_id: u32) {
        self.right = self.right.map(|(right, _)| (right, data_id));
    }

    /// Assumes that an unknown right of the partner is one of the arbiter's present record, unless
    /// the state partition may still show a right of another.
    pub(super) fn assume_present_record(&mut self) {
        if self.lent == LentRight::Unknown && self.heard.is_some() && self.is_disk_search_over() {
            self.lent = self.newest().map_or(LentRight::Nothing, LentRight::UpTo);
        }
    }

    /// Notes that the partner may have this right too.
    fn raise_lent(&mut self, held: Generation) {
        self.lent = match self.lent {
            LentRight::Nothing => LentRight::UpTo(held),
            LentRight::UpTo(lent) if held.id != lent.id => LentRight::Unknown,
            LentRight::UpTo(lent) if held.number > lent.number => LentRight::UpTo(held),
            lent => lent,
        };
    }

    /// Takes a statement from the partner's newest heartbeat, which echoes `echoed`.
    pub(super) fn receive_partner_statement(
        &mut self,
        statement: VolumeStatement,
        echoed: u64,
        synced: Option<u32>,
    ) {
        match (statement, synced) {
            (VolumeStatement::Holds(right) | VolumeStatement::HoldsAtLeast(right), _) => {
                self.partners = right;
                // Only a claim ends a right that may be on a disk which the partner cannot read.
                let may_be_stored = match self.lent {
                    _ if matches!(statement, VolumeStatement::Holds(_)) => false,
                    LentRight::Nothing => false,
                    LentRight::UpTo(lent) => lent.is_durable(),
                    LentRight::AnyOf(_) | LentRight::Unknown => true,
                };
                // It accepts no older heartbeat any more, and so no earlier offer.
                if echoed > self.offered_by && !may_be_stored {
                    self.lent = LentRight::Nothing;
                }
                self.assume_present_record();
                right.into_iter().for_each(|right| self.raise_lent(right));
                self.forget_lost_record();
            }
            (VolumeStatement::Offers(right), Some(data_id)) => self.take_right(right, data_id),
            (VolumeStatement::Recalls, _) => self.give_up(),
            _ => {}
        }
    }

    /// The partner runs an older release. It has no right, and does not respect this node's.
    pub(super) fn note_older_partner(&mut self) {
        self.right = None;
        self.partners = None;
        self.lent = LentRight::Nothing;
    }

    pub(super) fn forget_partners_report(&mut self) {
        self.partners = None;
    }

    /// Both replicas are in sync, so a right of another record than the arbiter's can be replaced.
    /// While the partner cannot read its disk, a stored right stays: after a reboot, it is the only
    /// sign of the record whose right may be on that disk.
    pub(super) fn give_up_other_record(&mut self, partners: VolumeStatement) {
        let id = self.newest().map(|newest| newest.id);
        if self.stored.is_none() || matches!(partners, VolumeStatement::Holds(_)) {
            self.right.take_if(|(right, _)| Some(right.id) != id);
        }
    }

    /// Takes a report from the arbiter.
    pub(super) fn receive_arbiter_report(
        &mut self,
        me: NodeId,
        heard: ArbiterReport,
        data_id: u32,
    ) -> Claimant {
        let before = self.newest();
        self.heard = Some(heard);
        self.forget_lost_record();
        let Some(record) = heard.record else { return Claimant::Nobody };
        if self.lent == LentRight::AnyOf(record.generation.id) {
            self.lent = self.newest().map_or(self.lent, LentRight::UpTo);
        }
        // A claim gives its node a right, which it may not have reported yet.
        if before != Some(record.generation) && record.claimant.is_some_and(|node| node != me) {
            self.raise_lent(record.generation);
        }
        if before.is_some_and(|before| record.voids(me, before)) {
            return Claimant::Partner;
        }
        let is_granted =
            |claim: &mut Generation| *claim != record.generation && record.confirms(me, *claim);
        if self.claim.take_if(is_granted).is_none() {
            return Claimant::Nobody;
        }
        self.take_right(record.generation, data_id);
        Claimant::Me
    }

    /// A record that was only in memory cannot return, and so confirms no right any more.
    fn forget_lost_record(&mut self) {
        let is_lost = |right: Generation| {
            let id = self.record().map(|record| record.generation.id);
            self.heard.is_some() && !right.is_durable() && id != Some(right.id)
        };
        if matches!(self.lent, LentRight::UpTo(right) if is_lost(right)) {
            self.lent = LentRight::Nothing;
        }
    }

    /// The right that belongs on the state partition.
    pub(super) fn durable_right(&self) -> Option<Right> {
        self.right.filter(|(right, _)| right.is_durable())
    }

    /// Records what the state partition holds, or with `is_certain` false, may hold from now on.
    pub(super) fn note_stored(&mut self, right: Option<Right>, is_certain: bool) {
        let generation = right.map(|(right, _)| right);
        self.stored = if is_certain { generation } else { generation.or(self.stored) };
        if is_certain {
            self.confirmed = Some(right);
            self.disk = PartitionState::Known;
        }
    }

    /// Takes the right on the state partition. It counts at the end of the search for that
    /// partition. Later it counts as after a reboot, unless either node may have a right of another
    /// record by then.
    pub(super) fn restore(&mut self, right: Option<Right>, was_read: bool) {
        self.note_stored(right, false);
        let before = self.disk;
        self.disk = if was_read || before == PartitionState::Known {
            PartitionState::Known
        } else {
            PartitionState::Missing
        };
        let fits = right.is_some_and(|(right, _)| {
            self.lent == LentRight::Unknown || self.is_only_record(right.id)
        });
        if before == PartitionState::Unread
            || (before == PartitionState::Missing && self.right.is_none() && fits)
        {
            self.right = right;
            if let (Some((right, _)), LentRight::Unknown) = (right, self.lent) {
                self.lent = LentRight::AnyOf(right.id);
            }
        }
    }
}

/// Whose claim the arbiter shows for the first time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claimant {
    Nobody,
    Me,
    Partner,
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);
    const RIGHT: Generation = Generation { id: 1, number: 6 };

    /// A rebooted node whose right is for the data 10, and whose arbiter shows the same generation.
    fn rebooted() -> RecordedRights {
        let mut recorded = RecordedRights::new(true);
        recorded.restore(Some((RIGHT, 10)), true);
        let record = Some(ArbiterRecord { volume: 0, generation: RIGHT, claimant: None });
        recorded.receive_arbiter_report(
            ME,
            ArbiterReport { record, keeps_records: true, at: Now::ZERO },
            10,
        );
        recorded
    }

    #[test]
    fn unproven_replica_does_not_claim_with_its_partners_number() {
        let mut recorded = rebooted();
        let newer = Generation { number: 7, ..RIGHT };
        recorded.receive_partner_statement(VolumeStatement::Holds(Some(newer)), 1, None);
        assert_eq!(recorded.generation_to_claim(false), Some(RIGHT));
        assert_eq!(recorded.generation_to_claim(true), Some(newer));
    }

    #[test]
    fn right_counts_for_its_data_and_for_what_was_written_on_top() {
        let counts = |data_id, earlier_id| {
            rebooted()
                .is_confirmed(ME, ReplicaStatus { data_id, earlier_id, ..ReplicaStatus::default() })
        };
        assert!(counts(10, None) && counts(11, Some(10)) && counts(10, Some(9)));
        assert!(!counts(11, None) && !counts(9, Some(8)));
    }
}
