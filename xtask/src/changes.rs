//! Finds the files that a change touches.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::Result;

/// The paths that a Git command prints with `-z`. `None` if it fails.
fn git_paths(root: &Path, arguments: &[&str]) -> Option<BTreeSet<String>> {
    let output = Command::new("git").args(arguments).current_dir(root).output().ok()?;
    let names = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| names.split_terminator('\0').map(str::to_owned).collect())
}

/// The paths that differ from a commit, with the files that Git does not track yet.
pub(crate) fn since(root: &Path, commit: &str) -> Result<BTreeSet<String>> {
    let mut paths =
        git_paths(root, &["diff", "-z", "--name-only", "--no-renames", commit, "--"])
            .ok_or_else(|| format!("this needs Git, and a checkout with the commit {commit}"))?;
    paths.extend(
        git_paths(root, &["ls-files", "-z", "--others", "--exclude-standard"]).unwrap_or_default(),
    );
    Ok(paths)
}

/// The paths of the work that is not pushed yet, or else those of the last commit.
pub(crate) fn latest(root: &Path) -> Result<BTreeSet<String>> {
    // The other two commits need not exist.
    let uncommitted = Ok(since(root, "HEAD")?);
    let candidates = [since(root, "@{upstream}"), uncommitted, since(root, "HEAD~1")];
    Ok(candidates.into_iter().flatten().find(|paths| !paths.is_empty()).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    #[test]
    fn directory_without_git_is_an_error() {
        assert!(super::latest(tempfile::tempdir().unwrap().path()).is_err());
    }
}
