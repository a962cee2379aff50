//! The arbiter's record: which replicas of a mirrored volume have every acknowledged write.
//!
//! A record has an id and a number that grows. Replicas that are in sync note both as their
//! *right*. Before a replica writes alone, its node *claims* the record: the arbiter raises the
//! number, notes that node, and shows the result once it is stored. That ends the other replica's
//! right. When the replicas are in sync again they note the new number, so the arbiter writes only
//! for a claim.
//!
//! This module has the arbiter's side, for the witness and for a voter. `statement` has the
//! layout. See "Mirrored data" in `docs/internals/protocol.md`.

pub(crate) mod statement;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use crate::config::{Config, Exclusivity};
use crate::limits;
use crate::membership::{Electorate, QuorumAuthority};
use crate::rng::Rng;
use crate::types::{GroupId, NodeId, NodeSet};

/// The machine that keeps a volume's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Arbiter {
    /// The witness of a pair.
    Witness,
    /// The third of three nodes.
    Voter(NodeId),
}

impl Config {
    /// The two nodes with a replica of a group's mirrored volume. Empty if it has none.
    pub fn replicas(&self, id: GroupId) -> NodeSet {
        let group = &self.groups[id.index()];
        let is_mirrored =
            group.members.iter().any(|member| self.exclusivity(*member) == Exclusivity::Mirrored);
        self.node_ids().filter(|node| is_mirrored && group.may_run(*node)).collect()
    }

    /// The one machine without which neither node of `pair` has quorum alone. There is none with
    /// fencing, with more than three machines, and during a resize.
    pub fn arbiter(&self, pair: NodeSet) -> Option<Arbiter> {
        let written_off = NodeSet::EMPTY;
        let all = Electorate { rule: self.split_brain, votes: &self.votes, written_off };
        let decides_alone = |node| all.authority(NodeSet::only(node)) == QuorumAuthority::HasQuorum;
        if pair.len() != 2
            || pair.iter().any(decides_alone)
            || self.split_brain_without_last.is_some()
        {
            return None;
        }
        let others = NodeSet::first(self.nodes.len()).minus(pair);
        match (others.len(), &self.witness_key) {
            (0, Some(_)) => Some(Arbiter::Witness),
            (1, None) => others.lowest().map(Arbiter::Voter),
            _ => None,
        }
    }
}

/// A state of one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Generation {
    /// Drawn when the record is opened. The highest bit is set.
    pub id: u32,
    /// Grows with each claim.
    pub number: u32,
}

impl Generation {
    /// Whether the record is on a disk. Only then can it return after its arbiter has shown
    /// another.
    pub fn is_durable(self) -> bool {
        self.id & 1 == 1
    }
}

/// The record of one volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ArbiterRecord {
    /// [`crate::operator::tag`] of the volume's name.
    pub volume: u32,
    /// Its present state.
    pub generation: Generation,
    /// The node of the newest claim.
    pub claimant: Option<NodeId>,
}

impl ArbiterRecord {
    /// Whether a replica with this right has every acknowledged write.
    pub fn confirms(&self, node: NodeId, right: Generation) -> bool {
        right == self.generation || (self.is_after(right) && self.claimant == Some(node))
    }

    /// Whether another node's claim has ended this right.
    pub fn voids(&self, node: NodeId, right: Generation) -> bool {
        self.is_after(right) && self.claimant != Some(node)
    }

    fn is_after(&self, right: Generation) -> bool {
        right.id == self.generation.id && right.number < self.generation.number
    }
}

/// A node's request about the volume with this tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Request {
    /// As in [`ArbiterRecord::volume`].
    pub volume: u32,
    /// Claims the record, unless that is newer. `None` opens a record if there is none.
    pub claim: Option<Generation>,
}

/// A node's requests about all volumes.
pub type Requests = [Option<Request>; limits::VOLUMES];

/// The records of one cluster.
pub type Table = [Option<ArbiterRecord>; limits::VOLUMES];

/// The records that an arbiter keeps for one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ArbiterRecords {
    newest: Table,
    /// What is confirmed on disk. `None` for an arbiter without one.
    stored: Option<Table>,
    ids: Rng,
}

impl ArbiterRecords {
    /// `stored` is what the arbiter has read from its disk, or `None` if it has no disk. `seed` is
    /// random.
    pub fn new(seed: u64, stored: Option<Table>) -> ArbiterRecords {
        ArbiterRecords { newest: stored.unwrap_or_default(), stored, ids: Rng::new(seed) }
    }

    /// The records that nodes may rely on: they outlast a loss of power, and were not erased since.
    pub fn published(&self) -> Table {
        let is_kept = |record: &ArbiterRecord| {
            self.newest.iter().flatten().any(|kept| kept.generation.id == record.generation.id)
        };
        self.stored.unwrap_or(self.newest).map(|record| record.filter(is_kept))
    }

    /// The table to write, unless it is on the disk already.
    pub fn unstored(&self) -> Option<Table> {
        self.stored.filter(|stored| *stored != self.newest).map(|_| self.newest)
    }

    pub(crate) fn is_durable(&self) -> bool {
        self.stored.is_some()
    }

    /// The table that belongs on the disk.
    pub(crate) fn newest(&self) -> Table {
        self.newest
    }

    /// Takes the confirmation that a table is on the disk.
    pub fn handle_stored(&mut self, table: Table) {
        self.stored = self.stored.and(Some(table));
    }

    /// Carries out a request. Repeated and late requests do no harm.
    pub(crate) fn handle_request(&mut self, node: NodeId, request: Request) {
        let known = self.newest.iter_mut().flatten().find(|record| record.volume == request.volume);
        match (known, request.claim) {
            (Some(record), Some(claim)) => {
                // A claim is ahead of the record if that was restored from a snapshot.
                if claim.id == record.generation.id && claim.number >= record.generation.number {
                    record.generation.number = claim.number.saturating_add(1);
                    record.claimant = Some(node);
                }
            }
            (None, None) => self.open(request.volume),
            (Some(_), None) | (None, Some(_)) => {}
        }
    }

    /// A full table loses its oldest record. If that volume still exists, its nodes open another.
    fn open(&mut self, volume: u32) {
        // The lowest bit shows whether the record is on a disk. The highest bit is always set.
        let id = self.ids.bits() & !1 | u32::from(self.is_durable()) | 1 << 31;
        let free = self.newest.iter().position(Option::is_none).unwrap_or(limits::VOLUMES - 1);
        self.newest[..=free].rotate_right(1);
        let generation = Generation { id, number: 0 };
        self.newest[0] = Some(ArbiterRecord { volume, generation, claimant: None });
    }

    /// Erases records, for a node that may write alone without a claim. Returns whether they are
    /// gone from the disk too.
    pub(crate) fn erase(&mut self, is_meant: impl Fn(u32) -> bool) -> bool {
        for record in &mut self.newest {
            record.take_if(|record| is_meant(record.volume));
        }
        !self.stored.iter().flatten().flatten().any(|record| is_meant(record.volume))
    }
}
