//! The steps that put imported or restored files in the place of a volume's own.
//!
//! The name of the directory with the new files records the progress, so that the next mount can
//! finish after a failure at any point:
//!
//! | name | meaning |
//! | --- | --- |
//! | `work/new` | the new files are arriving; the old ones are untouched |
//! | `ready` | the new files are complete and on the disk; the old ones are moving to `old` |
//! | `arriving` | the old files are gone; the new ones are moving to the top |
//! | `ready-paths` | as `ready`, but only the files that `paths` lists are replaced, one by one |
//!
//! At last `old` moves to `work`, where everything may be removed.
//!
//! Without room for both, the old files are erased first. The file `erased` lists them until they
//! are replaced, and keeps the services down.

use std::fs::{self, File};
use std::io::{Error, ErrorKind, Result};
use std::path::{Path, PathBuf};

use kodo_sealed::archive::{NEW, Paths};
use kodo_settings::volume::OWN_DIRECTORY;

use crate::helpers::volume::durable::obstacle;
use crate::helpers::volume::own_files::{OwnFiles, create_directory, is_reserved};

const PATHS: &str = "paths";
const ERASED: &str = "erased";

pub(super) struct Staging {
    volume: PathBuf,
    own: OwnFiles,
}

impl Staging {
    pub(super) fn find(volume: &Path) -> Option<Staging> {
        Some(Staging { volume: volume.to_owned(), own: OwnFiles::find(volume)? })
    }

    pub(super) fn create(volume: &Path) -> Result<Staging> {
        let staging = Staging { volume: volume.to_owned(), own: OwnFiles::create(volume)? };
        create_directory(&staging.workplace())?;
        Ok(staging)
    }

    /// The directory to which the process of an import is confined. The path is valid while this
    /// exists.
    pub(super) fn workplace(&self) -> PathBuf {
        self.own.path("work")
    }

    pub(super) fn has_leftovers(&self) -> bool {
        fs::read_dir(self.workplace()).is_ok_and(|mut entries| entries.next().is_some())
    }

    /// What was erased, and has not been replaced yet.
    pub(super) fn erased(&self) -> Result<Option<Paths>> {
        self.read_paths(ERASED)
    }

    /// Moves old files to the workplace, whose content may be removed.
    pub(super) fn erase(&self, paths: &Paths) -> Result<()> {
        let all = self.erased()?.map_or_else(|| paths.clone(), |earlier| earlier.union(paths));
        self.own.write(ERASED, &serde_json::to_string(&all)?)?;
        let old = self.workplace().join(format!("{ERASED}-{}", kodo_sys::machine::unique()?));
        create_directory(&old)?;
        if paths.is_all() {
            return move_entries(&self.volume, &old);
        }
        let reachable = paths.iter().filter(|path| !is_behind_link(&self.volume, path));
        for (number, path) in reachable.enumerate() {
            move_if_present(&self.volume.join(path), &old.join(number.to_string()))?;
        }
        Ok(())
    }

    /// Why the new files cannot replace `paths`, with these `durable` directories.
    pub(super) fn reason_to_refuse(&self, paths: &Paths, durable: &[String]) -> Option<String> {
        let new = self.workplace().join(NEW);
        for path in paths.iter().filter(|_| !paths.is_all()) {
            if is_behind_link(&new, path) || new.join(path).symlink_metadata().is_err() {
                return Some(format!("{} is not among the new files", path.display()));
            }
            if is_behind_link(&self.volume, path) {
                return Some(format!("a parent of {} is a link or a file", path.display()));
            }
        }
        let path = durable.iter().find_map(|directory| obstacle(&new, Path::new(directory)))?;
        Some(format!(
            "{} is a link or a file in the archive, but `durable` needs a directory there",
            path.display()
        ))
    }

