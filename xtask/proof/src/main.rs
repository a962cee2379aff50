//! `cargo xtask sim` and `model`. `cargo xtask` compiles and runs this program for them. It has few
//! dependencies, because all of them are fully optimised.

mod canaries;
mod model;
mod sim;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};

type Result<T = (), E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Cli {
    /// Accepted by every command; these two install nothing
    #[arg(long, global = true, hide = true)]
    no_install: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Sim(sim::Args),
    Model(model::Args),
}

fn main() -> ExitCode {
    let done = match Cli::parse().command {
        Command::Sim(args) => sim::run(&args),
        Command::Model(args) => model::run(&args),
    };
    done.inspect_err(|error| eprintln!("error: {error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// The root of the checkout in which this program was built.
fn workspace() -> PathBuf {
    let own = Path::new(env!("CARGO_MANIFEST_DIR"));
    own.ancestors().nth(2).unwrap_or(own).to_owned()
}

/// The directory of build results.
fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace().join("target"), PathBuf::from)
}
