//! The newest entries of the sync daemon, which wait here before they enter the
//! [`ConnectionTable`].
//!
//! Most connections close within a second. Their entries are replaced or removed here, unparsed.

use super::table::{self, ConnectionTable, FIXED, IS_IPV6, MARK, PORTS, PROTOCOL};

/// More than a second's open connections at a rate at which the table's cost matters little.
const SLOTS: usize = 2048;
/// Bytes of an entry for IPv6, without the optional data that the table ignores.
const LONGEST: usize = FIXED + 3 * 16;

#[derive(Clone, Copy, Debug)]
struct Slot {
    /// When the entry arrived; `None` if there is none.
    since: Option<u32>,
    bytes: [u8; LONGEST],
}

#[derive(Debug)]
pub(super) struct RecentEntries {
    slots: Vec<Slot>,
    is_empty: bool,
}

/// Whether two entries have the same IP version, protocol, ports, mark, client and VIP.
fn is_same_connection(one: &[u8], other: &[u8]) -> bool {
    let end = FIXED + if one[IS_IPV6] == 0 { 8 } else { 32 };
    one[PORTS..PORTS + 4] == other[PORTS..PORTS + 4]
        && (one[IS_IPV6], one[PROTOCOL]) == (other[IS_IPV6], other[PROTOCOL])
        && one[MARK..MARK + 4] == other[MARK..MARK + 4]
        && one.get(FIXED..end) == other.get(FIXED..end)
}

impl RecentEntries {
    pub(super) fn new() -> RecentEntries {
        RecentEntries {
            slots: vec![Slot { since: None, bytes: [0; LONGEST] }; SLOTS],
            is_empty: true,
        }
    }

    /// Buffers an entry of a sync message, instead of passing it to [`ConnectionTable::enter`] at
    /// once. The entry of a closed connection goes straight to the table, and cancels its buffered
    /// entry.
    pub(super) fn enter(&mut self, now: u32, entry: &[u8], table: &mut ConnectionTable) {
        let length = FIXED + if entry[IS_IPV6] == 0 { 12 } else { 48 };
        let Some(entry) = entry.get(..length) else { return };
        // A hash of the client's port and of the last byte of an IPv4 client's address.
        let number = (usize::from(entry[PORTS]) << 8 | usize::from(entry[PORTS + 1]))
            + 251 * usize::from(entry[FIXED + 3]);
        let slot = &mut self.slots[number % SLOTS];
        let is_closed = table::is_closed(entry);
        match slot.since {
            Some(_) if is_same_connection(&slot.bytes, entry) => slot.since = None,
            // Another connection has the slot, and moves to the table.
            Some(since) if !is_closed => _ = table.enter(since, &slot.bytes),
            _ => {}
        }
        if is_closed {
            table.enter(now, entry);
        } else {
            slot.bytes[..length].copy_from_slice(entry);
            slot.since = Some(now);
            self.is_empty = false;
        }
    }

    /// Moves all entries into the table.
    pub(super) fn flush(&mut self, table: &mut ConnectionTable) {
        if std::mem::replace(&mut self.is_empty, true) {
            return;
        }
        for slot in &mut self.slots {
            if let Some(since) = slot.since.take() {
                table.enter(since, &slot.bytes);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffering_gives_the_same_table_as_direct_entry() {
        let mut direct = ConnectionTable::new(1, 1 << 20);
        let mut delayed = ConnectionTable::new(1, 1 << 20);
        let mut recent = RecentEntries::new();
        for step in 0..50_000_u32 {
            // Few enough connections to meet again, and more than there are slots.
            let [a, b, c, d] = step.wrapping_mul(2_654_435_761).to_be_bytes();
            let high = a % 16;
            let low = b;
            let state = [1, 1, 4, 5, 6][usize::from(c % 5)];
            // The fixed part of an IPv4 TCP entry, with this state and client port.
            let head = [
                0, 6, 0, 36, 0, 0, 0, 0, 0, state, high, low, 0, 80, 0, 80, 0, 0, 0, 0, 0, 0, 3, d,
            ];
            let entry =
                [&head[..], &[172, 16, 0, a % 3], &[192, 168, 0, 33], &[10, 1, 0, d % 2]].concat();
            direct.enter(step / 1000, &entry);
            recent.enter(step / 1000, &entry, &mut delayed);
            if step % 7001 == 0 {
                recent.flush(&mut delayed);
            }
        }
        recent.flush(&mut delayed);
        let all = |table: &ConnectionTable| {
            let mut cursor = table::Key::default();
            std::iter::from_fn(|| table.next_message(50, &mut cursor, |_| true, 0))
                .collect::<Vec<_>>()
        };
        assert!(all(&direct).len() > 50 && all(&direct) == all(&delayed));
    }
}
