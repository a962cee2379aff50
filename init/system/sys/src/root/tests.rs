//! Tests what a shell in its own root can see and do. The root contains only the shell and its
//! libraries, so the scripts use built-in commands only.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

use super::{ChildRoot, Root};
use crate::confine::{Confinement, FileScope, Identity};
use crate::poll::{EventBuffer, Interest, Poller};
use crate::process::{self, Child, InheritedFd, Spawn};

/// An unused user id.
const USER: u32 = 4711;

/// The shell and its libraries, at Debian's paths.
const SHELL: [&str; 3] =
    ["/bin/sh", "/lib64/ld-linux-x86-64.so.2", "/lib/x86_64-linux-gnu/libc.so.6"];

/// A root directory with a shell.
fn root_with_shell() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let inside = |path: &str| directory.path().join(path.trim_start_matches('/'));
    for file in SHELL {
        std::fs::create_dir_all(inside(file).parent().unwrap()).unwrap();
        // If this process wrote the file, another test's child could inherit the descriptor, and
        // executing the file would fail with ETXTBSY.
        let copied = std::process::Command::new("cp").arg(file).arg(inside(file)).status();
        assert!(copied.unwrap().success());
    }
    for made in ["dev", "proc", "run/own", "data"] {
        std::fs::create_dir_all(inside(made)).unwrap();
    }
    let readable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(directory.path(), readable).unwrap();
    directory
}

fn root_of(directory: &Path, writable: &[&str]) -> Root {
    Root {
        directory: directory.to_path_buf(),
        writable: writable.iter().map(PathBuf::from).collect(),
        room: 64 << 10,
        shared: 64 << 10,
        own_program: None,
        shown: None,
        hidden: PathBuf::from("/run/volume"),
        host_name: None,
        read_only_proc: false,
        executes_writable: false,
    }
}

/// Starts a shell with a script. Returns it with its output.
fn start(
    script: &str,
    home: ChildRoot<'_>,
    input: Option<&OwnedFd>,
) -> crate::Result<(Child, File)> {
    let (reader, writer) = process::pipe(USER)?;
    rustix::io::ioctl_fionbio(&reader, false)?;
    let arguments = ["sh".into(), "-c".into(), script.to_owned()];
    let mut give = vec![];
    for number in [1, 2] {
        let descriptor = writer.as_fd();
        give.push(InheritedFd { number, descriptor });
    }
    if let Some(input) = input {
        let descriptor = input.as_fd();
        give.push(InheritedFd { number: 0, descriptor });
    }
    let child = Spawn {
        program: Path::new("/bin/sh"),
        arguments: &arguments,
        environment: &[],
        directory: match home {
            ChildRoot::Ours => Path::new("/"),
            ChildRoot::Own(_) | ChildRoot::With(_) => Path::new("/data"),
        },
        home,
        give: &give,
        cgroup: None,
        confinement: Some(Confinement {
            identity: Identity::alone(USER),
            low_ports: false,
            network_admin: false,
            foreign_files: false,
            reach: FileScope::All,
            network: true,
            files: 64,
            processes: Some(16),
            filter: None,
        }),
        oom_score: 0,
        die_with_parent: true,
    }
    .start()?;
    Ok((child, File::from(reader)))
}

/// The output of a script in a root of its own, if the shell could be started.
fn run_script(script: &str, writable: &[&str]) -> crate::Result<String> {
    let directory = root_with_shell();
    let root = root_of(directory.path(), writable);
    let (_child, mut reader) = start(script, ChildRoot::Own(&root), None)?;
    let mut text = String::new();
    reader.read_to_string(&mut text)?;
    Ok(text)
}

#[test]
#[ignore = "needs root"]
fn a_child_sees_its_root_and_nothing_else() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let text = run_script("pwd; echo /*; echo /data/* /../*; echo /dev/*", &[]).unwrap();
    assert_eq!(
        text,
        "/data\n/bin /data /dev /lib /lib64 /proc /run\n\
         /data/* /../bin /../data /../dev /../lib /../lib64 /../proc /../run\n\
         /dev/fd /dev/full /dev/null /dev/random /dev/shm /dev/stderr /dev/stdin /dev/stdout \
         /dev/tty /dev/urandom /dev/zero\n"
    );
}

/// A child can open `/dev/stdout` and the other links to its descriptors.
#[test]
#[ignore = "needs root"]
fn its_output_has_names_that_it_can_open() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let script = "echo one > /dev/stdout; echo two >> /dev/stderr; echo three > /dev/fd/1
        read line < /dev/stdin || echo end";
    assert_eq!(run_script(script, &[]).unwrap(), "one\ntwo\nthree\nend\n");
}

/// `/dev/shm` is writable up to its size limit.
#[test]
#[ignore = "needs root"]
fn its_processes_share_memory_within_bounds() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let script = "echo shared > /dev/shm/a; read line < /dev/shm/a; echo $line
        line=0123456789012345678901234567890123456789012345678901234567890123
        n=0; while [ $n -lt 2000 ] && echo $line >> /dev/shm/a; do n=$((n + 1)); done 2>/dev/null
        [ $n -gt 900 ] && [ $n -lt 1100 ] && echo full";
    assert_eq!(run_script(script, &[]).unwrap(), "shared\nfull\n");
}

