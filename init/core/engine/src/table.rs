//! The layout of the table of operators' commands on disk.
//!
//! Owns the layout, the MAC and every check. Any bytes decode to a valid [`StoredTable`] or a typed
//! error. The stamps of the commands decide which ones are still valid.
//!
//! ```text
//! "kodostat" | layout 1 | cluster id 4, LE | length of the body 2, LE | body | MAC 16
//! body (postcard) = serial number | registers until the end
//! ```
//!
//! The MAC is made like a heartbeat's: HMAC-SHA-256 by a cluster key, truncated to 16 bytes.
//! Heartbeats and tables begin differently, so neither is accepted as the other. The bytes after
//! the MAC are padding. Of two tables, the one with the higher serial number is the newer.

use heapless::Vec;
use serde::{Deserialize, Serialize};

use crate::codec::{COUNT_LIMIT, Codec, MAC, append};
use crate::limits;
use crate::operator::CommandRegister;

const MAGIC: &[u8; 8] = b"kodostat";
const LAYOUT: u8 = 1;
/// Offsets in the header.
const LAYOUT_AT: usize = MAGIC.len();
const CLUSTER_AT: usize = LAYOUT_AT + 1;
const LENGTH_AT: usize = CLUSTER_AT + 4;
const HEADER: usize = LENGTH_AT + 2;
/// Worst-case encoded sizes, proven by test.
const SERIAL: usize = 6;
const REGISTER: usize = crate::codec::REGISTER;

const _: () = assert!(
    HEADER + SERIAL + limits::STORED * REGISTER + MAC <= limits::STATE,
    "a full table fits"
);

/// An encoded table.
pub type Block = Vec<u8, { limits::STATE }>;

/// A table that this cluster wrote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredTable {
    /// Grows with every write on one node.
    pub serial: u64,
    /// The commands, and the statements about volumes.
    pub registers: Vec<CommandRegister, { limits::STORED }>,
}

/// Why bytes from a disk are not a table of this cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableError {
    /// All zeroes: nothing was ever written.
    Blank,
    /// Data of another program.
    Foreign,
    /// A table of another cluster, of another layout, or signed by a key that is not accepted.
    NotOurs,
    /// A table that was cut short or damaged, as by a loss of power during a write.
    Torn,
}

impl Codec {
    /// Encodes and signs a table. [`limits::STATE`] has room for a full one.
    pub(crate) fn encode_table(
        &self,
        serial: u64,
        registers: impl Iterator<Item = CommandRegister>,
    ) -> Block {
        let mut bytes = [0u8; limits::STATE];
        let room = limits::STATE - MAC;
        bytes[..LAYOUT_AT].copy_from_slice(MAGIC);
        bytes[LAYOUT_AT] = LAYOUT;
        bytes[CLUSTER_AT..LENGTH_AT].copy_from_slice(&self.cluster_id().to_le_bytes());
        let mut end = HEADER;
        let fits = append(&mut bytes[..room], &mut end, &serial)
            && registers
                .into_iter()
                .all(|register| append(&mut bytes[..room], &mut end, &register));
        assert!(fits, "a full table fits");
        let length = u16::try_from(end - HEADER).unwrap_or(u16::MAX);
        bytes[LENGTH_AT..HEADER].copy_from_slice(&length.to_le_bytes());
        let mac = self.sign(&bytes[..end]);
        bytes[end..end + MAC].copy_from_slice(&mac);
        Block::from_slice(&bytes[..end + MAC]).unwrap_or_default()
    }

    /// Checks and decodes bytes from a disk.
    ///
    /// # Errors
    /// The reason why they are not a table of this cluster.
    pub fn decode_table(&self, bytes: &[u8]) -> Result<StoredTable, TableError> {
        if bytes.iter().all(|byte| *byte == 0) {
            return Err(TableError::Blank);
        }
        if !bytes.starts_with(MAGIC) {
            return Err(TableError::Foreign);
        }
        let header = bytes.get(..HEADER).ok_or(TableError::Torn)?;
        if header[LAYOUT_AT] != LAYOUT
            || header[CLUSTER_AT..LENGTH_AT] != self.cluster_id().to_le_bytes()
        {
            return Err(TableError::NotOurs);
        }
        let length = usize::from(u16::from_le_bytes([header[LENGTH_AT], header[LENGTH_AT + 1]]));
        let end = HEADER + length;
        let signed = bytes.get(..end).ok_or(TableError::Torn)?;
        let mac = bytes.get(end..end + MAC).ok_or(TableError::Torn)?;
        if !self.is_authentic(signed, mac) {
            // A torn write and a key that is not accepted look the same.
            return Err(TableError::Torn);
        }
        decode(&signed[HEADER..]).filter(Codec::is_in_range).ok_or(TableError::NotOurs)
    }

    /// Checks that every value is in range, so that later code may index and count with it.
    fn is_in_range(table: &StoredTable) -> bool {
        table.serial < COUNT_LIMIT && table.registers.iter().all(Codec::is_stamp_in_range)
    }
}

fn decode(body: &[u8]) -> Option<StoredTable> {
    let (serial, mut rest) = postcard::take_from_bytes(body).ok()?;
    let mut registers = Vec::new();
    while !rest.is_empty() {
        let (register, after) = postcard::take_from_bytes(rest).ok()?;
        registers.push(register).ok()?;
        rest = after;
    }
    Some(StoredTable { serial, registers })
}

/// The state of a node's disk, as in its heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DiskStatus {
    /// The file gives it no state partition.
    None,
    /// Its partition was not read yet, or cannot be written at present.
    Failing,
    /// Its partition works and holds the table with this
    /// [`crate::operator::CommandRegisters::digest`].
    Holds(#[serde(with = "postcard::fixint::le")] u32),
}

#[cfg(test)]
mod tests;
