//! The few fields of ext4 and XFS that show whether a volume has a file system.
//!
//! The layouts are those of `Documentation/filesystems/ext4/{super,group_descr}.rst`, and of
//! `struct xfs_dsb` in `fs/xfs/libxfs/xfs_format.h`. Only fields that are written when the file
//! system is created are followed, so the result is the same during writes and after a crash.

use kodo_settings::volume::FileSystem;
use kodo_sys::Result;
use kodo_sys::disk::{Disk, PAGE, Page};

const EXT4_AT: u64 = 1024;
const EXT4_MAGIC: u16 = 0xef53;
const EXT4_64BIT: u32 = 0x80;
/// The block sizes of ext4 that a node can mount.
const EXT4_BLOCKS: [u64; 3] = [1024, 2048, 4096];
/// Block groups that have a backup of the superblock, with `sparse_super`.
const EXT4_BACKUPS: [u64; 10] = [1, 3, 5, 7, 9, 25, 27, 49, 81, 125];
/// The blocks of the largest allocation group of XFS, which `mkfs.xfs` uses from 4 TiB on.
const XFS_GROUP_MAX: u64 = (1 << 28) - 1;

/// A file system, as its superblock describes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Superblock {
    pub(super) kind: FileSystem,
    /// Its size in bytes.
    pub(super) size: u64,
    /// The smallest unit in which it writes, in bytes.
    pub(super) sector: u64,
    root: RootInodeLocation,
}

/// The way to the inode of the root directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RootInodeLocation {
    /// It is the second inode of the table that the first group descriptor names.
    Ext4 {
        inode_size: u64,
        wide: bool,
    },
    Xfs {
        offset: u64,
    },
}

/// The bytes at an offset within a page.
fn field<const N: usize>(page: &Page, offset: u64) -> [u8; N] {
    let rest = usize::try_from(offset % PAGE as u64).ok().and_then(|at| page.0.get(at..));
    rest.and_then(<[u8]>::first_chunk).copied().unwrap_or([0; N])
}

/// The bytes at an offset of a disk.
fn read<const N: usize>(disk: &Disk, offset: u64) -> Result<[u8; N]> {
    Ok(field(&disk.read_page_containing(offset)?, offset))
}

impl Superblock {
    /// Parses the first page of a volume.
    pub(super) fn parse(page: &Page) -> Option<Superblock> {
        Superblock::xfs(page).or_else(|| Superblock::ext4(page))
    }

    /// The offsets are those of `s_blocks_count_lo` (0x04), `s_log_block_size` (0x18), `s_magic`
    /// (0x38), `s_inode_size` (0x58), `s_feature_incompat` (0x60) and `s_blocks_count_hi` (0x150).
    fn ext4(page: &Page) -> Option<Superblock> {
        let u16_at = |at| u16::from_le_bytes(field(page, EXT4_AT + at));
        let u32_at = |at| u32::from_le_bytes(field(page, EXT4_AT + at));
        let block = *EXT4_BLOCKS.get(usize::try_from(u32_at(0x18)).ok()?)?;
        let wide = u32_at(0x60) & EXT4_64BIT != 0;
        let blocks =
            u64::from(u32_at(0x04)) | if wide { u64::from(u32_at(0x150)) << 32 } else { 0 };
        (u16_at(0x38) == EXT4_MAGIC).then_some(Superblock {
            kind: FileSystem::Ext4,
            size: blocks.checked_mul(block)?,
            sector: block,
            root: RootInodeLocation::Ext4 { inode_size: u16_at(0x58).into(), wide },
        })
    }

    /// The offsets are those of `sb_blocksize` (4), `sb_dblocks` (8), `sb_rootino` (56),
    /// `sb_sectsize` (102), `sb_inodesize` (104) and `sb_inprogress` (126).
    fn xfs(page: &Page) -> Option<Superblock> {
        let u16_at = |at| u64::from(u16::from_be_bytes(field(page, at)));
        let u64_at = |at| u64::from_be_bytes(field(page, at));
        let in_progress = field(page, 126) != [0];
        (field(page, 0) == *b"XFSB" && !in_progress).then_some(Superblock {
            kind: FileSystem::Xfs,
            size: u64_at(8).checked_mul(u32::from_be_bytes(field(page, 4)).into())?,
            sector: u16_at(102),
            root: RootInodeLocation::Xfs { offset: u64_at(56).checked_mul(u16_at(104))? },
        })
    }

    /// Whether the root directory is where the superblock expects it. A mounted file system
    /// rewrites its superblock, so that alone may have survived damage to the start of the disk.
    pub(super) fn has_root(&self, disk: &Disk) -> Result<bool> {
        let offset = match self.root {
            RootInodeLocation::Xfs { offset } => offset,
            RootInodeLocation::Ext4 { inode_size, wide } => {
                let descriptor = self.sector.max(2 * EXT4_AT);
                let half = |at| read(disk, descriptor + at).map(u32::from_le_bytes).map(u64::from);
                let table = half(0x08)? | if wide { half(0x28)? << 32 } else { 0 };
                if table == 0 {
                    return Ok(false);
                }
                table.saturating_mul(self.sector).saturating_add(inode_size)
            }
        };
        if offset >= disk.size()? {
            return Ok(false);
        }
        // An inode begins with its mode in ext4 (0x4000 is a directory), and with "IN" in XFS.
        let start = read(disk, offset)?;
        Ok(match self.kind {
            FileSystem::Ext4 => u16::from_le_bytes(start) & 0xf000 == 0x4000,
            FileSystem::Xfs => start == *b"IN",
        })
    }
}

/// Whether a backup superblock shows that a disk has had a file system.
/// Those of XFS are found only where `mkfs.xfs` puts them by default on one of these `sizes`.
pub(super) fn has_backup(disk: &Disk, sizes: &[u64]) -> Result<bool> {
    let end = disk.size()?.saturating_sub(PAGE as u64);
    let ext4 = EXT4_BLOCKS.into_iter().flat_map(|block| {
        let first = if block == EXT4_AT { EXT4_AT } else { 0 };
        EXT4_BACKUPS.map(|group| first + group * 8 * block * block)
    });
    for offset in ext4.filter(|offset| *offset < end) {
        if u16::from_le_bytes(read(disk, offset + 0x38)?) == EXT4_MAGIC {
            return Ok(true);
        }
    }
    let xfs = sizes.iter().flat_map(|size| {
        let group = |groups| (size / PAGE as u64).div_ceil(groups).min(XFS_GROUP_MAX) * PAGE as u64;
        [4, 8, 16, 32].map(group).into_iter().flat_map(|group| [group, 2 * group, 3 * group])
    });
    for offset in xfs.filter(|offset| *offset < end) {
        if read(disk, offset)? == *b"XFSB" {
            return Ok(true);
        }
    }
    Ok(false)
}
