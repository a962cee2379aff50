//! `cargo xtask bench`. `cargo xtask` compiles and runs this program for it.

mod bench;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use kodo_host_tools::Result;
use xtask::{Common, finish, prepare, target, workspace};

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
    Bench(bench::Args),
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    finish(match cli.command {
        Command::Bench(args) => bench::run(&args, &cli.common.tools()),
    })
}
