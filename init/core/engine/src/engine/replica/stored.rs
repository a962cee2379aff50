//! Rights and records on the state partition.

use super::Engine;
use super::recorded::Right;
use crate::limits;
use crate::operator::CommandRegister;
use crate::record::statement::VolumeStatement;
use crate::record::{ArbiterRecords, Table};

/// What one table holds about volumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::engine) struct StoredVolumes {
    /// In the order of the engine's volumes.
    rights: [Option<Right>; limits::VOLUMES],
    records: Table,
}

impl Engine {
    /// What belongs on the state partition.
    pub(in crate::engine) fn volumes_to_store(&self) -> StoredVolumes {
        StoredVolumes {
            rights: core::array::from_fn(|n| self.replicas.get(n)?.recorded.durable_right()),
            records: self.records.newest(),
        }
    }

    pub(in crate::engine) fn encode_stored(
        &self,
        stored: StoredVolumes,
    ) -> impl Iterator<Item = CommandRegister> {
        let rights = self.replicas.iter().zip(stored.rights).filter_map(|(replica, right)| {
            let (right, data_id) = right?;
            let statements =
                [VolumeStatement::Holds(Some(right)), VolumeStatement::DataId(data_id)];
            Some(statements.map(|statement| statement.encode(replica.volume)))
        });
        let records = stored.records.into_iter().flatten();
        let records =
            records.map(|record| VolumeStatement::of_record(Some(&record)).encode(record.volume));
        rights.flatten().chain(records)
    }

    /// Notes a write that has begun, or is confirmed.
    pub(in crate::engine) fn note_stored(&mut self, stored: StoredVolumes, is_confirmed: bool) {
        for (replica, right) in self.replicas.iter_mut().zip(stored.rights) {
            replica.recorded.note_stored(right, is_confirmed);
        }
        if is_confirmed && !self.replicas.is_empty() {
            self.records.handle_stored(stored.records);
            self.heartbeats.request_extra();
        }
    }

    /// Takes what the state partition holds. `None` if this node has no partition that it can use.
    pub(in crate::engine) fn restore_volumes(&mut self, registers: Option<&[CommandRegister]>) {
        let mut records = Table::default();
        for (replica, record) in self.replicas.iter_mut().zip(&mut records) {
            let mut right = None;
            let mut data_id = None;
            for statement in VolumeStatement::about(replica.volume, registers.unwrap_or_default()) {
                match statement {
                    VolumeStatement::Holds(stored) => right = stored,
                    VolumeStatement::DataId(stored) => data_id = Some(stored),
                    _ => *record = statement.record(replica.volume).flatten(),
                }
            }
            replica.recorded.restore(right.zip(data_id), registers.is_some());
        }
        // A partition that returns has nothing that is newer than this node's memory.
        if registers.is_some() && !self.records.is_durable() {
            self.records = ArbiterRecords::new(self.boot.0.rotate_left(32), Some(records));
        }
    }
}
