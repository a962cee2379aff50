//! `kodo`, the command.
//!
//! `cli` parses the command line, and `dispatch` calls one module of `commands`. Those use
//! `cluster` to talk to nodes, `local` for the files on this host, and `output` to print. The
//! command decides nothing: when a node refuses, it prints the node's reason.

mod cli;
mod cluster;
mod commands;
mod dispatch;
mod error;
mod interrupt;
mod local;
mod output;
mod wait;

use std::process::ExitCode;

fn main() -> ExitCode {
    let cli = match cli::Cli::from_arguments() {
        Ok(cli) => cli,
        Err(error) => {
            // Requests for help or the version are not errors.
            let code = if error.use_stderr() { error::USAGE } else { error::DONE };
            let _ = error.print();
            return ExitCode::from(code);
        }
    };
    ExitCode::from(dispatch::run(cli))
}
