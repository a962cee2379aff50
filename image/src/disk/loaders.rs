//! The boot loaders in `kodo.img`, as Debian packages them. Only GRUB for BIOS is assembled here,
//! with its own tool, because no package has a complete one.

use crate::apt::Repository;
use crate::cache::{Cache, read, write};
use crate::error::{Error, Result};
use crate::progress::Progress;
use kodo_config::cluster::Suite;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A package by its names in order of preference, and the file or directory that is taken from it.
type PackagedFile = (&'static [&'static str], &'static str);

const GRUB_BIOS: PackagedFile = (&["grub-pc-bin"], "usr/lib/grub/i386-pc/");
const GRUB_UEFI: PackagedFile =
    (&["grub-efi-amd64-unsigned", "grub-efi-amd64-bin"], "usr/lib/grub/x86_64-efi/monolithic/grub");
const SHIM: PackagedFile = (&["shim-unsigned"], "usr/lib/shim/shimx64.efi");
const STUB: PackagedFile = (&["systemd-boot-efi"], "usr/lib/systemd/boot/efi/linuxx64.efi.stub");
/// The GRUB modules that `grub.cfg` uses.
const DISK_MODULES: &str = "biosdisk part_gpt fat normal configfile echo linux loadenv loopback reboot \
                       regexp serial sleep terminal test";
/// A second place where GRUB for UEFI looks for its configuration.
const PREFIX: &str = "(,gpt2)/EFI/debian";

/// GRUB modules for network boot.
const NETWORK_MODULES: &str = "pxe tftp linux reboot";

/// The binaries of the boot loaders.
pub(super) struct Loaders {
    pub(super) boot: Vec<u8>,
    pub(super) core: Vec<u8>,
    pub(super) grub: Vec<u8>,
    /// GRUB for UEFI network boot. It reads `grub/grub.cfg` from the server that it was fetched
    /// from.
    pub(super) net: Vec<u8>,
    pub(super) shim: Vec<u8>,
    pub(super) stub: Vec<u8>,
    /// GRUB's parts for BIOS.
    parts: PathBuf,
}

impl Loaders {
    /// The loaders, from the cache or the package client.
    pub(super) fn fetch(repository: &Repository, progress: &mut dyn Progress) -> Result<Self> {
        let mut roots = Vec::new();
        for part @ (names, wanted) in [GRUB_BIOS, GRUB_UEFI, SHIM, STUB] {
            // Any newer shim that a machine has ever booted revokes older loaders there (SBAT).
            let is_revocable = [GRUB_UEFI, SHIM].contains(&part);
            let package = if is_revocable {
                repository.newest_candidate(names, progress)?
            } else {
                repository.first_candidate(names, progress)?
            };
            if is_revocable && package.suite != Some(Suite::NEWEST) {
                progress.note(&format!(
                    "{} is not from {}, which the lock file or the mirror lacks: with Secure Boot, a machine may refuse it; see docs/deploy/booting.md",
                    package.name,
                    Suite::NEWEST
                ));
            }
            let place = |path: &Path| {
                let name = path.file_name().map(PathBuf::from);
                name.filter(|_| path.to_string_lossy().starts_with(wanted))
            };
            roots.push(repository.extract_files(&package, "loaders-2", progress, place)?);
        }
        let file = |n: usize, name: &str| read(&roots[n].join(name));
        Ok(Self {
            boot: file(0, "boot.img")?,
            core: make_grub_image(
                &roots[0],
                "i386-pc-eltorito",
                PREFIX,
                DISK_MODULES,
                None,
                repository.cache(),
            )?,
            grub: file(1, "grubx64.efi")?,
            net: file(1, "grubnetx64.efi")?,
            shim: file(2, "shimx64.efi")?,
            stub: file(3, "linuxx64.efi.stub")?,
            parts: roots.swap_remove(0),
        })
    }

    /// GRUB for BIOS network boot. It fetches kernel and initramfs from the server that it was
    /// fetched from.
    pub(super) fn network(&self, append: &str, cache: &Cache) -> Result<Vec<u8>> {
        // `$prefix` is the directory that GRUB was fetched from: one of two slots.
        let first = script("$prefix", append);
        make_grub_image(&self.parts, "i386-pc-pxe", "(pxe)", NETWORK_MODULES, Some(&first), cache)
    }
}

/// GRUB's script for network boot, with the files in `place`.
pub(super) fn script(place: &str, append: &str) -> String {
    format!("linux {place}/vmlinuz {append}\ninitrd {place}/initrd\nboot\nreboot\n")
}

/// The iPXE script for network boot. It loads the kernel and the initramfs from its own directory.
/// `append` is the kernel's command line.
pub(super) fn ipxe_script(append: &str) -> String {
    format!("#!ipxe\nkernel vmlinuz initrd=initrd {append}\ninitrd initrd\nboot\n")
}

/// Assembles GRUB for BIOS with these modules and this first script.
fn make_grub_image(
    parts: &Path,
    format: &str,
    prefix: &str,
    modules: &str,
    script: Option<&str>,
    cache: &Cache,
) -> Result<Vec<u8>> {
    let scratch = cache.scratch()?;
    let [made, first] = ["made", "first"].map(|name| scratch.path().join(name));
    let failed = |why: String| {
        Error::new("cannot build GRUB for BIOS")
            .because(why)
            .next("as root: apt-get install grub-common")
    };
    let mut mkimage = Command::new("grub-mkimage");
    mkimage.args(["--format", format, "--prefix", prefix]);
    if let Some(script) = script {
        write(&first, script.as_bytes())?;
        mkimage.arg("--config").arg(&first);
    }
    let output = mkimage
        .arg("--directory")
        .arg(parts)
        .arg("--output")
        .arg(&made)
        .args(modules.split(' '))
        .output()
        .map_err(|error| failed(format!("grub-mkimage: {error}")))?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).into_owned()));
    }
    read(&made)
}
