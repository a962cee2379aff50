//! `cargo xtask dist`: the files of a release, in `target/dist`.

mod container;
mod notices;
mod package;
pub(crate) mod site;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use kodo_program::{COMMAND, INIT, NODE, NODE_PROGRAM, OptimisationLevel, compiled};

use crate::{ANALYSIS, Common, Result, cargo_run, target, workspace};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Runs a program to its end, and returns its standard output.
fn output(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    let ended = command
        .stderr(Stdio::inherit())
        .output()
        .map_err(|error| format!("cannot run {name}: {error}"))?;
    if !ended.status.success() {
        return Err(format!("{name} has failed: {}", ended.status).into());
    }
    Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
}

/// Creates an empty directory among the build results, in place of any old one.
fn empty_directory(name: &str) -> Result<PathBuf> {
    let directory = std::path::absolute(target().join(name))?;
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    fs::create_dir_all(&directory)?;
    Ok(directory)
}

/// Writes a file, and creates its directories.
fn write(path: &Path, content: impl AsRef<[u8]>) -> Result {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    Ok(fs::write(path, content)?)
}

/// Copies a file with its mode, and creates its directories.
fn copy(from: &Path, to: &Path) -> Result {
    to.parent().map_or(Ok(()), fs::create_dir_all)?;
    Ok(fs::copy(from, to).map(drop)?)
}

fn git(arguments: &[&str]) -> Result<String> {
    Ok(output(Command::new("git").args(arguments).current_dir(workspace()))?.trim().to_owned())
}

/// Copies the manual's pages, and the figures, examples and recipes that they link to, in the
/// layout that their links expect.
fn copy_manual(to: &Path) -> Result {
    for path in git(&[
        "ls-files",
        "-co",
        "--exclude-standard",
        "docs",
        ":(glob)*.md",
        "image/examples",
        "image/recipes",
    ])?
    .lines()
    {
        copy(&workspace().join(path), &to.join(path))?;
    }
    Ok(())
}

/// Packs a directory under its own name.
fn pack(directory: &Path, archive: &Path) -> Result {
    let time = git(&["log", "-1", "--format=--mtime=@%ct"])?;
    let mut tar = Command::new("tar");
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", &time, "-czf"])
        .arg(archive);
    tar.arg("-C").args(directory.parent()).args(directory.file_name());
    output(&mut tar).map(drop)
}

/// Compiles the command with the node's programs embedded, for hosts without a checkout.
fn compile() -> Result<PathBuf> {
    let target = target();
    let cargo = |programs| {
        kodo_program::compile(&workspace(), programs, OptimisationLevel::Release, &target)
    };
    xtask::run(&mut cargo(&NODE))?;
    xtask::run(
        cargo(&[COMMAND]).env(NODE_PROGRAM, compiled(&INIT, OptimisationLevel::Release, &target)),
    )?;
    Ok(compiled(&COMMAND, OptimisationLevel::Release, &target))
}

/// `cargo xtask package`: only the Debian package.
pub(crate) fn package() -> Result {
    println!("{}", package::build(&compile()?, &target())?.display());
    Ok(())
}

pub(crate) fn run(common: Common) -> Result {
    let command = compile()?;
    let dist = empty_directory("dist")?;
    let sbom = output(cargo_run(ANALYSIS).arg("sbom"))?;
    fs::write(dist.join(format!("kodo-{VERSION}.spdx.json")), sbom)?;

    println!("== archive");
    let unpacked = empty_directory(&format!("kodo-{VERSION}"))?;
    fs::copy(&command, unpacked.join("kodo"))?;
    fs::copy(workspace().join("LICENSE"), unpacked.join("LICENSE"))?;
    fs::write(unpacked.join(notices::NAME), notices::text()?)?;
    copy_manual(&unpacked)?;
    pack(&unpacked, &dist.join(format!("kodo-{VERSION}-x86_64-linux.tar.gz")))?;
    println!("== Debian package");
    let package = package::build(&command, &dist)?;
    println!("== manual");
    pack(&site::build()?, &dist.join(format!("kodo-{VERSION}-manual.tar.gz")))?;
    println!("== container image");
    container::build(common, &package, &dist.join(format!("kodo-{VERSION}-container.tar")))?;

    let mut names: Vec<_> = fs::read_dir(&dist)?.flatten().map(|entry| entry.file_name()).collect();
    names.sort();
    let sums = output(Command::new("sha256sum").args(names).current_dir(&dist))?;
    fs::write(dist.join("SHA256SUMS"), &sums)?;
    println!("{sums}in {}", dist.display());
    Ok(())
}
