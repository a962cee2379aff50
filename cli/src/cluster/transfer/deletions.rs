//! What an import or a restore would delete: the files of the volume, compared with the new ones.

use std::collections::{BTreeMap, HashSet};
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Seek as _};
use std::path::{Path, PathBuf};

use kodo_api::Bytes;
use kodo_sealed::archive::{Paths, unpacked_path};
use kodo_sealed::tar::Tar;

use crate::output::table::table;

/// Further entries at the top of the volume share one row.
const MAX_ROWS: usize = 20;

/// The unit in which a volume stores files.
const BLOCK: u64 = 4096;
/// A tar archive ends with two blocks of zeros.
const TAR_TRAILER_BYTES: u64 = 1024;

/// About the bytes that a file of this size takes on a volume.
pub(super) fn space_needed(size: u64) -> u64 {
    size.max(1).next_multiple_of(BLOCK)
}

/// The new files, directories and links.
#[derive(Default)]
pub(crate) struct IncomingFiles {
    paths: HashSet<PathBuf>,
    space_needed: u64,
}

impl IncomingFiles {
    pub(crate) fn add(&mut self, path: PathBuf, size: u64) {
        self.paths.insert(path);
        self.space_needed = self.space_needed.saturating_add(space_needed(size));
    }

    /// Reads the headers at `paths`, and rewinds the file. `None` for a pipe.
    pub(crate) fn of_archive(
        archive: &mut File,
        paths: &Paths,
    ) -> io::Result<Option<IncomingFiles>> {
        let file = archive.metadata()?;
        if !file.is_file() {
            return Ok(None);
        }
        let start = archive.stream_position()?;
        let mut names = IncomingFiles::default();
        let mut end = 0;
        for entry in Tar::new(&*archive).entries_with_seek()? {
            let entry = entry?;
            end = entry.raw_file_position() + entry.header().entry_size()?;
            let path = unpacked_path(&entry.path()?);
            if paths.contain(&path) {
                names.add(path, entry.header().entry_size()?);
            }
        }
        if end + TAR_TRAILER_BYTES > file.len() {
            return Err(io::Error::other("it is truncated"));
        }
        archive.seek(io::SeekFrom::Start(start))?;
        Ok(Some(names))
    }

    /// About the bytes that they need on a volume, with 2 % for the file system's own data.
    pub(super) fn space_needed(&self) -> u64 {
        self.space_needed.saturating_add(self.space_needed / 50)
    }

    /// The first of the named paths under which there is no new file.
    pub(super) fn first_missing<'p>(&self, paths: &'p Paths) -> Option<&'p Path> {
        let is_missing = |path: &&Path| !self.paths.iter().any(|name| name.starts_with(path));
        paths.iter().filter(|_| !paths.is_all()).find(is_missing)
    }
}

/// The files at or below one row's path.
#[derive(Clone, Copy, Default)]
struct FileCounts {
    files: u64,
    bytes: u64,
    /// Files that are not among the new ones.
    lost: u64,
}

impl FileCounts {
    fn add(&mut self, other: FileCounts) {
        self.files += other.files;
        self.bytes += other.bytes;
        self.lost += other.lost;
    }

    fn row(self, name: String, source: &str, is_compared: bool) -> Vec<String> {
        let absent = format!("NOT IN THE {}", source.to_uppercase());
        let outcome = match self.lost {
            _ if !is_compared => String::new(),
            0 => format!("replaced by the {source}'s"),
            lost if lost == self.files => absent,
            lost => format!("{lost} of them {absent}"),
        };
        let files = if self.files == 1 { "file" } else { "files" };
        vec![name, format!("{} {files}", self.files), Bytes(self.bytes).to_string(), outcome]
    }
}

/// Describes the loss of the `files` of a volume, which have these paths and sizes. `source` says
/// where the `new` ones come from.
pub(super) fn describe<'a>(
    volume: &str,
    paths: &Paths,
    files: impl Iterator<Item = (&'a Path, u64)>,
    source: &str,
    new: Option<&IncomingFiles>,
) -> String {
    let mut counts = BTreeMap::<OsString, FileCounts>::new();
    for (path, bytes) in files {
        let Some(named) = paths.iter().find(|named| path.starts_with(named)) else { continue };
        let first = path.iter().next().unwrap_or_default();
        let mut top = if paths.is_all() { first } else { named.as_os_str() }.to_owned();
        if top != path {
            top.push("/");
        }
        let lost = new.is_some_and(|names| !names.paths.contains(path)).into();
        counts.entry(top).or_default().add(FileCounts { files: 1, bytes, lost });
    }
    if counts.is_empty() {
        return format!("{volume} has no files that this would delete.\n");
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(count.lost));
    let others = counts.split_off(counts.len().min(MAX_ROWS));
    let mut rest = FileCounts::default();
    others.iter().for_each(|(_, count)| rest.add(*count));
    let rest = (!others.is_empty()).then(|| (format!("{} more", others.len()), rest));
    // Services choose the names, so control characters are escaped.
    let named = counts
        .iter()
        .map(|(name, count)| (name.to_string_lossy().escape_debug().to_string(), *count));
    let rows = named.chain(rest).map(|(name, count)| count.row(name, source, new.is_some()));
    let unknown = if new.is_some() {
        ""
    } else {
        "Whether the archive has them is unknown, because it is a pipe.\n"
    };
    let which = if paths.is_all() { "all" } else { "these" };
    format!("This deletes {which} files of {volume}:\n{}{unknown}", table(rows))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn files_that_the_archive_lacks_come_first() {
        let home = tempfile::tempdir().unwrap();
        let script = "mkdir db media; touch db/table media/old; tar -cf a.tar ./db ./media";
        let made = Command::new("sh").args(["-ec", script]).current_dir(&home).status();
        assert!(made.unwrap().success());
        let mut archive = File::open(home.path().join("a.tar")).unwrap();
        let names = IncomingFiles::of_archive(&mut archive, &Paths::all()).unwrap();
        assert_eq!(archive.stream_position().unwrap(), 0);
        let files = ["db/table", "media/old", "media/new", "note\x1b"]
            .map(|path| (Path::new(path), 5 << 10));
        let text = describe("data", &Paths::all(), files.into_iter(), "archive", names.as_ref());
        let lines: Vec<_> = text
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
        assert_eq!(
            lines[1..],
            [
                "media/ 2 files 10 KiB 1 of them NOT IN THE ARCHIVE",
                "note\\u{1b} 1 file 5 KiB NOT IN THE ARCHIVE",
                "db/ 1 file 5 KiB replaced by the archive's",
            ]
        );
    }
}
