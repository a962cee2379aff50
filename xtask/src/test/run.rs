//! Runs one part, and counts and records its results.

use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

use kodo_program::cargo;

use super::parts::{PARTS, Part, Work};
use super::record::PassRecord;
use crate::suite::{self, Suite};
use crate::tally::Tally;
use crate::{Common, KODO, Result, cargo_run, dist, previous, target, workspace};

/// A part, and those of its ignored tests that are to run.
pub(super) struct ChosenPart {
    pub(super) part: &'static Part,
    pub(super) tests: Vec<String>,
}

impl ChosenPart {
    /// Drops what has passed. Returns whether anything is left.
    pub(super) fn drop_passed(&mut self, record: &PassRecord) -> bool {
        self.tests.retain(|test| !record.has(test));
        let remains = match self.part.work {
            Work::Scenarios(_) => !self.tests.is_empty(),
            _ => !record.has(self.part.name),
        };
        if !remains {
            println!("{} has passed on these sources", self.part.name);
        }
        remains
    }
}

/// What the parts of a run share.
pub(super) struct TestRun {
    common: Common,
    suite: Suite,
    record: PassRecord,
    tally: Mutex<Tally>,
}

impl TestRun {
    pub(super) fn new(common: Common, suite: Suite, record: PassRecord) -> TestRun {
        TestRun { common, suite, record, tally: Mutex::default() }
    }

    pub(super) fn summary(&self) -> String {
        self.tally().summary()
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with_tools(&self, part: &Part, program: &str) -> Command {
        let alone = || kodo_program::as_from_a_shell(program);
        part.tools().map_or_else(alone, |set| self.common.with_tools(set, program))
    }

    /// Runs a part, or its chosen tests, and records it if it has passed.
    pub(super) fn run_part(&self, ChosenPart { part, tests }: &ChosenPart) -> Result {
        let tests: Vec<&str> = tests.iter().map(String::as_str).collect();
        let with_tools = |program| self.with_tools(part, program);
        let count = |command| self.add_results(part.name, suite::run(command, None)?);
        match part.work {
            Work::Units => {
                let mut command = self.suite.command(cargo(), &["--tests"]);
                command.arg("--exact");
                for other in PARTS {
                    if let Work::Computation(name) = other.work {
                        let own = self.suite.list(&["--test", name])?;
                        command.args(own.iter().map(|test| format!("--skip={test}")));
                    }
                }
                return count(command);
            }
            Work::Computation(name) => {
                return count(self.suite.command(cargo(), &["--test", name]));
            }
            Work::Ignored(_) => {
                return count(self.suite.named(with_tools(env!("CARGO")), &["--tests"], &tests));
            }
            Work::Scenarios(_) => return self.run_scenarios(part, &tests),
            Work::Cargo(words) => xtask::run(
                cargo()
                    .args(words.split(' '))
                    .env("RUSTDOCFLAGS", "-D warnings")
                    // Cargo locks its directory, and the tests that run meanwhile need theirs.
                    .env("CARGO_TARGET_DIR", target().join("lints"))
                    .current_dir(workspace()),
            )?,
            Work::Xtask(words) => {
                xtask::run(Command::new(std::env::current_exe()?).args(words.split(' ')))?;
            }
            Work::Page => {
                for script in ["check", "test"] {
                    let npm = ["--prefix", "tests/page", "run", "--silent", script];
                    xtask::run(with_tools("npm").args(npm))?;
                }
            }
            Work::Image => xtask::run(
                cargo_run(KODO)
                    .args(["image", "--no-disk", "--cluster", "image/examples/web.toml", "--out"])
                    .arg(target().join("lab/example"))
                    .current_dir(workspace()),
            )?,
            Work::Release => {
                dist::run(self.common)?;
                for script in ["package", "container", "libvirt"] {
                    let script = format!("tests/release/{script}");
                    xtask::run(self.with_tools(part, &script).arg(target().join("dist")))?;
                }
            }
        }
        Ok(self.record.add(part.name)?)
    }

    /// Runs each in a process of its own, so that a stopped run keeps its results and failures.
    fn run_scenarios(&self, part: &Part, tests: &[&str]) -> Result {
        println!("{} to run", tests.len());
        let mut failed = Vec::new();
        for test in tests {
            let mut cargo = self.with_tools(part, env!("CARGO"));
            cargo.env(kodo_program::PREVIOUS, previous::path()?);
            let command = self.suite.named(cargo, &["--test", "scenarios"], &[test]);
            if self.add_results(test, suite::run(command, Some(test))?).is_err() {
                failed.push(*test);
            }
        }
        if failed.is_empty() {
            return Ok(());
        }
        Err(format!("to repeat what has failed: cargo xtask test {}", failed.join(" ")).into())
    }

    /// Adds the results of a part or a scenario, and records it if all its tests have passed.
    fn add_results(&self, name: &str, tally: Tally) -> Result {
        if tally.passed + tally.failed + tally.skipped.len() == 0 {
            return Err("no test has run".into());
        }
        if tally.failed == 0 && tally.skipped.is_empty() {
            self.record.add(name)?;
        }
        let verdict = tally.verdict();
        self.tally().add(tally);
        verdict
    }
}
