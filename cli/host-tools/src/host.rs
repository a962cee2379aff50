//! The host's requirements.
//!
//! Installs missing packages as root on Debian, after a message. Otherwise prints the command to
//! install them. Does not change package sources.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use kodo_program::cargo;

use crate::Result;

const MONITORS: &str = "snmp snmptrapd mrtg smitools rsyslog rsyslog-gnutls python3-aiosmtpd chrony prometheus \
     prometheus-alertmanager libfaketime dnsmasq-base vsftpd pebble lego nftables nmap frr bird2 iputils-ping \
     tcpdump tshark iptables ipxe";

/// A requirement of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// A C linker and the static C library, for the node's program.
    StaticLinker,
    /// The emulator, with its firmware for BIOS.
    Qemu,
    /// The firmware for UEFI.
    Ovmf,
    /// The `ip` command, for a test that creates a network.
    Ip,
    /// Git, for the test of the source tree, which needs the list of tracked files.
    Git,
    /// GRUB's tool that builds the loader for BIOS.
    Grub,
    /// The tools that compile a kernel.
    KernelTools,
    /// OpenSSL, which creates the key for Secure Boot.
    Openssl,
    /// The tool that signs programs for Secure Boot.
    Sbsign,
    /// umoci, with which a test builds a container image.
    Umoci,
    /// The simulator of a BMC, for tests of power fencing.
    IpmiSim,
    /// A second, independent IPMI server.
    Pyghmi,
    /// Python's virtual environments, for a Redfish emulator that Debian does not package.
    Venv,
    /// curl, the TFTP and HTTP client in tests of the boot server.
    Curl,
    /// The emulator's driver for iSCSI, for tests of shared disks.
    Iscsi,
    /// sgdisk, which checks partition tables in tests.
    Sgdisk,
    /// The programs that create ext4 and XFS.
    Mkfs,
    /// The clients of PostgreSQL and MariaDB, and MariaDB's server.
    SqlClients,
    /// HAProxy, for tests of generated configurations.
    Haproxy,
    /// The receivers of SNMP, syslog, mail and metrics, and a time server.
    Monitors,
    /// Chromium, for tests of the web page.
    Browser,
    /// Node.js and npm, which run those tests.
    Npm,
    /// mmdebstrap, which makes the root of the container image.
    Mmdebstrap,
    /// Python's jsonschema, which tests `kodo schema`.
    JsonSchema,
    /// What tests the files of a release: lintian, Podman and libvirt.
    ReleaseTests,
    /// `cargo fmt`.
    Rustfmt,
    /// `cargo clippy`.
    Clippy,
}

