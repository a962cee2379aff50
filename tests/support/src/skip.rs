//! Reports tests that cannot run on this host.
//!
//! A test that needs more than Rust and a C compiler has `#[ignore = "needs ..."]`. Rust's test
//! harness cannot skip it at run time, if the host still lacks something. It then calls [`skip`],
//! and `cargo xtask test` lists it as skipped. Under plain `cargo test` it fails.

use std::io::Write as _;

/// The environment variable that names the file of skipped tests. Each line has the file name of a
/// test program, a test's name, and the reason, with tabs between them.
pub const REPORT: &str = "KODO_SKIPPED";

/// Reports the calling test as skipped. Call it on the test's own thread, which has its name.
///
/// # Panics
/// If there is no report to write to, because the test would count as passed.
pub fn skip(reason: &str) {
    let Some(report) = std::env::var_os(REPORT) else {
        panic!("this test cannot run here: {reason}; try `cargo xtask test` with its name");
    };
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("unnamed");
    let program = std::env::current_exe().expect("this program");
    let program = program.file_name().unwrap_or_default().display();
    let line = format!("{program}\t{test}\t{}\n", reason.replace('\n', " "));
    std::fs::File::options()
        .append(true)
        .open(report)
        .and_then(|mut file| file.write_all(line.as_bytes()))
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
