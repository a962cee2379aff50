//! Installs the programs from PyPI that tests use. Debian 12 has no packages of them.

use std::process::Command;

use kodo_image::cache::Cache;

use crate::Result;

/// A package's name, its version, and its program.
pub(super) struct Package(&'static str, &'static str, &'static str);

/// The Redfish emulator of the fencing tests.
pub(super) const SUSHY: Package = Package("sushy-tools", "2.2.0", "sushy-emulator");
/// Sends random requests that follow an OpenAPI document.
pub(super) const SCHEMATHESIS: Package = Package("schemathesis", "4.32.5", "schemathesis");

/// Installs it into a virtual environment in kodo's cache, unless it is there.
pub(super) fn install(Package(name, version, program): Package) -> Result {
    let package = format!("{name}=={version}");
    let cache = Cache::user()?;
    // A virtual environment cannot be moved, so it is created in its final place.
    let home = cache.put(name, cache.scratch()?.path())?;
    // pip writes this script last.
    if home.join("bin").join(program).exists() {
        return Ok(());
    }
    println!("  installing {package} into {}", home.display());
    run(Command::new("/usr/bin/python3").args(["-m", "venv", "--clear"]).arg(&home))?;
    run(Command::new(home.join("bin/pip")).args(["install", "--quiet", &package]))
}

fn run(command: &mut Command) -> Result {
    match command.status()?.success() {
        true => Ok(()),
        false => Err(format!("cannot install a Python package: {command:?} failed").into()),
    }
}