/// Only the writable directories accept writes, and only up to their size limit.
#[test]
#[ignore = "needs root"]
fn it_writes_where_it_may_and_no_more_than_it_may() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let script = "echo kept > /run/own/file; read line < /run/own/file; echo $line
        for place in /file /data/file /dev/file /bin/sh /proc/sys/kernel/hostname; do
            echo x > $place && echo wrote $place
        done 2>/dev/null
        n=0; while [ $n -lt 99 ] && echo 0123456789012345678901234567890123456789012345678901234567890123 \
            >> /run/own/file; do n=$((n + 1)); done 2>/dev/null
        while echo $n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n$n >> /run/own/file; do :; done 2>/dev/null
        echo full > /dev/null; echo done";
    assert_eq!(run_script(script, &["/run/own"]).unwrap(), "kept\ndone\n");
}

/// `Root::own_program` mounts this program read-only, without a copy.
#[test]
#[ignore = "needs root"]
fn this_program_is_put_where_it_is_wanted() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let directory = root_with_shell();
    std::fs::write(directory.path().join("data/own"), "").unwrap();
    let root = Root { own_program: Some("/data/own".into()), ..root_of(directory.path(), &[]) };
    let script = "[ -s /data/own ] && echo there; echo x 2>/dev/null >> /data/own || echo kept";
    let (_child, mut reader) = start(script, ChildRoot::Own(&root), None).unwrap();
    let mut text = String::new();
    reader.read_to_string(&mut text).unwrap();
    assert!(text.starts_with("there\n") && text.ends_with("kept\n"), "{text}");
    let outside = std::fs::metadata(directory.path().join("data/own")).unwrap();
    assert_eq!(outside.len(), 0, "not copied");
}

/// `/proc` lists only the child's own processes.
#[test]
#[ignore = "needs root"]
fn it_sees_its_own_processes_only() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    // The first process there belongs to another user, so it is hidden.
    let script = "echo $$; for n in /proc/[0-9]*; do echo $n; done; echo x > /proc/2/oom_score_adj";
    let text = run_script(script, &[]).unwrap();
    assert!(text.starts_with("2\n/proc/2\n"), "{text}");
    assert_eq!(text.matches("/proc/").count(), 1, "{text}");
}

#[test]
#[ignore = "needs root"]
fn a_writable_place_outside_is_refused_before_anything_is_started() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    for path in ["run/own", "/run/../../etc", "/"] {
        let refused = run_script("echo started", &[path]).unwrap_err();
        assert_eq!(refused.kind(), std::io::ErrorKind::InvalidInput, "{path}");
    }
}

#[test]
#[ignore = "needs root"]
fn a_second_process_joins_the_first_one() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let directory = root_with_shell();
    let root = root_of(directory.path(), &["/run/own"]);
    let (input, release) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC).unwrap();
    let script = "echo secret > /run/own/file; echo ready; read line";
    let (first, reader) = start(script, ChildRoot::Own(&root), Some(&input)).unwrap();
    let mut reader = BufReader::new(reader);
    let mut line = String::new();
    reader.read_line(&mut line).unwrap();
    assert_eq!(line, "ready\n");

    let script =
        "read line < /run/own/file; echo $line; [ $$ -gt 2 ] && kill -0 2 && echo beside it; pwd";
    let (_, mut second) = start(script, ChildRoot::With(first.pidfd.as_fd()), None).unwrap();
    let mut text = String::new();
    second.read_to_string(&mut text).unwrap();
    assert_eq!(text, "secret\nbeside it\n/data\n");

    // The end of a process is reported even if others there still exist, such as the second one,
    // which is not reaped.
    process::signal(&first.pidfd, process::Send::Kill).unwrap();
    let poller = Poller::new().unwrap();
    poller.add(&first.pidfd, 1, Interest::Read).unwrap();
    let mut ready = EventBuffer::new();
    let soon = std::time::Duration::from_secs(20);
    poller.wait(&mut ready, Some(soon)).unwrap();
    assert_eq!(ready.iter().count(), 1);

    // New children of this process are in its own PID namespace again.
    let (third, mut reader) = start("echo $$", ChildRoot::Ours, None).unwrap();
    text.clear();
    reader.read_to_string(&mut text).unwrap();
    assert_eq!(text.trim(), third.pid.to_string());
    drop(release);
}

#[test]
#[ignore = "needs root"]
fn a_directory_from_outside_is_shown_and_can_be_written_to() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let directory = root_with_shell();
    let volume = tempfile::tempdir().unwrap();
    let everybody = std::os::unix::fs::PermissionsExt::from_mode(0o1777);
    std::fs::set_permissions(volume.path(), everybody).unwrap();
    let shown = Some((volume.path().to_owned(), PathBuf::from("/data")));
    let root = Root { shown, ..root_of(directory.path(), &[]) };
    let script = "echo kept > /data/record && echo /data/*";
    let (_child, mut reader) = start(script, ChildRoot::Own(&root), None).unwrap();
    let mut text = String::new();
    reader.read_to_string(&mut text).unwrap();
    assert_eq!(text, "/data/record\n");
    assert_eq!(std::fs::read(volume.path().join("record")).unwrap(), b"kept\n");
}
