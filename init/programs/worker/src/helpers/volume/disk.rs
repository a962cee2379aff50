//! What a volume's partition contains: DRBD's metadata, nothing, or the data of somebody else.
//!
//! DRBD keeps its metadata at the end of the partition. The last page has its flags. One of them,
//! "peer outdated", says that this replica may serve by itself. DRBD announces a change before it
//! is on the disk, so the flag is read from there.

use std::path::Path;

use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE, Page};

use super::format::{SMALLEST, is_blank};

/// The numbers that mark the metadata of DRBD 8.4: after an orderly end, and in use.
const MAGIC: [u32; 2] = [0x8374_026b, 0x8374_026c];
/// The mark of DRBD 9, whose metadata this kernel cannot use.
const MAGIC_9: u32 = 0x8374_026d;
const CONSISTENT: u32 = 1;
const PEER_OUTDATED: u32 = 1 << 5;
/// The generation of a replica that was never in sync with another one.
const NEW_GENERATION: u64 = 4;

/// What is in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Metadata {
    /// The other replica is outdated: this one may serve by itself.
    pub(super) alone: bool,
    /// The replica was never in sync with another one.
    pub(super) new: bool,
    /// It is not the target of a resync that has yet to end.
    pub(super) consistent: bool,
    /// Bytes of the volume when the replicas last agreed on that.
    pub(super) size: u64,
    /// Half of the bits of its generation.
    pub(super) data_id: u32,
    /// The same of the replicas' last common generation, if it has begun one of its own since.
    pub(super) earlier_id: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Copy(Metadata),
    Nothing,
    /// Something that must not be overwritten.
    Foreign(&'static str),
}

impl Metadata {
    /// Parses `struct meta_data_on_disk`: the size in sectors at offset 0, the current generation
    /// at 8, that of the bitmap at 16, the flags at 56, and the magic number at 60.
    fn parse(page: &Page) -> Option<Metadata> {
        let u32_at = |at: usize| Some(u32::from_be_bytes(*page.0.get(at..)?.first_chunk()?));
        let generation = u64::from_be_bytes(*page.0.get(8..)?.first_chunk()?);
        // The generation against which the bitmap marks blocks.
        let common = u64::from_be_bytes(*page.0.get(16..)?.first_chunk()?);
        let flags = u32_at(56)?;
        // The lowest bit of a generation only says that the replica is a primary.
        let new = generation & !1 == NEW_GENERATION;
        MAGIC.contains(&u32_at(60)?).then_some(Metadata {
            alone: flags & PEER_OUTDATED != 0,
            new,
            consistent: flags & CONSISTENT != 0,
            size: u64::from_be_bytes(*page.0.first_chunk()?).saturating_mul(512),
            data_id: u32_at(8)?,
            earlier_id: u32_at(16).filter(|_| common != 0),
        })
    }
}

/// Reads the metadata from the disk. `None` if there is none.
pub(super) fn metadata(device: &Path) -> Result<Option<Metadata>> {
    Ok(Metadata::parse(&last_page(&Disk::open(device)?)?))
}

/// Examines a partition before anything is written to it.
pub(super) fn content(disk: &Disk) -> Result<Content> {
    if disk.size()? < SMALLEST {
        return Ok(Content::Foreign("it is smaller than 4 MiB"));
    }
    let last = last_page(disk)?;
    Ok(match Metadata::parse(&last) {
        Some(metadata) => Content::Copy(metadata),
        None if last.0[60..64] == MAGIC_9.to_be_bytes() => {
            Content::Foreign("it has a replica made by DRBD 9")
        }
        None if is_blank(disk)? => Content::Nothing,
        None => Content::Foreign("it contains data"),
    })
}

/// Whether the last page of a partition is the metadata of a replica.
pub(in crate::helpers) fn has_replica(last_page: &[u8]) -> bool {
    Metadata::parse(&Page::of(last_page)).is_some()
}

fn last_page(disk: &Disk) -> Result<Page> {
    disk.read_page_containing(disk.size()?.saturating_sub(PAGE as u64))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::helpers::volume::format::tests::Image;

    /// The flags of an up-to-date replica, and of one that also says "peer outdated".
    pub(in crate::helpers::volume) const IN_SYNC: u8 = 0x15;
    pub(in crate::helpers::volume) const ALONE: u8 = 0x33;

    pub(in crate::helpers::volume) fn add_metadata(image: &Image, flags: u8) {
        let size = image.disk.size().unwrap();
        let mut page = metadata_page(flags, 0x44d8_6f2b_5fdd_db77);
        page.0[..8].copy_from_slice(&(size / 512).to_be_bytes());
        image.disk.write_page_containing(size - 1, &page).unwrap();
    }

    /// The last page of a replica whose peer is outdated, as the kernel wrote it.
    fn metadata_page(flags: u8, generation: u64) -> Page {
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
        assert_eq!(parse(&metadata_page(0x33, 0x44d8_6f2b_5fdd_db77)), Some((true, false)));
        assert_eq!(parse(&metadata_page(0x13, 4)), Some((false, true)));
        assert_eq!(parse(&Page::new()), None);
    }

    #[test]
    #[ignore = "needs e2fsprogs and xfsprogs"]
    fn only_an_empty_partition_or_a_replica_is_used() {
        let Some(image) = Image::new(8 << 20) else { return };
        let found = || content(&image.disk).unwrap();
        assert_eq!(found(), Content::Nothing);
        for page in [0, 200, 1024, 2047] {
            image.disk.write(page, &Page::of(b"data")).unwrap();
            assert_eq!(found(), Content::Foreign("it contains data"), "page {page}");
            image.disk.write(page, &Page::new()).unwrap();
        }
        add_metadata(&image, ALONE);
        let size = 8 << 20;
        let data_id = 0x44d8_6f2b;
        let metadata =
            Metadata { alone: true, new: false, consistent: true, size, data_id, earlier_id: None };
        assert_eq!(found(), Content::Copy(metadata));
    }
}
