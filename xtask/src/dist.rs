//! `cargo xtask dist`: the files of a release, in `target/dist`.

mod container;
mod notices;
mod package;
pub(crate) mod site;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use kodo_host_tools::{Need, Steps, Tools};

use crate::{Result, target, workspace};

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

/// An empty directory among the build results.
fn emptied(name: &str) -> Result<PathBuf> {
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

/// Copies the manual's pages, and the figures, examples and recipes that they link to, in the layout that their links expect.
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

fn compile(tools: &Tools) -> Result<PathBuf> {
    tools.host.require(&[Need::StaticLinker, Need::Git])?;
    Ok(kodo_image::program::release(&workspace(), &mut Steps::new())?)
}

/// `cargo xtask package`: only the Debian package.
pub(crate) fn package(tools: &Tools) -> Result {
    println!("{}", package::build(&compile(tools)?, &target())?.display());
    Ok(())
}

pub(crate) fn run(tools: &Tools) -> Result {
    tools.host.require(&[Need::Umoci, Need::Mmdebstrap])?;
    let (command, dist) = (compile(tools)?, emptied("dist")?);
    let sbom = format!("{:#}\n", kodo_image::sbom::of_release());
    fs::write(dist.join(format!("kodo-{VERSION}.spdx.json")), sbom)?;

    println!("== archive");
    let unpacked = emptied(&format!("kodo-{VERSION}"))?;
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
    container::build(&package, &dist.join(format!("kodo-{VERSION}-container.tar")))?;

    let mut names = Vec::from_iter(fs::read_dir(&dist)?.flatten().map(|entry| entry.file_name()));
    names.sort();
    let sums = output(Command::new("sha256sum").args(names).current_dir(&dist))?;
    fs::write(dist.join("SHA256SUMS"), &sums)?;
    println!("{sums}in {}", dist.display());
    Ok(())
}
