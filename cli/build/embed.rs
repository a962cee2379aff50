//! Embeds the examples and recipes in `kodo`, so that `kodo init` needs no checkout.

use std::fmt::Write as _;
use std::path::Path;

/// Writes an expression to `out` that lists the files below `root`, as paths and contents.
pub(crate) fn directory(root: &Path, out: &Path) {
    println!("cargo::rerun-if-changed={}", root.display());
    let mut entries = String::new();
    add_entries(root, "", &mut entries);
    std::fs::write(out, format!("&[{entries}]")).expect("OUT_DIR is writable");
}

/// Appends a `(path, include_bytes!(..))` entry for each file below `directory`, recursively.
fn add_entries(directory: &Path, prefix: &str, entries: &mut String) {
    let listing = std::fs::read_dir(directory).expect("the directory is in the workspace");
    let mut paths: Vec<_> = listing.map(|entry| entry.expect("a readable entry").path()).collect();
    paths.sort();
    for path in paths {
        let name = path.file_name().and_then(|name| name.to_str()).expect("a UTF-8 name");
        let name = format!("{prefix}{name}");
        if path.is_dir() {
            add_entries(&path, &format!("{name}/"), entries);
        } else if path.extension().is_none_or(|extension| extension != "pem") {
            // The lab writes a private key beside an example.
            let _ = writeln!(entries, "({name:?}, include_bytes!({path:?})),");
        }
    }
}
