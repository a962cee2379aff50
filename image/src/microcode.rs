//! CPU microcode. The kernel loads it early, from an uncompressed archive at the start of the
//! initramfs (Linux, `Documentation/arch/x86/microcode.rst`).

use crate::apt::Repository;
use crate::archive::Tree;
use crate::cache::read;
use crate::error::{Error, Result};
use crate::progress::Progress;
use kodo_config::cluster::Microcode;
use std::path::{Path, PathBuf};

/// Each vendor's package, its directory below `lib/firmware`, and the kernel's name for the vendor.
const VENDORS: [(Microcode, &str, &str, &str); 2] = [
    (Microcode::Intel, "intel-microcode", "intel-ucode", "GenuineIntel"),
    (Microcode::Amd, "amd64-microcode", "amd-ucode", "AuthenticAMD"),
];

/// The archive, if any microcode is wanted.
pub(crate) fn tree(
    wanted: Microcode,
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<Option<Tree>> {
    let mut tree = None;
    for (vendor, package, directory, name) in VENDORS {
        if wanted != vendor && wanted != Microcode::All {
            continue;
        }
        let package = repository.first_candidate(&[package], progress)?;
        let place = |path: &Path| {
            let is_signature = path.extension().is_some_and(|suffix| suffix == "asc");
            let wanted = path.parent()?.ends_with(directory) && !is_signature;
            path.file_name().filter(|_| wanted).map(PathBuf::from)
        };
        let root = repository.extract_files(&package, "microcode-1", progress, place)?;
        let content = concatenate_files(&root)?;
        if content.is_empty() {
            return Err(Error::new(format!("{} has no files in {directory}", package.origin()))
                .next("remove `microcode` from the cluster file, and report this"));
        }
        let path = format!("kernel/x86/microcode/{name}.bin");
        tree.get_or_insert_with(Tree::default).file(&path, 0o644, content, &package.origin());
    }
    Ok(tree)
}

/// All files of a directory, in the order of their names.
fn concatenate_files(directory: &Path) -> Result<Vec<u8>> {
    let list = || std::fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect();
    let paths: std::io::Result<Vec<PathBuf>> = list();
    let mut paths = paths.map_err(|error| Error::file("list", directory, &error))?;
    paths.sort();
    Ok(paths.iter().map(|path| read(path)).collect::<Result<Vec<_>>>()?.concat())
}
