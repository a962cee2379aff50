//! The container image: Debian 13 with the package, QEMU and what `kodo image` runs, as an OCI
//! archive.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::{VERSION, empty_directory, output};
use crate::{Common, Result};

const PACKAGES: &str =
    "ca-certificates,debian-archive-keyring,grub-common,openssl,ovmf,qemu-system-x86,sbsigntool";
/// The user's own directory is mounted here. The cache lies in it, so that it outlasts the
/// container.
const CONFIGURATION: [&str; 5] = [
    "--config.entrypoint=/usr/bin/kodo",
    "--config.workingdir=/cluster",
    "--config.env=PATH=/usr/sbin:/usr/bin",
    "--config.env=HOME=/tmp",
    "--config.env=XDG_CACHE_HOME=/cluster/.cache",
];

pub(super) fn build(common: Common, package: &Path, archive: &Path) -> Result {
    let scratch = empty_directory("container")?;
    let run = |program: &str, arguments: &[&str]| {
        output(common.with_tools("release", program).args(arguments).current_dir(&scratch))
    };
    std::fs::copy(package, scratch.join("kodo.deb"))?;
    let include = format!("--include={PACKAGES}");
    let hooks = [
        "--customize-hook=copy-in kodo.deb /",
        "--customize-hook=chroot \"$1\" sh -ec 'dpkg -i /kodo.deb; rm /kodo.deb; mkdir /cluster'",
    ];
    run(
        "mmdebstrap",
        &[&["--quiet", "--variant=apt", &include][..], &hooks, &["trixie", "root.tar"]].concat(),
    )?;
    // A runtime names the loaded image after this tag.
    let image = format!("layout:kodo:{VERSION}");
    run("umoci", &["init", "--layout", "layout"])?;
    run("umoci", &["new", "--image", &image])?;
    run("umoci", &["raw", "add-layer", "--image", &image, "root.tar"])?;
    run("umoci", &[&["config", "--image", &image][..], &CONFIGURATION].concat())?;
    run("umoci", &["gc", "--layout", "layout"])?;
    add_docker_manifest(&scratch.join("layout"))?;
    output(
        Command::new("tar")
            .args(["--owner=0", "--group=0", "-cf"])
            .arg(archive)
            .arg("-C")
            .arg(scratch.join("layout"))
            .arg("."),
    )?;
    Ok(std::fs::remove_dir_all(scratch)?)
}

/// Adds the `manifest.json` that `docker load` reads instead of the OCI index.
fn add_docker_manifest(layout: &Path) -> Result {
    let read = |name: &str| -> Result<Value> {
        Ok(serde_json::from_slice(&std::fs::read(layout.join(name))?)?)
    };
    let blob = |entry: &Value| {
        format!("blobs/{}", entry["digest"].as_str().unwrap_or("").replace(':', "/"))
    };
    let image = read(&blob(&read("index.json")?["manifests"][0]))?;
    let manifest = json!([{"Config": blob(&image["config"]), "RepoTags": [format!("kodo:{VERSION}")], "Layers": [blob(&image["layers"][0])]}]);
    Ok(std::fs::write(layout.join("manifest.json"), manifest.to_string())?)
}
