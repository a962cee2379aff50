//! Builds `kodo` of the previous release, once for each user of a host. It embeds that release's
//! programs for nodes, so scenarios build its images with it.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use kodo_program::{
    COMMAND, INIT, NODE, NODE_PROGRAM, OptimisationLevel, cargo, compile, compiled,
};
use xtask::{Result, run, workspace};

/// 0.5.0.
const COMMIT: &str = "779dd19d";

/// The place of the program.
pub(crate) fn path() -> Result<PathBuf> {
    Ok(xtask::cache()?.join(format!("release-{COMMIT}/kodo")))
}

pub(crate) fn build() -> Result {
    let program = path()?;
    // An interrupted build continues here.
    let tree = program.with_file_name("source");
    fs::create_dir_all(program.with_file_name(""))?;
    let lock = fs::File::create(program.with_file_name("lock"))?;
    lock.lock()?;
    if program.exists() {
        return Ok(());
    }
    let target = tree.join("target");
    let archive = tree.join("source.tar");
    fs::create_dir_all(&tree)?;
    let mut git = Command::new("git");
    run(git.args(["archive", COMMIT, "--output"]).arg(&archive).current_dir(workspace())).map_err(
        |_| format!("this needs Git, and the commit {COMMIT}\n  next: git fetch --unshallow"),
    )?;
    run(Command::new("tar").arg("-xf").arg(&archive).current_dir(&tree))?;
    run(compile(&tree, &NODE, OptimisationLevel::Release, &target).arg("--quiet"))?;
    run(cargo()
        .args(["build", "--quiet", "--locked", "--package", "kodo", "--target-dir", "target"])
        .env(NODE_PROGRAM, compiled(&INIT, OptimisationLevel::Release, &target))
        .envs([("CARGO_INCREMENTAL", "0"), ("CARGO_PROFILE_DEV_DEBUG", "false")])
        .current_dir(&tree))?;
    fs::rename(compiled(&COMMAND, OptimisationLevel::Quick, &target), program)?;
    Ok(fs::remove_dir_all(tree)?)
}
