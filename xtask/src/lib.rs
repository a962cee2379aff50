//! What the programs behind `cargo xtask` share: the checkout, and its build results.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use kodo_host_tools::{Host, Result, Tools, image};
use kodo_image::program::Programs;

/// The option that all commands have.
#[derive(clap::Args)]
pub struct Common {
    /// Do not install missing packages; print the command to install them instead
    #[arg(long, global = true)]
    pub no_install: bool,
}

impl Common {
    /// The settings for builds and labs of this checkout.
    #[must_use]
    pub fn tools(&self) -> Tools {
        Tools {
            host: Host::new(!self.no_install),
            programs: Programs::checkout(workspace()),
            lab: workspace().join(".lab"),
        }
    }
}

/// Prints a command's error, and returns its exit status.
#[must_use]
pub fn finish(done: Result) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// The root of the checkout.
pub fn workspace() -> PathBuf {
    // The path is known at build time, because the tool runs in the checkout in which it was built.
    let own = Path::new(env!("CARGO_MANIFEST_DIR"));
    own.parent().unwrap_or(own).to_owned()
}

/// Builds the example's image. Later builds of variants then find fresh
/// package lists and an unpacked kernel, and no compiler runs beside machines.
pub fn prepare(tools: &Tools) -> Result {
    let example = workspace().join("image/examples/web.toml");
    let out = workspace().join("target/lab/example");
    image::build(&example, None, &out, tools, |_| {}).map(drop)
}

/// The directory of build results.
pub fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace().join("target"), PathBuf::from)
}
