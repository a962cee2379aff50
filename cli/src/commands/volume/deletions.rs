//! What an import would delete: the files of the volume, compared with the names in the archive.

use std::collections::{BTreeMap, HashSet};
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Seek as _};
use std::path::{Component, Path, PathBuf};

use kodo_api::Bytes;
use kodo_sealed::tar::Tar;

use crate::output::table::table;

/// Further entries at the top of the volume share one row.
const ROWS: usize = 20;

/// The names in an archive.
pub(super) struct Names(HashSet<PathBuf>);

impl Names {
    /// Reads the headers, and rewinds the file. `None` for a pipe.
    pub(super) fn of(archive: &mut File) -> io::Result<Option<Names>> {
        if !archive.metadata()?.is_file() {
            return Ok(None);
        }
        let start = archive.stream_position()?;
        let mut tar = Tar::new(&*archive);
        let names = tar.entries_with_seek()?.map(|entry| Ok(relative(&entry?.path()?)));
        let names = Names(names.collect::<io::Result<_>>()?);
        archive.seek(io::SeekFrom::Start(start))?;
        Ok(Some(names))
    }
}

/// The path at which the node unpacks an entry.
fn relative(path: &Path) -> PathBuf {
    path.components().filter(|part| matches!(part, Component::Normal(_))).collect()
}

/// The files at or below one entry at the top of the volume.
#[derive(Clone, Copy, Default)]
struct Count {
    files: u64,
    bytes: u64,
    /// Files that the archive does not have.
    lost: u64,
}

impl Count {
    fn add(&mut self, other: Count) {
        self.files += other.files;
        self.bytes += other.bytes;
        self.lost += other.lost;
    }

    fn row(self, name: String, is_compared: bool) -> Vec<String> {
        let fate = match self.lost {
            _ if !is_compared => String::new(),
            0 => "replaced by the archive's".to_owned(),
            lost if lost == self.files => "NOT IN THE ARCHIVE".to_owned(),
            lost => format!("{lost} of them NOT IN THE ARCHIVE"),
        };
        let files = if self.files == 1 { "file" } else { "files" };
        vec![name, format!("{} {files}", self.files), Bytes(self.bytes).to_string(), fate]
    }
}

/// Describes the loss of the `files` of a volume, which have these paths and sizes.
pub(super) fn describe<'a>(
    volume: &str,
    files: impl Iterator<Item = (&'a Path, u64)>,
    archive: Option<&Names>,
) -> String {
    let mut counts = BTreeMap::<OsString, Count>::new();
    for (path, bytes) in files {
        let mut top = path.iter().next().unwrap_or_default().to_owned();
        if top != path {
            top.push("/");
        }
        let lost = archive.is_some_and(|names| !names.0.contains(path)).into();
        counts.entry(top).or_default().add(Count { files: 1, bytes, lost });
    }
    if counts.is_empty() {
        return format!("{volume} has no files that the import would delete.\n");
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(count.lost));
    let others = counts.split_off(counts.len().min(ROWS));
    let mut rest = Count::default();
    others.iter().for_each(|(_, count)| rest.add(*count));
    let rest = (!others.is_empty()).then(|| (format!("{} more", others.len()), rest));
    // Services choose the names, so control characters are escaped.
    let named = counts
        .iter()
        .map(|(name, count)| (name.to_string_lossy().escape_debug().to_string(), *count));
    let rows = named.chain(rest).map(|(name, count)| count.row(name, archive.is_some()));
    let unknown = if archive.is_some() {
        ""
    } else {
        "Whether the archive has them is unknown, because it is a pipe.\n"
    };
    format!("The import deletes all files of {volume}:\n{}{unknown}", table(rows))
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
        let names = Names::of(&mut archive).unwrap();
        assert_eq!(archive.stream_position().unwrap(), 0);
        let files = ["db/table", "media/old", "media/new", "note\x1b"]
            .map(|path| (Path::new(path), 5 << 10));
        let text = describe("data", files.into_iter(), names.as_ref());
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
