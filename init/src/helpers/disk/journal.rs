//! The place of the newest events on the state partition. Earlier releases do not use these pages.
//!
//! ```text
//! pages 4 and 34: "kodo log" | number of the write u64 | length u32; the events follow
//! ```
//!
//! Numbers are little-endian. A write uses the older place, and its header comes last.

use kodo_processes::admin::JOURNAL;
use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE, Page};

const MAGIC: &[u8; 8] = b"kodo log";
const HEADERS: [u32; 2] = [4, 34];

const _: () = assert!(JOURNAL <= 29 * PAGE, "the events fit between two headers");

/// The number, the header's page and the length of the newest write.
fn newest(disk: &Disk) -> Option<(u64, u32, usize)> {
    let header = |page| {
        let bytes = disk.read(page).ok()?.0;
        let (number, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
        let length = usize::try_from(u32::from_le_bytes(*rest.first_chunk()?)).ok()?;
        (length <= JOURNAL).then_some((u64::from_le_bytes(*number), page, length))
    };
    HEADERS.into_iter().filter_map(header).max()
}

pub(super) fn read(disk: &Disk) -> Option<Vec<u8>> {
    let (_, header, length) = newest(disk)?;
    super::record::read(disk, header + 1, length).ok()
}

pub(super) fn write(disk: &Disk, events: &[u8]) -> Result<()> {
    let (number, used, _) = newest(disk).unwrap_or_default();
    let header = HEADERS[usize::from(used == HEADERS[0])];
    disk.write_all(header + 1, &events.chunks(PAGE).map(Page::of).collect::<Vec<_>>())?;
    let length = u32::try_from(events.len()).unwrap_or(0).to_le_bytes();
    disk.write(
        header,
        &Page::of(&[&MAGIC[..], &number.saturating_add(1).to_le_bytes(), &length].concat()),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_events_leave_tables_and_updates_alone() {
        let directory = tempfile::tempdir().unwrap();
        let Some(disk) = super::super::record::tests::partition(&directory.path().join("state"), 1)
        else {
            return;
        };
        assert_eq!(read(&disk), None);
        for byte in 1..=3 {
            write(&disk, &vec![byte; JOURNAL]).unwrap();
            assert!(read(&disk) == Some(vec![byte; JOURNAL]));
        }
        assert!([0, 1, 2, 3, 64].iter().all(|page| disk.read(*page).unwrap().0 == [0; PAGE]));
    }
}
