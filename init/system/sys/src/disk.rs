//! A partition that is read and written page by page with direct I/O, past the page cache. There
//! are three reasons:
//!
//! - A read must return the data on the disk.
//! - A write must be on the disk when it returns.
//! - Only with direct I/O may the kernel wait for a hanging disk (`blk_wait_io`) without reporting
//!   a hung task, which panics here.
//!
//! Any call may block for ever: never call one from PID 1.

use std::fs::File;
use std::io::{ErrorKind, IoSlice, IoSliceMut, Seek as _, SeekFrom};
use std::ops::Range;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::{FallocateFlags, OFlags};

use crate::Result;

/// Size of a page in bytes.
pub const PAGE: usize = 4096;

const BLKPG: libc::Ioctl = 0x1269;
const BLKDISCARD: libc::Ioctl = 0x1277;
const FITRIM: libc::Ioctl = 0xc018_5879;

/// A change of the kernel's list of a disk's partitions. The disk is not written.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "they are `BLKPG_ADD_PARTITION` and its siblings")]
pub enum PartitionChange {
    Add = 1,
    Delete = 2,
    Resize = 3,
}

/// One page, aligned for direct I/O.
#[derive(Clone, PartialEq, Eq)]
#[repr(C, align(4096))]
pub struct Page(pub [u8; PAGE]);

impl Page {
    /// A page of zeroes.
    #[must_use]
    pub fn new() -> Page {
        Page([0; PAGE])
    }

    /// A page that begins with these bytes. Bytes beyond its size are ignored.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Page {
        let mut page = Page::new();
        let len = bytes.len().min(PAGE);
        page.0[..len].copy_from_slice(&bytes[..len]);
        page
    }
}

impl Default for Page {
    fn default() -> Page {
        Page::new()
    }
}

/// An open partition.
#[derive(Debug)]
pub struct Disk(File);

impl Disk {
    /// Opens a block device.
    pub fn open(path: &Path) -> Result<Disk> {
        let fd = crate::open(path, OFlags::RDWR | OFlags::DIRECT | OFlags::DSYNC)?;
        Ok(Disk(fd.into()))
    }

    /// Opens a block device that is never written.
    pub fn open_read_only(path: &Path) -> Result<Disk> {
        Ok(Disk(crate::open(path, OFlags::RDONLY | OFlags::DIRECT)?.into()))
    }

    /// Reads up to 4 MiB. Offset and length are multiples of the size of a sector.
    pub fn read_bytes(&self, offset: u64, length: u64) -> Result<Vec<u8>> {
        let length = usize::try_from(length).or(Err(ErrorKind::InvalidInput))?;
        let mut pages = vec![Page::new(); length.div_ceil(PAGE)];
        let parts = pages.iter_mut().zip((0..length).step_by(PAGE));
        let mut parts: Vec<_> =
            parts.map(|(page, at)| IoSliceMut::new(&mut page.0[..PAGE.min(length - at)])).collect();
        if rustix::io::preadv(&self.0, &mut parts, offset)? != length {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let mut bytes = Vec::with_capacity(pages.len() * PAGE);
        pages.iter().for_each(|page| bytes.extend_from_slice(&page.0));
        bytes.truncate(length);
        Ok(bytes)
    }

    /// Writes in one call, with the limits of [`Disk::read_bytes`]. Returns when it is on the disk.
    pub fn write_bytes(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        let pages: Vec<_> = bytes.chunks(PAGE).map(|part| (Page::of(part), part.len())).collect();
        let parts: Vec<_> =
            pages.iter().map(|(page, used)| IoSlice::new(&page.0[..*used])).collect();
        if rustix::io::pwritev(&self.0, &parts, offset)? != bytes.len() {
            return Err(ErrorKind::WriteZero.into());
        }
        Ok(())
    }

    /// Fills a range with zeros, by the fastest means that the disk has. They may be in its cache
    /// until the next write.
    pub fn zero(&self, range: &Range<u64>) -> Result<()> {
        let zero = |mode| {
            let mode = mode | FallocateFlags::KEEP_SIZE;
            rustix::fs::fallocate(&self.0, mode, range.start, range.end - range.start)
        };
        if !range.is_empty() {
            zero(FallocateFlags::PUNCH_HOLE).or_else(|_| zero(FallocateFlags::ZERO_RANGE))?;
        }
        Ok(())
    }

    /// Empties the disk's cache.
    pub fn flush(&self) -> Result<()> {
        self.0.sync_data()
    }

    /// Tells the disk that a range is unused. It may then read as anything.
    pub fn discard(&self, range: &Range<u64>) -> Result<()> {
        let argument = [range.start, range.end - range.start];
        // SAFETY: the request reads two numbers of 64 bits.
        crate::check(unsafe { libc::ioctl(self.0.as_raw_fd(), BLKDISCARD, argument.as_ptr()) })?;
        Ok(())
    }

    /// Changes a partition of this whole disk. Deleting one fails while it is open.
    pub fn change(&self, change: PartitionChange, number: u32, range: &Range<u64>) -> Result<()> {
        // `struct blkpg_partition`: start, length, number, and two unused names of 64 bytes.
        let mut partition = [0_u64; 19];
        partition[..3].copy_from_slice(&[range.start, range.end - range.start, number.into()]);
        // `struct blkpg_ioctl_arg`: operation and flags, length and padding, pointer.
        let argument =
            [change as usize, size_of_val(&partition), partition.as_ptr().expose_provenance()];
        // SAFETY: the request only reads these two structures, which outlive the call.
        crate::check(unsafe { libc::ioctl(self.0.as_raw_fd(), BLKPG, argument.as_ptr()) })?;
        Ok(())
    }

    /// Runs `work` while no other process does so for this device.
    pub fn locked<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.0.lock()?;
        let result = work();
        self.0.unlock().and(result)
    }

