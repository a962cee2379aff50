//! Compiles a kernel without modules from Debian's source, with the options of
//! `image/tuned.config`. It is for labs and for small images. It is not signed, and must be
//! recompiled after each security update.

use super::{add_derived_files, cache_key};
use crate::apt::{Package, Repository};
use crate::cache::{make_directory, read, write};
use crate::deb;
use crate::error::{Error, Result};
use crate::hex::hex;
use crate::progress::{Progress, StepSize};
use crate::watched::run_watched;
use kodo_packing::Compression;
use sha2::{Digest, Sha256};
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::process::Command;

const OPTIONS: &str = include_str!("../../tuned.config");
const PACKAGE: &str = "linux-source-6.12";
/// Approximate number of files that `make` reports with these options, for the progress bar.
const FILES: u64 = 2720;

/// The kernel from the cache, or compiled. Compiling takes from minutes to half an hour.
pub(super) fn build(repository: &Repository, progress: &mut dyn Progress) -> Result<PathBuf> {
    let package = repository.first_candidate(&[PACKAGE], progress)?;
    repository.record(&package);
    let options = hex(&Sha256::digest(OPTIONS));
    let tag = format!("{}-{}", package.tag(), &options[..12]);
    repository.cache().get_or_make(&cache_key(&tag), |scratch| {
        make_kernel(package, repository, scratch, progress)
    })
}

fn make_kernel(
    package: Package,
    repository: &Repository,
    scratch: &Path,
    progress: &mut dyn Progress,
) -> Result<PathBuf> {
    let deb = repository.download(&package, scratch, progress)?;
    unpack(&deb, scratch, progress)?;
    let source = scratch.join(PACKAGE);
    configure(&source)?;
    compile(&source, progress)?;

    let root = scratch.join("kernel");
    let modules = root.join("modules");
    make_directory(&modules.join("kernel"))?;
    write(&root.join("vmlinuz"), &read(&source.join("arch/x86/boot/bzImage"))?)?;
    for list in ["modules.builtin", "modules.builtin.modinfo"] {
        write(&modules.join(list), &read(&source.join(list))?)?;
    }
    let release = read(&source.join("include/config/kernel.release"))?;
    let release = String::from_utf8_lossy(&release).trim().to_owned();
    add_derived_files(&root, &release, &package.into(), progress)?;
    Ok(root)
}

/// Unpacks the source. The package holds it as an archive of one directory, which has the package's
/// name.
fn unpack(deb: &Path, into: &Path, progress: &mut dyn Progress) -> Result<()> {
    progress.begin("unpack the kernel's source", None);
    deb::for_each_file(deb, progress, |path, content| {
        if !path.to_string_lossy().ends_with(".tar.xz") {
            return Ok(());
        }
        let unpack = || -> std::io::Result<()> {
            let archive = Compression::Xz.open(BufReader::new(content))?;
            tar::Archive::new(archive).unpack(into)
        };
        unpack().map_err(|error| {
            Error::file("unpack", deb, &error).next("make room: the source takes 2 GB")
        })
    })?;
    progress.end("done");
    Ok(())
}

/// The `make` command for the directory of the source. It gives the same result on every host.
fn make(source: &Path) -> Command {
    let mut make = Command::new("nice");
    make.arg("make")
        .current_dir(source)
        .env_remove("MAKEFLAGS")
        .env("LC_ALL", "C")
        .env("KBUILD_BUILD_TIMESTAMP", "1970-01-01")
        .env("KBUILD_BUILD_USER", "kodo")
        .env("KBUILD_BUILD_HOST", "kodo");
    make
}

fn run(make: &mut Command, line: impl FnMut(&str)) -> Result<()> {
    let failed = |why: String| {
        Error::new("the kernel does not compile")
            .because(why)
            .next("leave out `--kernel tuned`: Debian's own kernel needs no compiler")
    };
    let (status, stderr) = run_watched(make, line).map_err(|error| failed(error.to_string()))?;
    if status.success() { Ok(()) } else { Err(failed(stderr)) }
}

/// Writes the kernel's `.config`, and fails if an option has not taken effect.
fn configure(source: &Path) -> Result<()> {
    let options = source.join("kodo.config");
    write(&options, OPTIONS.as_bytes())?;
    let mut make = make(source);
    make.args(["--silent", "alldefconfig"]);
    run(make.env("KCONFIG_ALLCONFIG", &options), |_| {})?;
    let got = read(&source.join(".config"))?;
    let got = String::from_utf8_lossy(&got);
    match first_ignored_option(OPTIONS, &got) {
        Some(option) => Err(Error::new(format!("this kernel's source does not take {option}"))
            .next("correct image/tuned.config")),
        None => Ok(()),
    }
}

/// The first option that the source does not know, or whose dependencies are not set.
fn first_ignored_option<'a>(wanted: &'a str, got: &str) -> Option<&'a str> {
    let got: std::collections::HashSet<&str> = got.lines().collect();
    wanted.lines().find(|line| match line.strip_prefix("# ") {
        Some(comment) => comment.strip_suffix(" is not set").is_some_and(|option| {
            let set = format!("{option}=");
            got.iter().any(|line| line.starts_with(&set))
        }),
        None => !line.is_empty() && !got.contains(line),
    })
}

fn compile(source: &Path, progress: &mut dyn Progress) -> Result<()> {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    progress.begin("compile the kernel", Some(StepSize::Files(FILES)));
    let mut done = 0;
    let jobs = format!("--jobs={processors}");
    run(make(source).args([&jobs, "bzImage"]), |_| {
        done += 1;
        progress.advance(done);
    })?;
    progress.end(&format!("{done} files"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_kernel_option_is_found() {
        let wanted = "# why\nCONFIG_A=y\n\n# CONFIG_B is not set\n";
        assert_eq!(first_ignored_option(wanted, "CONFIG_A=y\n"), None);
        assert_eq!(first_ignored_option(wanted, "CONFIG_A=m\n"), Some("CONFIG_A=y"));
        let set = first_ignored_option(wanted, "CONFIG_A=y\nCONFIG_B=m\n");
        assert_eq!(set, Some("# CONFIG_B is not set"));
    }
}
