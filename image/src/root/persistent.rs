//! `persistent`: replaces directories of a root by links to the volume, and keeps their content for
//! the first start.

use kodo_config::cluster::ApplicationLayout;

use super::{add_link, put};
use crate::archive::{EntryContent, Tree};
use crate::error::{Error, Result};

/// Moves the content of each persistent directory below [`ApplicationLayout::SEEDS`], and replaces
/// the directory with a link to the volume.
pub(super) fn relocate(tree: &mut Tree, layout: &ApplicationLayout) -> Result<()> {
    for (from, to) in &layout.persistent {
        let refused = |why: &str, next: &str| {
            Err(Error::new(format!("cannot make {from} persistent")).because(why).next(next))
        };
        let is_inside = |path: &str, other: &str| std::path::Path::new(path).starts_with(other);
        if layout.persistent.iter().any(|(other, target)| {
            other != from && (is_inside(from, other) || is_inside(to, target))
        }) {
            return refused(
                "it overlaps another entry of `persistent`",
                "give each directory its own place on the volume",
            );
        }
        let Some((found, entry)) = tree.find(from) else {
            add_link(tree, from, to)?;
            continue;
        };
        if entry.node != EntryContent::Directory {
            return refused(
                "it is a file",
                "name its directory, or point to the volume with `links`",
            );
        }
        for path in tree.below(&found.path) {
            let Some(mut entry) = tree.get(&path).cloned() else { continue };
            if let EntryContent::Symlink(target) = &mut entry.node
                && target.starts_with("..")
                && let Some(real) = tree.resolve(&path)
            {
                *target = format!("/{}", real.path);
            }
            // The service's user copies this entry to the volume, and so must be able to read it.
            entry.mode |= if entry.node == EntryContent::Directory { 0o555 } else { 0o444 };
            if let Some(at) = tree.insertion_path(&format!(
                "{}{to}{}",
                ApplicationLayout::SEEDS,
                &path[found.path.len()..]
            )) {
                tree.insert(&at, entry);
            }
        }
        tree.remove(&found.path);
        add_link(tree, &found.path, to)?;
    }
    if layout.persistent.is_empty() {
        return Ok(());
    }
    let list: String = layout.persistent.values().map(|to| format!("{to}\n")).collect();
    put(tree, ApplicationLayout::SEED_LIST, 0o644, list.into_bytes(), "persistent")
}
