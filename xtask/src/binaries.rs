//! Builds the workspace's test programs once, with one set of features, and runs them one after the
//! other.
//!
//! Owns their output: times, and the messages of failed programs.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use kodo_program::cargo;
use serde::Deserialize;

use crate::tally::Tally;
use crate::{Result, workspace};

/// A test program without output for this long counts as hung and is killed. No test takes half of
/// it.
const SILENCE: Duration = Duration::from_secs(45 * 60);

/// A built test program.
pub(crate) struct Binary {
    /// The directory of its crate, and its target: `init/engine stories`.
    pub(crate) name: String,
    program: PathBuf,
    directory: PathBuf,
}

/// The output for a test program that passes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Show {
    Program,
    EachTest,
}

/// Cargo's message about a target that it built.
#[derive(Deserialize)]
struct Artifact {
    executable: Option<PathBuf>,
    manifest_path: PathBuf,
    target: Target,
    profile: Profile,
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

/// Builds the test programs of the packages that these arguments select. Cargo shows its own progress.
pub(crate) fn build(packages: &[&str]) -> Result<Vec<Binary>> {
    let start = Instant::now();
    let output = cargo()
        .args(["test", "--locked", "--no-run"])
        .args(packages)
        .args(["--message-format", "json-render-diagnostics"])
        .current_dir(workspace())
        .stderr(Stdio::inherit())
        .output()?;
    if !output.status.success() {
        return Err("the tests do not compile".into());
    }
    let mut binaries = Vec::new();
    for line in output.stdout.split(|byte| *byte == b'\n') {
        // Messages of other kinds lack these fields.
        let Ok(Artifact {
            executable: Some(program),
            manifest_path,
            target,
            profile: Profile { test: true },
        }) = serde_json::from_slice(line)
        else {
            continue;
        };
        let directory = manifest_path.parent().unwrap_or(Path::new("/")).to_owned();
        let place = directory.strip_prefix(workspace()).unwrap_or(&directory);
        binaries.push(Binary {
            name: format!("{} {}", place.display(), target.name),
            program,
            directory,
        });
    }
    println!("{}", row(start.elapsed(), true, "compiled"));
    Ok(binaries)
}

impl Binary {
    /// The names of the tests that these arguments select.
    pub(crate) fn list(&self, words: &[&str]) -> Result<Vec<String>> {
        let text = String::from_utf8(
            Command::new(&self.program).arg("--list").args(words).output()?.stdout,
        )?;
        Ok(text.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }

    /// Runs it as `cargo test` does. Returns whether it passed.
    pub(crate) fn run(&self, words: &[&str], show: Show, tally: &mut Tally) -> Result<bool> {
        let start = Instant::now();
        let skips = tempfile::NamedTempFile::new()?;
        let mut accepted = true;
        let mut child = Command::new(&self.program)
            .args(words)
            .current_dir(&self.directory)
            .env("CARGO_MANIFEST_DIR", &self.directory)
            // Cargo has built it for its own tests, beside the directory of the test programs.
            .env(kodo_program::COMMAND_PROGRAM, self.program.with_file_name("../kodo"))
            .env(kodo_tests_skip::REPORT, skips.path())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut tests = 0;
        let mut last = start;
        let mut output = Vec::new();
        let mut running = None;
        let stdout = BufReader::new(child.stdout.take().ok_or("no output")?);
        let (printed, lines) = mpsc::channel();
        std::thread::spawn(move || {
            let mut all = stdout.split(b'\n').map_while(Result::ok);
            all.try_for_each(|line| printed.send(line))
        });
        loop {
            let line = match lines.recv_timeout(SILENCE) {
                Ok(line) => line,
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => {
                    output.push(format!("silent for {} s: ended", SILENCE.as_secs()));
                    child.kill()?;
                    break;
                }
            };
            let text = String::from_utf8_lossy(&line);
            match result_in(&text, &mut running) {
                Some((test, is_ok)) => {
                    let skips = std::fs::read_to_string(skips.path())?;
                    let mut skips = skips.lines().filter_map(|line| line.split_once('\t'));
                    let verdict = match (is_ok, skips.find(|(name, _)| *name == test)) {
                        (true, None) => {
                            (tests, tally.passed) = (tests + 1, tally.passed + 1);
                            tally.record.add(&format!("{} {test}", self.name))?;
                            Verdict::Passed
                        }
                        (true, Some((_, reason))) => {
                            accepted &= tally.skip(format!("{}: {test}", self.name), reason);
                            Verdict::Skipped
                        }
                        _ => {
                            (tests, tally.failed) = (tests + 1, tally.failed + 1);
                            Verdict::Failed
                        }
                    };
                    if show == Show::EachTest {
                        println!("{}", row(last.elapsed(), verdict, &test));
                    }
                    last = Instant::now();
                }
                None => output.push(text.into_owned()),
            }
        }
        let passed = child.wait()?.success() && accepted;
        if show == Show::Program && tests > 0 || !passed {
            let what = format!("{}: {tests} tests", self.name);
            println!("{}", row(start.elapsed(), passed, &what));
        }
        if !passed {
            println!("{}", output.join("\n"));
        }
        Ok(passed)
    }
}

/// The test that this line of a test program ends, and whether it has passed. What a test's child
/// process prints comes between the test's name and its result, so `running` keeps the name.
fn result_in(line: &str, running: &mut Option<String>) -> Option<(String, bool)> {
    let mut rest = line;
    if let Some((test, after)) = line.strip_prefix("test ").and_then(|it| it.split_once(" ... ")) {
        (*running, rest) = ((!after.starts_with("ignored")).then(|| test.to_owned()), after);
    }
    running.take_if(|_| matches!(rest, "ok" | "FAILED")).map(|test| (test, rest == "ok"))
}

/// The result of a test, a test program or a part.
#[derive(Clone, Copy)]
pub(crate) enum Verdict {
    Passed,
    Skipped,
    Failed,
}

impl From<bool> for Verdict {
    fn from(passed: bool) -> Verdict {
        if passed { Verdict::Passed } else { Verdict::Failed }
    }
}

/// A line of the tables with results.
pub(crate) fn row(time: Duration, verdict: impl Into<Verdict>, what: &str) -> String {
    let verdict = match verdict.into() {
        Verdict::Passed => "passed",
        Verdict::Skipped => "skipped",
        Verdict::Failed => "FAILED",
    };
    format!("{:>7.1} s  {verdict:7} {what}", time.as_secs_f32())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_whose_child_process_prints_is_counted() {
        let printed = "running 4 tests\ntest quiet ... ok\ntest long ... ignored, long\nok\n\
                       test loud ... one\ntwo\nok\ntest bad ... one\nFAILED\nok\n";
        let mut running = None;
        let results: Vec<_> =
            printed.lines().filter_map(|line| result_in(line, &mut running)).collect();
        assert_eq!(results, [("quiet".into(), true), ("loud".into(), true), ("bad".into(), false)]);
    }
}
