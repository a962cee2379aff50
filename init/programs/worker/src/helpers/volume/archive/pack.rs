//! Writes files as a tar archive, in the format of GNU tar.

use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Error, ErrorKind, Result, Write};
use std::mem::ManuallyDrop;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use kodo_sealed::archive::{Paths, Summary, listed};
use tar::{Builder, EntryType, Header};

use crate::helpers::volume::own_files::is_reserved;

const BLOCK: u64 = 512;

/// About the size of the archive.
pub(super) fn size(root: &Path, paths: &Paths) -> Result<u64> {
    let mut bytes = 0_u64;
    walk(root, paths, |_, found| {
        // The content of a file with several names is stored once.
        let share = found.len().next_multiple_of(BLOCK) / found.nlink().max(1);
        let content = if found.is_file() { share } else { 0 };
        bytes = bytes.saturating_add(BLOCK + content);
        Ok(())
    })?;
    Ok(bytes)
}

/// The number of files, directories and links.
pub(super) fn count(root: &Path) -> Result<u64> {
    let mut entries = 0;
    walk(root, &Paths::all(), |_, _| {
        entries += 1;
        Ok(())
    })?;
    Ok(entries)
}

/// Writes the archive. The files must not change meanwhile.
pub(super) fn pack(root: &Path, paths: &Paths, out: impl Write) -> Result<Summary> {
    if let Some(path) = paths.iter().find(|path| root.join(path).symlink_metadata().is_err()) {
        return Err(Error::other(format!("the volume has no {}", path.display())));
    }
    // Dropped after an error, it would end the archive as if that were complete.
    let mut archive = ManuallyDrop::new(Builder::new(out));
    let mut first_names = HashMap::<u64, PathBuf>::new();
    let mut entries = 0;
    walk(root, paths, |name, found| {
        let mut header = Header::new_gnu();
        header.set_metadata(found);
        header.set_mode(found.mode() & 0o7777);
        if found.is_symlink() {
            archive.append_link(&mut header, name, fs::read_link(root.join(name))?)?;
        } else if found.is_dir() {
            archive.append_data(&mut header, name, io::empty())?;
        } else if let Some(first) = first_names.get(&found.ino()).filter(|_| found.nlink() > 1) {
            header.set_entry_type(EntryType::Link);
            header.set_size(0);
            archive.append_link(&mut header, name, first)?;
        } else {
            archive.append_data(&mut header, name, File::open(root.join(name))?)?;
            if found.nlink() > 1 {
                first_names.insert(found.ino(), name.to_owned());
            }
        }
        entries += 1;
        Ok(())
    })?;
    ManuallyDrop::into_inner(archive).into_inner()?.flush()?;
    Ok(Summary { entries, changed: false })
}

/// Writes the path and the size of each file and link.
pub(super) fn list(root: &Path, paths: &Paths, mut out: impl Write) -> Result<Summary> {
    walk(root, paths, |name, found| {
        if found.is_dir() { Ok(()) } else { out.write_all(&listed(name, found.len())) }
    })?;
    out.flush().map(|()| Summary::default())
}

/// Visits each file, directory and symbolic link at `paths`, and their parents. A directory comes
/// before its content. What is removed meanwhile is left out.
fn walk(
    root: &Path,
    paths: &Paths,
    mut visit: impl FnMut(&Path, &Metadata) -> Result<()>,
) -> Result<()> {
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        let entries = unless_removed(&directory, fs::read_dir(root.join(&directory)))?;
        for entry in entries.into_iter().flatten() {
            let Some(entry) = unless_removed(&directory, entry)? else { break };
            let name = directory.join(entry.file_name());
            let Some(found) = unless_removed(&name, entry.metadata())? else { continue };
            let is_special = !(found.is_file() || found.is_dir() || found.is_symlink());
            if is_special || is_reserved(name.as_os_str()) || !paths.touch(&name) {
                continue;
            }
            unless_removed(&name, visit(&name, &found))?;
            if found.is_dir() {
                directories.push(name);
            }
        }
    }
    Ok(())
}

fn unless_removed<T>(name: &Path, result: Result<T>) -> Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::other(format!("{name:?} cannot be exported: {error}"))),
    }
}
