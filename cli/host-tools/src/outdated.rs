//! `image --outdated`: lists the packages of an image that have newer versions.

use crate::{BuildProgress, Result};
use kodo_image::apt::{Lock, Repository};
use kodo_image::artefact::name;
use std::path::Path;

/// Checks an output directory or a lock file. Fails unless all packages are current.
pub(crate) fn run(image: &Path) -> Result {
    let path = if image.is_dir() { image.join(name::LOCK) } else { image.to_owned() };
    let lock = Lock::read(&path)?;
    let outdated = Repository::user()?.outdated(&lock, &mut BuildProgress::new())?;
    for note in lock.ends_of_support() {
        eprintln!("note: {note}");
    }
    let Some(width) = outdated.iter().map(|package| package.name.len()).max() else {
        println!("all packages are current");
        return Ok(());
    };
    for package in &outdated {
        let newer = package.newer.as_deref().unwrap_or("no longer offered");
        println!("{:width$}  {} -> {newer}", package.name, package.locked);
    }
    Err("the image has outdated packages\n  next: build it again without --lock, then run `kodo update`".into())
}
