//! Overwrites a disk or a partition with zeros.

use std::ops::Range;

use kodo_partitions::ALIGNMENT;
use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE, Page};

/// The first bytes of a range that is not completely erased. So it is never taken for a blank one.
pub(super) const MARK: &[u8] = b"kodo: erasing has not finished";
/// Bytes of one request. Other users of the disk wait for at most one.
const STEP: u64 = 16 << 20;

/// Erases a range. Its end comes first, because a replica's metadata and the backup of a partition
/// table are there. `report` gets the bytes that are done.
pub(super) fn erase(disk: &Disk, range: &Range<u64>, report: impl Fn(u64)) -> Result<()> {
    let first = range.start..range.end.min(range.start + PAGE as u64);
    let last = range.end.saturating_sub(ALIGNMENT).max(first.end)..range.end;
    disk.zero(&last)?;
    disk.flush()?;
    if first.end < range.end {
        disk.write_bytes(first.start, &Page::of(MARK).0)?;
    }
    zero(disk, &(first.end..last.start), report)?;
    disk.flush()?;
    disk.zero(&first)?;
    disk.flush()
}

/// Fills a range with zeros, in small steps.
pub(super) fn zero(disk: &Disk, range: &Range<u64>, report: impl Fn(u64)) -> Result<()> {
    let mut at = range.start;
    while at < range.end {
        let end = range.end.min((at + 1).next_multiple_of(STEP));
        disk.zero(&(at..end))?;
        at = end;
        report(at - range.start);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs direct I/O"]
    fn range_is_marked_until_all_of_it_is_zero() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), vec![7; 40 << 20]).unwrap();
        let disk = Disk::open(file.path()).unwrap();
        let steps = std::cell::Cell::new(0);
        erase(&disk, &(ALIGNMENT..39 * ALIGNMENT), |_| {
            assert!(disk.read_page_containing(ALIGNMENT).unwrap().0.starts_with(MARK));
            assert_eq!(disk.read_page_containing(39 * ALIGNMENT - 1).unwrap().0, [0; PAGE]);
            steps.set(steps.get() + 1);
        })
        .unwrap();
        assert_eq!(steps.get(), 3);
        let expected = [vec![7; 1 << 20], vec![0; 38 << 20], vec![7; 1 << 20]].concat();
        assert!(std::fs::read(file.path()).unwrap() == expected);
    }
}
