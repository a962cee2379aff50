//! Creates the file system of a volume: once, and only on proof that it never had one.
//!
//! The proof is a mark that only this module writes, and that is replicated like all data:
//!
//! 1. A partition that is [blank](is_blank) gets [`NEW`] in its first page, which `mkfs`
//!    overwrites.
//! 2. While `mkfs` runs, [`UNFINISHED`] is in a page behind the end of the new file system. It is
//!    removed before the first mount.
//!
//! A volume with neither a mark nor a file system is damaged, however empty it looks.

use std::path::Path;

use kodo_settings::volume::FileSystem;
use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE, Page};

use super::Outcome;
use super::superblock::{Superblock, has_backup};
use super::tools::run;

const NEW: &[u8] = b"kodo: this volume has never had a file system";
const UNFINISHED: &[u8] = b"kodo: this volume's file system is not complete";

/// Bytes at both ends that are zero in a blank partition: every file system, RAID and volume
/// manager has its signature there. A new file system leaves so many free, because `mkfs` wipes
/// only the last 128 KiB of its device.
const END_BYTES: u64 = 1 << 20;
/// Pages in between that are also read, at equal distances.
const SAMPLES: u64 = 64;
/// Bytes of the smallest partition.
pub(super) const SMALLEST: u64 = 4 * END_BYTES;

/// What a volume contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VolumeContent {
    FileSystem(Superblock),
    /// Proof that it has never had a complete file system.
    Unformatted,
    /// A file system whose start was overwritten.
    Damaged,
    /// Data that is neither ext4 nor XFS, such as LVM.
    Unknown,
}

/// The offset of [`UNFINISHED`] in a volume of this size, and the size of its new file system.
fn mark_offset(size: u64) -> u64 {
    (size - size % PAGE as u64).saturating_sub(END_BYTES)
}

/// Whether the page at `offset` consists of `mark` and zeros.
fn page_equals(disk: &Disk, offset: u64, mark: &[u8]) -> Result<bool> {
    Ok(disk.read_page_containing(offset)?.0 == Page::of(mark).0)
}

/// Whether a partition shows no sign of data. Not all of it is read.
pub(in crate::helpers) fn is_blank(disk: &Disk) -> Result<bool> {
    let size = disk.size()?;
    if size < SMALLEST || !(page_equals(disk, 0, &[])? || page_equals(disk, 0, NEW)?) {
        return Ok(false);
    }
    let tail = mark_offset(size);
    let ends = (PAGE as u64..END_BYTES).step_by(PAGE).chain((tail..tail + END_BYTES).step_by(PAGE));
    for offset in ends.chain((1..SAMPLES).map(|sample| size / SAMPLES * sample)) {
        if !page_equals(disk, offset, &[])? {
            return Ok(false);
        }
    }
    Ok(!has_backup(disk, &[size, tail])?)
}

/// Records that a [blank](is_blank) partition may get a file system.
pub(super) fn mark_new(disk: &Disk) -> Result<()> {
    disk.write_page_containing(0, &Page::of(NEW))
}

/// Examines the volume in the first `size` bytes of a disk. Another node may be formatting it.
pub(super) fn examine(disk: &Disk, size: u64) -> Result<VolumeContent> {
    let first = disk.read(0)?;
    let found = examine_start(disk, &first, size)?;
    if let VolumeContent::FileSystem(_) | VolumeContent::Unformatted = found {
        return Ok(found);
    }
    // Within a file system that has grown, the page may belong to a file.
    let outside =
        Superblock::parse(&first).is_none_or(|superblock| superblock.size <= mark_offset(size));
    if outside && page_equals(disk, mark_offset(size), UNFINISHED)? {
        return Ok(VolumeContent::Unformatted);
    }
    // `mkfs` may have finished between the two reads.
    examine_start(disk, &disk.read(0)?, size)
}

fn examine_start(disk: &Disk, first: &Page, size: u64) -> Result<VolumeContent> {
    Ok(match Superblock::parse(first) {
        Some(found) if found.has_root(disk)? => VolumeContent::FileSystem(found),
        Some(_) => VolumeContent::Damaged,
        None if first.0 == Page::of(NEW).0 => VolumeContent::Unformatted,
        None if first.0 == [0; PAGE] || has_backup(disk, &[size, mark_offset(size)])? => {
            VolumeContent::Damaged
        }
        None => VolumeContent::Unknown,
    })
}

/// The file system on a device that this node alone may write to. It is created if the volume is
/// [`VolumeContent::Unformatted`].
pub(super) fn ensure(device: &Path, kind: FileSystem, log: impl Fn(&str)) -> Outcome<Superblock> {
    let failed = |error| format!("I/O error on {}: {error}", device.display());
    let disk = Disk::open(device).map_err(failed)?;
    let size = disk.size().map_err(failed)?;
    let mark = mark_offset(size);
    let name = kind.name();
    if examine(&disk, size).map_err(failed)? == VolumeContent::Unformatted {
        log(&format!("creating an {name} file system: the volume has never had one"));
        disk.write_page_containing(mark, &Page::of(UNFINISHED)).map_err(failed)?;
        mkfs(device, kind, mark)?;
    }
    match examine(&disk, size).map_err(failed)? {
        VolumeContent::FileSystem(found) if found.kind == kind => {
            if found.size <= mark && page_equals(&disk, mark, UNFINISHED).map_err(failed)? {
                disk.write_page_containing(mark, &Page::new()).map_err(failed)?;
            }
            Ok(found)
        }
        VolumeContent::FileSystem(found) => {
            Err(format!("it contains {}, but its `file_system` is {name}", found.kind.name()))
        }
        _ => Err(format!(
            "it has no intact {name} file system, and is not blank, so it is not formatted. Try \
             `kodo volume NAME repair`; `kodo disk erase` it only if another replica or a backup has its \
             newest writes"
        )),
    }
}

/// Blocks and sectors have 4096 bytes, which suits every disk that may ever hold a replica. A
/// discard would erase the mark.
fn mkfs(device: &Path, kind: FileSystem, size: u64) -> Outcome {
    let path = &*device.to_string_lossy();
    match kind {
        FileSystem::Ext4 => {
            let size = format!("{}k", size >> 10);
            let options = ["-q", "-F", "-t", "ext4", "-b", "4096", "-E", "nodiscard", path, &size];
            run("usr/sbin/mke2fs", &options)
        }
        FileSystem::Xfs => {
            let size = format!("size={size}");
            run("usr/sbin/mkfs.xfs", &["-q", "-f", "-K", "-s", "size=4096", "-d", &size, path])
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
