//! The format in which the state partition keeps the latest applied change.
//!
//! Pages 64 and 128 are two headers. A new record uses the header and the pages that the newest
//! record does not use, and its header is written last, so a power loss leaves one of the two.
//!
//! ```text
//! layout 1: "kodofile" | 1 | number of the write u64 | length of the change u32
//! layout 2: "kodofile" | 2 | the same | first page u32 | pages u32
//! ```
//!
//! Numbers are little-endian. In layout 1 the sealed change follows its header. Earlier releases
//! know only this layout, so it is used where it suffices. In layout 2 sealed pieces of content
//! follow the change, each from the start of a page and after its length (u32). Records of more
//! than 63 pages are beyond the first megabyte, and take at most half of the space there.

use std::io::{Error, ErrorKind};

use kodo_sealed::{self, transfer};
use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE, Page};

const MAGIC: &[u8; 8] = b"kodofile";
const HEADERS: [u32; 2] = [64, 128];
/// Pages after a header that belong to it.
const SMALL: u32 = 63;
/// First page of the space for larger records.
const LARGE: u32 = 256;
/// Pages in one request to the disk.
const BATCH: usize = 256;

/// The position of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordPosition {
    header: usize,
    layout: u8,
    number: u64,
    /// Bytes of the sealed change.
    length: usize,
    start: u32,
    pages: u32,
}

/// The pages that this many bytes take.
pub(crate) fn pages(bytes: u64) -> u64 {
    bytes.div_ceil(PAGE as u64)
}

/// The most pages that a record can have on a partition of so many bytes.
pub(crate) fn capacity(size: u64) -> u32 {
    (page_count(size).saturating_sub(LARGE) / 2).max(SMALL)
}

/// The number of whole pages in a partition of `size` bytes.
fn page_count(size: u64) -> u32 {
    u32::try_from(size / PAGE as u64).unwrap_or(u32::MAX)
}

impl RecordPosition {
    /// The newest complete record.
    pub(crate) fn newest(disk: &Disk) -> Result<Option<RecordPosition>> {
        let all = [disk.read(HEADERS[0])?, disk.read(HEADERS[1])?];
        let all =
            all.iter().enumerate().filter_map(|(header, page)| RecordPosition::parse(header, page));
        // Writing layout 2 erases the other header. So a header of layout 1 next to it is newer:
        // an earlier release wrote it, which does not continue the numbers of layout 2.
        Ok(all.max_by_key(|record| (record.layout == 1, record.number)))
    }

    fn parse(header: usize, page: &Page) -> Option<RecordPosition> {
        let (layout, rest) = page.0.strip_prefix(MAGIC)?.split_first()?;
        let (number, rest) = rest.split_first_chunk()?;
        let field = |n: usize| rest.get(4 * n..)?.first_chunk().copied().map(u32::from_le_bytes);
        let length =
            usize::try_from(field(0)?).ok().filter(|length| *length <= kodo_sealed::LARGEST)?;
        let (start, pages) = match layout {
            1 => (HEADERS[header] + 1, u32::try_from(pages(length as u64)).ok()?),
            2 => (field(1)?, field(2)?),
            _ => return None,
        };
        start.checked_add(pages)?;
        let number = u64::from_le_bytes(*number);
        Some(RecordPosition { header, layout: *layout, number, length, start, pages })
    }

    /// Reads the sealed change.
    pub(crate) fn update(&self, disk: &Disk) -> Result<Vec<u8>> {
        read(disk, self.start, self.length)
    }