    /// Decides that the new files replace the old ones. They must be on the disk.
    pub(super) fn commit(&self, paths: &Paths) -> Result<()> {
        let new = self.workplace().join(NEW);
        if !fs::symlink_metadata(&new)?.is_dir() {
            return Err(ErrorKind::NotADirectory.into());
        }
        if paths.is_all() {
            return self.own.rename(&new, "ready");
        }
        self.own.write(PATHS, &serde_json::to_string(paths)?)?;
        self.own.rename(&new, "ready-paths")
    }

    /// Replaces the old files, if that was decided. Returns whether it was.
    pub(super) fn finish(&self) -> Result<bool> {
        let [ready, arriving, ready_paths, old] =
            ["ready", "arriving", "ready-paths", "old"].map(|name| self.own.path(name));
        if ready.try_exists()? {
            create_directory(&old)?;
            move_entries(&self.volume, &old)?;
            self.own.rename(&ready, "arriving")?;
        }
        let replaced = if arriving.try_exists()? {
            move_entries(&arriving, &self.volume)?;
            Some((Paths::all(), arriving))
        } else if ready_paths.try_exists()? {
            let paths = self.read_paths(PATHS)?.ok_or(ErrorKind::NotFound)?;
            create_directory(&old)?;
            for (number, path) in paths.iter().enumerate() {
                self.replace(path, &ready_paths, &old.join(number.to_string()))?;
            }
            Some((paths, ready_paths))
        } else {
            None
        };
        if let Some((paths, rest)) = &replaced {
            self.forget_erased(paths)?;
            // No old file has this name.
            self.own.rename(rest, &format!("old/{OWN_DIRECTORY}"))?;
        }
        if old.try_exists()? {
            self.own.rename(&old, "work/old")?;
        }
        Ok(replaced.is_some())
    }

    /// Moves `path` from `ready` to the volume, unless that is done. The old file moves to `aside`.
    fn replace(&self, path: &Path, ready: &Path, aside: &Path) -> Result<()> {
        if ready.join(path).symlink_metadata().is_err() {
            return Ok(());
        }
        if is_behind_link(ready, path) || is_behind_link(&self.volume, path) {
            return Err(Error::other(format!("a parent of {} is a link", path.display())));
        }
        move_if_present(&self.volume.join(path), aside)?;
        // A parent that the volume lacks arrives with its owner and mode.
        let is_missing = |part: &&Path| self.volume.join(part).symlink_metadata().is_err();
        let moved = path.ancestors().take_while(is_missing).last().unwrap_or(path);
        let target = self.volume.join(moved);
        fs::rename(ready.join(moved), &target)?;
        File::open(target.parent().unwrap_or(&self.volume))?.sync_all()
    }

    fn forget_erased(&self, replaced: &Paths) -> Result<()> {
        match self.erased()?.map(|erased| erased.without(replaced)) {
            Some(Some(rest)) => self.own.write(ERASED, &serde_json::to_string(&rest)?),
            Some(None) => self.own.remove(ERASED),
            None => Ok(()),
        }
    }

    fn read_paths(&self, name: &str) -> Result<Option<Paths>> {
        self.own.read(name)?.map(|text| Ok(serde_json::from_str(&text)?)).transpose()
    }
}

/// Whether a parent of `path` below `top` is not a directory. A link there could lead out of `top`.
fn is_behind_link(top: &Path, path: &Path) -> bool {
    path.parent().is_some_and(|parent| obstacle(top, parent).is_some())
}

fn move_if_present(from: &Path, to: &Path) -> Result<()> {
    if from.symlink_metadata().is_ok() { fs::rename(from, to) } else { Ok(()) }
}

fn move_entries(from: &Path, to: &Path) -> Result<()> {
    let names = fs::read_dir(from)?.map(|entry| entry.map(|entry| entry.file_name()));
    for name in names.collect::<Result<Vec<_>>>()?.iter().filter(|name| !is_reserved(name)) {
        fs::rename(from.join(name), to.join(name))?;
    }
    [from, to].iter().try_for_each(|directory| File::open(directory)?.sync_all())
}
