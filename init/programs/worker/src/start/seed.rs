//! Gives a `persistent` directory its first content.

use std::fs::{self, File};
use std::io::Result;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

/// The name of a marker file that exists until the copy is complete and on the disk.
const UNFINISHED: &str = ".kodo-unfinished";

/// Creates `target`, and copies `seed` into it unless `target` already has files. Resumes an
/// interrupted copy.
pub(super) fn fill(seed: &Path, target: &Path) -> Result<()> {
    fs::create_dir_all(target)?;
    let marker = target.join(UNFINISHED);
    let is_done = || !seed.exists() || (has_files(target) && !marker.exists());
    if is_done() {
        return Ok(());
    }
    // A service and a command may start at once.
    let directory = File::open(target)?;
    directory.lock()?;
    if is_done() {
        return Ok(());
    }
    eprintln!("persistent: copying the initial content to {}", target.display());
    File::create(&marker)?;
    directory.sync_all()?;
    copy(seed, target)?;
    kodo_sys::mount::sync(target)?;
    fs::remove_file(marker)?;
    directory.sync_all()
}

/// Whether `directory` contains a file at any depth, or cannot be read. Empty subdirectories do not
/// count, because the node creates the durable ones in advance.
fn has_files(directory: &Path) -> bool {
    let is_empty = |entry: fs::DirEntry| {
        entry.file_type().is_ok_and(|kind| kind.is_dir()) && !has_files(&entry.path())
    };
    !fs::read_dir(directory).is_ok_and(|mut entries| entries.all(|entry| entry.is_ok_and(is_empty)))
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    let metadata = from.symlink_metadata()?;
    if metadata.is_dir() {
        fs::create_dir_all(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name))?;
        }
    } else if metadata.is_symlink() && !to.is_symlink() {
        symlink(fs::read_link(from)?, to)?;
    } else if metadata.is_file() {
        // Use a single write, because in a durable directory each write waits for both replicas.
        let content = fs::read(from)?;
        if !fs::read(to).is_ok_and(|copied| copied == content) {
            fs::write(to, content)?;
        }
        fs::set_permissions(to, PermissionsExt::from_mode(metadata.permissions().mode() | 0o200))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_or_unfinished_directory_is_filled() {
        let home = tempfile::tempdir().unwrap();
        let [seed, target] = ["seed", "target"].map(|name| home.path().join(name));
        fs::create_dir_all(seed.join("pages")).unwrap();
        fs::write(seed.join("pages/start"), "first").unwrap();
        symlink("pages/start", seed.join("link")).unwrap();
        fs::create_dir_all(target.join("uploads")).unwrap();
        let filled =
            || fill(&seed, &target).and_then(|()| fs::read_to_string(target.join("link"))).unwrap();
        assert_eq!(filled(), "first");
        fs::write(target.join("pages/start"), "edited").unwrap();
        assert_eq!(filled(), "edited");
        File::create(target.join(UNFINISHED)).unwrap();
        assert_eq!(filled(), "first");
        assert!(!target.join(UNFINISHED).exists());
    }
}
