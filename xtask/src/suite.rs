//! Runs `cargo test`, and shortens its output to a row for each program that passes.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, PipeReader};
use std::process::{Child, Command};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use kodo_program::cargo;

use crate::progress::row;
use crate::tally::Tally;
use crate::{Result, workspace};

/// The beginning of the reason of tests that need root or other programs, but no image.
pub(crate) const NEEDS_PREFIX: &str = "needs ";
/// The reason of tests that need only time.
pub(crate) const COMPUTES_REASON: &str = "computes for minutes";
/// Ends a test program that hangs. None takes half of this time.
const RUNNER: &str = "target.'cfg(all())'.runner = 'timeout --foreground --kill-after=10 90m'";

/// The compiled tests of some packages.
#[derive(Default)]
pub(crate) struct Suite {
    /// Cargo's arguments that select the packages.
    packages: Vec<String>,
    /// The names of the tests with `#[ignore]`, each with its reason.
    pub(crate) ignored: Vec<(String, String)>,
}

impl Suite {
    /// Compiles the packages' programs and tests. Cargo shows its own progress.
    pub(crate) fn build(packages: Vec<String>) -> Result<Suite> {
        let mut build = cargo();
        build.args(["build", "--locked", "--bins", "--tests"]).args(&packages);
        xtask::run(build.current_dir(workspace()))?;
        let mut suite = Suite { packages, ignored: Vec::new() };
        // `--list` does not print reasons. This does, and runs no test.
        let listed = suite.command(cargo(), &["--tests"]).arg("--bench").output()?;
        if !listed.status.success() {
            return Err(String::from_utf8_lossy(&listed.stderr).into());
        }
        let listed = String::from_utf8(listed.stdout)?;
        let tests = listed.lines().filter_map(|line| line.strip_prefix("test "));
        let ignored = tests.filter_map(|test| test.split_once(" ... ignored, "));
        suite.ignored = ignored.map(|(name, reason)| (name.into(), reason.into())).collect();
        Ok(suite)
    }

    /// `cargo test` for these targets. Further arguments are those of the test programs.
    pub(crate) fn command(&self, mut cargo: Command, targets: &[&str]) -> Command {
        cargo.args(["test", "--locked", "--no-fail-fast", "--color=never", "--config", RUNNER]);
        // If the user has turned this on, test programs print no names.
        cargo.env("CARGO_TERM_QUIET", "false");
        cargo.args(&self.packages).args(targets).arg("--").current_dir(workspace());
        cargo
    }

    /// The names of the tests of these targets.
    pub(crate) fn list(&self, targets: &[&str]) -> Result<Vec<String>> {
        let listed =
            String::from_utf8(self.command(cargo(), targets).arg("--list").output()?.stdout)?;
        Ok(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(Into::into).collect())
    }

    /// `cargo test` for ignored tests, by their whole names.
    pub(crate) fn named(&self, cargo: Command, targets: &[&str], tests: &[&str]) -> Command {
        let mut command = self.command(cargo, targets);
        command.args(["--ignored", "--exact"]).args(tests);
        command
    }
}