impl Need {
    /// Its name in messages.
    fn what(self) -> &'static str {
        match self {
            Self::StaticLinker => "a C linker with the static C library",
            Self::Qemu => "qemu-system-x86_64, which runs the lab's machines",
            Self::Ovmf => "OVMF, with which the emulator boots machines by UEFI",
            Self::Ip => "ip, which makes a test's network",
            Self::Git => "git, which lists the files of the checkout",
            Self::Grub => "grub-mkimage, which makes the loader for BIOS",
            Self::KernelTools => "what compiles a kernel",
            Self::Openssl => "openssl, which makes the key for Secure Boot",
            Self::Sbsign => "sbsign, which signs for Secure Boot",
            Self::Umoci => "umoci, which builds a test's container image",
            Self::IpmiSim => "ipmi_sim, which simulates a BMC",
            Self::Pyghmi => "pyghmi, which simulates a BMC",
            Self::Venv => "Python's venv, for a simulator of a Redfish BMC",
            Self::Curl => "curl, which fetches files from a test's boot server",
            Self::Iscsi => "the driver with which the emulator reaches disks by iSCSI",
            Self::Sgdisk => "sgdisk, which checks a test's partition tables",
            Self::Mkfs => "mke2fs and mkfs.xfs, which format a test's volumes",
            Self::SqlClients => "psql, mariadb and mariadbd, for tests with databases",
            Self::Haproxy => "haproxy, which runs a test's proxy",
            Self::Monitors => "the programs that monitor a test's nodes",
            Self::Browser => "chromium, which shows the web page in tests",
            Self::Npm => "npm, which runs the tests of the web page",
            Self::Mmdebstrap => "mmdebstrap, which makes the container image's root",
            Self::JsonSchema => "jsonschema, which tests the cluster file's schema",
            Self::ReleaseTests => "lintian, podman and libvirt, which test a release's files",
            Self::Rustfmt => "cargo fmt",
            Self::Clippy => "cargo clippy",
        }
    }

    fn met(self) -> bool {
        match self {
            Self::StaticLinker => {
                let path = output("cc", &["-print-file-name=libc.a"]);
                // The compiler prints only the name if it does not find the file.
                path.is_some_and(|path| Path::new(path.trim()).is_absolute())
            }
            Self::Qemu => in_path("qemu-system-x86_64").is_some(),
            Self::Ovmf => Path::new("/usr/share/OVMF/OVMF_VARS_4M.fd").exists(),
            Self::Ip => in_path("ip").is_some(),
            Self::Git => in_path("git").is_some(),
            Self::Grub => in_path("grub-mkimage").is_some(),
            Self::KernelTools => {
                let programs = ["cc", "make", "flex", "bison", "bc", "zstd"];
                programs.iter().all(|program| in_path(program).is_some())
                    && Path::new("/usr/include/gelf.h").exists()
            }
            Self::Openssl => in_path("openssl").is_some(),
            Self::Sbsign => in_path("sbsign").is_some(),
            Self::Umoci => in_path("umoci").is_some(),
            Self::IpmiSim => in_path("ipmi_sim").is_some(),
            Self::Pyghmi => output("/usr/bin/python3", &["-c", "import pyghmi"]).is_some(),
            Self::Venv => output("/usr/bin/python3", &["-c", "import ensurepip"]).is_some(),
            Self::Curl => in_path("curl").is_some(),
            Self::Iscsi => Path::new("/usr/lib/x86_64-linux-gnu/qemu/block-iscsi.so").exists(),
            Self::Sgdisk => in_path("sgdisk").is_some(),
            Self::Mkfs => ["mke2fs", "mkfs.xfs"]
                .iter()
                .all(|program| Path::new("/usr/sbin").join(program).exists()),
            Self::SqlClients => {
                ["psql", "mariadb"].iter().all(|program| in_path(program).is_some())
                    && Path::new("/usr/sbin/mariadbd").exists()
            }
            Self::Haproxy => Path::new("/usr/sbin/haproxy").exists(),
            Self::Monitors => {
                let listed = output(
                    "dpkg-query",
                    &[
                        &["-Wf", "${db:Status-Status} "][..],
                        &MONITORS.split(' ').collect::<Vec<_>>(),
                    ]
                    .concat(),
                );
                listed.is_some_and(|all| all.split_whitespace().all(|word| word == "installed"))
            }
            Self::Browser => in_path("chromium").is_some(),
            Self::Npm => in_path("npm").is_some(),
            Self::Mmdebstrap => in_path("mmdebstrap").is_some(),
            Self::JsonSchema => output("/usr/bin/python3", &["-c", "import jsonschema"]).is_some(),
            Self::ReleaseTests => ["lintian", "podman", "runc", "newuidmap", "virsh"]
                .iter()
                .all(|program| in_path(program).is_some()),
            Self::Rustfmt => cargo_knows("fmt"),
            Self::Clippy => cargo_knows("clippy"),
        }
    }

    /// The packages or the command that install it.
    fn remedy(self) -> Remedy {
        match self {
            Self::StaticLinker => Remedy::Packages("gcc libc6-dev"),
            Self::Qemu => Remedy::Packages("qemu-system-x86"),
            Self::Ovmf => Remedy::Packages("ovmf"),
            Self::Ip => Remedy::Packages("iproute2"),
            Self::Git => Remedy::Packages("git"),
            Self::Grub => Remedy::Packages("grub-common"),
            Self::KernelTools => {
                Remedy::Packages("gcc libc6-dev make flex bison bc zstd libelf-dev")
            }
            Self::Openssl => Remedy::Packages("openssl"),
            Self::Sbsign => Remedy::Packages("sbsigntool"),
            Self::Umoci => Remedy::Packages("umoci"),
            Self::IpmiSim => Remedy::Packages("openipmi"),
            Self::Pyghmi => Remedy::Packages("python3-pyghmi"),
            Self::Venv => Remedy::Packages("python3-venv"),
            Self::Curl => Remedy::Packages("curl"),
            Self::Iscsi => Remedy::Packages("qemu-block-extra"),
            Self::Sgdisk => Remedy::Packages("gdisk"),
            Self::Mkfs => Remedy::Packages("e2fsprogs xfsprogs"),
            Self::SqlClients => {
                Remedy::Packages("postgresql-client mariadb-client-core mariadb-server-core")
            }
            Self::Haproxy => Remedy::Packages("haproxy"),
            Self::Monitors => Remedy::Packages(MONITORS),
            Self::Browser => Remedy::Packages("chromium fonts-dejavu-core fonts-noto-cjk"),
            Self::Npm => Remedy::Packages("npm"),
            Self::Mmdebstrap => Remedy::Packages("mmdebstrap"),
            Self::JsonSchema => Remedy::Packages("python3-jsonschema"),
            Self::ReleaseTests => Remedy::Packages(
                "lintian podman runc uidmap libvirt-clients libvirt-daemon libvirt-daemon-driver-qemu",
            ),
            Self::Rustfmt => Remedy::Line("rustup component add rustfmt"),
            Self::Clippy => Remedy::Line("rustup component add clippy"),
        }
    }
}

