//! Reads what is on a disk and its partitions, for the operator who may destroy it.

use std::ops::Range;

use kodo_api::{DiskContent, DiskPartition, NodeDisk};
use kodo_partitions::Table;
use kodo_processes::storage::StorageSetup;
use kodo_sealed::slot::Label;
use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE};

use super::inventory::Drive;
use super::{erase, volumes};
use crate::helpers::volume::has_replica;
use crate::helpers::whole_disk::{KernelPartition, WholeDisk};

/// So many bytes are read at the start. They contain all of [`SIGNATURES`].
const HEAD_BYTES: u64 = 68 << 10;
/// Containers come before the file systems that they may contain.
const SIGNATURES: [(usize, &[u8], DiskContent); 13] = [
    (0, erase::MARK, DiskContent::PartlyErased),
    (0, b"LUKS\xba\xbe", DiskContent::Luks),
    (0, b"\xfc\x4e\x2b\xa9", DiskContent::Raid),
    (4096, b"\xfc\x4e\x2b\xa9", DiskContent::Raid),
    (512, b"LABELONE", DiskContent::Lvm),
    (0, b"XFSB", DiskContent::Xfs),
    (1080, b"\x53\xef", DiskContent::Ext4),
    (65600, b"_BHRfS_M", DiskContent::Btrfs),
    (4086, b"SWAPSPACE2", DiskContent::Swap),
    (3, b"NTFS    ", DiskContent::Ntfs),
    (54, b"FAT1", DiskContent::Fat),
    (82, b"FAT32", DiskContent::Fat),
    (510, b"\x55\xaa", DiskContent::Partitions),
];

/// A disk without the fields that its content determines.
pub(super) fn identify(drive: &Drive) -> NodeDisk {
    NodeDisk {
        model: drive.model(),
        device: drive.device(),
        size: drive.size,
        usb: drive.is_on_usb(),
        ..NodeDisk::default()
    }
}

/// Reads a disk. Its GPT counts, because another machine may have changed that. Without one, the
/// kernel's partitions do.
pub(super) fn examine(drive: &Drive, setup: &StorageSetup) -> Result<NodeDisk> {
    let whole = WholeDisk::open_read_only(&drive.directory)?;
    let mut first_error = None;
    let mut read = |range: &Range<u64>| {
        let found = classify(&whole.disk, range);
        found.map_err(|error| _ = first_error.get_or_insert(error)).unwrap_or_default()
    };
    let (mut content, _) = read(&(0..drive.size));
    // Without its table, a disk still has the data of its partitions.
    let usual = Table::new(whole.geometry)?.largest_gap();
    if content == DiskContent::Blank && !usual.is_empty() && read(&usual).0 != DiskContent::Blank {
        content = DiskContent::Unknown;
    }
    let known = whole.kernel_partitions();
    let mut named: Vec<(String, Range<u64>)> = match whole.table() {
        Ok(Some(table)) => {
            table.partitions().map(|partition| (partition.name, partition.range)).collect()
        }
        _ => known.iter().map(|known| (known.name.clone(), known.range.clone())).collect(),
    };
    named.sort_by_key(|(_, range)| range.start);
    let mut disk = NodeDisk { content, ..identify(drive) };
    for (name, range) in named {
        // A table may be that of a larger disk.
        let (content, image) =
            if range.end <= drive.size { read(&range) } else { Default::default() };
        disk.has_running_image |=
            image.is_some() && image == setup.image && name.starts_with("kodo-");
        let volume = volumes(setup).find(|(.., partition)| *partition == name);
        let is_held = |known: &KernelPartition| known.range.start == range.start && known.is_held();
        disk.partitions.push(DiskPartition {
            attached: volume.is_some() && known.iter().any(is_held),
            volume: volume.map(|(_, volume, _)| volume.name.clone()),
            name: name.replace(char::is_control, " "),
            start: range.start,
            size: range.end - range.start,
            content,
        });
    }
    Ok(NodeDisk { error: first_error.map(|error| error.to_string()), ..disk })
}

/// The content of a range, and the name of the image if it is a slot.
fn classify(disk: &Disk, range: &Range<u64>) -> Result<(DiskContent, Option<String>)> {
    let size = range.end - range.start;
    let page = PAGE as u64;
    let start = disk.read_bytes(range.start, size.min(HEAD_BYTES))?;
    let last = match size.checked_sub(page) {
        Some(offset) => disk.read_bytes(range.start + offset / page * page, page)?,
        None => Vec::new(),
    };
    let image = Label::read(&start).map(|label| label.image);
    let has = |(offset, magic, _): &&(usize, &[u8], _)| {
        start.get(*offset..).is_some_and(|rest| rest.starts_with(magic))
    };
    let content = match SIGNATURES.iter().find(has) {
        _ if image.is_some() => DiskContent::Image,
        // The last page of a whole disk may belong to its last partition.
        Some((.., DiskContent::Partitions)) if range.start == 0 => DiskContent::Partitions,
        _ if has_replica(&last) => DiskContent::Replica,
        Some((.., content)) => *content,
        None if start.iter().chain(&last).all(|byte| *byte == 0) => DiskContent::Blank,
        None => DiskContent::Unknown,
    };
    Ok((content, image))
}
