//! The content of services' files, in memory, by its hash.
//!
//! Services' roots have hard links to it, so a file takes memory once, and installing or restoring
//! a site copies nothing. A file counts as present only after its hash was verified.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{Error, ErrorKind, Write as _};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use kodo_sealed::cipher::hex;
use kodo_sealed::files::{Entry, Id, IdHasher, modified};
use kodo_sealed::transfer::{Extent, Range};
use kodo_sys::Result;

/// The extension of a file that is not verified yet.
const PARTIAL: &str = "part";

/// The distinct files of a change.
pub(super) type Wanted = BTreeMap<Id, Entry>;

pub(super) struct Store {
    directory: PathBuf,
    complete: HashSet<Id>,
    /// Files that are being received: the bytes so far, and their hash.
    partial: HashMap<Id, (u64, IdHasher)>,
}

impl Store {
    /// Keeps the complete files of an earlier helper.
    pub(super) fn new(directory: PathBuf) -> Result<Store> {
        fs::create_dir_all(&directory)?;
        let mut store = Store { directory, complete: HashSet::new(), partial: HashMap::new() };
        for path in crate::helpers::children(&store.directory) {
            match id_of(&path) {
                Some(id) => _ = store.complete.insert(id),
                None => fs::remove_file(path)?,
            }
        }
        Ok(store)
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(super) fn path(&self, id: &Id) -> PathBuf {
        self.directory.join(hex(id))
    }

    pub(super) fn has(&self, id: &Id) -> bool {
        self.complete.contains(id)
    }

    /// Adds a file of the image to the store. `link` must hard-link that file to the given path,
    /// and return `false` if the image's file is not available.
    pub(super) fn adopt(&mut self, id: Id, link: impl FnOnce(&Path) -> Result<bool>) -> Result<()> {
        if self.partial.contains_key(&id) {
            self.remove(&id)?;
        }
        if !self.has(&id) && link(&self.path(&id))? {
            self.complete.insert(id);
        }
        Ok(())
    }

    /// The ranges that are still needed.
    pub(super) fn missing(&self, wanted: &Wanted) -> impl Iterator<Item = Range> {
        wanted.values().filter(|entry| !self.has(&entry.id)).map(|entry| {
            let offset = self.partial.get(&entry.id).map_or(0, |(length, _)| *length);
            Range { id: entry.id, offset, length: entry.size.saturating_sub(offset) }
        })
    }

    /// Appends to a file. Ignores bytes that it has already, and bytes after a gap.
    pub(super) fn put(&mut self, entry: &Entry, offset: u64, bytes: &[u8]) -> Result<()> {
        let id = entry.id;
        let path = self.path(&entry.id).with_extension(PARTIAL);
        let length = self.partial.get(&id).map_or(0, |(length, _)| *length);
        let known = length.checked_sub(offset).and_then(|known| usize::try_from(known).ok());
        let Some(new) = known.and_then(|known| bytes.get(known..)).filter(|_| !self.has(&id))
        else {
            return Ok(());
        };
        let append = || {
            let mut file = OpenOptions::new().create(true).append(true).open(&path)?;
            file.set_permissions(Permissions::from_mode(entry.mode & 0o755))?;
            file.write_all(new)?;
            file.set_modified(UNIX_EPOCH + Duration::from_secs(modified(&id).into()))
        };
        if let Err(error) = append() {
            return self.remove(&id).and(Err(error));
        }
        let (_, mut hash) =
            self.partial.remove(&id).unwrap_or_else(|| (0, IdHasher::new(entry.mode)));
        hash.update(new);
        let length = length + new.len() as u64;
        if length < entry.size {
            self.partial.insert(id, (length, hash));
        } else if hash.finish() == id {
            fs::rename(&path, self.path(&id)).inspect_err(|_| _ = fs::remove_file(&path))?;
            self.complete.insert(id);
        } else {
            self.remove(&id)?;
            let text = format!("{}: the content does not match its hash", entry.path);
            return Err(Error::new(ErrorKind::InvalidData, text));
        }
        Ok(())
    }

    /// Removes all files but these.
    pub(super) fn retain(&mut self, used: &HashSet<Id>) -> Result<()> {
        let all = self.complete.iter().chain(self.partial.keys());
        let unused: Vec<Id> = all.filter(|id| !used.contains(*id)).copied().collect();
        unused.iter().try_for_each(|id| self.remove(id))
    }

    fn remove(&mut self, id: &Id) -> Result<()> {
        let ending = if self.complete.remove(id) { "" } else { PARTIAL };
        self.partial.remove(id);
        match fs::remove_file(self.path(id).with_extension(ending)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}

/// The id in the name of a complete file.
fn id_of(path: &Path) -> Option<Id> {
    let pairs = path.file_name()?.as_encoded_bytes().chunks(2);
    let bytes = pairs.map(|pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok());
    bytes.collect::<Option<Vec<u8>>>()?.try_into().ok()
}

/// Reads ranges of complete files from the store in `directory`. Any thread may do that.
pub(super) fn read(directory: &Path, ranges: &[Range]) -> Result<Vec<Extent>> {
    let read = |&Range { id, offset, length }: &Range| {
        let mut bytes = vec![0; usize::try_from(length).map_err(Error::other)?];
        File::open(directory.join(hex(&id)))?.read_exact_at(&mut bytes, offset)?;
        Ok(Extent { id, offset, bytes })
    };
    ranges.iter().map(read).collect()
}
