//! What nodes state about records, in heartbeats and on the state partition.
//!
//! A statement has the layout of an operator's register that every release ignores: `Unmanaged`
//! with a value above 1. So an older release accepts the heartbeat. On its state partition it drops
//! the statements with its first write, as it must, because it does not keep them true.
//!
//! ```text
//! key: the volume's tag | value: the id, or 2 | epoch: 0 | counter: the number | node: the kind
//! ```

use super::{ArbiterRecord, Generation};
use crate::operator::{CommandRegister, RegisterKey, RegisterVersion};
use crate::types::NodeId;

/// The value of a statement without a generation.
const NO_ID: u32 = 2;
/// The kinds of statement, as stored in the stamp's node.
const HOLDS: u8 = 0;
const DATA_ID: u8 = 1;
const OFFERS: u8 = 2;
const RECALLS: u8 = 3;
const REQUESTS: u8 = 4;
const HOLDS_AT_LEAST: u8 = 5;
/// The kind of a record without a claimant. The next kinds are those of a claim by each node.
const RECORD: u8 = 16;

/// One statement about a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VolumeStatement {
    /// The right that the sender has, in memory or on its disk.
    Holds(Option<Generation>),
    /// The right in the sender's memory. It could not read its disk, which may have another one.
    HoldsAtLeast(Option<Generation>),
    /// Only on disk: the right is for the replica with this
    /// [`crate::surface::ReplicaStatus::data_id`].
    DataId(u32),
    /// The replicas are in sync, so the partner may take this right.
    Offers(Generation),
    /// The sender's replica is current and wants to write alone, so the partner must give its right
    /// up.
    Recalls,
    /// [`super::Request::claim`], for the voter.
    Requests(Option<Generation>),
    /// The voter's record: its generation and its claimant.
    Keeps(Option<(Generation, Option<NodeId>)>),
}

impl VolumeStatement {
    pub(crate) fn of_record(record: Option<&ArbiterRecord>) -> VolumeStatement {
        VolumeStatement::Keeps(record.map(|record| (record.generation, record.claimant)))
    }

    /// The record or its absence, if this statement is about that.
    #[allow(clippy::option_option, reason = "no news differs from the news of no record")]
    pub(crate) fn record(self, volume: u32) -> Option<Option<ArbiterRecord>> {
        let VolumeStatement::Keeps(record) = self else { return None };
        Some(record.map(|(generation, claimant)| ArbiterRecord { volume, generation, claimant }))
    }

    pub(crate) fn encode(self, volume: u32) -> CommandRegister {
        let (kind, generation) = match self {
            VolumeStatement::Holds(right) => (HOLDS, right),
            VolumeStatement::DataId(number) => (DATA_ID, Some(Generation { id: NO_ID, number })),
            VolumeStatement::Offers(right) => (OFFERS, Some(right)),
            VolumeStatement::Recalls => (RECALLS, None),
            VolumeStatement::Requests(claim) => (REQUESTS, claim),
            VolumeStatement::HoldsAtLeast(right) => (HOLDS_AT_LEAST, right),
            VolumeStatement::Keeps(None) => (RECORD, None),
            VolumeStatement::Keeps(Some((generation, claimant))) => {
                (claimant.map_or(RECORD, |node| RECORD + 1 + node.0), Some(generation))
            }
        };
        let Generation { id, number } = generation.unwrap_or(Generation { id: NO_ID, number: 0 });
        let stamp = RegisterVersion { epoch: 0, counter: number, node: NodeId(kind) };
        CommandRegister { key: RegisterKey::Unmanaged(volume), value: id, stamp }
    }

    /// The volume and the statement. `None` for an operator's register, and for an unknown kind.
    pub(crate) fn decode(register: &CommandRegister) -> Option<(u32, VolumeStatement)> {
        let CommandRegister { key: RegisterKey::Unmanaged(volume), value: id @ NO_ID.., stamp } =
            *register
        else {
            return None;
        };
        let generation = (id != NO_ID).then_some(Generation { id, number: stamp.counter });
        let statement = match stamp.node.0 {
            HOLDS => VolumeStatement::Holds(generation),
            DATA_ID => VolumeStatement::DataId(stamp.counter),
            OFFERS => VolumeStatement::Offers(generation?),
            RECALLS => VolumeStatement::Recalls,
            REQUESTS => VolumeStatement::Requests(generation),
            HOLDS_AT_LEAST => VolumeStatement::HoldsAtLeast(generation),
            kind @ RECORD.. => {
                let claimant = (kind - RECORD).checked_sub(1).map(NodeId);
                VolumeStatement::Keeps(generation.map(|generation| (generation, claimant)))
            }
            _ => return None,
        };
        Some((volume, statement))
    }

    /// The statements about one volume among these registers, in their order.
    pub(crate) fn about(
        volume: u32,
        registers: &[CommandRegister],
    ) -> impl Iterator<Item = VolumeStatement> {
        let all = registers.iter().filter_map(VolumeStatement::decode);
        all.filter(move |(about, _)| *about == volume).map(|(_, statement)| statement)
    }
}
