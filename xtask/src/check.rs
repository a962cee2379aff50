//! `cargo xtask check`: format, lints and tests of the changed crates.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use kodo_program::cargo;

use crate::binaries::{self, Show};
use crate::tally::Tally;
use crate::{Result, changes, test, workspace};

/// Check the format, lints and tests of the changed crates
///
/// Installs nothing and boots no machine. Crates that only depend on the changed ones are left to
/// `cargo xtask test`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Compare with this commit; by default, check the work that is not pushed, or else the last commit
    #[arg(long, value_name = "COMMIT")]
    since: Option<String>,
}

/// The directories of the crates that test this file.
fn crates_of<'p>(root: &Path, path: &'p str) -> Vec<&'p str> {
    let mut directories = path.rmatch_indices('/').map(|(end, _)| &path[..end]);
    match directories.find(|directory| root.join(directory).join("Cargo.toml").exists()) {
        Some(directory) => vec![directory],
        // These test the manual's keys and links.
        None if path.ends_with(".md") => vec!["cli", "init/config", "xtask"],
        None => vec!["xtask"],
    }
}

pub(crate) fn run(args: &Args) -> Result {
    let root = workspace();
    let paths = match &args.since {
        Some(commit) => changes::since(&root, commit)?,
        None => changes::latest(&root),
    };
    let crates = BTreeSet::from_iter(paths.iter().flat_map(|path| crates_of(&root, path)));
    if crates.is_empty() {
        println!("nothing has changed");
        return Ok(());
    }
    println!("== {}", Vec::from_iter(crates.iter().copied()).join(", "));
    let mut packages = Vec::new();
    for directory in crates {
        packages.extend(["--package".to_owned(), package_name(&root.join(directory))?]);
    }
    let packages = Vec::from_iter(packages.iter().map(String::as_str));
    let mut passed = true;
    for (name, command, options) in [
        ("format", "fmt", &["--check"][..]),
        ("lints", "clippy", &["--quiet", "--locked", "--all-targets", "--", "-D", "warnings"]),
    ] {
        let start = Instant::now();
        let status =
            cargo().arg(command).args(&packages).args(options).current_dir(&root).status()?;
        println!("{}", binaries::row(start.elapsed(), status.success(), name));
        passed &= status.success();
    }
    let mut tally = Tally::for_this_host();
    for binary in binaries::build(&packages)? {
        if !test::boots_machines(&binary.name) {
            passed &= binary.run(&[], Show::Program, &mut tally)?;
        }
    }
    println!("{}", tally.summary());
    passed.then_some(()).ok_or_else(|| "the check has failed".into())
}

fn package_name(directory: &Path) -> Result<String> {
    let manifest = std::fs::read_to_string(directory.join("Cargo.toml"))?;
    let name = manifest.lines().find_map(|line| line.strip_prefix("name = "));
    Ok(name.ok_or("a crate has no name")?.trim_matches('"').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_belongs_to_its_innermost_crate() {
        let crates = |path| crates_of(&workspace(), path);
        assert_eq!(crates("cli/import/src/lib.rs"), ["cli/import"]);
        assert_eq!(crates("cli/src/removed.rs"), ["cli"]);
        assert_eq!(crates("docs/configure/filter.md"), ["cli", "init/config", "xtask"]);
    }
}
