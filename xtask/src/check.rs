//! `cargo xtask check`: format, lints and tests of the changed crates.

use std::collections::BTreeSet;
use std::path::Path;

use kodo_program::cargo;

use crate::progress::step;
use crate::suite::{self, COMPUTES_REASON, NEEDS_PREFIX, Suite};
use crate::tally::Tally;
use crate::{Common, Result, changes, concerns, workspace};

/// Check the format, lints and tests of the changed crates
///
/// Downloads no tools and boots no image, but names the long scenarios that the change concerns.
/// A change in init/core also runs the simulator and the model. Other crates that only depend on
/// the changed ones are left to `cargo xtask test`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Compare with this commit; by default, check the work that is not pushed, or else the last
    /// commit
    #[arg(long, value_name = "COMMIT")]
    since: Option<String>,
}

/// The directories of the crates that test this file.
fn crates_of<'p>(root: &Path, path: &'p str) -> Vec<&'p str> {
    let mut directories = path.rmatch_indices('/').map(|(end, _)| &path[..end]);
    match directories.find(|directory| root.join(directory).join("Cargo.toml").exists()) {
        Some(directory) if directory.starts_with("init/core/") => {
            vec![directory, "tests/model", "tests/sim"]
        }
        Some(directory) => vec![directory],
        // These test the manual's keys and links.
        None if path.ends_with(".md") => vec!["cli", "init/formats/config", "xtask"],
        None => vec!["xtask"],
    }
}

pub(crate) fn run(args: &Args) -> Result {
    let root = workspace();
    let paths = match &args.since {
        Some(commit) => changes::since(&root, commit)?,
        None => changes::latest(&root)?,
    };
    let crates: BTreeSet<_> = paths.iter().flat_map(|path| crates_of(&root, path)).collect();
    if crates.is_empty() {
        println!("nothing has changed");
        return Ok(());
    }
    println!("changed: {}", crates.iter().copied().collect::<Vec<_>>().join(", "));
    let packages: Vec<String> = crates
        .iter()
        .map(|directory| package_option(&root.join(directory)))
        .collect::<Result<_>>()?;
    let run = |command: &str, options: &[&str]| {
        xtask::run(cargo().arg(command).args(&packages).args(options).current_dir(&root))
    };
    let lints = ["--quiet", "--locked", "--all-targets", "--", "-D", "warnings"];
    let mut tally = Tally::default();
    let outcomes = [
        step("format", || run("fmt", &["--check"])),
        step("lints", || run("clippy", &lints)),
        step("tests", || run_tests(&Suite::build(packages.clone())?, &mut tally)),
    ];
    outcomes.iter().for_each(|outcome| println!("{}", outcome.row()));
    let modules: Vec<String> = concerns::concerned_modules(&paths)?.into_iter().collect();
    if !modules.is_empty() {
        println!("The change concerns long scenarios: cargo xtask test {}", modules.join(" "));
    }
    println!("{}", tally.summary());
    if outcomes.iter().all(|outcome| outcome.passed) {
        Ok(())
    } else {
        Err("the check has failed".into())
    }
}

/// Runs the tests that boot no image.
fn run_tests(suite: &Suite, tally: &mut Tally) -> Result {
    tally.add(suite::run(suite.command(cargo(), &["--tests"]), None)?);
    let with_reason = |beginning| -> Vec<&str> {
        let tests = suite.ignored.iter().filter(|(_, reason)| reason.starts_with(beginning));
        tests.map(|(test, _)| test.as_str()).collect()
    };
    let computations = with_reason(COMPUTES_REASON);
    if !computations.is_empty() {
        tally.add(suite::run(suite.named(cargo(), &["--tests"], &computations), None)?);
    }
    let ignored = with_reason(NEEDS_PREFIX);
    let with_tools = |program| Common { no_install: true }.with_tools("tests", program);
    if !with_tools("true").output()?.status.success() {
        let reason = "needs the tools that `cargo xtask test system` unpacks";
        tally.skipped.extend(ignored.into_iter().map(|test| (test.into(), reason.into())));
    } else if !ignored.is_empty() {
        let command = suite.named(with_tools(env!("CARGO")), &["--tests"], &ignored);
        tally.add(suite::run(command, None)?);
    }
    tally.verdict()
}

/// Cargo's option that selects the package in this directory.
fn package_option(directory: &Path) -> Result<String> {
    let manifest = std::fs::read_to_string(directory.join("Cargo.toml"))?;
    let name = manifest.lines().find_map(|line| line.strip_prefix("name = "));
    Ok(format!("--package={}", name.ok_or("a crate has no name")?.trim_matches('"')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_belongs_to_its_innermost_crate() {
        let crates = |path| crates_of(&workspace(), path);
        assert_eq!(crates("cli/import/src/lib.rs"), ["cli/import"]);
        assert_eq!(
            crates("init/core/node/src/lib.rs"),
            ["init/core/node", "tests/model", "tests/sim"]
        );
        assert_eq!(crates("cli/src/removed.rs"), ["cli"]);
        assert_eq!(crates("docs/configure/filter.md"), ["cli", "init/formats/config", "xtask"]);
    }
}
