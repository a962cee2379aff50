//! A service's root, with a shell in it.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use kodo_image::root::{BuiltRoot, RootRequest};
use kodo_sys::confine::{Confinement, FileScope, Identity};
use kodo_sys::process::{self, Child, InheritedFd, Send, Spawn};
use kodo_sys::root::{ChildRoot, Root};
use kodo_tests_lab::brought;
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Builds the root of an example's service, and enters a new network namespace.
pub(crate) fn example_root(name: &str, client: &str) -> Option<(RootRequest, BuiltRoot)> {
    service_root(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("../../image/examples").join(name),
        client,
    )
}

/// Builds the root of a cluster file's first service, and enters a new network namespace. `None` if
/// the test must be skipped: it needs root and the program `client`.
pub(crate) fn service_root(file: &Path, client: &str) -> Option<(RootRequest, BuiltRoot)> {
    if !kodo_tests_support::skip::require_root() {
        return None;
    }
    if Command::new(client).arg("--version").output().is_err() {
        kodo_tests_support::skip::skip(&format!("this needs {client}"));
        return None;
    }
    let built = brought::build_root(file);
    println!("{}: {}", built.1.name, kodo_image::report::size(built.1.tree.size()));
    process::unshare_network().expect("a network of its own");
    let up = Command::new("ip").args(["link", "set", "lo", "up"]).status();
    assert!(up.expect("ip, of iproute2").success());
    Some(built)
}

/// A shell in a service's root. It is PID 1 there, so everything that it started exits with it.
pub(crate) struct RootShell {
    pub(crate) home: TempDir,
    shell: Child,
    stream: BufReader<UnixStream>,
}

impl RootShell {
    /// `prepare` may change the root's files.
    pub(crate) fn start(
        (wanted, built): &(RootRequest, BuiltRoot),
        variables: &[String],
        prepare: impl Fn(&Path),
    ) -> RootShell {
        let home = tempfile::tempdir().expect("a directory");
        let directory = home.path().join("root");
        let volume = home.path().join("volume");
        for (path, mode) in [(home.path(), 0o755), (&directory, 0o755), (&volume, 0o1777)] {
            std::fs::create_dir_all(path).expect("a directory");
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))
                .expect("its mode");
        }
        brought::write_root(&built.tree, &directory);
        prepare(&directory);
        let (ours, theirs) = UnixStream::pair().expect("a socket pair");
        ours.set_read_timeout(Some(TIMEOUT)).expect("a socket");
        let root = Root {
            directory,
            writable: wanted.root.writable.iter().map(PathBuf::from).collect(),
            room: 16 << 20,
            shared: 64 << 20,
            own_program: None,
            shown: wanted.volume.as_ref().map(|mount| (volume, mount.into())),
            hidden: PathBuf::from("/run/volume"),
            host_name: None,
            read_only_proc: false,
            executes_writable: false,
        };
        let shell = Spawn {
            program: Path::new("/bin/sh"),
            arguments: &["sh".to_owned()],
            environment: &[&built.launch.environment, variables].concat(),
            directory: Path::new("/"),
            home: ChildRoot::Own(&root),
            give: &[0, 1, 2].map(|number| InheritedFd { number, descriptor: theirs.as_fd() }),
            cgroup: None,
            confinement: Some(Confinement {
                identity: Identity::alone(built.launch.identity.as_ref().expect("a user").user),
                low_ports: true,
                network_admin: false,
                foreign_files: false,
                reach: FileScope::All,
                network: true,
                files: 4096,
                processes: Some(2048),
                filter: None,
            }),
            oom_score: 0,
            die_with_parent: true,
        };
        RootShell { shell: shell.start().expect("it starts"), home, stream: BufReader::new(ours) }
    }

    /// Runs a command. Returns its exit status, and all output of the root since the last command.
    pub(crate) fn run(&mut self, command: &str) -> (String, String) {
        let line = format!("{{ {command}\n}} < /dev/null; echo \"exit status: $?\"");
        writeln!(self.stream.get_mut(), "{line}").expect("the shell");
        let mut output = String::new();
        loop {
            assert_ne!(self.stream.read_line(&mut output).expect("an answer"), 0, "{output}");
            if let Some((output, status)) = output.rsplit_once("exit status: ") {
                output
                    .lines()
                    .filter(|line| !line.contains("too many clients"))
                    .for_each(|line| println!("{line}"));
                return (status.lines().next().unwrap_or_default().to_owned(), output.to_owned());
            }
        }
    }
}

impl Drop for RootShell {
    fn drop(&mut self) {
        process::signal(&self.shell.pidfd, Send::Kill).expect("a child");
    }
}

pub(crate) fn wait_for(what: &str, mut reached: impl FnMut() -> bool) {
    let end = Instant::now() + TIMEOUT;
    while !reached() {
        assert!(Instant::now() < end, "timed out: {what}");
        std::thread::park_timeout(POLL_INTERVAL);
    }
}
