//! The exchange with the arbiter that keeps a volume's record, and a voter's part as that arbiter.

use super::recorded::{ArbiterReport, Claimant};
use super::{Arbiter, Engine, Replica};
use crate::record::statement::VolumeStatement;
use crate::record::{ArbiterRecord, Request, Requests};
use crate::surface::RecordStorage;
use crate::types::{NodeId, ResourceId};
use crate::witness::{Client, WitnessVerdict};

impl Engine {
    /// What a replica wants of its arbiter: its claim, or a record for replicas that are in sync.
    pub(super) fn arbiter_request(&self, replica: &Replica) -> Option<Request> {
        let is_missing = replica
            .recorded
            .heard
            .is_some_and(|report| report.keeps_records && report.record.is_none());
        let is_partner_ready =
            replica.partner.is_some_and(|node| self.live_incarnation(node).is_some())
                && self.partners_release(replica).keeps_records;
        let claim = replica.recorded.claim;
        (claim.is_some() || (is_missing && replica.is_synced() && is_partner_ready))
            .then_some(Request { volume: replica.volume, claim })
    }

    /// The requests of the next question to the witness.
    pub(in crate::engine) fn witness_requests(&self) -> Requests {
        core::array::from_fn(|n| {
            let replica =
                self.replicas.get(n).filter(|replica| replica.arbiter == Some(Arbiter::Witness));
            self.arbiter_request(replica?)
        })
    }

    /// Whether frozen writes wait for the witness's next answer.
    pub(in crate::engine) fn is_witness_awaited(&self) -> bool {
        self.replicas.iter().any(|replica| {
            replica.arbiter == Some(Arbiter::Witness)
                && replica.asked_at.is_some_and(|asked_at| {
                    let is_unrenewed =
                        !self.is_renewed_since(asked_at) && self.holds_lease(self.schedule.now);
                    is_unrenewed || replica.recorded.claim.is_some()
                })
        })
    }

    /// Takes the records in the witness's newest answer.
    pub(in crate::engine) fn receive_witness_records(&mut self) {
        let newest = self.witness().and_then(Client::newest);
        // Until a question proves its age, the witness may not know that this node reads records.
        let Some((answer, at)) =
            newest.filter(|(answer, _)| answer.word != WitnessVerdict::Unproven)
        else {
            return;
        };
        for n in 0..self.replicas.len() {
            let Replica { arbiter: Some(Arbiter::Witness), volume, .. } = self.replicas[n] else {
                continue;
            };
            let mut records = answer.kept.iter().flat_map(|kept| kept.records).flatten();
            let record = records.find(|record| record.volume == volume);
            self.receive_arbiter_report(
                n,
                ArbiterReport { record, keeps_records: answer.kept.is_some(), at },
            );
        }
    }

    /// Takes the arbiter's report on replica `n`. A new claim decides whether it is current.
    pub(super) fn receive_arbiter_report(&mut self, n: usize, report: ArbiterReport) {
        let replica = &mut self.replicas[n];
        let id = |record: ArbiterRecord| record.generation.id;
        replica.has_claimed &= report.record.map(id) == replica.recorded.record().map(id);
        match replica.recorded.receive_arbiter_report(self.config.me, report, replica.own.data_id) {
            Claimant::Me => {
                replica.is_current = true;
                replica.has_claimed = !replica.is_synced();
            }
            Claimant::Partner => replica.mark_not_proven_current(self.schedule.now),
            Claimant::Nobody => {}
        }
    }

    /// How the arbiter keeps a volume's record. `None` without an arbiter, or a report from it.
    pub fn keeping(&self, resource: ResourceId) -> Option<RecordStorage> {
        let replica = self.replicas.iter().find(|replica| replica.is_for(resource))?;
        let report = replica.recorded.heard.filter(|_| replica.arbiter.is_some())?;
        let is_partner_older =
            self.partners_report(replica).is_some_and(|(_, release)| !release.keeps_records);
        let kept = self.witness().and_then(Client::newest).and_then(|(answer, _)| answer.kept);
        Some(match report.record {
            _ if !report.keeps_records || is_partner_older => RecordStorage::OlderRelease,
            _ if kept.is_some_and(|kept| kept.is_failing) => RecordStorage::Failing,
            Some(_) if replica.is_synced() && !replica.recorded.covers_both() => {
                RecordStorage::NotYet
            }
            Some(record) if record.generation.is_durable() => RecordStorage::OnDisk,
            Some(_) => RecordStorage::InMemory,
            None => RecordStorage::NotYet,
        })
    }

    /// The record that this node keeps as a volume's arbiter, once it knows its disk.
    pub(super) fn kept_record(&self, replica: &Replica) -> Option<VolumeStatement> {
        let is_keeper = replica.arbiter == Some(Arbiter::Voter(self.config.me));
        (is_keeper && replica.recorded.is_disk_search_over()).then(|| {
            let published = self.records.published();
            VolumeStatement::of_record(
                published.iter().flatten().find(|record| record.volume == replica.volume),
            )
        })
    }

    /// Carries out a node's requests, as the volume's arbiter.
    pub(super) fn handle_record_requests(
        &mut self,
        volume: u32,
        sender: NodeId,
        statements: impl Iterator<Item = VolumeStatement>,
    ) {
        let before = self.records.published();
        for statement in statements {
            if let VolumeStatement::Requests(claim) = statement {
                self.records.handle_request(sender, Request { volume, claim });
            }
        }
        if self.records.published() != before {
            self.heartbeats.request_extra();
        }
    }

    /// Erases the records that a node of an older release would not keep true. Returns whether they
    /// are gone from the disk too, so that the node may get a lease.
    pub(in crate::engine) fn erase_records_for(&mut self, node: NodeId) -> bool {
        let mut are_gone = true;
        for n in 0..self.replicas.len() {
            let Replica { group: Some(id), arbiter, volume, .. } = self.replicas[n] else {
                continue;
            };
            if arbiter == Some(Arbiter::Voter(self.config.me))
                && self
                    .replica_report_of(node, id)
                    .is_some_and(|(_, release)| !release.keeps_records)
            {
                are_gone &= self.records.erase(|other| other == volume);
            }
        }
        are_gone
    }
}
