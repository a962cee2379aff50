//! Shell completions and man pages, generated from the help texts.

use std::path::Path;

use clap::Command;
use clap_complete::Shell;

use crate::error::Error;
use crate::output::terminal::print;

pub(crate) fn completions(mut kodo: Command, shell: Shell) -> Result<(), Error> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut kodo, "kodo", &mut script);
    print(&String::from_utf8_lossy(&script))
}

pub(crate) fn man_pages(kodo: Command, directory: &Path) -> Result<(), Error> {
    std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(kodo, directory))
        .map_err(|error| {
            Error::refused(format!("cannot write to {}: {error}", directory.display()))
        })?;
    print(&format!("Wrote kodo.1 and a page for each command to {}\n", directory.display()))
}
