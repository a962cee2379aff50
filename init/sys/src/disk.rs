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
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::OFlags;

use crate::Result;

/// Size of a page in bytes.
pub const PAGE: usize = 4096;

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

    /// Reads the page with this number.
    pub fn read(&self, number: u32) -> Result<Page> {
        self.read_around(offset(number))
    }

    /// Writes the page with this number. Returns when it is on the disk.
    pub fn write(&self, number: u32, page: &Page) -> Result<()> {
        self.write_around(offset(number), page)
    }

    /// Reads the page that contains the byte at this offset. Page numbers end at 16 TiB.
    pub fn read_around(&self, offset: u64) -> Result<Page> {
        let mut page = Page::new();
        self.0.read_exact_at(&mut page.0, offset - offset % PAGE as u64)?;
        Ok(page)
    }

    /// Writes the page that contains the byte at this offset. Returns when it is on the disk.
    pub fn write_around(&self, offset: u64, page: &Page) -> Result<()> {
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

/// The bytes that an unprivileged user can still write to the file system at a path, and the used
/// percentage of such a user's blocks or of the inodes, whichever is higher.
pub fn space(path: &Path) -> Result<(u64, u8)> {
    let found = rustix::fs::statvfs(path)?;
    let share = |used: u64, free: u64| (used * 100).checked_div(used + free).unwrap_or(0);
    let blocks = share(found.f_blocks.saturating_sub(found.f_bfree), found.f_bavail);
    let inodes = share(found.f_files.saturating_sub(found.f_ffree), found.f_ffree);
    Ok((found.f_bavail * found.f_frsize, u8::try_from(blocks.max(inodes)).unwrap_or(100)))
}

fn offset(number: u32) -> u64 {
    u64::from(number) * PAGE as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs direct I/O"]
    fn pages_are_written_and_read_apart() {
        let path = std::env::temp_dir().join(format!("kodo-disk-{}", std::process::id()));
        std::fs::write(&path, [7; 2 * PAGE]).unwrap();
        let disk = Disk::open(&path);
        std::fs::remove_file(&path).unwrap();
        let disk = match disk {
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
                kodo_tests_skip::skip("no direct access to files here");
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