/// Runs a command of a [`Suite`], prints a row for each test program, and counts the results. Rows
/// have this label, or else the name of their program.
pub(crate) fn run(mut command: Command, label: Option<&str>) -> Result<Tally> {
    let skips = tempfile::NamedTempFile::new()?;
    let (printed, writer) = std::io::pipe()?;
    command
        .env(kodo_tests_support::skip::REPORT, skips.path())
        .stdout(writer.try_clone()?)
        .stderr(writer);
    let mut child = command.spawn()?;
    // It holds the pipe open.
    drop(command);
    let mut tally = Tally::default();
    let mut start = Instant::now();
    let mut program = String::new();
    let mut output = String::new();
    for line in lines(printed, &mut child) {
        if !line.ends_with(" ... ok") && !line.contains(" ... ignored") {
            output += &format!("{line}\n");
        }
        if let Some(name) = program_in(&line) {
            program = name.to_owned();
            start = Instant::now();
        }
        let Some([passed, failed]) = counts_in(&line) else { continue };
        let mut skipped = BTreeMap::new();
        for line in std::fs::read_to_string(skips.path())?.lines() {
            let Some(own) = line.strip_prefix(&format!("{program}\t")) else { continue };
            let (test, reason) = own.split_once('\t').ok_or("a skip has no reason")?;
            // A test may report several reasons.
            skipped.entry(test.to_owned()).or_insert_with(|| reason.to_owned());
        }
        let passed = passed.saturating_sub(skipped.len());
        let name = program.rsplit_once('-').map_or("", |(name, _hash)| name);
        tally.passed += passed;
        tally.failed += failed;
        let what = label.map_or_else(|| format!("{name}: {} tests", passed + failed), Into::into);
        if failed > 0 {
            println!("{output}{}", row(start.elapsed(), "FAILED", &what));
        } else if passed > 0 {
            println!("{}", row(start.elapsed(), "passed", &what));
        } else if !skipped.is_empty() {
            println!("{}", row(start.elapsed(), "skipped", label.unwrap_or(name)));
        }
        tally
            .skipped
            .extend(skipped.into_iter().map(|(test, why)| (format!("{name} {test}"), why)));
        // A program that crashes or hangs prints no counts, so its output stays until the end.
        if !output.contains("process didn't exit successfully") {
            output.clear();
        }
    }
    if !child.wait()?.success() && (tally.failed == 0 || output.contains("didn't exit")) {
        print!("{output}");
        tally.failed += 1;
    }
    Ok(tally)
}

/// The lines that a child prints until it ends. A server of a crashed test may keep the pipe open.
fn lines(printed: PipeReader, child: &mut Child) -> impl Iterator<Item = String> {
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || {
        let mut all = BufReader::new(printed).split(b'\n').map_while(std::io::Result::ok);
        all.try_for_each(|line| sender.send(String::from_utf8_lossy(&line).into_owned()))
    });
    std::iter::from_fn(move || {
        loop {
            let has_ended = !matches!(child.try_wait(), Ok(None));
            match lines.recv_timeout(Duration::from_secs(5)) {
                Err(RecvTimeoutError::Timeout) if !has_ended => {}
                line => return line.ok(),
            }
        }
    })
}

/// The file name of the test program that cargo starts with this line.
fn program_in(line: &str) -> Option<&str> {
    line.trim_start().strip_prefix("Running ")?.rsplit_once('/')?.1.strip_suffix(')')
}

/// The numbers of passed and failed tests, if this is the last line of a test program.
fn counts_in(line: &str) -> Option<[usize; 2]> {
    let words: Vec<&str> = line.strip_prefix("test result: ")?.split(' ').collect();
    let [_, passed, "passed;", failed, "failed;", ..] = words[..] else { return None };
    Some([passed.parse().ok()?, failed.parse().ok()?])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tally of a crate with this library, from the real cargo.
    fn tally_of(source: &str) -> Tally {
        let home = tempfile::tempdir().unwrap();
        let manifest = "[package]\nname = 'a'\nedition = '2024'\n[lib]\npath = 'a.rs'\n[workspace]";
        std::fs::write(home.path().join("Cargo.toml"), manifest).unwrap();
        std::fs::write(home.path().join("a.rs"), source).unwrap();
        let mut test = cargo();
        test.args(["test", "--lib", "--color=never", "--target-dir=target"]).current_dir(&home);
        run(test, None).unwrap()
    }

    #[test]
    fn skipped_and_ignored_tests_do_not_count_as_passed() {
        let tally = tally_of(
            r#"#[test] fn good() {}
            #[test] fn bad() { panic!() }
            #[test] #[ignore] fn later() {}
            #[test] fn lacks() {
                let report = std::env::var("KODO_SKIPPED").unwrap();
                let own = std::env::current_exe().unwrap();
                let test = format!("{}\tlacks", own.file_name().unwrap().display());
                std::fs::write(report, format!("{test}\tneeds root\n{test}\tneeds curl\n")).unwrap();
            }"#,
        );
        assert_eq!(
            tally.summary(),
            "skipped: needs root\n  a lacks\n1 passed, 1 failed, 1 skipped"
        );
    }

    #[test]
    fn program_that_crashes_or_does_not_compile_has_failed() {
        assert_eq!(tally_of("#[test] fn crashes() { std::process::abort() }").failed, 1);
        assert_eq!(tally_of("mistyped").failed, 1);
    }
}
