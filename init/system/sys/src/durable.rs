//! The inode flag for synchronous writes (`FS_SYNC_FL`, ioctl_iflags(2)). In ext4 and XFS, new
//! files and directories inherit it.

use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{
    AtFlags, Dir, FileType, IFlags, Mode, OFlags, XattrFlags, ioctl_getflags, ioctl_setflags,
};
use rustix::io::Errno;

use crate::{Result, clock};

/// The extended attribute of a file system's top directory that lists its marked directories.
const RECORD: &str = "trusted.kodo.durable";
/// The maximum depth of the recursion. Each level holds two descriptors open.
const DEPTH: usize = 200;

/// Sets or clears the flag of a directory and of everything in it, without following links.
///
/// A directory has the flag only while everything in it does, and is skipped if its flag already
/// has the wanted value. So after `TimedOut`, another call continues setting the flag.
pub fn mark(directory: &Path, is_durable: bool, deadline: Duration) -> Result<()> {
    let top = crate::open(directory, OFlags::DIRECTORY | OFlags::NOFOLLOW)?;
    mark_inode(&top, Some(0), is_durable, deadline)
}

/// Sets or clears the flag recursively. `depth` is a directory's depth, or `None` for a file.
fn mark_inode(
    inode: &OwnedFd,
    depth: Option<usize>,
    is_durable: bool,
    deadline: Duration,
) -> Result<()> {
    let flags = ioctl_getflags(inode)?;
    if flags.contains(IFlags::SYNC) == is_durable {
        return Ok(());
    }
    if clock::boottime() > deadline {
        return Err(ErrorKind::TimedOut.into());
    }
    if !is_durable {
        ioctl_setflags(inode, flags - IFlags::SYNC)?;
    }
    if let Some(depth) = depth.filter(|depth| *depth < DEPTH) {
        for entry in Dir::read_from(inode)? {
            let entry = entry?;
            let name = entry.file_name();
            let depth = match FileType::from_raw_mode(
                rustix::fs::statat(inode, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode,
            ) {
                FileType::Directory if name != c"." && name != c".." => Some(depth + 1),
                FileType::RegularFile => None,
                _ => continue,
            };
            let inner = rustix::fs::openat(
                inode,
                name,
                OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC,
                Mode::empty(),
            )?;
            mark_inode(&inner, depth, is_durable, deadline)?;
        }
    }
    if is_durable {
        ioctl_setflags(inode, flags | IFlags::SYNC)?;
    }
    Ok(())
}

/// Reads the list of directories that [`record`] has stored.
pub fn recorded(top: &Path) -> Result<Vec<String>> {
    let mut list = vec![0; 64 << 10];
    let length = match rustix::fs::getxattr(top, RECORD, &mut list[..]) {
        Err(Errno::NODATA | Errno::OPNOTSUPP) => 0,
        length => length?,
    };
    Ok(String::from_utf8_lossy(&list[..length]).lines().map(str::to_owned).collect())
}

/// Stores the list of `directories` in an extended attribute of `top`, their file system's root.
pub fn record(top: &Path, directories: &[String]) -> Result<()> {
    let list: String = directories.iter().map(|directory| directory.clone() + "\n").collect();
    Ok(rustix::fs::setxattr(top, RECORD, list.as_bytes(), XattrFlags::empty())?)
}
