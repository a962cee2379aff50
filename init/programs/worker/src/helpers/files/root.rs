//! Makes a service's root from its index and the store.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File, Permissions};
use std::io::{Error, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use kodo_sealed::files::Id;
use kodo_sealed::root::{Attributes, Item, ItemKind};
use kodo_sys::Result;
use kodo_sys::beneath::ConfinedDir;

use super::room;
use super::store::Store;

pub(super) fn read_index(path: &Path) -> Result<Vec<Item>> {
    kodo_sealed::bundle::whole(&fs::read(path)?)
        .ok_or_else(|| Error::other("the index of a root is damaged"))
}

/// Whether a regular file has these attributes.
pub(super) fn has_attributes(path: &Path, wanted: Attributes) -> bool {
    fs::symlink_metadata(path).is_ok_and(|file| {
        file.is_file()
            && file.mode() & 0o7777 == wanted.mode
            && (file.uid(), file.gid()) == wanted.owner
            && file.mtime() == i64::from(wanted.modified)
    })
}

/// Creates `directory` and the `items` in it. No item can escape the directory: its path must not
/// exist yet, and its parent must be a directory that this call has created.
pub(super) fn create(directory: &Path, items: &[Item], store: &Store) -> Result<()> {
    fs::create_dir(directory)?;
    let mut builder = RootBuilder {
        directory,
        store,
        copies: HashMap::new(),
        copied: 0,
        free: room::free_memory(directory)?,
    };
    let mut parents = HashSet::from([Path::new("")]);
    for item in items {
        let path = Path::new(&item.path);
        let added = match path.file_name().and(path.parent()) {
            Some(parent) if parents.contains(parent) => builder.add(item),
            _ => Err(ErrorKind::InvalidInput.into()),
        };
        added.map_err(|error| Error::new(error.kind(), format!("/{}: {error}", item.path)))?;
        parents.extend((item.kind == ItemKind::Directory).then_some(path));
    }
    Ok(())
}

struct RootBuilder<'a> {
    directory: &'a Path,
    store: &'a Store,
    /// Files that had to be copied instead of hard-linked, because the file in the store is in use
    /// with other attributes.
    copies: HashMap<(Id, Attributes), PathBuf>,
    /// The bytes of memory that the copies occupy. They must not exceed `free`.
    copied: u64,
    free: u64,
}

impl RootBuilder<'_> {
    /// Creates one item. A regular file becomes a hard link into the store if possible, else a
    /// copy.
    fn add(&mut self, Item { path, attributes, kind }: &Item) -> Result<()> {
        let place = self.directory.join(path);
        match kind {
            ItemKind::Directory => fs::create_dir(&place)?,
            ItemKind::Symlink(target) => return symlink(target, place),
            ItemKind::Fifo => ConfinedDir::open(self.directory)?.fifo(Path::new(path))?,
            ItemKind::File(id, size) => {
                let source = self
                    .copies
                    .get(&(*id, *attributes))
                    .cloned()
                    .unwrap_or_else(|| self.store.path(id));
                if has_attributes(&source, *attributes) {
                    return fs::hard_link(source, place);
                }
                let mut file = File::open(&source)?;
                if file.metadata()?.nlink() == 1 {
                    fs::hard_link(source, &place)?;
                } else {
                    self.copied += room::in_memory(*size);
                    room::require_memory(self.copied, self.free)?;
                    let mut copy = File::create_new(&place)?;
                    std::io::copy(&mut file, &mut copy)?;
                    file = copy;
                    self.copies.insert((*id, *attributes), place.clone());
                }
                file.set_modified(UNIX_EPOCH + Duration::from_secs(attributes.modified.into()))?;
            }
        }
        lchown(&place, Some(attributes.owner.0), Some(attributes.owner.1))?;
        fs::set_permissions(place, Permissions::from_mode(attributes.mode))
    }
}