enum Remedy {
    /// Debian packages to install.
    Packages(&'static str),
    /// A command for the user, because this program does not change the toolchain.
    Line(&'static str),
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
    /// commands to install the rest.
    pub fn require(&self, needs: &[Need]) -> Result {
        let mut missing = needs.to_vec();
        missing.retain(|need| !need.met());
        let mut packages = Vec::new();
        let mut lines = Vec::new();
        for need in &missing {
            match need.remedy() {
                Remedy::Packages(names) => packages.extend(names.split(' ')),
                Remedy::Line(line) => lines.push(line.to_owned()),
            }
        }
        if !packages.is_empty() {
            if self.can_install() {
                install(&packages)?;
            } else {
                let sudo = if is_root() { "" } else { "sudo " };
                let install = "apt-get install -y --no-install-recommends";
                lines.push(format!("{sudo}{install} {}", packages.join(" ")));
            }
        }
        missing.retain(|need| !need.met());
        if missing.is_empty() {
            return Ok(());
        }
        let missing: Vec<&str> = missing.iter().map(|need| need.what()).collect();
        let (missing, next) = (missing.join("; "), lines.join(" && "));
        Err(format!("this host lacks {missing}\n  next: {next}").into())
    }

    fn can_install(&self) -> bool {
        self.may_install && is_root() && in_path("apt-get").is_some()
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
    let words = String::from_utf8_lossy(&output.stderr);
    let (line, words) = (arguments.join(" "), words.trim());
    let next = "correct that and run the same command again";
    Err(format!("apt-get {line} failed: {words}\n  next: {next}").into())
}

/// The owner of this process's entry in /proc is its user.
fn is_root() -> bool {
    std::fs::metadata("/proc/self").is_ok_and(|meta| meta.uid() == 0)
}

fn in_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(program)).find(|file| file.is_file())
}

/// Whether cargo has this command.
fn cargo_knows(command: &str) -> bool {
    let asked = cargo().args([command, "--version"]).output();
    asked.is_ok_and(|output| output.status.success())
}

/// The standard output of a program; `None` if it failed.
fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    output.status.success().then_some(text)
}
