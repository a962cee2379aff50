//! Reports tests that cannot run on this host.
//!
//! Rust's test harness cannot skip a test at run time: a test that returns early has passed. Such
//! a test calls [`skip`] first, and `cargo xtask test` lists it as skipped.

use std::io::Write as _;

/// The environment variable that names the file of skipped tests. Each line has a test's name, a
/// tab, and the reason.
pub const REPORT: &str = "KODO_SKIPPED";

/// Reports the calling test as skipped. Call it on the test's own thread, which has its name.
///
/// # Panics
/// If the report cannot be written, because the test would count as passed.
pub fn skip(reason: &str) {
    let thread = std::thread::current();
    let line = format!("{}\t{}\n", thread.name().unwrap_or("unnamed"), reason.replace('\n', " "));
    match std::env::var_os(REPORT) {
        Some(path) => std::fs::File::options()
            .append(true)
            .open(path)
            .and_then(|mut file| file.write_all(line.as_bytes())),
        // The harness captures `eprintln!` of a test that passes, but not this.
        None => std::io::stderr().write_all(format!("skipped: {line}").as_bytes()),
    }
    .expect("the report of skipped tests is writable");
}

/// Runs a part of a test in a thread of its own, for example in another network namespace. The
/// thread has the test's name, so it can call [`skip`].
///
/// # Panics
/// If `part` panics.
pub fn in_thread(part: impl FnOnce() + Send + 'static) {
    let name = std::thread::current().name().unwrap_or("unnamed").to_owned();
    let thread = std::thread::Builder::new().name(name).spawn(part).expect("a thread");
    if let Err(panic) = thread.join() {
        std::panic::resume_unwind(panic);
    }
}

/// Whether this process runs as root. If not, reports the calling test as skipped.
#[must_use]
pub fn require_root() -> bool {
    let root = rustix::process::geteuid().is_root();
    if !root {
        skip("needs root");
    }
    root
}
