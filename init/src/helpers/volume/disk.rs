//! What a volume's partition contains: DRBD's metadata, nothing, or the data of somebody else.
//!
//! DRBD keeps its metadata at the end of the partition. The last page has its flags. One of them,
//! "peer outdated", says that this copy may serve by itself. DRBD announces a change before it is on
//! the disk, so the flag is read from there.

use std::path::Path;

use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE, Page};

/// The numbers that mark the metadata of DRBD 8.4: after an orderly end, and in use.
const MAGIC: [u32; 2] = [0x8374_026b, 0x8374_026c];
/// The mark of DRBD 9, whose metadata this kernel cannot use.
const MAGIC_9: u32 = 0x8374_026d;
const PEER_OUTDATED: u32 = 1 << 5;
/// The generation of a copy that was never in sync with another one.
const NEW: u64 = 4;

/// Pages at both ends that are empty in a partition without data: every file system, RAID and
/// volume manager has its marks there.
const ENDS: u32 = 256;
/// Pages in between that are also looked at, at equal distances.
const SAMPLES: u32 = 64;

/// What is in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Metadata {
    /// The other copy is outdated: this one may serve by itself.
    pub(super) alone: bool,
    /// The copy was never in sync with another one.
    pub(super) new: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Copy(Metadata),
    Nothing,
    /// Something that must not be overwritten.
    Foreign(&'static str),
}

impl Metadata {
    fn parse(page: &Page) -> Option<Metadata> {
        let word = |at: usize| Some(u32::from_be_bytes(*page.0.get(at..)?.first_chunk()?));
        let generation = u64::from_be_bytes(*page.0.get(8..)?.first_chunk()?);
        let flags = word(56)?;
        // The lowest bit of a generation only says that the copy is a primary.
        let new = generation & !1 == NEW;
        MAGIC.contains(&word(60)?).then_some(Metadata { alone: flags & PEER_OUTDATED != 0, new })
    }
}

/// Reads the metadata from the disk. `None` if there is none.
pub(super) fn metadata(device: &Path) -> Result<Option<Metadata>> {
    let disk = Disk::open(device)?;
    Ok(Metadata::parse(&disk.read(pages(&disk)?.saturating_sub(1))?))
}

/// Looks at a partition before anything is written to it.
pub(super) fn content(device: &Path) -> Result<Content> {
    let disk = Disk::open(device)?;
    let pages = pages(&disk)?;
    if pages < 4 * ENDS {
        return Ok(Content::Foreign("it is smaller than 4 MB"));
    }
    let last = disk.read(pages - 1)?;
    if let Some(metadata) = Metadata::parse(&last) {
        return Ok(Content::Copy(metadata));
    }
    if last.0[60..64] == MAGIC_9.to_be_bytes() {
        return Ok(Content::Foreign("it has a copy made by DRBD 9"));
    }
    let between = (1..SAMPLES).map(|sample| pages / SAMPLES * sample);
    for page in (0..ENDS).chain(between).chain(pages - ENDS..pages) {
        if disk.read(page)?.0 != [0; PAGE] {
            return Ok(Content::Foreign("it contains data"));
        }
    }
    Ok(Content::Nothing)
}

/// Whether the first mebibyte is empty.
pub(super) fn begins_empty(disk: &Disk) -> Result<bool> {
    for page in 0..ENDS {
        if disk.read(page)?.0 != [0; PAGE] {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The number of whole pages.
pub(super) fn pages(disk: &Disk) -> Result<u32> {
    let pages = disk.size()? / PAGE as u64;
    u32::try_from(pages).map_err(|_| std::io::ErrorKind::FileTooLarge.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The last page of a copy whose peer is outdated, as the kernel wrote it.
    fn written(flags: u8, generation: u64) -> Page {
        let mut page = Page::new();
        page.0[..8].copy_from_slice(&130_992_u64.to_be_bytes());
        page.0[8..16].copy_from_slice(&generation.to_be_bytes());
        page.0[59] = flags;
        page.0[60..64].copy_from_slice(&MAGIC[1].to_be_bytes());
        page
    }

    #[test]
    fn the_flag_and_the_generation_are_read() {
        let parse = |page: &Page| Metadata::parse(page).map(|found| (found.alone, found.new));
        assert_eq!(parse(&written(0x33, 0x44d8_6f2b_5fdd_db77)), Some((true, false)));
        assert_eq!(parse(&written(0x13, 4)), Some((false, true)));
        assert_eq!(parse(&Page::new()), None);
    }

    #[test]
    fn only_an_empty_partition_or_a_copy_is_used() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(8 << 20).unwrap();
        let disk = match Disk::open(file.path()) {
            Err(error) if error.kind() == std::io::ErrorKind::InvalidInput => {
                kodo_tests_skip::skip("no direct access to files here");
                return;
            }
            disk => disk.unwrap(),
        };
        let found = || content(file.path()).unwrap();
        assert_eq!(found(), Content::Nothing);
        let last = pages(&disk).unwrap() - 1;
        for page in [0, 200, last / 2 + 1, last] {
            disk.write(page, &Page::of(b"data")).unwrap();
            assert_eq!(found(), Content::Foreign("it contains data"), "page {page}");
            disk.write(page, &Page::new()).unwrap();
        }
        disk.write(last, &written(0x33, 8)).unwrap();
        assert_eq!(found(), Content::Copy(Metadata { alone: true, new: false }));
    }
}
