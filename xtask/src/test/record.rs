//! The parts and scenarios that have passed on the present sources, so that a long run can be
//! continued.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Result;

/// A digest of all files that Git does not ignore.
pub(super) fn sources_digest(root: &Path) -> Result<u64> {
    let listed = Command::new("git")
        .args(["ls-files", "-zco", "--exclude-standard"])
        .current_dir(root)
        .output();
    let listed = listed.ok().filter(|listed| listed.status.success());
    let listed = listed.ok_or("the long suite needs Git, and a checkout")?;
    let names = String::from_utf8(listed.stdout)?;
    let mut digest = DefaultHasher::new();
    for name in names.split('\0').collect::<std::collections::BTreeSet<_>>() {
        fs::read(root.join(name)).iter().for_each(|content| (name, content).hash(&mut digest));
    }
    Ok(digest.finish())
}

/// A file with one name a line. The default one remembers nothing.
#[derive(Debug, Default)]
pub(super) struct PassRecord(Option<PathBuf>);

impl PassRecord {
    pub(super) fn of(directory: &Path, sources: u64) -> Result<PassRecord> {
        fs::create_dir_all(directory)?;
        Ok(PassRecord(Some(directory.join(format!("{sources:016x}")))))
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.iter().flat_map(fs::read_to_string).any(|text| text.lines().any(|line| line == name))
    }

    pub(super) fn add(&self, name: &str) -> std::io::Result<()> {
        self.0.iter().try_for_each(|path| {
            File::options()
                .create(true)
                .append(true)
                .open(path)?
                .write_all(format!("{name}\n").as_bytes())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs Git"]
    fn a_pass_counts_only_for_the_same_sources() {
        let home = tempfile::tempdir().unwrap();
        let root = home.path();
        assert!(Command::new("git").args(["init", "-q"]).arg(root).status().unwrap().success());
        fs::write(root.join(".gitignore"), "target").unwrap();
        let record = |source: &str| {
            fs::write(root.join("main.rs"), source).unwrap();
            PassRecord::of(&root.join("target"), sources_digest(root).unwrap()).unwrap()
        };
        record("old").add("lab-long").unwrap();
        assert!(!record("new").has("lab-long"));
        assert!(record("old").has("lab-long") && !record("old").has("lab"));
    }
}
