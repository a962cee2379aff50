//! Shows the steps of a build: a progress bar on a terminal, plain lines otherwise.

use indicatif::{ProgressBar, ProgressStyle};
use kodo_image::progress::{Progress, StepSize};
use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// Without a terminal, a step prints its current item after this long without output.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// Prints to standard error. Standard output is for the command itself.
#[derive(Debug)]
pub struct BuildProgress {
    is_terminal: bool,
    bar: ProgressBar,
    step: String,
    since: Instant,
    reported_at: Instant,
    /// Whether the current step handles packages. All such steps share one line of output.
    is_packages_step: bool,
    has_packages_line: bool,
}

impl BuildProgress {
    /// Starts the clock. No step has begun.
    #[allow(clippy::new_without_default, reason = "it takes the time")]
    pub fn new() -> Self {
        Self {
            is_terminal: std::io::stderr().is_terminal(),
            bar: ProgressBar::hidden(),
            step: String::new(),
            since: Instant::now(),
            reported_at: Instant::now(),
            is_packages_step: false,
            has_packages_line: false,
        }
    }
}

impl Progress for BuildProgress {
    fn begin(&mut self, step: &str, total: Option<StepSize>) {
        self.is_packages_step = false;
        step.clone_into(&mut self.step);
        self.since = Instant::now();
        if !self.is_terminal {
            return;
        }
        let (bar, template) = match total {
            Some(StepSize::Files(total)) => {
                (ProgressBar::new(total), "  {prefix} [{bar:30}] {percent} %, {eta} left")
            }
            Some(StepSize::Bytes(total)) => (
                ProgressBar::new(total),
                "  {prefix} [{bar:30}] {decimal_bytes} of {decimal_total_bytes}, {eta} left",
            ),
            None => (ProgressBar::new_spinner(), "  {prefix} {spinner} {elapsed} {msg}"),
        };
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style.progress_chars("=> "));
        }
        bar.set_prefix(step.to_owned());
        bar.enable_steady_tick(Duration::from_millis(120));
        self.bar = bar;
    }

    fn begin_packages(&mut self, step: &str, bytes: u64) {
        if !std::mem::replace(&mut self.has_packages_line, true) {
            eprintln!("  download and unpack Debian's packages");
        }
        self.begin(step, Some(StepSize::Bytes(bytes)));
        self.is_packages_step = true;
    }

    fn advance(&mut self, done: u64) {
        self.bar.set_position(done);
    }

    fn item(&mut self, name: &str) {
        self.bar.set_message(name.to_owned());
        if !self.is_terminal && self.reported_at.max(self.since).elapsed() >= REPORT_INTERVAL {
            eprintln!("  {}: {name}", self.step);
            self.reported_at = Instant::now();
        }
    }

    fn end(&mut self, outcome: &str) {
        self.bar.finish_and_clear();
        if self.is_packages_step {
            return;
        }
        let seconds = self.since.elapsed().as_secs_f32();
        eprintln!("  {} ({outcome}, {seconds:.1} s)", self.step);
    }

    fn note(&mut self, text: &str) {
        self.bar.suspend(|| eprintln!("  note: {text}"));
    }
}

impl Drop for BuildProgress {
    /// Removes the bar of a step that failed.
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
