//! Installs sushy-tools, the Redfish emulator that the fencing tests run against. Debian 12 has no
//! package of it.

use std::process::Command;

use kodo_image::cache::Cache;

use crate::Result;

const PACKAGE: &str = "sushy-tools==2.2.0";

/// Installs it into a virtual environment in kodo's cache, unless it is there.
pub(super) fn install() -> Result {
    let cache = Cache::user()?;
    // A virtual environment cannot be moved, so it is created in its final place.
    let home = cache.put("sushy-tools", cache.scratch()?.path())?;
    // pip writes this script last.
    if home.join("bin/sushy-emulator").exists() {
        return Ok(());
    }
    println!("  installing {PACKAGE} into {}", home.display());
    run(Command::new("/usr/bin/python3").args(["-m", "venv", "--clear"]).arg(&home))?;
    run(Command::new(home.join("bin/pip")).args(["install", "--quiet", PACKAGE]))
}

fn run(command: &mut Command) -> Result {
    match command.status()?.success() {
        true => Ok(()),
        false => Err(format!("cannot install {PACKAGE}: {command:?} failed").into()),
    }
}
