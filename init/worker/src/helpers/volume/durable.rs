//! The directories of a volume in which a write returns only when it is on the disks.
//!
//! Their inodes have a flag, which new files inherit. A file that is renamed into such a directory
//! would have neither the flag nor its data on the disk. So each directory is a mount point: the rename
//! fails with `EXDEV`, and most programs copy the file.
//!
//! All of this runs while the volume's services are down, so no path changes meanwhile.

use std::fs;
use std::io::{Error, ErrorKind, Result};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use kodo_sys::{clock, durable, mount};

use super::file_system::{MODE, place};
use super::{Outcome, Volume};

/// The time limit for clearing the flags in a directory that is no longer durable. Each file takes
/// a synchronous write.
const CLEARING: Duration = Duration::from_secs(5);

/// Makes exactly the configured directories durable, or fails at the deadline.
pub(super) fn attach(volume: &Volume, deadline: Duration) -> Outcome {
    let top = place(&volume.name);
    let attached = || {
        let recorded = durable::recorded(&top)?;
        if recorded != volume.durable {
            for old in
                recorded.iter().filter(|old| !volume.durable.contains(old)).map(|old| top.join(old))
            {
                if is_plain(&old) {
                    // Files that keep the flag are only slower.
                    let _ = durable::mark(&old, false, deadline.min(clock::boottime() + CLEARING));
                }
            }
            durable::record(&top, &volume.durable)?;
        }
        for directory in &volume.durable {
            create(volume, &top, Path::new(directory))?;
            durable::mark(&top.join(directory), true, deadline)?;
            if !directory.is_empty() {
                mount::bind_to_itself(&top.join(directory))?;
            }
        }
        Ok(())
    };
    attached().map_err(|error: Error| match error.kind() {
        ErrorKind::TimedOut => "not all files are marked as `durable` yet: marking continues at the next mount; to allow more time, raise the volume's `start_timeout`".to_owned(),
        _ => format!("`durable` cannot be applied: {error}"),
    })
}

/// Undoes the mounts of [`attach`].
pub(super) fn detach(volume: &Volume) -> Result<()> {
    // The kernel's list needs no access to the disk, and is right after a service has renamed a parent.
    let (mounts, top) = (fs::read_to_string("/proc/self/mounts")?, place(&volume.name));
    let points = mounts
        .lines()
        .rev()
        .filter_map(|line| line.split(' ').nth(1))
        .map(|point| point.replace("\\040", " "));
    let mut inner = points
        .map(std::path::PathBuf::from)
        .filter(|point| point.starts_with(&top) && *point != top);
    inner.try_for_each(|point| mount::unmount(&point))
}

/// Whether `path` is a directory, and none of its components is a symbolic link.
fn is_plain(path: &Path) -> bool {
    path.is_dir() && path.canonicalize().is_ok_and(|real| real == path)
}

/// Creates a directory and its parents, with the permissions of the volume's top.
fn create(volume: &Volume, top: &Path, directory: &Path) -> Result<()> {
    let mut path = top.to_owned();
    for part in directory {
        path.push(part);
        if path.symlink_metadata().is_err() {
            fs::create_dir(&path)?;
            let owner = volume.owners.iter().find(|(own, _)| path.starts_with(top.join(own)));
            let (user, group) = owner.map(|(_, owner)| *owner).unzip();
            std::os::unix::fs::chown(&path, user, group)?;
            fs::set_permissions(&path, PermissionsExt::from_mode(MODE))?;
        } else if !is_plain(&path) {
            return Err(Error::other(format!(
                "{} is a file or a link: name the real directory",
                part.display()
            )));
        }
    }
    Ok(())
}
