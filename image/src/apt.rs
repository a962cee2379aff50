//! Debian's packages, by way of apt's tools. Never installs anything, and never changes the host's
//! sources or lists.
//!
//! [`Repository`] is the entry. It asks the `lists` of a named suite, which come from the host's
//! `mirrors`, or a [`Lock`] that an earlier build wrote.

mod lists;
mod lock;
mod mirrors;
mod package;
mod repository;

use crate::error::{Error, Result};
use std::process::{Command, Output, Stdio};

pub use lock::{Lock, OutdatedPackage};
pub use package::{Dependency, Package, Packages};
pub use repository::Repository;

/// One of apt's programs, with a locale whose output can be parsed. The answer depends on the
/// package lists only. Otherwise packages that this host has installed or downloaded would replace
/// candidates, or be left out.
fn apt_command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env("LC_ALL", "C").stdin(Stdio::null());
    command.args(["-o", "Dir::State::status=/dev/null"]);
    command.args(["-o", "Dir::Cache::archives=/dev/null"]);
    // As root, apt tries to switch to its own user, which cannot write here. It would then continue
    // as root anyway, after an alarming warning.
    command.args(["-o", "APT::Sandbox::User=root"]);
    command
}

fn run(command: &mut Command) -> Result<Output> {
    command.output().map_err(|error| cannot_run_apt(command, &error))
}

fn cannot_run_apt(client: &Command, error: &std::io::Error) -> Error {
    let program = client.get_program().display();
    Error::new(format!("cannot run {program}")).because(error).next(
        "install apt, or build in a Debian container. With --kernel-deb FILE you need no apt, \
         but the build cannot produce kodo.img or use recipes",
    )
}

/// Fails if this host has no apt.
pub fn check_installed() -> Result<()> {
    run(apt_command("apt-get").arg("--version")).map(drop)
}

#[cfg(test)]
mod tests;
