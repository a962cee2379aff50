//! Compiles the product's programs. They are statically linked: the image needs no library, and the
//! command runs on any Linux host. The image builder uses this crate, and so does the build script
//! that embeds the node's programs in a released `kodo`. So it has few dependencies.

pub mod link;
pub mod release;

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The only target that every host's toolchain has. It must be named: without `--target` the flags
/// below would also apply to procedural macros, which cannot be static.
const TARGET: &str = "x86_64-unknown-linux-gnu";
/// The directory for optimised builds. Their flags differ from those of the host's build, and each
/// would discard the other's results.
const OPTIMISED_DIRECTORY: &str = "node";
const PROFILE: &str = "image";
/// Static and position-independent. Address randomisation costs 68 kB; it protects the children
/// that parse untrusted input.
const FLAGS: &str = "-Ctarget-feature=+crt-static";
/// Makes the crate getrandom use the system call. By default it looks for the call with `dlsym`,
/// which fails in a static program, and then opens `/dev/urandom`, which confined processes may
/// not.
const GETRANDOM_FLAG: &str = "--cfg=getrandom_backend=\"linux_getrandom\"";

/// Variable with the path of [`INIT`], set while a released `kodo` is compiled. If it is empty,
/// `kodo` embeds no program. The others of [`NODE`] are taken from the same directory.
pub const NODE_PROGRAM: &str = "KODO_NODE_PROGRAM";

/// Variable that chooses [`OptimisationLevel::Quick`] for images of a checkout.
pub const QUICK: &str = "KODO_QUICK";

/// Variable with the path of `kodo` of the previous release, for the lab's scenarios.
pub const PREVIOUS: &str = "KODO_PREVIOUS";

/// How far the compiler optimises a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OptimisationLevel {
    /// What `cargo build` and `cargo test` compile anyway.
    Quick,
    /// Full optimisation, for users.
    Release,
}

/// A program of the product.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Program {
    package: &'static str,
    bin: &'static str,
    /// Its name in messages.
    pub what: &'static str,
}

/// The programs that run on a node.
pub const NODE: [Program; 4] = [INIT, WORKER, NOTIFY, ACME];

/// PID 1.
pub const INIT: Program = Program { package: "kodo-pid1", bin: "init", what: "PID 1" };

/// The program of the other processes.
pub const WORKER: Program =
    Program { package: "kodo-worker", bin: "worker", what: "the worker program" };

/// The program for SNMP, syslog and alerts.
pub const NOTIFY: Program =
    Program { package: "kodo-notify", bin: "notify", what: "the program for SNMP and alerts" };

/// The program that orders certificates.
pub const ACME: Program =
    Program { package: "kodo-acme", bin: "acme", what: "the program for ACME" };
/// The command for operators and witnesses.
pub const COMMAND: Program = Program { package: "kodo", bin: "kodo", what: "the kodo command" };

/// The command line that compiles programs of the checkout at `workspace`, whose build results are
/// in `target`.
#[must_use]
pub fn compile(
    workspace: &Path,
    programs: &[Program],
    effort: OptimisationLevel,
    target: &Path,
) -> Command {
    let mut command = cargo();
    command
        .current_dir(workspace)
        .args(["build", "--locked"])
        .args(programs.iter().flat_map(|program| ["--bin", program.bin]))
        .arg("--target-dir");
    // With all packages named, libraries get the same features whichever programs are built, and
    // are compiled once.
    let packages = if programs.contains(&COMMAND) { programs } else { &NODE };
    match effort {
        OptimisationLevel::Quick => command.arg(target).arg("--workspace"),
        OptimisationLevel::Release => command
            .arg(target.join(OPTIMISED_DIRECTORY))
            .args(packages.iter().flat_map(|package| ["--package", package.package]))
            .args(["--profile", PROFILE, "--target", TARGET])
            .env_remove("RUSTFLAGS")
            .env("CARGO_ENCODED_RUSTFLAGS", flags(workspace)),
    };
    command
}

/// The path of the compiled program.
#[must_use]
pub fn compiled(program: &Program, effort: OptimisationLevel, target: &Path) -> PathBuf {
    let directory = match effort {
        OptimisationLevel::Quick => target.join("debug"),
        OptimisationLevel::Release => target.join(OPTIMISED_DIRECTORY).join(TARGET).join(PROFILE),
    };
    directory.join(program.bin)
}

impl Program {
    /// The name of its file.
    #[must_use]
    pub fn file_name(&self) -> &'static str {
        self.bin
    }
}

impl OptimisationLevel {
    /// Full optimisation, unless the environment variable [`QUICK`] is set.
    #[must_use]
    pub fn from_environment() -> OptimisationLevel {
        std::env::var_os(QUICK).map_or(OptimisationLevel::Release, |_| OptimisationLevel::Quick)
    }
}

/// The compiler's flags. They remap source paths in the program's messages, so that every host
/// builds the same bytes.
fn flags(workspace: &Path) -> OsString {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(std::env::home_dir()?.join(".cargo")));
    let mut flags = OsString::from(format!("{FLAGS}\x1f{GETRANDOM_FLAG}"));
    for (path, name) in [(home.as_deref(), "cargo"), (Some(workspace), "kodo")] {
        if let Some(path) = path {
            // This character separates flags, so paths may contain spaces.
            flags.push("\x1f--remap-path-prefix=");
            flags.push(path);
            flags.push(format!("={name}"));
        }
    }
    flags
}

/// The `cargo` that runs this process, with the environment of a call from a shell.
#[must_use]
pub fn cargo() -> Command {
    as_from_a_shell(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// A command for a program that may run cargo, without the variables that cargo has set for this
/// process.
#[must_use]
pub fn as_from_a_shell(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    // Cargo sets these variables for each program that it runs, and build scripts watch them (that
    // of ring does). If they were kept, `cargo xtask` and `cargo test` would each recompile
    // everything after the other.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if ["CARGO_MANIFEST_", "CARGO_PKG_", "OUT_DIR"]
            .iter()
            .any(|prefix| text.starts_with(prefix))
        {
            command.env_remove(&name);
        }
    }
    command
}