    /// Reads the page with this number.
    pub fn read(&self, number: u32) -> Result<Page> {
        self.read_page_containing(offset(number))
    }

    /// Writes the page with this number. Returns when it is on the disk.
    pub fn write(&self, number: u32, page: &Page) -> Result<()> {
        self.write_page_containing(offset(number), page)
    }

    /// Reads the page that contains the byte at this offset. Page numbers end at 16 TiB.
    pub fn read_page_containing(&self, offset: u64) -> Result<Page> {
        let mut page = Page::new();
        self.0.read_exact_at(&mut page.0, offset - offset % PAGE as u64)?;
        Ok(page)
    }

    /// Writes the page that contains the byte at this offset. Returns when it is on the disk.
    pub fn write_page_containing(&self, offset: u64, page: &Page) -> Result<()> {
        self.0.write_all_at(&page.0, offset - offset % PAGE as u64)
    }

    /// Reads consecutive pages from this number on, in one call.
    pub fn read_all(&self, number: u32, pages: &mut [Page]) -> Result<()> {
        let mut parts: Vec<_> = pages.iter_mut().map(|page| IoSliceMut::new(&mut page.0)).collect();
        match rustix::io::preadv(&self.0, &mut parts, offset(number))? {
            read if read == parts.len() * PAGE => Ok(()),
            _ => Err(ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Writes consecutive pages from this number on, in one call.
    pub fn write_all(&self, number: u32, pages: &[Page]) -> Result<()> {
        let parts: Vec<IoSlice<'_>> = pages.iter().map(|page| IoSlice::new(&page.0)).collect();
        match rustix::io::pwritev(&self.0, &parts, offset(number))? {
            written if written == pages.len() * PAGE => Ok(()),
            _ => Err(ErrorKind::WriteZero.into()),
        }
    }

    /// Size of the partition in bytes.
    pub fn size(&self) -> Result<u64> {
        (&self.0).seek(SeekFrom::End(0))
    }
}

/// Fails while a file system on a block device is in use, in any mount namespace.
pub fn unused(device: &Path) -> Result<()> {
    crate::open(device, OFlags::RDONLY | OFlags::EXCL).map(drop)
}

/// Discards the unused blocks in a range of the file system at a path. Returns their bytes.
pub fn trim(path: &Path, range: &Range<u64>) -> Result<u64> {
    let directory = crate::open(path, OFlags::RDONLY | OFlags::DIRECTORY)?;
    // `struct fstrim_range`. Smaller gaps than this are not worth a request.
    let mut argument = [range.start, range.end - range.start, 1 << 20];
    // SAFETY: the request reads and writes three numbers of 64 bits.
    crate::check(unsafe { libc::ioctl(directory.as_raw_fd(), FITRIM, argument.as_mut_ptr()) })?;
    Ok(argument[1])
}

/// The bytes that an unprivileged user can still write to the file system at a path, and the used
/// percentage of such a user's blocks or of the inodes, whichever is higher. `borrowed` bytes count
/// as free.
pub fn space(path: &Path, borrowed: u64) -> Result<(u64, u8)> {
    let stats = rustix::fs::statvfs(path)?;
    let percent = |used: u64, free: u64| (used * 100).checked_div(used + free).unwrap_or(0);
    let borrowed = borrowed / stats.f_frsize.max(1);
    let free = stats.f_bavail + borrowed;
    let blocks = percent(stats.f_blocks.saturating_sub(stats.f_bfree + borrowed), free);
    let inodes = percent(stats.f_files.saturating_sub(stats.f_ffree), stats.f_ffree);
    Ok((free * stats.f_frsize, u8::try_from(blocks.max(inodes)).unwrap_or(100)))
}

fn offset(number: u32) -> u64 {
    u64::from(number) * PAGE as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writing one page leaves the others unchanged.
    #[test]
    #[ignore = "needs direct I/O"]
    fn pages_are_written_and_read_apart() {
        let path = std::env::temp_dir().join(format!("kodo-disk-{}", std::process::id()));
        std::fs::write(&path, [7; 2 * PAGE]).unwrap();
        let disk = Disk::open(&path);
        std::fs::remove_file(&path).unwrap();
        let disk = match disk {
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
                kodo_tests_support::skip::skip("no direct access to files here");
                return;
            }
            disk => disk.unwrap(),
        };
        let mut page = Page::new();
        page.0[..4].copy_from_slice(b"kodo");
        disk.write(1, &page).unwrap();
        assert_eq!(disk.read(0).unwrap().0, [7; PAGE]);
        assert_eq!(disk.read(1).unwrap().0, page.0);
        assert!(disk.read(2).is_err(), "there are two");
        assert_eq!(disk.size().unwrap(), 2 * PAGE as u64);
        disk.write_all(0, &[Page::of(b"a"), Page::of(b"b")]).unwrap();
        assert_eq!([0, 1].map(|n| disk.read(n).unwrap().0[0]), *b"ab");
        let mut both = [Page::new(), Page::new()];
        disk.read_all(0, &mut both).unwrap();
        assert_eq!(both.each_ref().map(|page| page.0[0]), *b"ab");
        assert!(disk.read_all(1, &mut both).is_err());
    }
}
