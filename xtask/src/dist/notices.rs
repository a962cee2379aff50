//! The licence texts of the libraries that are linked into the released programs.

use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::output;
use crate::{Result, workspace};

pub(super) const NAME: &str = "THIRD-PARTY-NOTICES";
const C_LIBRARY: &str = "/usr/share/doc/libc6-dev/copyright";

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    version: String,
    manifest_path: PathBuf,
}

/// The licence files at the top of a crate's sources.
fn licence_files(sources: &Path) -> Result<Vec<PathBuf>> {
    let is_licence = |entry: &fs::DirEntry| {
        let name = entry.file_name().to_string_lossy().to_uppercase();
        ["LICEN", "COPY", "NOTICE"].iter().any(|start| name.starts_with(start))
            && entry.path().is_file()
    };
    let mut files: Vec<_> =
        fs::read_dir(sources)?.flatten().filter(is_licence).map(|entry| entry.path()).collect();
    files.sort();
    Ok(files)
}

pub(super) fn text() -> Result<String> {
    let arguments = [
        "metadata",
        "--locked",
        "--format-version=1",
        "--filter-platform=x86_64-unknown-linux-gnu",
    ];
    let metadata: Metadata = serde_json::from_str(&output(
        kodo_program::cargo().args(arguments).current_dir(workspace()),
    )?)?;
    let linked = fs::read_to_string(workspace().join("image/crates.txt"))?;
    let mut text =
        "kodo contains Rust's standard library (MIT OR Apache-2.0), and the libraries below.\n"
            .to_owned();
    for (_, line) in linked.lines().filter_map(|line| line.split_once(' ')) {
        let is_listed = |package: &&Package| {
            line.starts_with(&format!("{} {} ", package.name, package.version))
        };
        let package =
            metadata.packages.iter().find(is_listed).ok_or("image/crates.txt is outdated")?;
        text += &format!("\n==== {line}\n\n");
        for file in licence_files(&package.manifest_path.with_file_name(""))? {
            text += &String::from_utf8_lossy(&fs::read(file)?);
        }
    }
    let c_library =
        fs::read_to_string(C_LIBRARY).map_err(|error| format!("{C_LIBRARY}: {error}"))?;
    Ok(format!("{text}\n==== the GNU C Library, from Debian\n\n{c_library}"))
}
