//! The name of a release: its version and its build, as in `0.2.0+3fa9c1d27b04`.
//!
//! The build is a digest of the images' sources. It depends neither on the time nor on the host,
//! so equal sources still give equal programs.

use std::io;
use std::path::Path;

use sha2::{Digest as _, Sha256};

/// The files and directories of the workspace from which images are made. The command and the lab
/// are left out, so that an edit there does not recompile the node's programs.
const SOURCES: [&str; 5] = ["Cargo.toml", "Cargo.lock", "image", "init", "netstack"];
/// Directories in them that are not a part of the product.
const IGNORED: [&str; 3] = ["samples", "target", "tests"];
/// Bytes of the digest in the name.
const DIGEST_BYTES: usize = 6;
/// Precedes the release's name in the node's program. A NUL follows the name.
const MARK: &str = "kodo release ";

/// For build scripts: gives the crate the release's name as the variable `KODO_RELEASE`, and the
/// marked name that [`of_program`] finds as `KODO_RELEASE_MARK`.
///
/// # Panics
/// If the sources cannot be read.
pub fn declare(workspace: &Path) {
    for source in SOURCES {
        println!("cargo::rerun-if-changed={}", workspace.join(source).display());
    }
    let release = of_sources(workspace).expect("the sources are readable");
    println!("cargo::rustc-env=KODO_RELEASE={release}");
    println!("cargo::rustc-env=KODO_RELEASE_MARK={MARK}{release}");
}

/// The release from which a node's program was compiled.
#[must_use]
pub fn of_program(program: &[u8]) -> Option<&str> {
    let mut texts = program.split(|byte| *byte == 0);
    texts.find_map(|text| str::from_utf8(text.strip_prefix(MARK.as_bytes())?).ok())
}

/// Computes the release's name from the sources in `workspace`.
fn of_sources(workspace: &Path) -> io::Result<String> {
    let mut digest = Sha256::new();
    for source in SOURCES {
        hash_path(&mut digest, workspace, Path::new(source))?;
    }
    let build: String =
        digest.finalize()[..DIGEST_BYTES].iter().map(|byte| format!("{byte:02x}")).collect();
    Ok(format!("{}+{build}", env!("CARGO_PKG_VERSION")))
}

/// Adds a file, or the files below a directory in the order of their names, to the digest.
fn hash_path(digest: &mut Sha256, workspace: &Path, path: &Path) -> io::Result<()> {
    let whole = workspace.join(path);
    if !whole.is_dir() {
        let content = std::fs::read(whole)?;
        digest.update(format!("{}\0{}\0", path.display(), content.len()));
        digest.update(content);
        return Ok(());
    }
    let names = std::fs::read_dir(whole)?.map(|entry| Ok(entry?.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort();
    for name in names {
        let text = name.to_string_lossy();
        let is_editor_file = text.starts_with(['.', '#']) || text.ends_with('~');
        if !is_editor_file && !IGNORED.contains(&&*text) {
            hash_path(digest, workspace, &path.join(name))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn release(files: &[(&str, &str)]) -> String {
        let workspace = tempfile::tempdir().unwrap();
        for source in SOURCES {
            std::fs::create_dir(workspace.path().join(source)).unwrap();
        }
        for (path, content) in files {
            let path = workspace.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
        of_sources(workspace.path()).unwrap()
    }

    #[test]
    fn the_build_depends_on_the_sources_only() {
        let source = ("init/programs/worker/src/a.rs", "one");
        let plain = release(&[source]);
        assert_eq!(
            plain,
            release(&[
                source,
                ("init/programs/worker/tests/t.rs", ""),
                ("cli/import/src/lib.rs", ""),
                ("init/programs/worker/src/a.rs~", "")
            ])
        );
        assert_ne!(plain, release(&[("init/programs/worker/src/a.rs", "two")]));
        assert_ne!(plain, release(&[("init/programs/worker/src/b.rs", "one")]));
    }

    #[test]
    fn the_release_is_found_in_a_program() {
        assert_eq!(of_program(b"\x7fELF\0kodo release 1.2.3+ab\0text"), Some("1.2.3+ab"));
        assert_eq!(of_program(b"\x7fELF\0text"), None);
    }
}
