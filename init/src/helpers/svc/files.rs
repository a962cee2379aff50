//! Replaces the files of a service, which may be running, by those that an operator applied.
//!
//! Writes only below the service's own directory. Removes earlier files that are not among the new
//! ones.

use std::fs;
use std::os::fd::OwnedFd;
use std::path::Path;

use kodo_config::files::{DIRECTORY, Listing};
use kodo_config::update::LARGEST;
use kodo_sys::beneath::Beneath;

use crate::Outcome;
use crate::helpers::svc::messages::Delivery;
use crate::reader::content;
use crate::wire;

/// Writes the files that were passed in memory. Returns the names of their services.
pub(super) fn replace(memory: Option<OwnedFd>) -> Outcome<Vec<String>> {
    let bytes = content(memory.ok_or("they did not come along")?, LARGEST)?;
    let deliveries: Vec<Delivery> = wire::decode(&bytes)?;
    for delivery in &deliveries {
        let listing = Path::new(DIRECTORY).join(&delivery.service);
        put(delivery, &listing).map_err(|error| format!("{}: {error}", delivery.service))?;
    }
    Ok(deliveries.into_iter().map(|one| one.service).collect())
}

fn put(delivery: &Delivery, listing: &Path) -> kodo_sys::Result<()> {
    let root = Beneath::open(Path::new(&delivery.root))?;
    let place = |path: &str| Path::new(&delivery.at).join(path);
    let old = fs::read(listing).ok();
    let old = old.and_then(|bytes| Listing::from_bytes(&bytes));
    let new = Listing::of(&delivery.files);
    let gone = old.unwrap_or_default().paths.into_iter();
    for path in gone.filter(|path| !new.paths.contains(path)) {
        root.remove(&place(&path))?;
    }
    for file in &delivery.files {
        root.write(&place(&file.path), file.mode & 0o777, &file.content)?;
    }
    if let Some(directory) = listing.parent() {
        fs::create_dir_all(directory)?;
    }
    fs::write(listing, new.to_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_files_take_the_place_of_the_old_ones_and_of_nothing_else() {
        let base = std::env::temp_dir().join(format!("kodo-delivery-{}", std::process::id()));
        let root = base.join("web");
        fs::create_dir_all(root.join("var/www")).unwrap();
        fs::write(root.join("var/www/of-the-package"), "stays").unwrap();
        let deliver = |files: &[(&str, &str)]| {
            let file = |(path, text): &(&str, &str)| kodo_config::files::File {
                path: (*path).to_owned(),
                mode: 0o644,
                content: text.as_bytes().to_vec(),
            };
            let delivery = Delivery {
                service: "web".to_owned(),
                root: root.to_str().unwrap().to_owned(),
                at: "var/www".to_owned(),
                files: files.iter().map(file).collect(),
            };
            put(&delivery, &base.join("listings/web"))
        };
        let read = |path: &str| fs::read_to_string(root.join("var/www").join(path)).ok();
        deliver(&[("index.html", "one"), ("old/page.html", "old")]).unwrap();
        deliver(&[("index.html", "two"), ("new.html", "new")]).unwrap();
        assert_eq!(read("index.html").as_deref(), Some("two"));
        assert_eq!(read("new.html").as_deref(), Some("new"));
        assert_eq!(read("old/page.html"), None);
        assert_eq!(read("of-the-package").as_deref(), Some("stays"));
        assert!(deliver(&[("../../../outside", "x")]).is_err());
        assert!(!base.join("outside").exists());
        fs::remove_dir_all(&base).unwrap();
    }
}
