//! Shell completions and man pages, generated from the help texts.

use std::path::Path;

use clap::CommandFactory as _;
use clap_complete::Shell;

use crate::cli::Cli;
use crate::exit::Error;
use crate::terminal::print;

pub(crate) fn completions(shell: Shell) -> Result<(), Error> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "kodo", &mut script);
    print(&String::from_utf8_lossy(&script))
}

pub(crate) fn man_pages(directory: &Path) -> Result<(), Error> {
    std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), directory))
        .map_err(|error| {
            Error::Refused(format!("cannot write to {}: {error}", directory.display()))
        })?;
    print(&format!("Wrote kodo.1 and a page for each command to {}\n", directory.display()))
}
