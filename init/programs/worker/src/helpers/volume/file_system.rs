//! The file system of a volume: checked before each mount, and grown to fill its device.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kodo_node::fact::LogClass;
use kodo_settings::volume::FileSystem;
use kodo_sys::clock;
use kodo_sys::mount::{self, MountRestrictions};

use super::tools::{run, run_with_timeout};
use super::{MOUNTED, Outcome, Volume, durable, format, partition};

/// Everybody may create files in the volume's first directory, and remove their own.
pub(super) const MODE: u32 = 0o1777;
/// Time for the last users of a volume to end. The kernel may end them after their processes.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
/// The part of `start_timeout` that a check leaves, for a node that cannot undo a start resets
/// itself.
const AFTER_CHECK: Duration = Duration::from_secs(10);
/// A file system grows at its mount if the device is larger by more bytes than this.
const SLACK: u64 = 32 << 20;
/// Bytes that services may have written and the disks have yet to receive. An unmount waits for
/// them. The kernel's default is a fifth of the memory.
const MAX_DIRTY: u64 = 256 << 20;
const PAUSE: Duration = Duration::from_millis(50);

/// Makes the mount point below which volumes are mounted.
pub(super) fn prepare() -> kodo_sys::Result<()> {
    let directory = Path::new(MOUNTED);
    std::fs::create_dir_all(directory)?;
    mount::mount("tmpfs", directory, "mode=0755,size=64k", MountRestrictions::Strict)
}

/// Bounds the age of data that is not on the disks yet, and the time that an unmount takes.
pub(super) fn limit_dirty_memory() -> kodo_sys::Result<()> {
    std::fs::write("/proc/sys/vm/dirty_expire_centisecs", "200")?;
    std::fs::write("/proc/sys/vm/dirty_writeback_centisecs", "100")?;
    if default_dirty_limit(&std::fs::read_to_string("/proc/meminfo")?) > Some(MAX_DIRTY) {
        std::fs::write("/proc/sys/vm/dirty_background_bytes", (MAX_DIRTY / 4).to_string())?;
        std::fs::write("/proc/sys/vm/dirty_bytes", MAX_DIRTY.to_string())?;
    }
    Ok(())
}

fn default_dirty_limit(meminfo: &str) -> Option<u64> {
    let total = meminfo.strip_prefix("MemTotal:")?.split_ascii_whitespace().next()?;
    Some(total.parse::<u64>().ok()? * 1024 / 5)
}

/// The directory where a volume is mounted.
pub(crate) fn mount_point(volume: &str) -> PathBuf {
    Path::new(MOUNTED).join(volume)
}

/// Checks and mounts a volume that this node alone may write to. Returns whether it should
/// [`grow`].
pub(super) fn mount(device: &Path, kind: FileSystem, volume: &Volume) -> Outcome<bool> {
    let timeout = volume.start_timeout.saturating_sub(AFTER_CHECK);
    let deadline = clock::boottime() + timeout;
    let with_remedy = |why| format!("{why}. Try `kodo volume {} repair`", volume.name);
    let found = format::ensure(device, kind, |text| volume.log(LogClass::INFO, text))?;
    if found.sector < partition::sector_size(device) {
        return Err(kodo_node::io::MirrorProblem::SectorSize.text().to_owned());
    }
    if kind == FileSystem::Ext4
        && let Some(repair) = run_e2fsck(device, timeout).map_err(with_remedy)?
    {
        volume.log(LogClass::INFO, &format!("e2fsck repaired the file system: {repair}"));
    }
    let place = mount_point(&volume.name);
    let mounted = || {
        std::fs::create_dir_all(&place)?;
        volume.mapping.map(device)?;
        let options = if kind == FileSystem::Ext4 { c"commit=2" } else { c"" };
        // XFS ignores the inode's flag when it renames or removes a file.
        let syncs_directories = kind == FileSystem::Xfs && !volume.durable.is_empty();
        let mapped = volume.mapping.path();
        mount::mount_device(&mapped, kind.name(), &place, options, syncs_directories)?;
        if kind == FileSystem::Xfs {
            std::fs::write("/proc/sys/fs/xfs/xfssyncd_centisecs", "200")?;
        }
        // A file system that was made for a user stays as it is.
        match std::fs::metadata(&place)?.uid() {
            0 => std::fs::set_permissions(&place, PermissionsExt::from_mode(MODE)),
            _ => Ok(()),
        }
    };
    mounted()
        .map_err(|error| with_remedy(format!("{} cannot be mounted: {error}", kind.name())))?;
    volume.archives.mounted(volume, deadline)?;
    Ok(partition::size(device).saturating_sub(found.size) > SLACK)
}

