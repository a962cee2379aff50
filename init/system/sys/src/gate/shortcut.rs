//! A table by the last byte of an IPv4 address, which spares most frames the hash table.

use std::net::IpAddr;
use std::os::fd::{BorrowedFd, OwnedFd};

use super::Addresses;
use crate::{Result, bpf};

/// An entry has the address, its slot, and one of these kinds.
type Entry = [u8; 8];
pub(super) const SLOT: i16 = 4;
pub(super) const KIND: i16 = 5;
/// No VIP ends with this byte; only the one in the entry does; the hash table decides.
pub(super) const NONE: u8 = 0;
pub(super) const ONE: u8 = 1;
const SEVERAL: u8 = 2;

/// A last byte, with its old and its new entry.
pub(super) type Change = (u8, [Entry; 2]);

/// Creates the BPF array, with one entry for each value of the last byte.
pub(super) fn create_table() -> Result<OwnedFd> {
    bpf::create_map(bpf::Map { kind: bpf::ARRAY, key: 4, value: 8, entries: 256, flags: 0 })
}

/// Computes the table's content for these VIPs. IPv6 addresses are left out.
fn entries(vips: &Addresses) -> [Entry; 256] {
    let mut entries = [[NONE; 8]; 256];
    for (address, slot) in vips {
        let IpAddr::V4(address) = address.to_canonical() else { continue };
        let [a, b, c, last] = address.octets();
        let entry = &mut entries[usize::from(last)];
        let kind = if entry[KIND as usize] == NONE { ONE } else { SEVERAL };
        *entry = [a, b, c, last, *slot, kind, 0, 0];
    }
    entries
}

/// Lists the entries that differ between the tables for the `old` and the `new` VIPs.
pub(super) fn changes(old: &Addresses, new: &Addresses) -> Vec<Change> {
    let pairs = (0..=u8::MAX).zip(entries(old).into_iter().zip(entries(new)));
    pairs.filter(|(_, (old, new))| old != new).map(|(last, pair)| (last, pair.into())).collect()
}

/// Writes the entry for the last byte `last`. `kind`, if given, replaces the entry's own kind.
fn write(table: BorrowedFd<'_>, last: u8, mut entry: Entry, kind: Option<u8>) -> Result<()> {
    entry[KIND as usize] = kind.unwrap_or(entry[KIND as usize]);
    bpf::update(table, &u32::from(last).to_ne_bytes(), &entry)
}

/// Marks the changing entries as `SEVERAL`, so that the programs use the hash table until
/// [`resume`]. A write is not atomic, so this first changes only the kind, and then only the
/// address and slot.
pub(super) fn suspend(table: BorrowedFd<'_>, changes: &[Change]) -> Result<()> {
    changes.iter().try_for_each(|(last, both)| {
        both.iter().try_for_each(|entry| write(table, *last, *entry, Some(SEVERAL)))
    })
}

/// Gives the entries that [`suspend`] has marked their new kinds, so that the programs use them
/// again.
pub(super) fn resume(table: BorrowedFd<'_>, changes: &[Change]) -> Result<()> {
    changes.iter().try_for_each(|(last, [_, new])| write(table, *last, *new, None))
}
