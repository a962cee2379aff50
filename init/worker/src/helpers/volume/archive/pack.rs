//! Writes the files of a volume as a tar archive, in the format of GNU tar.
//!
//! Services may change the files meanwhile. The archive is well-formed even then, and the result says so.

use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io::{self, Error, ErrorKind, Read as _, Result, Write};
use std::mem::ManuallyDrop;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use kodo_sealed::archive::{Summary, listed};
use tar::{Builder, EntryType, Header};

use super::staging::is_reserved;

const BLOCK: u64 = 512;

/// The state of all files at one look.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Survey {
    /// About the size of their archive.
    pub(super) bytes: u64,
    /// Changes when a file is written, created, renamed or removed.
    digest: u64,
}

pub(super) fn survey(root: &Path) -> Result<Survey> {
    let mut survey = Survey::default();
    walk(root, |name, found| {
        // The content of a file with several names is stored once.
        let share = found.len().next_multiple_of(BLOCK) / found.nlink().max(1);
        let content = if found.is_file() { share } else { 0 };
        let state = (name, found.ino(), found.len(), found.ctime(), found.ctime_nsec());
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(state);
        survey.bytes = survey.bytes.saturating_add(BLOCK + content);
        survey.digest = survey.digest.wrapping_add(hash);
        Ok(())
    })?;
    Ok(survey)
}

/// Writes the archive. `before` is a survey from just before.
pub(super) fn pack(root: &Path, before: Survey, out: impl Write) -> Result<Summary> {
    // Dropped after an error, it would end the archive as if that were complete.
    let mut archive = ManuallyDrop::new(Builder::new(out));
    let mut first_names = HashMap::<u64, PathBuf>::new();
    let mut entries = 0;
    walk(root, |name, found| {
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
            // The header has the length, whatever happens to the file now.
            let content = File::open(root.join(name))?.chain(io::repeat(0)).take(found.len());
            archive.append_data(&mut header, name, content)?;
            if found.nlink() > 1 {
                first_names.insert(found.ino(), name.to_owned());
            }
        }
        entries += 1;
        Ok(())
    })?;
    ManuallyDrop::into_inner(archive).into_inner()?.flush()?;
    Ok(Summary { entries, changed: survey(root)? != before })
}

/// Writes the path and the size of each file and link.
pub(super) fn list(root: &Path, mut out: impl Write) -> Result<Summary> {
    walk(
        root,
        |name, found| {
            if found.is_dir() { Ok(()) } else { out.write_all(&listed(name, found.len())) }
        },
    )?;
    out.flush().map(|()| Summary::default())
}

/// Visits each file, directory and symbolic link, a directory before its content. What is removed
/// meanwhile is left out.
fn walk(root: &Path, mut visit: impl FnMut(&Path, &Metadata) -> Result<()>) -> Result<()> {
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        let entries = unless_removed(&directory, fs::read_dir(root.join(&directory)))?;
        for entry in entries.into_iter().flatten() {
            let Some(entry) = unless_removed(&directory, entry)? else { break };
            let name = directory.join(entry.file_name());
            let Some(found) = unless_removed(&name, entry.metadata())? else { continue };
            let is_special = !(found.is_file() || found.is_dir() || found.is_symlink());
            if is_special || is_reserved(name.as_os_str()) {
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
