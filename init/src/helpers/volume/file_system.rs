//! The file system of a volume: made once, checked before each mount.
//!
//! It is made only if the volume begins empty. A mark in the volume's last page, which a new file
//! system does not use, says that it is being made. After a loss of power at that time it is made
//! again.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kodo_config::cluster::FileSystem;
use kodo_engine::surface::Level;
use kodo_sys::clock;
use kodo_sys::disk::{Disk, Page};
use kodo_sys::mount::{self, Guard};

use super::disk::{begins_empty, pages};
use super::tools::{end, run};
use super::{MOUNTED, Outcome, Volume, partition};

const UNFINISHED: &[u8] = b"kodo: this volume's file system is not complete";
/// Everybody may create files in the volume's first directory, and remove their own.
const MODE: u32 = 0o1777;
/// Time for the last users of a volume to end. The kernel may end them after their processes.
const RELEASED: Duration = Duration::from_secs(10);
/// Time for a check: less than a start may take, for a node that cannot undo a start resets itself.
const CHECKS: Duration = Duration::from_secs(50);
const PAUSE: Duration = Duration::from_millis(50);

/// Makes the mount point below which volumes are mounted.
pub(super) fn prepare() -> kodo_sys::Result<()> {
    let directory = Path::new(MOUNTED);
    std::fs::create_dir_all(directory)?;
    mount::mount("tmpfs", directory, "mode=0755,size=64k", Guard::Strict)
}

/// The directory where a volume is mounted.
pub(crate) fn place(volume: &str) -> PathBuf {
    Path::new(MOUNTED).join(volume)
}

/// Checks and mounts a volume that this node alone may write to.
pub(super) fn mount(device: &Path, kind: FileSystem, volume: &str) -> Result<(), String> {
    let new = is_new(device).map_err(|error| format!("it cannot be read: {error}"))?;
    if new {
        make(device, kind)?;
    } else if kind == FileSystem::Ext4 {
        check(device)?;
    }
    let place = place(volume);
    let mounted = || {
        std::fs::create_dir_all(&place)?;
        mount::mount_device(device, kind.name(), &place)?;
        // A file system that was made for a user stays as it is.
        match std::fs::metadata(&place)?.uid() {
            0 => std::fs::set_permissions(&place, PermissionsExt::from_mode(MODE)),
            _ => Ok(()),
        }
    };
    mounted().map_err(|error| format!("{} cannot be mounted: {error}", kind.name()))
}

/// Unmounts a volume. `release` gives its device up, and fails while that is in use.
pub(super) fn unmount(volume: &str, release: impl Fn() -> Outcome) -> Outcome {
    let end = clock::boottime() + RELEASED;
    loop {
        let unmounted = mount::unmount(&place(volume)).map_err(|error| error.to_string());
        match unmounted.and_then(|()| release()) {
            Err(_) if clock::boottime() < end => clock::sleep(PAUSE),
            done => return done.map_err(|why| format!("it cannot be unmounted: {why}")),
        }
    }
}

/// Lets a mounted file system fill its device, and logs the result.
pub(super) fn grow(device: &Path, kind: FileSystem, volume: &Volume) {
    let grown = match kind {
        FileSystem::Ext4 => run("usr/sbin/resize2fs", &[&device.to_string_lossy()]),
        FileSystem::Xfs => run("usr/sbin/xfs_growfs", &[&place(&volume.name).to_string_lossy()]),
    };
    let size = kodo_api::Bytes(partition::size(device));
    match grown {
        Ok(()) => volume.log(Level::Info, &format!("its file system has {size} now")),
        Err(why) => volume.alert(&format!("its file system has not grown: {why}")),
    }
}

/// Whether the volume has no complete file system, and never had one.
fn is_new(device: &Path) -> kodo_sys::Result<bool> {
    let disk = Disk::open(device)?;
    Ok(disk.read(pages(&disk)? - 1)?.0.starts_with(UNFINISHED) || begins_empty(&disk)?)
}

fn make(device: &Path, kind: FileSystem) -> Result<(), String> {
    let mark = |page: &Page| {
        let disk = Disk::open(device)?;
        disk.write(pages(&disk)? - 1, page)
    };
    let mark = |page: &Page| mark(page).map_err(|error| format!("it cannot be written: {error}"));
    mark(&Page::of(UNFINISHED))?;
    let path = &*device.to_string_lossy();
    match kind {
        // Without `nodiscard` the mark would be lost.
        FileSystem::Ext4 => {
            run("usr/sbin/mke2fs", &["-q", "-F", "-t", "ext4", "-E", "nodiscard", path])?;
        }
        FileSystem::Xfs => run("usr/sbin/mkfs.xfs", &["-q", "-f", "-K", path])?,
    }
    mark(&Page::new())
}

/// Repairs what a loss of power leaves behind. XFS does that by itself.
fn check(device: &Path) -> Result<(), String> {
    /// e2fsck has left errors, or could not work.
    const FAILED: i32 = !3;
    let ended = end("usr/sbin/e2fsck", &["-p", &device.to_string_lossy()], "", CHECKS)?;
    match ended.status {
        Some(status) if status & FAILED == 0 => Ok(()),
        None => {
            Err("its file system needs a long check: run e2fsck from another system".to_owned())
        }
        _ => Err(format!("its file system has errors: {}", ended.last)),
    }
}
