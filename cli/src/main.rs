//! `kodo`, the command.
//!
//! Owns the command line, the requests to a node's admin API, and the text that people read.
//! [`offline`] and [`simulate`] need no node, and [`witness`] is a service of its own. The command
//! decides nothing: when a node refuses, it prints the node's reason. It needs no privileges. Most
//! commands need only an operator's token; those that send files or run programs also need the cluster key.

mod access;
mod apply;
mod balancer;
mod boot_server;
mod cable;
mod certificate;
mod certificates;
mod cli;
mod client;
mod diagnose;
mod diff;
mod dispatch;
mod drain;
mod drill;
mod exit;
mod explain_packet;
mod fence;
mod file;
mod filter;
mod hardware;
mod import;
mod init;
mod kept;
mod keygen;
mod manual;
mod many_groups;
mod net;
mod observe;
mod offline;
mod resize;
mod restart;
mod rotate;
mod run;
mod schema;
mod secret_files;
mod show;
mod simulate;
mod table;
mod terminal;
mod update;
mod vm;
mod volume;
mod witness;

use std::process::ExitCode;

use clap::Parser as _;

fn main() -> ExitCode {
    let cli = match cli::Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => {
            // Requests for help or the version are not errors.
            let code = if error.use_stderr() { exit::USAGE } else { exit::DONE };
            let _ = error.print();
            return ExitCode::from(code);
        }
    };
    ExitCode::from(dispatch::run(cli))
}
