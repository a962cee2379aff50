//! Borrows blocks from a mounted file system, for direct use of its device
//! (`Documentation/filesystems/fiemap.rst`).

use std::ops::Range;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::Path;

use rustix::fs::{FallocateFlags, Mode, OFlags};

use crate::Result;

const FS_IOC_FIEMAP: libc::Ioctl = 0xc020_660b;
/// The sizes of `struct fiemap` and `struct fiemap_extent`, in words of 64 bits.
const HEADER: usize = 4;
const EXTENT: usize = 7;
/// `FIEMAP_EXTENT_LAST` and `FIEMAP_EXTENT_UNWRITTEN`. Any other flag means that the blocks are not
/// the file's alone, or not where they are said to be.
const PLAIN: u64 = 0x801;

/// A file without a name. Its blocks are free again when it is dropped, and after a crash.
#[derive(Debug)]
pub struct BorrowedBlocks {
    _file: OwnedFd,
    /// The places of its blocks on the device, in bytes.
    pub extents: Vec<Range<u64>>,
}

/// Allocates `bytes` in the file system of `directory`, and returns at most `limit` of their
/// extents.
pub fn borrow(directory: &Path, bytes: u64, limit: u16) -> Result<BorrowedBlocks> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    let file = rustix::fs::open(directory, flags, Mode::empty())?;
    rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes)?;
    let mut map = vec![0_u64; HEADER + EXTENT * usize::from(limit)];
    // Start and length; flags and the number of extents found; the room for extents.
    map[..HEADER].copy_from_slice(&[0, bytes, 0, limit.into()]);
    // SAFETY: the request writes the header, and at most as many extents as that allows.
    crate::check(unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP, map.as_mut_ptr()) })?;
    let found = (map[2] >> 32) as usize;
    // Words 1, 2 and 5 of an extent are its physical offset, its length and its flags.
    let extents = map[HEADER..]
        .chunks(EXTENT)
        .take(found)
        .filter(|extent| extent[5] & !PLAIN == 0)
        .map(|extent| extent[1]..extent[1] + extent[2])
        .collect();
    Ok(BorrowedBlocks { _file: file, extents })
}
