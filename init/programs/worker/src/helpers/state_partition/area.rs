//! The places of the newest events and of ACME's state on the state partition.
//! Earlier releases do not use these pages.
//!
//! ```text
//! pages 4 and 34: "kodo log" | number of the write u64 | length u32; the events follow
//! pages 192 and 224: "kodoacme" | the same; the sealed state follows
//! ```
//!
//! Numbers are little-endian. A write uses the older place, and its header comes last.

use kodo_processes::admin::JOURNAL;
use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE, Page};

/// Bytes that fit after a header.
const ROOM: usize = 29 * PAGE;
const _: () = assert!(JOURNAL <= ROOM && kodo_processes::proxy::STATE <= ROOM, "they fit");

pub(crate) struct PartitionArea {
    magic: &'static [u8; 8],
    headers: [u32; 2],
}

pub(crate) const EVENTS: PartitionArea = PartitionArea { magic: b"kodo log", headers: [4, 34] };
pub(crate) const CERTIFICATES: PartitionArea =
    PartitionArea { magic: b"kodoacme", headers: [192, 224] };

impl PartitionArea {
    /// Finds the newest valid header. Returns the number of its write, its page, and the length of
    /// its content; or `None` if neither header is valid.
    fn newest(&self, disk: &Disk) -> Option<(u64, u32, usize)> {
        let header = |page| {
            let bytes = disk.read(page).ok()?.0;
            let (number, rest) = bytes.strip_prefix(self.magic)?.split_first_chunk()?;
            let length = usize::try_from(u32::from_le_bytes(*rest.first_chunk()?)).ok()?;
            (length <= ROOM).then_some((u64::from_le_bytes(*number), page, length))
        };
        self.headers.into_iter().filter_map(header).max()
    }

    /// Returns the content of the newest write, or `None` if there is none or it cannot be read.
    pub(crate) fn read(&self, disk: &Disk) -> Option<Vec<u8>> {
        let (_, header, length) = self.newest(disk)?;
        super::record::read(disk, header + 1, length).ok()
    }

    /// Writes `content` to the older of the two places. The header comes last, so an interrupted
    /// write leaves the previous content in force.
    pub(crate) fn write(&self, disk: &Disk, content: &[u8]) -> Result<()> {
        let (number, used, _) = self.newest(disk).unwrap_or_default();
        let header = self.headers[usize::from(used == self.headers[0])];
        disk.write_all(header + 1, &content.chunks(PAGE).map(Page::of).collect::<Vec<_>>())?;
        let length = u32::try_from(content.len()).unwrap_or(0).to_le_bytes();
        disk.write(
            header,
            &Page::of(
                &[&self.magic[..], &number.saturating_add(1).to_le_bytes(), &length].concat(),
            ),
        )
    }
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
        assert_eq!(EVENTS.read(&disk), None);
        for byte in 1..=3 {
            EVENTS.write(&disk, &vec![byte; JOURNAL]).unwrap();
            assert!(EVENTS.read(&disk) == Some(vec![byte; JOURNAL]));
        }
        assert!([0, 1, 2, 3, 64].iter().all(|page| disk.read(*page).unwrap().0 == [0; PAGE]));
    }
}
