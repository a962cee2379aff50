//! `cargo xtask COMMAND`: the entry point for all development tasks.
//!
//! Owns only the command line; each command has its own module. This program links nothing of the
//! product, so that it is ready in seconds. It passes commands that need the product on to others.

mod changes;
mod check;
mod concerns;
mod dist;
mod previous;
mod progress;
mod suite;
mod tally;
mod test;

use std::os::unix::process::CommandExt as _;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use xtask::{Common, Result, finish, target, workspace};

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
    /// Build the boot image of a cluster: `kodo image` of this checkout
    Image(Forwarded),
    /// Run a cluster in QEMU: `kodo lab` of this checkout
    Lab(Forwarded),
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
    /// Write the files of a release to target/dist: archive, Debian package, container image,
    /// manual, SBOM, checksums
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

const KODO: &[&str] = &["--bin", "kodo"];
const ANALYSIS: &[&str] = &["--bin", "xtask-analysis"];
const PROOF: &[&str] = &["--package", "xtask-proof", "--profile", "proof"];

fn main() -> ExitCode {
    let Cli { common, command } = Cli::parse();
    let flag = common.flag();
    finish(match command {
        Command::Image(rest) => forward(cargo_run(KODO).arg("image").args(flag), rest),
        Command::Lab(rest) => {
            let mut kodo = cargo_run(KODO);
            kodo.arg("lab").args(flag);
            // A second terminal finds the lab from any directory of the checkout.
            if !rest.arguments.iter().any(|word| word.starts_with("--dir")) {
                kodo.arg("--dir").arg(workspace().join(".lab"));
            }
            forward(&mut kodo, rest)
        }
        Command::Bench(rest) => forward(cargo_run(ANALYSIS).arg("bench").args(flag), rest),
        Command::Sim(rest) => forward(cargo_run(PROOF).arg("sim"), rest),
        Command::Model(rest) => forward(cargo_run(PROOF).arg("model"), rest),
        Command::Check(args) => check::run(&args),
        Command::Test(args) => test::run(&args, common),
        Command::Package => dist::package(),
        Command::Dist => dist::run(common),
        Command::Site => {
            dist::site::build().map(|site| println!("{}", site.join("index.html").display()))
        }
    })
}

/// The command that builds and runs a program of the checkout. Further arguments are the program's.
fn cargo_run(program: &[&str]) -> std::process::Command {
    let mut cargo = kodo_program::cargo();
    cargo.arg("run").args(program).arg("--manifest-path").arg(workspace().join("Cargo.toml"));
    cargo.arg("--");
    cargo
}

/// Replaces this process by a command.
fn forward(command: &mut std::process::Command, rest: Forwarded) -> Result {
    Err(format!("cannot run cargo: {}", command.args(rest.arguments).exec()).into())
}
