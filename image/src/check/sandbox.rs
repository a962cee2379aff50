//! Runs one test command in a root, isolated from the host.

use std::time::Duration;

use kodo_config::seccomp;
use kodo_config::start::{FIRST_USER, Identity, ResolvedStart};
use kodo_sys::isolated::{Content, Entry, IsolatedCommand, Outcome};
use kodo_sys::process::ProcessExit;
use kodo_sys::seccomp::Filter;

use super::Failure;
use crate::archive::{self, EntryContent, Tree};

/// The same as for `kodo apply` on a node.
const TIME_LIMIT: Duration = Duration::from_secs(30);
/// Bytes of a check command's output that are kept.
const OUTPUT_LIMIT: usize = 64 << 10;

/// A command, and what it has on a node beside its root.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Command<'a> {
    pub(crate) launch: &'a ResolvedStart,
    pub(crate) node: &'a str,
    pub(crate) writable: &'a [String],
    pub(crate) low_ports: bool,
    pub(crate) network_admin: bool,
}

impl Command<'_> {
    /// Runs the command until it exits, or kills it after this time.
    pub(super) fn run(&self, root: &Tree, time_limit: Duration) -> Result<Outcome, Failure> {
        self.capture(root, time_limit, OUTPUT_LIMIT).map_err(Failure::Untested)
    }

    /// Like `run`, but keeps up to `output_limit` bytes of output. The error explains why this host
    /// cannot run the command.
    pub(crate) fn capture(
        &self,
        root: &Tree,
        time_limit: Duration,
        output_limit: usize,
    ) -> Result<Outcome, String> {
        let identity = self.launch.identity.clone().unwrap_or(Identity::alone(FIRST_USER));
        let entries =
            root.entries().filter_map(|(path, entry)| sandbox_entry(&identity, path, entry));
        let mut environment = self.launch.environment.clone();
        environment.push(format!("KODO_NODE={}", self.node));
        // The share of a small node.
        environment.extend(
            ["KODO_MEMORY_MB=128", "KODO_PROCESSORS=1", "KODO_WORKERS=4"].map(str::to_owned),
        );
        let common = seccomp::compile(seccomp::COMMON)?;
        // A working directory on the volume exists only on a node.
        let directory =
            Some(&*self.launch.directory).filter(|path| root.is_directory(path)).unwrap_or("/");
        let run = |filter: Filter| {
            IsolatedCommand {
                entries: &entries.collect::<Vec<_>>(),
                writable: self.writable,
                command: &self.launch.arguments,
                environment: &environment,
                directory,
                host_name: self.node,
                identity: (identity.user, identity.group),
                low_ports: self.low_ports,
                network_admin: self.network_admin,
                filter: &filter,
                time_limit,
                output_limit,
            }
            .run()
        };
        let program = &self.launch.command;
        Filter::from_bytes(&common.program).and_then(run).map_err(|error| {
            format!("this host cannot run {program} in a user namespace: {error}; see docs/reference/configuration-test.md")
        })
    }

    /// Runs a check command. Returns its output if it fails, and `None` if it succeeds. A command
    /// that is killed or times out counts as untested.
    pub(super) fn run_check(&self, root: &Tree) -> Result<Option<String>, Failure> {
        let program = &self.launch.command;
        let outcome = self.run(root, TIME_LIMIT)?;
        match outcome.ended {
            Some(ProcessExit::Code(0)) => Ok(None),
            Some(ProcessExit::Code(code)) if outcome.output.trim().is_empty() => {
                Ok(Some(format!("{program} exited with status {code}")))
            }
            Some(ProcessExit::Code(_)) => Ok(Some(outcome.output)),
            // This host may lack the memory, or be of another architecture.
            Some(ProcessExit::Signal(signal)) => {
                Err(Failure::Untested(format!("{program} was killed by signal {signal}")))
            }
            None => Err(Failure::Untested(format!(
                "{program} did not exit within {} s",
                TIME_LIMIT.as_secs()
            ))),
        }
    }
}

/// Converts an entry of the root for the sandbox, where `user` owns everything. The owner's
/// permission bits become those that `user` has on a node. `None` for FIFOs and devices.
fn sandbox_entry<'a>(
    user: &Identity,
    path: &'a str,
    entry: &'a archive::Entry,
) -> Option<Entry<'a>> {
    let (owner, group) = entry.owner;
    let permissions = if owner == user.user {
        entry.mode >> 6
    } else if group == user.group || user.groups.contains(&group) {
        entry.mode >> 3
    } else {
        entry.mode
    };
    let content = match &entry.node {
        EntryContent::Directory => Content::Directory,
        EntryContent::File(bytes) => Content::File(bytes),
        EntryContent::Symlink(target) => Content::Link(target),
        EntryContent::Fifo | EntryContent::CharDevice { .. } => return None,
    };
    Some(Entry { path, mode: (permissions & 0o7) << 6 | entry.mode & 0o077, content })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a script in this host's shell.
    fn shell(script: &str) -> Result<Option<String>, Failure> {
        let (mut root, command, _) =
            crate::root::host::root("/bin/sh".as_ref(), "sh", &[]).expect("a shell");
        for directory in ["dev", "proc", "run"] {
            root.directory(directory, 0o755);
        }
        root.file("secret", 0o600, b"root's\n".into(), "test");
        root.file("public", 0o644, b"text\n".into(), "test");
        let launch = ResolvedStart {
            arguments: vec![command.clone(), "-c".into(), script.into()],
            command,
            environment: Vec::new(),
            directory: "/".into(),
            identity: None,
        };
        let writable = &["/run".to_owned()];
        Command { launch: &launch, node: "node7", writable, low_ports: false, network_admin: false }
            .run_check(&root)
    }

    #[test]
    #[ignore = "needs user namespaces"]
    fn command_sees_a_node_and_cannot_reach_the_host() {
        if let Err(Failure::Untested(why)) = shell(":") {
            return kodo_tests_support::skip::skip(&why);
        }
        let host = tempfile::tempdir().expect("a directory");
        let on_host = host.path().join("written");
        for allowed in [
            "read -r line < /public",
            "echo text > /run/file && echo text > /dev/null && echo text > /dev/stderr",
            "read -r name < /proc/sys/kernel/hostname; [ $name$KODO_NODE = node7node7 ]",
            // Without a route, no packet leaves.
            "{ read -r head; ! read -r route; } < /proc/net/route",
        ] {
            assert_eq!(shell(allowed).expect("runs"), None, "{allowed}");
        }
        for forbidden in [
            "read -r line < /secret",
            "read -r line < /etc/passwd",
            "echo text > /new",
            "echo node8 > /proc/sys/kernel/hostname",
            &format!("echo text > {}", on_host.display()),
            &format!("echo text > /proc/1/root/..{}", on_host.display()),
        ] {
            assert!(shell(forbidden).expect("runs").is_some(), "{forbidden}");
        }
        assert!(!on_host.exists());
    }
}
