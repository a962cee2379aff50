//! Tracks the file content that a change needs. A root's files are known only once its index has
//! arrived.

use std::collections::HashSet;
use std::fs;
use std::sync::Arc;

use kodo_sealed::files::{Entry, Id};
use kodo_sealed::root::{CONTENT, Item, ItemKind, index_name};
use kodo_sealed::transfer::{self, Extent, Message, Range};
use kodo_sys::Result;

use super::plan::Plan;
use super::store::{Store, Wanted};
use super::{HostResources, root};

pub(super) struct ChangeSet {
    pub(super) plan: Arc<Plan>,
    pub(super) wanted: Wanted,
    /// The content of the previous versions. Nothing waits for it.
    pub(super) previous_content: Wanted,
    /// The ids of content that the image has, and that therefore need not be stored on disk.
    in_image: HashSet<Id>,
    /// The indexes that have not been read, each with its service.
    unread: Vec<(Id, String)>,
    /// Whether `wanted` has grown since the room for it was checked.
    pub(super) has_grown: bool,
}

impl ChangeSet {
    pub(super) fn new(plan: Plan, in_image: HashSet<Id>) -> ChangeSet {
        let services = || plan.services.iter();
        let files =
            services().flat_map(|service| &service.listing).flat_map(|listing| &listing.entries);
        let entries = files.chain(services().flat_map(|service| &service.index));
        let wanted = entries.map(|entry| (entry.id, entry.clone())).collect();
        let files =
            services().flat_map(|own| &own.spare_listing).flat_map(|listing| &listing.entries);
        let entries = files.chain(services().flat_map(|service| &service.spare_index));
        let previous_content = entries.map(|entry| (entry.id, entry.clone())).collect();
        let unread = services()
            .flat_map(|own| {
                own.index
                    .iter()
                    .chain(&own.spare_index)
                    .map(|index| (index.id, own.service.clone()))
            })
            .collect();
        ChangeSet {
            plan: Arc::new(plan),
            wanted,
            previous_content,
            in_image,
            unread,
            has_grown: true,
        }
    }

    /// Whether all indexes have been read, so that `wanted` lists every file of the change.
    pub(super) fn has_all_indexes(&self) -> bool {
        self.unread.iter().all(|(index, _)| !self.wanted.contains_key(index))
    }

    /// The file with this id, in this change or among the previous versions.
    pub(super) fn entry(&self, id: &Id) -> Option<&Entry> {
        self.wanted.get(id).or(self.previous_content.get(id))
    }

    /// Gives the previous versions up. Returns whether there were any.
    pub(super) fn drop_previous_versions(&mut self) -> bool {
        self.unread.retain(|(index, _)| self.wanted.contains_key(index));
        !std::mem::take(&mut self.previous_content).is_empty()
    }

    /// Builds the request for the next piece of content that the store lacks.
    pub(super) fn next_wanted(&self, store: &Store) -> Message {
        Message::Want(transfer::pieces(store.missing(&self.wanted)).next().unwrap_or_default())
    }

    /// Stores the extents that belong to this change.
    pub(super) fn receive(
        &mut self,
        host: &HostResources,
        store: &mut Store,
        extents: &[Extent],
    ) -> Result<()> {
        for Extent { id, offset, bytes } in extents {
            if let Some(entry) = self.entry(id) {
                store.put(entry, *offset, bytes)?;
                self.read_indexes(host, store)?;
            }
        }
        Ok(())
    }

    /// Reads the indexes that have arrived, and adds their files to `wanted`. Files that the
    /// service's root in the image already has are linked into the store.
    pub(super) fn read_indexes(&mut self, host: &HostResources, store: &mut Store) -> Result<()> {
        while let Some(at) = self.unread.iter().position(|(id, _)| store.has(id)) {
            let (index, service) = self.unread.swap_remove(at);
            self.has_grown = true;
            let is_wanted = self.wanted.contains_key(&index);
            let files = if is_wanted { &mut self.wanted } else { &mut self.previous_content };
            for Item { path, kind, .. } in root::read_index(&store.path(&index))? {
                if let ItemKind::File(id, size) = kind {
                    files.insert(id, Entry { path, mode: CONTENT, size, id });
                }
            }
            for item in root::read_index(&host.indexes.join(index_name(&service)))? {
                if let ItemKind::File(id, _) = item.kind
                    && files.contains_key(&id)
                {
                    self.in_image.insert(id);
                    let path = host.roots.join(&service).join(item.path);
                    // One of the service's `files` may have replaced the image's file at this path.
                    store.adopt(id, |to| {
                        if root::has_attributes(&path, item.attributes) {
                            fs::hard_link(&path, to).map(|()| true)
                        } else {
                            Ok(false)
                        }
                    })?;
                }
            }
        }
        Ok(())
    }

    /// Lists the content to write to the state partition, indexes first. The list is empty for an
    /// inline change, which already contains its files.
    pub(super) fn ranges_to_store(&self) -> Vec<Range> {
        self.ranges(self.wanted.values())
    }

    /// Like [`Self::ranges_to_store`], for the content of the previous versions that `store` has.
    pub(super) fn previous_ranges_to_store(&self, store: &Store) -> Vec<Range> {
        let is_extra = |file: &&Entry| !self.wanted.contains_key(&file.id) && store.has(&file.id);
        self.ranges(self.previous_content.values().filter(is_extra))
    }

    /// Lists these files as whole ranges, indexes first, without those that the image has.
    fn ranges<'a>(&self, files: impl Iterator<Item = &'a Entry>) -> Vec<Range> {
        let files = files.filter(|file| self.plan.listed && !self.in_image.contains(&file.id));
        let mut ranges: Vec<_> =
            files.map(|file| Range { id: file.id, offset: 0, length: file.size }).collect();
        let indexes =
            self.plan.services.iter().flat_map(|own| own.index.iter().chain(&own.spare_index));
        ranges.sort_by_key(|range| indexes.clone().all(|index| index.id != range.id));
        ranges
    }
}
