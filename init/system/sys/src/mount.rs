//! Mounts pseudo file systems and volumes, and measures how full a file system is.

use std::ffi::{CStr, CString};
use std::path::Path;

use rustix::io::Errno;
use rustix::mount::{MountFlags, MountPropagationFlags, UnmountFlags};

use crate::{Result, ignore_errno};

/// Restrictions of a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MountRestrictions {
    /// No set-uid, no devices, no execution.
    Strict,
    /// No set-uid, no execution; devices work (`/dev`).
    Devices,
}

/// Mounts a file system of type `kind` on `target`, which must exist. If it is already mounted
/// there, that is success.
pub fn mount(kind: &str, target: &Path, options: &str, guard: MountRestrictions) -> Result<()> {
    let flags = match guard {
        MountRestrictions::Strict => MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC,
        MountRestrictions::Devices => MountFlags::NOSUID | MountFlags::NOEXEC,
    };
    let data = CString::new(options)?;
    let mounted = rustix::mount::mount(kind, target, kind, flags, Some(data.as_c_str()));
    ignore_errno(Errno::BUSY, mounted)
}

/// Mounts the file system of a block device: no set-uid, no devices. May block for as long as the
/// disk does.
pub fn mount_device(
    device: &Path,
    kind: &str,
    target: &Path,
    options: &CStr,
    syncs_directories: bool,
) -> Result<()> {
    let mut flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOATIME;
    flags.set(MountFlags::DIRSYNC, syncs_directories);
    Ok(rustix::mount::mount(device, target, kind, flags, options)?)
}

/// As [`mount_device`], but nothing can be written or executed.
pub fn mount_read_only(device: &Path, kind: &str, target: &Path, options: &CStr) -> Result<()> {
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC | MountFlags::RDONLY;
    Ok(rustix::mount::mount(device, target, kind, flags, options)?)
}

/// Mounts a directory at `target`, without what is mounted below it.
pub fn bind(directory: &Path, target: &Path) -> Result<()> {
    Ok(rustix::mount::mount_bind(directory, target)?)
}

/// Makes one mount read-only. Other mounts of its file system stay as they are.
pub fn forbid_writes(target: &Path) -> Result<()> {
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC | MountFlags::RDONLY;
    Ok(rustix::mount::mount_remount(target, MountFlags::BIND | flags, c"")?)
}

/// Makes a mount read-only. What is later mounted below it also appears in the [roots](crate::root)
/// that show it.
pub fn publish(target: &Path) -> Result<()> {
    forbid_writes(target)?;
    Ok(rustix::mount::mount_change(target, MountPropagationFlags::SHARED)?)
}

/// Takes a file system out of the tree, if one is mounted there. It is unmounted when its last file
/// is closed.
pub fn detach(target: &Path) -> Result<()> {
    let flags = UnmountFlags::NOFOLLOW | UnmountFlags::DETACH;
    ignore_errno(Errno::INVAL, rustix::mount::unmount(target, flags))
}

/// Unmounts a file system, after everything was written. If none is mounted there, that is success.
pub fn unmount(target: &Path) -> Result<()> {
    match rustix::mount::unmount(target, UnmountFlags::NOFOLLOW) {
        Err(Errno::INVAL | Errno::NOENT) => Ok(()),
        result => Ok(result?),
    }
}

/// Writes all changes of the file system at a path to its disk.
pub fn sync(path: &Path) -> Result<()> {
    Ok(rustix::fs::syncfs(std::fs::File::open(path)?)?)
}

/// Bind-mounts a file over another one, and makes it readable for all. If it is already mounted
/// there, that is success.
pub fn show(file: &Path, at: &Path) -> Result<()> {
    if std::fs::metadata(at)?.len() > 0 {
        return Ok(());
    }
    rustix::fs::chmod(file, rustix::fs::Mode::from_raw_mode(0o444))?;
    Ok(rustix::mount::mount_bind(file, at)?)
}

/// Used percentage of the file system at a path: of its blocks or its inodes, whichever is higher.
/// 0 for a file system without limits.
pub fn used(path: &Path) -> Result<u8> {
    let stats = rustix::fs::statvfs(path)?;
    let percent = |all: u64, free: u64| (all.saturating_sub(free) * 100).checked_div(all);
    let blocks = percent(stats.f_blocks, stats.f_bfree).unwrap_or(0);
    let files = percent(stats.f_files, stats.f_ffree).unwrap_or(0);
    Ok(u8::try_from(blocks.max(files)).unwrap_or(100))
}

/// Raises the limit on the files of the root file system, a tmpfs(5). Each hard link counts as one.
pub fn allow_many_links() -> Result<()> {
    Ok(rustix::mount::mount_remount("/", MountFlags::empty(), "nr_inodes=16m")?)
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_system_without_limits_is_zero_percent_used() {
        assert_eq!(used(Path::new("/proc")).unwrap(), 0);
        assert!(used(Path::new("/")).unwrap() <= 100);
        assert!(used(Path::new("/nowhere")).is_err());
    }
}
