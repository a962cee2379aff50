//! The host's requirements.
//!
//! Installs missing packages as root on Debian, after a message. Otherwise prints the command to
//! install them. Does not change package sources.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::Result;

/// A requirement of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// The emulator, with its firmware for BIOS.
    Qemu,
    /// GRUB's tool that builds the loader for BIOS.
    Grub,
    /// The tools that compile a kernel.
    KernelTools,
    /// OpenSSL, which creates the key for Secure Boot.
    Openssl,
    /// The tool that signs programs for Secure Boot.
    Sbsign,
    /// restic, which reads a backup for a drill.
    Restic,
}

impl Requirement {
    /// Its name in messages.
    fn description(self) -> &'static str {
        match self {
            Self::Qemu => "qemu-system-x86_64, which runs the lab's machines",
            Self::Grub => "grub-mkimage, which makes the loader for BIOS",
            Self::KernelTools => "what compiles a kernel",
            Self::Openssl => "openssl, which makes the key for Secure Boot",
            Self::Sbsign => "sbsign, which signs for Secure Boot",
            Self::Restic => "restic, which reads the backup",
        }
    }

    fn is_met(self) -> bool {
        match self {
            Self::Qemu => is_in_path("qemu-system-x86_64"),
            Self::Grub => is_in_path("grub-mkimage"),
            Self::KernelTools => {
                ["cc", "make", "flex", "bison", "bc", "zstd"].into_iter().all(is_in_path)
                    && Path::new("/usr/include/gelf.h").exists()
            }
            Self::Openssl => is_in_path("openssl"),
            Self::Sbsign => is_in_path("sbsign"),
            Self::Restic => is_in_path("restic"),
        }
    }

    /// The Debian packages that meet it.
    fn packages(self) -> &'static str {
        match self {
            Self::Qemu => "qemu-system-x86",
            Self::Grub => "grub-common",
            Self::KernelTools => "gcc libc6-dev make flex bison bc zstd libelf-dev",
            Self::Openssl => "openssl",
            Self::Sbsign => "sbsigntool",
            Self::Restic => "restic",
        }
    }
}

/// This host, and whether packages may be installed on it.
#[derive(Clone, Debug)]
pub struct Host {
    may_install: bool,
}

impl Host {
    /// `may_install` allows the installation of missing packages.
    pub fn new(may_install: bool) -> Self {
        Self { may_install }
    }

    /// Ensures that all `needs` are met, and installs packages if allowed. The error contains the
    /// command to install the rest.
    pub fn require(&self, needs: &[Requirement]) -> Result {
        let mut missing = needs.to_vec();
        missing.retain(|need| !need.is_met());
        let packages: Vec<&str> =
            missing.iter().flat_map(|need| need.packages().split(' ')).collect();
        if !packages.is_empty() && self.can_install() {
            install(&packages)?;
            missing.retain(|need| !need.is_met());
        }
        if missing.is_empty() {
            return Ok(());
        }
        let missing: Vec<&str> = missing.iter().map(|need| need.description()).collect();
        let sudo = if is_root() { "" } else { "sudo " };
        Err(format!(
            "this host lacks {}\n  next: {sudo}apt-get install -y --no-install-recommends {}",
            missing.join("; "),
            packages.join(" ")
        )
        .into())
    }

    fn can_install(&self) -> bool {
        self.may_install && is_root() && is_in_path("apt-get")
    }
}

fn install(packages: &[&str]) -> Result {
    let list = packages.join(", ");
    eprintln!("  this host lacks {list}: installing with apt-get");
    let install = ["install", "-y", "--no-install-recommends"];
    let install = [&install[..], packages].concat();
    // The first attempt fails on a new machine, whose package lists are empty or old.
    apt_get(&install).or_else(|_| {
        apt_get(&["update"])?;
        apt_get(&install)
    })
}

fn apt_get(arguments: &[&str]) -> Result {
    let output = Command::new("apt-get")
        .arg("-q")
        .args(arguments)
        .env("DEBIAN_FRONTEND", "noninteractive")
        .stdin(Stdio::null())
        .output()
        .map_err(|error| format!("cannot run apt-get: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let line = arguments.join(" ");
    let stderr = stderr.trim();
    let next = "correct that and run the same command again";
    Err(format!("apt-get {line} failed: {stderr}\n  next: {next}").into())
}

/// Whether this process runs as root, judged by the owner of its entry in /proc.
fn is_root() -> bool {
    std::fs::metadata("/proc/self").is_ok_and(|meta| meta.uid() == 0)
}

fn is_in_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
}
