//! PID 1 of a node: [boots](boot) the machine and runs the decision loop ([`pid1`]).
//!
//! `kodo-node` makes all decisions about the cluster. Whatever can block, and whatever parses
//! complex input, runs in the processes of [the table](kodo_processes::table!).

mod boot;
mod kernel;
mod last_words;
mod pid1;

use std::process::ExitCode;

fn main() -> ExitCode {
    let start = kodo_sys::clock::boottime();
    if kodo_sys::machine::pid() == 1 {
        boot::run(start);
    }
    eprintln!("this is PID 1 of a kodo node, which the kernel starts; see `kodo --help`");
    ExitCode::FAILURE
}
