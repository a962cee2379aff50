//! `cargo xtask package`: the `kodo` command as a Debian package.

use crate::{Result, target, workspace};
use kodo_host_tools::{Need, Steps, Tools};
use kodo_image::program;
use std::fs::{copy, create_dir_all, read_dir, remove_dir_all, write};
use std::os::unix::fs::MetadataExt;
use std::process::Command;

pub(crate) fn run(tools: &Tools) -> Result {
    tools.host.require(&[Need::StaticLinker])?;
    let command = program::release(&workspace(), &mut Steps::new())?;
    let tree = target().join("package");
    let documents = tree.join("usr/share/doc/kodo");
    if tree.exists() {
        remove_dir_all(&tree)?;
    }
    for directory in ["DEBIAN", "usr/bin", "usr/share/doc/kodo/examples"] {
        create_dir_all(tree.join(directory))?;
    }
    copy(&command, tree.join("usr/bin/kodo"))?;
    copy(workspace().join("LICENSE"), documents.join("copyright"))?;
    for example in read_dir(workspace().join("image/examples"))? {
        let example = example?;
        if example.path().extension().is_some_and(|extension| extension == "toml") {
            copy(example.path(), documents.join("examples").join(example.file_name()))?;
        }
    }
    let version = env!("CARGO_PKG_VERSION");
    let control = format!(
        "Package: kodo\n\
         Version: {version}\n\
         Architecture: amd64\n\
         Maintainer: {}\n\
         Installed-Size: {}\n\
         Suggests: grub-common, ovmf, qemu-system-x86, sbsigntool\n\
         Section: admin\n\
         Priority: optional\n\
         Description: high-availability firmware for pairs of servers\n \
         Builds the image that the servers boot, tries a cluster in emulated machines, and\n \
         looks after one that runs. `kodo lab` begins with an example.\n",
        env!("CARGO_PKG_AUTHORS"),
        command.metadata()?.size() / 1024,
    );
    write(tree.join("DEBIAN/control"), control)?;
    let package = target().join(format!("kodo_{version}_amd64.deb"));
    let packed = Command::new("dpkg-deb")
        .args(["--root-owner-group", "--build"])
        .args([&tree, &package])
        .status()
        .map_err(|error| format!("cannot run dpkg-deb: {error}\n  next: run this on Debian"))?;
    match packed.success() {
        true => Ok(()),
        false => Err("dpkg-deb failed".into()),
    }
}
