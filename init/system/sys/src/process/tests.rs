//! Tests of the state in which children start.

use std::io::Read;

use super::*;
use crate::confine::{FileScope, Identity};
use crate::seccomp::Filter;

fn shell<'a>(arguments: &'a [String], give: &'a [InheritedFd<'a>]) -> Spawn<'a> {
    Spawn {
        program: Path::new("/bin/sh"),
        arguments,
        environment: &[],
        directory: Path::new("/"),
        home: ChildRoot::Ours,
        give,
        cgroup: None,
        confinement: None,
        oom_score: 0,
        die_with_parent: true,
    }
}

/// Runs a shell script that must succeed, and returns its output.
fn output(script: &str, confinement: Option<Confinement>) -> String {
    let (reader, writer) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC).unwrap();
    let arguments = ["sh".into(), "-c".into(), script.into()];
    let give = [
        InheritedFd { number: 1, descriptor: writer.as_fd() },
        InheritedFd { number: 2, descriptor: writer.as_fd() },
    ];
    let child = Spawn { confinement, ..shell(&arguments, &give) }.start().unwrap();
    drop(writer);
    let mut text = String::new();
    std::fs::File::from(reader).read_to_string(&mut text).unwrap();
    assert_eq!(reap(child.pid), Some((child.pid, ProcessExit::Code(0))), "{text}");
    text
}

#[test]
fn child_inherits_no_signal_settings_or_descriptors() {
    let text = output(
        "grep -E 'Sig(Blk|Ign)' /proc/self/status; echo $(ls /proc/self/fd); cat /proc/self/oom_score_adj",
        None,
    );
    let mut lines = text.lines();
    assert_eq!(lines.next(), Some("SigBlk:\t0000000000000000"));
    let ignored = lines.next().and_then(|line| line.strip_prefix("SigIgn:\t")).unwrap();
    // The C library reserves 32 and 33.
    assert_eq!(u64::from_str_radix(ignored, 16).unwrap() & 0x7fff_ffff, 0);
    // 3 is the directory that `ls` itself reads.
    assert_eq!(lines.collect::<Vec<_>>(), ["0 1 2 3", "0"]);
}

#[test]
#[ignore = "needs root"]
fn a_confined_child_has_one_capability_at_most() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    for (low_ports, expected) in [(false, "0000000000000000"), (true, "0000000000000400")] {
        let confinement = Confinement {
            identity: Identity::alone(4711),
            low_ports,
            network_admin: false,
            foreign_files: false,
            reach: FileScope::All,
            network: true,
            files: 64,
            processes: Some(16),
            filter: None,
        };
        let text = output(
            "id -u; id -G; grep -E 'Cap|NoNewPrivs' /proc/self/status; ulimit -n",
            Some(confinement),
        );
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(&lines[..2], ["4711", "4711"]);
        for (line, name) in
            lines[2..7].iter().zip(["CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb"])
        {
            assert_eq!(*line, format!("{name}:\t{expected}"));
        }
        assert_eq!(lines[7..], ["NoNewPrivs:\t1", "64"]);
    }
}

#[test]
#[ignore = "needs root"]
fn a_child_has_all_groups_of_its_user() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let confined = |identity| Confinement {
        identity,
        low_ports: false,
        network_admin: false,
        foreign_files: false,
        reach: FileScope::All,
        network: true,
        files: 64,
        processes: Some(16),
        filter: None,
    };
    let identity = Identity { user: 4711, group: 33, groups: vec![4712, 44] };
    let text = output("id -u; id -g; id -G", Some(confined(identity.clone())));
    assert_eq!(text, "4711\n33\n33 44 4712\n");

    let root = Identity { groups: vec![0], ..identity };
    let arguments = ["sh".into(), "-c".into(), "true".into()];
    let child = Spawn { confinement: Some(confined(root)), ..shell(&arguments, &[]) };
    assert_eq!(child.start().unwrap_err().raw_os_error(), Some(libc::EINVAL));
}

