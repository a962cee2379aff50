//! `cargo xtask COMMAND`: the entry point for all development tasks.
//!
//! Owns only the command line; each command has its own module. `sim`, `model` and `bench` are in
//! programs of their own, so that a first `cargo xtask lab` does not wait for them to compile.

mod binaries;
mod changes;
mod check;
mod dist;
mod tally;
mod test;

use std::os::unix::process::CommandExt as _;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use kodo_host_tools::{Result, image, lab};
use xtask::{Common, finish, prepare, target, workspace};

/// kodo's development tool: builds images, runs the lab, tests and measures.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Cli {
    #[command(flatten)]
    common: Common,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Image(image::Args),
    Lab(lab::Args),
    /// Measure the booted image or parts of it
    Bench(Forwarded),
    /// Run the simulator with many seeds
    Sim(Forwarded),
    /// Check the engine with the model checker
    Model(Forwarded),
    Check(check::Args),
    Test(test::Args),
    /// Build a Debian package of `kodo`, which builds images and runs labs without a checkout
    Package,
    /// Write the files of a release to target/dist: archive, Debian package, container image, manual, SBOM, checksums
    Dist,
    /// Build the manual as a website, and check its links
    Site,
}

/// Arguments that another program reads, `--help` included.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
struct Forwarded {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let tools = cli.common.tools();
    finish(match cli.command {
        Command::Image(args) => image::run(&args, &tools),
        Command::Lab(args) => lab::run(&args, &tools),
        Command::Bench(_) => forward("xtask-analysis", "test"),
        Command::Sim(_) | Command::Model(_) => forward("xtask-proof", "proof"),
        Command::Check(args) => check::run(&args),
        Command::Test(args) => test::run(&args, &tools),
        Command::Package => dist::package(&tools),
        Command::Dist => dist::run(&tools),
        Command::Site => {
            dist::site::build().map(|site| println!("{}", site.join("index.html").display()))
        }
    })
}

/// Replaces this process by the program of a package, with the same arguments.
fn forward(package: &str, profile: &str) -> Result {
    let error = kodo_program::cargo()
        .args(["run", "--profile", profile, "--package", package, "--manifest-path"])
        .arg(workspace().join("Cargo.toml"))
        .arg("--")
        .args(std::env::args_os().skip(1))
        .exec();
    Err(format!("cannot run cargo: {error}").into())
}
