//! Keeps the files with secrets away from Git and from this host's other users.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use itertools::Itertools as _;
use kodo_config::Cluster;

/// Random bytes of a token: 160 bits, 40 characters to copy.
pub(crate) const TOKEN_BYTES: usize = 20;

/// `.gitignore` patterns for the secrets and images that kodo writes, and for common secret files.
const PATTERNS: &str = "*.key *.pem *.password *.token *.env *.community *.url *.rotation/ /tls/ /out/ /new/ /.lab/ /.cache/";

const HEADING: &str = "# kodo's secrets, and images, which contain them";

/// Extends the `.gitignore` beside a file with these relative paths and the usual patterns. Returns
/// a line for the operator.
pub(crate) fn add_to_gitignore(beside: &Path, paths: &[String]) -> String {
    let own = paths.iter().filter(|path| !path.starts_with('/') && !path.starts_with("../"));
    let lines = own
        .map(|path| format!("/{}", path.trim_start_matches("./")))
        .chain(PATTERNS.split(' ').map(str::to_owned));
    match append(&beside.with_file_name(".gitignore"), lines) {
        Ok(()) => ".gitignore keeps the secrets out of Git. Back them up elsewhere.\n".to_owned(),
        Err(error) => format!(
            "Keep the secrets out of version control: .gitignore cannot be written: {error}\n"
        ),
    }
}

/// Appends the lines that the file does not contain yet, and `HEADING` if it is missing.
fn append(path: &Path, lines: impl Iterator<Item = String>) -> io::Result<()> {
    let mut file = OpenOptions::new().append(true).create(true).open(path)?;
    let old = String::from_utf8_lossy(&fs::read(path)?).into_owned();
    let lacking = lines.unique().filter(|new| old.lines().all(|line| line != new)).join("\n");
    if lacking.is_empty() {
        return Ok(());
    }
    if !old.is_empty() && !old.ends_with('\n') {
        writeln!(file)?;
    }
    if !old.contains(HEADING) {
        writeln!(file, "{HEADING}")?;
    }
    writeln!(file, "{lacking}")
}

/// The last part of a path.
pub(crate) fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().display().to_string()
}

/// A warning if every user of this host can read a secret of the cluster.
pub(crate) fn readable_secrets_warning(cluster_file: &Path, cluster: &Cluster) -> String {
    const OTHERS_READ: u32 = 0o004;
    const OTHERS_EXECUTE: u32 = 0o001;
    let others_may =
        |path: &Path, right| path.metadata().is_ok_and(|file| file.mode() & right != 0);
    let paths = cluster
        .secret_paths()
        .filter_map(|path| cluster_file.with_file_name(path).canonicalize().ok());
    let readable = paths.filter(|path| {
        path.is_file()
            && others_may(path, OTHERS_READ)
            && path.ancestors().skip(1).all(|directory| others_may(directory, OTHERS_EXECUTE))
    });
    match readable.map(|path| format!("{path:?}")).join(" ") {
        none if none.is_empty() => none,
        paths => format!(
            "warning: every user of this host can read secrets of the cluster\n  try: chmod o-r {paths}\n"
        ),
    }
}
