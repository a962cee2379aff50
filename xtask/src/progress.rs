//! The rows of results, and a sign of life while a step is silent.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::Result;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(45);

/// A step that has ended.
pub(crate) struct StepOutcome {
    pub(crate) name: &'static str,
    pub(crate) time: Duration,
    pub(crate) passed: bool,
}

/// Runs a step, and prints its name and its error.
pub(crate) fn step(name: &'static str, work: impl FnOnce() -> Result) -> StepOutcome {
    println!("== {name}");
    let start = Instant::now();
    let result = std::thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                println!("{}", row(start.elapsed(), "running", name));
            }
        });
        work()
    });
    let passed = result.inspect_err(|error| println!("{name}: {error}")).is_ok();
    StepOutcome { name, time: start.elapsed(), passed }
}

impl StepOutcome {
    pub(crate) fn row(&self) -> String {
        row(self.time, if self.passed { "passed" } else { "FAILED" }, self.name)
    }
}

/// A line of the tables with results.
pub(crate) fn row(time: Duration, verdict: &str, what: &str) -> String {
    format!("{:>7.1} s  {verdict:7} {what}", time.as_secs_f32())
}