    /// Reads the sealed pieces of content, in order.
    pub(crate) fn pieces(
        &self,
        disk: &Disk,
        mut take: impl FnMut(Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        let mut at = u64::from(self.start) + pages(self.length as u64);
        while let Some(page) = u32::try_from(at).ok().filter(|at| *at < self.start + self.pages) {
            let [a, b, c, d, ..] = disk.read(page)?.0;
            let length = usize::try_from(u32::from_le_bytes([a, b, c, d])).unwrap_or(usize::MAX);
            if length > transfer::LARGEST {
                return Err(Error::new(ErrorKind::InvalidData, "the stored files are damaged"));
            }
            take(read(disk, page, 4 + length)?.split_off(4))?;
            at += pages(4 + length as u64);
        }
        Ok(())
    }

    /// Writes a new record of at most `most` pages, which must be within [`capacity`].
    pub(crate) fn write(
        disk: &Disk,
        most: u32,
        update: &[u8],
        pieces: impl Iterator<Item = Result<Vec<u8>>>,
    ) -> Result<()> {
        let newest = RecordPosition::newest(disk)?;
        let (header, number) =
            newest.map_or((0, 1), |record| (1 - record.header, record.number + 1));
        let is_free = |start: &u32| {
            newest.is_none_or(|record| {
                start + most <= record.start || record.start + record.pages <= *start
            })
        };
        let start = if most <= SMALL {
            Some(HEADERS[header] + 1)
        } else {
            [LARGE, page_count(disk.size()?).saturating_sub(most).max(LARGE)]
                .into_iter()
                .find(is_free)
        };
        let start = start.ok_or(ErrorKind::StorageFull)?;
        disk.write(HEADERS[header], &Page::new())?;
        let mut at = start;
        let mut append = |bytes: &[u8]| -> Result<()> {
            for batch in bytes.chunks(BATCH * PAGE) {
                let batch: Vec<Page> = batch.chunks(PAGE).map(Page::of).collect();
                let next = at + u32::try_from(batch.len()).map_err(Error::other)?;
                if next > start + most {
                    return Err(ErrorKind::StorageFull.into());
                }
                disk.write_all(core::mem::replace(&mut at, next), &batch)?;
            }
            Ok(())
        };
        let length =
            |bytes: &[u8]| u32::try_from(bytes.len()).map(u32::to_le_bytes).map_err(Error::other);
        append(update)?;
        let mut layout = if start < LARGE { 1 } else { 2 };
        for piece in pieces {
            let piece = piece?;
            append(&[&length(&piece)?[..], &piece].concat())?;
            layout = 2;
        }
        let place = [length(update)?, start.to_le_bytes(), (at - start).to_le_bytes()].concat();
        let fields = [&MAGIC[..], &[layout], &number.to_le_bytes(), &place].concat();
        disk.write(HEADERS[header], &Page::of(&fields))?;
        match layout {
            1 => Ok(()),
            _ => disk.write(HEADERS[1 - header], &Page::new()),
        }
    }
}

pub(super) fn read(disk: &Disk, mut page: u32, length: usize) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(length.next_multiple_of(PAGE));
    while bytes.len() < length {
        let mut batch = vec![Page::new(); (length - bytes.len()).div_ceil(PAGE).min(BATCH)];
        disk.read_all(page, &mut batch)?;
        for one in &batch {
            bytes.extend_from_slice(&one.0);
            page = page.saturating_add(1);
        }
    }
    bytes.truncate(length);
    Ok(bytes)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// An empty partition of this size. `None` if the file system has no direct I/O.
    pub(crate) fn partition(path: &std::path::Path, megabytes: u64) -> Option<Disk> {
        std::fs::File::create(path).unwrap().set_len(megabytes << 20).unwrap();
        match Disk::open(path) {
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                kodo_tests_support::skip::skip("no direct access to files here");
                None
            }
            disk => Some(disk.unwrap()),
        }
    }

    /// The change, then its pieces.
    fn stored(disk: &Disk) -> Vec<Vec<u8>> {
        let record = RecordPosition::newest(disk).unwrap().unwrap();
        let mut all = vec![record.update(disk).unwrap()];
        let take = |piece| {
            all.push(piece);
            Ok(())
        };
        record.pieces(disk, take).unwrap();
        all
    }

    fn store(disk: &Disk, all: &[Vec<u8>], power_fails: bool) -> Result<()> {
        let most: u64 = all.iter().map(|part| pages(4 + part.len() as u64)).sum();
        let failure = power_fails.then(|| Err(ErrorKind::Interrupted.into()));
        let pieces = all[1..].iter().cloned().map(Ok).chain(failure);
        RecordPosition::write(disk, most.try_into().unwrap(), &all[0], pieces)
    }

    #[test]
    #[ignore = "needs direct I/O"]
    fn interrupted_write_keeps_the_previous_record() {
        let directory = tempfile::tempdir().unwrap();
        let Some(disk) = partition(&directory.path().join("state"), 6) else { return };
        assert_eq!(
            (RecordPosition::newest(&disk).unwrap(), capacity(disk.size().unwrap())),
            (None, 640)
        );
        let large = |byte| vec![vec![byte; PAGE + 1], vec![byte; 1 << 20], vec![byte; 1 << 20]];
        let records = [
            vec![vec![1; 9]],
            large(2),
            large(3),
            vec![vec![4; 9], vec![4; 9]],
            large(5),
            vec![vec![6; 9]],
        ];
        for record in &records {
            store(&disk, record, false).unwrap();
            assert!(stored(&disk) == *record);
            for next in &records {
                store(&disk, next, true).unwrap_err();
                assert!(stored(&disk) == *record);
            }
        }
        assert_eq!([0, 1].map(|slot| disk.read(slot).unwrap().0), [[0; PAGE]; 2], "tables");
    }

    #[test]
    #[ignore = "needs direct I/O"]
    fn record_of_an_earlier_release_is_read_also_after_a_downgrade() {
        let directory = tempfile::tempdir().unwrap();
        let Some(disk) = partition(&directory.path().join("state"), 1) else { return };
        for _ in 0..2 {
            store(&disk, &[b"listed".to_vec(), b"piece".to_vec()], false).unwrap();
        }
        // That release finds no record of its own, and starts again with number 1.
        disk.write(65, &Page::of(b"inline")).unwrap();
        disk.write(64, &Page::of(b"kodofile\x01\x01\0\0\0\0\0\0\0\x06\0\0\0")).unwrap();
        assert_eq!(stored(&disk), [b"inline"]);
        store(&disk, &[b"next".to_vec()], false).unwrap();
        assert!(disk.read(128).unwrap().0.starts_with(b"kodofile\x01\x02\0\0\0\0\0\0\0\x04\0\0\0"));
        assert!(disk.read(129).unwrap().0.starts_with(b"next"));
    }
}