/// Unmounts a volume. `release` gives its device up, and fails while that is in use.
pub(super) fn unmount(volume: &Volume, release: impl Fn() -> Outcome) -> Outcome {
    volume.archives.unmounting();
    let end = clock::boottime() + RELEASE_TIMEOUT;
    loop {
        let unmounted = durable::detach(volume)
            .and_then(|()| mount::unmount(&mount_point(&volume.name)))
            .and_then(|()| volume.mapping.remove())
            .map_err(|error| error.to_string());
        match unmounted.and_then(|()| release()) {
            Err(_) if clock::boottime() < end => clock::sleep(PAUSE),
            done => return done.map_err(|why| format!("it cannot be unmounted: {why}")),
        }
    }
}

/// Lets a mounted file system fill its device, and logs the result.
pub(super) fn grow(device: &Path, kind: FileSystem, volume: &Volume) {
    let (program, path) = match kind {
        FileSystem::Ext4 => ("usr/sbin/resize2fs", volume.mapping.path()),
        FileSystem::Xfs => ("usr/sbin/xfs_growfs", mount_point(&volume.name)),
    };
    let mapped = volume.mapping.map(device).map_err(|error| error.to_string());
    let grown = mapped.and_then(|()| run(program, &[&path.to_string_lossy()]));
    let size = kodo_api::Bytes(partition::size(device));
    match grown {
        Ok(()) => volume.log(LogClass::INFO, &format!("its file system has {size} now")),
        Err(why) => volume.alert(&format!("its file system has not grown: {why}")),
    }
}

/// Repairs what a loss of power leaves behind, and returns the first repair. XFS does that by
/// itself.
fn run_e2fsck(device: &Path, timeout: Duration) -> Outcome<Option<String>> {
    /// e2fsck has left errors, or could not work.
    const FAILED: i32 = !3;
    let device = &*device.to_string_lossy();
    let ended = run_with_timeout("usr/sbin/e2fsck", &["-p", device], timeout)?;
    // The findings come first; the last lines are general advice.
    let lines = ended
        .lines
        .iter()
        .map(|line| line.trim_start_matches(device).trim_start_matches([':', ' ']));
    let routine =
        |line: &&str| line.ends_with("recovering journal") || line.ends_with("check forced.");
    let findings = lines.filter(|line| !routine(line)).take(2).collect::<Vec<_>>().join(" ");
    match ended.status {
        Some(0) => Ok(None),
        Some(status) if status & FAILED == 0 => Ok(Some(findings)),
        Some(_) => Err(format!("e2fsck failed: {findings}")),
        None => Err(format!(
            "e2fsck did not finish in {} s: raise the volume's `start_timeout`",
            timeout.as_secs()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::helpers::volume::format::tests::Image;

    #[test]
    #[ignore = "needs e2fsprogs and xfsprogs"]
    fn failed_check_reports_the_finding_and_not_the_advice() {
        let Some(image) = Image::formatted(FileSystem::Ext4) else { return };
        assert_eq!(run_e2fsck(image.path(), Duration::MAX), Ok(None));
        for request in ["clri <2>", "ssv state 2"] {
            run("usr/sbin/debugfs", &["-w", "-R", request, &image.path().to_string_lossy()])
                .unwrap();
        }
        let why = run_e2fsck(image.path(), Duration::MAX).unwrap_err();
        assert!(
            why.contains("Root inode is not a directory") && !why.contains("-p options"),
            "{why}"
        );
    }

    #[test]
    fn dirty_memory_is_only_ever_lowered() {
        assert!(default_dirty_limit("MemTotal:       65536000 kB\n") > Some(MAX_DIRTY));
        assert!(default_dirty_limit("MemTotal:         512000 kB\n") < Some(MAX_DIRTY));
    }
}
