//! `cargo xtask COMMAND`: the entry point for all development tasks.
//!
//! Owns only the command line; each command has its own module.

mod bench;
mod binaries;
mod canaries;
mod model;
mod package;
mod sim;
mod test;

use clap::{Parser, Subcommand};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use kodo_host_tools::{Host, Tools, image, lab};
use kodo_image::kernel;
use kodo_image::program::Programs;

use kodo_host_tools::Result;

/// kodo's development tool: builds images, runs the lab, tests and measures.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Cli {
    /// Do not install missing packages; print the command to install them instead
    #[arg(long, global = true)]
    no_install: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Image(image::Args),
    Lab(lab::Args),
    Bench(bench::Args),
    Sim(sim::Args),
    Model(model::Args),
    Test(test::Args),
    /// Build a Debian package of `kodo`, which builds images and runs labs without a checkout
    Package,
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let tools = Tools {
        host: Host::new(!cli.no_install),
        programs: Programs::checkout(workspace()),
        lab: workspace().join(".lab"),
    };
    let done = match cli.command {
        Command::Image(args) => image::run(&args, &tools),
        Command::Lab(args) => lab::run(&args, &tools),
        Command::Bench(args) => bench::run(&args, &tools),
        Command::Sim(args) => sim::run(&args),
        Command::Model(args) => model::run(&args),
        Command::Test(args) => test::run(&args, &tools),
        Command::Package => package::run(&tools),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// The root of the checkout.
fn workspace() -> PathBuf {
    // The path is known at build time, because the tool runs in the checkout in which it was built.
    let own = Path::new(env!("CARGO_MANIFEST_DIR"));
    own.parent().unwrap_or(own).to_owned()
}

/// Builds the example's image. Later builds of variants then find fresh
/// package lists and an unpacked kernel, and no compiler runs beside machines.
fn prepare(tools: &Tools) -> Result {
    let example = workspace().join("image/examples/web.toml");
    let out = workspace().join("target/lab/example");
    image::build(&example, None, &out, kernel::Source::Apt, None, tools).map(drop)
}

/// The directory of build results.
fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace().join("target"), PathBuf::from)
}