/// A seccomp filter applies to the child and to the programs that it runs.
#[test]
#[ignore = "needs root"]
fn a_child_and_what_it_runs_make_the_calls_that_it_may() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    // Loads the number of the system call, and returns EPERM for kill.
    let kill = u8::try_from(libc::SYS_kill).unwrap();
    let program = [
        [0x20, 0, 0, 0, 0, 0, 0, 0],
        [0x15, 0, 0, 1, kill, 0, 0, 0],
        [0x06, 0, 0, 0, 1, 0, 5, 0],
        [0x06, 0, 0, 0, 0, 0, 0xff, 0x7f],
    ];
    let confinement = Confinement {
        identity: Identity::alone(4711),
        low_ports: false,
        network_admin: false,
        foreign_files: false,
        reach: FileScope::All,
        network: true,
        files: 64,
        processes: Some(16),
        filter: Some(Filter::from_bytes(program.as_flattened()).unwrap()),
    };
    let ask = "kill -0 $$ 2>/dev/null || echo refused";
    let text = output(
        &format!("{ask}; sh -c '{ask}'; grep Seccomp: /proc/self/status"),
        Some(confinement),
    );
    assert_eq!(text, "refused\nrefused\nSeccomp:\t2\n");
    for bytes in [&[][..], &[0; 9], &[0; 8 << 16]] {
        assert!(Filter::from_bytes(bytes).is_err(), "{} bytes", bytes.len());
    }
}

#[test]
#[ignore = "needs root"]
fn a_child_without_a_network_sees_none() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let confinement = Confinement {
        identity: Identity::alone(4711),
        low_ports: false,
        network_admin: false,
        foreign_files: false,
        reach: FileScope::All,
        network: false,
        files: 64,
        processes: Some(16),
        filter: None,
    };
    let text = output("grep : /proc/net/dev; cat /proc/net/route", Some(confinement));
    let ports: Vec<_> = text.lines().filter(|line| line.contains(':')).collect();
    assert_eq!(ports.len(), 1, "{text}");
    assert!(ports[0].trim_start().starts_with("lo:"), "{text}");
}

#[test]
#[ignore = "needs root"]
fn a_sandboxed_child_sees_one_directory_at_most() {
    if !kodo_tests_support::skip::require_root() {
        return;
    }
    let confined = |reach| Confinement {
        identity: Identity::alone(4711),
        low_ports: false,
        network_admin: false,
        foreign_files: false,
        reach,
        network: true,
        files: 64,
        processes: Some(16),
        filter: None,
    };
    // The shell's libraries are files too, so it may read below the root here.
    let root = open_directory("/").unwrap();
    let text = output(
        "read line < /proc/self/status && echo $line; echo > /tmp/kodo-sandbox || echo no",
        Some(confined(FileScope::Below(root))),
    );
    assert!(text.starts_with("Name: sh\n"), "{text}");
    assert!(text.ends_with("no\n"), "{text}");

    // A program that consists of one file starts. The shell fails: its second file is the dynamic
    // linker.
    let arguments = ["sh".into(), "-c".into(), "true".into()];
    let child = Spawn { confinement: Some(confined(FileScope::Nothing)), ..shell(&arguments, &[]) };
    let refused = child.start().unwrap_err();
    assert_eq!(refused.raw_os_error(), Some(libc::EACCES));
}

#[test]
fn missing_program_is_an_error_in_the_parent() {
    let arguments = ["nothing".into()];
    let spawn = Spawn { program: Path::new("/nowhere/nothing"), ..shell(&arguments, &[]) };
    assert_eq!(spawn.start().unwrap_err().raw_os_error(), Some(libc::ENOENT));
}

#[test]
fn a_signal_ends_the_process_behind_the_pidfd() {
    let arguments = ["sh".into(), "-c".into(), "exec sleep 60".into()];
    let child = shell(&arguments, &[]).start().unwrap();
    signal(&child.pidfd, Send::Kill).unwrap();
    assert_eq!(reap(child.pid), Some((child.pid, ProcessExit::Signal(libc::SIGKILL))));
    signal(&child.pidfd, Send::Kill).unwrap();
}

/// Since glibc 2.41, `posix_spawn` holds a lock that its `sigaction` needs.
#[test]
fn children_start_while_another_thread_starts_programs() {
    let (done, has_ended) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        (0..100).for_each(|_| assert_eq!(output("echo up", None), "up\n"));
        done.send(())
    });
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while has_ended.try_recv().is_err() {
        assert!(std::time::Instant::now() < deadline, "a child hangs before its exec");
        std::process::Command::new("/bin/true").status().unwrap();
    }
}
